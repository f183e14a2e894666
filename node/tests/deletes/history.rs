//! The samples that a cluster should have, and their comparison with what its nodes return.

use std::collections::BTreeMap;

use model::TimeRange;
use serde_json::{Value, json};
use testkit::api::get;
use testkit::query::{milliseconds, seconds};

pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

/// The values of the metric `visits`, by its label `user` and by time. Their sums are exact in any order.
pub(crate) type Samples = BTreeMap<(String, i64), f64>;

#[derive(Debug, Clone)]
pub(crate) struct History {
    /// The start of the current day.
    pub(crate) today_ms: i64,
    pub(crate) samples: Samples,
}

impl History {
    pub(crate) const fn days_ago(&self, days: i64) -> i64 {
        self.today_ms - days * DAY_MS
    }

    pub(crate) fn delete(&mut self, user: &str, range: TimeRange) {
        self.samples.retain(|(of, t), _| of != user || !range.contains(*t));
    }

    /// Compares each tier, through the result cache, and then the raw samples and the label values.
    pub(crate) fn assert_served(&self, url: &str, when: &str) {
        let end = seconds(self.days_ago(-1));
        for (days, step_ms) in [(400, DAY_MS), (100, HOUR_MS), (30, HOUR_MS / 4)] {
            let query = format!("sum by (user) (sum_over_time(visits[{step_ms}ms]))");
            let (start, step) = (seconds(self.days_ago(days) + step_ms), seconds(step_ms));
            let params = [("query", &*query), ("start", &*start), ("end", &*end), ("step", &*step)];
            let found = get(url, "/api/v1/query_range", &params);
            assert_same(&found, &self.sums(days, step_ms), &format!("{when}: {query}"));
        }
        let found = get(url, "/api/v1/query", &[("query", "visits[11d]"), ("time", &end)]);
        assert_same(&found, &self.sums(10, 1), &format!("{when}: raw samples"));
        let mut users: Vec<&String> = self.samples.keys().map(|(user, _)| user).collect();
        users.dedup();
        let found = get(url, "/api/v1/label/user/values", &[("start", "0"), ("end", &end)]);
        assert_eq!(found, json!(users), "{when}");
    }

    fn sums(&self, days: i64, step_ms: i64) -> Samples {
        let mut sums = Samples::new();
        for ((user, t), value) in self.samples.iter().filter(|((_, t), _)| *t > self.days_ago(days))
        {
            *sums.entry((user.clone(), t + (-t).rem_euclid(step_ms))).or_default() += value;
        }
        sums
    }
}

fn assert_same(matrix: &Value, expected: &Samples, what: &str) {
    let mut found = Samples::new();
    for series in matrix["result"].as_array().expect("it is a matrix") {
        let user = series["metric"]["user"].as_str().expect("it has the label");
        let values: Vec<(f64, String)> =
            serde_json::from_value(series["values"].clone()).expect("it has floats");
        for (time, value) in values {
            found.insert((user.to_owned(), milliseconds(time)), value.parse().expect("a number"));
        }
    }
    let pairs =
        found.keys().chain(expected.keys()).map(|key| (key, found.get(key), expected.get(key)));
    let differences: Vec<_> =
        pairs.filter(|(_, found, expected)| found != expected).take(9).collect();
    assert!(differences.is_empty(), "{what}; found and expected: {differences:?}");
}
