//! Sets of hash slots: one dimension of a [`Region`](crate::Region).

use std::fmt;

use crate::codec::{CodecError, FieldReader};
use crate::shard::Slot;

/// Some of the slots. Those of one partition are mostly neighbours, so a set is a few runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlotSet(
    /// Ascending; none touches the next one.
    Vec<Run>,
);

/// Neighbours, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    first: u16,
    last: u16,
}

impl SlotSet {
    /// The slots from `first` to `last`; none if `last` is lower.
    #[must_use]
    pub fn range(first: u16, last: u16) -> Self {
        Self((first <= last).then_some(Run { first, last }).into_iter().collect())
    }

    /// The first and the last slot of each run, ascending.
    pub fn runs(&self) -> impl Iterator<Item = (u16, u16)> {
        self.0.iter().map(|run| (run.first, run.last))
    }

    /// Whether `slot` is one of them.
    #[inline]
    #[must_use]
    pub fn contains(&self, Slot(slot): Slot) -> bool {
        let at = self.0.partition_point(|run| run.last < slot);
        self.0.get(at).is_some_and(|run| run.first <= slot)
    }

    /// How many there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.iter().copied().map(Run::count).sum()
    }

    /// The slots of both.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let mut runs: Vec<Run> = self.0.iter().chain(&other.0).copied().collect();
        runs.sort_unstable_by_key(|run| run.first);
        let mut joined: Vec<Run> = Vec::with_capacity(runs.len());
        for run in runs {
            match joined.last_mut() {
                Some(last) if run.first <= last.last.saturating_add(1) => {
                    last.last = last.last.max(run.last);
                }
                _ => joined.push(run),
            }
        }
        Self(joined)
    }

    /// All slots.
    #[must_use]
    pub fn all() -> Self {
        Self(vec![Run { first: 0, last: u16::MAX }])
    }

    /// Its slots that `other` does not have.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    fn complement(&self) -> Self {
        let firsts =
            std::iter::once(Some(0)).chain(self.0.iter().map(|run| run.last.checked_add(1)));
        let lasts = self.0.iter().map(|run| run.first.checked_sub(1)).chain([Some(u16::MAX)]);
        Self(
            firsts
                .zip(lasts)
                .filter_map(|(first, last)| Some(Run { first: first?, last: last? }))
                .collect(),
        )
    }

    /// The lower half and the upper one; the lower one has the odd slot.
    #[must_use]
    pub fn halves(&self) -> (Self, Self) {
        let (mut lower, mut upper) = (Self::default(), Self::default());
        let mut left = self.count().div_ceil(2);
        for run in &self.0 {
            let (below, above) = run.split(left);
            left -= below.map_or(0, Run::count);
            lower.0.extend(below);
            upper.0.extend(above);
        }
        (lower, upper)
    }

    /// Appends `n_runs u16 │ { first u16 │ last u16 } …`, in little endian.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let count = u16::try_from(self.0.len()).unwrap_or(u16::MAX);
        out.extend_from_slice(&count.to_le_bytes());
        for Run { first, last } in &self.0 {
            out.extend_from_slice(&first.to_le_bytes());
            out.extend_from_slice(&last.to_le_bytes());
        }
    }

    /// Reads a set back.
    ///
    /// # Errors
    /// When the bytes end too early.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let count = fields.u16()?;
        let runs = (0..count).map(|_| Ok(Run { first: fields.u16()?, last: fields.u16()? }));
        runs.collect::<Result<_, _>>().map(Self)
    }

    /// Reads what a set is shown as, and nothing else.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let run = |run: &str| {
            let (first, last) = run.split_once('-')?;
            let run = Run { first: first.parse().ok()?, last: last.parse().ok()? };
            (run.first <= run.last).then(|| Self(vec![run]))
        };
        let runs = text.split('.').filter(|run| !run.is_empty()).map(run);
        let set = runs.collect::<Option<Vec<_>>>()?;
        let set = set.iter().fold(Self::default(), |all, run| all.union(run));
        (set.to_string() == text).then_some(set)
    }
}

/// As `0-32767.40000-40001`; nothing if it is empty.
impl fmt::Display for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, Run { first, last })| {
            write!(f, "{}{first}-{last}", if at == 0 { "" } else { "." })
        })
    }
}

impl Run {
    fn count(self) -> usize {
        usize::from(self.last - self.first) + 1
    }

    /// The first `count` of them, and the others.
    fn split(self, count: usize) -> (Option<Self>, Option<Self>) {
        let Self { first, last } = self;
        match u16::try_from(count) {
            Ok(0) => (None, Some(self)),
            Ok(count) if usize::from(count) < self.count() => {
                let middle = first + count;
                (Some(Self { first, last: middle - 1 }), Some(Self { first: middle, last }))
            }
            _ => (Some(self), None),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn members(slots: &SlotSet) -> Vec<u16> {
        (0..=u16::MAX).filter(|slot| slots.contains(Slot(*slot))).collect()
    }

    proptest! {
        #[test]
        fn halves_share_the_slots_and_nothing_else(lengths in vec(1_u16..9_000, 1..20)) {
            let (mut slots, mut expected, mut first) = (SlotSet::default(), Vec::new(), 0_u16);
            for (at, length) in lengths.iter().enumerate() {
                let Some(next) = first.checked_add(*length) else { break };
                if at % 2 == 1 {
                    slots = slots.union(&SlotSet::range(first, next - 1));
                    expected.extend(first..next);
                }
                first = next;
            }
            let all = members(&slots);
            prop_assert_eq!(&all, &expected);
            let (lower, upper) = slots.halves();
            prop_assert_eq!([members(&lower), members(&upper)].concat(), all);
            prop_assert!(lower.count() - upper.count() <= 1);
            prop_assert_eq!(&upper.union(&lower), &slots);
            prop_assert_eq!(&slots.union(&upper), &slots);
            let mut bytes = Vec::new();
            slots.encode(&mut bytes);
            prop_assert_eq!(SlotSet::parse(&slots.to_string()), Some(slots.clone()));
            prop_assert_eq!(SlotSet::decode(&mut FieldReader(&bytes)), Ok(slots));
        }
    }

    #[test]
    fn all_slots_are_a_set_too() {
        let all = SlotSet::all();
        assert_eq!((all.count(), all.halves().0.count()), (1 << 16, 1 << 15));
        assert!(all.contains(Slot(0)) && all.contains(Slot(u16::MAX)));
        assert!(!SlotSet::default().contains(Slot(0)));
        assert_eq!(
            (all.to_string().as_str(), SlotSet::parse("")),
            ("0-65535", Some(SlotSet::default()))
        );
        for text in ["5", "2-1", "0-1.2-3", "4-5.0-1", "0-65536", "0-1.", "+1-2"] {
            assert_eq!(SlotSet::parse(text), None, "{text}");
        }
    }
}
