//! Lists an archive that is being written, so that the listed objects are consistent.
//!
//! Samples move from recovery copies to the inbox, and from there to the tables. These are listed in the same order, so
//! each sample is found at least once. If no merge has begun or finished meanwhile, the tables match the merge records.
//!
//! A listing does not prove that an object is absent, so the successor of each numbered object is also requested by name.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Clock, Failure};
use object_store::path::Path;

use super::manifest::Entry;
use super::{Attempt, OBJECTS_MAX, rejected};
use crate::deletes::{LISTS, PURGES};
use crate::delta::DeltaTable;
use crate::error::ArchiveError;
use crate::merges::Merges;
use crate::store::ArchiveStore;
use crate::tables::{SampleTables, tail_of};

/// Directories with records that do not depend on the order of listing. Days that wait to be imported are left out.
pub(super) const RECORDS: [&str; 6] =
    ["imports/done", "retention", "gaps", "unrestored", LISTS, PURGES];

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
    /// Has to be repeated if a merge has begun or finished meanwhile.
    pub(super) async fn of(
        archive: &ArchiveStore,
        clock: &Arc<dyn Clock>,
    ) -> Result<Attempt<Self>, Failure> {
        let (merges, copies) = (Path::from("merges"), Path::from("copies"));
        let records = list(archive, &merges).await?;
        let newest = Merges::new(archive.clone()).newest().await?.unwrap_or_default();
        // The manifests of recovery copies are listed before the objects that they name.
        let mut objects = list_with_successors(archive, &copies).await?;
        objects.retain(is_json);
        objects.extend(list(archive, &copies).await?.into_iter().filter(|it| !is_json(it)));
        objects.extend(list(archive, &Path::from("inbox")).await?);
        let tables = SampleTables::new(archive.clone(), Arc::clone(clock));
        let mut tenants: BTreeSet<_> = newest.tables.into_keys().collect();
        tenants.extend(tables.tenants().await?);
        let tables = tenants.iter().flat_map(|tenant| tables.of_tenant(tenant));
        let tables: Vec<_> = tables.map(|table| table_objects(archive, table)).collect();
        let tables: Vec<_> = stream::iter(tables).buffered(TABLES_AT_ONCE).try_collect().await?;
        // After the tables, since a gap is recorded before the commit that would hide it.
        for directory in RECORDS {
            objects.extend(list_with_successors(archive, &Path::from(directory)).await?);
        }
        let omitted = omitted_record(archive, &records, newest.number).await?;
        let later = list(archive, &merges).await?;
        if later.iter().map(|it| &it.path).ne(records.iter().map(|it| &it.path)) {
            return Ok(Err("compactions follow each other too quickly; retry when the import or restore has finished".to_owned()));
        }
        if let Some(record) = omitted {
            return Ok(Err(unlisted(archive, &record)));
        }
        objects.extend(records);
        for table in tables {
            match table {
                Ok(entries) => objects.extend(entries),
                Err(reason) => return Ok(Err(reason)),
            }
        }
        check_count(archive, objects.len())?;
        Ok(Ok(Self { merge: newest.number, objects }))
    }
}

/// A merge record that exists but is not among `listed`, up to the merge after `newest`.
async fn omitted_record(
    archive: &ArchiveStore,
    listed: &[Entry],
    newest: u64,
) -> Result<Option<Path>, Failure> {
    for number in 1..=newest + 1 {
        for extension in ["json", "done"] {
            let path = Path::from(format!("merges/{number:020}.{extension}"));
            let is_listed = listed.binary_search_by(|entry| entry.path.cmp(&path)).is_ok();
            if !is_listed && find(archive, &path).await?.is_some() {
                return Ok(Some(path));
            }
        }
    }
    Ok(None)
}

/// The log of a table up to its current version, and the files of that version.
async fn table_objects(
    archive: &ArchiveStore,
    table: DeltaTable,
) -> Result<Attempt<Vec<Entry>>, Failure> {
    let (snapshot, log) = (table.snapshot().await?, table.path().clone().join("_delta_log"));
    let next = numbered(&log, snapshot.as_ref().map_or(0, |it| it.version() + 1));
    if find(archive, &next).await?.is_some() {
        return Ok(Err(unlisted(archive, &next)));
    }
    let Some(snapshot) = snapshot else { return Ok(Ok(Vec::new())) };
    let mut objects = list(archive, &log).await?;
    objects.retain(|entry| number_of(entry).is_some_and(|version| version <= snapshot.version()));
    if !objects.iter().any(|entry| number_of(entry) == Some(snapshot.version())) {
        return Ok(Err(unlisted(archive, &numbered(&log, snapshot.version()))));
    }
    objects.extend(snapshot.files().map(|file| Entry {
        path: table.locate(&file.path),
        bytes: file.bytes,
        modified_ms: file.written_ms,
        tail: tail_of(file),
        ..Entry::default()
    }));
    Ok(Ok(objects))
}

/// All objects below `directory`, and those that continue the numbers of its records but were not listed.
async fn list_with_successors(
    store: &ArchiveStore,
    directory: &Path,
) -> Result<Vec<Entry>, Failure> {
    let mut objects = list(store, directory).await?;
    let mut newest = BTreeMap::new();
    for entry in objects.iter().filter(|entry| is_json(entry)) {
        newest.extend(entry.path.parent().zip(number_of(entry)));
    }
    for (parent, mut number) in newest {
        while let Some(next) = find(store, &numbered(&parent, number + 1)).await? {
            objects.push(next);
            check_count(store, objects.len())?;
            number += 1;
        }
    }
    Ok(objects)
}

/// Requests an object by its name.
pub(super) async fn find(store: &ArchiveStore, path: &Path) -> Result<Option<Entry>, Failure> {
    Ok(store.find(path).await?.map(Entry::from))
}

fn numbered(directory: &Path, number: u64) -> Path {
    directory.clone().join(format!("{number:020}.json"))
}

fn number_of(entry: &Entry) -> Option<u64> {
    entry.path.filename()?.split_once('.')?.0.parse().ok()
}

/// All objects below `directory`, sorted by name, without the markers of folders that have objects.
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
    // The listing drops the trailing slash of a marker's name.
    let is_marker = |entry: &&Entry| {
        let prefix = format!("{}/", entry.path);
        let first = objects.partition_point(|it| it.path.as_ref() < prefix.as_str());
        entry.path == *directory
            || objects.get(first).is_some_and(|it| it.path.as_ref().starts_with(&prefix))
    };
    let empty = objects.iter().filter(|entry| entry.bytes == 0);
    let markers: BTreeSet<Path> = empty.filter(is_marker).map(|it| it.path.clone()).collect();
    objects.retain(|entry| entry.bytes > 0 || !markers.contains(&entry.path));
    Ok(objects)
}

pub(super) fn is_json(entry: &Entry) -> bool {
    entry.path.extension() == Some("json")
}

/// The object may just have been written, so this is an error only if it happens in every attempt.
fn unlisted(archive: &ArchiveStore, object: &Path) -> String {
    format!("{archive} has {object}, but does not list it; check the object storage")
}

fn check_count(store: &ArchiveStore, objects: usize) -> Result<(), Failure> {
    if objects <= OBJECTS_MAX {
        return Ok(());
    }
    Err(rejected(format!(
        "{store} has more than the {OBJECTS_MAX} objects that a backup supports; use the replication of your object storage"
    )))
}
