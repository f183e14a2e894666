//! Loading scattered memory into the CPU's cache before it is used.
//!
//! A loop that does much for each series waits for one cache miss after the other. A short loop that only reads has about
//! ten of them in flight. Ordinary loads are used because prefetch instructions need `unsafe`. No result depends on this.

/// For how many series memory is loaded at a time: enough to overlap, and few enough to stay in the cache.
pub const PREFETCHED_SERIES: usize = 64;

/// Reads all `values`, and discards them.
#[inline]
pub fn prefetch(values: impl Iterator<Item = u64>) {
    std::hint::black_box(values.fold(0, |all, value| all ^ value));
}

/// A value for [`prefetch`] that depends on the first, the middle and the last of `items`. That covers three cache lines
/// without a loop, whose end would be mispredicted.
#[inline]
#[must_use]
pub fn probe<T: Copy + Into<u64>>(items: &[T]) -> u64 {
    let Some(last) = items.last() else { return 0 };
    let [first, middle, last]: [u64; 3] = [items[0], items[items.len() / 2], *last].map(Into::into);
    first ^ middle ^ last
}
