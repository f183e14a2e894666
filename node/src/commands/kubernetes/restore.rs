//! `varve kubernetes restore`: `varve archive restore` for an init container, which runs at each start of each ingester.

use std::time::Duration;

use chassis::Context;
use clap::Args;
use ingester::{ClusterConfig, OtherPeers, PreparedRestore};

use super::{Progress, repeat};
use crate::commands::archive::{Archive, RestoreArgs};
use crate::commands::output::report;
use crate::commands::server::runtime;

/// How long to wait for the other initial ingesters. The kubelet then starts the container again.
const PEERS_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Debug, Args)]
pub(crate) struct PodRestore {
    /// Name of this pod. Only the one with the ordinal 0 restores.
    #[arg(long, value_name = "NAME")]
    pod: String,
    #[command(flatten)]
    restore: RestoreArgs,
    #[command(flatten)]
    cluster: ClusterConfig,
}

impl PodRestore {
    pub(super) fn run(self) -> anyhow::Result<()> {
        if !self.pod.ends_with("-0") {
            report("nothing to restore: this pod joins the cluster of the first one");
            return Ok(());
        }
        if PreparedRestore::is_prepared_or_used(self.restore.directory()) {
            report("nothing to restore: the volume already has data");
            return Ok(());
        }
        if let Some(member) = self.find_member()? {
            report(&format!("nothing to restore: this pod joins the cluster of {member}"));
            return Ok(());
        }
        Archive::Restore(self.restore).run()
    }

    /// A peer that belongs to a cluster, as after the replacement of this volume. `None` once all have said that they do not.
    fn find_member(&self) -> anyhow::Result<Option<String>> {
        let (runtime, context) = (runtime()?, Context::system());
        let mut member = None;
        repeat(&runtime, PEERS_TIMEOUT, || {
            match runtime.block_on(OtherPeers::ask(&self.cluster, &context.tasks))? {
                OtherPeers::Empty => {}
                OtherPeers::Member(name) => member = Some(name),
                OtherPeers::Silent(names) => return Ok(awaiting(&names)),
            }
            Ok(Progress::Done)
        })?;
        Ok(member)
    }
}

fn awaiting(peers: &[String]) -> Progress {
    Progress::Waiting {
        reason: format!("waiting for {}, which may still belong to a cluster", peers.join(", ")),
        remedy: "repair these pods, and delete their claims only if the data is lost".to_owned(),
    }
}
