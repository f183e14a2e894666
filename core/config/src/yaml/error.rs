//! Why a text was rejected. No message quotes a scalar of the wrong type, which may be a secret.

use std::fmt;

use serde::de::{self, Expected, Unexpected};

use super::Place;
use super::cursor::lines;
use crate::excerpt;
use crate::mistake::{nearest, unknown};

/// How many lines before and after an error are shown.
const CONTEXT_LINES: u32 = 2;

/// An error in the syntax of a document or in one of its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct YamlError {
    /// What is wrong.
    pub reason: String,
    /// Where.
    pub place: Option<Place>,
    /// The lines around it with their numbers, without secrets.
    pub(crate) excerpt: Box<[(u32, String)]>,
    /// An unknown key that resembles no known one.
    stray_key: Option<Box<str>>,
}

impl YamlError {
    fn new(reason: String) -> Self {
        Self { reason, place: None, excerpt: Box::default(), stray_key: None }
    }

    pub(super) fn at(place: Place, reason: impl Into<String>) -> Self {
        Self::new(reason.into()).or_at(place)
    }

    /// Sets the place, unless a more exact one is known.
    pub(super) fn or_at(mut self, place: Place) -> Self {
        self.place.get_or_insert(place);
        self
    }

    pub(super) fn with_excerpt(mut self, text: &str) -> Self {
        let Some(Place { line, .. }) = self.place else { return self };
        let is_near = |(number, _): &(u32, &str)| number.abs_diff(line) <= CONTEXT_LINES;
        let near: Vec<_> = lines(text).skip_while(|it| !is_near(it)).take_while(is_near).collect();
        let sources = near.iter().map(|(_, source)| *source);
        if self.stray_key.take().is_some_and(|key| excerpt::is_no_key(sources, &key)) {
            self.reason = "unknown key without a value; quote a value that has a comma".into();
        }
        // Text that is copied from a web page has these, and they look like spaces.
        let is_misplaced = |it: &str| {
            it.contains(":\u{a0}") || it.trim_start_matches([' ', '-']).starts_with('\u{a0}')
        };
        if let Some((number, _)) = near.iter().find(|(_, source)| is_misplaced(source)) {
            self.reason =
                format!("{}; replace the no-break space (U+00A0) in line {number}", self.reason);
        }
        self.excerpt = near.iter().map(|(number, it)| (*number, excerpt::masked(it))).collect();
        self
    }
}

impl fmt::Display for YamlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Place { line, column }) = self.place {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.reason)
    }
}

impl std::error::Error for YamlError {}

impl de::Error for YamlError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::new(excerpt::without_passwords(&reason.to_string()))
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let found = found.to_string();
        let kind = found.split(['"', '`']).next().unwrap_or_default().trim_end();
        Self::new(format!("invalid type: {kind}, expected {expected}"))
    }

    fn unknown_variant(value: &str, known: &'static [&'static str]) -> Self {
        Self::new(unknown("value", value, known))
    }

    /// A missing space or missing quotes turn a value, or a part of it, into a key.
    fn unknown_field(key: &str, known: &'static [&'static str]) -> Self {
        let start = excerpt::leading_key(key);
        if start != key {
            return Self::new(format!(
                "unknown key `{start}…`; a key ends with a colon and a space"
            ));
        }
        let stray_key = nearest(key, known).is_none().then(|| key.into());
        Self { stray_key, ..Self::new(unknown("key", key, known)) }
    }
}
