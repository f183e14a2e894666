//! Lists in which no name may occur twice.

use std::collections::HashSet;
use std::marker::PhantomData;

use serde::de::{DeserializeSeed, Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use super::inline::Checked;
use super::mistake::refused;

/// An item of such a list.
pub trait Named {
    /// The items in the error: `found multiple {WHAT} "a"`.
    const WHAT: &'static str;

    /// The name. Any number of items may have none.
    fn name(&self) -> Option<&str>;
}

impl<T: Named> Named for Checked<T> {
    const WHAT: &'static str = T::WHAT;

    fn name(&self) -> Option<&str> {
        self.0.name()
    }
}

/// A list whose items have different names.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Distinct<T>(pub Vec<T>);

impl<'de, T: Deserialize<'de> + Named> Deserialize<'de> for Distinct<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(List(PhantomData)).map(Self)
    }
}

struct List<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de> + Named> Visitor<'de> for List<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<T>, A::Error> {
        let (mut all, mut names) = (Vec::new(), HashSet::new());
        while let Some(item) = list.next_element_seed(Item(&mut names, PhantomData))? {
            all.push(item);
        }
        Ok(all)
    }
}

/// Reads one item. A name that is taken is refused here, where the item's place is still known.
struct Item<'a, T>(&'a mut HashSet<String>, PhantomData<T>);

impl<'de, T: Deserialize<'de> + Named> DeserializeSeed<'de> for Item<'_, T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        let item = T::deserialize(deserializer)?;
        match item.name().filter(|name| !name.is_empty()) {
            Some(name) if !self.0.insert(name.to_owned()) => {
                Err(refused(&format!("found multiple {} {name:?}", T::WHAT)))
            }
            _ => Ok(item),
        }
    }
}
