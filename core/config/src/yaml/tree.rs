//! A document as a tree, and all limits on its size.
//!
//! An alias shares the nodes of its anchor, and is charged for their expanded size. So an expansion bomb is rejected before
//! anything is expanded, and code that walks a tree may recurse.

use std::collections::HashMap;
use std::fmt;
use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::YamlError;
use super::merge::MapBuilder;

/// The most scalars, lists and mappings that are written in a document: some hundred thousand target groups.
const NODES_MAX: usize = 10_000_000;

/// The most nodes that aliases may add, and the most entries that `<<` may. Go allows about 1.2 million.
const REPEATED_NODES_MAX: usize = 1_250_000;

/// The most bytes of scalars that aliases may add.
const REPEATED_BYTES_MAX: usize = 64 << 20;

/// The deepest nesting of lists and mappings: 63 levels of routes.
const DEPTH_MAX: usize = 128;

/// What `!!` stands for.
pub(super) const CORE_TAGS: &str = "tag:yaml.org,2002:";

/// A position in a text. Both numbers start at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The line.
    pub line: u32,
    /// The character in it.
    pub column: u32,
}

/// A value with its position.
#[derive(Debug, Clone)]
pub struct YamlNode {
    /// Where it, or the alias for it, starts.
    pub place: Place,
    /// The value.
    pub value: NodeValue,
    /// Whether its spelling decides its type, as for a scalar without quotes.
    pub(super) is_plain: bool,
}

/// Any value.
#[derive(Debug, Clone)]
pub enum NodeValue {
    /// Nothing, `~` or `null`.
    Null,
    /// Any other scalar, as it is spelled.
    Text(Rc<str>),
    /// A list.
    List(Rc<[YamlNode]>),
    /// A mapping in its order, including merged entries. Keys are unique.
    Map(Rc<[YamlEntry]>),
    /// Valid syntax that no setting can have, with the reason. It is an error only for the section that contains it.
    Invalid(&'static str),
}

/// A key with its value.
#[derive(Debug, Clone)]
pub struct YamlEntry {
    /// The key as it is spelled.
    pub key: Rc<str>,
    /// Where the key starts.
    pub place: Place,
    /// The value. A mapping's own overrides merged ones.
    pub node: YamlNode,
    /// If the key has several values through `<<`: all of them, in the order in which go-yaml v2 assigns them.
    pub(super) assigned: Vec<YamlNode>,
}

/// The result of parsing.
#[derive(Debug, Clone)]
pub(super) struct Tree {
    pub(super) root: YamlNode,
    /// Where the text continues after the first document.
    pub(super) ignored: Option<Place>,
    /// The first repeated key. The tree has the last value of each.
    pub(super) duplicate: Option<YamlError>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Collection {
    List,
    Map,
}

/// The size of a node with its aliases expanded.
#[derive(Debug, Clone, Copy, Default)]
struct Extent {
    nodes: usize,
    bytes: usize,
    depth: usize,
}

/// A collection whose end has not been read yet.
struct Open {
    place: Place,
    collection: Collection,
    anchor: Option<String>,
    /// In a mapping, keys and values alternate.
    children: Vec<YamlNode>,
    extent: Extent,
}

/// Receives the nodes of a document in the order of the text.
#[derive(Default)]
pub(super) struct TreeBuilder {
    open: Vec<Open>,
    /// `None` while the anchor's collection is open.
    anchors: HashMap<String, Option<(YamlNode, Extent)>>,
    nodes: usize,
    repeated: Extent,
    merged: usize,
    duplicate: Option<YamlError>,
    root: Option<YamlNode>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

impl YamlNode {
    /// Whether it is omitted, `~` or `null`.
    #[must_use]
    pub const fn is_null(&self) -> bool {
        matches!(self.value, NodeValue::Null)
    }

    /// The entry with a key, if this is a mapping that has one.
    #[must_use]
    pub fn entry(&self, key: &str) -> Option<&YamlEntry> {
        let NodeValue::Map(entries) = &self.value else { return None };
        entries.iter().find(|entry| *entry.key == *key)
    }

    /// The scalar under a key, unless it is empty.
    #[must_use]
    pub fn text_of(&self, key: &str) -> Option<&str> {
        match &self.entry(key)?.node.value {
            NodeValue::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }
}

impl Extent {
    fn include(&mut self, child: Self) {
        self.nodes += child.nodes;
        self.bytes += child.bytes;
        self.depth = self.depth.max(child.depth + 1);
    }
}

impl TreeBuilder {
    pub(super) fn scalar(
        &mut self,
        place: Place,
        text: &str,
        is_plain: bool,
        tag: Option<&str>,
        anchor: Option<String>,
    ) -> Result<(), YamlError> {
        let tag = tag.filter(|tag| (*tag, text) != ("!", "<<"));
        // An unknown tag makes a string.
        let kind = tag.map(|tag| tag.strip_prefix(CORE_TAGS).unwrap_or("str"));
        let is_typed = |kind| matches!(kind, "null" | "bool" | "int" | "float" | "merge");
        let is_plain = kind.map_or(is_plain, is_typed);
        let value = match (kind, text) {
            (Some("binary"), _) => {
                binary(text).map_or_else(NodeValue::Invalid, |text| NodeValue::Text(text.into()))
            }
            (Some("null"), _) => NodeValue::Null,
            (_, "" | "~" | "null" | "Null" | "NULL") if is_plain => NodeValue::Null,
            _ => NodeValue::Text(text.into()),
        };
        let extent = Extent { nodes: 1, bytes: text.len(), depth: 0 };
        self.add(YamlNode { place, value, is_plain }, extent, anchor)
    }

    pub(super) fn alias(&mut self, place: Place, name: &str) -> Result<(), YamlError> {
        // The name is not shown: it may be a password.
        let unknown = || YamlError::at(place, "unknown anchor; quote a value that begins with *");
        let anchored = self.anchors.get(name).ok_or_else(unknown)?.clone();
        let (node, extent) = anchored
            .ok_or_else(|| YamlError::at(place, "an anchor cannot contain its own alias"))?;
        self.repeated.include(extent);
        self.check_depth(place, extent.depth)?;
        self.add(YamlNode { place, ..node }, extent, None)
    }

    pub(super) fn open(
        &mut self,
        place: Place,
        collection: Collection,
        anchor: Option<String>,
    ) -> Result<(), YamlError> {
        self.check_depth(place, 1)?;
        self.anchors.extend(anchor.clone().map(|name| (name, None)));
        let extent = Extent { nodes: 1, bytes: 0, depth: 1 };
        self.open.push(Open { place, collection, anchor, children: Vec::new(), extent });
        Ok(())
    }

    pub(super) fn close(&mut self) -> Result<(), YamlError> {
        let Some(open) = self.open.pop() else { return Ok(()) };
        let value = match open.collection {
            Collection::List => NodeValue::List(open.children.into()),
            Collection::Map => {
                let mut map = MapBuilder::default();
                let (pairs, _) = open.children.as_chunks();
                let added = pairs.iter().try_for_each(|[key, value]| map.add(key, value));
                self.merged += map.merged;
                self.duplicate = self.duplicate.take().or(map.duplicate);
                added.map_or_else(NodeValue::Invalid, |()| NodeValue::Map(map.entries.into()))
            }
        };
        // An anchor of the same name inside the collection is the later one.
        let anchor = open.anchor.filter(|name| matches!(self.anchors.get(name), Some(None)));
        self.add(YamlNode { place: open.place, value, is_plain: false }, open.extent, anchor)
    }

    pub(super) fn finish(self, ignored: Option<Place>) -> Tree {
        let place = Place { line: 1, column: 1 };
        let root = self.root.unwrap_or(YamlNode { place, value: NodeValue::Null, is_plain: true });
        Tree { root, ignored, duplicate: self.duplicate }
    }

    fn check_depth(&self, place: Place, depth: usize) -> Result<(), YamlError> {
        if self.open.len() + depth > DEPTH_MAX {
            let reason = format!("lists and mappings are nested more than {DEPTH_MAX} levels deep");
            return Err(YamlError::at(place, reason));
        }
        Ok(())
    }

    fn add(
        &mut self,
        node: YamlNode,
        extent: Extent,
        anchor: Option<String>,
    ) -> Result<(), YamlError> {
        self.nodes += 1;
        for (count, limit, subject, unit) in [
            (self.nodes, NODES_MAX, "the document has", "values"),
            (self.repeated.nodes, REPEATED_NODES_MAX, "aliases expand to", "values"),
            (self.repeated.bytes, REPEATED_BYTES_MAX, "aliases expand to", "bytes"),
            (self.merged, REPEATED_NODES_MAX, "`<<` merges", "values"),
        ] {
            if count > limit {
                let reason = format!("{subject} more than {limit} {unit}; split the file");
                return Err(YamlError::at(node.place, reason));
            }
        }
        if let Some(name) = anchor {
            self.anchors.insert(name, Some((node.clone(), extent)));
        }
        match self.open.last_mut() {
            Some(parent) => {
                parent.extent.include(extent);
                parent.children.push(node);
            }
            None => self.root = Some(node),
        }
        Ok(())
    }
}

fn binary(text: &str) -> Result<String, &'static str> {
    let bytes = STANDARD.decode(text.split_whitespace().collect::<String>());
    let bytes = bytes.map_err(|_| "!!binary value is not valid base64")?;
    String::from_utf8(bytes).map_err(|_| "!!binary value is not valid UTF-8")
}
