//! What a store says about its series, and whether a request needs that store.
//!
//! The last description outlives a failure, so that a store that is down affects only the requests that it could answer.

use model::{Labels, Matcher, TimeRange, TimestampMs};

use crate::Endpoint;

/// A block reaches a bucket at least this long after its end: Prometheus cuts two hours from a head of three.
const UPLOAD_DELAY_MS: i64 = 3_600_000;

/// What an endpoint last said about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advertised {
    /// Each series has the labels of one of these sets. Without any, its series can have any labels.
    pub label_sets: Vec<Labels>,
    /// From the oldest sample to the newest.
    pub range: TimeRange,
    /// The type of a Thanos component, such as `sidecar`; otherwise empty.
    pub component: String,
    /// What it can be asked for.
    pub apis: Vec<SourceApi>,
    /// When it said so.
    pub received_ms: TimestampMs,
}

/// A kind of request that a store may serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceApi {
    /// Samples, series and labels.
    Series,
    /// The types and help texts of metrics.
    Metadata,
    /// Exemplars.
    Exemplars,
    /// Rules and their alerts.
    Rules,
    /// Scrape targets.
    Targets,
}

/// What a request asks a source for.
#[derive(Debug, Clone, Copy)]
pub struct SourceSelection<'a> {
    /// The kind of request.
    pub api: SourceApi,
    /// No selector stands for all series.
    pub selectors: &'a [Vec<Matcher>],
    /// Counts only for [`SourceApi::Series`].
    pub range: TimeRange,
}

impl Advertised {
    /// Whether it can be asked for `api`.
    #[must_use]
    pub fn serves(&self, api: SourceApi) -> bool {
        self.apis.contains(&api)
    }

    /// Whether it serves the blocks of a bucket.
    pub(crate) fn is_gateway(&self) -> bool {
        self.component == "store"
    }

    /// Whether it has all series with its labels. Other components may have a shard of them.
    pub(crate) fn is_unsharded(&self) -> bool {
        matches!(&*self.component, "sidecar" | "rule")
    }

    /// The times that it can have by `now_ms`. A bucket keeps receiving blocks while its gateway is down, so the end of a
    /// range moves with the clock.
    fn range_at(&self, now_ms: TimestampMs) -> TimeRange {
        let TimeRange { start_ms, end_ms } = self.range;
        if end_ms == TimestampMs::MAX {
            // A TSDB without samples starts at the largest time.
            return TimeRange::new(start_ms.min(self.received_ms), end_ms);
        }
        if self.range.is_empty() {
            return TimeRange::new(TimestampMs::MIN, now_ms.saturating_sub(UPLOAD_DELAY_MS));
        }
        let age_ms = now_ms.saturating_sub(self.received_ms).max(0);
        TimeRange::new(start_ms, end_ms.saturating_add(age_ms))
    }
}

impl SourceApi {
    pub(crate) const ALL: [Self; 5] =
        [Self::Series, Self::Metadata, Self::Exemplars, Self::Rules, Self::Targets];
}

impl SourceSelection<'_> {
    /// Everything that `api` has.
    #[must_use]
    pub const fn all(api: SourceApi) -> Self {
        Self { api, selectors: &[], range: TimeRange::ALL }
    }

    /// Whether `endpoint` may have a part of the response. One that has never answered may.
    pub(crate) fn needs(&self, endpoint: &Endpoint) -> bool {
        endpoint
            .advertised()
            .is_none_or(|it| self.matches(&it, &endpoint.labels, endpoint.now_ms()))
    }

    /// `discovered` labels replace advertised ones. Any other label may be stored, so it excludes nothing.
    fn matches(&self, store: &Advertised, discovered: &Labels, now_ms: TimestampMs) -> bool {
        let allows = |set: &Labels, matcher: &Matcher| {
            let value = discovered.get(matcher.name()).or_else(|| set.get(matcher.name()));
            value.is_none_or(|value| matcher.matches(value))
        };
        let is_selected = |set: &Labels| {
            self.selectors.iter().any(|selector| selector.iter().all(|it| allows(set, it)))
        };
        let has_labels = self.selectors.is_empty()
            || store.label_sets.is_empty()
            || store.label_sets.iter().any(is_selected);
        let has_times =
            self.api != SourceApi::Series || store.range_at(now_ms).overlaps(self.range);
        store.serves(self.api) && has_labels && has_times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    /// A store of cluster `a` that last answered at hour 100.
    fn store(start_ms: i64, end_ms: i64) -> Advertised {
        Advertised {
            label_sets: vec![Labels::from_pairs([("cluster", "a")])],
            range: TimeRange::new(start_ms, end_ms),
            component: String::new(),
            apis: vec![SourceApi::Series],
            received_ms: 100 * HOUR_MS,
        }
    }

    #[test]
    fn the_end_of_a_range_moves_while_its_store_is_down() {
        let (gateway, sidecar) = (store(0, 98 * HOUR_MS), store(90 * HOUR_MS, i64::MAX));
        let (empty_bucket, empty_tsdb) = (store(i64::MAX, i64::MIN), store(i64::MAX, i64::MAX));
        for (now, asked, expected) in [
            (100, 50, [true, false, true, false]),
            (100, 99, [false, true, true, false]),
            (100, 100, [false, true, false, true]),
            (124, 110, [true, true, true, true]),
            (124, 124, [false, true, false, true]),
        ] {
            let range = TimeRange::new(asked * HOUR_MS, asked * HOUR_MS);
            let selection = SourceSelection { range, ..SourceSelection::all(SourceApi::Series) };
            let needed = [&gateway, &sidecar, &empty_bucket, &empty_tsdb]
                .map(|store| selection.matches(store, &Labels::empty(), now * HOUR_MS));
            assert_eq!(needed, expected, "hour {asked} at hour {now}");
        }
    }

    #[test]
    fn a_store_is_needed_unless_its_labels_or_apis_exclude_it() {
        let matches = |api, name: &str, value: &str, discovered: &Labels| {
            let selectors = &[vec![Matcher::equal(name, value)]];
            let selection = SourceSelection { api, selectors, range: TimeRange::ALL };
            selection.matches(&store(0, 1), discovered, 0)
        };
        let (none, renamed) = (Labels::empty(), Labels::from_pairs([("cluster", "b")]));
        assert!(matches(SourceApi::Series, "cluster", "a", &none));
        assert!(matches(SourceApi::Series, "job", "b", &none));
        assert!(matches(SourceApi::Series, "cluster", "b", &renamed));
        assert!(!matches(SourceApi::Series, "cluster", "b", &none));
        assert!(!matches(SourceApi::Exemplars, "cluster", "a", &none));
    }
}
