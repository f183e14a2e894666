//! JSON as Go's `encoding/json` decodes it, for requests, responses and files that Prometheus or Alertmanager would read.
//!
//! - A key matches a struct's field in any case, and an exact match is preferred. The keys of maps are not changed.
//! - Of duplicate keys, the last one counts. (Go merges two objects; here the second replaces the first.)
//! - A field that is `null` is absent, so `#[serde(default)]` applies. Elsewhere, `null` is the zero value of the type.
//! - Invalid UTF-8 and unpaired surrogates become U+FFFD. A leading byte order mark is ignored.
//!
//! `serde_json` checks the syntax. Values are then decoded from slices of the input, without an intermediate tree. Serde
//! hides the fields of `flatten` and `untagged` types from a decoder, so the rules for fields and `null` do not apply there.

use std::borrow::Cow;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IgnoredAny, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Number};

mod span;
#[cfg(test)]
mod tests;

use span::Span;

/// How deeply decoded values may be nested, which bounds the stack. Ignored values need no stack.
const DEPTH_MAX: u8 = 128;

/// Decodes a document, like `json.Unmarshal`.
///
/// # Errors
/// When it is not JSON, or not a `T`. Syntax errors are reported first.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let document = without_byte_order_mark(bytes);
    serde_json::from_slice::<IgnoredAny>(document)?;
    decode(document)
}

/// Decodes the first value and ignores what follows it, like `json.Decoder`.
///
/// # Errors
/// As [`read`].
pub fn read_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let document = without_byte_order_mark(bytes);
    serde_json::Deserializer::from_slice(document).deserialize_ignored_any(IgnoredAny)?;
    decode(document)
}

fn without_byte_order_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

fn decode<T: DeserializeOwned>(document: &[u8]) -> Result<T, Error> {
    let root = Span::root(document);
    root.locate(T::deserialize(root))
}

/// The members of an object, as a struct with `fields` gets them: first the unknown ones, which it ignores or rejects, then
/// the last value of each field.
fn struct_members<'a>(
    object: Span<'a>,
    fields: &'static [&'static str],
) -> impl Iterator<Item = (Cow<'a, str>, Span<'a>)> {
    let mut members = object.members();
    let mut values = vec![None; fields.len()];
    let mut indexes = 0..fields.len();
    std::iter::from_fn(move || {
        for (key, value) in members.by_ref() {
            let key = key.text();
            let exact = fields.iter().position(|field| *field == key);
            match exact.or_else(|| fields.iter().position(|it| it.eq_ignore_ascii_case(&key))) {
                Some(_) if value.is_null() => {}
                Some(index) => values[index] = Some(value),
                None => return Some((key, value)),
            }
        }
        indexes.find_map(|index| Some((fields[index].into(), values[index]?)))
    })
}

impl Span<'_> {
    /// Decodes what is inside an array or object.
    fn descend<T>(self, decode: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        self.locate(match self.depth < DEPTH_MAX {
            true => decode(),
            false => Err(Error::custom(format!("nested more than {DEPTH_MAX} levels deep"))),
        })
    }
}

/// Implements methods of [`Deserializer`] that visit the given zero value in place of `null`.
macro_rules! zero_for_null {
    ($visit:ident($zero:expr): $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.is_null() {
                true => self.locate(visitor.$visit($zero)),
                false => self.deserialize_any(visitor),
            }
        }
    )+};
}

impl<'de> Deserializer<'de> for Span<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.locate(match self.bytes() {
            [b'n', ..] => visitor.visit_unit(),
            [b't', ..] => visitor.visit_bool(true),
            [b'f', ..] => visitor.visit_bool(false),
            [b'"', ..] => visitor.visit_str(&self.text()),
            [b'[', ..] => {
                self.descend(|| SeqDeserializer::new(self.children()).deserialize_any(visitor))
            }
            [b'{', ..] => self.descend(|| visitor.visit_map(MapDeserializer::new(self.members()))),
            number => match serde_json::from_slice::<Number>(number) {
                Ok(number) => number.deserialize_any(visitor),
                Err(_) => Err(Error::custom("number out of range")),
            },
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.bytes() {
            [b'{', ..] => self
                .descend(|| visitor.visit_map(MapDeserializer::new(struct_members(self, fields)))),
            // Serde would assign the elements to the fields in order.
            [b'[', ..] => self.locate(Err(Error::custom("expected an object, found an array"))),
            _ => self.deserialize_map(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.locate(if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) })
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.bytes() {
            [b'"', ..] => self.locate(visitor.visit_enum(self.text().into_deserializer())),
            [b'{', ..] => self.descend(|| {
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(self.members())))
            }),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    zero_for_null!(visit_bool(false): deserialize_bool);
    zero_for_null!(visit_i64(0): deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    zero_for_null!(visit_u64(0): deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    zero_for_null!(visit_f64(0.0): deserialize_f32 deserialize_f64);
    zero_for_null!(visit_str(""): deserialize_str deserialize_string);
    zero_for_null!(visit_seq(SeqDeserializer::new(std::iter::empty::<()>())): deserialize_seq);
    zero_for_null!(visit_map(MapDeserializer::new(std::iter::empty::<((), ())>())): deserialize_map);

    forward_to_deserialize_any! {
        i128 u128 char bytes byte_buf unit unit_struct tuple tuple_struct identifier
    }
}

impl<'de> IntoDeserializer<'de, Error> for Span<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
