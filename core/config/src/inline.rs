//! Groups of settings that many sections have among their own, such as those of an HTTP client: each group is one
//! type.
//!
//! `#[serde(flatten)]` would do the same, but it buffers the mapping first, which loses the place of a mistake and
//! how a text was spelled.

use serde::de::{self, DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Serialize};

use super::mistake::{refused, unknown_key};

/// A group of settings that stand among others.
pub trait Inline: Default + Serialize {
    /// The group's keys, in lists.
    fn keys() -> Vec<&'static [&'static str]>;

    /// Reads the value of `key` if the group has it; returns whether it has.
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<bool, A::Error>;
}

/// Rules for a section that the types of its values cannot express.
pub trait Check<I = ()> {
    /// Returns what is wrong, in Prometheus' words. `inline` is the group among the section's own settings.
    fn check(&self, _inline: &I) -> Result<(), String> {
        Ok(())
    }
}

/// A section with the settings of a `T` and, among them, those of an `I`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
pub struct With<I, T> {
    #[serde(flatten)]
    /// Its own settings.
    pub own: T,
    #[serde(flatten)]
    /// Those that stand among them.
    pub inline: I,
}

/// A section that has passed its [`Check`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct Checked<T>(pub T);

/// Declares a group of settings that stand among others. Each may be absent.
macro_rules! inline_settings {
    ($(#[$about:meta])* $name:ident { $($(#[$note:meta])* $key:ident: $value:ty,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, Hash, serde::Serialize)]
        pub struct $name {
            $($(#[$note])* pub $key: Option<$value>,)*
        }

        impl $crate::inline::Inline for $name {
            fn keys() -> Vec<&'static [&'static str]> {
                vec![&[$(stringify!($key)),*]]
            }

            fn read<'de, A: serde::de::MapAccess<'de>>(
                &mut self,
                key: &str,
                map: &mut A,
            ) -> Result<bool, A::Error> {
                match key {
                    $(stringify!($key) => self.$key = map.next_value()?,)*
                    _ => return Ok(false),
                }
                Ok(true)
            }
        }
    };
}
pub(crate) use inline_settings;

impl<'de, T: Deserialize<'de> + Check> Deserialize<'de> for Checked<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let section = T::deserialize(deserializer)?;
        section.check(&()).map_err(|reason| refused(&reason))?;
        Ok(Self(section))
    }
}

impl<'de, I: Inline + Check, T: Deserialize<'de> + Check<I>> Deserialize<'de> for With<I, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut inline = I::default();
        let own = T::deserialize(Divided { inner: deserializer, keys: &[], inline: &mut inline })?;
        let checked = inline.check(&()).and_then(|()| own.check(&inline));
        checked.map_err(|reason| refused(&reason))?;
        Ok(Self { own, inline })
    }
}

/// Divides a mapping: `inline` reads the keys that it has, the section's own type sees the others. serde reads a
/// mapping through a deserializer, a visitor and a map access; this wraps each of them in turn, as `inner`.
struct Divided<'a, X, I> {
    inner: X,
    /// The section's own keys, which its type names when it begins to read.
    keys: &'static [&'static str],
    inline: &'a mut I,
}

impl<'de, D: Deserializer<'de>, I: Inline> Deserializer<'de> for Divided<'_, D, I> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.inner.deserialize_struct(
            name,
            keys,
            Divided { inner: visitor, keys, inline: self.inline },
        )
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.deserialize_struct("", &[], visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>, I: Inline> Visitor<'de> for Divided<'_, V, I> {
    type Value = V::Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(Divided { inner: map, keys: self.keys, inline: self.inline })
    }
}

impl<'de, A: MapAccess<'de>, I: Inline> MapAccess<'de> for Divided<'_, A, I> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.inner.next_key::<String>()? {
            if self.keys.contains(&key.as_str()) {
                let key: de::value::StringDeserializer<A::Error> = key.into_deserializer();
                return seed.deserialize(key).map(Some);
            }
            if !self.inline.read(&key, &mut self.inner)? {
                let lists = [vec![self.keys], I::keys()].concat();
                return Err(unknown_key(&key, &lists));
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.inner.next_value_seed(seed)
    }
}
