//! A short notation for OTLP requests, and its protobuf encoding.
//!
//! Each line is a message: `resource`, `scope`, a metric (its type), `point` or `exemplar`. It belongs to the last message of
//! the level above; a missing resource or scope is implied. `key=value` is an attribute, whose value is JSON or a bare
//! string. `key:value` is a field. Times are in milliseconds, and a point is at 1000 by default.

#![expect(clippy::unwrap_used, reason = "a mistake in the notation fails the test")]

use model::varint::put_uvarint;
use serde_json::Value;

/// A protobuf field. Its content is `bytes`, followed by `children`.
#[derive(Debug, Clone, Default)]
pub struct Field {
    /// Its field number.
    pub number: u64,
    wire_type: u64,
    bytes: Vec<u8>,
    /// The fields of a message.
    pub children: Vec<Self>,
}

/// The protobuf of a request.
pub fn request(text: &str) -> Vec<u8> {
    encode(&parse(text))
}

/// The content of a field.
pub fn encode(field: &Field) -> Vec<u8> {
    let mut out = field.bytes.clone();
    for child in &field.children {
        let content = encode(child);
        put_uvarint(&mut out, child.number << 3 | child.wire_type);
        if child.wire_type == 2 {
            put_uvarint(&mut out, content.len() as u64);
        }
        out.extend(content);
    }
    out
}

/// The fields of a request.
pub fn parse(text: &str) -> Field {
    let (mut root, mut kind) = (Field::default(), 0);
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [first, words @ ..] = words.as_slice() else { continue };
        let (path, new) = match *first {
            "resource" => (vec![], message(1, vec![message(1, attributes(1, words))])),
            "scope" => (vec![1], scope(words)),
            "point" => (vec![1, 2, 2, kind], point(kind, words)),
            "exemplar" => (vec![1, 2, 2, kind, 1], exemplar(kind, words)),
            _ => {
                let metric = metric(first, words);
                kind = metric.children[0].number;
                (vec![1, 2], metric)
            }
        };
        path.into_iter().fold(&mut root, last_child).children.push(new);
    }
    root
}

fn last_child(parent: &mut Field, number: u64) -> &mut Field {
    if parent.children.iter().all(|child| child.number != number) {
        parent.children.push(message(number, vec![]));
    }
    parent.children.iter_mut().rfind(|child| child.number == number).unwrap()
}

fn fields<'a>(words: &[&'a str]) -> Vec<(&'a str, &'a str)> {
    let words = words.iter().copied().filter(|word| !word.contains('='));
    words.map(|word| word.split_once(':').unwrap_or((word, ""))).collect()
}

fn scope(words: &[&str]) -> Field {
    let (mut outer, mut inner) = (vec![], attributes(3, words));
    for (key, value) in fields(words) {
        match key {
            "name" => inner.push(bytes(1, value)),
            "version" => inner.push(bytes(2, value)),
            "url" => outer.push(bytes(3, value)),
            _ => panic!("unknown field {key}"),
        }
    }
    outer.push(message(1, inner));
    message(2, outer)
}

fn metric(kind: &str, words: &[&str]) -> Field {
    let temporality = varint(2, if words.contains(&"delta") { 1 } else { 2 });
    let mut children = vec![match kind {
        "gauge" => message(5, vec![]),
        "sum" => message(7, vec![temporality]),
        "counter" => message(7, vec![temporality, varint(3, 1)]),
        "histogram" => message(9, vec![temporality]),
        "exponential" => message(10, vec![temporality]),
        "summary" => message(11, vec![]),
        "untyped" => message(99, vec![]),
        _ => panic!("unknown message {kind}"),
    }];
    for (key, value) in fields(words) {
        match key {
            "name" => children.push(bytes(1, value)),
            "help" => children.push(bytes(2, value)),
            "unit" => children.push(bytes(3, value)),
            "unspecified" => children[0].children.clear(),
            _ => assert_eq!(key, "delta"),
        }
    }
    message(2, children)
}

fn point(kind: u64, words: &[&str]) -> Field {
    let (attributes_field, flags_field) = match kind {
        9 => (9, 10),
        10 => (1, 10),
        _ => (7, 8),
    };
    let mut children = vec![time(3, "1000")];
    for (key, value) in fields(words) {
        let list = value.split(',');
        match key {
            "start" => children.push(time(2, value)),
            "t" => children[0] = time(3, value),
            "value" => children.push(double(4, value)),
            "int" => children.push(integer(6, value)),
            "count" => children.push(integer(4, value)),
            "sum" => children.push(double(5, value)),
            "counts" => children.push(packed(6, list.map(|it| integer(0, it)))),
            "bounds" => children.push(packed(7, list.map(|it| double(0, it)))),
            "unpacked_counts" => children.extend(list.map(|it| integer(6, it))),
            "quantile" => {
                children.push(message(6, (1..).zip(list).map(|(n, it)| double(n, it)).collect()));
            }
            "scale" => children.push(zigzag(6, value)),
            "zero" => children.push(integer(7, value)),
            "positive" => children.push(buckets(8, value)),
            "negative" => children.push(buckets(9, value)),
            "stale" => children.push(varint(flags_field, 1)),
            _ => panic!("unknown field {key}"),
        }
    }
    children.extend(attributes(attributes_field, words));
    message(1, children)
}

/// `offset/count,count`.
fn buckets(number: u64, text: &str) -> Field {
    let (offset, counts) = text.split_once('/').unwrap();
    let counts = counts.split(',').map(|count| varint(0, count.parse().unwrap()));
    message(number, vec![zigzag(1, offset), packed(2, counts)])
}

fn exemplar(kind: u64, words: &[&str]) -> Field {
    let mut children = attributes(7, words);
    children.extend(fields(words).into_iter().map(|(key, value)| match key {
        "t" => time(2, value),
        "value" => double(3, value),
        "span" => bytes(4, u64::from_str_radix(value, 16).unwrap().to_be_bytes()),
        "trace" => bytes(5, u128::from_str_radix(value, 16).unwrap().to_be_bytes()),
        "int" => integer(6, value),
        _ => panic!("unknown field {key}"),
    }));
    let number = match kind {
        9 => 8,
        10 => 11,
        _ => 5,
    };
    message(number, children)
}

fn attributes(number: u64, words: &[&str]) -> Vec<Field> {
    let pairs = words.iter().filter_map(|word| word.split_once('='));
    let value = |text: &str| serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    pairs.map(|(key, text)| key_value(number, key, &value(text))).collect()
}

fn key_value(number: u64, key: &str, value: &Value) -> Field {
    message(number, vec![bytes(1, key), any_value(2, value)])
}

fn any_value(number: u64, value: &Value) -> Field {
    let content = match value {
        Value::Null => return message(number, vec![]),
        Value::String(text) => match text.split_once(':') {
            Some(("bytes", text)) => bytes(7, text),
            Some(("double", text)) => double(4, text),
            Some(("byte", text)) => bytes(1, [text.parse::<u8>().unwrap()]),
            _ => bytes(1, text),
        },
        Value::Bool(value) => varint(2, u64::from(*value)),
        Value::Number(value) => match value.as_i64() {
            Some(whole) => varint(3, whole.cast_unsigned()),
            None => double(4, &value.to_string()),
        },
        Value::Array(items) => message(5, items.iter().map(|it| any_value(1, it)).collect()),
        Value::Object(map) => message(6, map.iter().map(|(k, v)| key_value(1, k, v)).collect()),
    };
    message(number, vec![content])
}

fn message(number: u64, children: Vec<Field>) -> Field {
    Field { number, wire_type: 2, bytes: vec![], children }
}

fn bytes(number: u64, content: impl AsRef<[u8]>) -> Field {
    Field { bytes: content.as_ref().to_vec(), ..message(number, vec![]) }
}

fn packed(number: u64, items: impl Iterator<Item = Field>) -> Field {
    bytes(number, items.flat_map(|item| item.bytes).collect::<Vec<_>>())
}

fn varint(number: u64, value: u64) -> Field {
    let mut field = Field { number, ..Field::default() };
    put_uvarint(&mut field.bytes, value);
    field
}

fn zigzag(number: u64, text: &str) -> Field {
    let value: i64 = text.parse().unwrap();
    varint(number, ((value << 1) ^ (value >> 63)).cast_unsigned())
}

fn double(number: u64, text: &str) -> Field {
    Field { wire_type: 1, ..bytes(number, text.parse::<f64>().unwrap().to_le_bytes()) }
}

fn integer(number: u64, text: &str) -> Field {
    Field { wire_type: 1, ..bytes(number, text.parse::<i64>().unwrap().to_le_bytes()) }
}

/// The last nanosecond of a millisecond, to show that times are truncated.
fn time(number: u64, ms: &str) -> Field {
    integer(number, &format!("{ms}999999"))
}
