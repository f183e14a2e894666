//! `json.Marshal`: what other programs read, down to the way that numbers are written.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::histogram::GoFloat;

use super::Problem;
use super::escape::replaced;
use crate::template::clock::RFC_3339;
use crate::template::limits::Sink;
use crate::template::value::{ListKind, Value};

/// Writes a value.
pub(in crate::template) fn to_json(sink: &mut Sink, value: &Value) -> Result<(), Problem> {
    if sink.is_full() {
        return Ok(());
    }
    match value {
        Value::Nil => sink.push_str("null"),
        Value::Bool(value) => _ = write!(sink, "{value}"),
        Value::Int(int) | Value::Duration(int) => _ = write!(sink, "{int}"),
        Value::Named(named) => _ = write!(sink, "{}", named.number),
        Value::Float(value) => float(sink, *value)?,
        Value::Text(text) | Value::Html(text) | Value::Url(text) => quoted(sink, text),
        Value::Time(time) => quoted(sink, &time.format(RFC_3339)),
        Value::Location(_) => sink.push_str("{}"),
        Value::List(list) if list.kind == ListKind::Bytes => {
            quoted(sink, &STANDARD.encode(value.to_bytes().unwrap_or_default()));
        }
        Value::Labels(_) | Value::KeyValues(_) | Value::Map(_) => {
            let entries = value.entries().unwrap_or_default();
            let named = entries.iter().filter_map(|(key, value)| Some((&**key.as_text()?, value)));
            object(sink, named)?;
        }
        Value::Record(record) => {
            let names = record.kind.fields.iter().map(|field| field.json);
            object(sink, names.zip(record.values.iter()))?;
        }
        Value::List(_) | Value::Pairs(_) => {
            sink.push('[');
            for (i, (_, value)) in value.entries().unwrap_or_default().iter().enumerate() {
                sink.push_str(if i > 0 { "," } else { "" });
                to_json(sink, value)?;
            }
            sink.push(']');
        }
    }
    Ok(())
}

fn object<'v>(
    sink: &mut Sink,
    entries: impl Iterator<Item = (&'v str, &'v Value)>,
) -> Result<(), Problem> {
    sink.push('{');
    for (i, (name, value)) in entries.enumerate() {
        sink.push_str(if i > 0 { "," } else { "" });
        quoted(sink, name);
        sink.push(':');
        to_json(sink, value)?;
    }
    sink.push('}');
    Ok(())
}

/// Go escapes what would mean something in HTML, too.
fn quoted(sink: &mut Sink, text: &str) {
    let json = serde_json::Value::from(text).to_string();
    sink.push_str(&replaced(&json, |c| match c {
        '<' => Some("\\u003c"),
        '>' => Some("\\u003e"),
        '&' => Some("\\u0026"),
        '\u{2028}' => Some("\\u2028"),
        '\u{2029}' => Some("\\u2029"),
        _ => None,
    }));
}

/// Only numbers of very many digits have an exponent.
fn float(sink: &mut Sink, value: f64) -> Result<(), Problem> {
    if !value.is_finite() {
        return Err(format!("json: unsupported value: {}", GoFloat(value)).into());
    }
    let size = value.abs();
    if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{value:e}");
        _ = match text.split_once('e') {
            Some((digits, exponent)) if !exponent.starts_with('-') => {
                write!(sink, "{digits}e+{exponent}")
            }
            _ => write!(sink, "{text}"),
        };
    } else {
        _ = write!(sink, "{value}");
    }
    Ok(())
}
