//! Times and durations as Go's `time` writes and reads them.

use std::fmt::Write as _;

use chrono::format::{Parsed, StrftimeItems};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
use chrono_tz::Tz;
use model::TimestampMs;

/// What Go shows for a time that was never set: the first second of year 1.
pub(super) const ZERO_TIME_MS: TimestampMs = -62_135_596_800_000;

const LAST_TIME_MS: TimestampMs = 253_402_300_799_999;

/// How `fmt` prints a time.
const DEFAULT_LAYOUT: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

/// What may stand in a layout, and what `chrono` calls it. Of those that begin alike the longest comes first.
const PARTS: &[(&str, &str)] = &[
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("MST", "%Z"),
    ("2006", "%Y"),
    ("_2006", "_%Y"),
    ("002", "%j"),
    ("01", "%m"),
    ("02", "%d"),
    ("03", "%I"),
    ("04", "%M"),
    ("05", "%S"),
    ("06", "%y"),
    ("15", "%H"),
    ("__2", "%_j"),
    ("_2", "%e"),
    ("1", "%-m"),
    ("2", "%-d"),
    ("3", "%-I"),
    ("4", "%-M"),
    ("5", "%-S"),
    ("PM", "%p"),
    ("pm", "%P"),
    ("-07:00:00", "%::z"),
    ("-07:00", "%:z"),
    ("-0700", "%z"),
    ("-07", "%:::z"),
    ("Z07:00", ZULU_WITH_COLON),
    ("Z0700", ZULU),
];

/// A `Z`, or the offset where that is not zero.
const ZULU: &str = "Z%z";
const ZULU_WITH_COLON: &str = "Z%:z";

/// A piece of a layout.
enum Part<'l> {
    Text(&'l str),
    /// In the notation of `chrono`.
    Known(&'static str),
    /// `.000` or `.999`
    Fraction(&'l str),
}

/// What is left of a layout.
struct Layout<'l>(&'l str);

/// A time in a zone, up to the year 9999.
pub(super) fn in_zone(ms: TimestampMs, zone: Tz) -> DateTime<Tz> {
    let ms = ms.clamp(ZERO_TIME_MS, LAST_TIME_MS);
    DateTime::from_timestamp_millis(ms).unwrap_or_default().with_timezone(&zone)
}

/// How a time prints: `2015-06-23 13:19:44.128 +0000 UTC`
pub(super) fn time_text(ms: TimestampMs, zone: Tz) -> String {
    format_time(ms, zone, DEFAULT_LAYOUT)
}

/// A time in a layout, which shows how Go's reference time would look.
pub(super) fn format_time(ms: TimestampMs, zone: Tz, layout: &str) -> String {
    let time = in_zone(ms, zone);
    let is_utc = time.format("%z").to_string() == "+0000";
    let mut out = String::new();
    for part in Layout(layout) {
        match part {
            Part::Text(text) => out.push_str(text),
            Part::Known(ZULU | ZULU_WITH_COLON) if is_utc => out.push('Z'),
            Part::Known(known) => {
                let known = known.strip_prefix('Z').unwrap_or(known);
                _ = write!(out, "{}", time.format(known));
            }
            Part::Fraction(digits) => {
                let nanoseconds = format!("{:09}", time.timestamp_subsec_nanos());
                let digits_max = nanoseconds.len().min(digits.len() - 1);
                let shown = &nanoseconds[..digits_max];
                // Nines leave out zeros at the end.
                let is_short = digits.ends_with('9');
                let shown = if is_short { shown.trim_end_matches('0') } else { shown };
                if !shown.is_empty() {
                    out.push_str(&digits[..1]);
                    out.push_str(shown);
                }
            }
        }
    }
    out
}

/// Reads a time in a layout. What the layout does not have is zero; without a zone it is UTC.
pub(super) fn parse_time(layout: &str, text: &str) -> Result<TimestampMs, String> {
    read_time(layout, text).ok_or_else(|| {
        let (text, layout) = (promql::quote(text), promql::quote(layout));
        format!("parsing time {text} as {layout}: cannot parse")
    })
}

fn read_time(layout: &str, text: &str) -> Option<TimestampMs> {
    let mut format = String::new();
    for part in Layout(layout) {
        match part {
            Part::Text(text) => format.push_str(&text.replace('%', "%%")),
            Part::Known(ZULU | ZULU_WITH_COLON) => format.push_str("%#z"),
            // A fraction may follow the seconds, whether the layout has one or not.
            Part::Known(known @ ("%S" | "%-S")) => format.extend([known, "%.f"]),
            Part::Known(known) => format.push_str(known),
            Part::Fraction(_) => {}
        }
    }
    let mut parsed = Parsed::new();
    chrono::format::parse(&mut parsed, text, StrftimeItems::new(&format)).ok()?;
    let date = parsed.to_naive_date().ok().or_else(|| {
        let [month, day] = [parsed.month(), parsed.day()].map(|part| part.unwrap_or(1));
        NaiveDate::from_ymd_opt(parsed.year().unwrap_or(0), month, day)
    })?;
    let time = parsed.to_naive_time().unwrap_or(NaiveTime::MIN);
    let offset_ms = i64::from(parsed.offset().unwrap_or(0)) * 1_000;
    let local = NaiveDateTime::new(date, time);
    Some(local.and_utc().timestamp_millis() - offset_ms)
}

/// How a duration prints: `1h0m0.5s`
pub(crate) fn duration_text(ns: i64) -> String {
    let size = ns.unsigned_abs();
    let sign = if ns < 0 { "-" } else { "" };
    let (unit, unit_ns, digits) = match size {
        0 => return "0s".to_owned(),
        1..1_000 => ("ns", 1, 0),
        1_000..1_000_000 => ("µs", 1_000, 3),
        1_000_000..1_000_000_000 => ("ms", 1_000_000, 6),
        _ => ("s", 1_000_000_000, 9),
    };
    let whole = size / unit_ns;
    let fraction = format!("{:0digits$}", size % unit_ns);
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    let (hours, minutes, seconds) = (whole / 3_600, whole / 60 % 60, whole % 60);
    match (unit, hours, whole) {
        ("s", 1.., _) => format!("{sign}{hours}h{minutes}m{seconds}{point}{fraction}s"),
        ("s", 0, 60..) => format!("{sign}{minutes}m{seconds}{point}{fraction}s"),
        _ => format!("{sign}{whole}{point}{fraction}{unit}"),
    }
}

impl<'l> Iterator for Layout<'l> {
    type Item = Part<'l>;

    fn next(&mut self) -> Option<Part<'l>> {
        let first = self.0.chars().next()?;
        if let Some((name, known)) = PARTS.iter().find(|(name, _)| self.0.starts_with(name)) {
            // `Jan` and `Mon` may begin another word.
            let rest = &self.0[name.len()..];
            let is_word = matches!(*name, "Jan" | "Mon")
                && rest.starts_with(|c: char| c.is_ascii_lowercase());
            if !is_word {
                self.0 = rest;
                return Some(Part::Known(known));
            }
        }
        let length = fraction_length(self.0).unwrap_or(first.len_utf8());
        let (part, rest) = self.0.split_at(length);
        self.0 = rest;
        Some(if length > first.len_utf8() { Part::Fraction(part) } else { Part::Text(part) })
    }
}

/// The length of `.000` or `,999`, if no other digit follows.
fn fraction_length(layout: &str) -> Option<usize> {
    let digits = layout.strip_prefix(['.', ','])?;
    let digit = digits.chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let rest = digits.trim_start_matches(digit);
    (!rest.starts_with(|c: char| c.is_ascii_digit())).then_some(layout.len() - rest.len())
}

#[cfg(test)]
mod tests;
