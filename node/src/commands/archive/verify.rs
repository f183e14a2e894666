//! `varve archive verify`: reads every byte of an archive's files, and compares it with the checksums that were taken
//! when it was written. It also names the days that have lost samples.

use std::sync::Arc;

use anyhow::bail;
use archive::backup::Backup;
use archive::deletes::ArchiveDeletes;
use archive::gaps::ArchiveGap;
use archive::raw::{self, FileBytes, FileError};
use archive::restore::RestoreLosses;
use chassis::Context;
use futures::{StreamExt, stream};
use model::calendar::rfc3339;
use model::failure::FailureCause;
use model::size::short;
use model::{Day, Failure};
use serde::Serialize;

use super::contents::{ArchivedFile, Contents};
use crate::commands::output::{Output, ProgressLine, print};

/// Files that are read at once, 8 MiB of each.
const FILES_AT_ONCE: usize = 4;

/// What was found.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Verified {
    files: u64,
    bytes: u64,
    samples: u64,
    damaged: Vec<DamagedFile>,
    /// Days that have lost samples.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    incomplete: Vec<String>,
    /// What a backup was taken without.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct DamagedFile {
    path: String,
    days: String,
    tenant: String,
    error: String,
}

/// Reads the files of `days`, or all, and tells what is wrong with them.
///
/// # Errors
/// When a file is damaged or missing, a day has lost samples, or the store fails.
pub(super) async fn verify(
    contents: &Contents,
    backup: Option<&Backup>,
    days: &[Day],
    output: Output,
) -> anyhow::Result<()> {
    let missing = match backup.filter(|_| days.is_empty()) {
        Some(backup) => Box::pin(verify_backup(backup, output)).await?,
        None => Vec::new(),
    };
    let files = contents.files(days).await?;
    let mut gaps = match contents.gaps().find().await {
        // The store that an archive has left has no newest merge, but its files can still be verified.
        Err(failure) if failure.is(FailureCause::ArchiveMoved) => {
            contents.gaps().recorded().await?
        }
        found => found?,
    };
    let has = |gap: &ArchiveGap, day: &Day| (gap.first..=gap.last).contains(day);
    gaps.retain(|gap| days.is_empty() || days.iter().any(|day| has(gap, day)));
    let is_unknown = |day: &&Day| {
        files.iter().all(|file| !(file.first..=file.last).contains(*day))
            && gaps.iter().all(|gap| !has(gap, day))
    };
    if let Some(day) = days.iter().find(is_unknown) {
        bail!("the archive has no data for {day}; varve archive ls lists its days");
    }
    let mut losses = RestoreLosses::new(contents.store.clone()).recorded().await?;
    losses.retain(|loss| {
        let lost = Day::of(loss.start_ms)..=Day::of(loss.end_ms);
        days.is_empty() || days.iter().any(|day| lost.contains(day))
    });
    let incomplete = gaps.iter().map(ToString::to_string);
    let incomplete = incomplete.chain(losses.iter().map(ToString::to_string)).collect();
    let verified = Verified { incomplete, missing, ..read_all(contents, files).await? };
    print(&match output {
        Output::Text => verified.text(),
        Output::Json => serde_json::to_string(&verified)?,
    })?;
    Box::pin(ArchiveDeletes::new(contents.store.clone()).verify()).await?;
    match verified.damaged.len() {
        0 if !verified.missing.is_empty() => {
            bail!("the backup is incomplete; keep any older backup, and run varve backup again")
        }
        0 => ArchiveGap::failure(&gaps)
            .or_else(|| RestoreLosses::failure(&losses))
            .map_or(Ok(()), |failure| Err(failure.into())),
        damaged if backup.is_some() => {
            bail!("{damaged} of {} files are damaged or missing", verified.files)
        }
        damaged => bail!(
            "{damaged} of {} files are damaged or missing; copy them from a backup, which has them under the same paths; \
             only if no backup has them, run varve archive accept-loss, which cannot be undone",
            verified.files
        ),
    }
}

/// Compares the objects of a backup with its manifest. Its tables cannot be read unless these are intact. Returns what
/// the manifest itself lacks.
async fn verify_backup(backup: &Backup, output: Output) -> anyhow::Result<Vec<String>> {
    let damaged = backup.verify().await?;
    let (time, objects) = (rfc3339(backup.taken_ms()), backup.objects());
    if damaged.is_empty() {
        let missing = backup.missing(&Context::system().clock).await?;
        if missing.is_empty() && matches!(output, Output::Text) {
            let generation = backup.generation();
            print(&format!(
                "backup of {time} has all its {objects} objects (generation {generation})"
            ))?;
        }
        return Ok(missing);
    }
    match output {
        Output::Text => {
            damaged.iter().try_for_each(|it| print(&format!("{}: {}", it.path, it.error)))?;
        }
        Output::Json => print(&serde_json::json!({ "damaged": damaged }).to_string())?,
    }
    bail!(
        "{} of {objects} objects of generation {} are damaged or missing; delete them, and run varve backup again",
        damaged.len(),
        backup.generation()
    )
}

/// The paths of all table files that are missing or do not match their checksums.
pub(super) async fn damaged_files(contents: &Contents) -> anyhow::Result<Vec<String>> {
    let verified = read_all(contents, contents.files(&[]).await?).await?;
    Ok(verified.damaged.into_iter().map(|file| file.path).collect())
}

async fn read_all(contents: &Contents, files: Vec<ArchivedFile>) -> anyhow::Result<Verified> {
    let mut progress = ProgressLine::new("read", files.iter().map(|file| file.bytes).sum());
    let mut verified = Verified::default();
    let mut read = stream::iter(files)
        .map(async |file| (read(contents, &file).await, file))
        .buffered(FILES_AT_ONCE);
    while let Some((found, file)) = read.next().await {
        progress.add(file.bytes);
        verified.add(file, found)?;
    }
    progress.clear();
    Ok(verified)
}

async fn read(contents: &Contents, file: &ArchivedFile) -> Result<(), FileError> {
    let Some(tail) = file.tail else {
        let what = "its table's log has no checksum for it".to_owned();
        return Err(FileError::Foreign { file: Arc::from(file.path.as_str()), what });
    };
    let objects = Arc::clone(contents.store.objects());
    let bytes = FileBytes::Object(objects, file.path.as_str().into());
    raw::verify(bytes, tail).await.map(drop)
}

impl Verified {
    /// Notes a file. A store that does not answer says nothing about its files, so that ends it all.
    fn add(&mut self, file: ArchivedFile, found: Result<(), FileError>) -> anyhow::Result<()> {
        self.files += 1;
        self.bytes += file.bytes;
        match found {
            Ok(()) if file.is_rolled() => {}
            Ok(()) => self.samples += file.samples,
            Err(error) => {
                let text = error.to_string();
                let failure = Failure::from(error);
                if failure.is_retryable() {
                    bail!(text);
                }
                let (days, path, tenant) = (file.days(), file.path, file.tenant);
                self.damaged.push(DamagedFile { path, days, tenant, error: text });
            }
        }
        Ok(())
    }

    fn text(&self) -> String {
        let Self { files, bytes, samples, damaged, incomplete, missing } = self;
        let mut lines: Vec<String> = damaged
            .iter()
            .map(|file| format!("{} of tenant {}: {}", file.days, file.tenant, file.error))
            .collect();
        lines.extend(incomplete.iter().map(|days| format!("{days}: samples are missing")));
        lines.extend(missing.iter().map(|it| format!("the backup lacks {it}")));
        let sound = *files - damaged.len() as u64;
        let (size, samples) = (short(*bytes), short(*samples));
        lines.push(format!(
            "read {files} files with {size}B; {sound} are intact, with {} samples",
            samples.trim_end()
        ));
        lines.join("\n")
    }
}
