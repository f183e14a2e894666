//! `varve backup ls` and `varve backup rm`. They use the backup's location directly, and need no running node.

use archive::backup::{Backup, BackupGenerations, GenerationSummary, destination_failure};
use chassis::Context;
use clap::Subcommand;
use model::calendar::rfc3339;
use model::size::short;

use super::DestinationFlags;
use crate::commands::output::{Output, print, report, table};

#[derive(Debug, Subcommand)]
pub(super) enum GenerationCommand {
    /// List the generations of a backup.
    #[command(alias = "list")]
    Ls {
        /// The backup's directory or bucket.
        #[arg(value_name = "URL")]
        location: String,
        #[command(flatten)]
        access: DestinationFlags,
        /// Output format: text for people, json for scripts.
        #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
        output: Output,
    },
    /// Remove generations, and the objects that no other generation has. This cannot be undone.
    #[command(aliases = ["remove", "delete"])]
    Rm {
        /// The backup's directory or bucket.
        #[arg(value_name = "URL")]
        location: String,
        /// The generations, as `varve backup ls` lists them.
        #[arg(value_name = "GENERATION", required = true)]
        numbers: Vec<u64>,
        #[command(flatten)]
        access: DestinationFlags,
    },
}

impl GenerationCommand {
    pub(super) async fn run(&self) -> anyhow::Result<()> {
        let (Self::Ls { location, access, .. } | Self::Rm { location, access, .. }) = self;
        let store = access.open_existing(location)?;
        let generations = BackupGenerations::read(&store).await.map_err(destination_failure)?;
        match self {
            Self::Ls { output, .. } => {
                let summaries = generations.summaries().await.map_err(destination_failure)?;
                let heads = ["GENERATION", "TAKEN", "STATE", "SAMPLES", "SIZE", "NOT SHARED"];
                print(&match output {
                    Output::Text => table(&heads, summaries.iter().map(row)),
                    Output::Json => serde_json::to_string(&summaries)?,
                })
            }
            Self::Rm { numbers, .. } => {
                generations.remove(numbers).await.map_err(destination_failure)?;
                let left = generations.numbers().into_iter().filter(|it| !numbers.contains(it));
                let left: Vec<String> = left.map(|number| number.to_string()).collect();
                let left = if left.is_empty() { "none".to_owned() } else { left.join(", ") };
                print(&format!("removed; the generations left at {store}: {left}"))
            }
        }
    }
}

fn row(summary: &GenerationSummary) -> Vec<String> {
    let GenerationSummary { generation, taken_ms, state, samples, bytes, own_bytes } = *summary;
    let unknown = || "-".to_owned();
    vec![
        generation.to_string(),
        taken_ms.map_or_else(unknown, rfc3339),
        state.to_owned(),
        samples.map_or_else(unknown, short),
        format!("{}B", short(bytes)),
        format!("{}B", short(own_bytes)),
    ]
}

/// Names the generation that a restore reads, since the newest may be the one from after a mistake.
pub(crate) async fn announce(backup: &Backup) {
    let (generation, time) = (backup.generation(), rfc3339(backup.taken_ms()));
    report(&format!("reading generation {generation} of {time}; varve backup ls lists all"));
    // The restore itself reports records that cannot be read.
    let missing = Box::pin(backup.missing(&Context::system().clock)).await.unwrap_or_default();
    for what in missing {
        report(&format!("warning: this generation lacks {what}"));
    }
}
