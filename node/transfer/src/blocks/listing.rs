//! Finds the blocks of a source, and decides which of them to import.
//!
//! A compactor completes the new block before it marks or deletes the old ones. So the source is listed until a pass finds no
//! new reason to skip a block: that pass has seen every replacement.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use model::Labels;
use model::calendar::rfc3339;
use tsdb::{BlockMeta, Tombstones, TsdbError, Ulid};

use super::explain;
use super::storage::{Storage, exists};
use crate::source::{InputError, SourceListing, SourceUnit};

pub(super) const DELETION_MARK: &str = "deletion-mark.json";

/// Mimir and Cortex also keep the marks of a tenant here, as `<block>-deletion-mark.json`.
const MARKERS: &str = "markers";

/// External labels that Mimir and Cortex hide from queries.
const INTERNAL_LABELS: [&str; 5] =
    ["__org_id__", "__compactor_shard_id__", "__ingester_id__", "__shard_id__", "__out_of_order__"];

const PASSES_MAX: usize = 20;
const CONCURRENT_REQUESTS: usize = 16;

#[derive(Debug, Clone)]
pub(super) struct ListedBlock {
    /// Empty if the source is a single block.
    pub(super) directory: String,
    pub(super) meta: BlockMeta,
    pub(super) tombstones_checksum: u32,
}

enum State {
    Complete(Box<ListedBlock>),
    Marked,
    Unfinished,
    Damaged(String),
}

/// The listing, and the block of each unit.
pub(super) fn list(storage: &Storage) -> Result<(SourceListing, Vec<ListedBlock>), InputError> {
    let mut states: BTreeMap<String, State> = BTreeMap::new();
    for pass in 0..PASSES_MAX {
        let root = names(storage, "")?;
        let has = |name: &str| root.iter().any(|it| it == name);
        let markers = if has(MARKERS) { names(storage, MARKERS)? } else { Vec::new() };
        let mut pending: Vec<&str> = match has(BlockMeta::FILE) {
            true => vec![""],
            false => {
                root.iter().map(String::as_str).filter(|it| it.parse::<Ulid>().is_ok()).collect()
            }
        };
        pending.retain(|name| matches!(states.get(*name), None | Some(State::Unfinished)));
        // A listing is not atomic: the first one may miss both a block and its replacement.
        let mut is_settled = pass > 0;
        for (name, state) in pending.iter().zip(inspect_all(storage, &pending, &markers)?) {
            is_settled &= match state {
                State::Marked => false,
                State::Unfinished => states.contains_key(*name),
                State::Complete(_) | State::Damaged(_) => true,
            };
            states.insert((*name).to_owned(), state);
        }
        if is_settled && states.is_empty() {
            return Err(no_blocks(storage, &root));
        }
        if is_settled {
            return Ok(summarize(states, has("wal")));
        }
    }
    Err(InputError::Failed(format!(
        "the blocks in {storage} changed during each of {PASSES_MAX} listings; stop its compactor during the import"
    )))
}

fn names(storage: &Storage, directory: &str) -> Result<Vec<String>, InputError> {
    storage.names(directory).map_err(|error| {
        InputError::Failed(format!("cannot list the blocks in {storage}: {error}"))
    })
}

fn inspect_all(
    storage: &Storage,
    directories: &[&str],
    markers: &[String],
) -> Result<Vec<State>, InputError> {
    let state = |directory: &&str| match inspect(storage, directory, markers) {
        Ok(state) => Ok(state),
        Err(error) if error.is_not_found() => Ok(State::Unfinished),
        Err(error) => match explain(storage, directory, &error) {
            InputError::Damaged(message) => Ok(State::Damaged(message)),
            error => Err(error),
        },
    };
    std::thread::scope(|scope| {
        let parts = directories.chunks(directories.len().div_ceil(CONCURRENT_REQUESTS).max(1));
        let threads: Vec<_> = parts
            .map(|part| scope.spawn(move || part.iter().map(state).collect::<Result<Vec<_>, _>>()))
            .collect();
        let mut states = Vec::new();
        for thread in threads {
            states.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(states)
    })
}

fn inspect(storage: &Storage, directory: &str, markers: &[String]) -> Result<State, TsdbError> {
    let files = storage.block(directory);
    let has_marker = markers.binary_search(&format!("{directory}-{DELETION_MARK}")).is_ok();
    if has_marker || exists(&*files, DELETION_MARK)? {
        return Ok(State::Marked);
    }
    let meta = BlockMeta::read(&*files)?;
    if meta.compaction.deletable {
        return Ok(State::Marked);
    }
    let tombstones_checksum = Tombstones::read(&*files)?.checksum();
    Ok(State::Complete(Box::new(ListedBlock {
        directory: directory.to_owned(),
        meta,
        tombstones_checksum,
    })))
}

fn summarize(states: BTreeMap<String, State>, has_wal: bool) -> (SourceListing, Vec<ListedBlock>) {
    let (mut listing, mut blocks) = (SourceListing::default(), Vec::new());
    let (mut marked, mut unfinished) = (0, Vec::new());
    for (directory, state) in states {
        match state {
            State::Complete(block) => blocks.push(*block),
            State::Marked => marked += 1,
            State::Unfinished => unfinished.push(directory),
            State::Damaged(message) => listing.damaged.push(message),
        }
    }
    blocks.retain(|block| block.meta.min_time < block.meta.max_time);
    let complete = blocks.len();
    let replaced = replaced(&blocks);
    blocks.retain(|block| !replaced.contains(&block.meta.ulid));
    listing.units = blocks.iter().map(unit).collect();

    let sources: BTreeSet<&Labels> = listing.units.iter().map(|unit| &unit.labels).collect();
    let counted =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    listing.summary =
        format!("{} of {}", counted(blocks.len(), "block"), counted(sources.len(), "source"));
    let skipped = [
        (marked, "marked for deletion"),
        (unfinished.len(), "unfinished"),
        (complete - blocks.len(), "contained in others"),
    ];
    for (index, (count, reason)) in skipped.iter().filter(|(count, _)| *count > 0).enumerate() {
        let separator = if index == 0 { "; skipped:" } else { "," };
        listing.summary += &format!("{separator} {count} {reason}");
    }
    if let Some(newest) = unfinished.last() {
        listing.warnings.push(format!(
            "blocks without meta.json are skipped, such as {newest}; if they are being uploaded, run the import again afterwards"
        ));
    }
    if has_wal {
        let end_ms = blocks.iter().map(|block| block.meta.max_time).max();
        let since = end_ms.map(|end_ms| format!(" since {}", rfc3339(end_ms))).unwrap_or_default();
        listing.warnings.push(only_in_wal(&since));
    }
    (listing, blocks)
}

/// The blocks that were compacted into others.
fn replaced(blocks: &[ListedBlock]) -> BTreeSet<Ulid> {
    let metas = blocks.iter().map(|block| &block.meta);
    let mut descendants: HashMap<Ulid, Vec<&BlockMeta>> = HashMap::new();
    for meta in metas.clone() {
        let parents = meta.compaction.parents.iter().map(|parent| &parent.ulid);
        for ancestor in meta.compaction.sources.iter().chain(parents) {
            descendants.entry(*ancestor).or_default().push(meta);
        }
    }
    let is_replaced = |meta: &&BlockMeta| {
        let keys = meta.compaction.sources.first().into_iter().chain([&meta.ulid]);
        keys.filter_map(|key| descendants.get(key)).flatten().any(|other| other.replaces(meta))
    };
    metas.filter(is_replaced).map(|meta| meta.ulid).collect()
}

fn unit(block: &ListedBlock) -> SourceUnit {
    let meta = &block.meta;
    let labels =
        meta.thanos.labels.iter().filter(|(name, _)| !INTERNAL_LABELS.contains(&name.as_str()));
    let labels = Labels::from_pairs(labels);
    SourceUnit {
        // Tombstones and external labels can change while the block keeps its id.
        id: format!(
            "{}-{:08x}-{:016x}",
            meta.ulid,
            block.tombstones_checksum,
            labels.prometheus_hash()
        ),
        name: format!("block {}", meta.ulid),
        range: Some(meta.range()),
        tier: meta.tier(),
        labels,
    }
}

fn only_in_wal(since: &str) -> String {
    format!(
        "the samples{since} are only in the write-ahead log (wal/), which is not imported; import a snapshot \
         (POST /api/v1/admin/tsdb/snapshot), or use `varve import remote-read`"
    )
}

fn no_blocks(storage: &Storage, root: &[String]) -> InputError {
    const SEARCHED_MAX: usize = 20;
    let has_blocks = |name: &&String| {
        storage.names(name).is_ok_and(|names| names.iter().any(|it| it.parse::<Ulid>().is_ok()))
    };
    let nested: Vec<&str> =
        root.iter().take(SEARCHED_MAX).filter(has_blocks).map(String::as_str).collect();
    let remedy = if root.iter().any(|name| name == "wal") {
        only_in_wal("")
    } else if nested.is_empty() {
        "give a block, a data directory, a snapshot, or the prefix of a bucket that has the blocks"
            .to_owned()
    } else {
        format!(
            "import one tenant or snapshot at a time, by adding its name to the path: {}",
            nested.join(", ")
        )
    };
    InputError::Failed(format!("no blocks in {storage}: {remedy}"))
}
