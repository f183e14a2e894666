//! Decodes the needed samples of blocks.
//!
//! The series of a target have the same timestamps, and mostly follow each other in a scan. So what was decoded and
//! selected of a block's timestamps is kept for the next block of that window.

use std::ops::Range;

use model::block::BlockTimestamps;
use model::{TimeRange, TimestampMs};
use promql::fragment::NeededWindows;
use promql::source::{SampleBlock, capacity_bytes};

use crate::blocks::Block;
use crate::sealed_chunks::WINDOW_MS;

/// Consecutive windows whose timestamps are kept: more than five days.
const KEPT_WINDOWS: i64 = 64;
/// The share of a block's samples up to which picking them is faster than decoding all.
const SPARSE_SHARE_MAX: f64 = 0.3;

/// Decodes one block after the other.
#[derive(Debug, Default)]
pub(super) struct BlockDecoder {
    /// By window, modulo [`KEPT_WINDOWS`].
    kept: Vec<SelectedTimestamps>,
}

/// The needed timestamps of a block.
#[derive(Debug, Default)]
struct SelectedTimestamps {
    /// What they were selected by, and from; the range is inside the block's window.
    criteria: Option<(TimeRange, Option<NeededWindows>)>,
    encoded: Vec<u8>,
    timestamps_ms: Vec<TimestampMs>,
    /// The positions of those in the range.
    in_range: Range<usize>,
    /// The positions of those that the windows need, if there are windows.
    in_windows: Vec<u32>,
}

impl BlockDecoder {
    /// Appends samples in `range`: at least those that `windows` need. `None` when the block is damaged.
    pub(super) fn decode(
        &mut self,
        block: &Block<'_>,
        range: TimeRange,
        windows: Option<&NeededWindows>,
        out: &mut SampleBlock,
    ) -> Option<()> {
        let range =
            TimeRange::new(range.start_ms.max(block.first_ms), range.end_ms.min(block.last_ms));
        if range.is_empty() {
            return Some(());
        }
        let (timestamps, values) = block.parse()?;
        let windows = windows.copied().filter(|windows| {
            let interval_ms =
                block.last_ms.abs_diff(block.first_ms) as f64 / timestamps.count() as f64;
            windows.share(interval_ms) <= SPARSE_SHARE_MAX && !values.has_stale_markers()
        });
        if windows.is_none() && timestamps.step_ms().is_some() {
            let positions = timestamps.positions_in(range).ok()?;
            timestamps.decode(positions.clone(), &mut out.timestamps_ms).ok()?;
            return values.decode(positions, &mut out.values).ok();
        }
        let slot =
            usize::try_from(block.first_ms.div_euclid(WINDOW_MS).rem_euclid(KEPT_WINDOWS)).ok()?;
        if self.kept.len() <= slot {
            self.kept.resize_with(slot + 1, SelectedTimestamps::default);
        }
        let selected = &mut self.kept[slot];
        if selected.criteria != Some((range, windows)) || selected.encoded != block.timestamps {
            block.timestamps.clone_into(&mut selected.encoded);
            selected.select(&timestamps, range, windows)?;
        }
        if windows.is_some() {
            out.timestamps_ms.extend_from_slice(&selected.timestamps_ms);
            values.decode_at(&selected.in_windows, &mut out.values).ok()
        } else {
            out.timestamps_ms.extend_from_slice(&selected.timestamps_ms[selected.in_range.clone()]);
            values.decode(selected.in_range.clone(), &mut out.values).ok()
        }
    }

    /// About how much memory the buffers take.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |it: &SelectedTimestamps| {
            capacity_bytes(&it.encoded)
                + capacity_bytes(&it.timestamps_ms)
                + capacity_bytes(&it.in_windows)
        };
        self.kept.iter().map(bytes).sum()
    }
}

impl SelectedTimestamps {
    /// With `windows`, keeps only the timestamps that these need; otherwise all.
    fn select(
        &mut self,
        timestamps: &BlockTimestamps<'_>,
        range: TimeRange,
        windows: Option<NeededWindows>,
    ) -> Option<()> {
        self.criteria = None;
        let all = &mut self.timestamps_ms;
        all.clear();
        timestamps.decode(0..timestamps.count(), all).ok()?;
        let start = all.iter().take_while(|t| **t < range.start_ms).count();
        let behind = all[start..].iter().rev().take_while(|t| **t > range.end_ms).count();
        self.in_range = start..all.len() - behind;
        if let Some(windows) = windows {
            self.in_windows.clear();
            windows.put_positions(&all[self.in_range.clone()], &mut self.in_windows);
            let start = u32::try_from(start).ok()?;
            for (i, position) in self.in_windows.iter_mut().enumerate() {
                *position += start;
                all[i] = all[*position as usize];
            }
            all.truncate(self.in_windows.len());
        }
        self.criteria = Some((range, windows));
        Some(())
    }
}
