//! Attributes, and their values as text. Arrays and maps become JSON, with the same bytes as in Prometheus.
//!
//! ```text
//!  KeyValue  1 key  2 AnyValue
//!  AnyValue  1 string  2 bool  3 int64  4 double  5 array (1 AnyValue*)  6 map (1 KeyValue*)  7 bytes
//! ```

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use exposition::protobuf::{MessageReader, ProtobufError};
use smallvec::SmallVec;

use crate::error::utf8;
use crate::messages::{EMPTY, Repeated};
use crate::{InvalidPoint, NESTING_MAX};

/// Attributes of one point, scope or resource. SDKs allow 128 by default.
pub(crate) const ATTRIBUTES_MAX: usize = 1_024;

/// Their encoded size together.
pub(crate) const ATTRIBUTES_BYTES_MAX: usize = 1 << 20;

pub(crate) type Attributes<'a> = SmallVec<Attribute<'a>, 16>;

/// An attribute whose value is decoded only if it is used.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attribute<'a> {
    pub(crate) key: &'a [u8],
    value: MessageReader<'a>,
}

#[derive(Clone, Copy)]
enum AnyValue<'a> {
    Empty,
    Text(&'a [u8]),
    Bool(bool),
    Int(i64),
    Double(f64),
    Array(Repeated<'a>),
    Map(Repeated<'a>),
    Bytes(&'a [u8]),
}

#[derive(Default)]
struct JsonText {
    text: String,
    /// JSON has no NaN and no infinity. Prometheus drops a value that contains one.
    has_non_finite: bool,
}

/// The attributes in a field of `parent`, in the sender's order.
pub(crate) fn read(parent: MessageReader<'_>, field: u8) -> Result<Attributes<'_>, InvalidPoint> {
    let (mut list, mut attributes, mut bytes) =
        (Repeated::new(parent, field.into()), Attributes::new(), 0);
    while let Some(message) = list.read()? {
        bytes += message.rest().len();
        if attributes.len() == ATTRIBUTES_MAX || bytes > ATTRIBUTES_BYTES_MAX {
            return Err(InvalidPoint::TooManyAttributes);
        }
        attributes.push(Attribute::read(message)?);
    }
    Ok(attributes)
}

impl<'a> Attribute<'a> {
    pub(crate) fn read(mut message: MessageReader<'a>) -> Result<Self, ProtobufError> {
        let mut attribute = Self { key: &[], value: EMPTY };
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => attribute.key = message.bytes(tag)?,
                2 => attribute.value = message.message(tag)?,
                _ => message.skip(tag)?,
            }
        }
        Ok(attribute)
    }

    /// Its value as it was sent.
    pub(crate) fn encoded_value(&self) -> &'a [u8] {
        self.value.rest()
    }

    /// Its value as a label value.
    pub(crate) fn text(&self) -> Result<Cow<'a, str>, InvalidPoint> {
        AnyValue::read(self.value)?.text()
    }
}

impl<'a> AnyValue<'a> {
    fn read(mut message: MessageReader<'a>) -> Result<Self, ProtobufError> {
        let mut value = Self::Empty;
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => value = Self::Text(message.bytes(tag)?),
                2 => value = Self::Bool(message.varint_field(tag)? != 0),
                3 => value = Self::Int(message.varint_field(tag)?.cast_signed()),
                4 => value = Self::Double(f64::from_bits(message.fixed64(tag)?)),
                5 => value = Self::Array(Repeated::new(message.message(tag)?, 1)),
                6 => value = Self::Map(Repeated::new(message.message(tag)?, 1)),
                7 => value = Self::Bytes(message.bytes(tag)?),
                _ => message.skip(tag)?,
            }
        }
        Ok(value)
    }

    fn text(self) -> Result<Cow<'a, str>, InvalidPoint> {
        Ok(match self {
            Self::Empty => "".into(),
            Self::Text(text) => utf8(text)?.into(),
            Self::Bool(value) => value.to_string().into(),
            Self::Int(value) => value.to_string().into(),
            Self::Double(value) => double(value).into(),
            Self::Bytes(bytes) => STANDARD.encode(bytes).into(),
            Self::Array(_) | Self::Map(_) => {
                let mut json = JsonText::default();
                json.value(self, 0)?;
                if json.has_non_finite { "".into() } else { json.text.into() }
            }
        })
    }
}

impl JsonText {
    fn value(&mut self, value: AnyValue<'_>, depth: usize) -> Result<(), InvalidPoint> {
        match value {
            AnyValue::Array(_) | AnyValue::Map(_) if depth == NESTING_MAX => {
                return Err(InvalidPoint::Nesting);
            }
            AnyValue::Array(items) => self.array(items, depth + 1)?,
            AnyValue::Map(entries) => self.map(entries, depth + 1)?,
            AnyValue::Empty => self.text.push_str("null"),
            AnyValue::Text(_) | AnyValue::Bytes(_) => self.string(&value.text()?),
            AnyValue::Double(number) if !number.is_finite() => self.has_non_finite = true,
            AnyValue::Bool(_) | AnyValue::Int(_) | AnyValue::Double(_) => {
                self.text.push_str(&value.text()?);
            }
        }
        Ok(())
    }

    fn array(&mut self, mut items: Repeated<'_>, depth: usize) -> Result<(), InvalidPoint> {
        self.text.push('[');
        let mut separator = "";
        while let Some(item) = items.read()? {
            self.text.push_str(std::mem::replace(&mut separator, ","));
            self.value(AnyValue::read(item)?, depth)?;
        }
        self.text.push(']');
        Ok(())
    }

    fn map(&mut self, mut entries: Repeated<'_>, depth: usize) -> Result<(), InvalidPoint> {
        let mut sorted = BTreeMap::new();
        while let Some(entry) = entries.read()? {
            let Attribute { key, value } = Attribute::read(entry)?;
            sorted.insert(utf8(key)?, value);
        }
        self.text.push('{');
        let mut separator = "";
        for (key, value) in sorted {
            self.text.push_str(std::mem::replace(&mut separator, ","));
            self.string(key);
            self.text.push(':');
            self.value(AnyValue::read(value)?, depth)?;
        }
        self.text.push('}');
        Ok(())
    }

    fn string(&mut self, text: &str) {
        // Go also escapes the line and paragraph separators.
        let quoted = serde_json::Value::from(text).to_string();
        self.text.push_str(&quoted.replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029"));
    }
}

/// A number as JavaScript writes it.
fn double(value: f64) -> String {
    let size = value.abs();
    if value.is_infinite() {
        format!("{}Infinity", if value < 0.0 { "-" } else { "" })
    } else if size >= 1e21 {
        format!("{value:e}").replace('e', "e+")
    } else if size > 0.0 && size < 1e-6 {
        format!("{value:e}")
    } else {
        value.to_string()
    }
}
