//! What was expected beside what there is, as promtool shows it.

use std::collections::BTreeMap;
use std::fmt;

use model::histogram::GoFloat;
use model::labels::is_legacy_name;
use model::{Histogram, Labels};
use promql::parse::series_notation;
use promql::quote;
use promql::row::Value;

use super::{ExpectedSample, ShownAlert};

/// How two results are compared.
#[derive(Debug, Clone, Copy)]
pub(super) struct Comparison {
    /// Whether numbers may differ in their last bit.
    pub(super) ignores_last_bit: bool,
    /// Whether only differences are shown.
    pub(super) shows_differences: bool,
}

/// A sample in the result of a query.
#[derive(Debug, Clone)]
pub(super) struct ShownSample {
    pub(super) labels: Labels,
    value: ShownValue,
}

#[derive(Debug, Clone)]
enum ShownValue {
    Number(f64),
    /// The literal.
    Histogram(String),
}

impl Comparison {
    /// Shows how alerts differ; `None` if they do not. Both lists are sorted.
    pub(super) fn of_alerts(
        self,
        expected: &[ShownAlert],
        alerts: &[ShownAlert],
    ) -> Option<String> {
        if expected == alerts {
            return None;
        }
        Some(match self.shows_differences {
            true => differences(expected, alerts, ShownAlert::eq),
            false => {
                let (expected, alerts) = (alert_list(expected), alert_list(alerts));
                format!("        exp:{expected}, \n        got:{alerts}")
            }
        })
    }

    /// Shows how samples differ; `None` if they do not. Both lists are sorted by labels.
    pub(super) fn of_samples(
        self,
        expected: &[ShownSample],
        samples: &[ShownSample],
    ) -> Option<String> {
        let is_same = |one: &ShownSample, other: &ShownSample| self.is_same(one, other);
        let mut pairs = expected.iter().zip(samples);
        if expected.len() == samples.len() && pairs.all(|(one, other)| is_same(one, other)) {
            return None;
        }
        Some(match self.shows_differences {
            true => differences(expected, samples, is_same),
            false => {
                let (expected, samples) = (sample_list(expected), sample_list(samples));
                format!("        exp: {expected}\n        got: {samples}")
            }
        })
    }

    fn is_same(self, one: &ShownSample, other: &ShownSample) -> bool {
        let is_same_number = |one: f64, other: f64| {
            let is_next = one.next_up() == other || one.next_down() == other;
            // Promtool takes no NaN for another, so that nobody can expect one.
            one == other || one.is_nan() && other.is_nan() || self.ignores_last_bit && is_next
        };
        one.labels == other.labels
            && match (&one.value, &other.value) {
                (ShownValue::Number(one), ShownValue::Number(other)) => {
                    is_same_number(*one, *other)
                }
                (ShownValue::Histogram(one), ShownValue::Histogram(other)) => one == other,
                _ => false,
            }
    }
}

/// What is missing, behind `-`, and what is there instead, behind `+`.
fn differences<T: fmt::Display>(
    expected: &[T],
    found: &[T],
    is_same: impl Fn(&T, &T) -> bool,
) -> String {
    let lacks = |list: &[T], one: &T| !list.iter().any(|other| is_same(one, other));
    let missing = expected.iter().filter(|one| lacks(found, one)).map(|one| ('-', one));
    let others = found.iter().filter(|one| lacks(expected, one)).map(|one| ('+', one));
    let mut text = "        diff:".to_owned();
    for (sign, one) in missing.chain(others) {
        text += &format!("\n          {sign} {one}");
    }
    text
}

fn alert_list(alerts: &[ShownAlert]) -> String {
    if alerts.is_empty() {
        return "[]".to_owned();
    }
    let entry = |(i, alert): (usize, &ShownAlert)| {
        let (labels, annotations) = (texts(&alert.labels), texts(&alert.annotations));
        format!(
            "\n            {i}:\n              Labels:{labels}\n              Annotations:{annotations}"
        )
    };
    let entries: Vec<_> = alerts.iter().enumerate().map(entry).collect();
    format!("[{}\n            ]", entries.join(","))
}

fn sample_list(samples: &[ShownSample]) -> String {
    if samples.is_empty() {
        return "nil".to_owned();
    }
    samples.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// `{a="1", b="2"}`. Unlike labels, annotations may be empty.
fn texts(texts: &BTreeMap<String, String>) -> String {
    let pair = |(name, value): (&String, &String)| {
        let name = if is_legacy_name(name) { name.clone() } else { quote(name) };
        format!("{name}={}", quote(value))
    };
    format!("{{{}}}", texts.iter().map(pair).collect::<Vec<_>>().join(", "))
}

impl fmt::Display for ShownAlert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Labels:{} Annotations:{}", texts(&self.labels), texts(&self.annotations))
    }
}

impl ShownSample {
    /// Reads what a test expects. Fails with a reason for people.
    pub(super) fn read(expected: &ExpectedSample) -> Result<Self, String> {
        let ExpectedSample { metric, number, histogram } = expected;
        let wrong = |reason: &str| format!("labels {}: {reason}", quote(metric));
        let labels = match metric.trim() {
            "" => vec![],
            metric => series_notation::labels(metric).map_err(|error| wrong(&error.reason))?,
        };
        let value = match histogram.as_str() {
            "" => ShownValue::Number(*number),
            text => {
                let histogram = text.parse::<Histogram>();
                let histogram = histogram.map_err(|error| wrong(&error.to_string()))?;
                ShownValue::Histogram(histogram.to_literal())
            }
        };
        Ok(Self { labels: Labels::from_pairs(labels), value })
    }
}

impl From<(Labels, Value)> for ShownSample {
    fn from((labels, value): (Labels, Value)) -> Self {
        let value = match value {
            Value::Number(number) => ShownValue::Number(number),
            Value::Histogram(histogram) => ShownValue::Histogram(histogram.to_literal()),
        };
        Self { labels, value }
    }
}

impl fmt::Display for ShownSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            ShownValue::Number(number) => write!(f, "{} {}", self.labels, scientific(*number)),
            ShownValue::Histogram(literal) => write!(f, "{} {literal}", self.labels),
        }
    }
}

/// `6.15E+01`, as Go writes it.
fn scientific(number: f64) -> String {
    if !number.is_finite() {
        return GoFloat(number).to_string();
    }
    let text = format!("{number:E}");
    let (digits, exponent) = text.split_once('E').unwrap_or((&text, "0"));
    format!("{digits}E{:+03}", exponent.parse::<i32>().unwrap_or(0))
}
