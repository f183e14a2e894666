//! How the files of a node come to hold in the whole cluster: as records, which every ruler follows.
//!
//! ```text
//!  files of a node ─► propose ─ what has changed ─► records ─► all rulers
//!                        ▲                             │
//!                        └── what the node proposed last, and what holds ──┘
//! ```
//!
//! A node proposes a file when that has changed since the node last proposed it, or when somebody asks the node to read its
//! configuration again. Otherwise what holds goes on to hold. So a node that starts with yesterday's file takes nothing
//! back. It says that its file differs, in its log and by `varve_rules_file_differs`.
//!
//! A file of which the cluster has nothing is always proposed. One that a node no longer has is not ended here: see
//! [`crate::file_sync::removal`].
//!
//! What a node has proposed is a record as well, `proposed/KIND/NODE/FILE`: it has to survive the node's restart.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::record_key::{UNIT, key, parts, prefix};
use bytes::Bytes;
use chassis::jitter;
use cluster::records::{Record, RecordSet, RecordWrite, RecordWriteError, Records};
use futures::{FutureExt, TryFutureExt};
use model::Failure;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};
use xxhash_rust::xxh3::Xxh3Default;

use crate::metrics::RulerMetrics;
use crate::node_files::{ProposedFile, RulerSettings};
use crate::records::packed::json;
use crate::records::{RecordChange, contended, split_writes};
use crate::routing::unconfigured_record;

/// Begins the keys of what nodes have proposed.
const PROPOSED: &str = "proposed";

/// From one comparison of a node's files with what holds to the next. Changes of the files are taken up at once.
const COMPARE_INTERVAL: Duration = Duration::from_secs(300);

/// The wait before files are compared with records that may have been lost. The recovery copy is usually merged by then, so
/// that the files replace its older groups.
const RECOVERY_DELAY: Duration = Duration::from_secs(5);

/// Until records that could not be read or written are tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// How often a write is tried against others that propose at the same time, as the nodes of a cluster do that starts.
const ATTEMPTS_MAX: usize = 10;

/// Nodes whose proposals are remembered. Of more, those are forgotten that have not proposed anything for longest: where
/// machines come and go, each has a new name.
const NODES_MAX: usize = 100;

/// Proposes the files of one kind.
#[derive(Debug)]
pub(crate) struct Proposer {
    /// What the files are of, as in the keys: `rules` or `notify`.
    pub(crate) kind: &'static str,
    /// This node's name, which it keeps when it starts again.
    pub(crate) node: Arc<str>,
    pub(crate) records: Arc<dyn Records>,
    pub(crate) metrics: Arc<RulerMetrics>,
}

/// What a node proposed last for a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct LastProposal {
    /// That of the file's records.
    key: String,
    /// The hash of these, in hexadecimal digits.
    hash: String,
}

/// What has to be written, and what differs.
#[derive(Debug, Default, PartialEq, Eq)]
struct Plan {
    changes: Vec<RecordChange>,
    /// What is remembered once all that is written.
    proposed: Vec<(String, Bytes)>,
    forgotten: Vec<String>,
    /// Files for which something else holds, and goes on to hold.
    differing: BTreeSet<String>,
}

impl Proposer {
    /// Proposes the node's files, which `files` finds in the settings. It repeats that periodically, when the settings change,
    /// and when `record_reloads` reports that records may have been lost. Never completes as long as there are settings.
    pub(crate) async fn run(
        self,
        mut settings: watch::Receiver<Arc<RulerSettings>>,
        mut record_reloads: watch::Receiver<u64>,
        files: impl Fn(&RulerSettings) -> Vec<ProposedFile> + Send,
    ) {
        let mut requests = settings.borrow().requests;
        let (mut shown, mut complaint) = (BTreeMap::new(), String::new());
        loop {
            let current = Arc::clone(&settings.borrow_and_update());
            let own = files(&current);
            let pause = match self.propose(&own, current.requests != requests).await {
                Ok(differing) => {
                    (requests, complaint) = (current.requests, String::new());
                    let differs = |file: &ProposedFile| differing.contains(&file.name);
                    let files = own.iter().map(|file| (file.name.clone(), differs(file))).collect();
                    self.report(&shown, &files);
                    shown = files;
                    COMPARE_INTERVAL
                }
                Err(failure) => {
                    let text = failure.to_string();
                    if text != complaint {
                        warn!(
                            kind = self.kind,
                            reason = text,
                            "failed to apply this node's files; retrying"
                        );
                        complaint = text;
                    }
                    RETRY_INTERVAL
                }
            };
            let reloaded = record_reloads.changed().and_then(|()| sleep(RECOVERY_DELAY).map(Ok));
            tokio::select! {
                changed = settings.changed() => if changed.is_err() { return },
                Ok(()) = reloaded => {}
                () = jitter::sleep(pause) => {}
            }
        }
    }

    /// Writes what has changed. Returns the files for which something else holds. `is_requested` if somebody wants
    /// them to hold, changed or not.
    ///
    /// # Errors
    /// When records cannot be read or written.
    pub(crate) async fn propose(
        &self,
        files: &[ProposedFile],
        is_requested: bool,
    ) -> Result<BTreeSet<String>, Failure> {
        let proposals = prefix(PROPOSED, &[self.kind]);
        let all = format!("{UNIT}{}/", self.kind);
        for _ in 0..ATTEMPTS_MAX {
            let (proposed, held) =
                tokio::try_join!(self.records.read(&proposals), self.records.read(&all))?;
            let plan = self.plan(files, is_requested, &proposed, &held);
            match self.carry_out(&plan).await {
                Ok(()) => return Ok(plan.differing),
                Err(RecordWriteError::Failed(failure)) => return Err(failure),
                // Another node was faster, and has probably written the same.
                Err(_) => jitter::sleep(RETRY_INTERVAL / 10).await,
            }
        }
        Err(contended("the configuration"))
    }

    fn plan(
        &self,
        files: &[ProposedFile],
        is_requested: bool,
        proposed: &RecordSet,
        held: &RecordSet,
    ) -> Plan {
        let own = prefix(PROPOSED, &[self.kind, &self.node]);
        let own = proposed.records.iter().filter(|record| record.key.starts_with(&own));
        let last: BTreeMap<String, LastProposal> = own.filter_map(last_proposal).collect();
        // A version of a file without groups has no records either, and must not be undone by an older one.
        let (nothing, unconfigured) = (hash(&BTreeMap::new()), unconfigured_record());
        let all = proposed.records.iter().filter_map(last_proposal);
        let emptied: BTreeSet<String> =
            all.filter(|(_, it)| it.hash == nothing).map(|(_, it)| it.key).collect();
        let mut plan = Plan::default();
        for file in files {
            let records = &file.records;
            let proposal = LastProposal { key: file.key.clone(), hash: hash(records) };
            let is_changed = last.get(&file.name) != Some(&proposal);
            let holds = held_of(held, &file.key);
            let is_equal = holds.len() == records.len()
                && holds.iter().all(|record| is_among(record, records));
            let is_vacant = holds.iter().all(|record| record.value == unconfigured)
                && !emptied.contains(&file.key);
            if is_equal || is_changed || is_requested || is_vacant {
                plan.replace(&holds, records);
            } else {
                plan.differing.insert(file.name.clone());
            }
            if is_changed {
                let key = key(PROPOSED, &[self.kind, &self.node, &file.name]);
                let value = serde_json::to_vec(&proposal).expect("texts are always JSON");
                plan.proposed.push((key, value.into()));
            }
        }
        // As long as a file is active, the node may return with the version that it had.
        for (name, former) in &last {
            let is_gone = !files.iter().any(|file| file.name == *name);
            if is_gone && held_of(held, &former.key).is_empty() {
                plan.forgotten.push(key(PROPOSED, &[self.kind, &self.node, name]));
            }
        }
        // A group that moves to another file must not be missing between two writes.
        plan.changes.sort_by_key(|(_, value, _)| value.is_none());
        plan
    }

    async fn carry_out(&self, plan: &Plan) -> Result<(), RecordWriteError> {
        for write in split_writes(plan.changes.clone()) {
            let (puts, deletes) = (write.puts.len(), write.deletes.len());
            self.records.write(write).await?;
            info!(kind = self.kind, puts, deletes, "applied this node's files to the cluster");
        }
        if plan.proposed.is_empty() && plan.forgotten.is_empty() {
            return Ok(());
        }
        let (puts, deletes) = (plan.proposed.clone(), plan.forgotten.clone());
        self.records.write(RecordWrite { puts, deletes, ..RecordWrite::default() }).await?;
        self.forget_nodes().await
    }

    /// Forgets the proposals of nodes that have not made any for long, if there are too many.
    async fn forget_nodes(&self) -> Result<(), RecordWriteError> {
        let all = self.records.read(&prefix(PROPOSED, &[self.kind])).await?;
        let mut nodes: BTreeMap<String, (u64, Vec<String>)> = BTreeMap::new();
        for record in &all.records {
            let node = parts(PROPOSED, &record.key).and_then(|parts| parts.into_iter().nth(1));
            let (revision, keys) = nodes.entry(node.unwrap_or_default()).or_default();
            *revision = record.revision.max(*revision);
            keys.push(record.key.to_string());
        }
        let mut nodes: Vec<_> = nodes.into_values().collect();
        nodes.sort_unstable();
        let excess = nodes.len().saturating_sub(NODES_MAX);
        let deletes: Vec<String> = nodes.drain(..excess).flat_map(|(_, keys)| keys).collect();
        if !deletes.is_empty() {
            self.records.write(RecordWrite { deletes, ..RecordWrite::default() }).await?;
        }
        Ok(())
    }

    /// Says which files differ from what holds, by their names. `before` is what was said last.
    fn report(&self, before: &BTreeMap<String, bool>, now: &BTreeMap<String, bool>) {
        for (file, &differs) in now {
            if differs && before.get(file) != Some(&true) {
                warn!(
                    file,
                    "this file differs from the cluster's active version, and has no effect; POST /-/reload to this \
                     node applies it to all nodes"
                );
            }
            self.metrics.show_file(file, differs);
        }
        for file in before.keys().filter(|file| !now.contains_key(*file)) {
            self.metrics.forget_file(file);
        }
    }
}

impl Plan {
    /// Has `records` take the place of those that hold, unless somebody changes these meanwhile.
    fn replace(&mut self, holds: &[&Record], records: &BTreeMap<String, Bytes>) {
        let mut holds: BTreeMap<&str, &Record> = holds.iter().map(|it| (&*it.key, *it)).collect();
        for (key, value) in records {
            let held = holds.remove(key.as_str());
            if held.is_none_or(|held| !is_among(held, records)) {
                let revision = held.map_or(0, |held| held.revision);
                self.changes.push((key.clone(), Some(value.clone()), Some(revision)));
            }
        }
        let gone = holds.into_iter().map(|(key, held)| (key.to_owned(), None, Some(held.revision)));
        self.changes.extend(gone);
    }
}

/// The name of a file, and what was proposed for it.
fn last_proposal(record: &Record) -> Option<(String, LastProposal)> {
    let name = parts(PROPOSED, &record.key)?.pop()?;
    Some((name, serde_json::from_slice(&record.value).ok()?))
}

/// The records of a file.
fn held_of<'a>(held: &'a RecordSet, key: &str) -> Vec<&'a Record> {
    let is_of_file = |record: &&Record| {
        record.key.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    held.records.iter().filter(is_of_file).collect()
}

/// Whether a record says what one of `records` does.
fn is_among(record: &Record, records: &BTreeMap<String, Bytes>) -> bool {
    let value = records.get(&*record.key);
    value.is_some_and(|value| *value == record.value || text(value) == text(&record.value))
}

fn text(value: &Bytes) -> Cow<'_, [u8]> {
    json(value).unwrap_or(Cow::Borrowed(value))
}

/// Equal on every node.
fn hash(records: &BTreeMap<String, Bytes>) -> String {
    let mut hasher = Xxh3Default::new();
    let mut add = |part: &[u8]| {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    };
    for (key, value) in records {
        add(key.as_bytes());
        add(&text(value));
    }
    format!("{:016x}", hasher.digest())
}

#[cfg(test)]
mod tests;
