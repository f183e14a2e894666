//! Decodes the needed samples of blocks.

use model::TimeRange;
use promql::fragment::NeededWindows;
use promql::source::SampleBlock;

use super::timestamps::TimestampCache;
use crate::blocks::Block;

/// The share of a block's samples up to which picking them is faster than decoding all.
const SPARSE_SHARE_MAX: f64 = 0.3;

/// Appends samples in `range`: at least those that `windows` need. `None` when the block is damaged.
pub(super) fn decode(
    block: &Block<'_>,
    range: TimeRange,
    windows: Option<&NeededWindows>,
    cache: &mut TimestampCache,
    out: &mut SampleBlock,
) -> Option<()> {
    let range = TimeRange::new(range.start_ms.max(block.first_ms), range.end_ms.min(block.last_ms));
    if range.is_empty() {
        return Some(());
    }
    let (timestamps, values) = block.parse()?;
    let windows = windows.copied().filter(|windows| {
        let interval_ms = block.last_ms.abs_diff(block.first_ms) as f64 / timestamps.count() as f64;
        windows.share(interval_ms) <= SPARSE_SHARE_MAX && !values.has_stale_markers()
    });
    if windows.is_none() && timestamps.step_ms().is_some() {
        let positions = timestamps.positions_in(range).ok()?;
        timestamps.decode(positions.clone(), &mut out.timestamps_ms).ok()?;
        return values.decode(positions, &mut out.values).ok();
    }
    let needed = cache.of_block(&timestamps, block.timestamps, range, windows)?;
    out.timestamps_ms.extend_from_slice(needed.timestamps_ms);
    if windows.is_some() {
        values.decode_at(needed.in_windows, &mut out.values).ok()
    } else {
        values.decode(needed.in_range, &mut out.values).ok()
    }
}
