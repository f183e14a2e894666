//! Layouts, which show how Go's reference time `Mon Jan 2 15:04:05 MST 2006` would be written.

use std::fmt::Write as _;

use chrono::{Datelike as _, Timelike as _};

use super::Time;

pub(crate) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub(crate) const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// The fields of a layout, and what `chrono` calls them. Of those that begin alike the longest comes first.
const FIELDS: &[(&str, &str)] = &[
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("MST", "%Z"),
    ("2006", "%Y"),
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
];

/// The forms of an offset, after `-` or `Z`.
const OFFSETS: [&str; 5] = ["070000", "07:00:00", "0700", "07:00", "07"];

/// The kind of a piece of a layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Text,
    /// In the notation of `chrono`.
    Field(&'static str),
    Offset,
    /// `.000` or `.999`
    Fraction,
}

/// The remaining pieces of a layout.
#[derive(Clone)]
pub(super) struct Layout<'l>(pub(super) &'l str);

impl Time {
    pub(in crate::template) fn format(&self, layout: &str) -> String {
        let (wall, period) = (self.wall_clock(), self.zone.period(self.at));
        let mut out = String::new();
        for (part, text) in Layout(layout) {
            match part {
                Part::Text => out.push_str(text),
                Part::Field("%Z") if period.abbreviation.is_empty() => {
                    write_offset(&mut out, "-0700", period.offset_s);
                }
                Part::Field("%Z") => out.push_str(&period.abbreviation),
                // `chrono` would add a plus sign.
                Part::Field("%Y") if wall.year() > 9_999 => _ = write!(out, "{}", wall.year()),
                Part::Field("%y") => _ = write!(out, "{:02}", wall.year().abs() % 100),
                Part::Field(field) => _ = write!(out, "{}", wall.format(field)),
                Part::Offset => write_offset(&mut out, text, period.offset_s),
                Part::Fraction => {
                    let digits = format!("{:09}", wall.nanosecond());
                    let shown = &digits[..digits.len().min(text.len() - 1)];
                    let shown =
                        if text.ends_with('9') { shown.trim_end_matches('0') } else { shown };
                    if !shown.is_empty() {
                        out.extend([&text[..1], shown]);
                    }
                }
            }
        }
        out
    }
}

/// The separator of a form of offsets, and how many of hours, minutes and seconds it has.
pub(super) fn offset_shape(form: &str) -> (&'static str, usize) {
    (if form.contains(':') { ":" } else { "" }, form.matches(['0', '7']).count() / 2)
}

fn write_offset(out: &mut String, form: &str, offset_s: i32) {
    if offset_s == 0 && form.starts_with('Z') {
        return out.push('Z');
    }
    let ((separator, count), size) = (offset_shape(form), offset_s.abs());
    let numbers = [size / 3_600, size / 60 % 60, size % 60].map(|number| format!("{number:02}"));
    out.push(if offset_s < 0 { '-' } else { '+' });
    out.push_str(&numbers[..count].join(separator));
}

impl<'l> Iterator for Layout<'l> {
    type Item = (Part, &'l str);

    fn next(&mut self) -> Option<Self::Item> {
        let (part, length) = placeholder(self.0).unwrap_or_else(|| {
            let mut starts = self.0.char_indices().map(|(at, _)| at);
            let next = starts.find(|at| placeholder(&self.0[*at..]).is_some());
            (Part::Text, next.unwrap_or(self.0.len()))
        });
        let (text, rest) = self.0.split_at(length);
        self.0 = rest;
        (length > 0).then_some((part, text))
    }
}

/// The placeholder at the start of a layout, with its length.
fn placeholder(layout: &str) -> Option<(Part, usize)> {
    if let Some(rest) = layout.strip_prefix(['-', 'Z']) {
        let form = OFFSETS.iter().find(|form| rest.starts_with(**form))?;
        return Some((Part::Offset, 1 + form.len()));
    }
    if let Some(digits) = layout.strip_prefix(['.', ',']) {
        let digit = digits.chars().next().filter(|c| matches!(c, '0' | '9'))?;
        let rest = digits.trim_start_matches(digit);
        let is_whole = !rest.starts_with(|c: char| c.is_ascii_digit());
        return is_whole.then_some((Part::Fraction, layout.len() - rest.len()));
    }
    let (name, field) = FIELDS.iter().find(|(name, _)| layout.starts_with(name))?;
    // `Jan` and `Mon` may begin another word.
    let is_word = matches!(*name, "Jan" | "Mon")
        && layout[name.len()..].starts_with(|c: char| c.is_ascii_lowercase());
    (!is_word && !layout.starts_with("_2006")).then_some((Part::Field(field), name.len()))
}
