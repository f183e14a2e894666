//! Merges the inventories of this cluster and its sources into one response.
//!
//! Entries that are equal without their replica labels become one. As in Thanos, groups are equal if file and name are, a firing
//! rule wins over a pending one, a target that is down over one that is up, and then the later evaluation or scrape. A rule keeps
//! the alerts of all its replicas, so none is hidden.

use std::collections::{BTreeMap, HashMap, btree_map};

use model::labels::METRIC_NAME;
use model::{Failure, Labels};
use promql::account::Account;
use serde::Serialize;

use super::entries::{Alert, Group, LabelObject, Rule, RuleType, State, Target};
use super::{Inventory, InventoryQuery, overlay};
use crate::charge::Charge;
use crate::{Source, SourceError};

/// An entry is charged for itself, its key, and its text in the response.
const COPIES: usize = 3;

/// The series that a source's `match` sees for an alert, and for a target.
const ALERT_METRIC: &str = "ALERTS";
const TARGET_METRIC: &str = "up";

/// Type, name, expression, the bits of `for`, and labels.
type RuleKey = (RuleType, String, String, u64, Labels);

/// Where an inventory comes from.
#[derive(Debug)]
pub struct InventoryOrigin<'a, F> {
    /// `None` for this cluster.
    pub source: Option<&'a Source>,
    /// Adds the configured external labels, as queries do.
    pub add_labels: F,
    /// The labels that deduplication removes.
    pub replica_labels: &'a [String],
}

/// The entries that a query selects, each once.
#[derive(Debug)]
pub struct MergedInventory<'a> {
    query: &'a InventoryQuery,
    /// By file and name.
    groups: BTreeMap<(String, String), MergedGroup>,
    alerts: BTreeMap<Labels, Alert>,
    /// By pool, URL and labels.
    active: BTreeMap<(String, String, Labels), Target>,
    /// The source of each, by pool and discovered labels.
    dropped: BTreeMap<(String, Labels), Option<String>>,
    charge: Charge,
}

#[derive(Debug, Default)]
struct MergedGroup {
    /// Its rules keep the order in which they were first seen.
    group: Group,
    positions: HashMap<RuleKey, usize>,
}

/// An origin, and the external labels of one of its servers.
struct Labeling<'a, F> {
    origin: &'a InventoryOrigin<'a, F>,
    server: Labels,
}

#[derive(Serialize)]
struct AlertList<'a> {
    alerts: Vec<&'a Alert>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TargetList<'a> {
    active_targets: Vec<&'a Target>,
    dropped_targets: Vec<DroppedTarget<'a>>,
    dropped_target_counts: Option<BTreeMap<&'a str, usize>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DroppedTarget<'a> {
    discovered_labels: LabelObject,
    scrape_pool: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<&'a str>,
}

impl<'a> MergedInventory<'a> {
    /// `account` is charged until this is dropped.
    #[must_use]
    pub fn new(query: &'a InventoryQuery, account: &Account) -> Self {
        Self {
            query,
            groups: BTreeMap::new(),
            alerts: BTreeMap::new(),
            active: BTreeMap::new(),
            dropped: BTreeMap::new(),
            charge: Charge::new(account),
        }
    }

    /// Adds the entries of one server. Among equal replicas, the first one wins.
    ///
    /// # Errors
    /// When the request exceeds its memory limit.
    pub fn add<F: Fn(&Labels) -> Labels>(
        &mut self,
        inventory: Inventory,
        origin: &InventoryOrigin<'_, F>,
    ) -> Result<(), SourceError> {
        let labeling = Labeling { origin, server: inventory.labels };
        for group in inventory.groups {
            self.add_group(group, &labeling)?;
        }
        self.add_alerts(inventory.alerts.into_iter().filter_map(|it| labeling.alert(it)))?;
        inventory.targets.into_iter().try_for_each(|target| self.add_target(target, &labeling))
    }

    /// The `data` of the response, in JSON.
    ///
    /// # Errors
    /// When the token of a page belongs to no group.
    pub fn to_json(&self) -> Result<Vec<u8>, Failure> {
        let json = match self.query {
            InventoryQuery::Rules(filter) => {
                let groups = self.groups.values().map(|it| &it.group);
                let groups = groups.map(|it| (it.file.as_str(), it.name.as_str(), it));
                serde_json::to_vec(
                    &filter.select(groups, |it| (!it.rules.is_empty()).then_some(it))?,
                )
            }
            InventoryQuery::Alerts => {
                let mut alerts: Vec<_> = self.alerts.values().collect();
                alerts.sort_by_key(|alert| alert.state);
                serde_json::to_vec(&AlertList { alerts })
            }
            InventoryQuery::Targets { .. } => serde_json::to_vec(&self.targets()),
        };
        Ok(json.expect("all keys are strings"))
    }

    fn targets(&self) -> TargetList<'_> {
        let (mut dropped_targets, mut counts) = (vec![], BTreeMap::<&str, usize>::new());
        for ((pool, labels), source) in &self.dropped {
            *counts.entry(pool.as_str()).or_default() += 1;
            dropped_targets.push(DroppedTarget {
                discovered_labels: LabelObject(labels.clone()),
                scrape_pool: pool,
                source: source.as_deref(),
            });
        }
        TargetList {
            active_targets: self.active.values().collect(),
            dropped_targets,
            dropped_target_counts: self.query.shows_targets("dropped").then_some(counts),
        }
    }

    fn add_alerts(&mut self, alerts: impl Iterator<Item = Alert>) -> Result<(), SourceError> {
        for alert in alerts {
            self.charge.grow(COPIES * alert.bytes())?;
            keep_best(&mut self.alerts, alert.labels.0.clone(), alert, Alert::rank);
        }
        Ok(())
    }

    fn add_group<F: Fn(&Labels) -> Labels>(
        &mut self,
        mut group: Group,
        labeling: &Labeling<'_, F>,
    ) -> Result<(), SourceError> {
        let query = self.query;
        let InventoryQuery::Rules(filter) = query else {
            let rules = group.rules.into_iter().filter_map(|rule| labeling.rule(rule));
            return self.add_alerts(rules.filter_map(|rule| rule.alerts).flatten());
        };
        let rules = std::mem::take(&mut group.rules);
        self.charge.grow(COPIES * group.bytes())?;
        let merged = self.groups.entry((group.file.clone(), group.name.clone())).or_default();
        if merged.positions.is_empty()
            || group.last_evaluation.ms() > merged.group.last_evaluation.ms()
        {
            group.rules = std::mem::take(&mut merged.group.rules);
            merged.group = group;
        }
        for mut rule in rules.into_iter().filter_map(|rule| labeling.rule(rule)) {
            let (is_alerting, labels) = (rule.r#type == RuleType::Alerting, &rule.labels.0);
            if !filter.shows_rule(is_alerting, &rule.name, |name| labels.get(name)) {
                continue;
            }
            rule.labels.0 = labeling.without_replica(&rule.labels.0);
            if filter.excludes_alerts {
                rule.alerts = None;
            }
            self.charge.grow(COPIES * rule.bytes())?;
            merged.add(rule);
        }
        Ok(())
    }

    fn add_target<F: Fn(&Labels) -> Labels>(
        &mut self,
        mut target: Target,
        labeling: &Labeling<'_, F>,
    ) -> Result<(), SourceError> {
        let is_dropped = target.health.is_none();
        // Prometheus 2 and Thanos do not name the pool of a dropped target.
        if target.scrape_pool.is_empty() {
            target.scrape_pool =
                target.discovered_labels.0.get("job").unwrap_or_default().to_owned();
        }
        let is_in_pool = matches!(self.query, InventoryQuery::Targets { pool, .. } if pool.is_empty() || *pool == target.scrape_pool);
        if !is_in_pool || !self.query.shows_targets(if is_dropped { "dropped" } else { "active" }) {
            return Ok(());
        }
        let stored = labeling.stored(&target.labels.0);
        // A dropped target has no series, so nothing proves that `match` allows it.
        if labeling.restricts() && (is_dropped || !labeling.allows(TARGET_METRIC, &stored)) {
            return Ok(());
        }
        target.labels.0 = labeling.shown(&stored);
        target.discovered_labels.0 = labeling.shown(&labeling.stored(&target.discovered_labels.0));
        target.source = labeling.source_name();
        self.charge.grow(COPIES * target.bytes())?;
        if is_dropped {
            let key = (target.scrape_pool, target.discovered_labels.0);
            self.dropped.entry(key).or_insert(target.source);
        } else {
            let key =
                (target.scrape_pool.clone(), target.scrape_url.clone(), target.labels.0.clone());
            keep_best(&mut self.active, key, target, Target::rank);
        }
        Ok(())
    }
}

impl MergedGroup {
    fn add(&mut self, mut rule: Rule) {
        let (rules, duration) =
            (&mut self.group.rules, rule.duration.unwrap_or_default().to_bits());
        let key =
            (rule.r#type, rule.name.clone(), rule.query.clone(), duration, rule.labels.0.clone());
        let position = *self.positions.entry(key).or_insert(rules.len());
        let mut other = vec![];
        if let Some(known) = rules.get_mut(position) {
            if rule.rank() < known.rank() {
                std::mem::swap(known, &mut rule);
            }
            other = rule.alerts.unwrap_or_default();
        } else {
            rules.push(rule);
        }
        if let Some(alerts) = &mut rules[position].alerts {
            let mut distinct = BTreeMap::new();
            for alert in alerts.drain(..).chain(other) {
                keep_best(&mut distinct, alert.labels.0.clone(), alert, Alert::rank);
            }
            alerts.extend(distinct.into_values());
        }
    }
}

impl<F: Fn(&Labels) -> Labels> Labeling<'_, F> {
    /// The labels of an entry as the server's series have them. Its own labels override the server's.
    fn stored(&self, labels: &Labels) -> Labels {
        overlay(&self.server, labels)
    }

    fn shown(&self, stored: &Labels) -> Labels {
        self.without_replica(&(self.origin.add_labels)(stored))
    }

    fn without_replica(&self, labels: &Labels) -> Labels {
        labels.retain(|name| !self.origin.replica_labels.iter().any(|it| it == name))
    }

    fn source_name(&self) -> Option<String> {
        self.origin.source.map(|source| source.name.clone())
    }

    fn restricts(&self) -> bool {
        self.origin.source.is_some_and(|source| !source.matchers.is_empty())
    }

    /// Whether the source's `match` allows a series of `metric` with these labels.
    fn allows(&self, metric: &str, stored: &Labels) -> bool {
        self.origin.source.iter().flat_map(|source| &source.matchers).all(|it| match it.name() {
            METRIC_NAME => it.matches(metric),
            name => it.matches(stored.get(name).unwrap_or_default()),
        })
    }

    /// `None` if `match` excludes it.
    fn alert(&self, mut alert: Alert) -> Option<Alert> {
        let stored = self.stored(&alert.labels.0);
        alert.labels.0 = self.shown(&stored);
        alert.source = self.source_name();
        self.allows(ALERT_METRIC, &stored).then_some(alert)
    }

    /// `None` if `match` excludes it and all its alerts. It keeps its replica labels, which `match[]` can select.
    fn rule(&self, mut rule: Rule) -> Option<Rule> {
        let stored = self.stored(&rule.labels.0);
        let mut received = rule.alerts.take().unwrap_or_default();
        // Thanos adds its external labels to a rule, but not to its alerts. A template may have expanded to nothing.
        let literal = rule.labels.0.iter().filter(|(_, value)| !value.contains("{{"));
        let literal = Labels::from_sorted(literal, &mut vec![]);
        for alert in &mut received {
            alert.labels.0 = overlay(&literal, &alert.labels.0);
        }
        let count = received.len();
        let alerts: Vec<_> = received.into_iter().filter_map(|it| self.alert(it)).collect();
        let is_alerting = rule.r#type == RuleType::Alerting;
        let metric = if is_alerting { ALERT_METRIC } else { rule.name.as_str() };
        if alerts.is_empty() && !self.allows(metric, &stored) {
            return None;
        }
        if alerts.len() < count {
            rule.state = alerts.iter().map(|alert| alert.state).min().or(Some(State::Inactive));
        }
        if is_alerting {
            rule.state.get_or_insert_default();
            rule.annotations.get_or_insert_default();
            rule.alerts = Some(alerts);
        } else {
            rule.state = None;
        }
        rule.labels.0 = (self.origin.add_labels)(&stored);
        rule.source = self.source_name();
        Some(rule)
    }
}

/// Inserts `entry`, unless a replica with the same or a lower rank is there.
fn keep_best<K: Ord, T, R: Ord>(
    entries: &mut BTreeMap<K, T>,
    key: K,
    entry: T,
    rank: impl Fn(&T) -> R,
) {
    match entries.entry(key) {
        btree_map::Entry::Vacant(place) => {
            place.insert(entry);
        }
        btree_map::Entry::Occupied(mut known) => {
            if rank(&entry) < rank(known.get()) {
                known.insert(entry);
            }
        }
    }
}
