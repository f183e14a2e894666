//! Exemplars: the newest ones of each tenant, as many as its share of this partition.
//!
//! They come and go in the order of the log: when a tenant has as many as it may, the oldest goes,
//! whichever series it is of. Of each series they ascend by time, value and labels, as in Prometheus;
//! what would not is refused, unless it is there already. They go with their series at the latest.
//! Where samples leave for an archive they would go days after they came, so there a series stays for
//! them, and they go when they are past the retention.
//!
//! Each has a slot, which the next one takes over when it goes. A checkpoint writes pages of slots, and
//! of these only the ones that changed.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use model::frame::ExemplarRecord;
use model::{TimeRange, TimestampMs};

use crate::dirty_pages::DirtyPages;
use crate::index::TenantNumber;

/// One exemplar.
#[derive(Debug, Clone)]
pub(crate) struct StoredExemplar {
    /// Where checkpoints keep it. Every replica gives slots for itself.
    pub(crate) slot: u32,
    /// Its place in the order in which exemplars came.
    pub(crate) number: u64,
    pub(crate) timestamp_ms: TimestampMs,
    pub(crate) value: f64,
    /// In [`model::Labels`]' encoding.
    pub(crate) labels: Box<[u8]>,
}

/// What became of an exemplar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExemplarOutcome {
    /// It is stored now, or was already.
    Stored,
    /// It does not come after the series' newest one.
    OutOfOrder,
    /// The limit is 0.
    Disabled,
}

/// The exemplars of one tenant.
#[derive(Debug, Default)]
struct Ring {
    series: BTreeMap<u32, VecDeque<StoredExemplar>>,
    /// Their series, oldest exemplar first.
    order: VecDeque<u32>,
}

/// The exemplars of a partition.
#[derive(Debug, Default)]
pub(crate) struct Exemplars {
    rings: BTreeMap<TenantNumber, Ring>,
    /// The most of one tenant.
    limit: u32,
    next_number: u64,
    /// Slots below this one are used or free.
    slots: u32,
    free: Vec<u32>,
    /// What a restore has read so far.
    restored: Vec<(TenantNumber, u32, StoredExemplar)>,
    /// Pages of slots in which exemplars came or went.
    pub(crate) dirty: DirtyPages,
}

impl Exemplars {
    /// The most of one tenant.
    pub(crate) const fn limit(&self) -> u32 {
        self.limit
    }

    /// Changes the limit; what is too much goes with the next exemplar.
    pub(crate) const fn set_limit(&mut self, limit: u32) {
        self.limit = limit;
    }

    /// Adds an exemplar of a series.
    pub(crate) fn add(
        &mut self,
        tenant: TenantNumber,
        series: u32,
        record: &ExemplarRecord<'_>,
    ) -> ExemplarOutcome {
        if self.limit == 0 {
            return ExemplarOutcome::Disabled;
        }
        if self.newest(tenant, series).is_some_and(|newest| newest.order_of(record).is_ge()) {
            // A sender that tries a request again sends what is there already.
            return if self.has(tenant, series, record) {
                ExemplarOutcome::Stored
            } else {
                ExemplarOutcome::OutOfOrder
            };
        }
        self.push(tenant, series, record);
        ExemplarOutcome::Stored
    }

    /// As [`Exemplars::add`], but one that is out of order takes its place among those of its series: another partition
    /// has had it until now.
    pub(crate) fn merge(
        &mut self,
        tenant: TenantNumber,
        series: u32,
        record: &ExemplarRecord<'_>,
    ) -> ExemplarOutcome {
        let outcome = self.add(tenant, series, record);
        if outcome != ExemplarOutcome::OutOfOrder {
            return outcome;
        }
        self.push(tenant, series, record);
        let own = self.rings.get_mut(&tenant).and_then(|ring| ring.series.get_mut(&series));
        let own = own.map(VecDeque::make_contiguous).unwrap_or_default();
        for at in (1..own.len()).rev() {
            if own[at - 1].order_of(record).is_lt() {
                break;
            }
            own.swap(at - 1, at);
            // A restart brings a series' exemplars into the order of their numbers, so these stay where they are.
            (own[at - 1].number, own[at].number) = (own[at].number, own[at - 1].number);
            self.dirty.mark(own[at].slot);
            self.dirty.mark(own[at - 1].slot);
        }
        ExemplarOutcome::Stored
    }

    /// The newest exemplar of a series.
    pub(crate) fn newest(&self, tenant: TenantNumber, series: u32) -> Option<&StoredExemplar> {
        self.rings.get(&tenant)?.series.get(&series)?.back()
    }

    fn has(&self, tenant: TenantNumber, series: u32, record: &ExemplarRecord<'_>) -> bool {
        let own = self.rings.get(&tenant).and_then(|ring| ring.series.get(&series));
        own.is_some_and(|own| own.iter().rev().any(|other| other.order_of(record).is_eq()))
    }

    /// Adds an exemplar as the newest one; the oldest of the tenant makes room.
    fn push(&mut self, tenant: TenantNumber, series: u32, record: &ExemplarRecord<'_>) {
        let ring = self.rings.entry(tenant).or_default();
        while ring.order.len() >= self.limit as usize {
            if let Some(gone) = ring.pop() {
                self.free.push(gone.slot);
                self.dirty.mark(gone.slot);
            }
        }
        let slot = self.free.pop().unwrap_or(self.slots);
        self.slots = self.slots.max(slot + 1);
        let exemplar = StoredExemplar {
            slot,
            number: self.next_number,
            timestamp_ms: record.timestamp_ms,
            value: record.value,
            labels: record.labels.into(),
        };
        self.next_number += 1;
        self.dirty.mark(slot);
        ring.push(series, exemplar);
    }

    /// Exemplars of a series within `range`, ascending.
    pub(crate) fn of(
        &self,
        tenant: TenantNumber,
        series: u32,
        range: TimeRange,
    ) -> impl Iterator<Item = &StoredExemplar> {
        let own = self.rings.get(&tenant).and_then(|ring| ring.series.get(&series));
        own.into_iter().flatten().filter(move |exemplar| range.contains(exemplar.timestamp_ms))
    }

    /// A tenant's series that have exemplars, ascending.
    pub(crate) fn series(&self, tenant: TenantNumber) -> impl Iterator<Item = u32> {
        self.rings.get(&tenant).into_iter().flat_map(|ring| ring.series.keys().copied())
    }

    /// Every exemplar with its tenant and series: by tenant, series, and time.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TenantNumber, u32, &StoredExemplar)> {
        self.rings.iter().flat_map(|(tenant, ring)| {
            let series = ring.series.iter();
            series.flat_map(move |(series, own)| own.iter().map(move |e| (*tenant, *series, e)))
        })
    }

    /// Forgets those before `before_ms`.
    pub(crate) fn drop_before(&mut self, before_ms: TimestampMs) {
        for Ring { series, order } in self.rings.values_mut() {
            // Those of one series ascend, and stand in the same order here.
            order.retain(|of| {
                let own = series.get_mut(of);
                let is_old = |oldest: &mut StoredExemplar| oldest.timestamp_ms < before_ms;
                let Some(gone) = own.and_then(|own| own.pop_front_if(is_old)) else { return true };
                self.free.push(gone.slot);
                self.dirty.mark(gone.slot);
                false
            });
            series.retain(|_, own| !own.is_empty());
        }
    }

    /// Forgets those of `refs`, which ascend, in `range`.
    pub(crate) fn delete(&mut self, tenant: TenantNumber, refs: &[u32], range: TimeRange) {
        let Some(Ring { series, order }) = self.rings.get_mut(&tenant) else { return };
        // Each series' queue is rotated once.
        order.retain(|of| {
            let own = series.get_mut(of).filter(|_| refs.binary_search(of).is_ok());
            let Some(own) = own else { return true };
            let Some(gone) = own.pop_front_if(|next| range.contains(next.timestamp_ms)) else {
                own.rotate_left(1);
                return true;
            };
            self.free.push(gone.slot);
            self.dirty.mark(gone.slot);
            false
        });
        series.retain(|_, own| !own.is_empty());
    }

    /// Forgets those of series that are gone.
    pub(crate) fn remove(&mut self, dead: &[u32]) {
        for ring in self.rings.values_mut() {
            let mut is_changed = false;
            for series in dead {
                for exemplar in ring.series.remove(series).into_iter().flatten() {
                    self.free.push(exemplar.slot);
                    self.dirty.mark(exemplar.slot);
                    is_changed = true;
                }
            }
            if is_changed {
                ring.order.retain(|series| dead.binary_search(series).is_err());
            }
        }
    }

    /// Takes an exemplar from a checkpoint; they come by slot.
    pub(crate) fn restore(&mut self, tenant: TenantNumber, series: u32, exemplar: StoredExemplar) {
        self.restored.push((tenant, series, exemplar));
    }

    /// Ends a restore: brings the exemplars into the order in which they came.
    pub(crate) fn restored(&mut self) {
        let mut all = std::mem::take(&mut self.restored);
        all.sort_by_key(|(_, _, exemplar)| exemplar.number);
        let mut is_used = Vec::new();
        for (tenant, series, exemplar) in all {
            let slot = exemplar.slot as usize;
            if slot >= is_used.len() {
                is_used.resize(slot + 1, false);
            }
            is_used[slot] = true;
            self.next_number = self.next_number.max(exemplar.number + 1);
            self.rings.entry(tenant).or_default().push(series, exemplar);
        }
        self.slots = u32::try_from(is_used.len()).unwrap_or(u32::MAX);
        self.free = (0..).zip(is_used).filter(|(_, used)| !used).map(|(slot, _)| slot).collect();
    }

    /// Bytes on the heap, roughly.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.iter().map(|(_, _, exemplar)| 64 + exemplar.labels.len()).sum()
    }
}

impl Ring {
    fn push(&mut self, series: u32, exemplar: StoredExemplar) {
        self.order.push_back(series);
        self.series.entry(series).or_default().push_back(exemplar);
    }

    fn pop(&mut self) -> Option<StoredExemplar> {
        let series = self.order.pop_front()?;
        let own = self.series.get_mut(&series)?;
        let gone = own.pop_front();
        if own.is_empty() {
            self.series.remove(&series);
        }
        gone
    }
}

impl StoredExemplar {
    /// How this one stands to another of the same series.
    fn order_of(&self, other: &ExemplarRecord<'_>) -> Ordering {
        let by_time = self.timestamp_ms.cmp(&other.timestamp_ms);
        by_time
            .then_with(|| self.value.total_cmp(&other.value))
            .then_with(|| (*self.labels).cmp(other.labels))
    }
}
