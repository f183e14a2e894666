//! `varve archive retention`: shows the retention, and applies a pending one. It uses the archive at `--archive.url`, or else a
//! running node.

use anyhow::{Context as _, anyhow};
use archive::store::ArchiveStore;
use axum::http::Method;
use chassis::Context;
use compactor::RetentionSummary;
use model::size::short;
use serde_json::json;
use transfer::api::ApiRequest;

use super::ArchiveArgs;
use crate::commands::output::{Output, print};
use crate::commands::server::Server;
use crate::wiring::roles::retention::{NOTHING_PENDING, PendingStatus, RetentionStatus};

/// Asks a node, which also knows the retention of a cluster without an archive.
pub(super) fn ask(server: &Server, output: Output, is_applied: bool) -> anyhow::Result<()> {
    let request = match is_applied {
        true => ApiRequest::new(Method::POST, "/api/v1/cluster/apply-retention"),
        false => ApiRequest::get("/api/v1/status/retention"),
    };
    let status: RetentionStatus = server.call(&request)?.data()?;
    if output == Output::Json {
        return print(&serde_json::to_string(&status)?);
    }
    let title = if is_applied { "expired data is being deleted; retention" } else { "retention" };
    print(&format!("{title}:{}", indented(&status.retention)))?;
    let Some(PendingStatus { retention, due, bytes }) = status.pending else { return Ok(()) };
    let when =
        due.map_or_else(|| "waits for --apply".to_owned(), |due| format!("takes effect at {due}"));
    let size = bytes.map(|bytes| format!(", and deletes up to {}B of the archive", short(bytes)));
    print(&format!(
        "a shorter retention {when}{}:{}",
        size.unwrap_or_default(),
        indented(&retention)
    ))
}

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
        (Output::Json, _) => serde_json::to_string(&RetentionStatus::of_archive(summary))?,
    })
}

async fn apply(
    summary: &RetentionSummary,
    store: &ArchiveStore,
    output: Output,
) -> anyhow::Result<()> {
    let pending = summary.pending.as_ref().context(NOTHING_PENDING)?;
    summary.apply(store, false).await.map_err(|failure| anyhow!(failure.message))?;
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

fn indented(config: &impl std::fmt::Display) -> String {
    format!("\n{config}").replace('\n', "\n  ")
}
