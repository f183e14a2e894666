//! The labels of a series: a sorted map of texts, and how selectors match them.

use std::collections::BTreeMap;
use std::fmt;

use promql::ast::{MatchOp, Matcher};
use regex::Regex;
use xxhash_rust::xxh64::xxh64;

/// Labels by name. An absent label and one with an empty value are the same.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct LabelSet(BTreeMap<String, String>);

/// The matchers of a selector, ready to use.
#[derive(Debug)]
pub(crate) struct Matchers(Vec<(String, Condition)>);

#[derive(Debug)]
enum Condition {
    Equal(String),
    NotEqual(String),
    Like(Regex),
    NotLike(Regex),
}

impl LabelSet {
    /// Labels from pairs in any order.
    pub fn from_pairs<N: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        let mut labels = Self::default();
        for (name, value) in pairs {
            labels.set(name.as_ref(), value.as_ref());
        }
        labels
    }

    /// A label's value; empty when it is absent.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// The metric's name; empty when there is none.
    #[must_use]
    pub fn metric_name(&self) -> &str {
        self.get("__name__")
    }

    /// Names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.0.remove(name);
        if !value.is_empty() {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    /// The labels whose names satisfy a condition.
    pub(crate) fn filtered(&self, is_kept: impl Fn(&str) -> bool) -> Self {
        let kept = self.0.iter().filter(|(name, _)| is_kept(name));
        Self(kept.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// The hash by which `limit_ratio` chooses series (`labels.Hash` of `labels_stringlabels.go`): over names
    /// and values, each behind its length.
    pub(crate) fn prometheus_hash(&self) -> u64 {
        let mut bytes = Vec::new();
        for text in self.iter().flat_map(|(name, value)| [name, value]) {
            match u8::try_from(text.len()) {
                Ok(length) if length < u8::MAX => bytes.push(length),
                _ => {
                    bytes.push(u8::MAX);
                    bytes.extend(&text.len().to_le_bytes()[..3]);
                }
            }
            bytes.extend(text.as_bytes());
        }
        xxh64(&bytes, 0)
    }
}

impl fmt::Display for LabelSet {
    /// `{__name__="up", job="a"}`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pair = |(name, value): (&str, &str)| match is_plain_name(name) {
            true => format!("{name}={value:?}"),
            false => format!("{name:?}={value:?}"),
        };
        write!(f, "{{{}}}", self.iter().map(pair).collect::<Vec<_>>().join(", "))
    }
}

impl fmt::Debug for LabelSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Whether a name needs no quotes.
pub(crate) fn is_plain_name(name: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    name.starts_with(is_letter) && name.chars().all(|c| is_letter(c) || c.is_ascii_digit())
}

impl Matchers {
    /// Compiles the matchers of a selector.
    pub(crate) fn new<'a>(matchers: impl IntoIterator<Item = &'a Matcher>) -> Result<Self, String> {
        let condition = |matcher: &Matcher| {
            let value = matcher.value().to_owned();
            Ok::<_, String>((
                matcher.name().to_owned(),
                match matcher.op() {
                    MatchOp::Equal => Condition::Equal(value),
                    MatchOp::NotEqual => Condition::NotEqual(value),
                    MatchOp::Regex => Condition::Like(anchored(&value)?),
                    MatchOp::NotRegex => Condition::NotLike(anchored(&value)?),
                },
            ))
        };
        Ok(Self(matchers.into_iter().map(condition).collect::<Result<_, _>>()?))
    }

    /// Whether all of them hold.
    pub(crate) fn matches(&self, labels: &LabelSet) -> bool {
        self.0.iter().all(|(name, condition)| {
            let value = labels.get(name);
            match condition {
                Condition::Equal(wanted) => value == wanted,
                Condition::NotEqual(unwanted) => value != unwanted,
                Condition::Like(pattern) => pattern.is_match(value),
                Condition::NotLike(pattern) => !pattern.is_match(value),
            }
        })
    }
}

/// A pattern that has to match a whole value, line breaks included.
pub(crate) fn anchored(pattern: &str) -> Result<Regex, String> {
    Regex::new(&format!("^(?s:{pattern})$")).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use promql::parse::parse_selector;

    use super::*;

    #[test]
    fn an_empty_label_is_none() {
        let labels = LabelSet::from_pairs([("b", ""), ("a b", "\"1\""), ("a", "1"), ("a", "2")]);
        assert_eq!(labels.to_string(), r#"{a="2", "a b"="\"1\""}"#);
        assert_eq!((labels.get("b"), labels.get("a")), ("", "2"));
    }

    #[test]
    fn selectors_match_whole_values() {
        let labels = LabelSet::from_pairs([("__name__", "up"), ("job", "node\nexporter")]);
        for (selector, is_match) in [
            ("up", true),
            ("up{job!=\"node\"}", true),
            ("up{job=~\"node\"}", false),
            ("up{job=~\"node.*\"}", true),
            ("up{job!~\"node|\"}", true),
            ("up{absent=\"\"}", true),
            ("up{absent!=\"\"}", false),
        ] {
            let matchers = parse_selector(selector).unwrap();
            assert_eq!(Matchers::new(&matchers).unwrap().matches(&labels), is_match, "{selector}");
        }
    }
}
