//! Histogram literals: `{{schema:0 sum:5 count:4 buckets:[1 2 1] offset:-1}}`.

use super::sequence::number;
use super::write;
use crate::histogram::{CounterResetHint, FloatHistogram};

/// A histogram as it is written.
#[derive(Debug)]
pub struct HistogramLiteral {
    /// The histogram.
    pub histogram: FloatHistogram,
    /// Whether the counter reset hint was written.
    pub has_hint: bool,
}

/// Parses the literal with which `text` begins, and returns what follows it.
pub(super) fn parse(text: &str) -> Result<(HistogramLiteral, &str), String> {
    let inner = text.strip_prefix("{{").ok_or("expected a histogram")?;
    let (inner, rest) = inner.split_once("}}").ok_or("a histogram without its end")?;
    let mut fields = Fields::default();
    let mut left = inner.trim();
    while !left.is_empty() {
        let (key, value) = left.split_once(':').ok_or("a histogram's field without a value")?;
        let (value, tail) = match value.strip_prefix('[') {
            Some(list) => list.split_once(']').ok_or("a list without its end")?,
            None => value.split_once(char::is_whitespace).unwrap_or((value, "")),
        };
        fields.set(key, value)?;
        left = tail.trim_start();
    }
    Ok((fields.literal(), rest))
}

#[derive(Debug, Default)]
struct Fields {
    histogram: FloatHistogram,
    offset: i32,
    buckets: Vec<f64>,
    negative_offset: i32,
    negative_buckets: Vec<f64>,
    has_hint: bool,
}

impl Fields {
    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let malformed = || format!("{key}:{value} is not understood");
        let float = || number(value).ok_or_else(malformed);
        let integer = || value.parse::<i32>().map_err(|_| malformed());
        let list = || -> Result<Vec<f64>, String> {
            value.split_whitespace().map(|item| number(item).ok_or_else(malformed)).collect()
        };
        let histogram = &mut self.histogram;
        match key {
            "schema" => histogram.schema = integer()?,
            "sum" => histogram.sum = float()?,
            "count" => histogram.count = float()?,
            "z_bucket" => histogram.zero_count = float()?,
            "z_bucket_w" => histogram.zero_threshold = float()?,
            "buckets" => self.buckets = list()?,
            "n_buckets" => self.negative_buckets = list()?,
            "custom_values" => histogram.custom_values = list()?,
            "offset" => self.offset = integer()?,
            "n_offset" => self.negative_offset = integer()?,
            "counter_reset_hint" => {
                self.has_hint = true;
                histogram.counter_reset_hint = match value {
                    "unknown" => CounterResetHint::Unknown,
                    "reset" => CounterResetHint::CounterReset,
                    "not_reset" => CounterResetHint::NotCounterReset,
                    "gauge" => CounterResetHint::Gauge,
                    _ => return Err(malformed()),
                };
            }
            _ => return Err(malformed()),
        }
        Ok(())
    }

    fn literal(self) -> HistogramLiteral {
        let Self { histogram, has_hint, .. } = self;
        let positive = (self.offset..).zip(self.buckets).collect();
        let negative = (self.negative_offset..).zip(self.negative_buckets).collect();
        let histogram = FloatHistogram { positive, negative, ..histogram };
        HistogramLiteral { histogram, has_hint }
    }
}

/// The literal of a histogram; a hint that says nothing is left out unless `is_hint_shown`.
pub(super) fn literal(histogram: &FloatHistogram, is_hint_shown: bool) -> String {
    let mut text = format!("{{{{schema:{}", histogram.schema);
    let mut add = |key: &str, value: &str| text = format!("{text} {key}:{value}");
    for (key, value) in [
        ("count", histogram.count),
        ("sum", histogram.sum),
        ("z_bucket", histogram.zero_count),
        ("z_bucket_w", histogram.zero_threshold),
    ] {
        if value != 0.0 {
            add(key, &write::number(value));
        }
    }
    let list = |numbers: &[f64]| {
        let numbers: Vec<_> = numbers.iter().map(|it| write::number(*it)).collect();
        format!("[{}]", numbers.join(" "))
    };
    if !histogram.custom_values.is_empty() {
        add("custom_values", &list(&histogram.custom_values));
    }
    for (keys, counts) in [
        (["offset", "buckets"], &histogram.positive),
        (["n_offset", "n_buckets"], &histogram.negative),
    ] {
        let (Some((first, _)), Some((last, _))) =
            (counts.first_key_value(), counts.last_key_value())
        else {
            continue;
        };
        let count = |index| counts.get(&index).copied().unwrap_or(0.0);
        add(keys[0], &first.to_string());
        add(keys[1], &list(&(*first..=*last).map(count).collect::<Vec<f64>>()));
    }
    let hint = match histogram.counter_reset_hint {
        CounterResetHint::Unknown => "unknown",
        CounterResetHint::CounterReset => "reset",
        CounterResetHint::NotCounterReset => "not_reset",
        CounterResetHint::Gauge => "gauge",
    };
    if is_hint_shown || hint != "unknown" {
        add("counter_reset_hint", hint);
    }
    text + "}}"
}

/// A step of `a+bxN` or `a-bxN`.
pub(super) fn combine(
    total: &FloatHistogram,
    step: &FloatHistogram,
    is_difference: bool,
) -> Result<FloatHistogram, String> {
    if total.schema > step.schema {
        return Err(format!("schemas {} and {} cannot be combined", total.schema, step.schema));
    }
    let mut result = total.clone();
    let outcome = if is_difference { result.sub(step) } else { result.add(step) };
    outcome.map_err(|error| error.to_string())?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::BucketCounts;

    #[test]
    fn a_literal_has_fields_in_any_order() {
        let text = "{{schema:-53 custom_values:[5 10] buckets:[1 4] sum:1 count:5}}x3";
        let (literal, rest) = parse(text).unwrap();
        assert_eq!((literal.histogram.schema, rest, literal.has_hint), (-53, "x3", false));
        assert_eq!(literal.histogram.positive, BucketCounts::from([(0, 1.0), (1, 4.0)]));
        assert!(parse("{{}}").is_ok() && parse("{{schema:x}}").is_err() && parse("{{").is_err());
    }
}
