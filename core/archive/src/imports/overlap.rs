//! Which imported samples are added to a series that has samples already.
//!
//! Two servers scrape a target at different instants, so a union would double `count_over_time` and invent counter resets.
//! Existing samples always stay, and adding the same candidates again changes nothing. Interrupted merges rely on that.

use model::TimestampMs;
use model::rollup::SampleRollup;
use serde::{Deserialize, Serialize};

use crate::raw::{DayBuffer, DaySamples};

/// Samples that are no further apart leave no gap in a graph: PromQL's default lookback.
const GAP_MS: u64 = 5 * 60_000;

/// The most distances from which an interval is estimated.
const DISTANCES_MAX: usize = 63;

/// What happens where both sides have samples of a series.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// Add samples only where the series has a gap.
    #[default]
    Fill,
    /// Add every sample with a new timestamp.
    Union,
}

impl Overlap {
    /// Replaces `taken` with the indexes of the candidates that are added. Both sides ascend.
    ///
    /// [`Self::Fill`] drops a candidate if the preferred side has a sample within half of the candidates' interval (at most
    /// five minutes), or one on each side that are at most five minutes apart.
    pub fn select(
        self,
        preferred_ms: &[TimestampMs],
        candidates_ms: &[TimestampMs],
        taken: &mut Vec<usize>,
    ) {
        taken.clear();
        if preferred_ms.is_empty() {
            taken.extend(0..candidates_ms.len());
            return;
        }
        let interval_ms = interval_ms(candidates_ms).or_else(|| interval_ms(preferred_ms));
        let near_ms = self.near_ms(interval_ms.unwrap_or(0));
        let gap_ms = if self == Self::Fill { GAP_MS } else { 0 };
        let mut next = 0;
        for (at, t) in candidates_ms.iter().enumerate() {
            while preferred_ms.get(next).is_some_and(|preferred| preferred < t) {
                next += 1;
            }
            let distance = |other: Option<&i64>| other.map_or(u64::MAX, |it| it.abs_diff(*t));
            let (before, after) =
                (distance(preferred_ms[..next].last()), distance(preferred_ms.get(next)));
            if before.min(after) > near_ms && before.saturating_add(after) > gap_ms {
                taken.push(at);
            }
        }
    }

    /// The same for rollups of one tier, which cannot be divided. A candidate is added if its window is empty, or if it
    /// lies before or after all samples of the window. Returns the number of samples that were added.
    pub fn add_rollups<R: SampleRollup>(
        self,
        preferred: &mut DayBuffer<R>,
        candidates: DaySamples<'_, R>,
    ) -> u64 {
        if preferred.values.is_empty() {
            preferred.append(candidates);
            return candidates.values.iter().map(R::count).sum();
        }
        let mut added = 0;
        for (end_ms, candidate) in candidates.timestamps_ms.iter().zip(candidates.values) {
            match preferred.timestamps_ms.binary_search(end_ms) {
                Ok(at) => match self.joined(&preferred.values[at], candidate) {
                    Some(joined) => preferred.values[at] = joined,
                    None => continue,
                },
                Err(at) => {
                    preferred.timestamps_ms.insert(at, *end_ms);
                    preferred.values.insert(at, candidate.clone());
                }
            }
            added += candidate.count();
        }
        added
    }

    /// Both rollups of a window as one, unless they overlap.
    fn joined<R: SampleRollup>(self, preferred: &R, candidate: &R) -> Option<R> {
        if candidate.count() == 0 || preferred.count() == 0 {
            return (candidate.count() > 0).then(|| candidate.clone());
        }
        let (earlier, later) = match preferred.times_ms() < candidate.times_ms() {
            true => (preferred, candidate),
            false => (candidate, preferred),
        };
        let (last_ms, first_ms) = (earlier.times_ms().1, later.times_ms().0);
        // Two single samples may be one scrape as two replicas have seen it.
        let is_pair = candidate.count() == 1 && preferred.count() == 1;
        let near_ms = if is_pair { self.near_ms(GAP_MS) } else { 0 };
        (last_ms < first_ms && last_ms.abs_diff(first_ms) > near_ms).then(|| earlier.then(later))
    }

    fn near_ms(self, interval_ms: u64) -> u64 {
        if self == Self::Fill { (interval_ms / 2).min(GAP_MS) } else { 0 }
    }
}

/// The median distance of samples, which ignores gaps and jitter.
fn interval_ms(times: &[TimestampMs]) -> Option<u64> {
    let pairs = times.windows(2).step_by(times.len() / DISTANCES_MAX + 1);
    let mut distances: Vec<u64> = pairs.map(|pair| pair[1].abs_diff(pair[0])).collect();
    let middle = distances.len().checked_sub(1)? / 2;
    Some(*distances.select_nth_unstable(middle).1)
}
