//! The cases of Prometheus' compliance suite for senders of remote write, one to one and by their names there: each
//! has a page that a target exposes, and a condition on what a storage gets of it. One node scrapes all of them.
//!
//! The suite's other 38 cases are about answers, and stand in `ingester/forward/src/tests/answers.rs`.

mod families;
mod samples;
mod whole;

use std::collections::HashMap;
use std::sync::Arc;

use super::receiver::{Received, SentExemplar, SentSeries};

/// Group and name, a page, and whether the sender did right.
///
/// In a page, `LONG` stands for a text of 10,000 letters, `NOW` for the present in seconds, and a line like
/// `*3 a{i="%"} %` for three with 0, 1 and 2. A page that ends as one of OpenMetrics is one.
pub(crate) type Case = (&'static str, &'static str, fn(&Sent<'_>) -> bool);

/// What has come of one target.
#[derive(Debug, Default)]
pub(crate) struct Sent<'a> {
    /// Requests that have anything of it.
    requests: Vec<&'a Received>,
    /// Its series, each as often as it came.
    series: Vec<&'a SentSeries>,
    now_ms: i64,
}

const STALE_NAN: u64 = 0x7ff0_0000_0000_0002;

/// All cases.
pub(crate) fn cases() -> impl Iterator<Item = Case> {
    samples::CASES.into_iter().chain(families::CASES).chain(whole::CASES)
}

/// A page as it is served.
pub(crate) fn expand(page: &str, now_ms: i64) -> String {
    let page = page.replace("LONG", &"x".repeat(10_000));
    let page = page.replace("NOW", &(now_ms / 1_000).to_string());
    let lines =
        page.lines().map(|line| match line.strip_prefix('*').and_then(|it| it.split_once(' ')) {
            Some((times, line)) => {
                let times: usize = times.parse().expect("a number stands behind the star");
                (0..times).map(|i| line.replace('%', &i.to_string()) + "\n").collect()
            }
            None => format!("{line}\n"),
        });
    lines.collect()
}

/// The cases that do not hold by what has come until `now_ms`.
pub(crate) fn failed(requests: &[Arc<Received>], now_ms: i64) -> Vec<&'static str> {
    let mut sent = HashMap::<&str, Sent<'_>>::new();
    for request in requests {
        for series in &request.series {
            let own = sent.entry(series.label("job")).or_default();
            if own.requests.last().is_none_or(|last| !std::ptr::eq(*last, &**request)) {
                own.requests.push(request);
            }
            own.series.push(series);
            own.now_ms = now_ms;
        }
    }
    let holds = |(name, _, holds): &Case| sent.get(name).is_some_and(holds);
    cases().filter(|case| !holds(case)).map(|(name, ..)| name).collect()
}

impl Sent<'_> {
    /// The last time that a series came.
    fn one(&self, name: &str) -> Option<&SentSeries> {
        self.series.iter().rev().find(|it| it.label("__name__") == name).copied()
    }

    /// The same of several with the name.
    fn with(&self, name: &str, label: &str, value: &str) -> Option<&SentSeries> {
        let is_it = |it: &&&SentSeries| it.label("__name__") == name && it.label(label) == value;
        self.series.iter().rev().find(is_it).copied()
    }

    /// The last value of a series; none of the cases has this one.
    fn value(&self, name: &str) -> f64 {
        self.one(name).and_then(|it| it.samples.first()).map_or(-1.0, |sample| sample.value)
    }

    fn is(&self, name: &str, value: f64) -> bool {
        self.value(name).to_bits() == value.to_bits()
    }

    /// The timestamps of a series, as they came.
    fn times(&self, name: &str) -> Vec<i64> {
        let own = self.series.iter().filter(|it| it.label("__name__") == name);
        own.flat_map(|it| &it.samples).map(|sample| sample.timestamp).collect()
    }

    /// The native histogram that is made of classic buckets.
    fn histogram(&self, name: &str) -> Option<&proto::remote_write_v2::Histogram> {
        let mut own = self.series.iter().rev().filter(|it| it.label("__name__") == name);
        own.find_map(|it| it.histograms.first())
    }

    fn exemplar(&self, name: &str) -> Option<&SentExemplar> {
        let mut own = self.series.iter().rev().filter(|it| it.label("__name__") == name);
        own.find_map(|it| it.exemplars.first())
    }

    /// Whether a series comes with this kind, help and unit.
    fn is_described(&self, name: &str, kind: i32, help: &str, unit: &str) -> bool {
        let metadata = self.one(name).and_then(|it| it.metadata.as_ref());
        metadata.is_some_and(|it| (it.0, &*it.1, &*it.2) == (kind, help, unit))
    }

    fn all_requests(&self, holds: impl Fn(&Received) -> bool) -> bool {
        self.requests.iter().all(|request| holds(request))
    }

    fn all_series(&self, holds: impl Fn(&SentSeries) -> bool) -> bool {
        self.series.iter().all(|series| holds(series))
    }

    fn all_names(&self, holds: impl Fn(&str) -> bool) -> bool {
        self.all_series(|it| it.labels.iter().all(|(name, _)| holds(name)))
    }

    fn all_exemplars(&self, holds: impl Fn(&SentExemplar) -> bool) -> bool {
        let mut exemplars = self.series.iter().flat_map(|it| &it.exemplars).peekable();
        exemplars.peek().is_some() && exemplars.all(holds)
    }

    /// Whether the timestamps of all samples and histograms are so.
    fn all_times(&self, holds: impl Fn(i64) -> bool) -> bool {
        self.all_series(|it| {
            let of_histograms = it.histograms.iter().map(|histogram| histogram.timestamp);
            it.samples.iter().map(|sample| sample.timestamp).chain(of_histograms).all(&holds)
        })
    }
}

/// Whether a name has only ASCII letters, digits, underscores and `more`.
fn is_name(name: &str, more: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || more.contains(c);
    name.chars().all(is_allowed) && !name.starts_with(|c: char| c.is_ascii_digit())
}

fn is_ascending<T: PartialOrd>(items: &[T]) -> bool {
    items.is_sorted_by(|one, next| one < next)
}
