//! Ends alerts whose group of rules is gone: nobody evaluates them any more, and people would be told of them for ever.
//!
//! One ruler does it, the owner of the first group; without any group, each does. Both find the same.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::Alert;
use alerting::evaluation::end_alerts;
use alerting::group::RuleGroupId;
use alerting::posted_alert::Fingerprint;
use alerting::record_key::parts;
use chassis::jitter;
use cluster::records::{Condition, Record, RecordWriteError};
use model::{Failure, TenantId};
use tracing::{info, warn};

use crate::book::{HeldGroups, RuleBook};
use crate::evaluation::alert_writes;
use crate::hold::Hold;
use crate::packed::unpack;
use crate::runner::RuleRunner;

/// From one look to the next. A group that was only renamed has alerts of its own by then, as with Prometheus and an
/// Alertmanager.
const INTERVAL: Duration = Duration::from_secs(300);

/// The alerts of a rule, with the revisions of their records by key.
#[derive(Debug, Default)]
struct OrphanedRule {
    alerts: BTreeMap<Fingerprint, Alert>,
    revisions: BTreeMap<String, u64>,
}

/// Looks for such alerts. Never completes.
pub(crate) async fn end_orphans(runner: Arc<RuleRunner>, book: RuleBook) {
    loop {
        jitter::sleep(INTERVAL).await;
        let Some(held) = book.groups() else { continue };
        let units = Arc::clone(&runner.parts.lease.units().borrow());
        let is_first = held.keys().next().is_none_or(|first| units.contains_key(first));
        if is_first
            // During a hold, a group that was only renamed may have no alerts of its own yet.
            && !runner.hold.now().is_some_and(Hold::covers_all_rules)
            && let Err(error) = end_orphans_once(&runner, &held).await
        {
            warn!(%error, "failed to resolve alerts of removed groups; will retry");
        }
    }
}

async fn end_orphans_once(runner: &RuleRunner, held: &HeldGroups) -> Result<(), RecordWriteError> {
    let records = &runner.parts.records;
    let rules = orphaned_rules(&records.read("alert/").await?.records, held);
    for ((group, rule_key), rule) in rules {
        let evaluated = end_alerts(&rule.alerts, runner.now_ms());
        for mut write in alert_writes(&group, &rule_key, &evaluated) {
            let keys = write.puts.iter().map(|(key, _)| key).chain(&write.deletes);
            let condition = |key: &String| {
                let revision = rule.revisions.get(key).copied().unwrap_or_default();
                Condition { key: key.clone(), revision }
            };
            write.conditions = keys.map(condition).collect();
            let count = write.conditions.len();
            match records.write(write).await {
                Ok(_) => info!(%group, rule_key, count, "resolved alerts of removed rules"),
                // The group is back, or another ruler was faster.
                Err(RecordWriteError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// The alerts whose groups are not `held`, by group and rule.
fn orphaned_rules(
    records: &[Record],
    held: &HeldGroups,
) -> BTreeMap<(RuleGroupId, String), OrphanedRule> {
    let mut rules: BTreeMap<_, OrphanedRule> = BTreeMap::new();
    for record in records {
        let Some((group, rule_key)) = place_of(&record.key) else { continue };
        if held.contains_key(group.unit().as_str()) {
            continue;
        }
        let alert: Result<Alert, Failure> = unpack(&record.value);
        let Ok(alert) = alert else { continue };
        let rule = rules.entry((group, rule_key)).or_default();
        rule.revisions.insert(record.key.to_string(), record.revision);
        rule.alerts.insert(alert.fingerprint(), alert);
    }
    rules
}

/// The group and the rule of an alert, by the key of its record.
pub(crate) fn place_of(key: &str) -> Option<(RuleGroupId, String)> {
    let [tenant, namespace, name, rule_key, _] =
        <[String; 5]>::try_from(parts("alert", key)?).ok()?;
    let tenant = TenantId::new(&tenant).ok()?;
    Some((RuleGroupId { tenant, namespace, name }, rule_key))
}
