//! Alerts of other senders, such as a Prometheus: what a POST changes about those that are known.
//!
//! A Prometheus sends each alert again every minute, with a later end. That must cost little when there are thousands, so
//! only what is new or differs becomes a record of its own; later ends are [renewals](super::renewals).

use std::collections::BTreeMap;

use alerting::posted_alert::{Fingerprint, PostedAlert};
use model::{Labels, TimestampMs};
use serde::{Deserialize, Serialize};

use super::held_alert::CLOCK_SKEW_MS;

/// The value of a record `posted/TENANT/FINGERPRINT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PostedRecord {
    pub(crate) labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) annotations: BTreeMap<String, String>,
    pub(crate) starts_at_ms: TimestampMs,
    pub(crate) ends_at_ms: TimestampMs,
    /// Whether its sender has named no end: it ends then if it is not sent again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) times_out: bool,
    pub(crate) updated_at_ms: TimestampMs,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) generator_url: String,
}

/// What a POST changes about an alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Nothing that anybody would want to know.
    None,
    /// Only that it ends later.
    Renewal,
    /// It is new, has ended, or differs.
    Record,
}

impl PostedRecord {
    /// What is written of an alert.
    pub(crate) fn new(alert: &PostedAlert, times_out: bool) -> Self {
        let labels = alert.labels.iter();
        Self {
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            annotations: (&alert.annotations).into(),
            starts_at_ms: alert.starts_at_ms,
            ends_at_ms: alert.ends_at_ms.unwrap_or(TimestampMs::MAX),
            times_out,
            updated_at_ms: alert.updated_at_ms,
            generator_url: alert.generator_url.clone(),
        }
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&Labels::from_pairs(&self.labels))
    }

    /// The size of its labels, annotations and link.
    pub(crate) fn text_bytes(&self) -> usize {
        let texts = self.labels.iter().chain(&self.annotations);
        texts.map(|(name, value)| name.len() + value.len()).sum::<usize>()
            + self.generator_url.len()
    }

    /// The alert as notifications have it.
    pub(crate) fn into_alert(self) -> PostedAlert {
        PostedAlert {
            labels: Labels::from_pairs(&self.labels),
            annotations: self.annotations.into(),
            starts_at_ms: self.starts_at_ms,
            ends_at_ms: Some(self.ends_at_ms),
            updated_at_ms: self.updated_at_ms,
            generator_url: self.generator_url,
        }
    }

    /// What the alert is once `posted` has arrived as well: where their times overlap, it is one alert with the earliest
    /// start, the latest end that a sender has named, and the newest texts.
    pub(crate) fn merge(&self, posted: Self, now_ms: TimestampMs) -> Self {
        let is_within = |at_ms| self.starts_at_ms < at_ms && at_ms < self.ends_at_ms;
        if !is_within(posted.starts_at_ms) && !is_within(posted.ends_at_ms) {
            return posted;
        }
        let mut merged = posted;
        merged.starts_at_ms = merged.starts_at_ms.min(self.starts_at_ms);
        let both_have_ended = merged.ends_at_ms <= now_ms && self.ends_at_ms <= now_ms;
        let is_named = merged.ends_at_ms > now_ms && !self.times_out;
        if self.ends_at_ms > merged.ends_at_ms && (both_have_ended || is_named) {
            merged.ends_at_ms = self.ends_at_ms;
            merged.times_out = self.times_out;
        }
        merged
    }

    /// Whether its sender has resolved it, as opposed to letting it expire.
    const fn is_resolution(&self) -> bool {
        self.ends_at_ms < self.updated_at_ms + CLOCK_SKEW_MS
    }

    /// What is new about `self`, compared with what is known.
    pub(crate) fn change_since(&self, known: Option<&Self>, now_ms: TimestampMs) -> Change {
        let has_ended = self.ends_at_ms <= now_ms;
        let Some(known) = known else {
            // Nobody was told of it, so nobody wants to hear that it has ended.
            return if has_ended { Change::None } else { Change::Record };
        };
        let is_alike = self.starts_at_ms == known.starts_at_ms
            && self.is_resolution() == known.is_resolution()
            && self.times_out == known.times_out
            && self.generator_url == known.generator_url
            && self.annotations == known.annotations;
        match is_alike {
            true if self.ends_at_ms == known.ends_at_ms => Change::None,
            true if known.is_resolution() => Change::Record,
            true if self.ends_at_ms > known.ends_at_ms && known.ends_at_ms > now_ms => {
                Change::Renewal
            }
            _ => Change::Record,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT_MS: i64 = 300_000;

    /// An alert that arrives at `now_ms`; one without an end gets one as the API gives it.
    fn posted(
        starts_at_ms: TimestampMs,
        ends_at_ms: Option<TimestampMs>,
        now_ms: TimestampMs,
    ) -> PostedRecord {
        PostedRecord {
            labels: BTreeMap::from([("alertname".to_owned(), "test".to_owned())]),
            annotations: BTreeMap::new(),
            starts_at_ms,
            ends_at_ms: ends_at_ms.unwrap_or(now_ms + TIMEOUT_MS),
            times_out: ends_at_ms.is_none(),
            updated_at_ms: now_ms,
            generator_url: String::new(),
        }
    }

    #[test]
    fn alerts_that_overlap_become_one() {
        let mut known = posted(1_100, None, 1_100);
        // When it arrives, its start and end; the start and end of the alert afterwards.
        for (now_ms, start_ms, end_ms, expected) in [
            (1_200, 1_000, None, (1_000, 1_200 + TIMEOUT_MS)),
            (2_100, 2_000, None, (1_000, 2_100 + TIMEOUT_MS)),
            (3_600, 1_500, None, (1_000, 3_600 + TIMEOUT_MS)),
            (4_600, 3_000, Some(4_500), (1_000, 4_500)),
            (4_800, 2_900, Some(4_800), (1_000, 4_800)),
            (4_800, 2_900, Some(4_100), (1_000, 4_800)),
            // It fires again: another alert.
            (5_300, 5_300, None, (5_300, 5_300 + TIMEOUT_MS)),
        ] {
            known = known.merge(posted(start_ms, end_ms, now_ms), now_ms);
            assert_eq!((known.starts_at_ms, known.ends_at_ms), expected, "at {now_ms}");
        }
    }

    #[test]
    fn an_end_that_was_named_outlasts_a_timeout() {
        let named = posted(1_000, Some(900_000), 1_000);
        let merged = named.merge(posted(2_000, None, 2_000), 2_000);
        assert_eq!((merged.ends_at_ms, merged.times_out), (900_000, false));
        let timeout = posted(1_000, None, 1_000);
        let merged = timeout.merge(posted(2_000, Some(60_000), 2_000), 2_000);
        assert_eq!((merged.ends_at_ms, merged.times_out), (60_000, false));
    }

    #[test]
    fn only_what_people_would_see_makes_a_record() {
        let known = posted(1_000, Some(240_000), 1_000);
        let with = |change: fn(&mut PostedRecord)| {
            let mut posted = known.clone();
            posted.updated_at_ms = 61_000;
            change(&mut posted);
            posted
        };
        let url = |posted: &mut PostedRecord| posted.generator_url = "http://a.example".to_owned();
        let texts =
            |posted: &mut PostedRecord| drop(posted.annotations.insert("a".into(), "b".into()));
        for (posted, now_ms, expected) in [
            (with(|_| ()), 61_000, Change::None),
            (with(|posted| posted.ends_at_ms = 300_000), 61_000, Change::Renewal),
            (with(|posted| posted.ends_at_ms = 300_000), 250_000, Change::Record),
            (with(|posted| posted.ends_at_ms = 61_000), 61_000, Change::Record),
            (with(|posted| posted.starts_at_ms = 500), 61_000, Change::Record),
            (with(|posted| posted.times_out = true), 61_000, Change::Record),
            (with(|posted| posted.updated_at_ms = 250_000), 250_000, Change::Record),
            (with(url), 61_000, Change::Record),
            (with(texts), 61_000, Change::Record),
        ] {
            assert_eq!(posted.change_since(Some(&known), now_ms), expected, "{posted:?}");
        }
        assert_eq!(known.change_since(None, 61_000), Change::Record);
        assert_eq!(known.change_since(None, 240_000), Change::None, "nobody was told of it");
    }
}
