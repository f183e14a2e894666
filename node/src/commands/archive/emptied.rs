//! A location that has lost the whole archive while the nodes are intact: `varve archive refill` and `accept-loss`.
//!
//! Only a node knows the cluster's id, and which days have left it. So `accept-loss` leaves its consent in the store, and waits
//! until a node has begun a new archive there and recorded the lost days.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use archive::backup::Backup;
use archive::store::{Config, is_nested_place, open_for_reading, open_store};
use tokio::time::{Instant, sleep};

use super::{ArchiveArgs, absolute_url};
use crate::commands::output::{Output, print};

/// An idle cluster looks for the consent once a minute.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Copies the backup at `from` into the empty location. It remains the archive of the cluster that was backed up.
pub(super) async fn refill(from: &str, args: &ArchiveArgs) -> anyhow::Result<()> {
    let url =
        args.config.place().context("set --archive.url to the location of the lost archive")?;
    let (from, url) = (absolute_url(from)?, absolute_url(url)?);
    ensure!(
        !is_nested_place(&from, &url),
        "--from overlaps --archive.url; a backup is never changed"
    );
    let at = |url| Config { url: Some(url), ..args.config.clone() };
    let store =
        open_for_reading(&at(from))?.context("--from is neither a bucket nor a directory")?;
    let backup = Backup::open_generation(&store, args.generation).await?;
    let backup = backup.with_context(|| format!("there is no backup at {store}"))?;
    let to = open_store(&at(url))?.context("--archive.url is neither a bucket nor a directory")?;
    let cluster = backup.archive().owner().await?;
    let cluster =
        cluster.context("the backup has lost its varve.json; run varve archive verify")?;
    let damaged = backup.refill(&to).await;
    let damaged =
        damaged.with_context(|| format!("cannot copy the backup of cluster {cluster}"))?;
    let damaged: Vec<String> = damaged.iter().map(ToString::to_string).collect();
    print(&match args.output {
        Output::Text => format!(
            "{to} has the archive of cluster {cluster} again; varve cluster status names the days that the backup lacks, or \
             says that the archive belongs to another cluster"
        ),
        Output::Json => {
            serde_json::json!({ "cluster": cluster.to_string(), "damaged": damaged }).to_string()
        }
    })?;
    ensure!(
        damaged.is_empty(),
        "these objects are damaged or missing in the backup: {}",
        damaged.join(", ")
    );
    Ok(())
}

/// Does nothing if the location has an archive or a backup, or is a directory that does not exist.
pub(super) async fn begin_again(args: &ArchiveArgs) -> anyhow::Result<()> {
    let Some(url) = args.config.place().map(absolute_url).transpose()? else { return Ok(()) };
    let config = Config { url: Some(url), ..args.config.clone() };
    let Some(store) = open_for_reading(&config)? else { return Ok(()) };
    let is_missing = store.is_folder() && !Path::new(&store.to_string()).exists();
    if is_missing || store.owner().await?.is_some() || Backup::open(&store).await?.is_some() {
        return Ok(());
    }
    let store = open_store(&config)?.unwrap_or(store);
    store.set_loss_accepted(true).await?;
    let deadline = Instant::now() + TIMEOUT;
    let waiting = async {
        // Once a node has claimed the store, it may take long to record the lost merges.
        while store.is_loss_accepted().await?
            && (Instant::now() < deadline || store.owner().await?.is_some())
        {
            sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let waited = tokio::select! {
        waited = waiting => waited,
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
    };
    store.set_loss_accepted(false).await?;
    waited?;
    ensure!(
        store.owner().await?.is_some(),
        "{store} is empty, and no running node expects its archive there; check --archive.url, and start the nodes"
    );
    Ok(())
}
