//! `varve archive retention`: shows the stored retention, and applies a pending one.

use anyhow::{Context as _, anyhow};
use archive::store::ArchiveStore;
use chassis::Context;
use compactor::RetentionSummary;
use model::calendar::rfc3339;
use model::size::short;
use serde_json::json;

use super::ArchiveArgs;
use crate::cli::output::Output;
use crate::cli::print;

pub(super) async fn run(args: &ArchiveArgs, is_applied: bool) -> anyhow::Result<()> {
    let store = args.open().await?.store;
    let summary = read(&store).await?;
    match is_applied {
        true => apply(&summary, &store, args.output).await,
        false => show(&summary, args.output),
    }
}

async fn read(store: &ArchiveStore) -> anyhow::Result<RetentionSummary> {
    let summary = RetentionSummary::read(store, Context::system().clock).await;
    summary.map_err(|failure| anyhow!(failure.message))?.context(
        "the archive has no stored retention yet; the first ingester or compactor of this version that uses it stores one",
    )
}

fn show(summary: &RetentionSummary, output: Output) -> anyhow::Result<()> {
    let RetentionSummary { current, pending, .. } = summary;
    print(&match (output, pending) {
        (Output::Text, None) => format!("archive retention by age:{}", indented(current)),
        (Output::Text, Some(pending)) => format!(
            "archive retention by age:{}\n{pending}:{}",
            indented(current),
            indented(&pending.config)
        ),
        (Output::Json, pending) => {
            let pending = pending.as_ref().map(|pending| {
                let (retention, due) = (pending.config.to_string(), rfc3339(pending.due_ms));
                json!({"retention": retention, "due": due, "bytes": pending.bytes})
            });
            json!({"retention": current.to_string(), "pending": pending}).to_string()
        }
    })
}

async fn apply(
    summary: &RetentionSummary,
    store: &ArchiveStore,
    output: Output,
) -> anyhow::Result<()> {
    let pending = summary.pending.as_ref().context(
        "no shorter retention is pending; set it on all ingesters and compactors first, since a process with a longer \
         setting cancels it",
    )?;
    summary.apply(store).await.map_err(|failure| anyhow!(failure.message))?;
    print(&match output {
        Output::Text => format!(
            "compactors now delete up to {}B; archive retention by age:{}",
            short(pending.bytes),
            indented(&pending.config)
        ),
        Output::Json => {
            json!({"retention": pending.config.to_string(), "bytes": pending.bytes}).to_string()
        }
    })
}

fn indented(config: &compactor::Config) -> String {
    format!("\n{config}").replace('\n', "\n  ")
}
