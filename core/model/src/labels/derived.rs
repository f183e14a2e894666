//! Labels that are derived from others: a subset, a union, or a copy with one label changed.
//!
//! Queries do this for every series, and labels may have a kilobyte. So encoded bytes are copied in runs, without
//! decoding a text, and a result takes at most one allocation.

use std::ops::Range;
use std::sync::Arc;

use super::{Labels, RawLabels, put_text};

/// Selects labels by their names.
#[derive(Debug, Clone)]
pub struct NameFilter<'a> {
    names: Vec<&'a [u8]>,
    keeps_listed: bool,
    /// Labels are sorted, so none is listed from the first one whose name begins with a greater byte.
    first_byte_max: Option<u8>,
    buffer: Vec<u8>,
}

/// The labels that a [`NameFilter`] has kept.
#[derive(Debug, Clone, Copy)]
pub struct SelectedLabels<'a> {
    all: &'a Labels,
    encoded: &'a [u8],
}

impl<'a> NameFilter<'a> {
    /// Keeps only the labels with these names.
    #[must_use]
    pub fn only(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names: Vec<&[u8]> = names.into_iter().map(str::as_bytes).collect();
        let first_byte_max = names.iter().filter_map(|name| name.first().copied()).max();
        Self { names, keeps_listed: true, first_byte_max, buffer: vec![] }
    }

    /// Keeps all labels except those with these names.
    #[must_use]
    pub fn except(names: impl IntoIterator<Item = &'a str>) -> Self {
        Self { keeps_listed: false, ..Self::only(names) }
    }

    /// The kept part of `labels`. Nothing is copied if it is contiguous.
    pub fn select<'b>(&'b mut self, labels: &'b Labels) -> SelectedLabels<'b> {
        let Self { names, keeps_listed, first_byte_max, buffer } = self;
        let (names, bytes) = (names.as_slice(), labels.encoded());
        buffer.clear();
        let mut run: Range<usize> = 0..0;
        let mut keep = |start: usize, end: usize| {
            if run.end != start {
                buffer.extend_from_slice(&bytes[run.clone()]);
                run.start = start;
            }
            run.end = end;
        };
        let mut at = 0;
        for label in labels.raw().take_while(|it| it.name.first().copied() <= *first_byte_max) {
            let end = at + label.encoded.len();
            if names.contains(&label.name) == *keeps_listed {
                keep(at, end);
            }
            at = end;
        }
        if !*keeps_listed && at < bytes.len() {
            keep(at, bytes.len());
        }
        if buffer.is_empty() {
            return SelectedLabels { all: labels, encoded: &bytes[run] };
        }
        buffer.extend_from_slice(&bytes[run]);
        SelectedLabels { all: labels, encoded: buffer.as_slice() }
    }
}

impl<'a> SelectedLabels<'a> {
    /// Selects all of `labels`.
    #[must_use]
    pub fn all(labels: &'a Labels) -> Self {
        Self { all: labels, encoded: labels.encoded() }
    }

    /// As [`Labels::encoded`].
    #[must_use]
    pub const fn encoded(self) -> &'a [u8] {
        self.encoded
    }

    /// Owned labels. They share the original's allocation if nothing was removed.
    #[must_use]
    pub fn to_labels(self) -> Labels {
        match self.encoded.len() {
            length if length == self.all.0.len() => self.all.clone(),
            0 => Labels::default(),
            _ => Labels(Arc::from(self.encoded)),
        }
    }

    /// These labels and `other`, which wins if both have a name. `buffer` is recycled.
    #[must_use]
    pub fn union(self, other: &Labels, buffer: &mut Vec<u8>) -> Labels {
        if other.is_empty() {
            return self.to_labels();
        }
        buffer.clear();
        let mut rest = self.encoded;
        for label in other.raw() {
            let (before, after) = split_around(rest, label.name);
            buffer.extend_from_slice(before);
            buffer.extend_from_slice(label.encoded);
            rest = after;
        }
        buffer.extend_from_slice(rest);
        Labels(Arc::from(buffer.as_slice()))
    }
}

impl Labels {
    /// These labels with `name` set to `value`; an empty value removes it. `buffer` is recycled.
    #[must_use]
    pub fn with(&self, name: &str, value: &str, buffer: &mut Vec<u8>) -> Self {
        let (before, after) = split_around(&self.0, name.as_bytes());
        buffer.clear();
        buffer.extend_from_slice(before);
        if !value.is_empty() {
            put_text(buffer, name);
            put_text(buffer, value);
        }
        buffer.extend_from_slice(after);
        Self(Arc::from(buffer.as_slice()))
    }
}

/// The encoded labels whose names sort before `name`, and those that sort after it.
fn split_around<'a>(encoded: &'a [u8], name: &[u8]) -> (&'a [u8], &'a [u8]) {
    let lesser = RawLabels(encoded).take_while(|label| label.name < name);
    let (before, rest) = encoded.split_at(lesser.map(|label| label.encoded.len()).sum());
    let equal = RawLabels(rest).next().filter(|label| label.name == name);
    (before, &rest[equal.map_or(0, |label| label.encoded.len())..])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    const NAME: &str = "[A_a-cé]{1,2}";

    #[test]
    fn labels_that_are_all_kept_are_shared() {
        let labels = Labels::from_pairs([("a", "1"), ("b", "2")]);
        for mut filter in [NameFilter::except(["__name__"]), NameFilter::only(["b", "a", "c"])] {
            assert!(Arc::ptr_eq(&filter.select(&labels).to_labels().0, &labels.0));
        }
    }

    proptest! {
        #[test]
        fn derived_labels_equal_those_built_from_pairs(
            pairs in prop::collection::vec((NAME, "x{1,3}|x{254,256}"), 0..8),
            others in prop::collection::vec((NAME, "y?"), 0..4),
        ) {
            let (labels, other) = (Labels::from_pairs(pairs), Labels::from_pairs(others.clone()));
            let names: Vec<&str> = others.iter().map(|(name, _)| name.as_str()).collect();
            let is_listed = |name: &str| others.iter().any(|(listed, _)| listed == name);
            let only = NameFilter::only(names.clone()).select(&labels).to_labels();
            prop_assert_eq!(only, labels.retain(is_listed));
            let except = NameFilter::except(names).select(&labels).to_labels();
            prop_assert_eq!(except, labels.retain(|name| !is_listed(name)));

            let mut buffer = vec![];
            let union = SelectedLabels::all(&labels).union(&other, &mut buffer);
            prop_assert_eq!(union, Labels::from_pairs(labels.iter().chain(other.iter())));
            for (name, value) in &others {
                let set = labels.iter().chain([(name.as_str(), value.as_str())]);
                prop_assert_eq!(labels.with(name, value, &mut buffer), Labels::from_pairs(set));
            }
        }
    }
}
