//! Series that have the same labels after names were dropped become one series.

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};

use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{Roster, SharedRoster, series_index};

/// Which series are one and the same; exists only when some are.
#[derive(Debug)]
pub(crate) struct DuplicateMap {
    /// Labels, each once.
    pub(crate) roster: SharedRoster,
    /// Where each series went.
    pub(crate) of: Vec<u32>,
    /// Of each place, how many series share it.
    pub(crate) sharers: Vec<u32>,
    /// The second place of labels that some of their series lose at the end, and others keep: theirs
    /// if a series that loses them has the first value.
    pub(crate) leaving: HashMap<u32, u32>,
}

/// What looking for equal labels takes for each series, in bytes: its entry in a hash table that is at
/// least half full, and its place.
const SERIES_BYTES: usize = 2 * (size_of::<u32>() + 1) + size_of::<u32>();

impl DuplicateMap {
    /// Looks for equal labels in `roster`; `None` when there are none.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn find(roster: &Roster, meter: &mut Meter<'_>) -> Result<Option<Self>, OpError> {
        meter.charge(roster.len() * SERIES_BYTES)?;
        // Of equal series only the first one is in the table.
        let (mut firsts, hasher) = (HashTable::new(), DefaultHashBuilder::default());
        let key_of = |series: u32| roster.series[series as usize].encoded();
        firsts.reserve(roster.len(), |series: &u32| hasher.hash_one(key_of(*series)));
        let first = (0..series_index(roster.len())).map(|series| {
            meter.series(0)?;
            let hash = hasher.hash_one(key_of(series));
            if let Some(first) = firsts.find(hash, |first| key_of(*first) == key_of(series)) {
                return Ok(*first);
            }
            firsts.insert_unique(hash, series, |first| hasher.hash_one(key_of(*first)));
            Ok(series)
        });
        let first = first.collect::<Result<Vec<u32>, OpError>>()?;
        if firsts.len() == roster.len() {
            meter.refund(roster.len() * SERIES_BYTES);
            return Ok(None);
        }
        Ok(Some(Self::new(roster, first, firsts.len())))
    }

    /// Of each series, `first` is the first one with its labels.
    fn new(roster: &Roster, first: Vec<u32>, places: usize) -> Self {
        let mut unique = Roster { series: Vec::with_capacity(places), leaving: vec![] };
        let (mut of, mut sharers) = (first, vec![0; places]);
        let mut torn = BTreeSet::new();
        for series in 0..of.len() {
            // What comes before has its place already.
            let is_first = of[series] as usize == series;
            of[series] =
                if is_first { series_index(unique.len()) } else { of[of[series] as usize] };
            if is_first {
                unique.series.push(roster.series[series].clone());
                if !roster.leaving.is_empty() {
                    unique.leaving.push(roster.is_leaving(series));
                }
            } else if unique.is_leaving(of[series] as usize) != roster.is_leaving(series) {
                torn.insert(of[series]);
            }
            sharers[of[series] as usize] += 1;
        }
        let mut leaving = HashMap::new();
        for place in torn {
            leaving.insert(place, series_index(unique.len()));
            unique.series.push(unique.series[place as usize].clone());
            unique.leaving[place as usize] = false;
            unique.leaving.push(true);
        }
        Self { roster: SharedRoster::new(unique), of, sharers, leaving }
    }
}
