//! Sets of positions: what a partition owns, what it gives away in a split, and what the archive has of a day.
//!
//! ```text
//!           slots →
//!  keys   │ 0  │ 1  │ 2  │ 3  │    small tenants
//!    ↓    │ 4  │ 5  │ 6  │ 7  │    node_* of a large tenant
//!         │ 8  │ 9  │ 10 │ 11 │    its kube_*
//! ```
//!
//! A partition owns one key range times one set of slots. Unions and differences can have several such bands. A region
//! that has the same slots for all keys is encoded and printed as its [`SlotSet`], which is all that older versions read.

use std::collections::BTreeSet;
use std::fmt;

use crate::codec::{CodecError, FieldReader};
use crate::shard::{Key, KeyRange, Position};
use crate::slot_set::SlotSet;

/// Starts the encoding of a region with key ranges. No [`SlotSet`] has this many runs, so older versions reject it.
const HAS_KEY_RANGES: [u8; 2] = [0xFF; 2];

/// A set of positions; empty by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Region(
    /// Ascending and disjoint. Each band has slots, and adjacent bands have different ones.
    Vec<(KeyRange, SlotSet)>,
);

/// Where a split divides a region. The new partition gets the upper part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// In the middle of its slots.
    Slots,
    /// Before this key.
    Key(Key),
}

impl Region {
    /// The positions with one of `keys` and one of `slots`.
    #[must_use]
    pub fn new(keys: KeyRange, slots: SlotSet) -> Self {
        let mut region = Self::default();
        region.push(keys, slots);
        region
    }

    /// All positions.
    #[must_use]
    pub fn all() -> Self {
        SlotSet::all().into()
    }

    /// Whether it has no position.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it has every position.
    #[must_use]
    pub fn is_all(&self) -> bool {
        *self == Self::all()
    }

    /// Whether its slots depend on the key. Versions without key ranges cannot read such a region.
    #[must_use]
    pub fn has_key_ranges(&self) -> bool {
        self.0.iter().any(|(keys, _)| *keys != KeyRange::ALL)
    }

    /// Its key ranges in ascending order, each with its slots.
    #[must_use]
    pub fn bands(&self) -> &[(KeyRange, SlotSet)] {
        &self.0
    }

    /// From its lowest key to its highest; `None` if it is empty.
    #[must_use]
    pub fn keys(&self) -> Option<KeyRange> {
        Some(KeyRange { first: self.0.first()?.0.first, last: self.0.last()?.0.last })
    }

    /// The slots that it has for any key.
    #[must_use]
    pub fn slots(&self) -> SlotSet {
        self.0.iter().fold(SlotSet::default(), |all, (_, slots)| all.union(slots))
    }

    /// The slots that it has for `key`, if any.
    #[must_use]
    pub fn slots_at(&self, key: Key) -> Option<&SlotSet> {
        let (keys, slots) = self.0.get(self.0.partition_point(|(keys, _)| keys.last < key))?;
        keys.contains(key).then_some(slots)
    }

    /// Whether it has `position`.
    #[inline]
    #[must_use]
    pub fn contains(&self, position: Position) -> bool {
        self.slots_at(position.key).is_some_and(|slots| slots.contains(position.slot))
    }

    /// Whether it has a position with one of `keys`.
    #[must_use]
    pub fn overlaps(&self, keys: KeyRange) -> bool {
        self.0.iter().any(|(own, _)| own.overlaps(keys))
    }

    /// Whether it has some of `keys`, and one of its bounds excludes others.
    #[must_use]
    pub fn crosses(&self, keys: KeyRange) -> bool {
        let has_all = |own: KeyRange| own.contains(keys.first) && own.contains(keys.last);
        self.overlaps(keys) && !self.keys().is_some_and(has_all)
    }

    /// The positions of either region.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.combine(other, SlotSet::union)
    }

    /// Its positions that `other` does not have.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.combine(other, SlotSet::without)
    }

    /// The positions of both regions.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }

    /// The lower part and the upper one; `None` if either would be empty.
    #[must_use]
    pub fn split(&self, cut: Cut) -> Option<(Self, Self)> {
        let upper = self.intersection(&match cut {
            Cut::Slots => self.slots().halves().1.into(),
            Cut::Key(first) => Self::new(KeyRange { first, ..KeyRange::ALL }, SlotSet::all()),
        });
        let lower = self.without(&upper);
        (!lower.is_empty() && !upper.is_empty()).then_some((lower, upper))
    }

    /// Divides all keys into the fewest ranges within which none of `regions` changes.
    pub(crate) fn common_ranges<'a>(regions: impl IntoIterator<Item = &'a Self>) -> Vec<KeyRange> {
        let mut firsts = BTreeSet::from([0]);
        for (keys, _) in regions.into_iter().flat_map(|region| &region.0) {
            firsts.insert(keys.first.0);
            firsts.extend(keys.last.0.checked_add(1));
        }
        let lasts = firsts.iter().skip(1).map(|next| next - 1).chain([u64::MAX]);
        let range = |(first, last): (&u64, u64)| KeyRange { first: Key(*first), last: Key(last) };
        firsts.iter().zip(lasts).map(range).collect()
    }

    fn combine(&self, other: &Self, operation: impl Fn(&SlotSet, &SlotSet) -> SlotSet) -> Self {
        let (mut result, none) = (Self::default(), SlotSet::default());
        for keys in Self::common_ranges([self, other]) {
            let [left, right] = [self, other].map(|it| it.slots_at(keys.first).unwrap_or(&none));
            result.push(keys, operation(left, right));
        }
        result
    }

    /// Adds a band above all others.
    fn push(&mut self, keys: KeyRange, slots: SlotSet) {
        if keys.first > keys.last || slots.count() == 0 {
            return;
        }
        match self.0.last_mut() {
            Some((last, same))
                if last.last.0.checked_add(1) == Some(keys.first.0) && *same == slots =>
            {
                last.last = keys.last;
            }
            _ => self.0.push((keys, slots)),
        }
    }

    /// Appends its [`SlotSet`], or with key ranges `0xFFFF │ n_bands u32 │ { first u64 │ last u64 │ slots } …`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        if !self.has_key_ranges() {
            return self.slots().encode(out);
        }
        out.extend_from_slice(&HAS_KEY_RANGES);
        out.extend_from_slice(&u32::try_from(self.0.len()).unwrap_or(u32::MAX).to_le_bytes());
        for (keys, slots) in &self.0 {
            out.extend_from_slice(&keys.first.0.to_le_bytes());
            out.extend_from_slice(&keys.last.0.to_le_bytes());
            slots.encode(out);
        }
    }

    /// Reads a region back.
    ///
    /// # Errors
    /// When the bytes end too early.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let Some(rest) = fields.0.strip_prefix(&HAS_KEY_RANGES) else {
            return SlotSet::decode(fields).map(Self::from);
        };
        fields.0 = rest;
        (0..fields.u32()?).try_fold(Self::default(), |all, _| {
            let keys = KeyRange { first: Key(fields.u64()?), last: Key(fields.u64()?) };
            Ok(all.union(&Self::new(keys, SlotSet::decode(fields)?)))
        })
    }

    /// Reads exactly what a region is printed as.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let key = |hex| u64::from_str_radix(hex, 16).ok().map(Key);
        let region = text.split(',').try_fold(Self::default(), |all, band| {
            let (slots, keys) = match band.split_once('k') {
                None => (band, KeyRange::ALL),
                Some((slots, keys)) => {
                    let (first, last) = keys.split_once('-')?;
                    (slots, KeyRange { first: key(first)?, last: key(last)? })
                }
            };
            Some(all.union(&Self::new(keys, SlotSet::parse(slots)?)))
        })?;
        (region.to_string() == text).then_some(region)
    }
}

/// These slots, for all keys.
impl From<SlotSet> for Region {
    fn from(slots: SlotSet) -> Self {
        Self::new(KeyRange::ALL, slots)
    }
}

/// As `0-32767`, or with a key range as `0-32767k0000000000000000-7fffffffffffffff`. Commas separate bands.
impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, (keys, slots))| {
            write!(f, "{}{slots}", if at == 0 { "" } else { "," })?;
            if *keys == KeyRange::ALL { Ok(()) } else { write!(f, "k{keys}") }
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, prop_assert_eq, proptest};
    use proptest::sample::select;

    use super::*;
    use crate::Slot;

    const KEYS: [u64; 6] = [0, 1, 2, 9, u64::MAX - 1, u64::MAX];
    const SLOTS: [u16; 5] = [0, 1, 2, 700, u16::MAX];

    fn region() -> impl Strategy<Value = Region> {
        let corners =
            (select(&KEYS[..]), select(&KEYS[..]), select(&SLOTS[..]), select(&SLOTS[..]));
        vec(corners, 0..6).prop_map(|bands| {
            bands.into_iter().fold(Region::default(), |all, (first, last, low, high)| {
                let keys = KeyRange { first: Key(first), last: Key(last) };
                all.union(&Region::new(keys, SlotSet::range(low, high)))
            })
        })
    }

    fn bytes(region: &Region) -> Vec<u8> {
        let mut out = Vec::new();
        region.encode(&mut out);
        out
    }

    proptest! {
        #[test]
        fn regions_behave_as_sets(left in region(), right in region()) {
            let (either, both) = (left.union(&right), left.intersection(&right));
            let rest = left.without(&right);
            for (key, slot) in KEYS.into_iter().flat_map(|key| SLOTS.map(|slot| (key, slot))) {
                let at = Position { key: Key(key), slot: Slot(slot) };
                let (a, b) = (left.contains(at), right.contains(at));
                let found = [&either, &both, &rest].map(|region| region.contains(at));
                prop_assert_eq!(found, [a || b, a && b, a && !b]);
            }
            prop_assert_eq!(rest.union(&both), left, "equal sets have equal representations");
        }

        #[test]
        fn the_parts_of_a_split_are_disjoint_and_complete(whole in region(), key in select(&KEYS[..])) {
            for (lower, upper) in [Cut::Slots, Cut::Key(Key(key))].into_iter().filter_map(|cut| whole.split(cut)) {
                prop_assert_eq!(lower.intersection(&upper), Region::default());
                prop_assert_eq!(&lower.union(&upper), &whole);
            }
        }

        #[test]
        fn regions_are_read_back(region in region()) {
            prop_assert_eq!(Region::parse(&region.to_string()), Some(region.clone()));
            prop_assert_eq!(Region::decode(&mut FieldReader(&bytes(&region))), Ok(region));
        }
    }

    #[test]
    fn older_versions_read_a_region_only_if_it_has_no_key_ranges() {
        let (half, _) = Region::all().split(Cut::Slots).unwrap();
        assert_eq!(
            (half.to_string().as_str(), bytes(&half)),
            ("0-32767", vec![1, 0, 0, 0, 255, 127])
        );
        let (part, _) = half.split(Cut::Key(Key(0x100))).unwrap();
        assert_eq!(part.to_string(), "0-32767k0000000000000000-00000000000000ff");
        let keys = [[0; 8], [255, 0, 0, 0, 0, 0, 0, 0]].concat();
        assert_eq!(bytes(&part), [&[255, 255, 1, 0, 0, 0], &keys[..], &bytes(&half)].concat());
        assert_eq!(SlotSet::parse(&part.to_string()), None);
        assert_eq!(SlotSet::decode(&mut FieldReader(&bytes(&part))), Err(CodecError::Cut));
        assert_eq!(part.split(Cut::Key(Key(0x100))), None);
    }
}
