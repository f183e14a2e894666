//! What two servers have stored of the same pages, compared series by series.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Context;
use testkit::query::{LabelMap, MatrixSeries, QueryClient, milliseconds};

/// Series whose values cannot be the same: how long a scrape took.
const OWN_VALUES: [&str; 1] = ["scrape_duration_seconds"];
/// Labels that say numbers. Since version 3, Prometheus writes them with a decimal point, and so does Varve.
const NUMBER_LABELS: [&str; 2] = ["le", "quantile"];
/// A server may stamp a scrape as far ahead of its request.
const AHEAD_MS: i64 = 10;
/// Of so many pages, the last ones, it is also compared what a query shows right after them. Series that have ended do not.
const SHOWN_PAGES: usize = 12;

/// What a sample belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SamplePlace {
    /// The nth scrape.
    Page(usize),
    /// A time that stands on a page, in milliseconds.
    Time(i64),
}

/// The samples of a target by series.
type StoredSeries = BTreeMap<LabelMap, BTreeMap<SamplePlace, String>>;

/// One server, and when it asked a target.
#[derive(Debug)]
pub(super) struct Side<'a> {
    pub(super) client: &'a QueryClient,
    pub(super) asked_ms: Vec<i64>,
}

/// What came of comparing a target.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    pub(super) pages: usize,
    pub(super) samples: usize,
    pub(super) differences: Vec<Difference>,
}

/// What one server has, and the other has not.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    labels: LabelMap,
    place: SamplePlace,
    /// `None` for no sample.
    values: [Option<String>; 2],
    /// Whether it is about what a query shows after the page, rather than what is stored of it.
    is_shown: bool,
}

/// Compares what both have of the target that `selector` finds, from its first page to the last that both have had by
/// `until_ms`.
pub(super) fn compare(
    sides: &[Side<'_>; 2],
    selector: &str,
    until_ms: i64,
) -> anyhow::Result<Comparison> {
    let asked = |side: &Side<'_>| side.asked_ms.partition_point(|at_ms| *at_ms < until_ms);
    let pages = asked(&sides[0]).min(asked(&sides[1]));
    let last = pages.checked_sub(1).context("a server has not scraped")?;
    // What the last page says of an earlier time is older than that page.
    let first_asked_ms = sides[0].asked_ms[last].min(sides[1].asked_ms[last]);
    let mut stored = [StoredSeries::new(), StoredSeries::new()];
    let mut times_ms = [Vec::new(), Vec::new()];
    for ((side, stored), times_ms) in sides.iter().zip(&mut stored).zip(&mut times_ms) {
        let span_s = (until_ms - side.asked_ms[0]) / 1_000 + 60;
        let series = side.client.matrix(&format!("{selector}[{span_s}s]"), until_ms)?;
        *times_ms = scrape_times(&side.asked_ms[..pages], &series);
        *stored = by_place(series, times_ms, first_asked_ms);
    }
    let samples = stored[1].values().map(BTreeMap::len).sum();
    let mut differences = differences(&stored, false);
    for page in pages.saturating_sub(SHOWN_PAGES)..pages {
        let mut shown = [StoredSeries::new(), StoredSeries::new()];
        for ((side, shown), times_ms) in sides.iter().zip(&mut shown).zip(&times_ms) {
            let Some(at_ms) = times_ms[page] else { continue };
            for sample in side.client.vector(selector, at_ms)? {
                let value = BTreeMap::from([(SamplePlace::Page(page), sample.value.1)]);
                let labels =
                    plain_labels(sample.metric).filter(|labels| !is_timed(&stored, labels));
                shown.extend(labels.map(|labels| (labels, value)));
            }
        }
        differences.extend(self::differences(&shown, true));
    }
    Ok(Comparison { pages, samples, differences })
}

/// Whether a page says when the samples of a series were measured. One of the next page may be older than this scrape then,
/// and no marker ends the series.
fn is_timed(stored: &[StoredSeries; 2], labels: &LabelMap) -> bool {
    let last = |side: &StoredSeries| side.get(labels)?.keys().next_back().copied();
    stored.iter().any(|side| matches!(last(side), Some(SamplePlace::Time(_))))
}

/// The time that a server gave each of its scrapes: that of the last `up` before the target was asked for the next page.
fn scrape_times(asked_ms: &[i64], series: &[MatrixSeries]) -> Vec<Option<i64>> {
    let is_up = |series: &&MatrixSeries| series.metric.get("__name__").is_some_and(|it| it == "up");
    let ups = series.iter().find(is_up).map(|up| up.values.as_slice()).unwrap_or_default();
    let ups: Vec<i64> = ups.iter().map(|(at, _)| milliseconds(*at)).collect();
    let time = |(page, at_ms): (usize, &i64)| {
        let until = |at_ms: i64| ups.partition_point(|up_ms| *up_ms <= at_ms + AHEAD_MS);
        let before = page.checked_sub(1).map_or(0, |before| until(asked_ms[before]));
        ups[before..until(*at_ms)].last().copied()
    };
    asked_ms.iter().enumerate().map(time).collect()
}

/// Without the pages that are not compared.
fn by_place(
    series: Vec<MatrixSeries>,
    times_ms: &[Option<i64>],
    first_asked_ms: i64,
) -> StoredSeries {
    let pages = times_ms.iter().enumerate();
    let pages: BTreeMap<i64, usize> =
        pages.filter_map(|(page, at_ms)| at_ms.map(|at_ms| (at_ms, page))).collect();
    let mut stored = StoredSeries::new();
    for MatrixSeries { metric, values, .. } in series {
        let place = |at_ms: i64| match pages.get(&at_ms) {
            Some(page) => Some(SamplePlace::Page(*page)),
            None => (at_ms < first_asked_ms).then_some(SamplePlace::Time(at_ms)),
        };
        let placed = values
            .into_iter()
            .filter_map(|(at, value)| place(milliseconds(at)).map(|place| (place, value)));
        let placed: BTreeMap<_, _> = placed.collect();
        if let Some(labels) = plain_labels(metric).filter(|_| !placed.is_empty()) {
            stored.insert(labels, placed);
        }
    }
    stored
}

/// Labels by which series are the same in both. `None` for those that cannot be.
fn plain_labels(mut labels: LabelMap) -> Option<LabelMap> {
    for name in NUMBER_LABELS {
        if let Some(value) = labels.get_mut(name)
            && let Ok(number) = value.parse::<f64>()
        {
            *value = number.to_string();
        }
    }
    let name = labels.get("__name__").map(String::as_str).unwrap_or_default();
    (!OWN_VALUES.contains(&name)).then_some(labels)
}

/// For each series, the first sample that only one has, or that differs.
fn differences(stored: &[StoredSeries; 2], is_shown: bool) -> Vec<Difference> {
    let nothing = BTreeMap::new();
    let all: BTreeMap<&LabelMap, ()> =
        stored.iter().flat_map(BTreeMap::keys).map(|labels| (labels, ())).collect();
    let difference = |labels: &LabelMap| {
        let samples = stored.each_ref().map(|side| side.get(labels).unwrap_or(&nothing));
        let differs = |place: &&SamplePlace| samples[0].get(place) != samples[1].get(place);
        let place = samples.iter().flat_map(|side| side.keys()).filter(differs).min()?;
        let values = samples.map(|side| side.get(place).cloned());
        Some(Difference { labels: labels.clone(), place: *place, values, is_shown })
    };
    all.into_keys().filter_map(difference).collect()
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { labels, place, values, is_shown } = self;
        let [varve, prometheus] = values.each_ref().map(|it| it.as_deref().unwrap_or("nothing"));
        let verb = if *is_shown { "shows" } else { "has" };
        write!(f, "{labels:?} at {place:?}: Varve {verb} {varve}, Prometheus {prometheus}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(labels: &[(&str, &str)], values: &[(i64, &str)]) -> MatrixSeries {
        let labels = labels.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let values = values.iter().map(|(ms, value)| (*ms as f64 / 1e3, (*value).to_owned()));
        MatrixSeries { metric: labels.collect(), values: values.collect(), histograms: Vec::new() }
    }

    /// Both have asked every five seconds, the second 70 ms later.
    fn stored(series: [Vec<MatrixSeries>; 2]) -> [StoredSeries; 2] {
        let [one, other] = series;
        [(0, one), (70, other)].map(|(later_ms, series)| {
            let asked_ms = [5_003, 10_001, 15_002].map(|at_ms| at_ms + later_ms);
            let ups = [5_000, 10_000, 15_000, 20_000].map(|at_ms| (at_ms + later_ms, "1"));
            let times_ms = scrape_times(&asked_ms, &[self::series(&[("__name__", "up")], &ups)]);
            by_place(series, &times_ms, 15_002)
        })
    }

    #[test]
    fn samples_of_the_same_page_are_compared_whatever_their_times() {
        let one = vec![
            series(&[("__name__", "a"), ("le", "1.0")], &[(5_000, "1"), (10_000, "2")]),
            series(&[("__name__", "timed")], &[(7_000, "3")]),
            series(&[("__name__", "scrape_duration_seconds")], &[(5_000, "0.1")]),
        ];
        let other = vec![
            series(&[("__name__", "a"), ("le", "1")], &[(5_070, "1"), (10_070, "2")]),
            series(&[("__name__", "timed")], &[(7_000, "3")]),
        ];
        assert_eq!(differences(&stored([one, other]), false), []);
    }

    #[test]
    fn what_only_one_has_is_told_with_its_page() {
        let one = vec![series(&[("__name__", "a")], &[(5_000, "1"), (10_000, "2")])];
        let other = vec![
            series(&[("__name__", "a")], &[(5_070, "1"), (10_070, "3"), (15_070, "4")]),
            series(&[("__name__", "b")], &[(20_070, "1")]),
            series(&[("__name__", "c")], &[(15_070, "1")]),
        ];
        let differences = differences(&stored([one, other]), false);
        let told: Vec<String> = differences.iter().map(ToString::to_string).collect();
        assert_eq!(
            told,
            [
                r#"{"__name__": "a"} at Page(1): Varve has 2, Prometheus 3"#,
                r#"{"__name__": "c"} at Page(2): Varve has nothing, Prometheus 1"#,
            ]
        );
    }

    #[test]
    fn a_scrape_that_did_not_reach_its_target_belongs_to_no_page() {
        let ups = [(0, "1"), (5_000, "0"), (10_000, "1"), (15_000, "1")];
        let series = [series(&[("__name__", "up")], &ups)];
        assert_eq!(
            scrape_times(&[1, 10_001, 15_400], &series),
            [Some(0), Some(10_000), Some(15_000)]
        );
        assert_eq!(scrape_times(&[1, 2], &series), [Some(0), None]);
    }
}
