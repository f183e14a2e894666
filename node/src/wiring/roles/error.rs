//! Why a node did not start, or did not stop cleanly.

use chassis::task::DrainTimeout;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address cannot be listened on.
    #[error(transparent)]
    Server(#[from] chassis::server::Error),
    /// The address for a gRPC API cannot be listened on.
    #[error("cannot listen on {1}: {2}; choose another with --{0}.grpc.listen-address")]
    GrpcListen(&'static str, std::net::SocketAddr, std::io::Error),
    /// The configuration file is not there or not valid.
    #[error(transparent)]
    ConfigFile(#[from] config::Error),
    /// The storage cannot be opened, or is in use.
    #[error(transparent)]
    Ingester(#[from] ingester::Error),
    /// The archive's URL or credentials cannot be used.
    #[error(transparent)]
    Archive(#[from] archive::store::Error),
    /// Without an ingester, others have to be named.
    #[error(
        "this process has no ingester: list cluster members in --cluster.peers, or run all roles with --target=all"
    )]
    NoPeers,
    /// `--archive.read-only` conflicts with another setting, or its archive cannot be read.
    #[error("cannot start with --archive.read-only: {0}")]
    ReadOnly(String),
    /// The node would not be trusted with a role.
    #[error(
        "the certificate in --cluster.certificates is for {allowed}, but this process runs as {role}: create \
         one with `varve cluster certificates --target`, or choose other roles with --target"
    )]
    Certificate {
        /// The role.
        role: &'static str,
        /// Those that the certificate is for.
        allowed: String,
    },
    /// The configuration file would have samples get lost.
    #[error(transparent)]
    Retention(#[from] compactor::RetentionError),
    /// A setting of the gateway is out of its range.
    #[error(transparent)]
    Gateway(#[from] gateway::Error),
    /// A setting of the querier is out of its range.
    #[error(transparent)]
    Querier(#[from] querier::Error),
    /// A setting of the ruler is out of its range, or its `alertmanager.yml` is invalid.
    #[error(transparent)]
    Ruler(#[from] ruler::Error),
}

/// What was left undone when a node stopped. Nothing acknowledged is lost by it.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// The last checkpoint failed; the next start replays the log instead.
    #[error(transparent)]
    Ingester(#[from] ingester::Error),
    /// Background tasks did not end.
    #[error(transparent)]
    Tasks(#[from] DrainTimeout),
}
