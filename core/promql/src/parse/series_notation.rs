//! Series as Prometheus' tests write them: a metric with its values, `metric{a="b"} 1 2x3 0+10x5 _ stale {{sum:1}}`.
//!
//! What is repeated stays one run here, so that whoever expands it can say first how many values are too many.
//! Histograms stay texts: the engine and those who judge it read them by ways of their own.

use model::MatchOp;
use model::sample::stale_nan;

use super::parse_selector;

/// A metric with its values.
#[derive(Debug, Clone, PartialEq)]
pub struct SeriesNotation<'a> {
    /// The names and values of its labels, its own name among them.
    pub labels: Vec<(String, String)>,
    /// Its values in order of time.
    pub runs: Vec<ValueRun<'a>>,
}

/// Values that are written as one item, at least one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ValueRun<'a> {
    /// `_x3`: there is no sample at these times.
    Missing {
        /// How many.
        count: usize,
    },
    /// `1-2x3`, which [`numbers`] expands. `stale` is a number, too.
    Numbers {
        /// The first one.
        first: f64,
        /// What is added for each of the others.
        step: f64,
        /// How many there are.
        count: usize,
    },
    /// `{{sum:1}}+{{sum:2}}x3`
    Histograms {
        /// The literal of the first one, with its braces.
        first: &'a str,
        /// How each of the others differs from the one before.
        step: Option<HistogramStep<'a>>,
        /// How many there are.
        count: usize,
    },
}

/// What is added for each histogram, or taken away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistogramStep<'a> {
    /// The literal, with its braces.
    pub literal: &'a str,
    /// Whether it is taken away.
    pub is_subtracted: bool,
}

/// A text that describes no series.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}: {reason}")]
pub struct SeriesNotationError {
    /// The metric or the value that is wrong.
    pub text: String,
    /// What is wrong with it.
    pub reason: String,
}

impl<'a> SeriesNotation<'a> {
    /// Reads a metric with its values.
    ///
    /// # Errors
    /// For the first part that cannot be understood.
    pub fn read(text: &'a str) -> Result<Self, SeriesNotationError> {
        let (metric, values) = text.split_at(metric_end(text));
        Ok(Self { labels: labels(metric)?, runs: value_runs(values)? })
    }
}

impl ValueRun<'_> {
    /// How many places it takes, with samples or without.
    #[must_use]
    pub const fn count(&self) -> usize {
        match self {
            Self::Missing { count }
            | Self::Numbers { count, .. }
            | Self::Histograms { count, .. } => *count,
        }
    }
}

impl SeriesNotationError {
    fn new(text: &str, reason: impl Into<String>) -> Self {
        Self { text: text.to_owned(), reason: reason.into() }
    }
}

/// The numbers of a run. Each is the sum of the one before and `step`, as in Prometheus, not a product.
pub fn numbers(first: f64, step: f64, count: usize) -> impl Iterator<Item = f64> {
    let mut next = first;
    (0..count).map(move |_| {
        let number = next;
        // A stale marker is a NaN with its own bits, which adding nothing might change.
        if step != 0.0 {
            next += step;
        }
        number
    })
}

/// Where the metric ends that `line` begins with: at the first blank outside of braces and quotes.
#[must_use]
pub fn metric_end(line: &str) -> usize {
    let (mut depth, mut quote, mut is_escaped) = (0_usize, None, false);
    for (at, c) in line.char_indices() {
        match quote {
            Some(_) if is_escaped => is_escaped = false,
            Some(q) if c == '\\' && q != '`' => is_escaped = true,
            Some(q) if c == q => quote = None,
            Some(_) => {}
            None => match c {
                '"' | '\'' | '`' => quote = Some(c),
                '{' => depth += 1,
                '}' => depth = depth.saturating_sub(1),
                c if c.is_whitespace() && depth == 0 && !goes_on(&line[at..]) => return at,
                _ => {}
            },
        }
    }
    line.len()
}

/// Whether the braces come behind blanks: `metric {a="b"} 1`, but not `metric {{sum:1}}`.
fn goes_on(rest: &str) -> bool {
    let rest = rest.trim_start();
    rest.starts_with('{') && !rest.starts_with("{{")
}

/// The labels of a metric, which is written as a selector with equal matchers only.
///
/// # Errors
/// When it is another selector, or none.
pub fn labels(metric: &str) -> Result<Vec<(String, String)>, SeriesNotationError> {
    let wrong = |reason: String| SeriesNotationError::new(metric, reason);
    let matchers = parse_selector(metric).map_err(|error| wrong(error.to_string()))?;
    if let Some(matcher) = matchers.iter().find(|matcher| matcher.op() != MatchOp::Equal) {
        return Err(wrong(format!("{matcher} is not a label")));
    }
    let pairs = matchers.iter();
    Ok(pairs.map(|matcher| (matcher.name().to_owned(), matcher.value().to_owned())).collect())
}

/// Reads values without their metric.
///
/// # Errors
/// For the first one that is none.
pub fn value_runs(text: &str) -> Result<Vec<ValueRun<'_>>, SeriesNotationError> {
    let mut runs = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (run, tail) = if rest.starts_with("{{") {
            histogram_run(rest).map_err(|reason| SeriesNotationError::new(rest, reason))?
        } else {
            let (item, tail) = item(rest);
            let run = number_run(item).map_err(|reason| SeriesNotationError::new(item, reason))?;
            (run, tail)
        };
        runs.push(run);
        rest = tail.trim_start();
    }
    Ok(runs)
}

/// What stands before the next blank, and the rest.
fn item(text: &str) -> (&str, &str) {
    text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()))
}

/// `_`, `_x3`, `stale`, `1`, `1x3`, `1+2x3`, `1-2x3`
fn number_run(item: &str) -> Result<ValueRun<'_>, String> {
    if let Some(rest) = item.strip_prefix('_') {
        let count = if rest.is_empty() { 1 } else { repeats(rest)? };
        return Ok(ValueRun::Missing { count });
    }
    let (first, rest) = match item.strip_prefix("stale") {
        Some(rest) => (stale_nan(), rest),
        None => number_prefix(item).ok_or("not a number")?,
    };
    if rest.is_empty() {
        return Ok(ValueRun::Numbers { first, step: 0.0, count: 1 });
    }
    let (step, rest) = match rest.strip_prefix(['+', '-']) {
        Some(_) => number_prefix(rest).ok_or("not a step")?,
        None => (0.0, rest),
    };
    Ok(ValueRun::Numbers { first, step, count: repeats(rest)?.saturating_add(1) })
}

/// `{{…}}`, `{{…}}x3`, `{{…}}+{{…}}x3`, `{{…}}-{{…}}x3`; returns also what follows.
fn histogram_run(text: &str) -> Result<(ValueRun<'_>, &str), String> {
    let (first, rest) = literal(text)?;
    let (step, rest) = match rest.strip_prefix(['+', '-']) {
        Some(step) => {
            let (literal, tail) = literal(step)?;
            (Some(HistogramStep { literal, is_subtracted: rest.starts_with('-') }), tail)
        }
        None => (None, rest),
    };
    let (times, tail) = item(rest);
    let more = if times.is_empty() && step.is_none() { 0 } else { repeats(times)? };
    Ok((ValueRun::Histograms { first, step, count: more.saturating_add(1) }, tail))
}

/// The literal of a histogram with which `text` begins, and what follows it.
fn literal(text: &str) -> Result<(&str, &str), String> {
    if !text.starts_with("{{") {
        return Err("expected a histogram".to_owned());
    }
    let end = text.find("}}").ok_or("a histogram without its end")?;
    Ok(text.split_at(end + 2))
}

/// `x3`
fn repeats(text: &str) -> Result<usize, String> {
    let digits = text.strip_prefix('x').ok_or("expected x and a number")?;
    digits.parse().map_err(|_| format!("not a number of times: {digits}"))
}

/// A number as Go reads one, without hexadecimal ones.
#[must_use]
pub fn number(text: &str) -> Option<f64> {
    number_prefix(text).and_then(|(number, rest)| rest.is_empty().then_some(number))
}

/// The number with which `text` begins, and what follows it.
fn number_prefix(text: &str) -> Option<(f64, &str)> {
    let bytes = text.as_bytes();
    let digits = |from: usize| bytes[from..].iter().take_while(|b| b.is_ascii_digit()).count();
    let start = usize::from(matches!(bytes.first(), Some(b'+' | b'-')));
    let rest = &text[start..];
    for word in ["infinity", "inf", "nan"] {
        if rest.get(..word.len()).is_some_and(|found| found.eq_ignore_ascii_case(word)) {
            let (number, tail) = text.split_at(start + word.len());
            return number.parse().ok().map(|number| (number, tail));
        }
    }
    let mut end = start + digits(start);
    if bytes.get(end) == Some(&b'.') {
        end += 1;
        end += digits(end);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let signed = end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(signed.min(bytes.len()));
        if exponent > 0 {
            end = signed + exponent;
        }
    }
    let (number, tail) = text.split_at(end);
    number.parse().ok().map(|number| (number, tail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Vec<Option<f64>> {
        let of_run = |run: &ValueRun<'_>| match *run {
            ValueRun::Missing { count } => vec![None; count],
            ValueRun::Numbers { first, step, count } => {
                numbers(first, step, count).map(Some).collect()
            }
            ValueRun::Histograms { .. } => panic!("{run:?} is no number"),
        };
        value_runs(text).unwrap().iter().flat_map(of_run).collect()
    }

    #[test]
    fn values_repeat_and_step() {
        assert_eq!(values("1 2x1 _ _x2"), [Some(1.0), Some(2.0), Some(2.0), None, None, None]);
        assert_eq!(values("0+10x2"), [0.0, 10.0, 20.0].map(Some));
        assert_eq!(values("1-2x2 -1-1x1"), [1.0, -1.0, -3.0, -1.0, -2.0].map(Some));
        assert_eq!(values("1e+3 -Inf"), [Some(1000.0), Some(f64::NEG_INFINITY)]);
        let stale = values("stalex1");
        assert!(stale.len() == 2 && stale.into_iter().flatten().all(model::sample::is_stale));
    }

    #[test]
    fn histograms_stay_texts() {
        let step = |literal, is_subtracted| Some(HistogramStep { literal, is_subtracted });
        let runs = value_runs("{{sum:1 buckets:[1 2]}} {{}}x3 {{}}-{{count:1}}x2 5").unwrap();
        let histograms = |first, step, count| ValueRun::Histograms { first, step, count };
        let expected = [
            histograms("{{sum:1 buckets:[1 2]}}", None, 1),
            histograms("{{}}", None, 4),
            histograms("{{}}", step("{{count:1}}", true), 3),
            ValueRun::Numbers { first: 5.0, step: 0.0, count: 1 },
        ];
        assert_eq!(runs, expected);
    }

    #[test]
    fn metrics_are_selectors() {
        let series = SeriesNotation::read(r#"{"a.b", c="x y\"{"} 1"#).unwrap();
        let pairs = [("__name__", "a.b"), ("c", "x y\"{")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!((series.labels, series.runs.len()), (pairs.to_vec(), 1));
    }

    #[test]
    fn what_is_no_series_is_refused() {
        for (text, reason) in [
            (r#"a{b!="c"} 1"#, r#"a{b!="c"}: b!="c" is not a label"#),
            ("a 1 2y", "2y: expected x and a number"),
            ("a 1+2", "1+2: expected x and a number"),
            ("a 1x-2", "1x-2: not a number of times: -2"),
            ("a xyz", "xyz: not a number"),
            ("a {{sum:1}", "{{sum:1}: a histogram without its end"),
            ("a {{}}+1x2", "{{}}+1x2: expected a histogram"),
        ] {
            assert_eq!(SeriesNotation::read(text).unwrap_err().to_string(), reason);
        }
    }
}
