//! Conditions on the labels of alerts, as routes, inhibit rules, silences and filters write them.
//!
//! Alertmanager has two grammars. In the newer one ([`utf8`]) a label may have any name and a value any character, if they
//! are quoted. The [`classic`] one takes nearly everything for a value. What the classic one can read keeps its meaning, so
//! that files mean the same as before; the newer one reads the rest. [`advice`] reports texts that only the classic one
//! reads, or reads differently.

mod classic;
mod utf8;

use std::fmt::{self, Write};

use model::matcher::satisfies;
use model::{Labels, MatchOp, Matcher};
use promql::quote;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Conditions that labels have to meet, all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AlertMatchers(Vec<Matcher>);

/// A matcher in the JSON of API v2 and of records.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MatcherFields {
    /// The label's name.
    pub name: String,
    /// The value or the expression.
    pub value: String,
    /// Whether it is an expression.
    pub is_regex: bool,
    /// False for `!=` and `!~`. Older clients leave it out.
    #[serde(default = "yes")]
    pub is_equal: bool,
}

/// Why a text is no matcher, in Alertmanager's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AlertMatcherError {
    /// It has no name, or nothing that compares.
    #[error("bad matcher format: {text}")]
    Format {
        /// What was read.
        text: String,
    },
    /// Its value has a quote that neither begins nor ends it.
    #[error("matcher value contains unescaped double quote: {value}")]
    Quote {
        /// The value as it was written.
        value: String,
    },
    /// It is a list, where one matcher is expected.
    #[error("unexpected open or close brace: {text}")]
    Brace {
        /// What was read.
        text: String,
    },
    /// Its expression is not valid.
    #[error(transparent)]
    Regex(#[from] model::matcher::MatcherError),
}

impl AlertMatchers {
    /// In the order of routes and filters: by name, then by value.
    #[must_use]
    pub fn sorted(mut matchers: Vec<Matcher>) -> Self {
        let rank = |op: MatchOp| MatchOp::ALL.iter().position(|other| *other == op);
        matchers.sort_by(|a, b| {
            let names = a.name().cmp(b.name()).then_with(|| a.value().cmp(b.value()));
            names.then_with(|| rank(a.op()).cmp(&rank(b.op())))
        });
        Self(matchers)
    }

    /// Reads the `filter` parameters of API v2, which have one matcher each.
    ///
    /// # Errors
    /// For the first that has none.
    pub fn read_filters<T: AsRef<str>>(filters: &[T]) -> Result<Self, AlertMatcherError> {
        let matchers = filters.iter().map(|filter| read_one(filter.as_ref()));
        matchers.collect::<Result<_, _>>().map(Self::sorted)
    }

    /// Whether labels meet all conditions. An absent label has the empty value.
    #[must_use]
    pub fn matches(&self, labels: &Labels) -> bool {
        satisfies(labels, &self.0)
    }

    /// Each of them.
    pub fn iter(&self) -> std::slice::Iter<'_, Matcher> {
        self.0.iter()
    }

    /// Whether there is no condition.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<Vec<Matcher>> for AlertMatchers {
    /// In their own order.
    fn from(matchers: Vec<Matcher>) -> Self {
        Self(matchers)
    }
}

impl fmt::Display for AlertMatchers {
    /// `{severity="page",team=~"a|b"}`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{}}}", text(&self.0))
    }
}

impl Serialize for AlertMatchers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(MatcherFields::from))
    }
}

impl<'de> Deserialize<'de> for AlertMatchers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let matchers = Vec::<MatcherFields>::deserialize(deserializer)?;
        let matchers = matchers.iter().map(MatcherFields::matcher);
        matchers.collect::<Result<_, _>>().map(Self).map_err(de::Error::custom)
    }
}

impl MatcherFields {
    /// The matcher that they describe.
    ///
    /// # Errors
    /// When the expression is not valid.
    pub fn matcher(&self) -> Result<Matcher, model::matcher::MatcherError> {
        let op = match (self.is_regex, self.is_equal) {
            (false, true) => MatchOp::Equal,
            (false, false) => MatchOp::NotEqual,
            (true, true) => MatchOp::Regex,
            (true, false) => MatchOp::NotRegex,
        };
        Matcher::new(&self.name, op, &self.value)
    }
}

impl From<&Matcher> for MatcherFields {
    fn from(matcher: &Matcher) -> Self {
        Self {
            name: matcher.name().to_owned(),
            value: matcher.value().to_owned(),
            is_regex: matches!(matcher.op(), MatchOp::Regex | MatchOp::NotRegex),
            is_equal: matcher.is_positive(),
        }
    }
}

const fn yes() -> bool {
    true
}

/// Reads a list of matchers, with or without braces around it.
///
/// # Errors
/// When neither grammar can.
pub fn read_list(text: &str) -> Result<Vec<Matcher>, AlertMatcherError> {
    classic::read_list(text).or_else(|error| utf8::read_list(text).ok_or(error))
}

/// Reads one matcher, as API v2 and amtool take them.
///
/// # Errors
/// When neither grammar can, or there are several.
pub fn read_one(text: &str) -> Result<Matcher, AlertMatcherError> {
    if text.starts_with('{') || text.ends_with('}') {
        return Err(AlertMatcherError::Brace { text: text.to_owned() });
    }
    let only_one = |mut matchers: Vec<Matcher>| matchers.pop().filter(|_| matchers.is_empty());
    classic::read_one(text).or_else(|error| utf8::read_list(text).and_then(only_one).ok_or(error))
}

/// How to write a list so that both grammars read the same; `None` if they do.
#[must_use]
pub fn advice(text: &str) -> Option<String> {
    let classic = classic::read_list(text).ok()?;
    let is_same = utf8::read_list(text).is_some_and(|matchers| matchers == classic);
    (!is_same).then(|| self::text(&classic))
}

/// Matchers with commas between them.
fn text(matchers: &[Matcher]) -> String {
    let mut text = String::new();
    for (i, matcher) in matchers.iter().enumerate() {
        let comma = if i > 0 { "," } else { "" };
        let (name, op, value) = (matcher.name(), matcher.op().symbol(), matcher.value());
        let written = match name.contains(is_reserved) {
            true => write!(text, "{comma}{}{op}{}", quote(name), quote(value)),
            false => write!(text, "{comma}{name}{op}\"{}\"", escaped(value)),
        };
        written.expect("a String takes any text");
    }
    text
}

/// As in OpenMetrics, which escapes nothing else.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('\n', "\\n").replace('"', "\\\"")
}

/// Whether the newer grammar takes a character only in quotes.
fn is_reserved(c: char) -> bool {
    c.is_whitespace() || "{}!=~,\\\"'`".contains(c)
}

/// Takes the operator with which a text begins; returns the rest, too.
fn operator(text: &str) -> Option<(MatchOp, &str)> {
    // `=~` begins with `=`.
    let longest_first = [MatchOp::Regex, MatchOp::NotRegex, MatchOp::NotEqual, MatchOp::Equal];
    longest_first.into_iter().find_map(|op| Some((op, text.strip_prefix(op.symbol())?)))
}

#[cfg(test)]
mod tests;
