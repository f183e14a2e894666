//! A query may ask one source for some steps and another one for the others: it gets what one source alone would say.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::LazyLock;

use model::{TimeRange, TimestampMs};
use promql::fragment::Fragment;
use promql::memory::MemorySource;
use promql::roster::SharedRoster;
use promql::tile::{TileView, is_absent};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::client::FragmentMessage;
use crate::testing::{answer_of, partition, planned_fragments};

/// All that compute something at several steps.
static FRAGMENTS: LazyLock<Vec<Fragment>> = LazyLock::new(|| {
    let mut fragments = planned_fragments();
    fragments.retain(|fragment| fragment.grid.steps > 1 && !fragment.window.sends_samples());
    fragments
});

/// What a source says: each series (or group) with its value at each step, as text, and all remarks.
#[derive(Debug, Default)]
struct Heard {
    steps: usize,
    series: BTreeMap<String, Vec<Option<String>>>,
    annotations: BTreeSet<String>,
}

impl Heard {
    fn of(fragment: &Fragment, partition: &MemorySource) -> Self {
        let mut heard = Self { steps: fragment.grid.steps, ..Self::default() };
        let mut series = SharedRoster::default();
        for message in answer_of(PartitionId(0), partition, fragment).unwrap() {
            match message {
                FragmentMessage::Roster { roster, .. } => series = roster,
                FragmentMessage::Tile { tile, .. } => {
                    let tile = promql::tile::to_dense(&tile).unwrap();
                    heard.read(&series, &TileView::new(&tile, fragment.grid.steps).unwrap());
                }
                FragmentMessage::End { annotations, .. } => {
                    heard.annotations = annotations.iter().map(|it| format!("{it:?}")).collect();
                }
            }
        }
        heard
    }

    fn read(&mut self, roster: &SharedRoster, tile: &TileView<'_>) {
        for (row, series) in tile.series().iter().enumerate() {
            let (parts, mut histograms) = (tile.parts(row), vec![]);
            tile.histograms(row, &mut histograms).unwrap();
            let value = |step: usize| {
                let histogram = histograms.iter().find(|it| it.step as usize == step);
                let histogram = histogram.map(|it| &it.value);
                let bits: Vec<u64> = parts.iter().map(|part| part[step].to_bits()).collect();
                let is_there = histogram.is_some() || !is_absent(parts[0][step]);
                is_there.then(|| format!("{bits:x?} {histogram:?}"))
            };
            let labels = roster.series[*series as usize].to_string();
            self.series.insert(labels, (0..self.steps).map(value).collect());
        }
    }

    /// The values at some steps, of series that have any.
    fn at(&self, steps: Range<usize>) -> BTreeMap<&str, &[Option<String>]> {
        let series = self.series.iter();
        let series = series.map(|(labels, values)| (&**labels, &values[steps.clone()]));
        series.filter(|(_, values)| values.iter().any(Option::is_some)).collect()
    }
}

/// A partition that lacks some samples.
fn partition_with_gaps(id: u32, is_there: &[bool]) -> MemorySource {
    let mut partition = partition(id);
    for (i, series) in partition.0.iter_mut().enumerate() {
        let is_there = |at: usize| is_there[(at * 7 + i) % is_there.len()];
        let mut at = 0..;
        series.numbers.retain(|_| at.next().is_some_and(is_there));
        series.histograms.retain(|_| at.next().is_some_and(is_there));
    }
    partition
}

/// What is left of it in a source that has samples at these times only.
fn within(partition: &MemorySource, range: TimeRange) -> MemorySource {
    let mut partition = partition.clone();
    for series in &mut partition.0 {
        series.numbers.retain(|(t, _): &(TimestampMs, _)| range.contains(*t));
        series.histograms.retain(|(t, _)| range.contains(*t));
    }
    partition
}

proptest! {
    #[test]
    fn two_runs_of_steps_say_what_the_whole_says(
        which: Index,
        cut: Index,
        id in 0_u32..9,
        is_there in vec(any::<bool>(), 1..40),
    ) {
        let (fragment, partition) = (which.get(&FRAGMENTS), partition_with_gaps(id, &is_there));
        let (whole, steps) = (Heard::of(fragment, &partition), fragment.grid.steps);
        let cut = 1 + cut.index(steps - 1);
        let first = Heard::of(&fragment.at_steps(0..cut), &partition);
        let rest = Heard::of(&fragment.at_steps(cut..steps), &partition);
        prop_assert_eq!(first.at(0..cut), whole.at(0..cut), "before step {} of {}", cut, fragment);
        prop_assert_eq!(rest.at(0..steps - cut), whole.at(cut..steps), "from step {} of {}", cut, fragment);
        let annotations: BTreeSet<String> = &first.annotations | &rest.annotations;
        prop_assert_eq!(annotations, whole.annotations, "{}", fragment);
    }

    #[test]
    fn each_source_answers_the_steps_whose_samples_it_has(
        which: Index,
        boundary_ms in -60_000_i64..660_000,
        id in 0_u32..9,
        is_there in vec(any::<bool>(), 1..40),
    ) {
        let (fragment, partition) = (which.get(&FRAGMENTS), partition_with_gaps(id, &is_there));
        let whole = Heard::of(fragment, &partition);
        for complete in [
            TimeRange::new(i64::MIN, boundary_ms),
            TimeRange::new(boundary_ms + 1, i64::MAX),
        ] {
            let steps = fragment.steps_within(complete);
            if steps.is_empty() {
                continue;
            }
            let some = Heard::of(&fragment.at_steps(steps.clone()), &within(&partition, complete));
            let expected = whole.at(steps.clone());
            prop_assert_eq!(some.at(0..steps.len()), expected, "{:?}, {}", steps, fragment);
        }
    }
}
