//! Which thread computes which head of a fragment.
//!
//! Heads are taken one at a time, so a thread that starts late or is preempted takes fewer. The querier merges heads in a
//! fixed order, so results do not depend on who took which.
//!
//! 1. The caller's task takes heads as long as they are small and in memory: waking a worker would take longer.
//! 2. A worker takes over from the first head that is not. A second one starts on the next head at the same time, because
//!    selecting is a large part of the work.
//! 3. More workers join, up to one for each core, once a head suggests that the remaining ones are worth it.
//! 4. Workers continue with a low [`priority`] once a head suggests that the fragment takes long.
//! 5. A worker with a large selection starts further threads for its [`ranges`](super::ranges).
//!
//! The querier buffers tiles until it knows the series of all heads. So where results are large, a worker takes its
//! whole share of the heads, and sends their series before it reads any samples. That also lets the querier reject the
//! query early.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chassis::{blocking, priority};
use head::select::RemainingFragment;
use promql::fragment::{Fragment, RangeFunction, Window};
use promql::op::{OpError, OperatorRuntime};
use tokio::time::Instant;

use super::bound_head::{BoundHead, Selected};
use super::job_rt::JobRt;
use super::{Job, MessageSender, at_once};

/// Estimated work for which it pays to wake another thread.
const SHARED_NS_MIN: usize = 200_000;

/// Estimated work from which a fragment gives way to writes and to smaller ones.
const LOW_PRIORITY_NS_MIN: usize = 10_000_000;

/// For these estimates: finding a series and its labels, finding its chunks, reading a sample, and computing a step.
const SERIES_NS: usize = 300;
const CHUNKS_NS: usize = 3_000;
const SAMPLE_NS: usize = 2;
const CELL_NS: usize = 10;
const USUAL_SCRAPE_INTERVAL_MS: i64 = 15_000;

/// Cells in the results of all heads that the querier may have to buffer.
const BUFFERED_CELLS_MAX: usize = 1 << 18;

/// Series that the caller's task may check against matchers, in all heads together. Each takes some nanoseconds.
const CHECKED_AT_ONCE_MAX: usize = 4096;

/// Series that it may compute in one head. A head with more is selected again by a worker.
const LABEL_SETS_AT_ONCE_MAX: usize = 384;

/// Estimated work that it may take on: about a day of 20 series.
const AT_ONCE_NS_MAX: usize = 400_000;

/// What a look at one sample takes in functions that sort or divide.
const SLOW_LOOK_NS: usize = 16;

/// After this time it takes no further head, whatever the estimates say.
const AT_ONCE_MAX: Duration = Duration::from_micros(600);

impl Job {
    /// Computes heads in the caller's task, without blocking, and leaves the others to workers.
    pub(super) fn run_in_task(self: &Arc<Self>, sender: &MessageSender) -> Result<(), OpError> {
        let (until, mut load_ns) = (Instant::now() + AT_ONCE_MAX, 0);
        while let Some(head) = self.take() {
            let at_hand = || (Instant::now() < until).then(|| self.at_hand(head, &mut load_ns))?;
            let Some(mut selected) = at_once(at_hand) else {
                let (job, own) = (Arc::clone(self), sender.clone());
                blocking::start(move || job.work(&own, || job.run_worker(Some(head), &own)));
                self.start_workers(1, sender);
                break;
            };
            // One series says nothing about the other heads.
            let label_sets = selected.remaining.label_sets();
            if label_sets > 1 {
                let left_ns = self.remaining_ns(&selected.remaining) + label_sets * SERIES_NS;
                let took_ns = usize::try_from(selected.took.as_nanos()).unwrap_or(usize::MAX);
                self.share(took_ns.saturating_add(left_ns), sender);
            }
            BoundHead::bind(&mut selected, &JobRt::in_task(self, sender))?.run()?;
        }
        Ok(())
    }

    /// What is selected of a head, if the caller's task can compute it in addition to the `load_ns` that it has taken on.
    pub(super) fn at_hand(&self, head: usize, load_ns: &mut usize) -> Option<Selected<'_>> {
        let (head, known, started) = (&self.heads[head], self.known.as_deref(), Instant::now());
        let checked_max = (CHECKED_AT_ONCE_MAX / self.heads.len()) as u64;
        let remaining = RemainingFragment::at_hand(head, &self.fragment, known, checked_max)?;
        *load_ns = load_ns.saturating_add(self.remaining_ns(&remaining));
        (remaining.label_sets() <= LABEL_SETS_AT_ONCE_MAX && *load_ns <= AT_ONCE_NS_MAX)
            .then(|| Selected { partition: head.partition(), remaining, took: started.elapsed() })
    }

    /// About how many nanoseconds a head that is at hand still takes.
    fn remaining_ns(&self, remaining: &RemainingFragment<'_>) -> usize {
        use RangeFunction as F;
        let is_slow = |function| {
            matches!(
                function,
                F::QuantileOverTime
                    | F::MadOverTime
                    | F::StddevOverTime
                    | F::StdvarOverTime
                    | F::TsOfMinOverTime
                    | F::TsOfMaxOverTime
                    | F::Deriv
                    | F::PredictLinear
                    | F::DoubleExponentialSmoothing
            )
        };
        let weight = match self.fragment.window {
            Window::Range { function, .. } if is_slow(function) => SLOW_LOOK_NS,
            _ => 1,
        };
        let cells_ns = remaining.cells().saturating_mul(CELL_NS * (1 + self.fragment.maps.len()));
        remaining.looks().saturating_mul(weight).saturating_add(cells_ns)
    }

    /// Computes the head `next`, and further ones until none is left.
    fn run_worker(
        self: &Arc<Self>,
        mut next: Option<usize>,
        sender: &MessageSender,
    ) -> Result<(), OpError> {
        while let Some(head) = next {
            let selected = self.select(head, sender)?;
            let head_ns = estimate_ns(&selected.remaining);
            self.share(head_ns, sender);
            if head_ns.saturating_mul(self.heads.len()) >= LOW_PRIORITY_NS_MIN {
                return priority::run_low(|| {
                    self.run_selected(selected, sender)?;
                    std::iter::from_fn(|| self.take())
                        .try_for_each(|head| self.run_selected(self.select(head, sender)?, sender))
                });
            }
            self.run_selected(selected, sender)?;
            next = self.take();
        }
        Ok(())
    }

    /// Computes a head and, if its result is large, the rest of a worker's share.
    fn run_selected(&self, mut first: Selected<'_>, sender: &MessageSender) -> Result<(), OpError> {
        let rt = JobRt::new(self, sender);
        let first = BoundHead::bind(&mut first, &rt)?;
        if first.result_cells().saturating_mul(self.heads.len()) <= BUFFERED_CELLS_MAX {
            return first.run();
        }
        let share = self.heads.len().div_ceil(self.workers.load(Ordering::Relaxed));
        let others = (1..share).map_while(|_| self.take()).map(|head| self.select(head, sender));
        let mut others = others.collect::<Result<Vec<_>, _>>()?;
        let rts: Vec<_> = others.iter().map(|_| JobRt::new(self, sender)).collect();
        let others = others.iter_mut().zip(&rts).map(|(head, rt)| BoundHead::bind(head, rt));
        let others = others.collect::<Result<Vec<_>, _>>()?;
        first.run()?;
        others.into_iter().try_for_each(BoundHead::run)
    }

    /// The next head that no thread has taken.
    fn take(&self) -> Option<usize> {
        Some(self.next.fetch_add(1, Ordering::Relaxed)).filter(|head| *head < self.heads.len())
    }

    fn select(&self, head: usize, sender: &MessageSender) -> Result<Selected<'_>, OpError> {
        let (head, rt, started) = (&self.heads[head], JobRt::new(self, sender), Instant::now());
        rt.check()?;
        let mut remaining = RemainingFragment::new(head, &self.fragment, self.known.as_deref());
        rt.reserve(remaining.series_bytes())?;
        Ok(Selected { partition: head.partition(), remaining, took: started.elapsed() })
    }

    fn heads_left(&self) -> usize {
        self.heads.len().saturating_sub(self.next.load(Ordering::Relaxed))
    }

    /// Starts as many workers as the remaining heads are worth at `head_ns` each.
    fn share(self: &Arc<Self>, head_ns: usize, sender: &MessageSender) {
        self.start_workers(head_ns.saturating_mul(self.heads_left()) / SHARED_NS_MIN, sender);
    }

    /// Starts workers until there are `others` beside the first, as far as there are heads, cores and places for them.
    fn start_workers(self: &Arc<Self>, others: usize, sender: &MessageSender) {
        let wanted = (1 + others.min(self.heads_left())).min(self.limits.workers);
        let missing = self.workers.fetch_max(wanted, Ordering::Relaxed)..wanted;
        let places: Vec<_> = missing.clone().map_while(|_| self.limits.pool.worker()).collect();
        self.workers.fetch_sub(missing.len() - places.len(), Ordering::Relaxed);
        for place in places {
            let (job, sender) = (Arc::clone(self), sender.clone());
            blocking::start(move || {
                job.work(&sender, || job.run_worker(job.take(), &sender));
                drop(place);
            });
        }
    }
}

/// About how long a head takes. An instant query has few cells, however long its range is.
fn estimate_ns(remaining: &RemainingFragment<'_>) -> usize {
    let Some(fragment) = remaining.fragment() else { return 0 };
    let reading_ns = match fragment.reads_samples && !fragment.looks_at_newest_only() {
        true => usual_samples(fragment).saturating_mul(SAMPLE_NS).saturating_add(CHUNKS_NS),
        false => 0,
    };
    let series_ns = remaining.label_sets().saturating_mul(reading_ns.saturating_add(SERIES_NS));
    series_ns.saturating_add(remaining.cells().saturating_mul(CELL_NS))
}

/// About how many samples of one series `fragment` covers.
fn usual_samples(fragment: &Fragment) -> usize {
    let needs = fragment.needs();
    let length_ms = needs.end_ms.saturating_sub(needs.start_ms);
    usize::try_from(length_ms / USUAL_SCRAPE_INTERVAL_MS).unwrap_or(0)
}
