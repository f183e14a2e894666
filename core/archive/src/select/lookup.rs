//! Looks up single samples, so that a write for an archived day is answered by what the archive has.
//!
//! A rollup does not store its timestamps. Where the samples of a series have expired, one between the first and the last of
//! its day cannot be distinguished from a repeated one, and could not be added to every tier.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use model::matcher::quote_meta;
use model::rollup::{HistogramRollup, RolledHistograms, RolledValues};
use model::{
    Day, Failure, Histogram, Labels, MatchOp, Matcher, Rollup, TenantId, Tier, TimestampMs,
};

use super::rolled::Stretch;
use super::samples::{ArchivedSamples, ReadCost};
use super::snapshot::ArchiveSnapshot;

/// Series whose samples of a day are in memory at a time.
const SERIES_AT_ONCE: usize = 64;

/// A sample that is looked up.
#[derive(Debug, Clone)]
pub struct SoughtSample {
    /// Its timestamp.
    pub t: TimestampMs,
    /// Its value.
    pub value: SoughtValue,
    /// Whether the raw samples of its series and day may expire before it is merged.
    pub is_expiring: bool,
    /// The result.
    pub presence: Presence,
}

/// The value of a [`SoughtSample`].
#[derive(Debug, Clone)]
pub enum SoughtValue {
    /// A float.
    Number(f64),
    /// A native histogram.
    Histogram(Arc<Histogram>),
}

/// What the archive has at the timestamp of a sample, from the least to the most serious.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// Nothing, so it can be added.
    Absent,
    /// The same value.
    Same,
    /// Another value.
    Different,
    /// A rollup that may or may not include it.
    Downsampled,
}

/// Samples of one day, by series.
pub type SoughtSeries = BTreeMap<Labels, Vec<SoughtSample>>;

/// The first and the last sample of a rollup, and how many it has.
struct Ends {
    samples: [(TimestampMs, SoughtValue); 2],
    count: u64,
}

impl ArchiveSnapshot {
    /// Sets the presence of samples that all belong to `day`.
    ///
    /// # Errors
    /// When a file or table cannot be read, or the day was set aside.
    #[chassis::boxed]
    pub async fn look_up(
        &self,
        tenant: &TenantId,
        day: Day,
        sought: &mut SoughtSeries,
    ) -> Result<(), Failure> {
        let range = day.range();
        let (matchers, mut cost) = (matchers_of(sought), ReadCost::default());
        let cover = [Stretch { tier: Tier::OneDay, range }];
        let rolled = self.select_rolled(tenant, &matchers, &cover).await?;
        let (series, places) = wanted(rolled.series(), sought);
        let (mut series, mut reader) = (series.into_iter(), rolled.reader(places));
        let mut rollups: BTreeMap<Labels, Vec<Ends>> = BTreeMap::new();
        loop {
            let mut page = reader.next(SERIES_AT_ONCE, &mut cost).await?;
            if page.series_left() == 0 {
                break;
            }
            for labels in series.by_ref().take(page.series_left()) {
                let mut numbers = RolledValues::default();
                let mut histograms = RolledHistograms::default();
                page.take(&mut numbers, &mut histograms);
                let ends = numbers.rollups.iter().map(Ends::of_numbers);
                let ends = ends.chain(histograms.rollups.iter().map(Ends::of_histograms));
                rollups.insert(labels, ends.collect());
            }
        }
        let raw = self.select(tenant, &matchers, range).await?;
        let (series, places) = wanted(raw.series(), sought);
        let (mut series, mut reader) = (series.into_iter(), raw.reader(places));
        loop {
            let page = reader.next(SERIES_AT_ONCE, &mut cost).await?;
            if page.is_empty() {
                break;
            }
            for (samples, labels) in page.iter().zip(series.by_ref()) {
                let rollups = rollups.remove(&labels).unwrap_or_default();
                compare(sought.get_mut(&labels), samples, &rollups);
            }
        }
        for (labels, rollups) in rollups {
            compare(sought.get_mut(&labels), &ArchivedSamples::default(), &rollups);
        }
        Ok(())
    }
}

/// Matchers that select all these series and few others: the values of each label that all of them have.
fn matchers_of(sought: &SoughtSeries) -> Vec<Matcher> {
    let Some(first) = sought.keys().next() else { return Vec::new() };
    let matcher = |name: &str| {
        let values: Option<BTreeSet<&str>> = sought.keys().map(|it| it.get(name)).collect();
        let values: Vec<String> = values?.into_iter().map(quote_meta).collect();
        Matcher::new(name, MatchOp::Regex, &values.join("|")).ok()
    };
    first.iter().filter_map(|(name, _)| matcher(name)).collect()
}

/// Those of the `selected` series that are sought, and their places.
fn wanted(selected: &[Labels], sought: &SoughtSeries) -> (Vec<Labels>, Vec<Range<usize>>) {
    let wanted = selected.iter().enumerate().filter(|(_, labels)| sought.contains_key(*labels));
    wanted.map(|(at, labels)| (labels.clone(), at..at + 1)).unzip()
}

/// Sets the presence of the samples of a series by its raw samples and its rollups of the day.
fn compare(sought: Option<&mut Vec<SoughtSample>>, raw: &ArchivedSamples, rollups: &[Ends]) {
    let ArchivedSamples { numbers, histograms } = raw;
    let value_at = |t: TimestampMs| {
        let number = numbers.timestamps_ms.binary_search(&t).ok();
        let number = number.map(|at| SoughtValue::Number(numbers.values[at]));
        number.or_else(|| {
            let at = histograms.timestamps_ms.binary_search(&t).ok()?;
            Some(SoughtValue::Histogram(Arc::clone(&histograms.values[at])))
        })
    };
    let count = (numbers.values.len() + histograms.values.len()) as u64;
    let rollups = || rollups.iter().filter(|ends| ends.count > 0);
    let ends = || rollups().flat_map(|ends| &ends.samples);
    let has_all = count >= rollups().map(|ends| ends.count).sum::<u64>()
        && ends().all(|(t, _)| value_at(*t).is_some());
    for sample in sought.into_iter().flatten() {
        let t = sample.t;
        let of_end = || ends().find(|(end_ms, _)| *end_ms == t).map(|(_, value)| value.clone());
        let is_inside = rollups().any(|ends| (ends.samples[0].0..=ends.samples[1].0).contains(&t));
        sample.presence = match value_at(t).or_else(of_end) {
            Some(value) if value.is_same(&sample.value) => Presence::Same,
            Some(_) => Presence::Different,
            None if is_inside && (sample.is_expiring || !has_all) => Presence::Downsampled,
            None => Presence::Absent,
        };
    }
}

impl SoughtValue {
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Number(own), Self::Number(other)) => own.to_bits() == other.to_bits(),
            (Self::Histogram(own), Self::Histogram(other)) => own.same_bits(other),
            _ => false,
        }
    }
}

impl Ends {
    fn of_numbers(of: &Rollup) -> Self {
        let samples = [(of.first_ms, of.first), (of.last_ms, of.last)];
        Self { samples: samples.map(|(t, value)| (t, SoughtValue::Number(value))), count: of.count }
    }

    fn of_histograms(of: &HistogramRollup) -> Self {
        let samples = [(of.first_ms, &of.first), (of.last_ms, &of.last)];
        let samples = samples.map(|(t, value)| (t, SoughtValue::Histogram(Arc::clone(value))));
        Self { samples, count: of.count }
    }
}

#[cfg(test)]
mod tests {
    use super::Presence::{Absent, Different, Downsampled, Same};
    use super::*;

    fn sought(t: TimestampMs, value: f64, is_expiring: bool) -> SoughtSample {
        SoughtSample { t, value: SoughtValue::Number(value), is_expiring, presence: Absent }
    }

    #[test]
    fn a_sample_inside_a_rollup_can_be_added_only_while_all_of_its_samples_are_kept() {
        let all = [10, 20, 30];
        let rollups = [Ends::of_numbers(&Rollup::of_samples(&all, &[1.0; 3]))];
        for (kept, sample, expected) in [
            (&all[..], sought(20, 1.0, false), Same),
            (&all, sought(20, 2.0, false), Different),
            (&all, sought(15, 1.0, false), Absent),
            (&all, sought(15, 1.0, true), Downsampled),
            (&[10, 30], sought(15, 1.0, false), Downsampled),
            (&[], sought(20, 1.0, false), Downsampled),
            (&[], sought(30, 1.0, false), Same),
            (&[], sought(10, 2.0, false), Different),
            (&[], sought(31, 1.0, true), Absent),
        ] {
            let mut raw = ArchivedSamples::default();
            raw.numbers.timestamps_ms = kept.to_vec();
            raw.numbers.values = vec![1.0; kept.len()];
            let mut samples = vec![sample];
            compare(Some(&mut samples), &raw, &rollups);
            assert_eq!(samples[0].presence, expected, "{kept:?} {samples:?}");
        }
    }

    #[test]
    fn matchers_select_the_sought_series_whatever_their_values() {
        let odd = Labels::from_pairs([("__name__", "up"), ("a", "1"), ("path", "a.(b|\\$\n[é")]);
        let plain = Labels::from_pairs([("__name__", "up"), ("path", "/")]);
        let other = Labels::from_pairs([("__name__", "up"), ("path", "b")]);
        let matchers = matchers_of(&[(odd.clone(), vec![]), (plain.clone(), vec![])].into());
        let is_selected = |labels: Labels| {
            matchers.iter().all(|it| it.matches(labels.get(it.name()).unwrap_or_default()))
        };
        assert_eq!([odd, plain, other].map(is_selected), [true, true, false]);
    }
}
