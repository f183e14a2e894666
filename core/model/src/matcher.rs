//! Matchers: `=`, `!=`, `=~`, `!~` over one label, anchored as Prometheus anchors.
//!
//! A regular expression matches the whole value and `.` matches a line break, as in Prometheus
//! (`model/labels/regexp.go`). An expression that only lists values is a set of them, so that an index can look
//! each up instead of testing all that it has.

mod automaton;
mod dialect;
mod go_regex;
mod value_set;

use std::fmt;
use std::sync::Arc;

use automaton::Automaton;
pub use go_regex::{GoCaptures, GoRegex, GoSearch, GoTemplate};
use regex::{Regex, RegexBuilder};
use value_set::ValueSet;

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
    /// Anything else, compiled and anchored.
    Automaton {
        /// A text with which every match begins.
        prefix: Box<str>,
        automaton: Automaton,
    },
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

/// The largest compiled regular expression of a query, in bytes.
const REGEX_BYTES_MAX: usize = 1 << 20;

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
    /// A matcher; compiles the expression when `op` is a regex one.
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
            Some(ValueRegex::Automaton { .. }) => None,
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

    /// Whether it has a large automaton, which can take long even for one value.
    #[must_use]
    pub const fn is_expensive(&self) -> bool {
        matches!(&self.regex, Some(ValueRegex::Automaton { automaton, .. }) if automaton.is_large)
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
        if let Some(set) = ValueSet::read(text) {
            return Ok(Self::Set(Arc::new(set)));
        }
        let automaton = Automaton::new(text, bytes_max)?;
        Ok(Self::Automaton { prefix: prefix(text).into(), automaton })
    }

    fn is_match(&self, value: &str) -> bool {
        match self {
            Self::Set(set) => set.contains(value),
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
    compiled.map_err(|error| MatcherError {
        message: format!("{}: `{text}`", reason(&error)),
        is_too_large: matches!(error, regex::Error::CompiledTooBig(_)),
    })
}

/// Why our compiler does not take what Go's does.
fn reason(error: &regex::Error) -> String {
    if let regex::Error::CompiledTooBig(bytes_max) = error {
        return format!("Compiled regex exceeds size limit of {bytes_max} bytes");
    }
    // It draws the expression, and says what is wrong in the last line.
    let picture = error.to_string();
    let last = picture.lines().last().unwrap_or_default().trim_start_matches("error: ");
    let known = [
        ("exceed the maximum number of nested", "expression nests too deeply"),
        ("Unicode property", "invalid character class range"),
    ];
    let known = known.into_iter().find(|(ours, _)| last.starts_with(*ours));
    known.map_or(last, |(_, go)| go).to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    fn matches(op: MatchOp, pattern: &str, value: &str) -> bool {
        Matcher::new("l", op, pattern).unwrap().matches(value)
    }

    #[test]
    fn expressions_match_whole_values_and_dots_match_line_breaks() {
        for (pattern, value, expected) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("a.b", "a\nb", true),
            ("a|b", "b", true),
            ("a|b", "ab", false),
            ("ab*", "a", true),
            ("ab?c", "ac", true),
            ("ab{0}", "a", true),
            ("ab+", "abb", true),
            ("(?i)abc", "ABC", true),
            ("x|y*", "", true),
            ("", "", true),
            (".+", "", false),
            ("foo.*", "foobar", true),
            ("foo.*", "fobar", false),
            ("a\\|b", "a|b", true),
        ] {
            assert_eq!(matches(MatchOp::Regex, pattern, value), expected, "{pattern} ~ {value:?}");
            assert_eq!(matches(MatchOp::NotRegex, pattern, value), !expected);
        }
    }

    #[test]
    fn tests_for_presence_need_no_values() {
        for (op, value, expected) in [
            (MatchOp::NotEqual, "", Some(true)),
            (MatchOp::Regex, ".+", Some(true)),
            (MatchOp::Regex, "(.*)", Some(true)),
            (MatchOp::Regex, "", Some(false)),
            (MatchOp::Regex, "a.*", None),
            (MatchOp::Regex, "|a", None),
            (MatchOp::Equal, "a", None),
        ] {
            let matcher = Matcher::new("l", op, value).unwrap();
            assert_eq!(matcher.matches_nonempty(), expected, "{matcher}");
            assert_eq!(matcher.negated().matches_nonempty(), expected.map(|it| !it), "{matcher}");
        }
    }

    #[test]
    fn a_list_of_machines_may_be_long() {
        let names: Vec<String> =
            (0..20_000).map(|i| format!("web-{i}.eu-1.example:9100")).collect();
        let escaped: Vec<String> = names.iter().map(|name| name.replace('.', "\\.")).collect();
        let list = escaped.join("|");
        for expression in [list.clone(), format!("({list})"), format!("^(?:{list}|)$")] {
            let wanted = Matcher::new("instance", MatchOp::Regex, &expression).unwrap();
            let forbidden = Matcher::new("instance", MatchOp::NotRegex, &expression).unwrap();
            assert!(wanted.listed().is_some_and(|values| values.len() >= names.len()));
            assert_eq!(wanted.listed(), forbidden.listed());
            for (value, is_listed) in
                [(&*names[19_999], true), ("web-7.eu-1.example:91000", false), ("web-7", false)]
            {
                assert_eq!(wanted.matches(value), is_listed, "{value}");
                assert_eq!(forbidden.matches(value), !is_listed, "{value}");
            }
            assert_eq!(wanted.matches_empty(), expression.ends_with("|)$"));
        }
    }

    #[test]
    fn what_is_refused_is_told_in_a_line() {
        let deep = format!("{}a{}", "(".repeat(300), ")".repeat(300));
        let deep = deep.as_str();
        for (text, reason, culprit) in [
            ("\\pL{1000}", "Compiled regex exceeds size limit of 1048576 bytes", "\\pL{1000}"),
            (deep, "expression nests too deeply", deep),
            ("\\p{Klingon}", "invalid character class range", "\\p{Klingon}"),
            ("a\n(", "missing closing )", "a\n("),
            ("a{1001}", "invalid repeat count", "{1001}"),
        ] {
            let error = Matcher::new("l", MatchOp::Regex, text).unwrap_err().to_string();
            assert_eq!(error, format!("error parsing regexp: {reason}: `{culprit}`"));
        }
    }

    #[test]
    fn an_expression_must_be_sound_by_itself() {
        for text in ["a)|(b", "a\\", ")(?:", "a)\\"] {
            assert!(Matcher::new("l", MatchOp::Regex, text).is_err(), "{text}");
        }
        for text in ["(a)|(b)", "a\\\\", "\\)"] {
            assert!(Matcher::new("l", MatchOp::Regex, text).is_ok(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn shortcuts_change_nothing(
            pattern in "([ab|.*?+(){1}\\[\\]^$-]|\\\\[.|a-d-]|\\.[*+]|\\(\\?:){0,8}", value in "[ab|.\n]{0,5}",
        ) {
            let Ok(matcher) = Matcher::new("l", MatchOp::Regex, &pattern) else { return Ok(()) };
            let translated = dialect::translate(&pattern).unwrap();
            let plain = Regex::new(&format!("^(?s:{translated})$")).unwrap();
            prop_assert_eq!(matcher.matches(&value), plain.is_match(&value));
            if let Some(expected) = matcher.matches_nonempty().filter(|_| !value.is_empty()) {
                prop_assert_eq!(matcher.matches(&value), expected);
            }
            if let Some(values) = matcher.listed() {
                prop_assert_eq!(matcher.matches(&value), values.contains(&value.into()));
            }
        }
    }
}
