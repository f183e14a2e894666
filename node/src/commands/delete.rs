//! `varve delete`: previews a delete, asks for confirmation, and manages the deletes of a tenant.
//!
//! Nothing is deleted or purged without `--yes` or a confirmation in a terminal.

mod api;
mod show;

use std::io::{self, IsTerminal, Write};

use anyhow::{Context, ensure};
use axum::http::Method;
use clap::{Args, Subcommand};
use model::TimestampMs;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::api::{DeleteApi, Preview, Receipt, parse};
use crate::commands::arguments::parse_time;
use crate::commands::output::{Output, print, report};
use crate::commands::server::{Server, seconds};

/// September 2001. A smaller number is more likely a year or a date without hyphens.
const UNIX_SECONDS_MIN: f64 = 1e9;

/// A new delete, or a subcommand.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct DeleteArgs {
    #[command(subcommand)]
    command: Option<DeleteCommand>,
    /// Series selectors. Write `ls{}` for a metric that has the name of a subcommand.
    #[arg(value_name = "SELECTOR", required = true, value_parser = parse_selector)]
    selectors: Vec<String>,
    #[command(flatten)]
    range: DeleteRange,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: DeleteTarget,
}

#[derive(Debug, Args)]
struct DeleteRange {
    /// Start time, inclusive: a date, a time such as 2026-01-02T13:37:00Z, or Unix seconds. Defaults to the oldest sample.
    #[arg(long, value_name = "TIME", value_parser = parse_bound)]
    start: Option<TimestampMs>,
    /// End time, inclusive. A date means 00:00 UTC of that day. Defaults to now.
    #[arg(long, value_name = "TIME", value_parser = parse_bound)]
    end: Option<TimestampMs>,
    /// Extend the range to whole rollups where it cuts one whose finer data has expired.
    #[arg(long)]
    widen: bool,
}

#[derive(Debug, Subcommand)]
enum DeleteCommand {
    /// List the deletes of a tenant.
    Ls(DeleteTarget),
    /// Show the receipt of a delete.
    Show(ExistingDelete),
    /// Make the samples of a hidden delete visible again.
    Undo(ExistingDelete),
    /// Start the purge of a hidden delete now. This cannot be undone.
    Purge {
        #[command(flatten)]
        delete: ExistingDelete,
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
    /// Delete all series of a tenant. Without --start and --end, all its writes are rejected until the delete has ended.
    Tenant {
        /// The tenant; `anonymous` without multi-tenancy.
        #[arg(value_name = "TENANT")]
        name: String,
        #[command(flatten)]
        range: DeleteRange,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        connection: Connection,
    },
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct Consent {
    /// Show the preview, and delete nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skip the preview, for a selection that exceeds the limits of a query.
    #[arg(long, conflicts_with = "dry_run")]
    no_preview: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
}

#[derive(Debug, Args)]
struct ExistingDelete {
    /// The id of the delete, as `varve delete ls` shows it.
    #[arg(value_name = "ID")]
    id: u64,
    #[command(flatten)]
    target: DeleteTarget,
}

#[derive(Debug, Args)]
struct DeleteTarget {
    /// Tenant that owns the series.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
struct Connection {
    /// Output format.
    #[arg(short, long, value_enum, default_value = "text", value_name = "FORMAT")]
    output: Output,
    #[command(flatten)]
    server: Server,
}

/// A connection for one tenant.
struct Session {
    api: DeleteApi,
    output: Output,
}

impl DeleteArgs {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        match &self.command {
            None => {
                let selectors =
                    self.selectors.iter().map(|text| ("match[]", text.clone())).collect();
                self.target.open()?.create(
                    "delete_series",
                    &self.range.added_to(selectors),
                    &self.consent,
                )
            }
            Some(DeleteCommand::Tenant { name, range, consent, connection }) => {
                let form = range.added_to(vec![("tenant", name.clone())]);
                connection.open(Some(name))?.create("delete_tenant", &form, consent)
            }
            Some(DeleteCommand::Ls(target)) => {
                let session = target.open()?;
                session.print(&session.api.receipts()?, |all: &Vec<Receipt>| show::list(all))
            }
            Some(DeleteCommand::Show(ExistingDelete { id, target })) => {
                let session = target.open()?;
                session.print(&session.api.receipt(*id)?, show::receipt)
            }
            Some(DeleteCommand::Undo(ExistingDelete { id, target })) => {
                let session = target.open()?;
                session.api.send(Method::DELETE, &format!("deletes/{id}"), &[])?;
                session.print_state(*id)
            }
            Some(DeleteCommand::Purge { delete: ExistingDelete { id, target }, yes }) => {
                let session = target.open()?;
                let receipt: Receipt = parse(&session.api.receipt(*id)?)?;
                // No other state returns to `hidden`, so the request fails or changes nothing.
                if !yes && receipt.state == "hidden" {
                    report(&show::list(&[receipt]));
                    confirm("A purge cannot be undone. Continue?")?;
                }
                session.api.send(Method::POST, &format!("deletes/{id}/purge"), &[])?;
                session.print_state(*id)
            }
        }
    }
}

impl DeleteRange {
    fn added_to(&self, mut all: Vec<(&'static str, String)>) -> Vec<(&'static str, String)> {
        all.extend(self.start.map(|ms| ("start", seconds(ms))));
        all.extend(self.end.map(|ms| ("end", seconds(ms))));
        all.extend(self.widen.then(|| ("widen", "true".to_owned())));
        all
    }
}

impl DeleteTarget {
    fn open(&self) -> anyhow::Result<Session> {
        self.connection.open(self.tenant.as_deref())
    }
}

impl Connection {
    fn open(&self, tenant: Option<&str>) -> anyhow::Result<Session> {
        Ok(Session { api: DeleteApi::new(&self.server, tenant)?, output: self.output })
    }
}

impl Session {
    fn create(
        &self,
        route: &str,
        form: &[(&str, String)],
        consent: &Consent,
    ) -> anyhow::Result<()> {
        if !consent.no_preview {
            let preview = self
                .api
                .preview(route, form)
                .context("the preview failed, so nothing was deleted (--no-preview skips it)")?;
            let text = |preview: &Preview| self.describe(preview, form);
            if consent.dry_run {
                return self.print(&preview, text);
            }
            let preview: Preview = parse(&preview)?;
            report(&text(&preview));
            ensure!(
                preview.series > 0,
                "no series match, so nothing was deleted; --no-preview records the delete anyway"
            );
            ensure!(
                !preview.is_widened() || form.iter().any(|(name, _)| *name == "widen"),
                "nothing was deleted: add --widen to delete the widened range"
            );
        }
        if !consent.yes {
            confirm("Delete?")?;
        }
        self.print_state(self.api.create(route, form)?)
    }

    fn describe(&self, preview: &Preview, form: &[(&str, String)]) -> String {
        let selectors = form.iter().filter(|(name, _)| *name == "match[]");
        let selectors: Vec<&str> = selectors.map(|(_, text)| text.as_str()).collect();
        // A login may have the right to delete without the right to read.
        let examples = self.api.examples(&selectors, preview).unwrap_or_default();
        show::preview(preview, &self.api.url(), &selectors, &examples)
    }

    fn print_state(&self, id: u64) -> anyhow::Result<()> {
        let context =
            || format!("the request succeeded, but reading the receipt of delete {id} failed");
        self.print(&self.api.receipt(id).with_context(context)?, show::outcome)
    }

    fn print<T: DeserializeOwned>(
        &self,
        json: &Value,
        text: impl Fn(&T) -> String,
    ) -> anyhow::Result<()> {
        match self.output {
            Output::Json => print(&json.to_string()),
            Output::Text => print(&text(&parse(json)?)),
        }
    }
}

fn parse_bound(text: &str) -> Result<TimestampMs, &'static str> {
    if text.parse::<f64>().is_ok_and(|seconds| seconds > 0.0 && seconds < UNIX_SECONDS_MIN) {
        return Err("as Unix seconds, this is before September 2001; write a date as 2026-12-25");
    }
    parse_time(text)
}

fn confirm(question: &str) -> anyhow::Result<()> {
    ensure!(
        io::stdin().is_terminal(),
        "nothing was changed: add --yes to confirm without a terminal"
    );
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    ensure!(
        matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"),
        "canceled; nothing was changed"
    );
    Ok(())
}

/// After a flag, clap takes a subcommand for a selector: `--yes tenant a` would delete the metrics `tenant` and `a`.
fn parse_selector(text: &str) -> Result<String, String> {
    if DeleteCommand::has_subcommand(text) {
        return Err(format!(
            "put the subcommand before its flags, or write {text}{{}} for the metric"
        ));
    }
    Ok(text.to_owned())
}
