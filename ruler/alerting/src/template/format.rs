//! `print` and `printf`: values as Go's `fmt` writes them.

mod float;
mod scan;

use std::fmt::Write as _;
use std::sync::Arc;

pub(super) use float::short_float;
pub(super) use scan::printf;

use super::clock::duration_text;
use super::limits::Sink;
use super::literal::code_point;
use super::value::{Field, ListKind, Pairs, Value};

/// How `printf` writes a value: what stands between `%` and its letter.
#[derive(Debug, Clone, Copy)]
struct Verb {
    letter: char,
    width: Option<usize>,
    precision: Option<usize>,
    flags: Flags,
}

/// A set of flags.
#[derive(Debug, Clone, Copy, Default)]
struct Flags(u8);

#[derive(Debug, Clone, Copy)]
enum Flag {
    Minus = 1,
    Plus = 2,
    Sharp = 4,
    Space = 8,
    Zero = 16,
    /// `%+v`: with the names of fields.
    Names = 32,
    /// `%#v`: as Go's source has it.
    Source = 64,
}

/// `%v`
const DEFAULT: Verb = Verb { letter: 'v', width: None, precision: None, flags: Flags(0) };

/// `fmt.Fprint`: with spaces between values that are no texts.
pub(super) fn print(sink: &mut Sink, values: &[Value]) {
    for (i, value) in values.iter().enumerate() {
        if i > 0 && value.as_text().is_none() && values[i - 1].as_text().is_none() {
            sink.push(' ');
        }
        DEFAULT.write(sink, value);
    }
}

/// `fmt.Fprintln`: with spaces between all.
pub(super) fn println(sink: &mut Sink, values: &[Value]) {
    for (i, value) in values.iter().enumerate() {
        if i > 0 {
            sink.push(' ');
        }
        DEFAULT.write(sink, value);
    }
    sink.push('\n');
}

impl Flags {
    const fn has(self, flag: Flag) -> bool {
        self.0 & flag as u8 != 0
    }

    const fn with(self, flag: Flag) -> Self {
        Self(self.0 | flag as u8)
    }

    const fn without(self, flag: Flag) -> Self {
        Self(self.0 & !(flag as u8))
    }
}

impl Verb {
    fn write(self, sink: &mut Sink, value: &Value) {
        if sink.is_full() {
            return;
        }
        if self.letter == 'T' {
            return self.pad(sink, value.go_type());
        }
        // What has a text of its own shows it, unless a verb wants numbers.
        let shows_text =
            matches!(self.letter, 'v' | 's' | 'x' | 'X' | 'q') && !self.flags.has(Flag::Source);
        match value {
            Value::Nil if self.letter == 'v' => self.pad(sink, "<nil>"),
            Value::Bool(value) if matches!(self.letter, 't' | 'v') => {
                self.pad(sink, if *value { "true" } else { "false" });
            }
            Value::Int(int) => self.int(sink, *int, value),
            Value::Float(float) => self.float(sink, *float),
            Value::Text(text) | Value::Html(text) | Value::Url(text) => {
                self.text(sink, text, value);
            }
            Value::Time(time) if self.flags.has(Flag::Source) => self.pad(sink, &time.to_source()),
            Value::Time(time) if shows_text => self.text(sink, &time.to_string(), value),
            Value::Location(zone) if matches!(self.letter, 'v' | 's' | 'x' | 'X' | 'q') => {
                self.text(sink, zone.name(), value);
            }
            Value::List(list)
                if list.kind == ListKind::Bytes && shows_text && self.letter != 'v' =>
            {
                let bytes = value.to_bytes().unwrap_or_default();
                match self.letter {
                    'x' | 'X' => self.hex(sink, &bytes),
                    _ => self.text(sink, &String::from_utf8_lossy(&bytes), value),
                }
            }
            Value::Duration(ns) if shows_text => self.text(sink, &duration_text(*ns), value),
            Value::Duration(ns) => self.int(sink, *ns, value),
            Value::Named(named) if shows_text => self.text(sink, named.name, value),
            Value::Named(named) => self.int(sink, i64::from(named.number), value),
            Value::KeyValues(pairs) if shows_text => self.pairs(sink, &in_order(pairs), value),
            Value::Pairs(pairs) if shows_text => self.pairs(sink, pairs, value),
            Value::Labels(_) | Value::KeyValues(_) | Value::Map(_) => self.map(sink, value),
            Value::List(_) | Value::Pairs(_) | Value::Record(_) => self.list(sink, value),
            Value::Nil | Value::Bool(_) | Value::Time(..) | Value::Location(_) => {
                self.refuse(sink, value);
            }
        }
    }

    /// `%!d(string=a)`: the letter does not go with the value.
    fn refuse(self, sink: &mut Sink, value: &Value) {
        _ = write!(sink, "%!{}(", self.letter);
        match value {
            Value::Nil => sink.push_str("<nil>"),
            _ => {
                _ = write!(sink, "{}=", value.go_type());
                let number = value.as_int().map(Value::Int);
                Self { letter: 'v', ..self }.write(sink, number.as_ref().unwrap_or(value));
            }
        }
        sink.push(')');
    }

    /// `a=1, b=2`
    fn pairs(self, sink: &mut Sink, pairs: &Pairs, value: &Value) {
        let texts: Vec<String> =
            pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
        self.text(sink, &texts.join(", "), value);
    }

    /// `map[a:1 b:2]`
    fn map(self, sink: &mut Sink, value: &Value) {
        let (open, separator, close) = self.brackets(sink, value, "map[", "]");
        sink.push_str(open);
        if let (Value::Labels(labels), 'v' | 's') = (value, self.letter)
            && !self.flags.has(Flag::Source)
        {
            for (i, (name, value)) in labels.iter().enumerate() {
                sink.push_str(if i > 0 { separator } else { "" });
                self.pad(sink, self.truncated(name));
                sink.push(':');
                self.pad(sink, self.truncated(value));
            }
            return sink.push_str(close);
        }
        for (i, (key, value)) in value.entries().unwrap_or_default().iter().enumerate() {
            sink.push_str(if i > 0 { separator } else { "" });
            self.write(sink, key);
            sink.push(':');
            self.write(sink, value);
        }
        sink.push_str(close);
    }

    /// `[a b]`, or a record: `{a b}`, `{Name:a Value:b}`
    fn list(self, sink: &mut Sink, value: &Value) {
        let (fields, values): (&[Field], Vec<Value>) = match value {
            Value::Record(record) => (record.kind.fields, record.values.to_vec()),
            _ => {
                let entries = value.entries().unwrap_or_default().into_iter();
                (&[], entries.map(|(_, value)| value).collect())
            }
        };
        let is_record = matches!(value, Value::Record(_));
        let (open, close) = if is_record { ("{", "}") } else { ("[", "]") };
        let (open, separator, close) = self.brackets(sink, value, open, close);
        sink.push_str(open);
        let has_names = self.flags.has(Flag::Names) || self.flags.has(Flag::Source);
        for (i, value) in values.iter().enumerate() {
            sink.push_str(if i > 0 { separator } else { "" });
            if let Some(field) = fields.get(i).filter(|_| has_names) {
                _ = write!(sink, "{}:", field.name);
            }
            self.write(sink, value);
        }
        sink.push_str(close);
    }

    /// What stands around and between values. `%#v` has the type in front.
    fn brackets<'b>(
        self,
        sink: &mut Sink,
        value: &Value,
        open: &'b str,
        close: &'b str,
    ) -> (&'b str, &'b str, &'b str) {
        if self.flags.has(Flag::Source) {
            sink.push_str(value.go_type());
            return ("{", ", ", "}");
        }
        (open, " ", close)
    }

    /// As many characters as the precision says.
    fn truncated(self, text: &str) -> &str {
        let end = self.precision.and_then(|chars| text.char_indices().nth(chars));
        &text[..end.map_or(text.len(), |(end, _)| end)]
    }

    fn text(self, sink: &mut Sink, text: &str, value: &Value) {
        let shown = self.truncated(text);
        match self.letter {
            'v' if self.flags.has(Flag::Source) => self.pad(sink, &promql::quote(shown)),
            'v' | 's' => self.pad(sink, shown),
            'x' | 'X' => self.hex(sink, text.as_bytes()),
            'q' => {
                let is_plain =
                    |c: char| c == '\t' || !c.is_control() && !matches!(c, '`' | '\u{feff}');
                if self.flags.has(Flag::Sharp) && shown.chars().all(is_plain) {
                    return self.pad(sink, &format!("`{shown}`"));
                }
                self.pad(sink, &self.ascii(promql::quote(shown)));
            }
            _ => self.refuse(sink, value),
        }
    }

    /// `%+q`: everything else than ASCII is escaped.
    fn ascii(self, quoted: String) -> String {
        if !self.flags.has(Flag::Plus) || quoted.is_ascii() {
            return quoted;
        }
        let mut out = String::new();
        for c in quoted.chars() {
            let code = u32::from(c);
            _ = match code {
                0..0x80 => out.write_char(c),
                0x80..0x1_0000 => write!(out, "\\u{code:04x}"),
                _ => write!(out, "\\U{code:08x}"),
            };
        }
        out
    }

    /// The bytes of a text.
    fn hex(self, sink: &mut Sink, bytes: &[u8]) {
        let bytes = &bytes[..self.precision.map_or(bytes.len(), |max| max.min(bytes.len()))];
        let is_upper = self.letter == 'X';
        let prefix = match (self.flags.has(Flag::Sharp), is_upper) {
            (false, _) => "",
            (true, false) => "0x",
            (true, true) => "0X",
        };
        let mut out = String::new();
        for (i, byte) in bytes.iter().enumerate() {
            if i > 0 && self.flags.has(Flag::Space) {
                out.push(' ');
            }
            if i == 0 || self.flags.has(Flag::Space) {
                out.push_str(prefix);
            }
            _ = if is_upper { write!(out, "{byte:02X}") } else { write!(out, "{byte:02x}") };
        }
        self.pad(sink, &out);
    }

    fn int(self, sink: &mut Sink, int: i64, value: &Value) {
        let size = int.unsigned_abs();
        let digits = match self.letter {
            'd' | 'v' => size.to_string(),
            'b' => format!("{size:b}"),
            'o' | 'O' => format!("{size:o}"),
            'x' => format!("{size:x}"),
            'X' => format!("{size:X}"),
            'c' | 'q' | 'U' => return self.character(sink, int),
            _ => return self.refuse(sink, value),
        };
        let sign = match int {
            ..0 => "-",
            _ if self.flags.has(Flag::Plus) => "+",
            _ if self.flags.has(Flag::Space) => " ",
            _ => "",
        };
        let plain = Self { flags: self.flags.without(Flag::Zero), ..self };
        let fills = self.flags.has(Flag::Zero) && !self.flags.has(Flag::Minus);
        let zeros = match (self.precision, self.width) {
            (Some(0), _) if int == 0 => return plain.pad(sink, ""),
            (Some(precision), _) => precision,
            (None, Some(width)) if fills => width - sign.len().min(width),
            _ => 0,
        };
        let digits = format!("{}{digits}", "0".repeat(zeros.saturating_sub(digits.len())));
        let prefix = match self.letter {
            'O' => "0o",
            _ if !self.flags.has(Flag::Sharp) => "",
            'b' => "0b",
            'o' if !digits.starts_with('0') => "0",
            'x' => "0x",
            'X' => "0X",
            _ => "",
        };
        plain.pad(sink, &format!("{sign}{prefix}{digits}"));
    }

    /// An integer as the character with this code.
    fn character(self, sink: &mut Sink, int: i64) {
        let c = u32::try_from(int).ok().and_then(char::from_u32);
        let shown = c.unwrap_or(char::REPLACEMENT_CHARACTER);
        match (self.letter, shown) {
            ('U', _) => {
                let digits = format!("{int:X}");
                let zeros = self.precision.unwrap_or(0).max(4).saturating_sub(digits.len());
                let quoted = c.filter(|_| self.flags.has(Flag::Sharp)).map(code_point);
                let quoted = quoted.as_ref().and_then(|text| text.split_once(' '));
                let quoted = quoted.map_or_else(String::new, |(_, quoted)| format!(" {quoted}"));
                let plain = Self { flags: self.flags.without(Flag::Zero), ..self };
                plain.pad(sink, &format!("U+{}{digits}{quoted}", "0".repeat(zeros)));
            }
            ('q', '\'') => self.pad(sink, "'\\''"),
            ('q', '"') => self.pad(sink, "'\"'"),
            ('q', _) => {
                let quoted = self.ascii(promql::quote(shown.encode_utf8(&mut [0; 4])));
                self.pad(sink, &format!("'{}'", &quoted[1..quoted.len() - 1]));
            }
            _ => self.pad(sink, shown.encode_utf8(&mut [0; 4])),
        }
    }

    /// Writes `text`, which the width may make longer.
    fn pad(self, sink: &mut Sink, text: &str) {
        let Some(width) = self.width else { return sink.push_str(text) };
        let missing = width.saturating_sub(text.chars().count());
        if self.flags.has(Flag::Minus) {
            sink.push_str(text);
            sink.repeat(' ', missing);
        } else {
            sink.repeat(if self.flags.has(Flag::Zero) { '0' } else { ' ' }, missing);
            sink.push_str(text);
        }
    }
}

/// As Alertmanager shows labels: the name of the alert comes first.
pub(super) fn in_order(pairs: &Pairs) -> Pairs {
    let is_name = |pair: &&(Arc<str>, Arc<str>)| &*pair.0 == "alertname";
    let others = pairs.iter().filter(|pair| !is_name(pair));
    pairs.iter().filter(is_name).chain(others).cloned().collect()
}

#[cfg(test)]
mod tests;
