//! All that is known of a tenant's alerts: where they are from, which group they are in, and what mutes them.
//!
//! ```text
//!  alert/…, posted/… ─► sources ─► one alert for each label set ─► groups, by the routes
//!  silence/… ─► silences      notice/… ─► what receivers know      batch/… ─► since when a group is there
//! ```
//!
//! It is a copy of records, and follows from them alone: whichever ruler takes the notifications over knows the same.
//! The same label set from two sources (two rules, or a rule and a sender) is one alert, which fires as long as one of them
//! says so.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use alerting::batch::Batch;
use alerting::config::receiver::Receiver;
use alerting::inhibition::InhibitionIndex;
use alerting::posted_alert::{Fingerprint, PostedAlert};
use alerting::route::{RouteMatch, group_hash};
use alerting::silence::SilenceIndex;
use model::{Labels, LabelsBuilder, TenantId, TimestampMs};

use super::held_alert::{HeldAlert, Source};
use super::notice_log::NoticeLog;
use super::posted::PostedRecord;
use crate::routing::Routing;

/// How long an alert that has ended is kept, so that everybody can be told.
pub(super) const ENDED_KEPT_MS: i64 = 15 * 60_000;

/// What is known of a tenant.
#[derive(Debug)]
pub(crate) struct TenantAlerts {
    pub(super) tenant: TenantId,
    pub(crate) routing: Arc<Routing>,
    pub(crate) silences: SilenceIndex,
    pub(crate) inhibitions: InhibitionIndex,
    pub(super) notices: NoticeLog,
    /// By the keys of their records.
    pub(super) batches: HashMap<Arc<str>, Batch>,
    /// When the last alert of each record of renewals ends.
    pub(super) renewals: BTreeMap<Arc<str>, TimestampMs>,
    /// Posted alerts that [could not be recorded](super::stand_in) yet.
    pub(super) unrecorded: BTreeMap<Fingerprint, PostedRecord>,
    alerts: HashMap<Fingerprint, HeldAlert>,
    /// The alert that each record is about.
    fingerprints: HashMap<Arc<str>, Fingerprint>,
    groups: BTreeMap<GroupId, AlertGroup>,
    /// Groups whose alerts have changed since somebody asked.
    touched: BTreeSet<GroupId>,
}

/// Alerts that one receiver is notified of together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct GroupId {
    /// The number of the route in the tree.
    pub(crate) route: usize,
    /// What the alerts have in common.
    pub(crate) labels: Labels,
}

#[derive(Debug)]
pub(crate) struct AlertGroup {
    /// `{}:{alertname="X"}`
    pub(crate) key: String,
    /// The same in 64 characters, for what receivers know of it.
    pub(super) hash: String,
    /// The same for its own records. Groups of two routes may have equal keys, and never these.
    pub(super) id_hash: String,
    pub(super) alerts: BTreeSet<Fingerprint>,
}

impl TenantAlerts {
    /// Knows nothing yet.
    pub(super) fn new(tenant: TenantId, routing: Arc<Routing>) -> Self {
        Self {
            tenant,
            silences: SilenceIndex::default(),
            inhibitions: InhibitionIndex::new(&routing.config.inhibit_rules),
            notices: NoticeLog::default(),
            batches: HashMap::new(),
            renewals: BTreeMap::new(),
            unrecorded: BTreeMap::new(),
            alerts: HashMap::new(),
            fingerprints: HashMap::new(),
            groups: BTreeMap::new(),
            touched: BTreeSet::new(),
            routing,
        }
    }

    /// Has everything go by another configuration.
    pub(super) fn set_routing(&mut self, routing: Arc<Routing>) {
        self.inhibitions = InhibitionIndex::new(&routing.config.inhibit_rules);
        self.routing = routing;
        self.fingerprints.clear();
        self.groups.clear();
        self.touched.clear();
        let alerts = std::mem::take(&mut self.alerts);
        for (key, source) in alerts.into_values().flat_map(HeldAlert::into_sources) {
            match source.own_labels {
                Some(labels) => {
                    let alert = PostedAlert { labels, ..(*source.alert).clone() };
                    self.put_rule_alert(&key, alert, source.revision);
                }
                None => self.put_source(&key, source),
            }
        }
    }

    /// Takes over what the record of a rule's alert says. To its labels come those that the configuration adds to all alerts.
    pub(super) fn put_rule_alert(&mut self, key: &Arc<str>, alert: PostedAlert, revision: u64) {
        let own = alert.labels.clone();
        let labels = with_added(&own, &self.routing.external_labels);
        let alert = Arc::new(PostedAlert { labels, ..alert });
        self.put_source(key, Source { alert, own_labels: Some(own), times_out: None, revision });
    }

    /// Takes over what another sender's record says.
    pub(super) fn put_posted(&mut self, key: &Arc<str>, record: PostedRecord, revision: u64) {
        let times_out = Some(record.times_out);
        let alert = Arc::new(record.into_alert());
        self.put_source(key, Source { alert, own_labels: None, times_out, revision });
    }

    /// Whether an alert comes from a record below `prefix`.
    pub(super) fn has_source_below(&self, prefix: &str) -> bool {
        self.fingerprints.keys().any(|key| key.starts_with(prefix))
    }

    fn put_source(&mut self, key: &Arc<str>, source: Source) {
        let fingerprint = source.alert.fingerprint();
        if let Some(before) = self.fingerprints.insert(Arc::clone(key), fingerprint)
            && before != fingerprint
        {
            self.drop_source(key, before);
        }
        let held = match self.alerts.entry(fingerprint) {
            Entry::Occupied(entry) => {
                let held = entry.into_mut();
                held.put(key, source);
                held
            }
            Entry::Vacant(entry) => {
                let groups = join_groups(&self.routing, &mut self.groups, &source.alert);
                entry.insert(HeldAlert::new(key, source, groups))
            }
        };
        self.inhibitions.put(&held.alert);
        self.touched.extend(held.groups.iter().cloned());
    }

    /// Has an alert of another sender end later, unless its record says something newer.
    pub(super) fn renew(&mut self, alert: Fingerprint, ends_at_ms: TimestampMs, revision: u64) {
        if let Some(held) = self.alerts.get_mut(&alert)
            && held.renew(ends_at_ms, revision)
        {
            self.inhibitions.put(&held.alert);
        }
    }

    /// Sets [`HeldAlert::delay`].
    pub(super) fn delay(&mut self, alert: Fingerprint, delay: Range<TimestampMs>) {
        self.alerts.entry(alert).and_modify(|held| held.delay = delay);
    }

    /// A record has gone. An alert that fired until then ends at `now_ms`, and stays for a while: people have to be told.
    pub(super) fn remove_source(&mut self, key: &str, now_ms: TimestampMs) {
        let Some((key, fingerprint)) = self.fingerprints.get_key_value(key) else { return };
        let (key, fingerprint) = (Arc::clone(key), *fingerprint);
        let source = self.alerts.get(&fingerprint).and_then(|alert| alert.source(&key));
        let Some(source) = source.cloned() else { return };
        if source.alert.is_resolved_at(now_ms) {
            self.fingerprints.remove(&key);
            self.drop_source(&key, fingerprint);
        } else {
            let alert = PostedAlert { ends_at_ms: Some(now_ms), ..(*source.alert).clone() };
            self.put_source(&key, Source { alert: Arc::new(alert), times_out: None, ..source });
        }
    }

    /// Forgets the alerts that have ended long ago, and have no record any more.
    pub(super) fn forget_ended(&mut self, has_record: impl Fn(&str) -> bool, now_ms: TimestampMs) {
        let is_over = |source: &Source| source.alert.is_resolved_at(now_ms - ENDED_KEPT_MS);
        let sources = self.alerts.iter().flat_map(|(fingerprint, alert)| {
            alert.sources().map(move |(key, source)| (*fingerprint, key, source))
        });
        let over = sources.filter(|(alert, key, source)| {
            is_over(source) && !has_record(key) && !self.unrecorded.contains_key(alert)
        });
        let over: Vec<_> = over.map(|(alert, key, _)| (alert, Arc::clone(key))).collect();
        for (alert, key) in over {
            self.fingerprints.remove(&key);
            self.drop_source(&key, alert);
        }
    }

    fn drop_source(&mut self, key: &str, fingerprint: Fingerprint) {
        let Some(held) = self.alerts.get_mut(&fingerprint) else { return };
        if held.remove(key) {
            self.inhibitions.put(&held.alert);
            self.touched.extend(held.groups.iter().cloned());
            return;
        }
        self.inhibitions.remove(&held.alert.labels);
        for id in &*held.groups {
            let Some(group) = self.groups.get_mut(id) else { continue };
            group.alerts.remove(&fingerprint);
            if group.alerts.is_empty() {
                self.groups.remove(id);
                self.touched.remove(id);
            }
        }
        self.alerts.remove(&fingerprint);
    }

    /// The groups whose alerts have changed since the last call.
    pub(super) fn take_touched(&mut self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.touched)
    }

    /// All groups.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&GroupId, &AlertGroup)> {
        self.groups.iter()
    }

    /// One group, if it has alerts.
    pub(crate) fn group(&self, id: &GroupId) -> Option<&AlertGroup> {
        self.groups.get(id)
    }

    /// The alerts of a group, also those that have ended.
    pub(crate) fn alerts_of<'a>(
        &'a self,
        group: &'a AlertGroup,
    ) -> impl Iterator<Item = (Fingerprint, &'a HeldAlert)> {
        let alerts = group.alerts.iter();
        alerts.filter_map(|alert| Some((*alert, self.alerts.get(alert)?)))
    }

    /// All alerts.
    pub(crate) fn alerts(&self) -> impl Iterator<Item = &HeldAlert> {
        self.alerts.values()
    }

    /// The alert that a rule has raised with these labels.
    pub(crate) fn of_rule(&self, labels: &Labels) -> Option<&HeldAlert> {
        self.alerts.get(&Fingerprint::of(&with_added(labels, &self.routing.external_labels)))
    }

    /// Who is notified of a group.
    pub(crate) fn receiver(&self, id: &GroupId) -> Option<&Receiver> {
        self.routing.route(id.route).map(|(_, receiver)| receiver)
    }

    /// The time intervals because of which nobody is notified of a group.
    pub(crate) fn muted_by(&self, id: &GroupId, now_ms: TimestampMs) -> Vec<String> {
        let route = self.routing.route(id.route);
        route.map(|(route, _)| self.routing.intervals.muted_by(route, now_ms)).unwrap_or_default()
    }

    /// How many alerts there are.
    pub(crate) fn count(&self) -> usize {
        self.alerts.len()
    }

    /// What other senders have said of an alert, with the revision of that.
    pub(super) fn posted(&self, alert: Fingerprint) -> Option<(PostedRecord, u64)> {
        let sources = self.alerts.get(&alert)?.sources();
        let mut posted = sources.filter_map(|(_, source)| {
            Some((PostedRecord::new(&source.alert, source.times_out?), source.revision))
        });
        posted.next()
    }

    /// The records of other senders' alerts that have ended by `before_ms`, with their revisions.
    pub(super) fn posted_ended_by(
        &self,
        before_ms: TimestampMs,
    ) -> impl Iterator<Item = (&Arc<str>, u64)> {
        let sources = self.alerts.values().flat_map(HeldAlert::sources);
        let ended = sources.filter(move |(_, source)| {
            source.times_out.is_some() && source.alert.is_resolved_at(before_ms)
        });
        ended.map(|(key, source)| (key, source.revision))
    }
}

/// `own` and those of `added` whose names are not there.
fn with_added(own: &Labels, added: &Labels) -> Labels {
    if added.is_empty() {
        return own.clone();
    }
    let mut labels = LabelsBuilder::from_labels(own);
    for (name, value) in added.iter().filter(|(name, _)| own.get(name).is_none()) {
        labels.set(name, value);
    }
    labels.build()
}

/// Enters an alert into the groups to which its routes lead.
fn join_groups(
    routing: &Routing,
    groups: &mut BTreeMap<GroupId, AlertGroup>,
    alert: &PostedAlert,
) -> Box<[GroupId]> {
    let fingerprint = alert.fingerprint();
    let join = |found: RouteMatch<'_>| {
        let id = GroupId { route: found.index, labels: found.group_labels };
        // All alerts of a group share its labels.
        let known = groups.get_key_value(&id).map(|(known, _)| known.clone());
        let id = known.unwrap_or(id);
        let group = groups.entry(id.clone()).or_insert_with(|| AlertGroup {
            hash: group_hash(&found.group_key),
            id_hash: group_hash(&found.group_id),
            key: found.group_key,
            alerts: BTreeSet::new(),
        });
        group.alerts.insert(fingerprint);
        id
    };
    routing.routes.matches(&alert.labels).into_iter().map(join).collect()
}
