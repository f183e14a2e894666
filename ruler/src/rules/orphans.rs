//! Ends the alerts of removed groups when those of Prometheus would expire in its Alertmanager. A group that was only renamed
//! has alerts of its own by then.
//!
//! One ruler does it, the owner of the first group; without any group, each does. Both find the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::{Alert, AlertState};
use alerting::evaluation::end_alerts;
use alerting::group::RuleGroupId;
use alerting::posted_alert::Fingerprint;
use alerting::record_key::{parts, prefix};
use cluster::records::{Condition, Record, RecordRefusal, RecordWriteError};
use model::{Failure, TenantId};
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use crate::book::{HeldGroups, RuleBook};
use crate::records::packed::unpack;
use crate::rules::RuleRunner;
use crate::rules::evaluation::alert_writes;

/// The longest time between two checks. They find groups whose removal this process has not seen, and delete old records.
const INTERVAL: Duration = Duration::from_secs(300);

/// The alerts of a rule, with the revisions of their records by key.
#[derive(Debug, Default)]
struct OrphanedRule {
    alerts: BTreeMap<Fingerprint, Alert>,
    revisions: BTreeMap<String, u64>,
}

/// Looks for such alerts until the process stops.
pub(crate) async fn end_orphans(runner: Arc<RuleRunner>, book: RuleBook) {
    let (mut groups, mut known) = (book.subscribe(), Arc::<HeldGroups>::default());
    // The removed groups whose alerts have not expired yet.
    let mut expiries: BTreeMap<Arc<str>, Instant> = BTreeMap::new();
    let mut next_check = Instant::now() + INTERVAL;
    loop {
        let due = expiries.values().copied().fold(next_check, Instant::min);
        let changed = timeout_at(due, groups.changed()).await;
        let (now, held) = (Instant::now(), groups.borrow_and_update().clone());
        if let Some(held) = &held {
            for (unit, group) in known.iter().filter(|(unit, _)| !held.contains_key(*unit)) {
                let expiry = Duration::from_millis(runner.expiry_ms(group).unsigned_abs());
                expiries.insert(Arc::clone(unit), now + expiry);
            }
            known = Arc::clone(held);
        }
        match changed {
            Ok(Ok(())) => continue,
            Ok(Err(_)) => return,
            Err(_) => next_check = now + INTERVAL,
        }
        expiries.retain(|_, expiry| *expiry > now);
        let units = Arc::clone(&runner.lease.units().borrow());
        let is_first = known.keys().next().is_none_or(|first| units.contains_key(first));
        let kept: BTreeSet<&str> = known.keys().chain(expiries.keys()).map(|it| &**it).collect();
        if is_first
            && held.is_some()
            && let Err(error) = end_orphans_once(&runner, &kept).await
        {
            warn!(%error, "failed to resolve alerts of removed groups; will retry");
        }
    }
}

/// Sends the `ended` alerts of removed rules to the Alertmanagers of `alerting`, except those that another rule has taken over.
pub(crate) async fn send_resolved(runner: &RuleRunner, tenant: &TenantId, ended: Vec<Alert>) {
    if ended.is_empty() || !runner.alertmanagers.has_any() {
        return;
    }
    let prefix = prefix("alert", &[tenant.as_str()]);
    let Ok(found) = runner.records.read(&prefix).await else { return };
    let all = found.records.iter().filter_map(|record| unpack::<Alert>(&record.value).ok());
    let firing: BTreeSet<Fingerprint> =
        all.filter(|it| it.state == AlertState::Firing).map(|it| it.fingerprint()).collect();
    let resolved = ended.iter().filter(|it| !firing.contains(&it.fingerprint()));
    runner.alertmanagers.send(tenant, resolved.filter_map(Alert::posted).collect());
}

async fn end_orphans_once(
    runner: &RuleRunner,
    kept: &BTreeSet<&str>,
) -> Result<(), RecordWriteError> {
    let records = &runner.records;
    let rules = orphaned_rules(&records.read("alert/").await?.records, kept);
    let mut ended: BTreeMap<TenantId, Vec<Alert>> = BTreeMap::new();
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
                Err(RecordWriteError::Refused(RecordRefusal::Conflict { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        ended.entry(group.tenant).or_default().extend(evaluated.alerts.into_values());
    }
    for (tenant, ended) in ended {
        send_resolved(runner, &tenant, ended).await;
    }
    Ok(())
}

/// The alerts whose groups are not among the `kept` units, by group and rule.
fn orphaned_rules(
    records: &[Record],
    kept: &BTreeSet<&str>,
) -> BTreeMap<(RuleGroupId, String), OrphanedRule> {
    let mut rules: BTreeMap<_, OrphanedRule> = BTreeMap::new();
    for record in records {
        let Some((group, rule_key)) = place_of(&record.key) else { continue };
        if kept.contains(group.unit().as_str()) {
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
