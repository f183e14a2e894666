//! Metric names, label names and units, with the same results as `prometheus/otlptranslator` 1.0.

use std::borrow::Cow;

use crate::error::{shown, utf8};
use crate::messages::{Kind, Metric};
use crate::{InvalidPoint, Options};

/// UCUM units and their names.
const UNITS: &[(&str, &str)] = &[
    ("%", "percent"),
    ("1", ""),
    ("A", "amperes"),
    ("By", "bytes"),
    ("Cel", "celsius"),
    ("GBy", "gigabytes"),
    ("GiBy", "gibibytes"),
    ("Hz", "hertz"),
    ("J", "joules"),
    ("KBy", "kilobytes"),
    ("KiBy", "kibibytes"),
    ("MBy", "megabytes"),
    ("MiBy", "mebibytes"),
    ("TBy", "terabytes"),
    // Prometheus' spelling.
    ("TiBy", "tibibytes"),
    ("V", "volts"),
    ("W", "watts"),
    ("d", "days"),
    ("g", "grams"),
    ("h", "hours"),
    ("m", "meters"),
    ("min", "minutes"),
    ("ms", "milliseconds"),
    ("ns", "nanoseconds"),
    ("s", "seconds"),
    ("us", "microseconds"),
];

/// The same after a slash.
const DENOMINATORS: &[(&str, &str)] = &[
    ("d", "day"),
    ("h", "hour"),
    ("m", "minute"),
    ("mo", "month"),
    ("s", "second"),
    ("w", "week"),
    ("y", "year"),
];

/// The name of a metric's family.
pub(crate) fn metric(metric: &Metric<'_>, options: &Options) -> Result<String, InvalidPoint> {
    let (sent, unit) = (utf8(metric.name)?, utf8(metric.unit)?);
    let type_suffix = match metric.kind {
        Kind::Counter => "total",
        Kind::Gauge if unit == "1" => "ratio",
        _ => "",
    };
    let mut name = match (options.escapes, options.adds_suffixes) {
        (false, false) => return Ok(sent.to_owned()),
        (false, true) => return Ok(with_suffixes(sent, unit, type_suffix)),
        (true, false) => join(sent.split(|c| !is_metric_char(c) && c != '_')),
        (true, true) => escaped_with_suffixes(sent, unit, type_suffix),
    };
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        name.insert(0, '_');
    }
    if name != sent && is_only_underscores(&name) { Err(InvalidPoint::Name) } else { Ok(name) }
}

fn escaped_with_suffixes(name: &str, unit: &str, type_suffix: &str) -> String {
    let words = name.split(|c| !is_metric_char(c));
    let [main, per] = unit_parts(unit).map(|part| escape_unit(&part));
    let is_new = |part: &&str| words.clone().all(|word| word != *part);
    // A denominator of which nothing is left is omitted.
    let per = Some(per.trim_end_matches('_')).filter(|per| *per != "per").unwrap_or_default();
    let main = Some(main.as_str()).filter(is_new).unwrap_or_default();
    let main = if per.is_empty() { main } else { main.trim_end_matches('_') };
    join(words.chain([main, per]).filter(|word| *word != type_suffix).chain([type_suffix]))
}

fn with_suffixes(name: &str, unit: &str, type_suffix: &str) -> String {
    let [main, per] = unit_parts(unit);
    let stem = without_suffix(without_suffix(name, type_suffix), &per);
    let main = if stem.ends_with(&main) { "" } else { main.as_str() };
    join([stem, main, per.as_str(), type_suffix])
}

/// Removes a suffix and the character before it, unless nothing would remain.
fn without_suffix<'a>(name: &'a str, suffix: &str) -> &'a str {
    let stem = name.strip_suffix(suffix).and_then(|stem| stem.strip_suffix(|_: char| true));
    stem.filter(|stem| !suffix.is_empty() && !stem.is_empty()).unwrap_or(name)
}

/// The unit in a metric's metadata.
pub(crate) fn unit(unit: &str) -> String {
    let [main, per] = unit_parts(unit).map(|part| escape_unit(&part));
    join([main.as_str(), per.as_str()]).trim_end_matches('_').to_owned()
}

/// `By/s` becomes `bytes` and `per_second`. A part with an annotation in braces becomes empty.
fn unit_parts(unit: &str) -> [String; 2] {
    let name = |part: &str, names: &[(&str, &str)]| {
        let part = if part.contains(['{', '}']) { "" } else { part.trim() };
        names.iter().find(|(short, _)| *short == part).map_or(part, |(_, long)| *long).to_owned()
    };
    let (main, per) = unit.split_once('/').unwrap_or((unit, ""));
    let per = name(per, DENOMINATORS);
    [name(main, UNITS), if per.is_empty() { per } else { format!("per_{per}") }]
}

fn escape_unit(unit: &str) -> String {
    collapse(unit, is_metric_char).trim_start_matches('_').to_owned()
}

/// The label name of an attribute.
pub(crate) fn label<'a>(key: &'a str, options: &Options) -> Result<Cow<'a, str>, InvalidPoint> {
    let name = if options.escapes { escape_label(key, options) } else { key.into() };
    match is_only_underscores(&name) {
        true => Err(InvalidPoint::AttributeName(shown(key.as_bytes()))),
        false => Ok(name),
    }
}

fn escape_label<'a>(key: &'a str, options: &Options) -> Cow<'a, str> {
    let is_valid = |c: char| c.is_ascii_alphanumeric();
    let is_invalid = |c: char| !is_valid(c) && c != '_';
    let reserved = key.strip_prefix("__").and_then(|rest| rest.strip_suffix("__"));
    let name: Cow<'a, str> = match (options.preserves_underscores, reserved) {
        (true, _) if key.contains(is_invalid) => key.replace(is_invalid, "_").into(),
        (true, _) => key.into(),
        (false, Some(inner)) => format!("__{}__", collapse(inner, is_valid)).into(),
        (false, None) => collapse(key, is_valid).into(),
    };
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        format!("key_{name}").into()
    } else if options.prefixes_underscore && name.starts_with('_') && !name.starts_with("__") {
        format!("key{name}").into()
    } else {
        name
    }
}

/// Replaces each run of invalid characters with one underscore.
fn collapse(text: &str, is_valid: impl Fn(char) -> bool) -> String {
    let mut collapsed = String::with_capacity(text.len());
    for c in text.chars() {
        if is_valid(c) {
            collapsed.push(c);
        } else if !collapsed.ends_with('_') {
            collapsed.push('_');
        }
    }
    collapsed
}

/// Joins the words that are not empty.
fn join<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

const fn is_metric_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == ':'
}

fn is_only_underscores(name: &str) -> bool {
    name.bytes().all(|byte| byte == b'_')
}
