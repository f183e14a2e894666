//! The one reader of YAML. It accepts what Go's YAML libraries accept, with the same values
//! (`docs/internals/decisions/code.md`).
//!
//! ```text
//!  text ─► tokens ─► syntax ─┬─► tree ─► decoder ─► any serde type
//!       ─► standard ─────────┘
//! ```
//!
//! A text that is invalid by Go's rules is read again by those of YAML 1.2. If that fails too, the first error is reported.

mod cursor;
mod decoder;
mod empty;
mod error;
pub mod literal;
mod merge;
mod scalars;
mod standard;
mod syntax;
mod tokens;
mod tree;

use std::cell::OnceCell;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, DeserializeSeed};

use decoder::Decoder;
use tree::Tree;

pub use decoder::{Shorthand, Spanned};
pub use error::YamlError;
pub use tree::{NodeValue, Place, YamlEntry, YamlNode};

/// The rules that differ between kinds of files. The syntax is the same for all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// go-yaml v2 in strict mode, which reads `prometheus.yml`, `alertmanager.yml` and target lists. `<<` is applied in the
    /// order of the text, and some empty values override their defaults.
    V2,
    /// go-yaml v3, which reads rule files. A mapping's own keys replace merged ones.
    V3,
    /// As `V3`, but a repeated key has its last value, as in a kubeconfig.
    Lenient,
    /// For settings that grant access, lift limits or delete data. As `V3`, but an empty value is never taken for zero.
    Own,
}

/// The first document of a text.
#[derive(Debug)]
pub struct YamlDocument<'a> {
    text: &'a str,
    dialect: Dialect,
    tree: Tree,
    standard: OnceCell<Option<Box<Self>>>,
}

/// Reads the first document of a text in [`Dialect::V2`].
///
/// # Errors
/// For invalid syntax, or the first value that does not fit a `T`.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    YamlDocument::parse(text, Dialect::V2)?.read()
}

/// `value` as YAML. JSON is YAML, except that YAML rejects some characters in strings, and treats others as line breaks.
#[must_use]
pub fn from_json(value: &serde_json::Value) -> String {
    let mut yaml = String::new();
    for character in format!("{value:#}").chars() {
        match u32::from(character) {
            code @ (0x7f..=0x9f | 0x2028 | 0x2029 | 0xfeff | 0xfffe | 0xffff) => {
                yaml.push_str(&format!("\\u{code:04x}"));
            }
            _ => yaml.push(character),
        }
    }
    yaml
}

/// The value of a template's output, if all of it is one document in Go's syntax.
#[must_use]
pub fn output_value(text: &str) -> Option<serde_json::Value> {
    let tree = syntax::parse(text).ok().filter(|tree| tree.ignored.is_none())?;
    PhantomData.deserialize(Decoder::new(&tree.root, Dialect::Lenient)).ok()
}

impl<'a> YamlDocument<'a> {
    /// Parses a text.
    ///
    /// # Errors
    /// For invalid syntax, a repeated key, or a document that exceeds a limit.
    pub fn parse(text: &'a str, dialect: Dialect) -> Result<Self, YamlError> {
        let text = text.trim_start_matches('\u{feff}');
        let document = syntax::parse(text).and_then(|tree| Self::new(text, dialect, tree));
        document.or_else(|error| {
            Self::parse_standard(text, dialect).ok_or_else(|| error.with_excerpt(text))
        })
    }

    fn parse_standard(text: &'a str, dialect: Dialect) -> Option<Self> {
        let dialect = if dialect == Dialect::V2 { Dialect::V3 } else { dialect };
        Self::new(text, dialect, standard::parse(text)?).ok()
    }

    fn new(text: &'a str, dialect: Dialect, mut tree: Tree) -> Result<Self, YamlError> {
        match tree.duplicate.take() {
            Some(error) if dialect != Dialect::Lenient => Err(error),
            _ => Ok(Self { text, dialect, tree, standard: OnceCell::new() }),
        }
    }

    /// The top-level value, which is null if the text has only comments.
    #[must_use]
    pub const fn root(&self) -> &YamlNode {
        &self.tree.root
    }

    /// Checks that only comments and empty documents follow this one.
    ///
    /// # Errors
    /// With the place where the text continues. For most files, this is a warning.
    pub fn check_end(&self) -> Result<(), YamlError> {
        let reason = "only the first YAML document of a file is read; another one starts here";
        self.tree.ignored.map_or(Ok(()), |place| Err(self.error(place, reason)))
    }

    /// As [`Self::check_end`], but fails only if the ignored text seems to have `key`.
    pub(crate) fn check_not_ignored(&self, key: &str) -> Result<(), YamlError> {
        let Some(start) = self.tree.ignored else { return Ok(()) };
        let mut ignored = cursor::lines(self.text).filter(|(number, _)| *number >= start.line);
        let key = format!("{key}:");
        let has_key = |line: &str| line.split('#').next().is_some_and(|code| code.contains(&key));
        if ignored.any(|(_, line)| has_key(line)) { self.check_end() } else { Ok(()) }
    }

    /// Decodes the whole document.
    ///
    /// # Errors
    /// For the first value that does not fit a `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, YamlError> {
        self.with_fallback(|document| document.decode(document.root(), PhantomData))
    }

    /// Decodes the value of one top-level key, so that an error elsewhere has no effect on it.
    pub(crate) fn read_key<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, YamlError> {
        self.with_fallback(|document| {
            let Some(entry) = document.root().entry(key) else { return Ok(None) };
            let value = PhantomData.deserialize(Decoder::new(&entry.node, document.dialect));
            value.map_err(|error| error.or_at(entry.place).with_excerpt(self.text))
        })
    }

    /// Decodes one of the document's nodes with `seed`, without a fallback.
    ///
    /// # Errors
    /// For the first value that does not fit.
    pub fn decode<'de, S: DeserializeSeed<'de>>(
        &self,
        node: &YamlNode,
        seed: S,
    ) -> Result<S::Value, YamlError> {
        let value = seed.deserialize(Decoder::new(node, self.dialect));
        value.map_err(|error| error.or_at(node.place).with_excerpt(self.text))
    }

    /// Calls `read` with this document and, if that fails, with the same text as YAML 1.2.
    ///
    /// # Errors
    /// The first call's, if both fail.
    pub fn with_fallback<T, E>(&self, read: impl Fn(&Self) -> Result<T, E>) -> Result<T, E> {
        read(self).or_else(|error| self.standard().and_then(|it| read(it).ok()).ok_or(error))
    }

    /// The same text as YAML 1.2.
    pub(crate) fn standard(&self) -> Option<&Self> {
        let parse = || Self::parse_standard(self.text, self.dialect).map(Box::new);
        self.standard.get_or_init(parse).as_deref()
    }

    /// The same tree, to be decoded by other rules.
    pub(crate) fn in_dialect(&self, dialect: Dialect) -> Self {
        Self { text: self.text, dialect, tree: self.tree.clone(), standard: OnceCell::new() }
    }

    /// An error at a place of this document.
    pub(crate) fn error(&self, place: Place, reason: &str) -> YamlError {
        crate::mistake::refused::<YamlError>(reason).or_at(place).with_excerpt(self.text)
    }
}

#[cfg(test)]
mod tests;
