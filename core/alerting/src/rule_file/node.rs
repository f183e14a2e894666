//! A YAML document as a tree whose nodes know their places.
//!
//! serde ends at the first value that does not fit its type. A tree takes any value, so that whoever reads it can go on
//! after a mistake. Anchors are resolved and merged keys are in their place when the tree is complete.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{
    Error, Location, MessageFormatter, NonFiniteFloatPolicy, Options, Spanned,
    UserMessageFormatter, budget, options,
};

use super::Place;

/// The most texts, lists and mappings of a file, also through anchors. A rule has about a dozen.
const NODES_MAX: usize = 1_000_000;

/// The first YAML document of a text.
#[derive(Debug)]
pub(crate) struct Document {
    /// `None` if it is empty.
    pub(crate) root: Option<Node>,
    /// Where the next one begins.
    pub(crate) next: Option<Place>,
}

/// A value with its place.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) place: Place,
    pub(crate) value: NodeValue,
}

/// Any value.
#[derive(Debug)]
pub(crate) enum NodeValue {
    /// Nothing, or `null`.
    Null,
    /// A text, a number or anything else that is neither of the others, as it is spelled.
    Text(String),
    /// A list.
    List(Vec<Node>),
    /// A mapping, in its order.
    Map(Vec<Entry>),
}

/// A key with its value.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) key: String,
    /// Of the key.
    pub(crate) place: Place,
    pub(crate) node: Node,
}

/// A value as the parser gives it.
enum Parsed {
    Null,
    Text(String),
    /// The parser has made a number or a truth value of it, whose spelling is in the text.
    Plain,
    List(Vec<Spanned<Self>>),
    Map(Vec<(Spanned<String>, Spanned<Self>)>),
}

impl Document {
    /// Fails with the place and the reason if the text is not YAML.
    pub(crate) fn read(text: &str) -> Result<Self, (Option<Place>, String)> {
        let mut parsed = None;
        let read = serde_saphyr::with_deserializer_from_str_with_options(text, limits(), |yaml| {
            parsed = Option::<Spanned<Parsed>>::deserialize(yaml)?;
            Ok(())
        });
        let next = match read {
            Ok(()) => None,
            Err(Error::MultipleDocuments { location, .. }) => Some(Place::from(location)),
            Err(error) => {
                let reason = UserMessageFormatter.format_message(&error).into_owned();
                return Err((error.location().map(Place::from), reason));
            }
        };
        Ok(Self { root: parsed.map(|parsed| Node::new(parsed, text)), next })
    }
}

fn limits() -> Options {
    options! {
        budget: budget! { max_nodes: NODES_MAX, max_events: 2 * NODES_MAX },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        with_snippet: false,
    }
}

impl Node {
    fn new(parsed: Spanned<Parsed>, text: &str) -> Self {
        let value = match parsed.value {
            Parsed::Null => NodeValue::Null,
            Parsed::Text(value) => NodeValue::Text(value),
            Parsed::Plain => NodeValue::Text(spelled(parsed.defined, text).to_owned()),
            Parsed::List(nodes) => {
                NodeValue::List(nodes.into_iter().map(|node| Self::new(node, text)).collect())
            }
            Parsed::Map(entries) => {
                let entry = |(key, node): (Spanned<String>, Spanned<Parsed>)| Entry {
                    place: Place::from(key.referenced),
                    key: key.value,
                    node: Self::new(node, text),
                };
                NodeValue::Map(entries.into_iter().map(entry).collect())
            }
        };
        Self { place: Place::from(parsed.referenced), value }
    }

    /// The text under a key, if this is a mapping that has one.
    pub(crate) fn text_of(&self, key: &str) -> Option<&str> {
        let NodeValue::Map(entries) = &self.value else { return None };
        let entry = entries.iter().find(|entry| entry.key == key)?;
        match &entry.node.value {
            NodeValue::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }
}

/// What stands at a location.
fn spelled(location: Location, text: &str) -> &str {
    let span = location.span();
    let [start, length] = [span.byte_offset(), span.byte_len()]
        .map(|bytes| bytes.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or_default());
    text.get(start..start.saturating_add(length)).unwrap_or_default().trim()
}

impl From<Location> for Place {
    fn from(location: Location) -> Self {
        Self { line: location.line(), column: location.column() }
    }
}

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

/// Takes whatever there is.
struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Parsed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Parsed, E> {
        Ok(Parsed::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<Parsed, E> {
        Ok(Parsed::Text(text.to_owned()))
    }

    fn visit_bool<E>(self, _: bool) -> Result<Parsed, E> {
        Ok(Parsed::Plain)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Parsed, E> {
        Ok(Parsed::Plain)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Parsed, E> {
        Ok(Parsed::Plain)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Parsed, E> {
        Ok(Parsed::Plain)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Parsed, A::Error> {
        let mut nodes = vec![];
        while let Some(node) = list.next_element()? {
            nodes.push(node);
        }
        Ok(Parsed::List(nodes))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Parsed, A::Error> {
        let mut entries = vec![];
        while let Some(entry) = map.next_entry()? {
            entries.push(entry);
        }
        Ok(Parsed::Map(entries))
    }
}
