//! One alert, whoever knows of it.
//!
//! A hundred thousand of these may be held. Nearly all are known from one record, for which a list takes a tenth of what a tree
//! does. Which silences select an alert is remembered: it is judged anew only when silences have changed.

use std::ops::Range;
use std::sync::Arc;

use alerting::outage::{LastOutage, is_watchdog};
use alerting::posted_alert::PostedAlert;
use alerting::silence::{AlertSilences, SilenceIndex};
use model::{Labels, TimestampMs};
use parking_lot::Mutex;

use super::builtin_alerts::IN_MEMORY;
use super::store::RecordKind;
use super::tenant_alerts::GroupId;

/// An alert that is posted with an end less than this far ahead was resolved by its sender, and does not expire.
pub(super) const CLOCK_SKEW_MS: i64 = 2_000;

/// How much longer a [delayed](HeldAlert::delay) alert counts as firing, so that its group's overdue flush sends it.
pub(super) const DELAYED_FIRING_MS: i64 = 2_000;

/// What all records together say of an alert.
#[derive(Debug)]
pub(crate) struct HeldAlert {
    pub(crate) alert: Arc<PostedAlert>,
    pub(crate) groups: Box<[GroupId]>,
    /// The time in which no flush could send it, because its request waited in vain or no ruler was in charge, and a moment
    /// more. It counts as firing meanwhile, even if it has ended.
    pub(super) delay: Range<TimestampMs>,
    /// In the order of the keys of their records. There is one at least.
    sources: Vec<(Arc<str>, Source)>,
    silences: Mutex<AlertSilences>,
}

/// What one record says of an alert.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) alert: Arc<PostedAlert>,
    /// The labels without those of the process, if it is from a rule.
    pub(super) own_labels: Option<Labels>,
    /// Whether it ends by a timeout, if it is from another sender.
    pub(super) times_out: Option<bool>,
    pub(super) revision: u64,
}

impl HeldAlert {
    pub(super) fn new(key: &Arc<str>, source: Source, groups: Box<[GroupId]>) -> Self {
        Self {
            alert: Arc::clone(&source.alert),
            groups,
            delay: 0..0,
            sources: vec![(Arc::clone(key), source)],
            silences: Mutex::default(),
        }
    }

    fn position(&self, key: &str) -> Result<usize, usize> {
        self.sources.binary_search_by(|(known, _)| (**known).cmp(key))
    }

    /// What the record with a key says.
    pub(super) fn source(&self, key: &str) -> Option<&Source> {
        self.position(key).ok().map(|at| &self.sources[at].1)
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = (&Arc<str>, &Source)> {
        self.sources.iter().map(|(key, source)| (key, source))
    }

    pub(super) fn into_sources(self) -> Vec<(Arc<str>, Source)> {
        self.sources
    }

    /// Takes over what a record says.
    pub(super) fn put(&mut self, key: &Arc<str>, source: Source) {
        match self.position(key) {
            Ok(at) => self.sources[at].1 = source,
            Err(at) => self.sources.insert(at, (Arc::clone(key), source)),
        }
        self.alert = merged(&self.sources);
    }

    /// Forgets what a record has said. Returns whether another one knows of the alert.
    pub(super) fn remove(&mut self, key: &str) -> bool {
        if let Ok(at) = self.position(key) {
            self.sources.remove(at);
        }
        if self.sources.is_empty() {
            return false;
        }
        self.alert = merged(&self.sources);
        true
    }

    /// Extends a posted alert and returns true, unless its record is newer or a resolution: renewals are written late.
    pub(super) fn renew(&mut self, ends_at_ms: TimestampMs, revision: u64) -> bool {
        let is_older = |source: &&mut Source| {
            let renewable = source.alert.updated_at_ms + CLOCK_SKEW_MS..ends_at_ms;
            source.times_out.is_some()
                && source.revision < revision
                && source.alert.ends_at_ms.is_some_and(|known_ms| renewable.contains(&known_ms))
        };
        let mut sources = self.sources.iter_mut().map(|(_, source)| source);
        let Some(source) = sources.find(is_older) else { return false };
        let renewed = PostedAlert { ends_at_ms: Some(ends_at_ms), ..(*source.alert).clone() };
        source.alert = Arc::new(renewed);
        self.alert = merged(&self.sources);
        true
    }

    /// Its labels without the external ones, if it is a built-in alert.
    pub(crate) fn builtin_labels(&self) -> Option<&Labels> {
        let is_builtin =
            |key: &str| key.starts_with(IN_MEMORY) || key.starts_with(RecordKind::Builtin.name());
        self.sources().find(|(key, _)| is_builtin(key))?.1.own_labels.as_ref()
    }

    /// Whether it is a built-in alert that this process has raised.
    pub(super) fn is_raised_here(&self) -> bool {
        self.sources().any(|(key, _)| key.starts_with(IN_MEMORY))
    }

    /// Whether another sender has posted it.
    pub(super) fn is_posted(&self) -> bool {
        self.sources().any(|(_, it)| it.times_out.is_some())
    }

    /// Whether it says that the rules of this cluster work. That of another sender speaks for that sender.
    pub(super) fn is_own_watchdog(&self) -> bool {
        is_watchdog(&self.alert.labels) && self.sources().any(|(_, it)| it.own_labels.is_some())
    }

    /// Whether it has expired by `at_ms`, possibly because its sender could not renew it during the `outage`.
    pub(super) fn has_expired_in(&self, outage: LastOutage, at_ms: TimestampMs) -> bool {
        let PostedAlert { labels, updated_at_ms, ends_at_ms, .. } = &*self.alert;
        ends_at_ms.is_some_and(|ends_at_ms| {
            (updated_at_ms + CLOCK_SKEW_MS..=at_ms).contains(&ends_at_ms)
                && self.is_posted()
                && outage.keeps(labels, *updated_at_ms, ends_at_ms, at_ms)
        })
    }

    /// The ids of the tenant's `silences` that mute it at a time. They ascend.
    pub(crate) fn silenced_by(&self, silences: &SilenceIndex, now_ms: TimestampMs) -> Vec<String> {
        let mut known = self.silences.lock();
        known.follow(silences, &self.alert.labels);
        known.active(now_ms)
    }
}

/// What several sources say of an alert: it began with the first of those whose times overlap, and ends with the last one,
/// whose texts it has.
fn merged(sources: &[(Arc<str>, Source)]) -> Arc<PostedAlert> {
    let mut alerts: Vec<&Arc<PostedAlert>> =
        sources.iter().map(|(_, source)| &source.alert).collect();
    let end_ms = |alert: &PostedAlert| alert.ends_at_ms.unwrap_or(TimestampMs::MAX);
    alerts.sort_by_key(|alert| (end_ms(alert), alert.updated_at_ms));
    let last = *alerts.last().expect("an alert has a source");
    let begins = |starts_at_ms, alert: &&Arc<PostedAlert>| {
        if end_ms(alert) >= starts_at_ms {
            alert.starts_at_ms.min(starts_at_ms)
        } else {
            starts_at_ms
        }
    };
    let starts_at_ms = alerts.iter().rev().fold(last.starts_at_ms, begins);
    if starts_at_ms == last.starts_at_ms {
        return Arc::clone(last);
    }
    Arc::new(PostedAlert { starts_at_ms, ..(**last).clone() })
}

#[cfg(test)]
mod tests {
    use alerting::annotations::Annotations;

    use super::*;

    fn source(starts_s: i64, ends_s: i64, revision: u64) -> Source {
        let alert = PostedAlert {
            labels: Labels::from_pairs([("alertname", "a")]),
            annotations: Annotations::default(),
            starts_at_ms: starts_s * 1000,
            ends_at_ms: Some(ends_s * 1000),
            updated_at_ms: starts_s * 1000,
            generator_url: String::new(),
        };
        Source { alert: Arc::new(alert), own_labels: None, times_out: Some(true), revision }
    }

    #[test]
    fn only_an_expiry_that_an_outage_may_have_caused_waits_for_the_sender() {
        let outage = LastOutage { until_ms: 100_000, lookback_ms: 50_000, tolerance_ms: 1_000_000 };
        for (updated_s, ends_s, at_s, waits) in [
            (10, 20, 149, true),
            (10, 20, 150, false),
            (10, 130, 120, false),
            (20, 20, 120, false),
            (101, 110, 120, false),
        ] {
            let source = source(updated_s, ends_s, 1);
            let held = HeldAlert::new(&"posted/a".into(), source, Box::default());
            assert_eq!(held.has_expired_in(outage, at_s * 1000), waits, "{updated_s} {at_s}");
        }
    }

    #[test]
    fn an_alert_lasts_as_long_as_one_of_its_records_says() {
        let [a, b]: [Arc<str>; 2] = ["posted/a".into(), "posted/b".into()];
        let mut held = HeldAlert::new(&b, source(10, 20, 1), Box::default());
        let times = |held: &HeldAlert| (held.alert.starts_at_ms, held.alert.ends_at_ms);
        held.put(&a, source(5, 15, 2));
        assert_eq!(times(&held), (5_000, Some(20_000)));
        assert!(held.sources().map(|(key, _)| key).eq([&a, &b]));
        assert!(!held.renew(30_000, 1), "both records are as new");
        assert!(held.renew(30_000, 2));
        assert_eq!(times(&held), (5_000, Some(30_000)));
        held.put(&b, source(40, 50, 3));
        assert_eq!(times(&held), (40_000, Some(50_000)), "it fires again");
        assert!(held.remove(&b));
        assert_eq!(times(&held), (5_000, Some(15_000)));
        assert!(held.source(&b).is_none());
        held.put(&a, source(45, 45, 4));
        assert!(!held.renew(60_000, 5), "its sender has resolved it");
        assert!(!held.remove(&a));
    }
}
