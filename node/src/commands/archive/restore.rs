//! `varve archive restore`: prepares the first node of a new cluster from an archive or a backup.
//!
//! Everything that can be checked is checked before the first write. The data directory is written last, so an interrupted
//! command is simply repeated.

mod report;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use anyhow::{Context as _, anyhow, bail, ensure};
use archive::backup::Backup;
use archive::copies::{RecoveryCopies, SecretsKey, StoredState};
use archive::deletes::ArchiveDeletes;
use archive::restore::{OwnerActivity, RestoreSurvey};
use archive::store::{
    Activity, ArchiveStore, Config, is_nested_place, is_same_place, open_for_reading, open_store,
};
use chassis::Context;
use clap::Args;
use ingester::PreparedRestore;
use model::deletes::{DeleteList, DeleteState};

use self::report::RestoreReport;
use super::contents::Contents;
use super::verify::damaged_files;
use super::{ArchiveArgs, OWN_ARCHIVE, absolute_url, nothing_there};
use crate::config::Storage;

/// What to restore, and where.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Restore this backup, in the format of --archive.url. It is only read, and copied to --archive.url, which must be
    /// empty and defaults to the directory `archive` in --storage.path.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Transfer the archive to a new cluster and prepare --storage.path. Without this flag, nothing is changed.
    #[arg(long)]
    apply: bool,
    /// Do not check whether the old cluster is running. If it is, it loses the use of the archive. Has no effect with
    /// --drill.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    purpose: PurposeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    storage: Storage,
    #[command(flatten)]
    archive: ArchiveArgs,
}

/// What the restored cluster is for.
#[derive(Debug, Args)]
struct PurposeArgs {
    /// Restore for a test: the cluster sends no notifications and forwards no samples until `varve cluster end-drill`.
    #[arg(long)]
    drill: bool,
    /// Restore the backup of a replicated cluster without --archive.url, although the restored samples are then only in
    /// --storage.path.
    #[arg(long)]
    single_copy: bool,
}

/// What to restore besides samples.
#[derive(Debug, Args)]
struct StateArgs {
    /// Leave out rules, alerts, silences and Alertmanager configurations. Implies --drill.
    #[arg(long)]
    samples_only: bool,
    /// Leave out the encrypted Alertmanager configurations, if their key is lost.
    #[arg(long)]
    skip_secrets: bool,
    /// File with the key with which the old cluster encrypted its Alertmanager configurations.
    #[arg(long = "archive.secrets-key-file", value_name = "FILE")]
    secrets_key_file: Option<PathBuf>,
}

impl RestoreArgs {
    pub(crate) fn directory(&self) -> &Path {
        &self.storage.storage_path
    }

    pub(super) async fn run(&self) -> anyhow::Result<()> {
        let directory = std::path::absolute(&self.storage.storage_path)?;
        let own = directory.join(OWN_ARCHIVE).display().to_string();
        let url = self.archive.config.place().unwrap_or(&own);
        let is_own = is_same_place(url, &own);
        ensure!(
            !self.archive.config.is_off(),
            "a restored cluster needs an archive; remove --archive.url=none"
        );
        check_empty(&directory, is_own)?;
        let (source, backup) = self.source(url, is_own).await?;
        let mut survey = RestoreSurvey::read(&source).await?;
        let state = self.state.read(&source).await?;
        // A damaged list must stop the restore before the archive changes its owner.
        ArchiveDeletes::new(source.clone()).newest().await?;
        let mut report = RestoreReport::read(&source, &survey, state.as_ref()).await?;
        let is_drill = self.purpose.drill || self.state.samples_only;
        (report.drill, report.is_in_place) = (is_drill, backup.is_none());
        let accepts_one_copy = is_drill || self.purpose.single_copy;
        if is_own && backup.is_some() {
            report.single_copy = lost_redundancy(&source, accepts_one_copy).await?;
        }
        if !self.apply {
            return report.print(self.archive.output);
        }
        if let Some(text) = report.single_copy.as_ref().filter(|_| !accepts_one_copy) {
            bail!("{text}");
        }
        let unwritable =
            || format!("cannot write to {}; check --storage.path", directory.display());
        fs::create_dir_all(&directory).with_context(unwritable)?;
        tempfile::tempfile_in(&directory).with_context(unwritable)?;
        if let Some(backup) = backup {
            let to = self.open(url)?;
            let damage = Box::pin(copy(&backup, &Contents::new(to.clone(), survey.owner))).await?;
            survey = RestoreSurvey::read(&to).await?;
            // Only the copy shows which objects the backup has lost.
            report.set_warnings(&survey, state.as_ref(), damage);
        }
        let (cluster, clock) = (ingester::successor_id(survey.owner), Context::system().clock);
        if !self.force || is_drill {
            self.check_stopped(&survey, clock.now_ms()).await?;
        }
        let now_ms = clock.now_ms();
        let merge = Box::pin(survey.transfer(cluster, clock)).await?;
        let deletes = ArchiveDeletes::new(self.open(url)?).newest().await?;
        let deletes = with_new_grace(deletes, now_ms);
        let (mut features, records) =
            state.map(|it| (it.state.features, it.state.records)).unwrap_or_default();
        features.extend(is_drill.then(|| PreparedRestore::DRILL.to_owned()));
        let prepared = PreparedRestore {
            directory: directory.clone(),
            cluster,
            lineage: merge.lineage,
            merge: merge.number,
            archived: merge.archived,
            reach_ms: merge.reach_ms,
            url: (!is_own).then(|| url.to_owned()),
            features,
            deletes,
            records,
        };
        prepared.save().with_context(unwritable)?;
        report.applied(cluster).print(self.archive.output)
    }

    fn open(&self, url: &str) -> anyhow::Result<ArchiveStore> {
        let config = Config { url: Some(url.to_owned()), ..self.archive.config.clone() };
        open_store(&config)?.with_context(|| format!("{url:?} is neither a bucket nor a directory"))
    }

    /// Opening a directory would create it.
    fn open_existing(&self, url: &str) -> anyhow::Result<ArchiveStore> {
        ensure!(
            !url.starts_with('/') || Path::new(url).exists(),
            "the directory {url} does not exist"
        );
        self.open(url)
    }

    /// The archive to be restored, and the backup that it is in.
    async fn source(
        &self,
        url: &str,
        is_own: bool,
    ) -> anyhow::Result<(ArchiveStore, Option<Backup>)> {
        if let Some(from) = &self.from {
            let from = &absolute_url(from)?;
            ensure!(
                !is_nested_place(from, url),
                "--from overlaps the new archive; a backup is never changed, so set --archive.url to an empty location"
            );
            let config = Config { url: Some(from.clone()), ..self.archive.config.clone() };
            let store =
                open_for_reading(&config)?.context("--from is neither a bucket nor a directory")?;
            let backup = Backup::open_generation(&store, self.archive.generation).await?.with_context(|| {
                format!("there is no backup at {store}; check the path in --from. If you have only the archive of a lost cluster, omit --from")
            })?;
            // So that a dry run reports it too.
            if let Some(to) = open_for_reading(&Config { url: Some(url.to_owned()), ..config })? {
                backup.check_destination(&to).await?;
            }
            crate::commands::backup::announce(&backup).await;
            return Ok((backup.archive(), Some(backup)));
        }
        ensure!(self.archive.generation.is_none(), "--generation needs a backup in --from");
        ensure!(
            !is_own || Path::new(url).exists(),
            "set --archive.url to the archive of the lost cluster, or --from to a backup"
        );
        let store = self.open_existing(url)?;
        ensure!(
            Backup::open(&store).await?.is_none(),
            "{store} is a backup, which a running cluster would change; restore it with --from"
        );
        store.owner().await?.with_context(|| nothing_there(&store))?;
        Ok((store.with_activity(&Activity::default()), None))
    }

    async fn check_stopped(&self, survey: &RestoreSurvey, now_ms: i64) -> anyhow::Result<()> {
        let cluster = survey.owner;
        let remedy = |usual: &'static str| match self.purpose.drill || self.state.samples_only {
            true => {
                "a drill without --from would take its archive permanently; run varve backup, and restore that with \
                 --from and an empty --archive.url"
            }
            false => usual,
        };
        match survey.activity(now_ms).await? {
            Some(OwnerActivity::Responds(processes)) => bail!(
                "cluster {cluster} is still running at {}; {}",
                processes.join(" and "),
                remedy("stop it, or add --force to take its archive anyway")
            ),
            // The objects of a backup were just copied.
            Some(OwnerActivity::WroteRecently(age_ms)) if self.from.is_none() => bail!(
                "cluster {cluster} wrote to the archive {} minutes ago and may still be running; {}",
                age_ms / 60_000,
                remedy("if it is stopped, add --force")
            ),
            _ => Ok(()),
        }
    }
}

impl StateArgs {
    /// The newest state, with the decrypted secrets among its records. `secret_keys` are those that are left out.
    async fn read(&self, store: &ArchiveStore) -> anyhow::Result<Option<StoredState>> {
        if self.samples_only {
            return Ok(None);
        }
        let stored = RecoveryCopies::new(store.clone()).newest_state().await;
        let stored = stored
            .context("cannot read the rules and silences; --samples-only restores without them")?;
        let Some(mut stored) = stored else { return Ok(None) };
        if stored.has_secrets() && !self.skip_secrets {
            let file = self.secrets_key_file.as_deref().context(
                "the Alertmanager configurations are encrypted; set --archive.secrets-key-file, or add --skip-secrets to \
                 restore without them",
            )?;
            let secrets = SecretsKey::read(file).and_then(|key| stored.secrets(&key));
            let secrets = secrets.map_err(|error| {
                anyhow!("{error}; if the key is lost, add --skip-secrets to restore without the Alertmanager configurations")
            })?;
            stored.state.records.extend(secrets);
            stored.secret_keys.clear();
        }
        Ok(Some(stored))
    }
}

/// Why the backup in `store` should not be restored into a data directory, if its cluster was replicated.
async fn lost_redundancy(
    store: &ArchiveStore,
    is_accepted: bool,
) -> anyhow::Result<Option<String>> {
    let stored = match RecoveryCopies::new(store.clone()).newest_state().await {
        Err(error) if error.is_damage() => None,
        read => read?,
    };
    let replicas = stored.and_then(|it| it.state.replicas).filter(|replicas| *replicas > 1);
    let advice = match is_accepted {
        true => "",
        false => {
            "; set --archive.url to an empty bucket or shared directory that all nodes can reach, or accept that with \
             --single-copy"
        }
    };
    Ok(replicas.map(|replicas| {
        format!(
            "the cluster kept {replicas} replicas, but the restored samples would be only in this data directory, and lost \
             with its disk{advice}"
        )
    }))
}

/// Copies a backup, and verifies the checksums of all objects. Returns warnings: damage does not keep the rest from being
/// restored.
async fn copy(backup: &Backup, to: &Contents) -> anyhow::Result<Vec<String>> {
    let damaged = backup.copy_to(&to.store).await?;
    let mut damaged: BTreeSet<String> = damaged.iter().map(ToString::to_string).collect();
    let mut warnings = Vec::new();
    // The checksums of table files are in the tables' logs, which may be among the damaged objects.
    match damaged_files(to).await {
        Ok(files) => damaged.extend(files),
        Err(error) if damaged.is_empty() => return Err(error),
        Err(error) => warnings.push(format!("table files were not verified: {error:#}")),
    }
    warnings.extend(damaged.iter().map(|it| format!("{it} is damaged or missing in the backup")));
    Ok(warnings)
}

fn check_empty(directory: &Path, has_archive: bool) -> anyhow::Result<()> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| format!("cannot read {}", directory.display()))?,
    };
    for entry in entries {
        let name = entry?.file_name().to_string_lossy().into_owned();
        ensure!(
            PreparedRestore::FILES.contains(&name.as_str())
                || name == "lost+found"
                || (has_archive && name == OWN_ARCHIVE),
            "{} is not empty: it contains {name}; set --storage.path to an empty directory",
            directory.display()
        );
    }
    Ok(())
}

/// Restarts the grace periods of hidden deletes. Restoring a backup is the last way to undo one.
fn with_new_grace(mut deletes: Arc<DeleteList>, now_ms: i64) -> Arc<DeleteList> {
    let list = Arc::make_mut(&mut deletes);
    for delete in
        list.deletes.iter_mut().filter(|it| it.state == DeleteState::Hidden && !it.is_held())
    {
        let delete = Arc::make_mut(delete);
        let grace_ms = delete.purge_at_ms.saturating_sub(delete.changed_ms);
        (delete.changed_ms, delete.purge_at_ms) = (now_ms, now_ms.saturating_add(grace_ms));
        list.version += 1;
    }
    deletes
}

#[cfg(test)]
mod tests {
    use model::deletes::Delete;
    use model::{TenantId, TimeRange};

    use super::*;

    #[test]
    fn a_restored_delete_can_be_undone_for_a_whole_grace_period() {
        let delete = Delete::new(TenantId::anonymous(), Vec::new(), TimeRange::ALL);
        let deletes = [DeleteState::Hidden, DeleteState::Purging].map(|state| {
            Arc::new(Delete { state, changed_ms: 10, purge_at_ms: 34, ..delete.clone() })
        });
        let list = with_new_grace(
            Arc::new(DeleteList { version: 3, last_id: 2, deletes: deletes.into() }),
            100,
        );
        assert_eq!(
            (list.version, list.deletes[0].purge_at_ms, list.deletes[1].purge_at_ms),
            (4, 124, 34)
        );
    }
}
