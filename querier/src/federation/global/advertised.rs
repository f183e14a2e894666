//! Separates a Thanos source from other stores by the external labels that it advertises, so that those keep their pushdown.
//!
//! The labels come from an earlier request, and a store can gain others at any time. So each response is checked against the
//! labels that were relied on. If a series contradicts them, the query runs again without advertised labels.

use std::collections::BTreeSet;

use model::{Labels, Matcher};
use sources::{SeriesScope, Source, SourceType};

/// A label with more values is not used, which bounds the comparisons for each selector.
const VALUES_MAX: usize = 1_000;

/// A label that all series of a source are said to have.
#[derive(Debug, Clone)]
pub(super) struct AdvertisedLabel {
    pub(super) name: String,
    values: BTreeSet<String>,
}

impl AdvertisedLabel {
    /// The labels that are in every label set of every endpoint. Empty until all endpoints have advertised some.
    pub(super) fn all(source: &Source) -> Vec<Self> {
        if source.kind != SourceType::ThanosStore {
            return vec![];
        }
        let mut sets: Vec<Labels> = vec![];
        for endpoint in source.endpoints().unwrap_or_default() {
            match endpoint.advertised() {
                Some(advertised) if !advertised.label_sets.is_empty() => {
                    sets.extend_from_slice(&advertised.label_sets);
                }
                // The gateway of an empty bucket.
                Some(advertised) if advertised.range.is_empty() => {}
                _ => return vec![],
            }
        }
        let Some(first) = sets.first() else { return vec![] };
        first.iter().filter_map(|(name, _)| Self::common(name, &sets)).collect()
    }

    fn common(name: &str, sets: &[Labels]) -> Option<Self> {
        let values = sets.iter().map(|set| set.get(name).map(str::to_owned));
        let values = values.collect::<Option<BTreeSet<String>>>()?;
        (values.len() <= VALUES_MAX).then(|| Self { name: name.to_owned(), values })
    }

    /// Whether no series of `scope` has any of its values.
    pub(super) fn contradicts(&self, scope: &SeriesScope) -> bool {
        self.values.iter().all(|value| scope.excludes(&[Matcher::equal(&self.name, value)]))
    }

    /// Whether `series` has one of its values.
    pub(super) fn matches(&self, series: &Labels) -> bool {
        series.get(&self.name).is_some_and(|value| self.values.contains(value))
    }
}
