//! `varve recover`: what is damaged in a folder, and what is lost by going on without it. `varve cluster recover`:
//! what is left of a cluster in a folder, and what is lost by going on with that.

use clap::Args;

use crate::commands::output::print;
use crate::config::Storage;

/// Looks by default; changes nothing until told to.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    #[command(flatten)]
    storage: Storage,

    /// Truncate the log where the damage begins. The entries after that are lost; the command prints which
    /// ones.
    #[arg(long)]
    apply: bool,
}

/// What is left of a cluster.
#[derive(Debug, Args)]
pub(crate) struct Remains {
    #[command(flatten)]
    storage: Storage,

    /// Start the new cluster. Without this flag, nothing is changed, and the command shows how recent each partition's
    /// data is.
    #[arg(long)]
    apply: bool,
}

impl Recover {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        print(&ingester::recover(&self.storage.storage_path, self.apply)?.to_string())
    }
}

impl Remains {
    pub(crate) fn go_on(self) -> anyhow::Result<()> {
        print(&ingester::survive(&self.storage.storage_path, self.apply)?.to_string())
    }
}
