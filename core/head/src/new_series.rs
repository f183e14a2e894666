//! New series: from the labels of a frame to refs.

use std::collections::{BTreeMap, BTreeSet};

use model::append::RejectReason;
use model::frame::FrameView;
use model::labels::{LabelsIter, METRIC_NAME};
use model::storage::StorageError;
use model::{SeriesKey, SeriesRef, TenantId};

use crate::deletes::DeletedInFrame;
use crate::index::{PairId, TenantNumber};
use crate::pages::REF_LIMIT;
use crate::state::{State, StoreView};

/// What stands for a series whose labels cannot be read; no ref is as large.
pub(crate) const NO_SERIES: SeriesRef = SeriesRef(REF_LIMIT);

/// What stands for a series that came after all refs were given out.
const NO_REF: SeriesRef = SeriesRef(REF_LIMIT + 1);

/// How many series a tenant may have in one partition. `None` is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SeriesLimits {
    /// In all.
    pub of_tenant: Option<u32>,
    /// Of each metric.
    pub of_metric: Option<u32>,
}

/// Why a new series does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReachedLimit {
    /// The tenant has as many as it may have.
    Tenant,
    /// Its metric has.
    Metric,
}

/// The pairs of the series before: neighbours in a frame share most of their labels, which then
/// need no lookup.
#[derive(Debug, Default)]
struct PreviousSeries<'a> {
    labels: Vec<(&'a str, &'a str, PairId)>,
}

impl State {
    /// Refs of a frame's new series, in its order. A series that exists already, because a sender
    /// tried again or two senders met, keeps its ref. So does one that was evicted.
    ///
    /// # Errors
    /// When an evicted page cannot be read that may have one of them.
    pub(crate) fn resolve(
        &mut self,
        tenant: &TenantId,
        tenant_number: TenantNumber,
        frame: &FrameView<'_>,
        deleted: &DeletedInFrame,
        store: &StoreView<'_>,
    ) -> Result<Vec<SeriesRef>, StorageError> {
        let mut neighbour = PreviousSeries::default();
        let (mut pairs, mut reused) = (Vec::new(), Vec::new());
        let mut refs = Vec::with_capacity(frame.new_series());
        for (position, encoded) in (0..).zip(frame.series()) {
            let (Ok(labels), false) = (LabelsIter::checked(encoded), deleted.omits(position))
            else {
                refs.push(NO_SERIES);
                continue;
            };
            let fingerprint = SeriesKey::of_encoded(tenant, encoded).fingerprint();
            if let Some(known) = self.find(tenant_number, fingerprint, &labels) {
                refs.push(known);
                continue;
            }
            pairs.clear();
            self.pairs_of(tenant_number, labels, &mut neighbour, &mut pairs);
            let returning = self.load_returning(fingerprint, &pairs, store)?;
            let create = || self.create(fingerprint, &pairs, &mut reused);
            refs.push(returning.map_or_else(create, SeriesRef));
        }
        reused.sort_unstable();
        self.index.load(&reused);
        Ok(refs)
    }

    /// The number of series that a tenant may add under `series_max`; any number while that is not known. The idle ones
    /// are counted only if it wants more than it has room for without them.
    fn room(&self, tenant: &TenantId, series_max: u32, wanted: usize) -> usize {
        let room = |count: u32| series_max.saturating_sub(count) as usize;
        let number = self.index.find_tenant(tenant.as_str());
        let root = number.and_then(|number| self.index.root(number));
        let in_memory = root.map_or(0, |root| self.index.postings(root).len());
        if wanted <= room(in_memory) {
            return room(in_memory);
        }
        self.counted_series(tenant).map_or(usize::MAX, room)
    }

    /// The series of a tenant that take room: not those that are idle, evicted, or only here for their exemplars. `None` while
    /// some belong to another partition, because they are not told apart before they are forgotten.
    pub(crate) fn counted_series(&self, tenant: &TenantId) -> Option<u32> {
        if self.ownership.foreign_from_page.is_some() {
            return None;
        }
        let Some(number) = self.index.find_tenant(tenant.as_str()) else { return Some(0) };
        let Some(root) = self.index.root(number) else { return Some(0) };
        let without_samples = self.without_samples.get(&number).copied().unwrap_or_default();
        let ended = self.idle_series(root).max(without_samples);
        Some(self.index.postings(root).len().saturating_sub(ended))
    }

    /// Which limit keeps each of a frame's new series out, in the frame's order; `None` when all fit. What is there
    /// already takes no room.
    pub(crate) fn reached_limits(
        &self,
        tenant: &TenantId,
        frame: &FrameView<'_>,
        limits: SeriesLimits,
    ) -> Option<Vec<Option<ReachedLimit>>> {
        let room = limits
            .of_tenant
            .map_or(usize::MAX, |series_max| self.room(tenant, series_max, frame.new_series()));
        // As with a tenant's series, nobody knows how many are the partition's own before the others are forgotten.
        let of_metric = limits.of_metric.filter(|_| self.ownership.foreign_from_page.is_none());
        if frame.new_series() <= room && of_metric.is_none() {
            return None;
        }
        let tenant_number = self.index.find_tenant(tenant.as_str());
        let (mut room, mut metrics) = (room, BTreeMap::new());
        let reached = self.excess(tenant, frame, |encoded| {
            if room == 0 {
                return Some(ReachedLimit::Tenant);
            }
            if let Some(series_max) = of_metric {
                let metric = metric_of(encoded);
                let left = metrics.entry(metric).or_insert_with(|| {
                    series_max.saturating_sub(self.metric_series(tenant_number, metric))
                });
                if *left == 0 {
                    return Some(ReachedLimit::Metric);
                }
                *left -= 1;
            }
            room -= 1;
            None
        });
        reached.iter().any(Option::is_some).then_some(reached)
    }

    /// Which of a frame's new series are there already, in the frame's order; `None` when all are.
    pub(crate) fn knows(&self, tenant: &TenantId, frame: &FrameView<'_>) -> Option<Vec<bool>> {
        let unknown = self.excess(tenant, frame, |_| Some(()));
        let known: Vec<bool> = unknown.iter().map(Option::is_none).collect();
        known.contains(&false).then_some(known)
    }

    /// Asks `refuse` about each of a frame's new series that is not there, once if it comes twice and is taken.
    fn excess<'f, T>(
        &self,
        tenant: &TenantId,
        frame: &FrameView<'f>,
        mut refuse: impl FnMut(&'f [u8]) -> Option<T>,
    ) -> Vec<Option<T>> {
        let number = self.index.find_tenant(tenant.as_str());
        let mut taken = BTreeSet::new();
        let each = frame.series().map(|encoded| {
            let key = SeriesKey::of_encoded(tenant, encoded);
            if taken.contains(&key) || self.has(number, key, encoded) {
                return None;
            }
            let refused = refuse(encoded);
            if refused.is_none() {
                taken.insert(key);
            }
            refused
        });
        each.collect()
    }

    /// The number of a metric's series in memory that are not idle.
    fn metric_series(&self, tenant: Option<TenantNumber>, metric: &str) -> u32 {
        let name = tenant.and_then(|tenant| self.index.find_name(tenant, METRIC_NAME));
        let pair = name.and_then(|name| self.index.find_pair(name, metric));
        pair.map_or(0, |pair| {
            self.index.postings(pair).len().saturating_sub(self.idle_series(pair))
        })
    }

    /// Of a frame's new series those that are there already, in the frame's order.
    pub(crate) fn find_all(
        &self,
        tenant: &TenantId,
        frame: &FrameView<'_>,
    ) -> Vec<Option<SeriesRef>> {
        let number = self.index.find_tenant(tenant.as_str());
        let find = |encoded| {
            let labels = LabelsIter::checked(encoded).ok()?;
            self.find(number?, SeriesKey::of_encoded(tenant, encoded).fingerprint(), &labels)
        };
        frame.series().map(find).collect()
    }

    /// Whether a series is in memory. So are those whose labels cannot be read: they never will be.
    fn has(&self, tenant: Option<TenantNumber>, key: SeriesKey, encoded: &[u8]) -> bool {
        let Ok(labels) = LabelsIter::checked(encoded) else { return true };
        tenant.is_some_and(|tenant| self.find(tenant, key.fingerprint(), &labels).is_some())
    }

    /// The series in memory with these labels. Fingerprints only lead to it: labels are compared in full.
    pub(crate) fn find(
        &self,
        tenant: TenantNumber,
        fingerprint: u64,
        labels: &LabelsIter<'_>,
    ) -> Option<SeriesRef> {
        let is_same = |series: &u32| {
            let Some((page, at)) = self.pages.find(*series) else { return false };
            page.series(at).fingerprint == fingerprint
                && self.index.tenant_of(page.pairs(at)) == Some(tenant)
                && self.index.texts(page.pairs(at)).eq(labels.clone())
        };
        self.by_fingerprint.find(fingerprint, is_same).map(|series| SeriesRef(*series))
    }

    fn pairs_of<'a>(
        &mut self,
        tenant: TenantNumber,
        labels: LabelsIter<'a>,
        neighbour: &mut PreviousSeries<'a>,
        pairs: &mut Vec<u32>,
    ) {
        pairs.push(self.index.pair(tenant, "", "").0);
        for (i, (name, value)) in labels.enumerate() {
            let known = match neighbour.labels.get(i) {
                Some((same_name, same_value, id)) if name == *same_name && value == *same_value => {
                    *id
                }
                _ => self.index.pair(tenant, name, value),
            };
            pairs.push(known.0);
            match neighbour.labels.get_mut(i) {
                Some(before) => *before = (name, value, known),
                None => neighbour.labels.push((name, value, known)),
            }
        }
    }

    /// Creates a series. One with a reused ref is not in the postings yet, but in `reused` under each of its pairs: to insert a
    /// ref copies a list, so that is done once a frame.
    fn create(
        &mut self,
        fingerprint: u64,
        pairs: &[u32],
        reused: &mut Vec<(u32, u32)>,
    ) -> SeriesRef {
        let series = if let Some(series) = self.reuse.take() {
            reused.extend(pairs.iter().map(|pair| (*pair, series)));
            series
        } else if self.counters.next_ref < REF_LIMIT {
            let series = self.counters.next_ref;
            self.counters.next_ref += 1;
            self.index.add(series, pairs);
            series
        } else {
            tracing::error!("all refs of the partition are used up; no new series can be stored");
            return NO_REF;
        };
        self.counters.series += 1;
        self.pages.push(series, fingerprint, pairs);
        self.series_dirty.mark(series);
        self.enter(fingerprint, series);
        SeriesRef(series)
    }

    /// Makes a series findable by its labels.
    pub(crate) fn enter(&mut self, fingerprint: u64, series: u32) {
        let pages = &self.pages;
        self.by_fingerprint.insert_unique(fingerprint, series, |other| pages.fingerprint(*other));
    }

    /// Makes room for `series` entries at once.
    pub(crate) fn reserve(&mut self, series: usize) {
        let pages = &self.pages;
        self.by_fingerprint.reserve(series, |other| pages.fingerprint(*other));
    }

    /// Makes a series' labels unknown again.
    pub(crate) fn leave(&mut self, fingerprint: u64, series: u32) {
        self.idle.invalidate();
        if let Ok(found) = self.by_fingerprint.find_entry(fingerprint, |other| *other == series) {
            found.remove();
        }
    }
}

/// The metric of a series.
fn metric_of(encoded: &[u8]) -> &str {
    let mut labels = LabelsIter::checked(encoded).ok().into_iter().flatten();
    labels.find(|(name, _)| *name == METRIC_NAME).map_or("", |(_, metric)| metric)
}

/// Why something is refused whose series is not there.
pub(crate) const fn why_missing(series: u32) -> RejectReason {
    if series == NO_REF.0 { RejectReason::SeriesLimit } else { RejectReason::UnknownRef }
}
