//! Matchers: `=`, `!=`, `=~`, `!~` over one label, anchored as Prometheus anchors.
//!
//! A regular expression matches the whole value and `.` matches a line break, as in Prometheus
//! (`model/labels/regexp.go`). An expression that only lists values is a set of them, so that an index can look
//! each up instead of testing all that it has.

mod automaton;
mod budget;
mod dialect;
mod go_regex;
mod lists;
mod value_set;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use automaton::{Automaton, CACHED_BYTES_MAX};
pub use budget::{RegexBudget, RunSlow, large_regex_bytes};
pub use go_regex::{GoCaptures, GoRegex, GoSearch, GoTemplate};
use lists::ListRegex;
use regex::{Regex, RegexBuilder};
use value_set::ValueSet;
use xxhash_rust::xxh3::xxh3_128;

use crate::Labels;

/// How a matcher compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MatchOp {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `=~`
    Regex,
    /// `!~`
    NotRegex,
}

/// One label's condition. An absent label has the empty value.
#[derive(Clone)]
pub struct Matcher {
    name: Box<str>,
    op: MatchOp,
    value: Box<str>,
    regex: Option<ValueRegex>,
}

/// What a regular expression comes to.
#[derive(Clone)]
enum ValueRegex {
    /// A list of values, however long.
    Set(Arc<ValueSet>),
    /// Long lists with other text around them.
    Lists(Arc<ListRegex>),
    /// Anything else, compiled and anchored.
    Automaton {
        /// A text with which every match begins.
        prefix: Box<str>,
        automaton: Automaton,
    },
    /// A slow expression, with its results for some values by their hashes.
    Tested(Arc<(Self, HashMap<u128, bool>)>),
}

/// Why a matcher cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("error parsing regexp: {message}")]
pub struct MatcherError {
    /// The reason and the part at fault, as Go's compiler says it where that refuses it too.
    pub message: String,
    /// Whether the expression is valid, but its compiled form exceeds the size limit.
    pub is_too_large: bool,
}

/// The largest automaton, in bytes. Release 0.5.0 reads stored matchers with this limit.
const REGEX_BYTES_MAX: usize = 1 << 20;

/// The most characters of an expression that an error quotes.
const QUOTED_CHARS_MAX: usize = 100;

/// The most dots, classes and escapes with which a DFA stays small. Each can double its states.
const QUICK_CLASSES_MAX: usize = 10;

impl MatchOp {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Equal, Self::NotEqual, Self::Regex, Self::NotRegex];

    /// How it is written.
    #[must_use]
    pub const fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Regex => "=~",
            Self::NotRegex => "!~",
        }
    }
}

impl Matcher {
    /// A matcher; compiles the expression when `op` is a regex one. Requests use a [`RegexBudget`] instead.
    ///
    /// # Errors
    /// When the expression does not compile or its automaton exceeds 1 MiB.
    pub fn new(name: &str, op: MatchOp, value: &str) -> Result<Self, MatcherError> {
        Self::with_size_limit(name, op, value, REGEX_BYTES_MAX)
    }

    /// The same with a limit of its own for the automaton, in bytes.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_size_limit(
        name: &str,
        op: MatchOp,
        value: &str,
        bytes_max: usize,
    ) -> Result<Self, MatcherError> {
        let regex = match op {
            MatchOp::Equal | MatchOp::NotEqual => None,
            MatchOp::Regex | MatchOp::NotRegex => Some(ValueRegex::new(value, bytes_max)?),
        };
        Ok(Self { name: name.into(), op, value: value.into(), regex })
    }

    /// `name="value"`.
    #[must_use]
    pub fn equal(name: &str, value: &str) -> Self {
        Self { name: name.into(), op: MatchOp::Equal, value: value.into(), regex: None }
    }

    /// The same condition on another label.
    #[must_use]
    pub fn on_label(self, name: &str) -> Self {
        Self { name: name.into(), ..self }
    }

    /// The matcher that matches all other values.
    #[must_use]
    pub fn negated(&self) -> Self {
        let op = match self.op {
            MatchOp::Equal => MatchOp::NotEqual,
            MatchOp::NotEqual => MatchOp::Equal,
            MatchOp::Regex => MatchOp::NotRegex,
            MatchOp::NotRegex => MatchOp::Regex,
        };
        Self { op, ..self.clone() }
    }

    /// The label's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// How it compares.
    #[must_use]
    pub const fn op(&self) -> MatchOp {
        self.op
    }

    /// The value or the expression, as written.
    #[must_use]
    pub fn value(&self) -> &str {
        &self.value
    }

    /// Whether a label with `value` satisfies the matcher; pass `""` for an absent label.
    #[must_use]
    pub fn matches(&self, value: &str) -> bool {
        match (self.op, &self.regex) {
            (MatchOp::Equal, _) => *self.value == *value,
            (MatchOp::NotEqual, _) => *self.value != *value,
            (MatchOp::Regex, Some(regex)) => regex.is_match(value),
            (MatchOp::NotRegex, Some(regex)) => !regex.is_match(value),
            (MatchOp::Regex | MatchOp::NotRegex, None) => false,
        }
    }

    /// Whether series without the label satisfy it.
    #[must_use]
    pub fn matches_empty(&self) -> bool {
        self.matches("")
    }

    /// Whether it is `=` or `=~`: it says what a value has to be, not what it must not be.
    #[must_use]
    pub const fn is_positive(&self) -> bool {
        matches!(self.op, MatchOp::Equal | MatchOp::Regex)
    }

    /// The values that a positive matcher allows and another forbids, each once; `None` when they cannot be listed.
    #[must_use]
    pub fn listed(&self) -> Option<&[Box<str>]> {
        match &self.regex {
            None => Some(std::slice::from_ref(&self.value)),
            Some(ValueRegex::Set(set)) => set.members(),
            Some(_) => None,
        }
    }

    /// The result for every value that is not empty, if that is known without a value: `!=""`, `=~".+"`, `=~".*"`.
    #[must_use]
    pub fn matches_nonempty(&self) -> Option<bool> {
        match &self.regex {
            Some(ValueRegex::Set(set)) if set.has_all_nonempty() => Some(self.is_positive()),
            _ => self.listed()?.iter().all(|it| it.is_empty()).then_some(!self.is_positive()),
        }
    }

    /// Whether it has a large automaton or long lists in one, which can take long even for one value.
    #[must_use]
    pub const fn is_expensive(&self) -> bool {
        match &self.regex {
            Some(ValueRegex::Automaton { automaton, .. }) => automaton.is_large,
            Some(ValueRegex::Lists(_)) => true,
            _ => false,
        }
    }

    /// Whether it is expensive, or has an automaton whose DFA may outgrow its cache, as that of `.*a.{20}` does.
    #[must_use]
    pub fn may_be_slow(&self) -> bool {
        let has_many_classes = || {
            self.value.contains('{')
                || self.value.matches(['.', '[', '\\']).count() > QUICK_CLASSES_MAX
        };
        let is_automaton = matches!(self.regex, Some(ValueRegex::Automaton { .. }));
        self.is_expensive() || is_automaton && has_many_classes()
    }

    /// An equal matcher that has tested `values` already, and only looks them up.
    #[must_use]
    pub fn with_results_for<'a>(&self, values: impl Iterator<Item = &'a str>) -> Self {
        let tested = self.regex.clone().map(|regex| {
            let mut results = HashMap::new();
            for value in values {
                results.entry(xxh3_128(value.as_bytes())).or_insert_with(|| regex.is_match(value));
            }
            ValueRegex::Tested(Arc::new((regex, results)))
        });
        Self { regex: tested, ..self.clone() }
    }

    /// The memory of its compiled expression; 0 if that is small.
    fn large_bytes(&self) -> usize {
        let bytes = match &self.regex {
            Some(ValueRegex::Set(set)) => set.bytes,
            Some(ValueRegex::Lists(lists)) => lists.bytes(),
            // The library does not report the size.
            _ if self.is_expensive() => REGEX_BYTES_MAX,
            _ => 0,
        };
        if bytes > CACHED_BYTES_MAX { bytes } else { 0 }
    }
}

impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{:?}", self.name, self.op.symbol(), self.value)
    }
}

impl fmt::Debug for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for Matcher {
    fn eq(&self, other: &Self) -> bool {
        self.op == other.op && self.name == other.name && self.value == other.value
    }
}

impl Eq for Matcher {}

/// Whether a series with `labels` satisfies all of `matchers`.
#[must_use]
pub fn satisfies(labels: &Labels, matchers: &[Matcher]) -> bool {
    matchers.iter().all(|it| it.matches(labels.get(it.name()).unwrap_or_default()))
}

/// Whether a series with `labels` satisfies one of `selectors`; false if there are none.
#[must_use]
pub fn satisfies_any(labels: &Labels, selectors: &[Vec<Matcher>]) -> bool {
    selectors.iter().any(|matchers| satisfies(labels, matchers))
}

/// A regular expression that matches only `text`, as Go's `regexp.QuoteMeta` writes it.
#[must_use]
pub fn quote_meta(text: &str) -> String {
    let escape = |c: char| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c]);
    text.chars().flat_map(escape).collect()
}

impl ValueRegex {
    fn new(text: &str, bytes_max: usize) -> Result<Self, MatcherError> {
        match ValueSet::read(text) {
            Some(set) => Ok(Self::Set(Arc::new(set))),
            None => Self::automaton(text, bytes_max),
        }
    }

    /// As [`Self::new`], but keeps long lists out of the automaton.
    fn with_lists(text: &str) -> Result<Self, MatcherError> {
        if let Some(set) = ValueSet::read(text) {
            return Ok(Self::Set(Arc::new(set)));
        }
        match ListRegex::new(text)? {
            Some(lists) => Ok(Self::Lists(Arc::new(lists))),
            None => Self::automaton(text, REGEX_BYTES_MAX),
        }
    }

    fn automaton(text: &str, bytes_max: usize) -> Result<Self, MatcherError> {
        let automaton = Automaton::new(text, bytes_max)?;
        Ok(Self::Automaton { prefix: prefix(text).into(), automaton })
    }

    fn is_match(&self, value: &str) -> bool {
        match self {
            Self::Set(set) => set.contains(value),
            Self::Lists(lists) => lists.is_match(value),
            Self::Tested(tested) => {
                let (regex, results) = &**tested;
                let known = results.get(&xxh3_128(value.as_bytes()));
                known.copied().unwrap_or_else(|| regex.is_match(value))
            }
            Self::Automaton { prefix, automaton } => {
                value.starts_with(&**prefix) && automaton.regex.is_match(value)
            }
        }
    }
}

/// A text with which every match of an expression begins; may be empty.
fn prefix(text: &str) -> &str {
    // An alternation would take all of it.
    if text.contains('|') {
        return "";
    }
    let (plain, rest) = text.split_at(text.find(value_set::SPECIAL).unwrap_or(text.len()));
    // A repetition takes the last character with it.
    let repeated = plain.chars().next_back().filter(|_| rest.starts_with(['*', '?', '{']));
    &plain[..plain.len() - repeated.map_or(0, char::len_utf8)]
}

/// Compiles an expression of Go's in the form that `wrap` gives it.
fn compile_as(
    text: &str,
    wrap: fn(&str) -> String,
    bytes_max: usize,
) -> Result<Regex, MatcherError> {
    let ours = dialect::translate(text)
        .map_err(|message| MatcherError { message, is_too_large: false })?;
    let compiled = RegexBuilder::new(&wrap(&ours)).size_limit(bytes_max).build();
    compiled.map_err(|error| match error {
        regex::Error::CompiledTooBig(bytes_max) => too_large(bytes_max, text),
        error => invalid(&error, text),
    })
}

fn too_large(bytes_max: usize, text: &str) -> MatcherError {
    let reason = format!("Compiled regex exceeds size limit of {bytes_max} bytes");
    let remedy = "use fewer alternatives or smaller repetition counts, or `.+` for all values";
    MatcherError { message: format!("{}; {remedy}", refusal(&reason, text)), is_too_large: true }
}

/// The error for an expression that Go's compiler may accept, but ours does not.
fn invalid(error: &dyn fmt::Display, text: &str) -> MatcherError {
    // It draws the expression, and says what is wrong in the last line.
    let picture = error.to_string();
    let last = picture.lines().last().unwrap_or_default().trim_start_matches("error: ");
    let known = [
        ("exceed the maximum number of nested", "expression nests too deeply"),
        ("Unicode property", "invalid character class range"),
    ];
    let known = known.into_iter().find(|(ours, _)| last.starts_with(*ours));
    MatcherError { message: refusal(known.map_or(last, |(_, go)| go), text), is_too_large: false }
}

/// The text of an error, which quotes the start of `culprit`.
fn refusal(reason: &str, culprit: &str) -> String {
    let ellipsis = if culprit.chars().nth(QUOTED_CHARS_MAX).is_some() { "…" } else { "" };
    format!("{reason}: `{culprit:.QUOTED_CHARS_MAX$}{ellipsis}`")
}

#[cfg(test)]
mod tests;
