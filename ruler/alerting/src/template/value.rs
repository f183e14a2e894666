//! What templates compute with: the types of Go that occur in the templates of Prometheus and Alertmanager.
//!
//! Copies share what they hold, so that passing a list of a thousand alerts around costs nothing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use model::Labels;

use super::clock::Time;
use super::format::print;
use super::functions::Problem;
use super::limits::{DEPTH_MAX, Limits, Sink};
use crate::zone::TimeZone;

/// A value.
#[derive(Debug, Clone)]
pub(super) enum Value {
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Arc<str>),
    /// A text that is HTML already.
    Html(Arc<str>),
    /// A text that is a URL already.
    Url(Arc<str>),
    /// The labels that a rule sees. Those that are missing are empty.
    Labels(Labels),
    /// The labels or annotations that a notification sees, sorted by name.
    KeyValues(Pairs),
    /// The same as a list.
    Pairs(Pairs),
    List(List),
    Map(Map),
    Record(Record),
    Time(Time),
    Location(TimeZone),
    /// In nanoseconds.
    Duration(i64),
    Named(Named),
}

/// Names with their values.
pub(super) type Pairs = Arc<[(Arc<str>, Arc<str>)]>;

/// Values in order.
#[derive(Debug, Clone)]
pub(super) struct List {
    pub(super) kind: ListKind,
    pub(super) items: Arc<[Value]>,
    depth: usize,
}

/// What Go calls a list, and thereby what can be done with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListKind {
    Any,
    Texts,
    /// The names or values of labels: texts with a method `Join`.
    Strings,
    Bytes,
    /// Of a notification.
    Alerts,
    /// Those that fire, or those that have ended.
    SomeAlerts,
    /// The result of a query.
    Samples,
}

/// Values by name.
#[derive(Debug, Clone)]
pub(super) struct Map {
    pub(super) entries: Arc<BTreeMap<Arc<str>, Value>>,
    depth: usize,
}

/// A struct of Go.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) kind: &'static RecordKind,
    /// One for each of its fields.
    pub(super) values: Arc<[Value]>,
}

/// The type of a struct.
#[derive(Debug)]
pub(super) struct RecordKind {
    /// What error texts call it.
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field],
}

/// A field of a struct.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: &'static str,
    /// What it is called in JSON.
    pub(super) json: &'static str,
}

/// A month or a weekday: a number that prints as a name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Named {
    pub(super) number: u32,
    pub(super) name: &'static str,
    pub(super) go_type: &'static str,
}

/// `template.sample`
pub(super) static SAMPLE: RecordKind =
    RecordKind { name: "*template.sample", fields: &[Field::new("Labels"), Field::new("Value")] };

/// `template.Pair`
pub(super) static PAIR: RecordKind =
    RecordKind { name: "template.Pair", fields: &[Field::new("Name"), Field::new("Value")] };

/// How deep the records of a notification are: it has alerts, and these have labels.
const RECORD_DEPTH: usize = 3;

impl Field {
    /// A field that JSON calls as Go does.
    pub(super) const fn new(name: &'static str) -> Self {
        Self { name, json: name }
    }
}

impl Value {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(text.into())
    }

    /// A list whose values are not lists of lists of ….
    ///
    /// # Errors
    /// When they are: whatever walks through them would need too much of the stack.
    pub(super) fn list(kind: ListKind, items: Vec<Self>) -> Result<Self, Problem> {
        let depth = depth_around(&items)?;
        Ok(Self::List(List { kind, items: items.into(), depth }))
    }

    /// A map; the same holds for its values.
    pub(super) fn map(entries: BTreeMap<Arc<str>, Self>) -> Result<Self, Problem> {
        let depth = depth_around(entries.values())?;
        Ok(Self::Map(Map { entries: Arc::new(entries), depth }))
    }

    pub(super) fn texts(kind: ListKind, texts: impl Iterator<Item = Arc<str>>) -> Self {
        let items = texts.map(Self::Text).collect();
        Self::List(List { kind, items, depth: 1 })
    }

    pub(super) fn bytes(bytes: &[u8]) -> Self {
        let items = bytes.iter().map(|byte| Self::Int((*byte).into())).collect();
        Self::List(List { kind: ListKind::Bytes, items, depth: 1 })
    }

    /// A list of records, or of what is as deep.
    pub(super) fn records(kind: ListKind, items: impl Into<Arc<[Self]>>) -> Self {
        Self::List(List { kind, items: items.into(), depth: RECORD_DEPTH })
    }

    pub(super) fn record(kind: &'static RecordKind, values: impl Into<Arc<[Self]>>) -> Self {
        Self::Record(Record { kind, values: values.into() })
    }

    fn depth(&self) -> usize {
        match self {
            Self::List(list) => list.depth,
            Self::Map(map) => map.depth,
            Self::Record(_) => RECORD_DEPTH,
            _ => 1,
        }
    }

    /// What Go calls its type.
    pub(super) fn go_type(&self) -> &'static str {
        match self {
            Self::Nil => "<nil>",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::Html(_) => "template.HTML",
            Self::Url(_) => "template.URL",
            Self::Labels(_) => "map[string]string",
            Self::KeyValues(_) => "template.KV",
            Self::Pairs(_) => "template.Pairs",
            Self::List(list) => list.kind.go_type(),
            Self::Map(_) => "map[string]interface {}",
            Self::Record(record) => record.kind.name,
            Self::Time(..) => "time.Time",
            Self::Location(_) => "*time.Location",
            Self::Duration(_) => "time.Duration",
            Self::Named(named) => named.go_type,
        }
    }

    /// Whether `if` takes it for true: it is neither empty nor zero.
    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Nil => false,
            Self::Bool(value) => *value,
            Self::Int(value) | Self::Duration(value) => *value != 0,
            Self::Float(value) => *value != 0.0,
            Self::Record(_) | Self::Time(..) | Self::Location(_) => true,
            Self::Named(named) => named.number != 0,
            _ => self.len().is_some_and(|len| len > 0),
        }
    }

    /// How many values or bytes it has; `None` of what has no length.
    pub(super) fn len(&self) -> Option<usize> {
        match self {
            Self::Text(text) | Self::Html(text) | Self::Url(text) => Some(text.len()),
            Self::Labels(labels) => Some(labels.len()),
            Self::KeyValues(pairs) | Self::Pairs(pairs) => Some(pairs.len()),
            Self::List(list) => Some(list.items.len()),
            Self::Map(map) => Some(map.entries.len()),
            _ => None,
        }
    }

    /// How it prints.
    pub(super) fn to_text(&self, limits: Limits) -> String {
        let mut sink = Sink::new(limits);
        print(&mut sink, std::slice::from_ref(self));
        sink.finish().unwrap_or_default()
    }

    /// The text of a text, whatever it is known to be.
    pub(super) fn as_text(&self) -> Option<&Arc<str>> {
        match self {
            Self::Text(text) | Self::Html(text) | Self::Url(text) => Some(text),
            _ => None,
        }
    }

    /// The number of a value of any integer type.
    pub(super) fn as_int(&self) -> Option<i64> {
        match self {
            Self::Int(int) | Self::Duration(int) => Some(*int),
            Self::Named(named) => Some(named.number.into()),
            _ => None,
        }
    }

    /// The content of a list of bytes.
    pub(super) fn to_bytes(&self) -> Option<Vec<u8>> {
        let Self::List(List { kind: ListKind::Bytes, items, .. }) = self else { return None };
        items.iter().map(|item| item.as_int()?.try_into().ok()).collect()
    }

    /// Looks up a key of a map, as Go does with `missingkey=zero`; `None` if it is no map.
    pub(super) fn entry(&self, key: &str) -> Option<Self> {
        match self {
            Self::Labels(labels) => Some(Self::text(labels.get(key).unwrap_or_default())),
            Self::KeyValues(pairs) => {
                let found = pairs.binary_search_by(|(name, _)| (**name).cmp(key)).ok();
                Some(
                    found.map_or_else(|| Self::text(""), |at| Self::Text(Arc::clone(&pairs[at].1))),
                )
            }
            Self::Map(map) => Some(map.entries.get(key).cloned().unwrap_or(Self::Nil)),
            _ => None,
        }
    }

    /// Its values in order, each with its key or number; `None` if it has none to go through.
    pub(super) fn entries(&self) -> Option<Vec<(Self, Self)>> {
        let pair = |(name, value): &(Arc<str>, Arc<str>)| {
            (Self::Text(Arc::clone(name)), Self::Text(Arc::clone(value)))
        };
        let numbered = |values: &mut dyn Iterator<Item = Self>| {
            (0..).map(Self::Int).zip(values).collect::<Vec<_>>()
        };
        Some(match self {
            Self::Nil => Vec::new(),
            Self::Labels(labels) => {
                labels.iter().map(|(name, value)| (Self::text(name), Self::text(value))).collect()
            }
            Self::KeyValues(pairs) => pairs.iter().map(pair).collect(),
            Self::Pairs(pairs) => numbered(&mut pairs.iter().map(|(name, value)| {
                let values = [name, value].map(|text| Self::Text(Arc::clone(text)));
                Self::record(&PAIR, values)
            })),
            Self::List(list) => numbered(&mut list.items.iter().cloned()),
            Self::Map(map) => {
                let entries = map.entries.iter();
                entries.map(|(key, value)| (Self::Text(Arc::clone(key)), value.clone())).collect()
            }
            _ => return None,
        })
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<Cow<'_, str>> for Value {
    fn from(text: Cow<'_, str>) -> Self {
        Self::Text(text.into())
    }
}

impl ListKind {
    pub(super) const fn go_type(self) -> &'static str {
        match self {
            Self::Any => "[]interface {}",
            Self::Texts => "[]string",
            Self::Strings => "template.Strings",
            Self::Bytes => "[]uint8",
            Self::Alerts => "template.Alerts",
            Self::SomeAlerts => "[]template.Alert",
            Self::Samples => "template.queryResult",
        }
    }
}

impl List {
    /// A part of it.
    pub(super) fn slice(&self, range: Range<usize>) -> Self {
        Self { items: self.items[range].into(), ..*self }
    }
}

impl Record {
    pub(super) fn get(&self, field: &str) -> Option<&Value> {
        let at = self.kind.fields.iter().position(|known| known.name == field)?;
        self.values.get(at)
    }
}

/// The depth of a list or map of these values.
fn depth_around<'v>(values: impl IntoIterator<Item = &'v Value>) -> Result<usize, Problem> {
    let depth = 1 + values.into_iter().map(Value::depth).max().unwrap_or(0);
    if depth > DEPTH_MAX {
        return Err(format!("more than {DEPTH_MAX} levels of nested lists").into());
    }
    Ok(depth)
}
