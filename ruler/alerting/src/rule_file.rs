//! Rule files, as Prometheus has them.
//!
//! Reading one finds all of its mistakes at once, each with its place and in Prometheus' words, which tools look for.
//! A file with any mistake is refused whole.

pub(crate) mod reader;

use std::fmt;

use config::yaml::{Dialect, Place, YamlDocument, YamlNode};
use promql::parse::ParseOptions;

use crate::group::RuleGroup;
use reader::Reader;

/// The longest file that is read. One with ten thousand rules has half of that.
pub const RULE_FILE_BYTES_MAX: usize = 10 << 20;

/// A file of rules without mistakes.
#[derive(Debug, Clone, Default)]
pub struct RuleFile {
    /// In their order.
    pub groups: Vec<RuleGroup>,
    /// What has no effect, with its place.
    pub warnings: Vec<String>,
}

/// How files are read.
#[derive(Debug, Clone, Copy, Default)]
pub struct RuleFileOptions {
    /// The parts of PromQL that are enabled.
    pub promql: ParseOptions,
    /// Whether keys that Prometheus does not have are passed over.
    pub ignores_unknown_keys: bool,
}

/// A mistake in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleFileError {
    /// The file's name; empty if the text is from none.
    pub file: String,
    /// Where it is. Keys that exclude each other have two places, and the file as a whole has none.
    pub places: Vec<Place>,
    /// What is wrong.
    pub text: String,
}

/// The first YAML document of a file.
pub(crate) struct Document {
    /// `None` if it is empty.
    pub(crate) root: Option<YamlNode>,
    /// Where the next one starts.
    next: Option<Place>,
}

impl RuleFile {
    /// Reads the text of the file `name`.
    ///
    /// # Errors
    /// Lists all mistakes in their order.
    pub fn read(
        name: &str,
        text: &str,
        options: &RuleFileOptions,
    ) -> Result<Self, Vec<RuleFileError>> {
        let document = read_document(name, text)?;
        let mut reader = Reader::new(name, options);
        // With an indented first line, the list is outside of the document. That must not remove the file's rules.
        let list = document.root.as_ref().and_then(|root| root.entry("groups"));
        if let Some(next) = document.next
            && list.is_some_and(|list| list.node.is_null() && list.place.column > next.column)
        {
            reader.note(&[next], "this line is indented less than 'groups'");
        }
        let groups = document.root.map(|root| reader.groups(&root)).unwrap_or_default();
        let mut warnings = std::mem::take(&mut reader.warnings);
        let text = "only the first YAML document of a file is read; another one starts here";
        warnings.extend(document.next.map(|place| (place, text.to_owned())));
        let warnings = warnings.into_iter().map(|(place, text)| {
            RuleFileError { file: name.to_owned(), places: vec![place], text }.to_string()
        });
        reader.finish(Self { groups, warnings: warnings.collect() })
    }
}

impl RuleGroup {
    /// Reads a text with one group, as [`RuleGroup::to_yaml`] writes it and as the API for editing rules takes it.
    ///
    /// # Errors
    /// Lists all mistakes in their order, without a file's name.
    pub fn read(text: &str, options: &RuleFileOptions) -> Result<Self, Vec<RuleFileError>> {
        let document = read_document("", text)?;
        let mut reader = Reader::new("", options);
        let group = document.root.and_then(|root| reader.group(&root));
        let group = reader.finish(group)?;
        group.ok_or_else(|| vec![RuleFileError::whole("", "no rule group found in the input")])
    }
}

/// Reads the first document of a file with rules, or with tests for them.
pub(crate) fn read_document(name: &str, text: &str) -> Result<Document, Vec<RuleFileError>> {
    if text.len() > RULE_FILE_BYTES_MAX {
        let why = format!(
            "rule file size of {} bytes exceeds the limit of {RULE_FILE_BYTES_MAX}",
            text.len()
        );
        return Err(vec![RuleFileError::whole(name, &why)]);
    }
    let document = YamlDocument::parse(text, Dialect::V3).map_err(|error| {
        let places = error.place.into_iter().collect();
        vec![RuleFileError { file: name.to_owned(), places, text: error.reason }]
    })?;
    let root = Some(document.root().clone()).filter(|root| !root.is_null());
    Ok(Document { root, next: document.check_end().err().and_then(|error| error.place) })
}

impl RuleFileError {
    fn whole(file: &str, text: &str) -> Self {
        Self { file: file.to_owned(), places: vec![], text: text.to_owned() }
    }
}

impl std::error::Error for RuleFileError {}

impl fmt::Display for RuleFileError {
    /// `FILE: LINE:COLUMN: what is wrong`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.file.is_empty() {
            write!(f, "{}: ", self.file)?;
        }
        for place in &self.places {
            write!(f, "{place}: ")?;
        }
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests;
