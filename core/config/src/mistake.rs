//! What is wrong in a configuration file, where, and what was probably meant.

use std::fmt;

use serde::de;
use strsim::osa_distance;

use crate::excerpt;
use crate::yaml::{Place, YamlError};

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
    pub fn at(name: &str, at: Place, reason: &str) -> Self {
        Self::between_lines(&format!("{name}:{at}"), reason)
    }

    /// `error` in the file `name`.
    #[must_use]
    pub fn new(name: &str, error: &YamlError) -> Self {
        let Some(at) = error.place else { return Self::between_lines(name, &error.reason) };
        let mistake = Self::at(name, at, &error.reason);
        let snippet = excerpt::render(name, at, &error.reason, &error.excerpt);
        Self { snippet: snippet.unwrap_or(mistake.snippet), line: mistake.line }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.snippet)
    }
}

impl std::error::Error for Mistake {}

/// An error for a value or a section that breaks a rule which its type cannot express.
pub fn refused<E: de::Error>(reason: &str) -> E {
    E::custom(reason)
}

/// An error for a key that is in none of `lists`.
pub fn unknown_key<E: de::Error>(key: &str, lists: &[&'static [&'static str]]) -> E {
    // An error holds one list, so it gets the one with the key that may have been meant.
    let near = |keys: &&&[&str]| nearest(key, keys).is_some();
    E::unknown_field(key, lists.iter().find(near).copied().unwrap_or_default())
}

/// The most words that a message lists when none is similar.
const LISTED_MAX: usize = 13;

/// Where a top-level key belongs that is not one of `prometheus.yml`.
fn other_file(key: &str) -> Option<&'static str> {
    match key {
        "route" | "receivers" => Some("the file of --alertmanager.config-file"),
        "groups" => Some("a file that rule_files lists"),
        _ => None,
    }
}

/// The message for a key or value that is not among the `known` ones.
pub(crate) fn unknown(what: &str, word: &str, known: &[&str]) -> String {
    if let Some(file) = other_file(word).filter(|_| known.contains(&"scrape_config_files")) {
        return format!("unknown {what} `{word}`; it belongs in {file}");
    }
    // Overrides have the key `raw`, so users also expect it in `storage.archive.retention`.
    if word == "raw" && matches!(known, ["5m", "1h", "1d"]) {
        return format!(
            "unknown {what} `raw`; set the retention of raw samples with storage.tsdb.retention.time or --storage.retention.time"
        );
    }
    match nearest(word, known) {
        Some(near) => format!("unknown {what} `{word}`; did you mean `{near}`?"),
        None if known.is_empty() || known.len() > LISTED_MAX => format!("unknown {what} `{word}`"),
        None => format!("unknown {what} `{word}`, expected one of {}", known.join(", ")),
    }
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
    fn a_key_of_another_file_names_that_file() {
        let text = unknown("key", "route", &["global", "scrape_config_files"]);
        assert_eq!(
            text,
            "unknown key `route`; it belongs in the file of --alertmanager.config-file"
        );
        assert_eq!(unknown("key", "route", &["name"]), "unknown key `route`, expected one of name");
    }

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
