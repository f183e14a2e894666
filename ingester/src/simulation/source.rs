//! What a writer has to write: a series that is new each time, and some that go on.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use model::Labels;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::clients::Shared;
use super::history::History;
use super::site::EPOCH_MS;
use super::workload::{self, METRICS};

/// Series that a writer keeps writing to.
const SERIES: usize = 8;
/// A sample a hundred milliseconds; late ones come between.
const STEP_MS: i64 = 100;
/// With an archive, four hours pass in the time of samples while a second does, from a hundred days ago on.
const ARCHIVED: SampleTime =
    SampleTime { first_ms: EPOCH_MS - 100 * 24 * 3_600_000, factor: 4 * 3_600 };
/// How many steps late the samples of a series that goes on may be: not two hours.
const LATE_STEPS_MAX: i64 = 4;
/// The same of a new series: most come before their window is closed, and some are latecomers.
const NEW_LATE_STEPS_MAX: [i64; 2] = [24, 240];

/// How the timestamps of new samples follow from simulated time.
#[derive(Debug, Clone, Copy)]
pub(super) struct SampleTime {
    first_ms: i64,
    factor: i64,
}

/// One sample on its way.
pub(super) struct Sample {
    pub(super) labels: Labels,
    pub(super) t: i64,
    pub(super) value: f64,
}

/// What one writer writes.
pub(super) struct Source {
    /// Which writer.
    pub(super) id: usize,
    /// How often something was drawn.
    pub(super) count: u64,
    history: Rc<RefCell<History>>,
    time: SampleTime,
    /// Whether it writes the tenants and metrics of [`METRICS`].
    scales: bool,
    dice: SmallRng,
    newest: BTreeMap<Labels, i64>,
}

impl SampleTime {
    /// They are new, or run through days that can be archived.
    pub(super) const fn new(has_archive: bool) -> Self {
        if has_archive { ARCHIVED } else { Self { first_ms: EPOCH_MS, factor: 1 } }
    }

    fn now_ms(self) -> i64 {
        let elapsed_ms = turmoil::sim_elapsed().unwrap_or_default().as_millis();
        self.first_ms + self.factor * i64::try_from(elapsed_ms).unwrap_or_default()
    }

    const fn step_ms(self) -> i64 {
        self.factor * STEP_MS
    }
}

impl Source {
    pub(super) fn new(id: usize, seed: u64, shared: &Shared) -> Self {
        Self {
            id,
            count: 0,
            history: Rc::clone(&shared.history),
            time: shared.sample_time,
            scales: shared.scales,
            dice: SmallRng::seed_from_u64(seed),
            newest: BTreeMap::new(),
        }
    }

    /// One sample of a series that is new, and some of those known ones that go with it. All have one tenant.
    pub(super) fn draw(&mut self, goes_with: impl Fn(&Labels, &Labels) -> bool) -> Vec<Sample> {
        self.count += 1;
        let id = self.id;
        let (once, mut series) = self.candidates();
        series.retain(|kept| goes_with(kept, &once));
        series.retain(|_| self.dice.random_bool(0.7));
        series.push(once);
        let value = f64::from(u32::try_from(id).unwrap()) * 1e9 + self.count as f64;
        let sample = |labels: Labels| {
            let t = self.time_for(&labels);
            self.history.borrow_mut().send(&labels, t, value.to_bits());
            Sample { labels, t, value }
        };
        series.into_iter().map(sample).collect()
    }

    /// The new series, and the known ones of its tenant.
    fn candidates(&mut self) -> (Labels, Vec<Labels>) {
        let id = self.id;
        let seq = format!("{id}-{}", self.count);
        if self.scales {
            let metric = METRICS[self.dice.random_range(0..METRICS.len())];
            let own = METRICS.into_iter().enumerate().filter(|(_, other)| other.0 == metric.0);
            let kept =
                own.map(|(at, other)| workload::series(other, ("id", &*format!("{id}-{at}"))));
            return (workload::series(metric, ("seq", &*seq)), kept.collect());
        }
        let kept = (0..SERIES).map(|at| {
            let text = format!("{id}-{at}");
            Labels::from_pairs([("__name__", "kept"), ("id", &*text)])
        });
        (Labels::from_pairs([("__name__", "once"), ("seq", &*seq)]), kept.collect())
    }

    /// Later than all before, or now and then between them.
    fn time_for(&mut self, labels: &Labels) -> i64 {
        let (now_ms, step_ms) = (self.time.now_ms(), self.time.step_ms());
        let newest = self.newest.entry(labels.clone()).or_insert((now_ms / step_ms - 1) * step_ms);
        if self.dice.random_bool(0.1) {
            // Each number is drawn once: the count tells them apart.
            let late_ms = i64::try_from(self.count).unwrap() % (step_ms - 1) + 1;
            let steps = match (self.time.factor, labels.get("seq")) {
                (1, _) => 10,
                (_, None) => self.dice.random_range(0..LATE_STEPS_MAX),
                (_, Some(_)) => {
                    let most = NEW_LATE_STEPS_MAX[usize::from(self.dice.random_bool(0.1))];
                    self.dice.random_range(0..most)
                }
            };
            return *newest - steps * step_ms - late_ms;
        }
        *newest = (now_ms / step_ms * step_ms).max(*newest + step_ms);
        *newest
    }

    /// How long it takes until there is something new.
    pub(super) fn pause(&mut self) -> Duration {
        Duration::from_millis(self.dice.random_range(5..60))
    }
}
