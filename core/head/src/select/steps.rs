//! Reads that release the head's lock every few thousand series, so that no write waits for all of a large one.
//!
//! A read reports its work, and [`SteppedRead`] releases the lock whenever a step is full. A small read never gets there.
//! Between two steps, the state may change in these ways:
//!
//! | Change | What the read does |
//! |---|---|
//! | Series are created, written to or sealed | It uses the [versions that apply has preserved](super::preserved) for it |
//! | Pages are evicted or loaded | It [visits each page once](super::matching), in the form that the page has then |
//! | A purge or a split forgets series | Nothing: these series were hidden already |
//! | Anything else, such as retention, the reuse of refs, or a new state | It is [`Outdated`], and starts again |
//!
//! The number of a pair or a name may be given to another one in between, but only after its last series is gone. So it
//! keeps its meaning for every series that has existed since the read began.

use parking_lot::RwLockReadGuard;
use promql::op::OpError;

use crate::head::Head;
use crate::index::{Index, PairId, TenantNumber};
use crate::select::preserved::{FormerSeries, ReadRegistration};
use crate::select::scan::has_moved;
use crate::state::State;

/// Series or label values that are visited under one lock.
pub(crate) const SERIES_UNDER_LOCK: usize = 4096;

/// Items between two reports of work.
pub(crate) const REPORTED_ITEMS: usize = 256;

/// Attempts in steps. The next one keeps the lock, so that a read always ends.
const STEPPED_ATTEMPTS_MAX: usize = 3;

/// The state has changed between two steps in a way that the read cannot follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outdated;

/// Whether a read releases the lock between its steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Locking {
    Stepped,
    Continuous,
}

/// A read of a head's state.
#[derive(Debug)]
pub(crate) struct SteppedRead<'a> {
    lock: StateLock<'a>,
    locking: Locking,
    /// The work under the current lock.
    work: usize,
    /// Whether the lock was released since the read or its instant began.
    has_released: bool,
    /// Whether apply has to preserve series for it.
    has_instant: bool,
    /// `None` until the lock is first released.
    registration: Option<ReadRegistration>,
}

#[derive(Debug)]
enum StateLock<'a> {
    Borrowed(&'a State),
    Owned(RwLockReadGuard<'a, State>),
}

/// The pairs of one label, a few at a time.
///
/// It goes backward, because pairs only move to the front of their list, when others are removed. So it misses no pair that
/// exists all the time, but may return one twice.
#[derive(Debug)]
pub(crate) struct PairWalk<'a> {
    tenant: TenantNumber,
    name: &'a str,
    end: usize,
}

/// Repeats `attempt` until it is not outdated.
pub(crate) fn until_current<T>(mut attempt: impl FnMut(Locking) -> Result<T, Outdated>) -> T {
    let stepped = (0..STEPPED_ATTEMPTS_MAX).find_map(|_| attempt(Locking::Stepped).ok());
    stepped.unwrap_or_else(|| continuous(attempt(Locking::Continuous)))
}

/// The result of a read that has kept its lock.
pub(crate) fn continuous<T>(result: Result<T, Outdated>) -> T {
    result.expect("only a read that releases its lock can be outdated")
}

impl Head {
    /// Runs `attempt` in steps, and again if it is outdated.
    pub(crate) fn read_in_steps<'a, T>(
        &'a self,
        mut attempt: impl FnMut(&mut SteppedRead<'a>) -> Result<T, Outdated>,
    ) -> T {
        until_current(|locking| attempt(&mut SteppedRead::new(self, locking)))
    }

    /// As [`Head::read_in_steps`], for an attempt that may fail for other reasons too.
    ///
    /// # Errors
    /// When `attempt` fails.
    pub(crate) fn try_read_in_steps<'a, T>(
        &'a self,
        mut attempt: impl FnMut(&mut SteppedRead<'a>) -> Result<T, OpError>,
    ) -> Result<T, OpError> {
        self.read_in_steps(|read| match attempt(read) {
            Err(_) if read.is_outdated() => Err(Outdated),
            outcome => Ok(outcome),
        })
    }
}

impl<'a> SteppedRead<'a> {
    /// Takes the lock of `head`.
    pub(crate) fn new(head: &'a Head, locking: Locking) -> Self {
        Self::with(StateLock::Owned(head.read()), locking)
    }

    /// A read under the caller's lock, which is never released.
    pub(crate) const fn of_locked(state: &'a State) -> Self {
        Self::with(StateLock::Borrowed(state), Locking::Continuous)
    }

    const fn with(lock: StateLock<'a>, locking: Locking) -> Self {
        Self { lock, locking, work: 0, has_released: false, has_instant: false, registration: None }
    }

    /// The state in the current step.
    #[inline]
    pub(crate) fn state(&self) -> &State {
        match &self.lock {
            StateLock::Borrowed(state) => state,
            StateLock::Owned(state) => state,
        }
    }

    /// Whether `work` needs no further step, and the state is still that of the read's instant.
    pub(crate) fn is_one_step(&self, work: u64) -> bool {
        self.locking == Locking::Continuous || !self.has_released && work <= step_len() as u64
    }

    /// Whether the state may have changed since the read's instant.
    pub(crate) const fn has_released(&self) -> bool {
        self.has_released
    }

    /// Makes the current state the one in which series are read, whichever step reaches them.
    pub(crate) fn begin_instant(&mut self) {
        self.has_released = false;
        self.has_instant = true;
        if let Some(registration) = &self.registration {
            registration.preserve_from(0);
        }
    }

    /// Lets apply stop preserving series.
    pub(crate) fn end_instant(&mut self) {
        self.has_instant = false;
        if let Some(registration) = &self.registration {
            registration.preserve_from(u32::MAX);
        }
    }

    /// The series up to the page `last` that have changed since the instant, ascending. Each is returned once.
    pub(crate) fn take_former(&self, last: u32) -> Vec<FormerSeries> {
        self.registration.as_ref().map(|it| it.take_until(last)).unwrap_or_default()
    }

    /// Counts work without ending the step.
    #[inline]
    pub(crate) const fn count(&mut self, work: usize) {
        self.work += work;
    }

    /// Counts work, and ends the step if it is full.
    ///
    /// # Errors
    /// When the read has to start again.
    #[inline]
    pub(crate) fn report(&mut self, work: usize) -> Result<(), Outdated> {
        self.report_and(work, || {})
    }

    /// As [`SteppedRead::report`]. If the step ends, `between` runs before the next one.
    ///
    /// # Errors
    /// When the read has to start again.
    #[inline]
    pub(crate) fn report_and(
        &mut self,
        work: usize,
        between: impl FnOnce(),
    ) -> Result<(), Outdated> {
        self.count(work);
        if self.work < step_len() { Ok(()) } else { self.unlocked(between) }
    }

    /// Ends the step, and runs `between` before the next one. Whatever may take long belongs there, such as growing a table.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn unlocked<T>(&mut self, between: impl FnOnce() -> T) -> Result<T, Outdated> {
        let (StateLock::Owned(state), Locking::Stepped) = (&mut self.lock, self.locking) else {
            self.work = 0;
            return Ok(between());
        };
        let first_page = if self.has_instant { 0 } else { u32::MAX };
        self.registration.get_or_insert_with(|| state.stepped_reads.register(first_page));
        let work = std::mem::take(&mut self.work);
        let outcome = RwLockReadGuard::unlocked(state, || {
            end_step(work);
            between()
        });
        self.has_released = true;
        if self.is_outdated() { Err(Outdated) } else { Ok(outcome) }
    }

    /// Shows `visit` each of `items` with the state, and counts it as one unit of work.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn visit_each<T>(
        &mut self,
        mut items: impl Iterator<Item = T>,
        mut visit: impl FnMut(&State, T),
    ) -> Result<(), Outdated> {
        loop {
            let mut count = 0;
            for item in items.by_ref().take(REPORTED_ITEMS) {
                visit(self.state(), item);
                count += 1;
            }
            self.report(count)?;
            if count < REPORTED_ITEMS {
                return Ok(());
            }
        }
    }

    /// Marks the read as outdated, for a reason that only its caller sees.
    pub(crate) fn give_up(&self) -> Outdated {
        if let Some(registration) = &self.registration {
            self.state().stepped_reads.remove(registration);
        }
        Outdated
    }

    fn is_outdated(&self) -> bool {
        self.registration.as_ref().is_some_and(|it| !self.state().stepped_reads.contains(it))
    }
}

impl<'a> PairWalk<'a> {
    pub(crate) const fn new(tenant: TenantNumber, name: &'a str) -> Self {
        Self { tenant, name, end: usize::MAX }
    }

    /// The next pairs. `index` may have changed since the previous call.
    pub(crate) fn next<'b>(&mut self, index: &'b Index) -> Option<&'b [PairId]> {
        if self.end == 0 {
            return None;
        }
        let pairs = index.pairs_of(index.find_name(self.tenant, self.name)?);
        let end = self.end.min(pairs.len());
        self.end = end.saturating_sub(REPORTED_ITEMS.min(step_len()));
        Some(&pairs[self.end..end])
    }

    /// The pairs that satisfy `keeps`.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn filter(
        mut self,
        read: &mut SteppedRead<'_>,
        keeps: impl Fn(&Index, PairId) -> bool,
    ) -> Result<Vec<PairId>, Outdated> {
        let mut kept = Vec::new();
        while let Some(pairs) = self.next(&read.state().index) {
            kept.extend(pairs.iter().filter(|pair| keeps(&read.state().index, **pair)));
            read.report_and(pairs.len(), || kept.reserve(SERIES_UNDER_LOCK + REPORTED_ITEMS))?;
        }
        Ok(kept)
    }
}

impl From<Outdated> for OpError {
    fn from(_: Outdated) -> Self {
        has_moved()
    }
}

/// The work of one step.
#[cfg(not(test))]
pub(crate) const fn step_len() -> usize {
    SERIES_UNDER_LOCK
}

/// Marks a release of the lock after so much work. Tests count these, and write in between.
#[cfg(not(test))]
pub(crate) const fn end_step(_work: usize) {}

#[cfg(test)]
pub(crate) use crate::tests::steps::{end_step, step_len};
