//! Adds the buckets of one side to another of the same schema, span by span.
//!
//! Histograms that are added mostly have the same buckets, or a subset. Each span is then one loop over two slices, which
//! becomes vector code and allocates nothing.

use super::{BucketSpan, Side};

impl Side {
    /// Adds `sign` times `other`. Returns `false`, and adds nothing, if the spans do not ascend.
    #[inline]
    pub(super) fn add_runs(&mut self, other: &Self, sign: f64) -> bool {
        if !self.contains(other) && !self.include(other) {
            return false;
        }
        visit_runs(&self.spans, other, |at, added| {
            let counts = self.counts.get_mut(at..).unwrap_or_default();
            counts.iter_mut().zip(added).for_each(|(count, added)| *count += sign * added);
        })
    }

    /// Whether each span of `other` lies inside one of these.
    #[inline]
    pub(super) fn contains(&self, other: &Self) -> bool {
        visit_runs(&self.spans, other, |_, _| {})
    }

    /// Inserts the buckets of `other` that are missing, with the count −0, which changes no number that is added to it.
    /// Returns `false` if the spans do not ascend.
    pub(super) fn include(&mut self, other: &Self) -> bool {
        let Some(spans) = union(&self.spans, &other.spans) else { return false };
        let buckets: usize = spans.iter().map(|span| span.length as usize).sum();
        if buckets > self.counts.len() + other.counts.len() {
            return false;
        }
        let mut counts = vec![-0.0; buckets];
        let copy = |at: usize, own: &[f64]| {
            counts[at..].iter_mut().zip(own).for_each(|(count, own)| *count = *own);
        };
        if !visit_runs(&spans, self, copy) {
            return false;
        }
        *self = Self { spans, counts };
        self.contains(other)
    }
}

/// Calls `visit` with the counts of consecutive spans of `side`, and their position among the buckets of `spans`. Stops and
/// returns `false` at a span that does not lie inside one of these.
#[inline]
pub(super) fn visit_runs(
    spans: &[BucketSpan],
    side: &Side,
    mut visit: impl FnMut(usize, &[f64]),
) -> bool {
    if spans == side.spans {
        visit(0, &side.counts);
        return true;
    }
    let (mut outer, mut counts) = (index_ranges(spans), side.counts.as_slice());
    // The current one of `spans`, and how many buckets come before it.
    let (mut around, mut before) = ((0, 0), 0);
    for (start, end) in index_ranges(&side.spans) {
        while start < around.0 || around.1 < end {
            let Some(next) = outer.next() else { return false };
            (before, around) = (before + around.1 - around.0, next);
        }
        let run = usize::try_from(end - start).ok().and_then(|length| counts.split_off(..length));
        let (Some(run), Ok(at)) = (run, usize::try_from(before + start - around.0)) else {
            return false;
        };
        visit(at, run);
    }
    true
}

/// The first index of each span that has buckets, and the one after its last.
#[inline]
fn index_ranges(spans: &[BucketSpan]) -> impl Iterator<Item = (i64, i64)> {
    let ranges = spans.iter().scan(0_i64, |end, span| {
        let start = *end + i64::from(span.offset);
        *end = start + i64::from(span.length);
        Some((start, *end))
    });
    ranges.filter(|(start, end)| start < end)
}

/// The fewest spans that have the buckets of both; `None` if a number overflows.
fn union(left: &[BucketSpan], right: &[BucketSpan]) -> Option<Vec<BucketSpan>> {
    let (mut left, mut right) = (index_ranges(left).peekable(), index_ranges(right).peekable());
    let (mut spans, mut past) = (Vec::<BucketSpan>::new(), 0);
    loop {
        let own = left.next_if(|own| right.peek().is_none_or(|other| own <= other));
        let Some((start, end)) = own.or_else(|| right.next()) else { return Some(spans) };
        match spans.last_mut() {
            Some(_) if end <= past => continue,
            Some(last) if start <= past => {
                last.length = last.length.checked_add(u32::try_from(end - past).ok()?)?;
            }
            _ => spans.push(BucketSpan {
                offset: i32::try_from(start - past).ok()?,
                length: u32::try_from(end - start).ok()?,
            }),
        }
        past = end;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;

    /// Some spans are empty, and some follow each other without a gap.
    fn sides() -> impl Strategy<Value = Side> {
        let span = (0..4_i32, prop::collection::vec(0..3_u8, 0..5));
        (-6..3_i32, prop::collection::vec(span, 0..4)).prop_map(|(mut first, spans)| {
            let mut side = Side::default();
            for (gap, counts) in spans {
                let offset = gap + std::mem::take(&mut first);
                let length = u32::try_from(counts.len()).unwrap();
                side.spans.push(BucketSpan { offset, length });
                side.counts.extend(counts.into_iter().map(f64::from));
            }
            side
        })
    }

    fn bits(side: &Side) -> Vec<(i32, u64)> {
        side.indexed().map(|(index, count)| (index, count.to_bits())).collect()
    }

    proptest! {
        #[test]
        fn adding_spans_equals_adding_buckets(own in sides(), other in sides()) {
            for sign in [1.0, -1.0] {
                let (mut by_span, mut by_bucket) = (own.clone(), own.clone());
                prop_assert!(by_span.add_runs(&other, sign));
                by_bucket.add(other.indexed().map(|(index, count)| (index, sign * count)));
                prop_assert_eq!(bits(&by_span), bits(&by_bucket));
            }
        }

        #[test]
        fn buckets_that_are_present_are_added_in_place(mut own in sides(), other in sides()) {
            prop_assert!(own.include(&other));
            let buffers = (own.spans.as_ptr(), own.counts.as_ptr());
            prop_assert!(own.add_runs(&other, 1.0));
            prop_assert_eq!(buffers, (own.spans.as_ptr(), own.counts.as_ptr()));
        }
    }
}
