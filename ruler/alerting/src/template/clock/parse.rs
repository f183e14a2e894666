//! Reads a time in a layout, as Go's `ParseInLocation` does with UTC. The result keeps the offset of the text.

use std::ops::RangeInclusive;

use chrono::{Datelike as _, NaiveDate, TimeDelta};

use super::Time;
use super::layout::{DAYS, Layout, MONTHS, Part, offset_shape};
use crate::zone::TimeZone;

/// The remaining text, and the fields so far.
#[derive(Default)]
struct Reader<'t> {
    rest: &'t str,
    year: u32,
    month: Option<u32>,
    day: Option<u32>,
    year_day: Option<u32>,
    hour: u32,
    minute: u32,
    second: u32,
    nanosecond: u32,
    is_pm: Option<bool>,
    offset_s: Option<i32>,
    abbreviation: &'t str,
}

impl Time {
    /// Fields that the layout lacks have their lowest value.
    pub(in crate::template) fn parse(layout: &str, text: &str) -> Result<Self, String> {
        Reader { rest: text, ..Reader::default() }.read(Layout(layout)).ok_or_else(|| {
            let (text, layout) = (promql::quote(text), promql::quote(layout));
            format!("parsing time {text} as {layout}: cannot parse")
        })
    }
}

impl<'t> Reader<'t> {
    fn read(mut self, mut layout: Layout<'_>) -> Option<Time> {
        while let Some((part, text)) = layout.next() {
            match part {
                Part::Text => self.literal(text)?,
                Part::Field(_) => self.field(text)?,
                Part::Offset => self.offset(text)?,
                Part::Fraction if text.ends_with('9') => _ = self.fraction(1..=usize::MAX),
                Part::Fraction => self.fraction(text.len() - 1..=text.len() - 1)?,
            }
            // A fraction may follow the seconds even if the layout has none.
            let mut next = layout.clone().map(|(part, _)| part).filter(|part| *part != Part::Text);
            if matches!(text, "5" | "05") && next.next() != Some(Part::Fraction) {
                _ = self.fraction(1..=usize::MAX);
            }
        }
        self.time().filter(|_| self.rest.is_empty())
    }

    /// Any run of spaces matches any other.
    fn literal(&mut self, mut text: &str) -> Option<()> {
        while let Some((word, more)) = text.split_once(' ') {
            let rest =
                self.rest.strip_prefix(word).filter(|it| it.is_empty() || it.starts_with(' '))?;
            (self.rest, text) = (rest.trim_start_matches(' '), more.trim_start_matches(' '));
        }
        self.rest = self.rest.strip_prefix(text)?;
        Some(())
    }

    fn field(&mut self, field: &str) -> Option<()> {
        for _ in field.matches('_') {
            _ = self.skip(" ");
        }
        let width = if field.starts_with('0') { field.len() } else { 1 };
        match field {
            "2006" => self.year = self.number(4..=4, 9_999)?,
            "06" => self.year = 1_969 + (self.number(2..=2, 99)? + 31) % 100,
            "January" => self.month = Some(self.name(&MONTHS)?),
            "Jan" => self.month = Some(self.name(&MONTHS.map(|name| &name[..3]))?),
            "1" | "01" => self.month = Some(self.number(width..=2, 12)?),
            "Monday" => _ = self.name(&DAYS)?,
            "Mon" => _ = self.name(&DAYS.map(|name| &name[..3]))?,
            "2" | "_2" | "02" => self.day = Some(self.number(width..=2, 99)?),
            "__2" | "002" => self.year_day = Some(self.number(width..=3, 999)?),
            "15" => self.hour = self.number(1..=2, 23)?,
            "3" | "03" => self.hour = self.number(width..=2, 12)?,
            "4" | "04" => self.minute = self.number(width..=2, 59)?,
            "5" | "05" => self.second = self.number(width..=2, 59)?,
            "PM" => self.is_pm = Some(self.either("PM", "AM")?),
            "pm" => self.is_pm = Some(self.either("pm", "am")?),
            _ => self.abbreviation = self.take(abbreviation_length(self.rest)?),
        }
        Some(())
    }

    fn offset(&mut self, form: &str) -> Option<()> {
        if form.starts_with('Z') && self.skip("Z").is_some() {
            self.abbreviation = "UTC";
            return Some(());
        }
        let sign = if self.either("+", "-")? { 1 } else { -1 };
        let (separator, count) = offset_shape(form);
        let mut size = self.number(2..=2, 23)? * 3_600;
        for unit in &[60, 1][..count - 1] {
            self.skip(separator)?;
            size += self.number(2..=2, 60)? * unit;
        }
        self.offset_s = Some(sign * size.cast_signed());
        Some(())
    }

    fn fraction(&mut self, lengths: RangeInclusive<usize>) -> Option<()> {
        let digits = digits(self.rest.strip_prefix(['.', ','])?, lengths)?;
        self.take(1 + digits.len());
        self.nanosecond = format!("{digits:0<9.9}").parse().ok()?;
        Some(())
    }

    fn number(&mut self, lengths: RangeInclusive<usize>, max: u32) -> Option<u32> {
        self.take(digits(self.rest, lengths)?.len()).parse().ok().filter(|number| *number <= max)
    }

    /// The position of the next word among `names`, from 1.
    fn name(&mut self, names: &[&str]) -> Option<u32> {
        let (name, number) = names.iter().zip(1..).find(|(name, _)| {
            self.rest.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
        })?;
        self.take(name.len());
        Some(number)
    }

    fn either(&mut self, yes: &str, no: &str) -> Option<bool> {
        self.skip(yes).map(|()| true).or_else(|| self.skip(no).map(|()| false))
    }

    fn skip(&mut self, text: &str) -> Option<()> {
        self.rest = self.rest.strip_prefix(text)?;
        Some(())
    }

    fn take(&mut self, length: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    fn time(&self) -> Option<Time> {
        let year = self.year.cast_signed();
        let date = match self.year_day {
            Some(day) => NaiveDate::from_yo_opt(year, day).filter(|date| {
                self.month.is_none_or(|it| it == date.month())
                    && self.day.is_none_or(|it| it == date.day())
            }),
            None => NaiveDate::from_ymd_opt(year, self.month.unwrap_or(1), self.day.unwrap_or(1)),
        };
        let hour = match (self.is_pm, self.hour) {
            (Some(true), hour @ ..12) => hour + 12,
            (Some(false), 12) => 0,
            (_, hour) => hour,
        };
        let at = date?.and_hms_nano_opt(hour, self.minute, self.second, self.nanosecond)?.and_utc();
        Some(match (self.abbreviation, self.offset_s) {
            ("UTC", _) | ("", None | Some(0)) => Time { at, zone: TimeZone::UTC },
            (name, Some(offset_s)) => {
                let at = at - TimeDelta::seconds(offset_s.into());
                Time { at, zone: TimeZone::fixed(name, offset_s) }
            }
            (name, None) => {
                let hours = name.strip_prefix("GMT").and_then(|hours| hours.parse::<i32>().ok());
                Time { at, zone: TimeZone::fixed(name, hours.unwrap_or(0) * 3_600) }
            }
        })
    }
}

/// The digits at the start of a text, if there are enough.
fn digits(text: &str, lengths: RangeInclusive<usize>) -> Option<&str> {
    let length = text.bytes().take(*lengths.end()).take_while(u8::is_ascii_digit).count();
    lengths.contains(&length).then(|| &text[..length])
}

/// The length of what Go accepts as the abbreviation of a zone at the start of a text.
fn abbreviation_length(text: &str) -> Option<usize> {
    let signed_hours = |text: &str| {
        let hours = digits(text.strip_prefix(['+', '-'])?, 1..=usize::MAX)?;
        (hours.parse::<u32>().ok()? < 24).then_some(1 + hours.len())
    };
    match (text.get(..3)?, text.bytes().take_while(u8::is_ascii_uppercase).count()) {
        ("GMT", _) => Some(3 + signed_hours(&text[3..]).unwrap_or(0)),
        ("UTC", _) | (_, 3) => Some(3),
        (_, length @ (4 | 5)) if text[..length].ends_with('T') => Some(length),
        _ if matches!(text.get(..4), Some("ChST" | "MeST" | "WITA")) => Some(4),
        _ => signed_hours(text),
    }
}
