//! `varve backup`: reads a running cluster through one of its nodes, and writes the backup with its own credentials.

mod generations;
mod node_api;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use archive::backup::{
    BackupPreparation, BackupRun, BackupSource, BackupSummary, destination_failure,
};
use archive::store::{ArchiveStore, Config, open_for_reading, open_store};
use chassis::Context;
use clap::Args;
use model::calendar::rfc3339;
use model::size::short;
use tokio::runtime::{Handle, Runtime};
use transfer::backup::count_samples;

use self::generations::GenerationCommand;
pub(crate) use self::generations::announce;
use self::node_api::NodeApi;
use crate::commands::arguments::absolute_url;
use crate::commands::output::{Output, ProgressLine, print};
use crate::commands::server::Server;

/// Between two requests that keep nodes from deleting the copies that have not been read yet.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(120);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// A new generation, or a subcommand.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<GenerationCommand>,
    /// Destination: a directory on this machine, or a bucket in the format of --archive.url. It must be empty, or have
    /// earlier generations of the same cluster, with which unchanged objects are shared.
    #[arg(value_name = "URL", required = true)]
    destination: Option<String>,
    /// Number of generations to keep, which later runs remember. Defaults to 7, or 2 for a cluster without an archive.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    access: DestinationFlags,
    /// Output format: text for people, json for scripts.
    #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    output: Output,
}

/// Access to a backup's location.
#[derive(Debug, Args)]
struct DestinationFlags {
    /// File with the credentials for the destination, as for --archive.credentials-file. By default they come from the
    /// environment.
    #[arg(long = "backup.credentials-file", value_name = "FILE")]
    credentials_file: Option<PathBuf>,
    /// AWS profile for the destination.
    #[arg(long = "backup.aws-profile", value_name = "NAME")]
    aws_profile: Option<String>,
    /// PEM file with the CA certificates used to verify the destination's server.
    #[arg(long = "backup.ca-file", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Get credentials for the destination from the metadata service of the cloud that this machine runs in.
    #[arg(long = "backup.instance-credentials")]
    instance_credentials: bool,
    /// Connect to the destination through the proxy in `HTTPS_PROXY` or `HTTP_PROXY`.
    #[arg(long = "backup.proxy-from-environment")]
    proxy_from_environment: bool,
}

impl BackupArgs {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let runtime = Runtime::new().context("failed to start the async runtime")?;
        match &self.command {
            Some(command) => runtime.block_on(Box::pin(command.run())),
            None => runtime.block_on(Box::pin(self.take())),
        }
    }

    async fn take(&self) -> anyhow::Result<()> {
        let client = self.server.client(None, &Handle::current())?;
        let to = self.access.open(self.destination.as_deref().unwrap_or_default())?;
        let run = BackupRun::begin(to.clone(), Context::system().clock).await?;
        let (api, prepared) = NodeApi::prepare(client).await?;
        let taken = Box::pin(transfer(&run, &to, &api, prepared, self.keep)).await;
        api.release().await;
        let summary = taken?;
        let BackupSummary {
            generation,
            taken_ms,
            objects,
            bytes,
            copied_bytes,
            missing,
            warnings,
            ..
        } = &summary;
        if matches!(self.output, Output::Json) {
            print(&serde_json::to_string(&summary)?)?;
        } else {
            let (time, size, copied) = (rfc3339(*taken_ms), short(*bytes), short(*copied_bytes));
            let state = match missing.is_empty() {
                true if summary.is_frozen => "frozen",
                true => "complete",
                false => "partial",
            };
            print(&format!(
                "backup of {time} at {to} is {state}: generation {generation}, {objects} objects with {size}B, {copied}B copied"
            ))?;
            missing.iter().try_for_each(|it| print(&format!("the backup lacks {it}")))?;
            warnings.iter().try_for_each(|warning| print(&format!("warning: {warning}")))?;
        }
        ensure!(
            missing.is_empty(),
            "the cluster could not provide all its samples, and the backup has the rest; check varve cluster status and varve archive verify"
        );
        Ok(())
    }
}

impl DestinationFlags {
    fn open(&self, url: &str) -> anyhow::Result<ArchiveStore> {
        open_store(&self.config(url)?)
            .map_err(destination_failure)?
            .context("the destination is empty")
    }

    /// Does not create a mistyped directory.
    fn open_existing(&self, url: &str) -> anyhow::Result<ArchiveStore> {
        let store = open_for_reading(&self.config(url)?).map_err(destination_failure)?;
        store.context("the destination is empty")
    }

    fn config(&self, url: &str) -> anyhow::Result<Config> {
        ensure!(url != "memory:", "a backup in memory would be lost at once");
        Ok(Config {
            url: Some(absolute_url(url)?),
            credentials_file: self.credentials_file.clone(),
            aws_profile: self.aws_profile.clone(),
            ca_file: self.ca_file.clone(),
            instance_credentials: self.instance_credentials,
            proxy_from_environment: self.proxy_from_environment,
        })
    }
}

async fn transfer(
    run: &BackupRun,
    to: &ArchiveStore,
    api: &NodeApi,
    prepared: BackupPreparation,
    keep: Option<NonZeroUsize>,
) -> anyhow::Result<BackupSummary> {
    if let Some(archive) = &prepared.archive {
        ensure!(
            !to.to_string().starts_with(&format!("{}/", archive.trim_end_matches('/'))),
            "{to} is inside the cluster's archive; choose another location"
        );
    }
    let source = BackupSource {
        cluster: prepared.cluster.parse().context("the node sent an invalid cluster id")?,
        archive: prepared.archive.map(|name| api.store(&name, None)),
        staged: prepared
            .staged
            .iter()
            .map(|it| api.store(&format!("on node {it}"), Some(*it)))
            .collect(),
        skips_head: false,
        keep,
        counter: Some(count_samples),
    };
    let mut line = ProgressLine::new("backed up", 0);
    let showing = async {
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let progress = run.progress();
            line.set(progress.done_bytes, progress.total_bytes);
        }
    };
    let keeping = async {
        loop {
            tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
            for staged in &source.staged {
                _ = staged.owner().await;
            }
        }
    };
    let taken = tokio::select! {
        taken = run.take(&source) => taken,
        never = showing => never,
        never = keeping => never,
    };
    line.clear();
    Ok(taken?)
}
