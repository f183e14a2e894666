//! Curves by which the numbers of the demo rise and fall: sums of waves.
//!
//! What has flowed by a curve up to an instant is a sum of waves, too. So a counter follows from the time alone, like
//! everything else: samples of the past and those of now fit together, and nothing has to be remembered.

use std::f64::consts::TAU;

const HOUR_S: f64 = 3_600.0;
const DAY_S: f64 = 24.0 * HOUR_S;

/// People sleep, have lunch, and do other things at weekends. The week of Unix time begins with a Thursday.
const HABITS: [Wave; 3] = [
    Wave { period_s: DAY_S, height: 0.42, peak_s: 14.0 * HOUR_S },
    Wave { period_s: DAY_S / 2.0, height: 0.1, peak_s: 10.0 * HOUR_S },
    Wave { period_s: 7.0 * DAY_S, height: 0.1, peak_s: 0.0 },
];

/// By day, more requests than usual are slow.
const RUSH: Wave = Wave { period_s: DAY_S, height: 0.6, peak_s: 14.0 * HOUR_S };

/// The periods of what is noise to people.
const NOISE_S: [f64; 3] = [11_000.0, 1_700.0, 190.0];

/// Goes around 1, and never down to 0: the heights of its waves come to less than 1.
#[derive(Debug, Clone)]
pub(super) struct Curve(Vec<Wave>);

/// Times are seconds since 1970.
#[derive(Debug, Clone, Copy)]
struct Wave {
    period_s: f64,
    height: f64,
    peak_s: f64,
}

impl Curve {
    /// As people are awake. The noise follows from `hash`.
    pub(super) fn daily(hash: u64) -> Self {
        Self(noise(hash, 0.07).chain(HABITS).collect())
    }

    /// The same, and more so.
    pub(super) fn rush(hash: u64) -> Self {
        let [_, lunch, weekend] = HABITS;
        Self(noise(hash, 0.04).chain([RUSH, lunch, weekend]).collect())
    }

    /// The same by day and night.
    pub(super) fn steady(hash: u64) -> Self {
        Self(noise(hash, 0.03).collect())
    }

    pub(super) fn at(&self, t_s: f64) -> f64 {
        1.0 + self.0.iter().map(|wave| wave.height * wave.angle(t_s).cos()).sum::<f64>()
    }

    /// What has flowed up to an instant, of 1 a second on average.
    pub(super) fn flowed(&self, t_s: f64) -> f64 {
        let waves = self.0.iter().map(|wave| {
            let height = wave.height * wave.period_s / TAU;
            height * wave.angle(t_s).sin()
        });
        t_s + waves.sum::<f64>()
    }
}

impl Wave {
    fn angle(&self, t_s: f64) -> f64 {
        (t_s - self.peak_s) / self.period_s * TAU
    }
}

/// Each wave has its peak where some bits of `hash` say.
fn noise(hash: u64, height: f64) -> impl Iterator<Item = Wave> {
    let [a, b, c, d, e, f, ..] = hash.to_le_bytes();
    let bits = [[a, b], [c, d], [e, f]].map(u16::from_le_bytes);
    NOISE_S.into_iter().zip(bits).map(move |(period_s, bits)| {
        let peak_s = f64::from(bits) / 65_536.0 * period_s;
        Wave { period_s, height, peak_s }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_curve_never_gets_to_zero_and_flows_by_what_it_is() {
        let hash = 0x0123_4567_89ab_cdef;
        for curve in [Curve::daily(hash), Curve::rush(hash), Curve::steady(hash)] {
            for minute in 0..7 * 24 * 60 {
                let t_s = 1.8e9 + 60.0 * f64::from(minute);
                assert!(curve.at(t_s) > 0.0, "{minute}");
                let flowed = curve.flowed(t_s + 1.0) - curve.flowed(t_s);
                assert!((flowed - curve.at(t_s + 0.5)).abs() < 1e-3, "{minute}: {flowed}");
            }
        }
    }

    #[test]
    fn people_are_awake_by_day() {
        let (curve, monday_s) = (Curve::daily(1), 4.0 * DAY_S);
        assert!(curve.at(monday_s + 14.0 * HOUR_S) > 1.05);
        assert!(curve.at(monday_s + 3.0 * HOUR_S) < 0.8);
    }
}
