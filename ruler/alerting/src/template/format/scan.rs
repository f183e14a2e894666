//! Reads the formats of `printf`.

use std::fmt::Write as _;

use super::{DEFAULT, Flag, Flags, Verb};
use crate::template::limits::Sink;
use crate::template::value::Value;

/// The largest width or precision that Go takes.
const NUMBER_MAX: usize = 1_000_000;

struct Scan<'f> {
    /// What has not been read of the format.
    rest: &'f str,
    values: &'f [Value],
    /// The next value.
    next: usize,
    /// Whether the format has chosen values by their numbers, as in `%[2]d`.
    is_reordered: bool,
    index: Index,
}

/// What has been read of the numbers that choose the values of one verb.
struct Index {
    /// Whether they name values, and stand where they may.
    is_good: bool,
    /// Whether one was read last.
    is_last: bool,
}

pub(in crate::template) fn printf(sink: &mut Sink, format: &str, values: &[Value]) {
    let mut scan = Scan {
        rest: format,
        values,
        next: 0,
        is_reordered: false,
        index: Index { is_good: true, is_last: false },
    };
    while let Some((text, rest)) = scan.rest.split_once('%') {
        sink.push_str(text);
        scan.rest = rest;
        scan.directive(sink);
        if sink.is_full() {
            return;
        }
    }
    sink.push_str(scan.rest);
    if scan.is_reordered || scan.next >= values.len() {
        return;
    }
    sink.push_str("%!(EXTRA ");
    for (i, value) in values[scan.next..].iter().enumerate() {
        sink.push_str(if i > 0 { ", " } else { "" });
        if !matches!(value, Value::Nil) {
            _ = write!(sink, "{}=", value.go_type());
        }
        DEFAULT.write(sink, value);
    }
    sink.push(')');
}

impl Scan<'_> {
    /// What follows a `%`.
    fn directive(&mut self, sink: &mut Sink) {
        self.index = Index { is_good: true, is_last: false };
        let mut flags = self.flags();
        self.read_index();
        let width = if self.eat('*') {
            let width = self.number_from_value();
            if width.is_none() {
                sink.push_str("%!(BADWIDTH)");
            }
            if width.is_some_and(|width| width < 0) {
                flags = flags.with(Flag::Minus).without(Flag::Zero);
            }
            width.and_then(|width| usize::try_from(width.unsigned_abs()).ok())
        } else {
            let width = self.number();
            self.index.is_good &= !self.index.is_last || width.is_none();
            width
        };
        let precision = if self.eat('.') { self.precision(sink) } else { None };
        if !self.index.is_last {
            self.read_index();
        }
        let Some(letter) = self.rest.chars().next() else { return sink.push_str("%!(NOVERB)") };
        self.rest = &self.rest[letter.len_utf8()..];
        if letter == '%' {
            return sink.push('%');
        }
        if !self.index.is_good {
            _ = write!(sink, "%!{letter}(BADINDEX)");
            return;
        }
        let Some(value) = self.values.get(self.next) else {
            _ = write!(sink, "%!{letter}(MISSING)");
            return;
        };
        self.next += 1;
        if letter == 'v' {
            flags = flags.moved(Flag::Sharp, Flag::Source).moved(Flag::Plus, Flag::Names);
        }
        Verb { letter, width, precision, flags }.write(sink, value);
    }

    fn flags(&mut self) -> Flags {
        let mut flags = Flags::default();
        while let Some(first) = self.rest.chars().next() {
            flags = flags.with(match first {
                '#' => Flag::Sharp,
                '0' => Flag::Zero,
                '+' => Flag::Plus,
                '-' => Flag::Minus,
                ' ' => Flag::Space,
                _ => break,
            });
            self.rest = &self.rest[1..];
        }
        flags
    }

    /// What follows a `.`.
    fn precision(&mut self, sink: &mut Sink) -> Option<usize> {
        self.index.is_good &= !self.index.is_last;
        self.read_index();
        if !self.eat('*') {
            return Some(self.number().unwrap_or(0));
        }
        let precision = self.number_from_value().and_then(|number| usize::try_from(number).ok());
        if precision.is_none() {
            sink.push_str("%!(BADPREC)");
        }
        precision
    }

    /// `[2]`: the number of the next value, from 1.
    fn read_index(&mut self) {
        self.index.is_last = false;
        let Some(rest) = self.rest.strip_prefix('[') else { return };
        (self.is_reordered, self.index.is_last) = (true, true);
        let Some((number, behind)) = rest.split_once(']') else {
            (self.index.is_good, self.rest) = (false, rest);
            return;
        };
        self.rest = behind;
        let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        match index.filter(|index| *index < self.values.len()) {
            Some(index) => self.next = index,
            None => self.index.is_good = false,
        }
    }

    fn number(&mut self) -> Option<usize> {
        let digits =
            self.rest.len() - self.rest.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (number, rest) = self.rest.split_at(digits);
        self.rest = rest;
        if number.is_empty() {
            return None;
        }
        let number = number.parse::<usize>().ok().filter(|number| *number <= NUMBER_MAX);
        if number.is_none() {
            // Go gives up here.
            self.rest = "";
        }
        number
    }

    /// The number for a `*`.
    fn number_from_value(&mut self) -> Option<i64> {
        self.index.is_last = false;
        let value = self.values.get(self.next)?;
        self.next += 1;
        match value {
            Value::Int(int) if int.unsigned_abs() <= NUMBER_MAX as u64 => Some(*int),
            _ => None,
        }
    }

    fn eat(&mut self, c: char) -> bool {
        let rest = self.rest.strip_prefix(c);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

impl Flags {
    /// With `to` instead of `from`.
    fn moved(self, from: Flag, to: Flag) -> Self {
        if self.has(from) { self.without(from).with(to) } else { self }
    }
}
