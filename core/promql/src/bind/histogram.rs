//! Which series are the buckets of which classic histogram, and what results are called.
//!
//! Only its samples tell whether a series has native histograms. So every series is taken for one
//! that may, beside the classic histograms:
//!
//! ```text
//!  number of a result = variant · (classic + series) + classic histogram | classic + series
//! ```

use model::Labels;
use model::labels::NameFilter;

use super::{KeyIndex, dropped_labels};
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{NameRemoval, Roster, SharedRoster, labels_bytes};

/// The label with a bucket's upper bound.
const BUCKET_LABEL: &str = "le";

/// Histograms and their buckets.
#[derive(Debug)]
pub(crate) struct BucketMap {
    /// Labels of the results.
    pub(crate) roster: SharedRoster,
    /// Of each classic histogram the series of its buckets, by ascending upper bound.
    pub(crate) buckets: Vec<Vec<Bucket>>,
    /// The classic histogram of each series; `None` when its `le` is no number.
    pub(crate) of: Vec<Option<u32>>,
    /// Series whose labels are all those of a classic histogram, with that; ascending.
    twins: Vec<Twin>,
    /// The same by classic histogram.
    twin_series: Vec<Option<u32>>,
    /// The series.
    pub(crate) series: SharedRoster,
    removal: NameRemoval,
}

/// One bucket.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Bucket {
    /// Values up to and including this are counted.
    pub(crate) upper_bound: f64,
    /// The series with the counts.
    pub(crate) series: u32,
}

/// The same series as a classic and perhaps as a native histogram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Twin {
    pub(crate) series: u32,
    pub(crate) classic: u32,
}

impl BucketMap {
    /// Finds the histograms in `roster`. Metrics of different names are different histograms,
    /// even though the result loses the name. There is a result for each of `variants`, with
    /// that label more, or one when there is none.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn bind(
        roster: &SharedRoster,
        removal: NameRemoval,
        variants: &[(String, String)],
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let (mut index, mut without_bound) =
            (KeyIndex::default(), NameFilter::except([BUCKET_LABEL]));
        let mut buckets: Vec<Vec<Bucket>> = vec![];
        let mut of = Vec::with_capacity(roster.len());
        for (series, labels) in (0..).zip(&roster.series) {
            meter.series(labels_bytes(labels) + size_of::<Bucket>() + size_of::<Twin>())?;
            let Some(upper_bound) = labels.get(BUCKET_LABEL).and_then(parse_bound) else {
                of.push(None);
                continue;
            };
            let histogram = index.get_or_insert(without_bound.select(labels), meter)?;
            if histogram as usize == buckets.len() {
                buckets.push(vec![]);
            }
            buckets[histogram as usize].push(Bucket { upper_bound, series });
            of.push(Some(histogram));
        }
        for buckets in &mut buckets {
            buckets.sort_by(|a, b| a.upper_bound.total_cmp(&b.upper_bound));
        }
        let twin = |(series, labels): (u32, &Labels)| {
            index.get(labels).map(|classic| Twin { series, classic })
        };
        let twins: Vec<Twin> = (0..).zip(&roster.series).filter_map(twin).collect();
        let mut twin_series = vec![None; buckets.len()];
        for twin in &twins {
            twin_series[twin.classic as usize].get_or_insert(twin.series);
        }
        let classic = index.into_keys();
        let dropped = dropped_labels(removal == NameRemoval::Immediate);
        let mut kept = NameFilter::except(dropped.iter().copied());
        let plain = classic.iter().chain(&roster.series).map(|it| kept.select(it).to_labels());
        let plain: Vec<Labels> = plain.collect();
        let roster_of_results = results(plain, removal, variants, meter)?;
        let series = SharedRoster::clone(roster);
        Ok(Self { roster: roster_of_results, buckets, of, twins, twin_series, series, removal })
    }

    /// The series that is a classic histogram's twin.
    pub(crate) fn twin_of_classic(&self, classic: u32) -> Option<u32> {
        self.twin_series[classic as usize]
    }

    /// The classic histogram that is a series' twin.
    pub(crate) fn twin_of_series(&self, series: u32) -> Option<u32> {
        let place = self.twins.binary_search_by_key(&series, |twin| twin.series).ok()?;
        Some(self.twins[place].classic)
    }

    /// The metric's name for annotations; empty if the name has been removed by now, as in Prometheus.
    pub(crate) fn metric(&self, series: u32) -> &str {
        match self.removal {
            NameRemoval::Immediate => "",
            NameRemoval::Delayed => self.series.series[series as usize].metric_name(),
        }
    }

    /// What stands where a series has its bound.
    pub(crate) fn bound(&self, series: u32) -> &str {
        self.series.series[series as usize].get(BUCKET_LABEL).unwrap_or_default()
    }

    /// The number of results of one variant.
    pub(crate) fn results(&self) -> usize {
        self.buckets.len() + self.of.len()
    }
}

fn results(
    plain: Vec<Labels>,
    removal: NameRemoval,
    variants: &[(String, String)],
    meter: &mut Meter<'_>,
) -> Result<SharedRoster, OpError> {
    let mut buffer = vec![];
    let series: Vec<Labels> = if variants.is_empty() {
        plain
    } else {
        let all = variants.iter().flat_map(|it| plain.iter().map(move |labels| (it, labels)));
        let named = all.map(|((name, value), labels)| {
            let labels = labels.with(name, value, &mut buffer);
            meter.series(labels_bytes(&labels))?;
            Ok(labels)
        });
        named.collect::<Result<_, OpError>>()?
    };
    let leaving = match removal {
        NameRemoval::Immediate => vec![],
        NameRemoval::Delayed => vec![true; series.len()],
    };
    Ok(SharedRoster::new(Roster { series, leaving }))
}

/// Reads a bound as Go's `strconv.ParseFloat` does, which refuses numbers beyond the largest
/// float where Rust returns infinity.
fn parse_bound(text: &str) -> Option<f64> {
    let bound: f64 = text.parse().ok()?;
    let says_infinite = || text.contains(['i', 'I']);
    (bound.is_finite() || bound.is_nan() || says_infinite()).then_some(bound)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ledger;

    fn bind(
        series: &SharedRoster,
        removal: NameRemoval,
        variants: &[(String, String)],
    ) -> BucketMap {
        BucketMap::bind(series, removal, variants, &mut Meter::new(&Ledger::default())).unwrap()
    }

    fn labels(name: &str, le: &str) -> Labels {
        Labels::from_pairs([("__name__", name), ("le", le), ("a", "1")])
    }

    #[test]
    fn buckets_are_sorted_and_bad_bounds_left_out() {
        let series = Roster::shared(vec![
            labels("h", "+Inf"),
            labels("h", "0.5"),
            labels("h", "x"),
            labels("i", "1"),
            labels("h", "1e999"),
            Labels::from_pairs([("__name__", "h"), ("a", "1")]),
        ]);
        let map = bind(&series, NameRemoval::Immediate, &[]);
        assert_eq!(map.of, [Some(0), Some(0), None, Some(1), None, None]);
        let bounds: Vec<(f64, u32)> =
            map.buckets[0].iter().map(|b| (b.upper_bound, b.series)).collect();
        assert_eq!(bounds, [(0.5, 1), (f64::INFINITY, 0)]);
        assert_eq!(map.roster.series[0].to_string(), r#"{a="1"}"#);
        assert_eq!(map.roster.series[0], map.roster.series[1]);
        assert_eq!(map.roster.series[2 + 3].to_string(), r#"{a="1", le="1"}"#);
        assert_eq!((map.twin_of_classic(0), map.twin_of_classic(1)), (Some(5), None));
        assert_eq!((map.twin_of_series(5), map.twin_of_series(0)), (Some(0), None));
        assert_eq!([map.metric(2), map.bound(2)], ["", "x"]);
    }

    #[test]
    fn variants_have_a_label_more() {
        let variants = ["0.5", "0.9"].map(|phi| ("q".to_owned(), phi.to_owned()));
        let series = Roster::shared(vec![labels("h", "+Inf")]);
        let map = bind(&series, NameRemoval::Delayed, &variants);
        let names: Vec<String> = map.roster.series.iter().map(ToString::to_string).collect();
        assert_eq!(
            names,
            [
                r#"{__name__="h", a="1", q="0.5"}"#,
                r#"{__name__="h", a="1", le="+Inf", q="0.5"}"#,
                r#"{__name__="h", a="1", q="0.9"}"#,
                r#"{__name__="h", a="1", le="+Inf", q="0.9"}"#,
            ]
        );
        assert!(map.roster.is_leaving(3));
        assert_eq!(map.metric(0), "h");
    }
}
