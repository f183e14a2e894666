//! What a statement expects: values, a failure, warnings and infos.

use regex::Regex;

use super::script::word;
use super::sequence::SequenceItem;
use crate::api::shown;
use crate::engine::{QueryRange, SampleValue};
use crate::labels::LabelSet;

/// All expectations of a statement.
#[derive(Debug, Clone, Default)]
pub struct Expectations {
    /// The series with their values.
    pub series: Vec<ExpectedSeries>,
    /// The only number.
    pub scalar: Option<f64>,
    /// The text.
    pub string: Option<Vec<u8>>,
    /// The times of the values when the result is a range vector.
    pub window: Option<QueryRange>,
    /// Whether the series must come in the order in which they are written.
    pub is_ordered: bool,
    /// The query must fail, with this text.
    pub fail: Option<ExpectedText>,
    /// Those of `expect warn` and `expect no_warn`.
    pub warnings: ExpectedAnnotations,
    /// Those of `expect info` and `expect no_info`.
    pub infos: ExpectedAnnotations,
}

/// A series and its values.
#[derive(Debug, Clone)]
pub struct ExpectedSeries {
    /// The labels.
    pub labels: LabelSet,
    /// Its place among the results, from 1.
    pub position: usize,
    /// The values in order of time.
    pub items: Vec<SequenceItem>,
}

/// What is expected of warnings, or of infos.
#[derive(Debug, Clone, Default)]
pub struct ExpectedAnnotations {
    /// Each must be there, and none may be there beside them; nothing is checked when empty.
    pub some: Vec<ExpectedText>,
    /// There must be none.
    pub are_forbidden: bool,
    /// There must be at least one (`eval_warn`, `eval_info`).
    pub are_needed: bool,
}

/// The text of an annotation or failure.
#[derive(Debug, Clone)]
pub enum ExpectedText {
    /// Any text.
    Any,
    /// This text.
    Exactly(String),
    /// A text in which the pattern occurs.
    Like(Regex),
}

impl Expectations {
    /// Adds the expectation behind `expect`.
    pub(super) fn add(&mut self, text: &str) -> Result<(), String> {
        let (kind, text) = word(text).unwrap_or((text, ""));
        let wanted = ExpectedText::parse(text)?;
        match kind {
            "ordered" => self.is_ordered = true,
            "fail" if self.fail.is_some() => return Err("two expected failures".to_owned()),
            "fail" => self.fail = Some(wanted),
            "warn" => self.warnings.some.push(wanted),
            "info" => self.infos.some.push(wanted),
            "no_warn" => self.warnings.are_forbidden = true,
            "no_info" => self.infos.are_forbidden = true,
            _ => return Err(format!("not an expectation: {kind}")),
        }
        Ok(())
    }

    /// Whether the expectations contradict each other.
    pub(super) fn check(&self) -> Result<(), String> {
        let contradicts =
            |of_kind: &ExpectedAnnotations| of_kind.are_forbidden && !of_kind.some.is_empty();
        if contradicts(&self.warnings) || contradicts(&self.infos) {
            return Err("annotations are both expected and forbidden".to_owned());
        }
        Ok(())
    }

    /// What is left to expect of an answer that came through the HTTP API.
    #[must_use]
    pub fn shown(&self) -> Self {
        let mut visible = self.clone();
        for item in visible.series.iter_mut().flat_map(|series| &mut series.items) {
            if let SequenceItem::Present { value: SampleValue::Histogram(histogram), .. } = item {
                *item = SequenceItem::of(shown(histogram).into());
            }
        }
        let text = |text: &Vec<u8>| String::from_utf8_lossy(text).into_owned().into_bytes();
        visible.string = self.string.as_ref().map(text);
        visible
    }

    /// Whether the answer cannot be compared with a range query's.
    #[must_use]
    pub const fn is_instant_only(&self) -> bool {
        self.window.is_some() || self.string.is_some()
    }
}

impl ExpectedText {
    /// `msg: text`, `regex: pattern` or nothing.
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::Any);
        }
        if let Some(text) = text.strip_prefix("msg:") {
            return Ok(Self::Exactly(text.trim().to_owned()));
        }
        match text.strip_prefix("regex:") {
            Some(pattern) => Self::pattern(pattern.trim()),
            None => Err(format!("neither msg: nor regex: {text}")),
        }
    }

    pub(super) fn pattern(pattern: &str) -> Result<Self, String> {
        Regex::new(pattern).map(Self::Like).map_err(|error| error.to_string())
    }

    /// Whether `text` is as expected.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exactly(expected) => expected == text,
            Self::Like(pattern) => pattern.is_match(text),
        }
    }
}
