//! Imported series that have only rollups of a day which finer tiers still have.
//!
//! Queries expect a series in every tier whose [kept sets](archive::tables::days::TableDay::kept) it satisfies. So these
//! sets are narrowed by the label values of the imported series, as if those had expired there. An import is rejected if
//! that would also exclude a series that the tier has and retention keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::day_files::DayReader;
use archive::delta::DataFile;
use archive::raw::{DayBuffer, Floats};
use model::labels::METRIC_NAME;
use model::matcher::{quote_meta, satisfies, satisfies_any};
use model::{Failure, Labels, MatchOp, Matcher};
use parking_lot::Mutex;

use super::PieceMerge;
use super::day_tables::{DayTier, Rewritten};
use crate::error::rejected;
use crate::retention::KEPT_SETS_MAX;

/// A label with more bytes of values is not used, since the log repeats them for each file.
const VALUES_BYTES_MAX: usize = 32 << 10;

/// Sets that no stored series needs keep the tier open for later ones. They are few and short, since upkeep multiplies them.
const OPTIONAL_SETS_MAX: usize = 4;
const OPTIONAL_BYTES_MAX: usize = 1 << 10;

/// The label values of the series that finer tiers lack.
#[derive(Debug, Default)]
pub(super) struct AbsentSeries {
    count: u64,
    labels: BTreeMap<String, LabelValues>,
}

#[derive(Debug, Default)]
struct LabelValues {
    /// How many series have the label.
    series: u64,
    /// Incomplete if `bytes` exceeds [`VALUES_BYTES_MAX`].
    values: BTreeSet<String>,
    bytes: usize,
}

/// The new kept sets of one table.
struct Narrowing<'a> {
    absent: &'a AbsentSeries,
    old: &'a [Vec<Matcher>],
    /// No absent series satisfies any of these.
    exclusions: Vec<Matcher>,
    sets: Vec<Vec<Matcher>>,
    /// A stored series that cannot be kept.
    conflict: Option<Labels>,
}

impl LabelValues {
    fn insert(&mut self, value: &str) {
        if self.bytes <= VALUES_BYTES_MAX && !self.values.contains(value) {
            self.bytes += value.len() + 1;
            self.values.insert(value.to_owned());
        }
    }
}

impl AbsentSeries {
    pub(super) fn add(&mut self, labels: &Labels) {
        self.count += 1;
        for (name, value) in labels.iter() {
            let known = self.labels.entry(name.to_owned()).or_default();
            known.series += 1;
            known.insert(value);
        }
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.count += other.count;
        for (name, LabelValues { series, values, .. }) in other.labels {
            let known = self.labels.entry(name).or_default();
            known.series += series;
            for value in &values {
                known.insert(value);
            }
        }
    }

    /// For each label, what matches all other values. The metric name is first, since most queries select by it.
    fn exclusions(&self) -> Vec<Matcher> {
        let complete = self.labels.iter().filter(|(_, it)| it.bytes <= VALUES_BYTES_MAX);
        let matchers = complete.filter_map(|(name, known)| {
            let missing = (known.series < self.count).then(String::new);
            let values: Vec<_> =
                known.values.iter().map(|it| quote_meta(it)).chain(missing).collect();
            Matcher::new(name, MatchOp::NotRegex, &values.join("|")).ok()
        });
        let mut matchers: Vec<Matcher> = matchers.collect();
        matchers.sort_by_key(|it| (it.name() != METRIC_NAME, it.value().len()));
        matchers
    }
}

impl Narrowing<'_> {
    fn keep(&mut self, labels: &Labels) {
        if self.conflict.is_some() || satisfies_any(labels, &self.sets) {
            return;
        }
        let old = self.old.iter().find(|set| satisfies(labels, set));
        match old.zip(self.exclusion_for(labels)) {
            Some((old, exclusion)) if self.sets.len() < KEPT_SETS_MAX => {
                self.sets.push(with(old, exclusion));
            }
            _ => self.conflict = Some(labels.clone()),
        }
    }

    /// A matcher that `labels` satisfy, and no absent series does.
    fn exclusion_for(&self, labels: &Labels) -> Option<Matcher> {
        let matches = |it: &&Matcher| satisfies(labels, std::slice::from_ref(*it));
        self.exclusions.iter().find(matches).cloned().or_else(|| {
            let (name, _) =
                labels.iter().find(|(name, _)| !self.absent.labels.contains_key(*name))?;
            Matcher::new(name, MatchOp::NotEqual, "").ok()
        })
    }

    fn into_sets(mut self) -> Vec<Vec<Matcher>> {
        for exclusion in self.exclusions.iter().filter(|it| it.value().len() <= OPTIONAL_BYTES_MAX)
        {
            for set in self.old.iter().map(|old| with(old, exclusion.clone())) {
                if self.sets.len() < OPTIONAL_SETS_MAX && !self.sets.contains(&set) {
                    self.sets.push(set);
                }
            }
        }
        self.sets
    }
}

impl PieceMerge {
    /// Whether queries would expect a series in a tier that is finer than the piece.
    pub(super) fn is_expected_in_finer_tier(&self, labels: &Labels) -> bool {
        let tiers = self.numbers.tiers.iter().chain(&self.histograms.tiers);
        tiers.filter(|it| it.tier < self.manifest.tier).any(|it| it.is_written && it.covers(labels))
    }

    /// Excludes the absent series from the finer tiers. An import from a backup applies the sets of one kind of samples to
    /// both, so both exclude the same series.
    pub(super) async fn exclude_absent(
        &self,
        numbers: &mut Rewritten,
        histograms: &mut Rewritten,
    ) -> Result<(), Failure> {
        let mut absent = std::mem::take(&mut numbers.absent);
        absent.extend(std::mem::take(&mut histograms.absent));
        let all = vec![Vec::new()];
        for (tables, new) in [(&self.numbers, numbers), (&self.histograms, histograms)] {
            for (at, tier) in tables.tiers.iter().enumerate() {
                if absent.count > 0 && tier.tier < self.manifest.tier && tier.is_written {
                    let old = tier.kept().or_else(|| self.numbers.tiers[at].kept());
                    let sets = self.narrow(tier, &new.files[at], old.unwrap_or(&all), &absent);
                    let sets = Box::pin(sets).await?;
                    new.narrowed[at] = Some(sets);
                }
            }
        }
        Ok(())
    }

    /// Narrows `old` for a tier with these new files. Only labels are read, which are alike in all tables.
    async fn narrow(
        &self,
        tier: &DayTier,
        files: &[Arc<DataFile>],
        old: &[Vec<Matcher>],
        absent: &AbsentSeries,
    ) -> Result<Vec<Vec<Matcher>>, Failure> {
        let retention = self.retention.of_tenant(&self.name.tenant);
        let kept = retention.kept(tier.tier, self.name.day, self.newest);
        let exclusions = absent.exclusions();
        let narrowing =
            Mutex::new(Narrowing { absent, old, exclusions, sets: Vec::new(), conflict: None });
        let keep = |labels: &Labels| {
            if tier.covers(labels) && kept.has(labels) {
                narrowing.lock().keep(labels);
            }
            false
        };
        let mut reader =
            DayReader::<Floats>::new(&self.archive.store, tier.state.table.clone(), files);
        reader.next_of(&mut DayBuffer::default(), keep).await?;
        let narrowing = narrowing.into_inner();
        if let Some(labels) = &narrowing.conflict {
            return Err(rejected(&format!(
                "the source has {} only at {} resolution, and storing its series would downsample {labels} early, whose \
                 labels are too similar; import fewer series at a time with --match",
                self.name.day,
                self.manifest.tier.name()
            )));
        }
        Ok(narrowing.into_sets())
    }
}

fn with(set: &[Matcher], matcher: Matcher) -> Vec<Matcher> {
    let is_new = !set.contains(&matcher);
    set.iter().cloned().chain(is_new.then_some(matcher)).collect()
}
