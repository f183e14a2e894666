//! Settings of a node that has others.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use chassis::Tasks;
use chassis::address::{parse_listen_address, parse_peer_address};
use chassis::grpc::{Certificates, Dialer};
use config::{parse_bytes, parse_ms};
use consensus::COPY_BYTES_PER_SECOND;

use crate::error::Error;

/// A node that was silent for so long is not waited for: its replicas are made anew on others.
const REPLACE_AFTER: Duration = Duration::from_secs(5 * 60);
/// Long enough for a reboot or an upgrade of a machine.
const LOG_KEPT_FOR: Duration = Duration::from_secs(15 * 60);
/// For so long, a node that was given up keeps others from being given up as well.
const LOSS_MEMORY: Duration = Duration::from_secs(60 * 60);

/// With whom a node forms a cluster, and how it is reached.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "cluster")]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent setting")]
pub struct ClusterConfig {
    /// Address for connections from other nodes. Without it, a node runs on its own, and a standalone querier takes no shards.
    #[arg(
        long = "cluster.listen-address",
        value_name = "ADDRESS",
        value_parser = parse_listen_address
    )]
    pub listen_address: Option<SocketAddr>,

    /// Address at which other nodes reach this one; by default, the listen address or the node's own entry
    /// in `--cluster.peers`.
    #[arg(long = "cluster.advertise-address", value_name = "ADDRESS", value_parser = parse_peer_address)]
    pub advertise_address: Option<String>,

    /// Initial nodes of the cluster: the same list in the same order on each node. The
    /// first one creates the cluster once all are up; nodes that start later join it.
    #[arg(long = "cluster.peers", value_name = "ADDRESSES", value_delimiter = ',', value_parser = parse_peer_address)]
    pub peers: Vec<String>,

    /// In a process without an ingester, delay the start until no running ingester has a lower feature level.
    /// For upgrades that restart all roles at once.
    #[arg(long = "cluster.wait-for-upgrade")]
    pub wait_for_upgrade: bool,

    /// Maximum time that a write to this node waits to share messages and disk syncs with others. Small clusters wait less,
    /// and a single node never does. 0 disables waiting.
    #[arg(long = "cluster.write-wait-ms-max", value_parser = parse_ms, default_value_t = 150)]
    pub write_wait_ms_max: u64,

    /// Number of nodes that store each sample, in a cluster that this node creates. To change it later, use
    /// `varve cluster set-replication`.
    #[arg(long = "cluster.replication-factor", default_value_t = 3, value_name = "COUNT")]
    pub replication_factor: u16,

    /// Minimum number of active series for a partition to be split because of its share of the load. 0 disables all
    /// automatic splits. Use the same value on all nodes.
    #[arg(long = "cluster.split-series-min", default_value_t = 50_000, value_name = "COUNT")]
    pub split_series_min: u64,

    /// Maximum rate at which this node sends copies of partitions to other nodes, at least 1 MiB. The rest of the network and
    /// the disk is left to writes.
    #[arg(
        long = "cluster.copy-bytes-per-second",
        value_name = "BYTES",
        value_parser = parse_bytes::<u64>,
        default_value_t = COPY_BYTES_PER_SECOND
    )]
    pub copy_bytes_per_second: u64,

    /// Failure domain of the node, such as its rack: replicas of a partition go to different zones.
    #[arg(long = "cluster.zone", value_name = "NAME")]
    pub zone: Option<String>,

    /// Directory with the node's certificate, its key, and the certificate of the cluster's authority; `varve
    /// cluster certificates` creates it.
    #[arg(long = "cluster.certificates", value_name = "DIR")]
    pub certificates: Option<PathBuf>,

    /// Connect nodes without encryption and without authentication. Only for networks that no other host can
    /// reach.
    #[arg(long = "insecure-internal")]
    pub insecure_internal: bool,

    /// How long a silent node is waited for before its replicas are made anew on others. Replicas that are behind get
    /// a multiple of it, and an automatic split waits twice as long. Simulations have less patience.
    #[arg(skip = REPLACE_AFTER)]
    pub replace_after: Duration,

    /// How long the log is kept for a voter that makes no progress. Tests shorten it to cover snapshots.
    #[arg(skip = LOG_KEPT_FOR)]
    pub log_kept_for: Duration,

    /// Another wait before an automatic split, for tests with real processes, which must not replace nodes as early.
    #[arg(skip)]
    pub split_wait: Option<Duration>,

    /// Within this time, one node in ten is given up because it is silent, and at least one. Simulations are shorter.
    #[arg(skip = LOSS_MEMORY)]
    pub loss_memory: Duration,

    /// Whether a new cluster starts at the feature level of its founders. In this crate's tests and simulations it starts
    /// at the first level, like an upgraded one, so that they cover raising each level.
    #[arg(skip = !cfg!(test))]
    pub starts_at_founders_level: bool,
}

impl ClusterConfig {
    /// Where an ingester listens for others; `None` for one that is a cluster of its own.
    ///
    /// # Errors
    /// When another flag says that there are to be others.
    pub(crate) fn listens(&self) -> Result<Option<SocketAddr>, Error> {
        if self.listen_address.is_some() {
            return Ok(self.listen_address);
        }
        let idle = [
            ("--cluster.peers", !self.peers.is_empty()),
            ("--cluster.advertise-address", self.advertise_address.is_some()),
            ("--cluster.zone", self.zone.is_some()),
        ];
        match idle.into_iter().find(|(_, is_given)| *is_given) {
            None => Ok(None),
            Some((flag, _)) => Err(Error::Cluster(format!(
                "{flag} needs --cluster.listen-address, where other nodes reach this one"
            ))),
        }
    }

    /// Reaches the other nodes.
    ///
    /// # Errors
    /// When it was not said how nodes know each other, or the certificates are of no use.
    pub fn dialer(&self, tasks: &Tasks) -> Result<Dialer, Error> {
        let certificates = match (&self.certificates, self.insecure_internal) {
            (Some(folder), false) => Certificates::load(folder),
            (None, true) => return Ok(self.local(Dialer::new(tasks.clone(), None))),
            (Some(_), true) => {
                let text = "--cluster.certificates and --insecure-internal cannot be used together";
                return Err(Error::Cluster(text.to_owned()));
            }
            (None, false) => {
                let text = "nodes need certificates to identify each other: create them with \
                     `varve cluster certificates DIR` and set --cluster.certificates to that \
                     directory, or use --insecure-internal on a network that only the cluster's nodes \
                     can reach";
                return Err(Error::Cluster(text.to_owned()));
            }
        };
        let certificates = certificates.map_err(|error| Error::Cluster(error.to_string()))?;
        Ok(self.local(Dialer::new(tasks.clone(), Some(certificates))))
    }

    /// Calls come from where the node listens.
    fn local(&self, dialer: Dialer) -> Dialer {
        match self.listen_address {
            Some(address) => dialer.from(address.ip()),
            None => dialer,
        }
    }
}

impl Default for ClusterConfig {
    fn default() -> Self {
        chassis::flag_defaults()
    }
}
