//! `varve kubernetes restore`: `varve archive restore` for an init container, which runs at each start of each ingester.

use clap::Args;
use ingester::PreparedRestore;

use crate::commands::archive::{Archive, RestoreArgs};
use crate::commands::output::report;

#[derive(Debug, Args)]
pub(crate) struct PodRestore {
    /// Name of this pod. Only the one with the ordinal 0 restores.
    #[arg(long, value_name = "NAME")]
    pod: String,
    #[command(flatten)]
    restore: RestoreArgs,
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
        Archive::Restore(self.restore).run()
    }
}
