//! Section B of a frame: runs of refs that follow on one another.

use crate::SeriesRef;
use crate::varint::{put_uvarint, take_uvarint};

/// The most bytes of one run: two varints of 32 bits.
const RUN_BYTES_MAX: usize = 10;

/// Refs as they come, as runs; the last run is still open.
#[derive(Debug, Default)]
pub(super) struct RefsBuilder {
    closed: Vec<u8>,
    /// One after the last ref of the last closed run.
    closed_end: u32,
    first: u32,
    count: u32,
}

/// The raw refs of a frame, one a sample; see [`super::FrameRef::decode`].
#[derive(Debug, Clone)]
pub struct Refs<'a> {
    rest: &'a [u8],
    next: u32,
    /// Refs of this run that are still to come.
    run: u32,
    /// Refs of all runs that are still to come.
    left: usize,
}

impl RefsBuilder {
    #[inline]
    pub(super) fn push(&mut self, raw: u32) {
        if self.count > 0 && raw == self.first.wrapping_add(self.count) {
            self.count += 1;
            return;
        }
        self.close();
        (self.first, self.count) = (raw, 1);
    }

    pub(super) fn clear(&mut self) {
        self.closed.clear();
        (self.closed_end, self.first, self.count) = (0, 0, 0);
    }

    /// The size of what [`RefsBuilder::write_to`] writes.
    pub(super) fn bytes(&self) -> usize {
        let varint_bytes = |value: u32| (value | 1).ilog2() as usize / 7 + 1;
        let open = self.open().map_or(0, |(skip, more)| varint_bytes(skip) + varint_bytes(more));
        self.closed.len() + open
    }

    pub(super) const fn capacity_bytes(&self) -> usize {
        self.closed.capacity()
    }

    pub(super) fn write_to(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.closed);
        put_run(self.open(), out);
    }

    fn close(&mut self) {
        put_run(self.open(), &mut self.closed);
        self.closed_end = self.first.wrapping_add(self.count);
    }

    /// The two numbers of the open run, if there is one.
    fn open(&self) -> Option<(u32, u32)> {
        Some((zigzag(self.first.wrapping_sub(self.closed_end)), self.count.checked_sub(1)?))
    }
}

impl<'a> Refs<'a> {
    pub(super) const fn new(section: &'a [u8], samples: usize) -> Self {
        Self { rest: section, next: 0, run: 0, left: samples }
    }

    /// Begins the next run; `None` when there is none or it is cut.
    #[inline]
    fn next_run(&mut self) -> Option<()> {
        let skip = take_varint(&mut self.rest)?;
        let more = take_varint(&mut self.rest)?;
        self.next = self.next.wrapping_add(unzigzag(skip));
        self.run = more.checked_add(1)?;
        Some(())
    }
}

impl Iterator for Refs<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        if self.run == 0 {
            self.next_run()?;
        }
        let raw = self.next;
        self.next = raw.wrapping_add(1);
        self.run -= 1;
        self.left = self.left.saturating_sub(1);
        Some(raw)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Refs<'_> {}

/// Checks that `section` has exactly `samples` refs, and that those of new series are below
/// `new_series`.
pub(super) fn check(section: &[u8], samples: usize, new_series: u32) -> Result<(), &'static str> {
    let mut refs = Refs::new(section, samples);
    let mut left = samples;
    while !refs.rest.is_empty() {
        refs.next_run().ok_or("section B is truncated")?;
        left = left.checked_sub(refs.run as usize).ok_or("section B has too many refs")?;
        let last = refs.next.checked_add(refs.run - 1).ok_or("a run of refs has no end")?;
        if last >= SeriesRef::LIMIT {
            let is_new = refs.next >= SeriesRef::LIMIT && last - SeriesRef::LIMIT < new_series;
            is_new.then_some(()).ok_or("a ref points past section A")?;
        }
        refs.next = last.wrapping_add(1);
    }
    (left == 0).then_some(()).ok_or("section B has too few refs")
}

/// Small numbers for those near zero, of either sign.
const fn zigzag(delta: u32) -> u32 {
    (delta << 1) ^ (delta >> 31).wrapping_neg()
}

const fn unzigzag(zigzag: u32) -> u32 {
    (zigzag >> 1) ^ (zigzag & 1).wrapping_neg()
}

#[inline]
fn put_run(run: Option<(u32, u32)>, out: &mut Vec<u8>) {
    if let Some((skip, more)) = run {
        put_uvarint(out, skip.into());
        put_uvarint(out, more.into());
    }
}

/// Takes a varint of at most five bytes and 32 bits.
#[inline]
fn take_varint(rest: &mut &[u8]) -> Option<u32> {
    let before = rest.len();
    let value = u32::try_from(take_uvarint(rest)?).ok()?;
    (before - rest.len() <= RUN_BYTES_MAX / 2).then_some(value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest};

    use super::*;

    fn section(refs: &[u32]) -> Vec<u8> {
        let (mut builder, mut out) = (RefsBuilder::default(), Vec::new());
        refs.iter().for_each(|raw| builder.push(*raw));
        builder.write_to(&mut out);
        assert_eq!(out.len(), builder.bytes());
        out
    }

    #[test]
    fn neighbours_cost_nothing() {
        let refs: Vec<u32> = (1_000..1_500).chain(90_000..90_500).collect();
        assert_eq!(section(&refs).len(), 2 + 2 + 3 + 2);
        assert_eq!(section(&[]), [0; 0]);
        assert_eq!(section(&[0, 1, 2]), [0, 2]);
        assert_eq!(section(&[5, 4]), [10, 0, 3, 0], "one after 5 is 6, and 4 lies 2 before it");
    }

    #[test]
    fn refs_of_new_series_must_point_at_one() {
        let new = SeriesRef::LIMIT;
        assert_eq!(check(&section(&[new, new + 1]), 2, 2), Ok(()));
        let past = Err("a ref points past section A");
        assert_eq!(check(&section(&[new, new + 1]), 2, 1), past);
        assert_eq!(check(&section(&[new - 1, new]), 2, 9), past, "a run is of one kind");
        assert_eq!(check(&[0], 1, 0), Err("section B is truncated"));
        assert_eq!(check(&[0, 0xff, 0xff, 0xff, 0xff, 0x1f], 1, 0), Err("section B is truncated"));
        assert_eq!(check(&[0, 2], 2, 0), Err("section B has too many refs"));
        assert_eq!(check(&[0, 2], 4, 0), Err("section B has too few refs"));
        let all = [0, 0xff, 0xff, 0xff, 0xff, 0x0f];
        assert_eq!(check(&all, usize::MAX, 0), Err("section B is truncated"), "2^32 refs");
    }

    proptest! {
        #[test]
        fn refs_come_out_as_they_went_in(
            runs in prop::collection::vec(
                (prop_oneof![0..50_u32, any::<u32>()], 1..9_u32), 0..20),
        ) {
            let refs: Vec<u32> =
                runs.iter().flat_map(|(first, n)| (0..*n).map(|i| first.wrapping_add(i))).collect();
            let section = section(&refs);
            prop_assert!(section.len() <= runs.len() * RUN_BYTES_MAX);
            let back = Refs::new(&section, refs.len());
            prop_assert_eq!(back.len(), refs.len());
            prop_assert_eq!(back.collect::<Vec<_>>(), refs);
        }

        #[test]
        fn damaged_sections_end(bytes in prop::collection::vec(any::<u8>(), 0..40), n in 0..99_usize) {
            if check(&bytes, n, 7).is_ok() {
                prop_assert_eq!(Refs::new(&bytes, n).count(), n);
            }
        }
    }
}
