//! Makes a group's alerts in memory agree with their records.
//!
//! An evaluation writes only changes, so a difference would stay, and receivers would not be notified of the correct state.
//! A difference has one of two causes:
//!
//! - A write has timed out, but was committed. Before the next evaluation, the group adopts the alerts that the write has
//!   stored. It restores the records that the write has deleted, and the evaluation deletes them again if necessary.
//! - A recovery has lost writes, or has brought back those of a lost log. The group repeats its own. It adopts the firing and
//!   ended alerts that it does not know, because receivers may have been notified of them. Its evaluations then end them.

use std::collections::BTreeMap;

use alerting::alert::{Alert, AlertState};
use alerting::posted_alert::Fingerprint;
use cluster::records::{Record, RecordWrite, RecordWriteError};

use super::{GroupState, OwnedGroup, decode_alerts};
use crate::offload::offload;
use crate::records::packed::{pack, unpack};
use crate::records::split_writes;
use crate::rules::RuleRunner;
use crate::rules::evaluation::EvaluationFailure;

impl OwnedGroup {
    /// Does nothing unless the records were reloaded, or a write has failed, since the last successful call.
    pub(super) async fn reconcile_alerts(
        &self,
        runner: &RuleRunner,
    ) -> Result<(), EvaluationFailure> {
        let reloads = *runner.alerts.reloads.borrow();
        if self.state.lock().is_reconciled(reloads) {
            return Ok(());
        }
        let mut state = self.state();
        let records = runner.records.read(&state.group.id.alerts()).await?.records;
        let items = records.len() + state.alerts().map(|(_, it)| it.len()).sum::<usize>();
        let compare = move || {
            state.adopt_records(&records);
            (state.lost_writes(&records), state)
        };
        let (lists, state) = offload(items, compare).await?;
        *self.state.lock() = state;
        let mut outcome = Ok(());
        for writes in lists {
            match self.write_all(runner, writes).await {
                // Other alerts may still fit.
                refused @ Err(EvaluationFailure::RecordLimit(_)) => outcome = refused,
                written => written?,
            }
        }
        outcome?;
        let mut state = self.state.lock();
        state.reloads = reloads;
        state.unconfirmed_since_ms = None;
        Ok(())
    }

    /// Applies `writes` in order, and stops at the first failure.
    async fn write_all(
        &self,
        runner: &RuleRunner,
        writes: Vec<RecordWrite>,
    ) -> Result<(), EvaluationFailure> {
        for write in writes {
            let write = RecordWrite { fence: Some(self.fence.clone()), ..write };
            match runner.records.write(write).await {
                Ok(_) => {}
                Err(RecordWriteError::Failed(failure)) => return Err(failure.into()),
                Err(RecordWriteError::Refused(_)) => return Err(EvaluationFailure::NotOwned),
            }
        }
        Ok(())
    }
}

impl GroupState {
    const fn is_reconciled(&self, reloads: u64) -> bool {
        self.reloads == reloads && self.unconfirmed_since_ms.is_none()
    }

    /// The alerts by the keys of their rules, including removed rules.
    fn alerts(&self) -> impl Iterator<Item = (&String, &BTreeMap<Fingerprint, Alert>)> {
        let current = self.rules.iter().map(|rule| &*rule.alerts);
        self.group.rule_keys.iter().zip(current).chain(&self.leftovers.alerts)
    }

    /// Adopts the alerts of unconfirmed writes, unless the group has a newer version, and unknown alerts that have fired.
    fn adopt_records(&mut self, records: &[Record]) {
        let (_, recorded) = decode_alerts(records, &[]);
        let is_unconfirmed =
            |alert: &Alert| self.unconfirmed_since_ms.is_some_and(|ms| alert.recorded_at_ms >= ms);
        for (rule_key, mut alerts) in recorded.alerts {
            let index = self.group.rule_keys.iter().position(|key| *key == rule_key);
            let known = index.map(|index| &*self.rules[index].alerts);
            let known = known.or_else(|| self.leftovers.alerts.get(&rule_key));
            alerts.retain(|fingerprint, alert| match known.and_then(|it| it.get(fingerprint)) {
                Some(known) => is_unconfirmed(alert) && known.recorded_at_ms < alert.recorded_at_ms,
                None => is_unconfirmed(alert) || alert.state != AlertState::Pending,
            });
            match index {
                _ if alerts.is_empty() => {}
                Some(index) => self.rules[index].adopt_recorded(alerts),
                None => self.leftovers.alerts.entry(rule_key).or_default().extend(alerts),
            }
        }
    }

    /// The writes that make `records` agree with the alerts of the group. The changed and the missing alerts of each rule are
    /// in separate lists, because the record limit may refuse only some of them.
    fn lost_writes(&self, records: &[Record]) -> Vec<Vec<RecordWrite>> {
        let decoded = records.iter().filter_map(|it| Some((&*it.key, unpack(&it.value).ok()?)));
        let mut recorded: BTreeMap<&str, Alert> = decoded.collect();
        // The value of an alert changes without a write.
        let version = |alert: &Alert| (alert.state, alert.recorded_at_ms);
        let mut lists = Vec::new();
        for (rule_key, alerts) in self.alerts() {
            let mut changed = Vec::new();
            let mut missing = Vec::new();
            for (fingerprint, alert) in alerts {
                let key = self.group.id.alert(rule_key, *fingerprint);
                match recorded.remove(key.as_str()) {
                    Some(it) if version(&it) == version(alert) => {}
                    Some(_) => changed.push((key, Some(pack(alert)), None)),
                    None => missing.push((key, Some(pack(alert)), None)),
                }
            }
            lists.extend([changed, missing]);
        }
        // Deletions come first, because they make room. Short lists follow, so that an alert storm cannot take their room.
        lists.sort_by_key(Vec::len);
        lists.insert(0, recorded.into_keys().map(|key| (key.to_owned(), None, None)).collect());
        lists.into_iter().map(split_writes).collect()
    }
}
