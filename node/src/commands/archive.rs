//! `varve archive …`: what is in an archive, and whether it is as it was written. Reads the store itself, with the flags
//! of a node. Some commands request a change, and running nodes do the work: `retry` a merge, `retention --apply` a shorter
//! retention, `take-over` a transfer of leases, and `move` another store. `accept-loss` forgets which days have lost samples.
//! `restore` transfers the archive to a new cluster.

mod contents;
mod emptied;
mod restore;
mod retention;
mod show;
mod take_over;
mod verify;

use std::path::PathBuf;

use ::archive::backup::Backup;
use ::archive::restore::RestoreLosses;
use ::archive::store::{Activity, ArchiveStore, Config, open_for_reading, open_store};
use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use model::Day;
use tokio::runtime::Runtime;
use url::form_urlencoded::byte_serialize;

use self::contents::{ArchivedFile, Contents};
pub(crate) use self::restore::RestoreArgs;
use crate::commands::arguments::absolute_url;
use crate::commands::cluster::command::{CommandArgs, WaitArgs};
use crate::commands::cluster::{overview, progress};
use crate::commands::output::{Output, print, report};
use crate::commands::server::Server;

/// Where a single node has its archive, in its data directory.
const OWN_ARCHIVE: &str = "archive";

/// What to look at.
#[derive(Debug, Subcommand)]
pub(crate) enum Archive {
    /// List the archived days with their sizes, and show archiving progress.
    Ls(ArchiveArgs),
    /// List the files of a day.
    Show {
        /// The day, in UTC, such as 2026-11-22.
        #[arg(value_parser = parse_day)]
        day: Day,
        #[command(flatten)]
        args: ArchiveArgs,
    },
    /// Verify the checksums of all files of an archive or a backup. Exits with 1 if a file is damaged or missing, or a day has lost samples.
    Verify {
        /// Days to check, such as 2026-11-22. Defaults to all days.
        #[arg(value_name = "DAY", value_parser = parse_day)]
        days: Vec<Day>,
        #[command(flatten)]
        args: ArchiveArgs,
    },
    /// Retry the compaction of a day that was quarantined for some tenants, or whose rollups are damaged. A running node
    /// performs it.
    Retry {
        /// The day, in UTC, such as 2026-11-22.
        #[arg(value_parser = parse_day)]
        day: Day,
        #[command(flatten)]
        args: ArchiveArgs,
    },
    /// Allow queries to return the remaining data of days that have lost samples. Until then, queries of these days
    /// fail. If the location is empty, a running node begins a new archive there. First copy missing files back from a
    /// backup if you have one: an import cannot bring their raw samples back afterwards.
    AcceptLoss(ArchiveArgs),
    /// Copy a backup into the emptied archive of a cluster whose nodes are intact.
    Refill {
        /// The backup, in the format of --archive.url.
        #[arg(long, value_name = "URL")]
        from: String,
        #[command(flatten)]
        args: ArchiveArgs,
    },
    /// Show the retention, and any pending shorter one. Asks the node at --url unless --archive.url is set, so it also works
    /// without an archive.
    Retention {
        /// Apply the pending retention now instead of after 24 hours. This deletes data.
        #[arg(long)]
        apply: bool,
        #[command(flatten)]
        args: ArchiveArgs,
        #[command(flatten)]
        server: Server,
    },
    /// Let running nodes that were restored from a backup write to the archive. Fails while the original nodes are
    /// running. Takes 20 seconds.
    TakeOver(ArchiveArgs),
    /// Create a new cluster from the archive of a lost one, or from a backup. Shows what would be restored, unless --apply
    /// is given.
    Restore(RestoreArgs),
    /// Copy the archive to another store and switch to it, without downtime. Waits for completion; if interrupted, the
    /// move continues in the background.
    Move(MoveArgs),
    /// While archiving is paused because the archive is local to one of several nodes, let unarchived samples expire with the
    /// raw retention. This deletes data, without rollups. If that node has left the cluster, give up its archive.
    Release(CommandArgs),
}

/// Where an archive is to be.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("place").required(true))]
pub(crate) struct MoveArgs {
    /// Destination, in the format of --archive.url. Every node needs credentials for it.
    #[arg(group = "place", value_name = "URL")]
    to: Option<String>,
    /// Cancel the move and keep the archive in its current store.
    #[arg(long, group = "place")]
    undo: bool,
    #[command(flatten)]
    args: WaitArgs,
}

/// Which archive, and how to tell about it.
#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// Output format: text for people, json for scripts.
    #[arg(short, long, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    output: Output,
    /// For a backup: the generation, as `varve backup ls` lists it. Defaults to the newest.
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
    #[command(flatten)]
    config: Config,
}

impl Archive {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Move(order) => order.run(),
            Self::Release(args) => args.release_archive(),
            Self::Retention { apply, args, server } if args.config.place().is_none() => {
                retention::ask(&server, args.output, apply)
            }
            command => Runtime::new()
                .context("failed to start the async runtime")?
                .block_on(command.answer()),
        }
    }

    async fn answer(self) -> anyhow::Result<()> {
        match self {
            Self::Move(order) => order.run(),
            Self::Release(args) => args.release_archive(),
            Self::Ls(args) => {
                let args = args.or_own_archive();
                let overview = args.open().await?.overview().await?;
                print(&match args.output {
                    Output::Text => show::overview(&overview),
                    Output::Json => serde_json::to_string(&overview)?,
                })
            }
            Self::Retention { apply, args, .. } => retention::run(&args, apply).await,
            Self::Restore(args) => Box::pin(args.run()).await,
            Self::Refill { from, args } => Box::pin(emptied::refill(&from, &args)).await,
            Self::TakeOver(args) => take_over::run(&args).await,
            Self::Show { day, args } => {
                let args = args.or_own_archive();
                let files = args.open().await?.files(&[day]).await?;
                if files.is_empty() {
                    bail!("the archive has no data for {day}; varve archive ls lists its days");
                }
                print(&match args.output {
                    Output::Text => show::files(&files),
                    Output::Json => serde_json::to_string(&files)?,
                })
            }
            Self::Verify { days, args } => {
                let args = args.or_own_archive();
                let (contents, backup) = args.open_with_backup().await?;
                verify::verify(&contents, backup.as_ref(), &days, args.output).await
            }
            Self::AcceptLoss(args) => accept_loss(&args).await,
            Self::Retry { day, args } => retry(day, &args).await,
        }
    }
}

async fn accept_loss(args: &ArchiveArgs) -> anyhow::Result<()> {
    emptied::begin_again(args).await?;
    let contents = args.open().await?;
    let mut accepted = Box::pin(contents.gaps().accept_missing_files()).await?;
    if !accepted.is_empty() {
        report(
            "warning: the missing files were removed from their tables; neither copying them back from a backup nor an \
             import brings their raw samples back now, but varve archive restore --from can still read that backup",
        );
    }
    accepted.extend(contents.gaps().accept().await?);
    let mut days: Vec<String> = accepted.iter().map(ToString::to_string).collect();
    let unrestored = RestoreLosses::new(contents.store.clone()).accept().await?;
    days.extend(unrestored.iter().map(ToString::to_string));
    print(&match args.output {
        Output::Text if days.is_empty() => "no day has lost samples".to_owned(),
        Output::Text => {
            format!("queries now return the remaining data of {}", days.join(", "))
        }
        Output::Json => serde_json::json!({ "accepted": days }).to_string(),
    })
}

async fn retry(day: Day, args: &ArchiveArgs) -> anyhow::Result<()> {
    let contents = args.open().await?;
    let is_set_aside = contents.set_aside().await?.iter().any(|part| part.day == day);
    if !is_set_aside && contents.files(&[day]).await?.iter().all(ArchivedFile::is_rolled) {
        bail!("no samples to compact for {day}; varve archive ls lists the days that have samples");
    }
    let merge = contents.retry(day).await?;
    print(&match args.output {
        Output::Text => {
            format!(
                "compaction {merge} of {day} started; varve archive ls shows when it has finished"
            )
        }
        Output::Json => format!(r#"{{"merge":{merge}}}"#),
    })
}

impl MoveArgs {
    fn run(self) -> anyhow::Result<()> {
        match &self.to {
            None => self.args.give_at_once("move-archive"),
            Some(url) => {
                let escaped: String = byte_serialize(url.as_bytes()).collect();
                let command = format!("move-archive?url={escaped}");
                let before = overview(self.args.server())?;
                self.args.give(&command, |now| progress::archive_move(&before, now, url))
            }
        }
    }
}

impl ArchiveArgs {
    /// Without --archive.url, selects the archive in `VARVE_STORAGE_PATH` if there is one. Only for commands that read:
    /// the node may have moved its archive, and left that directory behind.
    fn or_own_archive(mut self) -> Self {
        let storage_path = std::env::var_os("VARVE_STORAGE_PATH").map(PathBuf::from);
        let own = storage_path.map(|path| path.join(OWN_ARCHIVE)).filter(|path| path.is_dir());
        self.config.url = self.config.url.or(own.map(|path| path.display().to_string()));
        self
    }

    /// The archive, if there is one at the URL.
    async fn open(&self) -> anyhow::Result<Contents> {
        Ok(self.open_with_backup().await?.0)
    }

    /// The same, and the backup that it is in, if any.
    async fn open_with_backup(&self) -> anyhow::Result<(Contents, Option<Backup>)> {
        let url = self.config.place().map(absolute_url).transpose()?;
        let config = Config { url, ..self.config.clone() };
        let Some(store) = open_for_reading(&config)? else {
            bail!(
                "set --archive.url; a single node's archive is the directory archive in its --storage.path, and \
                 /api/v1/status/archive shows the location of any other"
            );
        };
        let backup = Backup::open_generation(&store, self.generation).await?;
        let store = match &backup {
            Some(backup) => backup.archive(),
            // Opening a mistyped directory for writing would create it.
            None if store.is_folder() && store.owner().await?.is_some() => {
                open_store(&config)?.unwrap_or(store)
            }
            None => store.with_activity(&Activity::default()),
        };
        let owner = store.owner().await?;
        let owner = owner.with_context(|| nothing_there(&store))?;
        Ok((Contents::new(store, owner), backup))
    }
}

fn nothing_there(store: &ArchiveStore) -> String {
    format!(
        "there is no archive at {store} yet: no node has used it; check that --archive.url matches the nodes' setting"
    )
}

fn parse_day(text: &str) -> Result<Day, String> {
    let day = Day::parse(text).filter(|day| *day != Day::NONE);
    day.ok_or_else(|| "expected a date such as 2026-11-22".to_owned())
}
