//! Promises that a cluster broke while it suffered: which, how often, and the first time of each.

use std::collections::BTreeMap;
use std::fmt;

/// What was found. Nothing, if all is well.
#[derive(Debug, Default)]
pub(crate) struct Breaches(BTreeMap<&'static str, (u64, String)>);

impl Breaches {
    /// Counts one, in a few words that are the same each time.
    pub(crate) fn note(&mut self, what: &'static str, example: impl FnOnce() -> String) {
        self.0.entry(what).or_insert_with(|| (0, example())).0 += 1;
    }

    /// Adds those of somebody else, who found others.
    pub(crate) fn extend(&mut self, others: Self) {
        self.0.extend(others.0);
    }

    /// The number of breaches of one kind.
    pub(crate) fn count(&self, what: &str) -> u64 {
        self.0.get(what).map_or(0, |(count, _)| *count)
    }

    /// Whether there are none.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Breaches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(what, (count, example))| {
            write!(f, "\n  {count} × {what}, first {example}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn breaches_are_counted_and_told_by_the_first() {
        let (mut all, mut others) = (Breaches::default(), Breaches::default());
        assert!(all.is_empty());
        all.note("lost", || "1".to_owned());
        all.note("lost", || "2".to_owned());
        others.note("doubled", || "3".to_owned());
        all.extend(others);
        assert!(!all.is_empty());
        assert_eq!(all.to_string(), "\n  1 × doubled, first 3\n  2 × lost, first 1");
    }
}
