//! One series of the demo: its labels, and its value at any instant.

use model::{Labels, Sample, TimestampMs};

use super::curve::Curve;

/// A series whose samples follow from their times.
#[derive(Debug, Clone)]
pub(super) struct DemoSeries {
    pub(super) labels: Labels,
    pub(super) measure: Measure,
    pub(super) starts: Starts,
    /// Values are rounded down to so many digits after the point.
    pub(super) digits: i32,
}

/// What a series shows.
#[derive(Debug, Clone)]
pub(super) enum Measure {
    Constant(f64),
    /// When the program was started.
    Start,
    /// Goes around a level.
    Level(Flow),
    /// Goes from one value to another, and begins again.
    Ramp {
        from: f64,
        to: f64,
        period_s: f64,
    },
    /// Counts what flows in since the program was started.
    Counter(Vec<Flow>),
}

/// A curve around `level`, or so much a second.
#[derive(Debug, Clone)]
pub(super) struct Flow {
    pub(super) level: f64,
    pub(super) curve: Curve,
}

/// A program is started again and again, for a new version. Then its counters begin with 0.
#[derive(Debug, Clone, Copy)]
pub(super) struct Starts {
    /// One of them, in seconds since 1970.
    pub(super) first_s: f64,
    pub(super) period_s: f64,
}

impl DemoSeries {
    /// The samples at these times.
    pub(super) fn samples(
        &self,
        times_ms: impl IntoIterator<Item = TimestampMs>,
    ) -> impl Iterator<Item = Sample> {
        let scale = 10_f64.powi(self.digits);
        // When the program was started last, and what had flowed by then.
        let mut last = (f64::NAN, 0.0);
        times_ms.into_iter().map(move |timestamp_ms| {
            let t_s = timestamp_ms as f64 / 1e3;
            let value = match &self.measure {
                Measure::Constant(value) => *value,
                Measure::Start => self.starts.last(t_s),
                Measure::Level(Flow { level, curve }) => level * curve.at(t_s),
                Measure::Ramp { from, to, period_s } => {
                    let part = (t_s - self.starts.first_s).rem_euclid(*period_s) / period_s;
                    from + part * (to - from)
                }
                Measure::Counter(flows) => {
                    let start_s = self.starts.last(t_s);
                    if last.0 != start_s {
                        last = (start_s, flowed(flows, start_s));
                    }
                    flowed(flows, t_s) - last.1
                }
            };
            Sample { timestamp_ms, value: (value * scale).floor() / scale }
        })
    }
}

fn flowed(flows: &[Flow], t_s: f64) -> f64 {
    flows.iter().map(|flow| flow.level * flow.curve.flowed(t_s)).sum()
}

impl Starts {
    fn last(&self, t_s: f64) -> f64 {
        t_s - (t_s - self.first_s).rem_euclid(self.period_s)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn series(measure: Measure, digits: i32) -> DemoSeries {
        let starts = Starts { first_s: 600.0, period_s: 86_400.0 };
        DemoSeries { labels: Labels::empty(), measure, starts, digits }
    }

    #[test]
    fn a_counter_ascends_until_its_program_is_started_again() {
        let flow = Flow { level: 2.5, curve: Curve::daily(3) };
        let counter = series(Measure::Counter(vec![flow]), 0);
        let times = (0..24 * 60).map(|minute| 600_000 + minute * MINUTE_MS);
        let values: Vec<f64> = counter.samples(times).map(|sample| sample.value).collect();
        assert!(values.is_sorted() && values[0] == 0.0, "{values:?}");
        let day = 2.5 * 86_400.0;
        assert!((values[values.len() - 1] - day).abs() < 0.15 * day, "{values:?}");
        let next = counter.samples([600_000 + 24 * 60 * MINUTE_MS]).next().unwrap();
        assert_eq!(next.value, 0.0);
    }

    #[test]
    fn a_sample_does_not_depend_on_those_before_it() {
        let flow = Flow { level: 0.3, curve: Curve::steady(3) };
        for measure in [
            Measure::Counter(vec![flow.clone(), flow.clone()]),
            Measure::Level(flow),
            Measure::Ramp { from: 9.0, to: 1.0, period_s: 777.0 },
            Measure::Start,
        ] {
            let series = series(measure, 3);
            let times: Vec<i64> = (0..3_000).map(|minute| minute * MINUTE_MS).collect();
            for (sample, t) in series.samples(times.clone()).zip(times) {
                let alone = series.samples([t]).next().unwrap();
                assert!(sample.same_bits(alone), "{sample:?} {alone:?}");
            }
        }
    }
}
