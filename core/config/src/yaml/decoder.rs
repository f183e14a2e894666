//! Decodes a tree with serde by Go's rules: the field's type decides what a scalar means. Any scalar is a string as it is
//! spelled, any number is an integer, and an empty value is an empty string, list or mapping.

use serde::de::value::{MapAccessDeserializer, MapDeserializer};
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::empty::{LISTS_THAT_SKIP_EMPTY_ITEMS, LISTS_WITH_EMPTY_SECTIONS, ZEROED_KEYS};
use super::{Dialect, NodeValue, Place, YamlEntry, YamlError, YamlNode, literal, merge};

/// A value with its position, for errors that show only when it is compared with others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spanned<T> {
    /// The value.
    pub value: T,
    /// Where it starts.
    pub place: Place,
}

/// A setting that is a mapping, or a scalar or list for short. Unlike an untagged enum, it keeps spellings and positions.
#[derive(Debug, Deserialize)]
#[serde(rename = "$Shorthand")]
pub enum Shorthand<S, M> {
    /// Anything but a mapping.
    Short(S),
    /// A mapping.
    Mapping(M),
}

/// How a [`Spanned`] passes through serde: line, column, value.
#[derive(Deserialize)]
#[serde(rename = "$Spanned")]
struct SpannedParts<T>(u32, u32, T);

#[derive(Clone, Copy)]
pub(super) struct Decoder<'a> {
    node: &'a YamlNode,
    /// The value by the specification's rules for `<<`.
    standard: &'a YamlNode,
    dialect: Dialect,
    /// The struct's field that has this value, or the list with it. Empty for the values of other mappings.
    field: &'a str,
    is_item: bool,
}

struct Items<'a, I> {
    list: Decoder<'a>,
    items: I,
}

struct Entries<'a> {
    entries: std::slice::Iter<'a, YamlEntry>,
    current: Option<&'a YamlEntry>,
    dialect: Dialect,
    is_struct: bool,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Spanned<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let SpannedParts(line, column, value) = SpannedParts::deserialize(deserializer)?;
        Ok(Self { value, place: Place { line, column } })
    }
}

impl<T: Serialize> Serialize for Spanned<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(serializer)
    }
}

impl<'a> Decoder<'a> {
    pub(super) const fn new(node: &'a YamlNode, dialect: Dialect) -> Self {
        Self { node, standard: node, dialect, field: "", is_item: false }
    }

    fn mismatch(self, expected: &str) -> YamlError {
        let found = match self.node.value {
            NodeValue::Null => ", but the value is empty",
            NodeValue::Text(_) => "",
            NodeValue::List(_) => ", not a list",
            NodeValue::Map(_) => ", not a mapping",
            NodeValue::Invalid(reason) => return YamlError::at(self.node.place, reason),
        };
        YamlError::at(self.node.place, format!("expected {expected}{found}"))
    }

    /// The scalar as it is spelled, or `zero` for an empty value.
    fn scalar(self, zero: &'static str) -> Option<&'a str> {
        match &self.node.value {
            NodeValue::Null if self.dialect != Dialect::Own => Some(zero),
            NodeValue::Text(text) => Some(text),
            _ => None,
        }
    }

    fn text(self) -> Result<&'a str, YamlError> {
        self.scalar("").ok_or_else(|| self.mismatch("a string"))
    }

    fn integer<T: TryFrom<i128> + std::fmt::Display>(
        self,
        min: &T,
        max: &T,
    ) -> Result<T, YamlError> {
        let integer = self.scalar("0").and_then(|text| literal::integer(text.trim()));
        let integer = integer.ok_or_else(|| self.mismatch("an integer"))?;
        T::try_from(integer).map_err(|_| self.mismatch(&format!("an integer from {min} to {max}")))
    }

    fn mapping<'de, V: Visitor<'de>>(
        self,
        is_struct: bool,
        visitor: V,
    ) -> Result<V::Value, YamlError> {
        let may_be_empty = self.dialect != Dialect::Own
            && (!self.is_item || LISTS_WITH_EMPTY_SECTIONS.contains(&self.field));
        let entries = match &self.node.value {
            NodeValue::Map(entries) => entries.iter(),
            NodeValue::Null if may_be_empty => [].iter(),
            _ => return Err(self.mismatch("a mapping")),
        };
        let mut entries = Entries { entries, current: None, dialect: self.dialect, is_struct };
        let value = visitor.visit_map(&mut entries);
        value.map_err(|error| error.or_at(entries.current.map_or(self.node.place, |it| it.place)))
    }
}

macro_rules! integers {
    ($($method:ident $visit:ident $kind:ty,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
            visitor.$visit(self.integer(&<$kind>::MIN, &<$kind>::MAX)?)
        }
    )*};
}

macro_rules! same_as {
    ($($method:ident $other:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
            self.$other(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Decoder<'_> {
    type Error = YamlError;

    /// Values of any type end up in JSON, so `.inf` and `.nan` stay strings.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        let text = match &self.node.value {
            NodeValue::Null => return visitor.visit_unit(),
            NodeValue::Invalid(reason) => return Err(YamlError::at(self.node.place, *reason)),
            NodeValue::List(_) => return self.deserialize_seq(visitor),
            NodeValue::Map(_) => return self.deserialize_map(visitor),
            NodeValue::Text(text) if !self.node.is_plain => return visitor.visit_str(text),
            NodeValue::Text(text) => text,
        };
        let integer = literal::exact_integer(text);
        if let Some(boolean) = literal::boolean(text) {
            visitor.visit_bool(boolean)
        } else if let Some(Ok(integer)) = integer.map(u64::try_from) {
            visitor.visit_u64(integer)
        } else if let Some(Ok(integer)) = integer.map(i64::try_from) {
            visitor.visit_i64(integer)
        } else if let Some(number) = literal::finite(text) {
            // Go writes `5e+06` to JSON as an integer.
            match number.to_string().parse() {
                Ok(integer) => visitor.visit_i64(integer),
                Err(_) => visitor.visit_f64(number),
            }
        } else {
            visitor.visit_str(text)
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        let value = self.scalar("false").and_then(|it| literal::boolean(&it.trim().to_lowercase()));
        visitor.visit_bool(value.ok_or_else(|| self.mismatch("true or false"))?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        let text = self.scalar("0").map(str::trim);
        let value = text.and_then(|text| literal::float(text).or_else(|| text.parse().ok()));
        visitor.visit_f64(value.ok_or_else(|| self.mismatch("a number"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        let is_zeroed = || self.dialect == Dialect::V2 && ZEROED_KEYS.contains(&self.field);
        if self.node.is_null() && !is_zeroed() {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        let items = match &self.node.value {
            NodeValue::List(items) => items.iter(),
            NodeValue::Null if self.dialect != Dialect::Own => [].iter(),
            _ => return Err(self.mismatch("a list")),
        };
        let skips =
            self.dialect != Dialect::Own && LISTS_THAT_SKIP_EMPTY_ITEMS.contains(&self.field);
        let items = items.filter(|item| !(skips && item.is_null()));
        visitor.visit_seq(Items { list: Self { is_item: true, ..self }, items })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        // go-yaml v2 rejects a map's key that is assigned twice, so the specification decides.
        let overlaps = matches!(&self.node.value, NodeValue::Map(entries)
            if entries.iter().any(|entry| !entry.assigned.is_empty()));
        Self { node: if overlaps { self.standard } else { self.node }, ..self }
            .mapping(false, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, YamlError> {
        self.mapping(true, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, YamlError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, YamlError> {
        if name != "$Spanned" {
            return self.deserialize_seq(visitor);
        }
        let place = self.node.place;
        let numbers = [place.line, place.column].map(|number| YamlNode {
            place,
            value: NodeValue::Text(number.to_string().into()),
            is_plain: true,
        });
        visitor.visit_seq(Items { list: self, items: numbers.iter().chain([self.node]) })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, YamlError> {
        if name == "$Shorthand" {
            let variant =
                if matches!(self.node.value, NodeValue::Map(_)) { "Mapping" } else { "Short" };
            let tagged = MapDeserializer::new(std::iter::once((variant, self)));
            return visitor.visit_enum(MapAccessDeserializer::new(tagged));
        }
        let value = visitor.visit_enum(self.text()?.into_deserializer());
        value.map_err(|error: YamlError| error.or_at(self.node.place))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, YamlError> {
        visitor.visit_unit()
    }

    integers! {
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
    }

    same_as! {
        deserialize_f32 deserialize_f64,
        deserialize_char deserialize_str,
        deserialize_string deserialize_str,
        deserialize_identifier deserialize_str,
    }

    serde::forward_to_deserialize_any! { bytes byte_buf unit unit_struct tuple }
}

impl IntoDeserializer<'_, YamlError> for Decoder<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de, 'a, I: Iterator<Item = &'a YamlNode>> SeqAccess<'de> for Items<'a, I> {
    type Error = YamlError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, YamlError> {
        let Some(node) = self.items.next() else { return Ok(None) };
        match seed.deserialize(Decoder { node, standard: node, ..self.list }) {
            Ok(item) => Ok(Some(item)),
            Err(error) => Err(error.or_at(node.place)),
        }
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = YamlError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, YamlError> {
        self.current = self.entries.next();
        self.current.map(|entry| seed.deserialize((*entry.key).into_deserializer())).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, YamlError> {
        let entry = self.current.expect("serde asks for a key before its value");
        let is_in_order = self.is_struct && self.dialect == Dialect::V2;
        let assigned = is_in_order.then(|| merge::assigned_in_order(entry)).flatten();
        let node = assigned.as_ref().unwrap_or(&entry.node);
        let field = if self.is_struct { &entry.key } else { "" };
        seed.deserialize(Decoder { node, field, ..Decoder::new(&entry.node, self.dialect) })
    }
}
