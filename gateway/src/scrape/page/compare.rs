//! Reads what a target has answered, and compares it with what it exposed before.
//!
//! Nothing of a page that was stored is kept but the page itself, compressed as it came. It is read again only when the
//! next one has other series, or the same in another order.

use std::sync::Arc;

use chassis::memory::{MemoryLease, MemoryLevel, ProcessMemory, STEP_BYTES};
use model::TimestampMs;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::idle_buffers::{IdleBuffers, PageBuffers};
use super::labeled_target::LabeledTarget;
use super::loss::StorageLoss;
use super::metadata::families;
use super::read::{PageRead, read};
use super::samples::{PrintSet, TargetSamples};
use super::unpack::{UnpackError, unpack};
use super::{Page, PageError};
use crate::distribute::Distributor;

/// Old pages that are read at once. They have no room among the bytes in flight, since whoever needs one may hold all of it.
const COMPARISONS_MAX: usize = 2;

/// The least that a page is unpacked into.
const ROOM_MIN: usize = 16 << 10;

/// Memory that reading and sending a page takes besides the page itself, as a multiple of its size.
const READ_FACTOR: usize = 2;

/// A page whose series queries may still show.
#[derive(Debug, Clone)]
pub(super) struct ExposedPage {
    pub(super) target: Arc<LabeledTarget>,
    pub(super) page: Page,
    /// Of its series, as [`TargetSamples::order`] gives it.
    pub(super) order: u64,
    /// Its size, unpacked.
    pub(super) bytes: usize,
}

/// One scrape, as it is kept until its samples are stored.
#[derive(Debug, Clone)]
pub(super) struct PendingScrape {
    pub(super) target: Arc<LabeledTarget>,
    pub(super) at_ms: TimestampMs,
    pub(super) page: Option<Page>,
    /// What was exposed before. Its series end, but for those that the page has.
    pub(super) before: Option<ExposedPage>,
    pub(super) reports: Vec<Report>,
    pub(super) has_metadata: bool,
    /// Size of the page, unpacked.
    pub(super) page_bytes: usize,
    pub(super) loss: StorageLoss,
}

/// Samples of a target that it does not expose, such as `up`.
#[derive(Debug, Clone)]
pub(super) struct Report {
    pub(super) target: Arc<LabeledTarget>,
    pub(super) values: Vec<(&'static str, f64)>,
}

/// How much a page may have.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageRoom {
    /// `body_size_limit`; 0 for none.
    pub(super) bytes_max: u64,
    /// What it probably has.
    pub(super) bytes: usize,
}

/// What a page has in common with those before.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// Series that the last whole page did not have.
    pub(super) added: u64,
    /// Markers for the series that have ended.
    pub(super) ended: Option<TargetSamples>,
}

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct PageComparer {
    distributor: Arc<Distributor>,
    /// Not shared with write requests, which get 503 instead of waiting.
    in_flight: Arc<Semaphore>,
    in_flight_bytes_max: usize,
    memory: ProcessMemory,
    comparisons: Semaphore,
    idle: IdleBuffers,
}

impl PageComparer {
    pub(super) fn new(
        distributor: Arc<Distributor>,
        in_flight_bytes_max: usize,
        memory: ProcessMemory,
    ) -> Self {
        // Offsets into a page have 32 bits, and so have the semaphore's numbers.
        let in_flight_bytes_max = in_flight_bytes_max.min(u32::MAX as usize);
        let in_flight = Arc::new(Semaphore::new(in_flight_bytes_max));
        let comparisons = Semaphore::new(COMPARISONS_MAX);
        let idle = IdleBuffers::default();
        Self { distributor, in_flight, in_flight_bytes_max, memory, comparisons, idle }
    }

    /// Reads the page of a scrape. It waits until there is room for it among all bytes in flight.
    ///
    /// # Errors
    /// When it cannot be unpacked, or there is no memory for it. What fails the page later is in the answer.
    pub(super) async fn read_new(
        &self,
        scrape: &PendingScrape,
        page: &Page,
        room: PageRoom,
    ) -> Result<PageRead, PageError> {
        let (PageBuffers { body, rows }, room) = self.unpack(page, room).await?;
        let mut memory = self.memory.lease_up_to(MemoryLevel::Writes);
        memory.cover(READ_FACTOR * body.len())?;
        let samples = TargetSamples::new(Arc::clone(&scrape.target), scrape.at_ms);
        let samples = TargetSamples { body, rows, room, memory: Some(memory), ..samples };
        let order = scrape.before.as_ref().map(|before| before.order);
        match self.read(scrape, samples, page, order).await {
            PageRead { error: Some(error @ PageError::Memory(_)), .. } => Err(error),
            read => Ok(read),
        }
    }

    /// Everything that a scrape has to store, once more.
    ///
    /// # Errors
    /// When there is no memory for its page.
    pub(super) async fn read_again(
        &self,
        scrape: &PendingScrape,
    ) -> Result<Vec<TargetSamples>, PageError> {
        let mut now = None;
        if let Some(page) = &scrape.page {
            let memory = self.charge_old(scrape.page_bytes)?;
            let samples = self.unpack_old(&scrape.target, scrape.at_ms, page);
            let read = now.insert(self.read(scrape, samples, page, None).await);
            read.samples.memory = Some(memory);
        }
        let compared = self.compare(scrape, now.as_ref(), None).await;
        Ok(self.collect(scrape, now, compared.ended))
    }

    /// Series that the cache knows, for tests.
    #[cfg(test)]
    pub(super) fn cached_series(&self) -> usize {
        self.distributor.cache().size().entries
    }

    async fn read(
        &self,
        scrape: &PendingScrape,
        samples: TargetSamples,
        page: &Page,
        order: Option<u64>,
    ) -> PageRead {
        let mut read = read(&self.distributor, samples, page.format, order).await;
        if scrape.has_metadata {
            read.samples.metadata = families(&read.samples.body, page.format);
        }
        read
    }

    /// Compares what was read with the pages before; `last` is the last one that was whole.
    pub(super) async fn compare(
        &self,
        scrape: &PendingScrape,
        now: Option<&PageRead>,
        last: Option<&ExposedPage>,
    ) -> Comparison {
        let now = now.map(|now| &now.samples);
        let order = now.map(TargetSamples::order);
        let before = scrape.before.as_ref().filter(|before| Some(before.order) != order);
        let has_last = last.is_some_and(|last| Some(last.order) == order);
        if before.is_none() && (now.is_none() || has_last) {
            return Comparison::default();
        }
        let Ok(_turn) = self.comparisons.acquire().await else { return Comparison::default() };
        let old_bytes = before
            .into_iter()
            .chain(last.filter(|_| now.is_some() && !has_last))
            .map(|old| old.bytes)
            .max();
        // Without stale markers, series end after the lookback.
        let Ok(_memory) = self.charge_old(old_bytes.unwrap_or_default()) else {
            return Comparison::default();
        };
        let old = match before {
            Some(before) => Some((before, self.read_old(before).await)),
            None => None,
        };
        let old_prints = old.as_ref().map_or_else(PrintSet::default, |(_, old)| old.prints());
        let added = match (now, last) {
            (None, _) => 0,
            (Some(now), None) => now.prints().len(),
            (Some(_), Some(_)) if has_last => 0,
            (Some(now), Some(last)) if before.is_some_and(|old| old.order == last.order) => {
                count_new(now, &old_prints)
            }
            (Some(now), Some(last)) => count_new(now, &self.read_old(last).await.prints()),
        };
        let ended = old.and_then(|(_, mut old)| {
            old.keep_marked();
            if let Some(now) = now {
                old.keep_ended(now, &old_prints);
            }
            let (markers, buffers) = old.into_markers(scrape.at_ms);
            self.idle.put(buffers);
            Some(markers).filter(|markers| !markers.rows.is_empty())
        });
        Comparison { added: added as u64, ended }
    }

    /// All samples of a scrape: those of a whole page, markers, and reports.
    pub(super) fn collect(
        &self,
        scrape: &PendingScrape,
        now: Option<PageRead>,
        ended: Option<TargetSamples>,
    ) -> Vec<TargetSamples> {
        let mut all = Vec::with_capacity(2 + scrape.reports.len());
        all.extend(now.filter(|now| now.error.is_none()).map(|now| now.samples));
        all.extend(ended);
        for Report { target, values } in &scrape.reports {
            // With the page they need no buffers of their own.
            let place = all.iter().position(|samples| Arc::ptr_eq(&samples.target, target));
            let place = place.unwrap_or_else(|| {
                all.push(TargetSamples::new(Arc::clone(target), scrape.at_ms));
                all.len() - 1
            });
            let hasher = self.distributor.cache().target_hasher(&target.identity);
            for (name, value) in values {
                all[place].push_report(name, *value, &hasher);
            }
        }
        all
    }

    /// Keeps the buffers of a page for another one.
    pub(super) fn recycle(&self, samples: TargetSamples) {
        self.idle.put(samples.into_buffers());
    }

    /// The samples of a page that was read before, up to the fault if it had one.
    async fn read_old(&self, old: &ExposedPage) -> TargetSamples {
        let samples = self.unpack_old(&old.target, 0, &old.page);
        read(&self.distributor, samples, old.page.format, Some(old.order)).await.samples
    }

    /// Charges the memory for unpacking and reading a page of `bytes` that was read before.
    fn charge_old(&self, bytes: usize) -> Result<MemoryLease, PageError> {
        let mut memory = self.memory.lease_up_to(MemoryLevel::Writes);
        memory.cover((1 + READ_FACTOR) * bytes)?;
        Ok(memory)
    }

    fn unpack_old(
        &self,
        target: &Arc<LabeledTarget>,
        at_ms: TimestampMs,
        page: &Page,
    ) -> TargetSamples {
        let PageBuffers { mut body, rows } = self.idle.take();
        // It was unpacked before, with the same limit.
        if unpack(page, self.in_flight_bytes_max, &mut body).is_err() {
            body.clear();
        }
        TargetSamples { body, rows, ..TargetSamples::new(Arc::clone(target), at_ms) }
    }

    /// Unpacks a page, and keeps as much room for it as it takes.
    async fn unpack(
        &self,
        page: &Page,
        room: PageRoom,
    ) -> Result<(PageBuffers, Option<OwnedSemaphorePermit>), PageError> {
        let all = self.in_flight_bytes_max;
        // As many bytes as the limit are too many.
        let limit = usize::try_from(room.bytes_max).unwrap_or(usize::MAX);
        let (limit, too_long) = match limit.checked_sub(1) {
            Some(limit) if limit <= all => (limit, PageError::BodyLimit),
            _ => (all, PageError::NoRoom { limit: all }),
        };
        let least = if page.is_gzip { room.bytes.max(ROOM_MIN) } else { page.body.len() };
        let mut room = least.min(limit);
        let mut buffers = self.idle.take();
        let mut memory = self.memory.lease_up_to(MemoryLevel::Writes);
        loop {
            let wanted = u32::try_from(room).unwrap_or(u32::MAX);
            let held = Arc::clone(&self.in_flight).acquire_many_owned(wanted).await;
            let mut held = held.map_err(|_| PageError::Damaged("the gateway is shutting down"))?;
            memory.cover(room)?;
            match unpack(page, room, &mut buffers.body) {
                Ok(()) => {
                    drop(held.split(room - buffers.body.len()));
                    return Ok((buffers, Some(held)));
                }
                Err(UnpackError::TooLong) if room < limit => room = (room * 2).min(limit),
                Err(error) => {
                    self.idle.put(buffers);
                    return Err(match error {
                        UnpackError::TooLong => too_long,
                        UnpackError::Damaged(text) => PageError::Damaged(text),
                    });
                }
            }
        }
    }
}

impl PendingScrape {
    /// Bytes that it takes while it waits, roughly.
    pub(super) fn bytes(&self) -> usize {
        let pages = self.page.iter().chain(self.before.as_ref().map(|before| &before.page));
        let values: usize = self.reports.iter().map(|report| report.values.len()).sum();
        size_of::<Self>()
            + pages.map(|page| page.body.len()).sum::<usize>()
            + values * size_of::<(&str, f64)>()
    }

    /// Whether reading the scrape again takes so much memory that it can be refused.
    pub(super) fn is_large(&self) -> bool {
        let bytes = self.page_bytes.max(self.before.as_ref().map_or(0, |before| before.bytes));
        (1 + READ_FACTOR) * bytes >= STEP_BYTES
    }
}

fn count_new(now: &TargetSamples, old: &PrintSet) -> usize {
    now.prints().difference(old).count()
}
