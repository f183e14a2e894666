//! How many active series a partition has, and the key that divides them evenly.
//!
//! A series counts as active while it is in memory. Keys are taken from a sample of bounded size, so the time under the
//! lock depends neither on the number of series nor on that of metrics.

use model::Key;
use xxhash_rust::xxh3::xxh3_64;

use crate::head::Head;
use crate::split::ownership::proportion;
use crate::state::State;

/// The most series in a sample. It takes about two milliseconds, and its shares have a standard error below 1 %.
const SAMPLE_SERIES_MAX: u32 = 1 << 12;

impl Head {
    /// The number of its series in memory; cheap. It is an estimate until those that left in a split are forgotten.
    #[must_use]
    pub fn active_series(&self) -> u64 {
        let state = self.read();
        let series = u64::from(state.series_in_memory());
        if state.region_among_foreign().is_none() {
            return series;
        }
        let sample = state.sample_series();
        proportion(series, state.own_keys(&sample).len() as u64, sample.len() as u64)
    }

    /// The cut that divides its active series most evenly; `None` if that leaves less than a quarter on one side. Its region
    /// has keys on both sides of the cut.
    #[must_use]
    pub fn median_key(&self) -> Option<Key> {
        let state = self.read();
        let keys = state.own_keys(&state.sample_series());
        drop(state);
        median(keys)
    }
}

impl State {
    const fn series_in_memory(&self) -> u32 {
        self.counters.series.saturating_sub(self.evicted.series())
    }

    /// The pairs of up to [`SAMPLE_SERIES_MAX`] series in memory.
    fn sample_series(&self) -> Vec<&[u32]> {
        let stride = self.series_in_memory().div_ceil(SAMPLE_SERIES_MAX).max(1);
        // Targets repeat the same metrics, so a fixed offset within each stride could miss most of them.
        let offset = |number: u32| xxh3_64(&number.to_le_bytes()) % u64::from(stride);
        let picks = (0..SAMPLE_SERIES_MAX).map(|n| u64::from(n) * u64::from(stride) + offset(n));
        let mut picks = picks.filter_map(|pick| usize::try_from(pick).ok()).peekable();
        let (mut sample, mut start) = (Vec::new(), 0);
        for (_, page) in self.pages.iter() {
            let end = start + page.open_chunks().len();
            while let Some(pick) = picks.next_if(|pick| *pick < end) {
                sample.push(page.pairs(pick - start));
            }
            start = end;
        }
        sample
    }

    /// The key of each of these series that is in the partition's region.
    fn own_keys(&self, series: &[&[u32]]) -> Vec<Key> {
        let region = self.ownership.region.as_ref();
        let positions = series.iter().filter_map(|pairs| self.position(pairs));
        let own = positions.filter(|position| region.is_none_or(|own| own.contains(*position)));
        own.map(|position| position.key).collect()
    }
}

/// As [`Head::median_key`], for series with these keys.
fn median(mut keys: Vec<Key>) -> Option<Key> {
    keys.sort_unstable();
    let smaller_side = |at: &usize| (*at).min(keys.len() - at);
    let at = (1..keys.len()).filter(|at| keys[at - 1] != keys[*at]).max_by_key(smaller_side)?;
    let (Key(below), Key(above)) = (keys[at - 1], keys[at]);
    // The roundest key between the two, so that a cut between tenants or exporters divides neither of them.
    let cut = above & (u64::MAX << (below ^ above).ilog2());
    (4 * smaller_side(&at) >= keys.len()).then_some(Key(cut))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cut_is_the_most_even_one_and_leaves_a_quarter_on_each_side() {
        let cut = |keys: &[u64]| median(keys.iter().copied().map(Key).collect()).map(|key| key.0);
        assert_eq!([cut(&[]), cut(&[7]), cut(&[7, 7])], [None; 3]);
        assert_eq!(cut(&[4, 1, 3, 2]), Some(3));
        assert_eq!(cut(&[1, 2, 2, 2, 3, 3]), Some(3));
        assert_eq!(cut(&[0, 1, 1, 1]), Some(1));
        assert_eq!(cut(&[0, 1, 1, 1, 1]), None);
        assert_eq!(cut(&[0x1_0000_0007, 0x3_0000_0009]), Some(0x2_0000_0000));
    }
}
