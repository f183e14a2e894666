//! Lists an archive that is being written, so that the listed objects are consistent.
//!
//! Samples move from recovery copies to the inbox, and from there to the tables. These are listed in the same order, so
//! each sample is found at least once. If no merge has begun or finished meanwhile, the tables match the merge records.

use std::future::ready;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Clock, Failure};
use object_store::path::Path;

use super::manifest::Entry;
use super::{OBJECTS_MAX, rejected};
use crate::delta::DeltaTable;
use crate::error::ArchiveError;
use crate::merges::Merges;
use crate::store::ArchiveStore;
use crate::tables::SampleTables;

/// Directories with records that do not depend on the order of listing. Days that wait to be imported are left out.
pub(super) const RECORDS: [&str; 4] = ["imports/done", "retention", "gaps", "unrestored"];

const TABLES_AT_ONCE: usize = 16;

/// What a backup takes from an archive.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The newest finished merge.
    pub(super) merge: u64,
    /// Those that are deleted soonest come first.
    pub(super) objects: Vec<Entry>,
}

impl Listing {
    /// `None` if a merge has begun or finished meanwhile.
    pub(super) async fn of(
        archive: &ArchiveStore,
        clock: &Arc<dyn Clock>,
    ) -> Result<Option<Self>, Failure> {
        let (merges, copies) = (Path::from("merges"), Path::from("copies"));
        let records = list(archive, &merges).await?;
        let merge = Merges::new(archive.clone()).newest().await?.map_or(0, |it| it.number);
        // The manifests of recovery copies are listed before the objects that they name.
        let mut objects = list(archive, &copies).await?;
        objects.retain(is_json);
        objects.extend(list(archive, &copies).await?.into_iter().filter(|it| !is_json(it)));
        objects.extend(list(archive, &Path::from("inbox")).await?);
        let tables = SampleTables::new(archive.clone(), Arc::clone(clock));
        let tenants = tables.tenants().await?;
        let tables = tenants.iter().flat_map(|tenant| tables.of_tenant(tenant));
        let tables: Vec<_> = tables.map(|table| table_objects(archive, table)).collect();
        let tables: Vec<Entry> = stream::iter(tables).buffered(TABLES_AT_ONCE).try_concat().await?;
        // After the tables, since a gap is recorded before the commit that would hide it.
        for directory in RECORDS {
            objects.extend(list(archive, &Path::from(directory)).await?);
        }
        let later = list(archive, &merges).await?;
        if later.iter().map(|it| &it.path).ne(records.iter().map(|it| &it.path)) {
            return Ok(None);
        }
        let newest = format!("{merge:020}.done");
        if merge > 0 && !records.iter().any(|it| it.path.filename() == Some(&newest)) {
            return Err(unlisted(archive, &format!("merges/{newest}")));
        }
        objects.extend(records.into_iter().chain(tables));
        check_count(archive, objects.len())?;
        Ok(Some(Self { merge, objects }))
    }
}

/// The log of a table up to its current version, and the files of that version.
async fn table_objects(archive: &ArchiveStore, table: DeltaTable) -> Result<Vec<Entry>, Failure> {
    let Some(snapshot) = table.snapshot().await? else { return Ok(Vec::new()) };
    let mut objects = list(archive, &table.path().clone().join("_delta_log")).await?;
    let version = |entry: &Entry| entry.path.filename()?.split_once('.')?.0.parse::<u64>().ok();
    objects.retain(|entry| version(entry).is_some_and(|version| version <= snapshot.version()));
    if !objects.iter().any(|entry| version(entry) == Some(snapshot.version())) {
        return Err(unlisted(archive, &format!("the newest commit of {}", table.path())));
    }
    objects.extend(snapshot.files().map(|file| Entry {
        path: table.locate(&file.path),
        bytes: file.bytes,
        modified_ms: file.written_ms,
        ..Entry::default()
    }));
    Ok(objects)
}

/// All objects below `directory`, sorted by name.
pub(super) async fn list(store: &ArchiveStore, directory: &Path) -> Result<Vec<Entry>, Failure> {
    let objects = store.objects().list(Some(directory).filter(|it| !it.is_root()));
    let objects = objects.take(OBJECTS_MAX + 1).and_then(|object| ready(Ok(Entry::from(object))));
    let objects = objects.try_collect::<Vec<_>>().await;
    let mut objects = objects.map_err(|error| match directory.is_root() {
        true => Failure::from(store.explain(&error)),
        false => ArchiveError::store("list", directory)(error).into(),
    })?;
    check_count(store, objects.len())?;
    objects.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    Ok(objects)
}

pub(super) fn is_json(entry: &Entry) -> bool {
    entry.path.extension() == Some("json")
}

/// A backup of an incomplete listing would replace a valid one.
fn unlisted(archive: &ArchiveStore, object: &str) -> Failure {
    rejected(format!(
        "{archive} has {object}, but does not list it, so the backup would be incomplete; check the object storage"
    ))
}

fn check_count(store: &ArchiveStore, objects: usize) -> Result<(), Failure> {
    if objects <= OBJECTS_MAX {
        return Ok(());
    }
    Err(rejected(format!(
        "{store} has more than the {OBJECTS_MAX} objects that a backup supports; use the replication of your object storage"
    )))
}
