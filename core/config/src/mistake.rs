//! What is wrong in a configuration file, where, and what was probably meant.

use std::borrow::Cow;
use std::fmt;

use serde::de;
use serde_saphyr::{Error, Location, MessageFormatter, UserMessageFormatter};
use strsim::osa_distance;

use crate::excerpt;

/// The first thing in a file, or in one of its sections, that cannot be right.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// Where and what, in one line.
    pub line: String,
    /// The lines of the file around it, with a mark and without secrets.
    snippet: String,
}

impl Mistake {
    /// A mistake that is not in one line: settings that exclude each other, or the whole file.
    #[must_use]
    pub fn between_lines(name: &str, reason: &str) -> Self {
        let line = format!("{name}: {reason}");
        Self { snippet: line.clone(), line }
    }

    /// A mistake that shows when a value is compared with others. `at` is the value's place.
    #[must_use]
    pub fn at(name: &str, at: Location, reason: &str) -> Self {
        Self::between_lines(&format!("{name}:{}:{}", at.line(), at.column()), reason)
    }

    /// `error` in the file `name`.
    #[must_use]
    pub fn new(name: &str, error: &Error) -> Self {
        let render = |words: &Words<'_>| {
            error.render_with_options(serde_saphyr::render_options! {
                formatter: words,
                source_name: Some(name),
            })
        };
        let unmasked = render(&Words { snippet: "" });
        let words = Words { snippet: &unmasked };
        let reason = words.format_message(error.without_snippet());
        let line = match error.location() {
            Some(at) => format!("{name}:{}:{}: {reason}", at.line(), at.column()),
            None => format!("{name}: {reason}"),
        };
        let shown = render(&words);
        // The snippet repeats the message beside its line; without one there is only the message.
        let snippet = shown.split_once('\n').map(|(_, snippet)| excerpt::masked(snippet));
        let snippet = snippet.filter(|snippet| !snippet.is_empty());
        Self { snippet: snippet.unwrap_or_else(|| line.clone()), line }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.snippet)
    }
}

impl std::error::Error for Mistake {}

/// An error for a value or a section that breaks a rule which its type cannot express.
///
/// It is an "invalid value" for serde, because the YAML reader adds the place to those and not to custom errors.
pub fn refused<E: de::Error>(reason: &str) -> E {
    E::invalid_value(de::Unexpected::Other(reason), &"")
}

/// An error for a key that is in none of `lists`.
pub fn unknown_key<E: de::Error>(key: &str, lists: &[&'static [&'static str]]) -> E {
    // An error holds one list, so it gets the one with the key that may have been meant.
    let near = |keys: &&&[&str]| nearest(key, keys).is_some();
    E::unknown_field(key, lists.iter().find(near).copied().unwrap_or_default())
}

/// The library's messages, except those about our keys and rules, and those that quote what may be a secret.
struct Words<'a> {
    /// The lines around the mistake.
    snippet: &'a str,
}

impl MessageFormatter for Words<'_> {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        match error {
            Error::AliasError { error, .. } | Error::WithSnippet { error, .. } => {
                self.format_message(error)
            }
            Error::SerdeInvalidValue { unexpected, expected, .. } if expected.is_empty() => {
                Cow::Owned(excerpt::without_passwords(unexpected))
            }
            Error::SerdeInvalidType { unexpected, expected, .. } => {
                let kind = unexpected.split(['"', '`']).next().unwrap_or_default().trim_end();
                Cow::Owned(format!("invalid type: {kind}, expected {expected}"))
            }
            Error::UnsupportedTag { .. } => {
                Cow::Borrowed("unsupported tag; quote a value that begins with !")
            }
            Error::SerdeUnknownField { field, expected, .. } => self.unknown_key(field, expected),
            Error::SerdeUnknownVariant { variant, expected, .. } => {
                unknown("value", variant, expected)
            }
            error => UserMessageFormatter.format_message(error),
        }
    }
}

impl Words<'_> {
    /// A missing space or missing quotes turn a value, or a part of it, into a key.
    fn unknown_key<'a>(&self, key: &str, known: &[&str]) -> Cow<'a, str> {
        let start = excerpt::leading_key(key);
        if start != key {
            let text = format!("unknown key `{start}…`; a key ends with a colon and a space");
            return Cow::Owned(text);
        }
        if nearest(key, known).is_none() && excerpt::is_no_key(self.snippet, key) {
            return Cow::Borrowed("unknown key without a value; quote a value that has a comma");
        }
        unknown("key", key, known)
    }
}

/// The most words that a message lists when none is similar.
const LISTED_MAX: usize = 12;

fn unknown<'a>(what: &str, word: &str, known: &[&str]) -> Cow<'a, str> {
    Cow::Owned(match nearest(word, known) {
        Some(near) => format!("unknown {what} `{word}`; did you mean `{near}`?"),
        None if known.is_empty() || known.len() > LISTED_MAX => format!("unknown {what} `{word}`"),
        None => format!("unknown {what} `{word}`, expected one of {}", known.join(", ")),
    })
}

/// The known word that is most similar to `word`, if any is. `targetLabel` and `target_label` count as equal.
#[must_use]
pub fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let word = plain(word);
    let distances = known.iter().map(|known| (osa_distance(&word, &plain(known)), *known));
    let (distance, near) = distances.min_by_key(|(distance, _)| *distance)?;
    (distance * 3 <= word.chars().count().max(3)).then_some(near)
}

fn plain(word: &str) -> String {
    word.chars().filter(|c| !matches!(c, '_' | '-' | ' ')).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_word_is_the_one_that_was_meant() {
        let known = ["targets", "target_label", "static_configs", "scrape_interval", "regex"];
        for (word, near) in [
            ("targetLabel", Some("target_label")),
            ("static_config", Some("static_configs")),
            ("scrap_intervall", Some("scrape_interval")),
            ("regexp", Some("regex")),
            ("ergex", Some("regex")),
            ("labels", None),
            ("ｒｏｌｅ", None),
            ("", None),
        ] {
            assert_eq!(nearest(word, &known), near, "{word}");
        }
    }
}
