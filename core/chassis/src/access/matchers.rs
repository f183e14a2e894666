//! The label matchers to which a login is restricted, written as one selector: `{namespace="a", env=~"dev|test"}`.
//!
//! The syntax is a subset of PromQL's. Anything else is an error, because a selector that is misread could grant access.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use config::mistake::refused;
use model::matcher::MatcherError;
use model::tenant::TENANT_LABEL;
use model::{MatchOp, Matcher};
use serde::{Deserialize, Deserializer};

/// The remedy for a value that is not a selector.
const HINT: &str =
    r#"write one selector in single quotes, such as '{namespace="a", __name__=~"http_.*"}'"#;

/// Conditions that every series satisfies that a login may read. There is at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginMatchers(Arc<[Matcher]>);

/// Why a text cannot restrict a login.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SelectorError {
    /// It is not a selector.
    #[error("matchers: expected {expected} at {rest:?}; {HINT}")]
    Syntax {
        /// What is missing.
        expected: &'static str,
        /// The text from that position on.
        rest: String,
    },
    /// It may be the result of an unset variable.
    #[error("matchers is empty; add a matcher, or remove the key to allow all series")]
    Empty,
    /// A regular expression is invalid.
    #[error("matchers: {0}")]
    Regex(#[from] MatcherError),
    /// Only queries of several tenants have that label, so the matcher would not hold in others.
    #[error("matchers cannot use the label __tenant_id__; use the key tenants instead")]
    TenantLabel,
}

impl LoginMatchers {
    /// The matchers.
    #[must_use]
    pub fn as_slice(&self) -> &[Matcher] {
        &self.0
    }

    /// Deserializes an optional key that is present.
    ///
    /// # Errors
    /// When it has no value, which must not lift the restriction, or an invalid one.
    pub fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        Self::deserialize(deserializer).map(Some)
    }
}

impl FromStr for LoginMatchers {
    type Err = SelectorError;

    fn from_str(text: &str) -> Result<Self, SelectorError> {
        let (mut rest, mut matchers) = (Rest(text.trim()), vec![]);
        if rest.0.is_empty() {
            return Err(SelectorError::Empty);
        }
        if !rest.skip("{") {
            return Err(rest.lacks("an opening brace"));
        }
        while !rest.skip("}") {
            matchers.push(rest.matcher()?);
            if !rest.skip(",") && !rest.0.starts_with('}') {
                return Err(rest.lacks("a comma or a closing brace"));
            }
        }
        if !rest.0.is_empty() {
            Err(rest.lacks("the end"))
        } else if matchers.is_empty() {
            Err(SelectorError::Empty)
        } else if matchers.iter().any(|matcher| matcher.name().ends_with(TENANT_LABEL)) {
            Err(SelectorError::TenantLabel)
        } else {
            Ok(Self(matchers.into()))
        }
    }
}

impl<'de> Deserialize<'de> for LoginMatchers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Without quotes, YAML reads a selector as a mapping. The decoder ignores a visitor's `expecting`.
        let text = Option::<String>::deserialize(deserializer)
            .map_err(|_| refused::<D::Error>(&format!("matchers: expected a string; {HINT}")))?
            .unwrap_or_default();
        text.parse().map_err(|error: SelectorError| refused::<D::Error>(&error.to_string()))
    }
}

impl fmt::Display for LoginMatchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let matchers: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(f, "{{{}}}", matchers.join(", "))
    }
}

/// The text that has not been parsed yet, without leading whitespace.
struct Rest<'a>(&'a str);

impl Rest<'_> {
    fn matcher(&mut self) -> Result<Matcher, SelectorError> {
        let name = self.word().or_else(|| self.string()).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| self.lacks("a label name"))?;
        // `=` is a prefix of `=~`.
        let ops = [MatchOp::Regex, MatchOp::NotRegex, MatchOp::NotEqual, MatchOp::Equal];
        let op = ops.into_iter().find(|op| self.skip(op.symbol()));
        let op = op.ok_or_else(|| self.lacks("one of =, !=, =~ and !~"))?;
        let expected = "a value in double quotes with doubled backslashes, or in backticks";
        let value = self.string().ok_or_else(|| self.lacks(expected))?;
        Ok(Matcher::new(&name, op, &value)?)
    }

    fn word(&mut self) -> Option<String> {
        let word = self.0.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()?;
        (!word.is_empty() && self.skip(word)).then(|| word.to_owned())
    }

    fn string(&mut self) -> Option<String> {
        let text = self.0;
        let (value, rest) = if let Some(raw) = text.strip_prefix('`') {
            raw.split_once('`').map(|(value, rest)| (value.to_owned(), rest))?
        } else {
            let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
            (strings.next()?.ok()?, text.get(strings.byte_offset()..)?)
        };
        self.0 = rest.trim_start();
        Some(value)
    }

    /// Whether the text starts with `token`, which is then removed.
    fn skip(&mut self, token: &str) -> bool {
        let Some(rest) = self.0.strip_prefix(token) else { return false };
        self.0 = rest.trim_start();
        true
    }

    fn lacks(&self, expected: &'static str) -> SelectorError {
        SelectorError::Syntax { expected, rest: self.0.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_has_the_operators_and_strings_of_promql() {
        let text = r#" { a="1",b != "},\"", "c.d"=~`x\.y`, e!~"x\\.y" , } "#;
        let matchers: LoginMatchers = text.parse().unwrap();
        let expected = [
            ("a", MatchOp::Equal, "1"),
            ("b", MatchOp::NotEqual, "},\""),
            ("c.d", MatchOp::Regex, r"x\.y"),
            ("e", MatchOp::NotRegex, r"x\.y"),
        ];
        let expected = expected.map(|(name, op, value)| Matcher::new(name, op, value).unwrap());
        assert_eq!(matchers.as_slice(), expected);
    }

    #[test]
    fn anything_else_is_an_error() {
        for (text, expected) in [
            ("", "matchers is empty"),
            ("{ }", "matchers is empty"),
            (r#"up{a="1"}"#, "expected an opening brace"),
            (r#"{a="1""#, "expected a comma or a closing brace"),
            (r#"{a="1","#, "expected a label name"),
            (r#"{a="1" or b="2"}"#, "expected a comma or a closing brace"),
            (r#"{a="1"} or {b="2"}"#, "expected the end"),
            (r#"{""="1"}"#, "expected a label name"),
            ("{a}", "expected one of ="),
            ("{a=1}", "expected a value"),
            (r#"{a=~"x\.y"}"#, "expected a value"),
            (r#"{a=~"("}"#, "error parsing regexp"),
            (r#"{__tenant_id__!="a"}"#, "use the key tenants"),
        ] {
            let error = text.parse::<LoginMatchers>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(LoginMatchers::present(serde_json::Value::Null).is_err());
    }
}
