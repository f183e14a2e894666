//! Which labels have a column of their own, and in which order series stand in the files.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::sync::Arc;

use model::Labels;
use model::labels::{METRIC_NAME, RawLabel};

use crate::delta::is_column_name;

/// The most label columns of a table. Readers pay for each one, in every file, whether they ask for it or not.
pub const LABEL_COLUMNS_MAX: usize = 128;

/// Longer label names get no column, because a column's name is repeated in every file and stays in the table forever.
const COLUMN_NAME_BYTES_MAX: usize = 1_024;

/// The column of the labels that have none of their own.
pub(super) const LABELS_REST: &str = "labels_rest";

/// Series of a metric are sorted by these first: queries name them most.
const SORT_LABELS: [&str; 3] = ["cluster", "namespace", "job"];

/// Columns of ours, in this table, its siblings, or the views that people make of them. A label of such a name stands
/// in [`LABELS_REST`]. Readers that tell no `Job` from `job` tell no `Time` from `time` either.
const OUR_COLUMNS: &[&str] = &[
    // All tables.
    "day",
    "month",
    "series",
    LABELS_REST,
    // Samples.
    "start",
    "step_ms",
    "n",
    "times",
    "stale",
    "starts",
    "ints",
    "mul",
    "div",
    "floats",
    "time",
    "value",
    // Native histograms.
    "schema",
    "zero_threshold",
    "bounds",
    "positive_spans",
    "negative_spans",
    "hints",
    "sums",
    "counts",
    "zeros",
    "buckets",
    "float_counts",
    "float_zeros",
    "float_buckets",
    // Windows.
    "count",
    "first",
    "last",
    "first_age_ms",
    "last_age_ms",
    "sum",
    "min",
    "max",
    "corr",
    "resets",
    "changes",
    "variance",
    "sketch",
];

/// The labels with a column of their own, by name; the same ones in all tables of a tenant. They grow in number and
/// never lose one, since older files have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelColumns(Vec<Arc<str>>);

impl Default for LabelColumns {
    /// The metric name alone.
    fn default() -> Self {
        Self(vec![Arc::from(METRIC_NAME)])
    }
}

impl LabelColumns {
    /// Those that a table has, by the names of all its columns.
    pub fn of_table<'a>(columns: impl IntoIterator<Item = &'a str>) -> Self {
        let labels = columns.into_iter().filter(|column| Self::is_label(column));
        let mut names: Vec<Arc<str>> = labels.map(Arc::from).collect();
        names.sort_unstable();
        Self(names)
    }

    /// Adds those that most series have, as long as there are fewer than [`LABEL_COLUMNS_MAX`]. Names that would be
    /// taken for another column stay without one.
    pub fn grow<'a>(&mut self, series_by_name: impl IntoIterator<Item = (&'a str, u64)>) {
        let mut taken: HashSet<String> = self.0.iter().map(|name| name.to_lowercase()).collect();
        taken.extend(OUR_COLUMNS.iter().map(|name| (*name).to_owned()));
        let mut wanted: Vec<_> = series_by_name.into_iter().collect();
        wanted
            .sort_unstable_by(|(a, a_series), (b, b_series)| b_series.cmp(a_series).then(a.cmp(b)));
        for (name, _) in wanted {
            if self.0.len() >= LABEL_COLUMNS_MAX {
                break;
            }
            if name.len() <= COLUMN_NAME_BYTES_MAX
                && is_column_name(name)
                && taken.insert(name.to_lowercase())
            {
                self.0.push(Arc::from(name));
            }
        }
        self.0.sort_unstable();
    }

    /// Names, ascending.
    #[must_use]
    pub fn names(&self) -> &[Arc<str>] {
        &self.0
    }

    /// Whether `column` of a table holds a label.
    pub(super) fn is_label(column: &str) -> bool {
        !OUR_COLUMNS.contains(&column)
    }
}

/// The order of series in files: by metric, then by the labels that queries name most, then by all of them.
#[must_use]
pub fn compare_series(a: &Labels, b: &Labels) -> Ordering {
    // Adjacent series usually differ in none of these, which one pass over each shows.
    let is_sort_label = |label: &RawLabel<'_>| {
        label.name == METRIC_NAME.as_bytes()
            || SORT_LABELS.iter().any(|name| label.name == name.as_bytes())
    };
    let [of_a, of_b] =
        [a, b].map(|labels| labels.raw().filter(is_sort_label).map(|label| label.encoded));
    if of_a.eq(of_b) {
        return a.cmp(b);
    }
    let by = |name: &str| a.get(name).cmp(&b.get(name));
    SORT_LABELS.iter().fold(by(METRIC_NAME), |order, name| order.then_with(|| by(name)))
}

/// A key with the order of [`compare_series`], for sorting many series: it searches the labels only once.
#[must_use]
pub fn sort_key(labels: &Labels) -> impl Ord {
    (labels.get(METRIC_NAME), SORT_LABELS.map(|name| labels.get(name)), labels)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raw::{Floats, schema};

    #[test]
    fn the_labels_of_most_series_get_columns_unless_their_names_are_taken() {
        let mut columns = LabelColumns::default();
        columns.grow([
            ("pod", 5),
            ("job", 9),
            ("Job", 8),
            ("le", 1),
            ("time", 9),
            ("Value", 9),
            ("Series", 9),
            ("a b", 9),
            ("", 9),
            ("größe", 2),
            ("GRÖSSE", 1),
            ("GRÖßE", 1),
        ]);
        let names: Vec<&str> = columns.names().iter().map(|name| &**name).collect();
        assert_eq!(names, ["GRÖSSE", "__name__", "größe", "job", "le", "pod"]);
    }

    #[test]
    fn a_table_keeps_its_columns_and_takes_no_more_than_the_most() {
        let mut columns = LabelColumns::default();
        columns.grow([("old", 1), (&*"x".repeat(COLUMN_NAME_BYTES_MAX + 1), 1)]);
        let names: Vec<String> = (0..3_000).map(|i| format!("label_{i:04}")).collect();
        columns.grow(names.iter().map(|name| (name.as_str(), 2)));
        assert_eq!(columns.names().len(), LABEL_COLUMNS_MAX);
        assert_eq!(&*columns.names()[LABEL_COLUMNS_MAX - 1], "old");
        assert_eq!(&*columns.names()[LABEL_COLUMNS_MAX - 2], "label_0125");
        let full = columns.clone();
        let schema = schema::<Floats>(&columns);
        let table = schema.fields().iter().map(|field| field.name().as_str());
        assert_eq!(LabelColumns::of_table(table), full);
        columns.grow([("new", 9)]);
        assert_eq!(columns, full);
    }

    #[test]
    fn series_are_sorted_by_metric_then_by_the_labels_that_queries_name() {
        let labels = |pairs: &[(&str, &str)]| Labels::from_pairs(pairs.iter().copied());
        let sorted = [
            labels(&[("a", "9")]),
            labels(&[("__name__", "m"), ("instance", "9")]),
            labels(&[("__name__", "m"), ("instance", "9"), ("job", "a")]),
            labels(&[("__name__", "m"), ("instance", "1"), ("job", "b")]),
            labels(&[("__name__", "m"), ("instance", "2"), ("job", "b")]),
            labels(&[("__name__", "m"), ("instance", "0"), ("job", "a"), ("namespace", "x")]),
            labels(&[("__name__", "m"), ("cluster", "eu"), ("instance", "0")]),
            labels(&[("__name__", "n")]),
        ];
        assert!(sorted.is_sorted_by(|a, b| compare_series(a, b).is_lt()));
    }
}
