//! Mappings, and the merge key `<<`.
//!
//! In the specification and in go-yaml v3, a mapping's own keys replace merged ones. go-yaml v2 instead assigns all of them to
//! a struct in the order of the text: a `<<` overrides the keys above it, and a mapping is added to the one that its field
//! already has. An entry keeps what is needed for both.

use std::collections::HashMap;
use std::rc::Rc;

use super::{NodeValue, YamlEntry, YamlError, YamlNode};

/// Sections that upstream resets to their defaults whenever they are assigned.
const REPLACED: [&str; 4] = ["global", "http_config", "namespaces", "sigv4"];

#[derive(Default)]
pub(super) struct MapBuilder {
    pub(super) entries: Vec<YamlEntry>,
    /// How many values were copied from other mappings.
    pub(super) merged: usize,
    /// The first repeated key.
    pub(super) duplicate: Option<YamlError>,
    /// The index of each key, and whether the mapping itself has it.
    keys: HashMap<Rc<str>, (usize, bool)>,
}

impl MapBuilder {
    pub(super) fn add(&mut self, key: &YamlNode, value: &YamlNode) -> Result<(), &'static str> {
        let place = key.place;
        let key = match &key.value {
            NodeValue::Text(text) if key.is_plain && &**text == "<<" => {
                return match &value.value {
                    NodeValue::List(maps) => maps.iter().rev().try_for_each(|map| self.merge(map)),
                    _ => self.merge(value),
                };
            }
            NodeValue::Text(text) => Rc::clone(text),
            NodeValue::Null => Rc::default(),
            NodeValue::Invalid(reason) => return Err(reason),
            NodeValue::List(_) | NodeValue::Map(_) => {
                return Err("a key must be a string; quote a value that begins with {{");
            }
        };
        self.assign(YamlEntry { key, place, node: value.clone(), assigned: Vec::new() }, true);
        Ok(())
    }

    fn merge(&mut self, source: &YamlNode) -> Result<(), &'static str> {
        let entries = match &source.value {
            NodeValue::Map(entries) => entries,
            NodeValue::Null => return Ok(()),
            _ => return Err("`<<` needs a mapping or a list of mappings"),
        };
        for entry in entries.iter() {
            self.merged += entry.assigned.len().max(1);
            self.assign(entry.clone(), false);
        }
        Ok(())
    }

    fn assign(&mut self, new: YamlEntry, is_own: bool) {
        let slot = self.keys.entry(Rc::clone(&new.key));
        let (index, was_own) = slot.or_insert((self.entries.len(), is_own));
        let Some(entry) = self.entries.get_mut(*index) else { return self.entries.push(new) };
        if is_own && *was_own && self.duplicate.is_none() {
            let reason = format!("duplicate mapping key `{}` is not allowed here", new.key);
            self.duplicate = Some(YamlError::at(new.place, reason));
        }
        if entry.assigned.is_empty() {
            entry.assigned.push(entry.node.clone());
        }
        if new.assigned.is_empty() {
            entry.assigned.push(new.node.clone());
        }
        entry.assigned.extend(new.assigned);
        if is_own || !*was_own {
            (entry.place, entry.node, *was_own) = (new.place, new.node, is_own);
        }
    }
}

/// What go-yaml v2 leaves in a struct's field, if that is assigned more than once.
pub(super) fn assigned_in_order(entry: &YamlEntry) -> Option<YamlNode> {
    let last = entry.assigned.last()?.clone();
    let maps = entry.assigned.rsplit(|node| !matches!(node.value, NodeValue::Map(_))).next()?;
    if maps.len() < 2 || REPLACED.contains(&&*entry.key) {
        return Some(last);
    }
    let mut joined = MapBuilder::default();
    maps.iter().try_for_each(|map| joined.merge(map)).ok()?;
    Some(YamlNode { value: NodeValue::Map(joined.entries.into()), ..last })
}
