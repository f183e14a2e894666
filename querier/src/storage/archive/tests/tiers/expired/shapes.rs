//! The series of the comparison.

use std::f64::consts::TAU;

use super::samples::FinestTiers;
use super::*;

/// The number of archived days.
pub(super) const HISTORY_DAYS: i64 = 10;

/// The usual number of seconds between two samples.
const SCRAPE: i64 = 60;

/// The course of a series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Line,
    /// The same with the outages of [`Shape::Gaps`].
    LineWithGaps,
    DailySine,
    /// A level that jumps every day or two.
    LevelShifts,
    /// Noise on a trend, with rare peaks and drops.
    Spikes,
    /// Rises by a little more or less at every sample.
    Meter,
    FallingMeter,
    /// A counter that restarts every few hours, and has start timestamps.
    Counter,
    /// A counter that starts late, ends early, and has outages and stale markers.
    Gaps,
    /// A counter whose interval changes between 20 seconds and 40 minutes.
    Intervals,
    /// A daily cycle with noise, whose rollups have distributions.
    Distributed,
    /// [`Shape::Counter`] as a native histogram.
    Histogram,
}

impl Shape {
    pub(super) const ALL: [Self; 12] = [
        Self::Line,
        Self::LineWithGaps,
        Self::DailySine,
        Self::LevelShifts,
        Self::Spikes,
        Self::Meter,
        Self::FallingMeter,
        Self::Counter,
        Self::Gaps,
        Self::Intervals,
        Self::Distributed,
        Self::Histogram,
    ];

    pub(super) fn labels(self) -> Labels {
        let name = if self == Self::Distributed { "http_total" } else { "signal_total" };
        labels(&[("__name__", name), ("instance", &format!("{self:?}"))])
    }

    pub(super) fn selector(self) -> String {
        format!("{}{{instance=\"{self:?}\"}}", self.labels().metric_name())
    }

    pub(super) const fn is_evenly_spaced(self) -> bool {
        !matches!(self, Self::Gaps | Self::LineWithGaps | Self::Intervals)
    }

    pub(super) const fn is_counter(self) -> bool {
        matches!(self, Self::Meter | Self::Counter | Self::Gaps | Self::Intervals | Self::Histogram)
    }

    const fn has_starts(self) -> bool {
        matches!(self, Self::Counter | Self::Histogram)
    }
}

/// Generates the samples of one series in order of time.
struct Generator {
    shape: Shape,
    seed: i64,
    /// The value of a counter or a meter.
    total: f64,
}

pub(super) fn history(seed: i64, finest: &FinestTiers) -> History {
    let series = |shape| Generator { shape, seed, total: 1e4 }.series(finest);
    let mut series = Shape::ALL.map(series).to_vec();
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    History { series, seed }
}

impl Generator {
    fn series(mut self, finest: &FinestTiers) -> MemorySeries {
        let mut series = MemorySeries::of_numbers(self.shape.labels(), vec![]);
        let mut second = -HISTORY_DAYS * DAY + 1 + self.seed % (SCRAPE - 1);
        let mut previous = 0.0;
        let mut start_ms = 1;
        let last_rollup_ms = finest.last_rollup_ms();
        while second < HELD {
            let t = (MIDNIGHT + second) * 1000 + 17;
            let value = self.value(second);
            // Rollups have no start timestamps, so these change only after the last one. Some restarts have no decrease.
            let has_restarted = value < previous || self.random(3, second, 500) == 0;
            if has_restarted && t > last_rollup_ms {
                start_ms = t - 5_000;
            }
            previous = value;
            if self.shape == Shape::Histogram {
                series.histograms.push((t, Arc::new(histogram_of(value))));
            } else if !self.is_missing(second) {
                series.numbers.push((t, value));
            } else if !self.is_missing(second - SCRAPE) && self.random(4, second, 2) == 0 {
                series.numbers.push((t, stale_nan()));
            }
            if self.shape.has_starts() {
                series.starts_ms.insert(t, start_ms);
            }
            second += self.interval(second);
        }
        series
    }

    fn value(&mut self, second: i64) -> f64 {
        let noise = self.random(0, second, 10) as f64;
        let sine = (TAU * (second + self.seed * 97) as f64 / DAY as f64).sin();
        match self.shape {
            Shape::Line | Shape::LineWithGaps => 1_000.0 + second as f64 / 8.0,
            Shape::DailySine => 500.0 + 200.0 * sine,
            Shape::LevelShifts => 100.0 * self.random(1, second.div_euclid(37 * HOUR), 10) as f64,
            Shape::Spikes => match self.random(1, second, 2_000) {
                0 => 5_000.0,
                1 => 0.0,
                _ => 300.0 + second as f64 / 10_000.0 + noise,
            },
            Shape::Distributed => 500.0 + 200.0 * sine + noise,
            Shape::Meter => self.add(100.0 + noise / 10.0),
            Shape::FallingMeter => 1e7 - self.add(100.0 + noise / 10.0),
            Shape::Counter | Shape::Gaps | Shape::Intervals | Shape::Histogram => {
                if self.random(1, second, 400) == 0 {
                    self.total = 0.0;
                }
                self.add(20.0 + noise)
            }
        }
    }

    fn add(&mut self, increase: f64) -> f64 {
        self.total += increase;
        self.total
    }

    fn interval(&self, second: i64) -> i64 {
        match (self.shape, self.random(2, second.div_euclid(29 * HOUR), 4)) {
            (Shape::Intervals, 0) => 20,
            (Shape::Intervals, 1) => 170,
            (Shape::Intervals, 2) => 2_400,
            _ => SCRAPE,
        }
    }

    fn is_missing(&self, second: i64) -> bool {
        let life = -HISTORY_DAYS * DAY + self.seed * 211..HELD - self.seed * 337;
        let is_down = self.random(2, second.div_euclid(5_000), 9) == 0;
        let is_missed = self.random(3, second, 15) == 0;
        matches!(self.shape, Shape::Gaps | Shape::LineWithGaps)
            && (!life.contains(&second) || is_down || is_missed)
    }

    /// A number below `limit` that depends on the seed, on its `purpose` and on `position`.
    fn random(&self, purpose: i64, position: i64, limit: i64) -> i64 {
        let mix = |it: i64| (it ^ (it >> 31)).wrapping_mul(0x2545_f491_4f6c_dd1d);
        (mix(mix(mix(position) ^ (self.seed * 8 + purpose))) >> 24).rem_euclid(limit)
    }
}

fn histogram_of(value: f64) -> Histogram {
    let positive = Side::consecutive(1, vec![value, 2.0 * value]);
    Histogram { count: 3.0 * value, sum: 5.0 * value, positive, ..Histogram::default() }
}
