//! Expressions with long lists of names inside: `(a|b|…)-[a-z0-9]+`, `(?i).*(a|b|…).*`.
//!
//! As an automaton, such a list takes a hundred times the memory of its text, and can take seconds to compile and to
//! search. So each list becomes a [`Trie`], and a *marker* takes its place in the expression: a byte that UTF-8 never has.
//! The remainder compiles to a small NFA. A search follows all paths through it at once, and where a path accepts a
//! marker, it continues after each name that starts at that position.

mod scan;
mod trie;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_automata::util::syntax;

use super::{MatcherError, REGEX_BYTES_MAX, dialect, invalid, too_large};
use trie::Trie;

/// One for each list. If an expression has more lists, the shortest stay in the remainder.
const MARKERS: RangeInclusive<u8> = 0xF5..=0xFF;

/// The longest remainder. Parsing takes several hundred times its length in memory.
const REMAINDER_BYTES_MAX: usize = 1 << 20;

/// A compiled expression with at least one long list.
#[derive(Debug)]
pub(super) struct ListRegex {
    remainder: NFA,
    lists: Vec<Trie>,
}

impl ListRegex {
    /// Compiles an expression in Go's dialect; `None` if it has no long list.
    pub(super) fn new(text: &str) -> Result<Option<Self>, MatcherError> {
        let ours = dialect::translate(text)
            .map_err(|message| MatcherError { message, is_too_large: false })?;
        let (remainder, lists) = scan::extract(&ours);
        // Translating can lengthen a text.
        if remainder.len().min(text.len()) > REMAINDER_BYTES_MAX {
            return Err(too_large(REGEX_BYTES_MAX, text));
        }
        if lists.is_empty() {
            return Ok(None);
        }
        let pattern = format!("^(?s:{remainder})$");
        let parsed = syntax::parse_with(&pattern, &syntax::Config::new().utf8(false));
        let parsed = parsed.map_err(|error| invalid(&error, text))?;
        let config = NFA::config().utf8(false).which_captures(WhichCaptures::None);
        let remainder = NFA::compiler()
            .configure(config.nfa_size_limit(Some(REGEX_BYTES_MAX)))
            .build_from_hir(&parsed)
            .map_err(|_| too_large(REGEX_BYTES_MAX, text))?;
        Ok(Some(Self { remainder, lists }))
    }

    /// The memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        self.remainder.memory_usage() + self.lists.iter().map(Trie::bytes).sum::<usize>()
    }

    /// Whether it matches the whole `value`.
    pub(super) fn is_match(&self, value: &str) -> bool {
        let nfa = &self.remainder;
        let bytes = value.as_bytes();
        let mut visited_at = vec![usize::MAX; nfa.states().len()];
        let mut current = vec![nfa.start_anchored()];
        let mut following = Vec::new();
        // The positions at which names end, each with the state that continues there.
        let mut after_names = BTreeSet::new();
        let mut at = 0;
        loop {
            while let Some(id) = current.pop() {
                if std::mem::replace(&mut visited_at[id.as_usize()], at) == at {
                    continue;
                }
                match nfa.state(id) {
                    State::Match { .. } => return true,
                    State::Union { alternates } => current.extend_from_slice(alternates),
                    State::BinaryUnion { alt1, alt2 } => current.extend([*alt1, *alt2]),
                    State::Look { look, next } if nfa.look_matcher().matches(*look, bytes, at) => {
                        current.push(*next);
                    }
                    state => {
                        following.extend(bytes.get(at).and_then(|byte| step(state, *byte)));
                        self.follow_lists(state, value, at, &mut after_names);
                    }
                }
            }
            at = match after_names.first() {
                _ if !following.is_empty() => at + 1,
                Some((end, _)) => *end,
                None => return false,
            };
            std::mem::swap(&mut current, &mut following);
            while after_names.first().is_some_and(|(end, _)| *end == at) {
                current.extend(after_names.pop_first().map(|(_, next)| next));
            }
        }
    }

    /// Adds the names that start at `at` to `ends`, for each list whose marker `state` accepts.
    fn follow_lists(
        &self,
        state: &State,
        value: &str,
        at: usize,
        ends: &mut BTreeSet<(usize, StateID)>,
    ) {
        for (list, marker) in self.lists.iter().zip(MARKERS) {
            if let Some(next) = step(state, marker) {
                list.find_prefixes(&value[at..], |length| {
                    ends.insert((at + length, next));
                });
            }
        }
    }
}

/// The state that follows `state` on `byte`.
fn step(state: &State, byte: u8) -> Option<StateID> {
    match state {
        State::ByteRange { trans } => trans.matches_byte(byte).then_some(trans.next),
        State::Sparse(transitions) => transitions.matches_byte(byte),
        State::Dense(transitions) => transitions.matches_byte(byte),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
