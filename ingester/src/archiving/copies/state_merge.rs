//! Writes the [lost changes](super::three_way) of each orphan of the state into the log of partition 0.
//!
//! The last write of a merge adds the record `merged/NAME`, so no restart or later leader repeats it. Before that, the
//! configurations that this node cannot decrypt become an orphan of their own, a *remainder*. It is merged in the same way once
//! a leader has the key, and ends if the cluster's configuration changes first.

use std::collections::{BTreeMap, BTreeSet};

use archive::copies::{
    LogHistory, RecordRevisions, RecoveryCopies, SECRET_PREFIX, StateOrphan, StateOrphans,
};
use bytes::Bytes;
use chassis::problems::with_tenants;
use cluster::client::node::NodeError;
use cluster::client::records::RecordsNode as _;
use model::records::limits::WRITE_BYTES_MAX;
use model::records::{Record, RecordWrite, UNIT_PREFIX};
use model::{Failure, TenantId};
use tracing::{info, warn};

use super::recovery::log_history;
use super::three_way::{ALERTING, CopiedRecords, CurrentRecords, EDITED, LostChange, has_prefix};
use super::{copy_failure, released};
use crate::archiving::Archiver;
use crate::coordination::records::MERGED_PREFIX;
use crate::partitions::LocalPartition;
use crate::planted::{self, Bug};

/// The order of a merge's changes, by key prefix. Silences and the notification log precede the alerts that they keep from
/// paging, and a group's alerts precede the group, whose new owner reads them once.
const ORDER: [&str; 8] =
    ["silence/", "notice/", "alert/", "builtin/", "posted/", RENEWALS, "holder/", UNIT_PREFIX];
/// A renewal applies only to alerts of an earlier write.
const RENEWALS: &str = "renewal/";

/// Attempts to merge an orphan while others change the same records.
const ATTEMPTS_MAX: usize = 10;
/// Half of the leader changes that a log remembers.
const REMAINDER_TERMS_MAX: usize = 50;
/// The most rule groups and configurations that the log names after a merge.
const LOGGED_UNITS_MAX: usize = 50;

const UNREAD: &str = "a recovery copy has a newer Alertmanager configuration that cannot be decrypted; restart the nodes \
                      with the original --archive.secrets-key-file, or upload a changed configuration to discard it";

/// The outcome of merging all orphans.
#[derive(Debug, Clone, Default)]
pub(super) struct MergeOutcome {
    /// The names of the orphans that can be deleted once a copy has the current records.
    pub(super) merged: Vec<String>,
    /// The keys of the configurations that cannot be decrypted.
    unread: BTreeSet<String>,
    /// The revision of the records before the merges.
    revision: u64,
    /// Why a whole orphan is left.
    pub(super) obstacle: Option<String>,
    /// Whether that may end without an operator.
    pub(super) is_transient: bool,
}

/// The merges of one leader.
struct MergeRound<'a> {
    archiver: &'a Archiver,
    local: &'a LocalPartition,
    copies: &'a RecoveryCopies,
    /// The configurations for which a remainder is kept already. An upload would have ended it, so no other orphan has
    /// a newer one.
    unread: BTreeSet<String>,
}

impl MergeOutcome {
    /// Whether a configuration that cannot be decrypted may have been superseded since.
    pub(super) fn is_outdated(&self, local: &LocalPartition) -> bool {
        local.group.machine().records(|records, _| {
            self.unread
                .iter()
                .filter_map(|key| records.get(key))
                .any(|it| it.revision > self.revision)
        })
    }

    /// The text for the status.
    pub(super) fn problem(&self) -> Option<String> {
        let names = self.unread.iter().filter_map(|key| key.strip_prefix(SECRET_PREFIX));
        let tenants: Vec<TenantId> = names.filter_map(|it| TenantId::new(it).ok()).collect();
        let unread = (!self.unread.is_empty()).then(|| with_tenants(UNREAD, &tenants));
        self.obstacle.clone().or(unread)
    }
}

impl Archiver {
    /// Merges the orphans of the state into the log of `local`, whose confirmed leader this node is.
    ///
    /// # Errors
    /// When the orphans cannot be listed or requested.
    pub(super) async fn merge_state_orphans(
        &self,
        local: &LocalPartition,
        copies: &RecoveryCopies,
    ) -> Result<MergeOutcome, Failure> {
        let revision = local.group.machine().applied();
        let StateOrphans { readable, unreadable } = copies.state_orphans().await?;
        let mut obstacle = unreadable.first().map(|error| {
            format!(
                "{error}; this recovery copy may have lost rules and silences; repair or delete it"
            )
        });
        let mut round = MergeRound { archiver: self, local, copies, unread: BTreeSet::new() };
        let mut merged = Vec::new();
        let mut is_transient = false;
        for orphan in &readable {
            let marker = marker_of(orphan);
            // A newer orphan brings back the result of that merge, together with the edits that followed it.
            let mut copied = readable.iter().flat_map(|it| &it.stored.state.records);
            let is_in_other = copied.any(|(key, _)| *key == marker);
            let is_marked = has_record(local, &marker);
            let is_merged = match is_marked || is_in_other {
                true => Ok(is_marked),
                false => Box::pin(round.merge(orphan)).await,
            };
            match is_merged {
                Ok(is_merged) => merged.extend(is_merged.then(|| orphan.name.clone())),
                // Older orphans wait, because the first merge of a record wins.
                Err(failure) => {
                    obstacle = Some(format!(
                        "the rules and silences of a recovery copy are not merged yet: {failure}"
                    ));
                    is_transient = failure.is_retryable();
                    break;
                }
            }
        }
        Ok(MergeOutcome { merged, unread: round.unread, revision, obstacle, is_transient })
    }
}

impl MergeRound<'_> {
    /// Returns `false` for a remainder that has to stay as it is.
    async fn merge(&mut self, orphan: &StateOrphan) -> Result<bool, Failure> {
        let key = self.archiver.copies.secrets_key.as_ref();
        let copied = CopiedRecords::of(&orphan.stored, key, !orphan.is_remainder);
        // A merge whose edits are refused is repeated, and would bring back the alerts that have been resolved since.
        let alerts_marker = format!("{}_alerts", marker_of(orphan));
        let mut are_alerts_written = has_record(self.local, &alerts_marker);
        for _ in 0..ATTEMPTS_MAX {
            // In this order, a remainder's history has no change that `current` lacks.
            let history = log_history(self.local);
            let current = current_records(self.local);
            let common = self.last_common_index(orphan, &history);
            let mut lost = copied.lost(&current, common, unchanged(orphan, &current, common));
            lost.unread.retain(|key| !self.unread.contains(key));
            if orphan.is_remainder
                && lost.unread.iter().eq(&orphan.stored.secret_keys)
                && !is_aging(orphan, &history)
            {
                self.unread.extend(lost.unread);
                return Ok(false);
            }
            self.keep_remainder(orphan, &lost.unread, &current, history).await?;
            self.unread.extend(lost.unread);
            // A cluster without records may lack their feature level.
            if copied.is_empty() && lost.changes.is_empty() {
                return Ok(true);
            }
            let mut changes = lost.changes;
            changes.retain(|change| !are_alerts_written || !is_alerting(change));
            match self.write(changes.clone(), Some(marker_of(orphan))).await {
                Ok(true) => {
                    log_merge(orphan, &changes);
                    return Ok(true);
                }
                Ok(false) => {}
                Err(failure) if !are_alerts_written && !failure.is_retryable() => {
                    are_alerts_written = self.write_alerts_by_tenant(changes).await?
                        && self.write(Vec::new(), Some(alerts_marker.clone())).await?;
                }
                Err(failure) => return Err(failure),
            }
        }
        Err(copy_failure("its records are being changed"))
    }

    /// The last entry that both logs have; 0 if that is unknown.
    fn last_common_index(&self, orphan: &StateOrphan, history: &LogHistory) -> u64 {
        if planted::has(Bug::PartsAtLastElection) {
            return self.local.group.term_bounds().iter().rev().nth(2).map_or(0, |it| it.index);
        }
        let state = &orphan.stored.state;
        let common = match state.history.end() {
            // A restore rewrites the records.
            _ if orphan.lineage != self.archiver.node.lineage() => None,
            Some(_) => history.last_common_index(&state.history),
            None => released::last_common_index(history, state.taken_ms),
        };
        // A copy's history is read after its records, and may be ahead of them.
        common.unwrap_or(0).min(state.revision.unwrap_or(u64::MAX))
    }

    /// Stores the `unread` configurations of `orphan` as changes to the `current` records, whose log has `history`.
    async fn keep_remainder(
        &self,
        orphan: &StateOrphan,
        unread: &BTreeSet<String>,
        current: &CurrentRecords,
        history: LogHistory,
    ) -> Result<(), Failure> {
        if unread.is_empty() || planted::has(Bug::UnreadSecretsDropped) {
            return Ok(());
        }
        let revisions = |key: &String| {
            let created = current.get(key).map_or(u64::MAX, |it| it.revision);
            (key.clone(), RecordRevisions { created, ..RecordRevisions::UNKNOWN })
        };
        let revisions = unread.iter().map(revisions).collect();
        let lineage = self.archiver.node.lineage();
        Ok(self.copies.keep_secrets(&orphan.stored, revisions, history, lineage).await?)
    }

    /// Returns `false` if another writer has changed one of the records.
    async fn write(
        &self,
        changes: Vec<LostChange>,
        marker: Option<String>,
    ) -> Result<bool, Failure> {
        for write in writes_of(changes, marker) {
            if self.archiver.records.write(write).await.map_err(NodeError::into_failure)?.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// For a merge that exceeds a limit. An alert storm of one tenant then blocks neither edits nor the alerts of others.
    /// Returns `false` if another writer has changed one of the records.
    async fn write_alerts_by_tenant(&self, changes: Vec<LostChange>) -> Result<bool, Failure> {
        let mut by_tenant = BTreeMap::<String, Vec<LostChange>>::new();
        for change in changes.into_iter().filter(is_alerting) {
            let tenant = change.condition.key.split('/').nth(1).unwrap_or_default();
            by_tenant.entry(tenant.to_owned()).or_default().push(change);
        }
        let mut is_done = true;
        for (tenant, changes) in by_tenant {
            match self.write(changes, None).await {
                Ok(is_written) => is_done &= is_written,
                Err(error) if !error.is_retryable() => warn!(
                    tenant,
                    %error, "failed to recover alerts; those that have ended may not be resolved"
                ),
                Err(error) => return Err(error),
            }
        }
        Ok(is_done)
    }
}

fn is_alerting(change: &LostChange) -> bool {
    has_prefix(&change.condition.key, &ALERTING)
}

/// Whether a remainder has to be stored with a newer history, before the log forgets its last term.
fn is_aging(remainder: &StateOrphan, history: &LogHistory) -> bool {
    let end = remainder.stored.state.history.end();
    end.is_some_and(|end| history.terms_after(end.term) > REMAINDER_TERMS_MAX)
}

fn log_merge(orphan: &StateOrphan, changes: &[LostChange]) {
    let units = changes.iter().filter_map(|it| it.condition.key.strip_prefix(UNIT_PREFIX));
    let including: Vec<&str> = units.take(LOGGED_UNITS_MAX).collect();
    if !changes.is_empty() {
        info!(
            orphan = orphan.name,
            records = changes.len(),
            ?including,
            "recovered newer rule groups, alerts, silences or Alertmanager configurations"
        );
    }
}

fn marker_of(orphan: &StateOrphan) -> String {
    format!("{MERGED_PREFIX}{}", orphan.name)
}

fn has_record(local: &LocalPartition, key: &str) -> bool {
    local.group.machine().records(|records, _| records.get(key).is_some())
}

fn current_records(local: &LocalPartition) -> CurrentRecords {
    local.group.machine().records(|map, _| {
        let records = EDITED.into_iter().chain(ALERTING).flat_map(|prefix| map.below(prefix));
        records.map(|record| (record.key.to_string(), record)).collect()
    })
}

/// Says whether the cluster has left a record as it was at the entry `common`.
///
/// A remainder is discarded only for a user's change. So it outlasts the writes of merges and restores, which have a marker.
fn unchanged(
    orphan: &StateOrphan,
    current: &CurrentRecords,
    common: u64,
) -> impl Fn(&Record) -> bool + use<> {
    let is_marker = |it: &&Record| orphan.is_remainder && it.key.starts_with(MERGED_PREFIX);
    let merges: BTreeSet<u64> = current.values().filter(is_marker).map(|it| it.revision).collect();
    move |record| record.revision <= common || merges.contains(&record.revision)
}

/// Usually one write. The last one has the `marker`, and the configurations unless they exceed its size.
fn writes_of(changes: Vec<LostChange>, marker: Option<String>) -> Vec<RecordWrite> {
    let mut ranked = BTreeMap::<(bool, usize), Vec<LostChange>>::new();
    for change in changes {
        let key = &change.condition.key;
        let rank = ORDER.iter().position(|prefix| key.starts_with(prefix)).unwrap_or(ORDER.len());
        ranked.entry((key.starts_with(SECRET_PREFIX), rank)).or_default().push(change);
    }
    let mut writes = Vec::new();
    let mut write = RecordWrite::default();
    let mut bytes = 0;
    for changes in ranked.into_values() {
        for (at, LostChange { condition, value }) in changes.into_iter().enumerate() {
            let is_first_renewal = at == 0 && condition.key.starts_with(RENEWALS);
            if bytes > WRITE_BYTES_MAX / 2 || is_first_renewal && bytes > 0 {
                writes.push(std::mem::take(&mut write));
                bytes = 0;
            }
            bytes += 2 * condition.key.len() + value.as_ref().map_or(0, Bytes::len);
            match value {
                Some(value) => write.puts.push((condition.key.clone(), value)),
                None => write.deletes.push(condition.key.clone()),
            }
            write.conditions.push(condition);
        }
    }
    write.puts.extend(marker.map(|key| (key, Bytes::new())));
    writes.push(write);
    writes
}

#[cfg(test)]
mod tests {
    use model::records::Condition;
    use model::records::limits::VALUE_BYTES_MAX;

    use super::*;

    fn writes(keys: impl IntoIterator<Item = String>, bytes: usize) -> Vec<RecordWrite> {
        let value = Some(Bytes::from(vec![0; bytes]));
        let change =
            |key| LostChange { condition: Condition { key, revision: 0 }, value: value.clone() };
        writes_of(keys.into_iter().map(change).collect(), Some("merged/x".to_owned()))
    }

    #[test]
    fn a_merge_is_one_write_unless_it_has_renewals() {
        let keys = |keys: &[&str]| {
            let writes = writes(keys.iter().map(ToString::to_string), 1);
            let joined = |write: &RecordWrite| Vec::from_iter(write.changed_keys()).join(" ");
            Vec::from_iter(writes.iter().map(joined))
        };
        assert_eq!(keys(&[]), ["merged/x"]);
        assert_eq!(
            keys(&["alert/a", "silence/a", "unit/notify/a", "unit/rules/a"]),
            ["silence/a alert/a unit/rules/a unit/notify/a merged/x"]
        );
        assert_eq!(
            keys(&["posted/a", "renewal/a", "renewal/b"]),
            ["posted/a", "renewal/a renewal/b merged/x"]
        );
    }

    #[test]
    fn a_large_merge_is_divided_into_writes_within_the_limit() {
        let writes = writes((0..100).map(|at| format!("unit/rules/{at}")), VALUE_BYTES_MAX);
        assert!(writes.iter().all(|write| write.check_size().is_ok()));
        assert_eq!(writes.iter().map(|write| write.puts.len()).sum::<usize>(), 101);
    }
}
