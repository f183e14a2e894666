//! `eq`, `lt` and the like. Values of different types cannot be compared, not even `1` and `1.0`.

use super::Problem;
use crate::template::value::{PAIR, Value};

/// What a value is for a comparison.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Basic<'v> {
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'v str),
    Other,
}

impl<'v> Basic<'v> {
    fn of(value: &'v Value) -> Self {
        match value {
            Value::Bool(value) => Self::Bool(*value),
            Value::Int(int) | Value::Duration(int) => Self::Int(*int),
            Value::Named(named) => Self::Int(i64::from(named.number)),
            Value::Float(float) => Self::Float(*float),
            _ => value.as_text().map_or(Self::Other, |text| Self::Text(text)),
        }
    }
}

pub(super) fn is_equal(a: &Value, b: &Value) -> Result<bool, Problem> {
    match (Basic::of(a), Basic::of(b)) {
        (Basic::Other, _) | (_, Basic::Other) => others_are_equal(a, b),
        (left, right) if same_kind(left, right) => Ok(left == right),
        _ => Err(incompatible(a, b)),
    }
}

pub(super) fn is_less(a: &Value, b: &Value) -> Result<bool, Problem> {
    match (Basic::of(a), Basic::of(b)) {
        (Basic::Other, _) | (_, Basic::Other) => Err("invalid type for comparison".into()),
        (Basic::Int(a), Basic::Int(b)) => Ok(a < b),
        (Basic::Float(a), Basic::Float(b)) => Ok(a < b),
        (Basic::Text(a), Basic::Text(b)) => Ok(a < b),
        (Basic::Bool(_), Basic::Bool(_)) => Err("invalid type for comparison".into()),
        _ => Err(incompatible(a, b)),
    }
}

/// Times can be compared, and whatever may be missing with `nil`.
fn others_are_equal(a: &Value, b: &Value) -> Result<bool, Problem> {
    match (a, b) {
        (Value::Nil, Value::Nil) => Ok(true),
        (Value::Nil, _) | (_, Value::Nil) => Ok(false),
        (Value::Time(a), Value::Time(b)) => Ok(a == b),
        (Value::Location(a), Value::Location(b)) => Ok(a == b),
        (Value::Record(a), Value::Record(b)) if [a.kind.name, b.kind.name] == [PAIR.name; 2] => {
            Ok(a.values.iter().map(Value::as_text).eq(b.values.iter().map(Value::as_text)))
        }
        _ if a.go_type() == b.go_type() => {
            Err(format!("non-comparable type {}", a.go_type()).into())
        }
        _ => Err(incompatible(a, b)),
    }
}

fn same_kind(a: Basic<'_>, b: Basic<'_>) -> bool {
    std::mem::discriminant(&a) == std::mem::discriminant(&b)
}

fn incompatible(a: &Value, b: &Value) -> Problem {
    let types = format!("{} and {}", a.go_type(), b.go_type());
    format!("incompatible types for comparison: {types}").into()
}
