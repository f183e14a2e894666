//! Groups of series by the numbers of their label pairs.
//!
//! Equal labels have equal numbers, so which group a series is in is decided without looking at a
//! text, but once a pair; labels are written down once a group. The rules are those of
//! `promql::bind::GroupMap::bind`.

use hashbrown::HashMap;
use model::Labels;
use model::labels::METRIC_NAME;
use promql::ast::Grouping;
use promql::bind::{GroupMap, METADATA_LABELS};
use promql::roster::{Roster, labels_bytes};
use smallvec::SmallVec;

use crate::index::PairId;
use crate::state::State;

/// The pairs that make a group.
type Key = SmallVec<[u32; 6]>;

/// Whether a pair counts, as far as that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Counts {
    #[default]
    Unknown,
    Yes,
    No,
}

/// Gathers series into groups.
#[derive(Debug)]
pub(crate) struct Groups<'a> {
    grouping: &'a Grouping,
    drops_name: bool,
    /// By pair.
    counts: Vec<Counts>,
    by_key: HashMap<Key, u32>,
    labels: Vec<Labels>,
    of: Vec<u32>,
    buffer: Vec<u8>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(grouping: &'a Grouping, drops_name: bool) -> Self {
        Self {
            grouping,
            drops_name,
            counts: Vec::new(),
            by_key: HashMap::new(),
            labels: Vec::new(),
            of: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Whether all series are in one group, so that no labels are needed.
    pub(crate) fn is_one(&self) -> bool {
        !self.grouping.is_without && self.grouping.labels.is_empty()
    }

    /// Adds the next series where that is so; returns how many bytes that took.
    pub(crate) fn add_to_the_one(&mut self) -> usize {
        if self.labels.is_empty() {
            self.labels.push(Labels::empty());
        }
        self.of.push(0);
        size_of::<u32>()
    }

    /// Adds the next series, which has these pairs; returns about how many bytes that took. `None` when it is gone.
    pub(crate) fn add(&mut self, state: &State, pairs: &[u32]) -> Option<usize> {
        let mut key = Key::new();
        // The first one is the root.
        for pair in pairs.split_first()?.1 {
            if self.counts(state, *pair) {
                key.push(*pair);
            }
        }
        let next = u32::try_from(self.labels.len()).unwrap_or(u32::MAX);
        let mut bytes = size_of::<u32>();
        let group = match self.by_key.get(&key) {
            Some(known) => *known,
            None => {
                self.labels.push(Labels::from_sorted(
                    key.iter().map(|pair| {
                        let pair = PairId(*pair);
                        (state.index.name_text(state.index.name(pair)), state.index.value(pair))
                    }),
                    &mut self.buffer,
                ));
                bytes += self.labels.last().map_or(0, labels_bytes) + size_of::<Key>();
                self.by_key.insert(key, next);
                next
            }
        };
        self.of.push(group);
        Some(bytes)
    }

    pub(crate) fn finish(self) -> GroupMap {
        GroupMap { groups: Roster::shared(self.labels), of: self.of }
    }

    fn counts(&mut self, state: &State, pair: u32) -> bool {
        let at = pair as usize;
        if at >= self.counts.len() {
            self.counts.resize(at + 1, Counts::Unknown);
        }
        if self.counts[at] == Counts::Unknown {
            let name = state.index.name_text(state.index.name(PairId(pair)));
            self.counts[at] = if self.is_kept(name) { Counts::Yes } else { Counts::No };
        }
        self.counts[at] == Counts::Yes
    }

    fn is_kept(&self, name: &str) -> bool {
        if self.drops_name && METADATA_LABELS.contains(&name) {
            return false;
        }
        let is_listed = self.grouping.labels.iter().any(|label| **label == *name);
        if self.grouping.is_without { !is_listed && name != METRIC_NAME } else { is_listed }
    }
}
