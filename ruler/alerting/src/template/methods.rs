//! What can be asked of a value behind a dot, such as `.Alerts.Firing`, `.Labels.SortedPairs` and `.StartsAt.Unix`. The
//! value itself is the first argument.

mod time;

use std::sync::Arc;

use super::clock::duration_text;
use super::format::in_order;
use super::functions::{Environment, Function, Parameter, Problem, join};
use super::literal::float;
use super::value::{ListKind, Pairs, Value};

const MS_NS: i64 = 1_000_000;
const SECOND_NS: i64 = 1_000 * MS_NS;

/// The method of a value.
pub(super) fn find(receiver: &Value, name: &str) -> Option<&'static Function> {
    let methods = match receiver {
        Value::Time(..) => time::TIME,
        Value::Duration(_) => DURATION,
        Value::Named(_) | Value::Location(_) => NAMED,
        Value::KeyValues(_) => KEY_VALUES,
        Value::Pairs(_) => PAIRS,
        Value::List(list) if list.kind == ListKind::Alerts => ALERTS,
        Value::List(list) if list.kind == ListKind::Strings => STRINGS,
        _ => return None,
    };
    methods.iter().find(|method| method.name == name)
}

static ALERTS: &[Function] = &[
    Function::new("Firing", &[], |_, args| Ok(with_status(&args[0], "firing"))),
    Function::new("Resolved", &[], |_, args| Ok(with_status(&args[0], "resolved"))),
];

static KEY_VALUES: &[Function] = &[
    Function::new("SortedPairs", &[], |_, args| Ok(Value::Pairs(in_order(pairs(&args[0]))))),
    Function::new("Names", &[], |_, args| Ok(names(&in_order(pairs(&args[0]))))),
    Function::new("Values", &[], |_, args| Ok(values(&in_order(pairs(&args[0]))))),
    Function::new("Remove", &[Parameter::Texts], remove),
    Function::new("String", &[], string),
];

static PAIRS: &[Function] = &[
    Function::new("Names", &[], |_, args| Ok(names(pairs(&args[0])))),
    Function::new("Values", &[], |_, args| Ok(values(pairs(&args[0])))),
    Function::new("String", &[], string),
];

static STRINGS: &[Function] =
    &[Function::new("Join", &[Parameter::Text], |env, args| join(env, &args[0], &args[1]))];

static NAMED: &[Function] = &[Function::new("String", &[], string)];

static DURATION: &[Function] = &[
    Function::new("Hours", &[], |_, args| Ok(in_units(&args[0], 3_600 * SECOND_NS))),
    Function::new("Minutes", &[], |_, args| Ok(in_units(&args[0], 60 * SECOND_NS))),
    Function::new("Seconds", &[], |_, args| Ok(in_units(&args[0], SECOND_NS))),
    Function::new("Milliseconds", &[], |_, args| Ok(Value::Int(ns(&args[0]) / MS_NS))),
    Function::new("Microseconds", &[], |_, args| Ok(Value::Int(ns(&args[0]) / 1_000))),
    Function::new("Nanoseconds", &[], |_, args| Ok(Value::Int(ns(&args[0])))),
    Function::new("Abs", &[], |_, args| Ok(Value::Duration(ns(&args[0]).saturating_abs()))),
    Function::new("Truncate", &[Parameter::Duration], |_, args| {
        let (duration, unit) = (ns(&args[0]), ns(&args[1]));
        Ok(Value::Duration(if unit > 0 { duration - duration % unit } else { duration }))
    }),
    Function::new("Round", &[Parameter::Duration], |_, args| {
        let (duration, unit) = (ns(&args[0]), ns(&args[1]));
        if unit <= 0 {
            return Ok(Value::Duration(duration));
        }
        // Halves go away from zero.
        let rest = duration % unit;
        let up = if rest.abs() >= unit - rest.abs() { unit * rest.signum() } else { 0 };
        Ok(Value::Duration((duration - rest).saturating_add(up)))
    }),
    Function::new("String", &[], string),
];

/// What a value prints as.
fn string(_: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    Ok(match &args[0] {
        Value::Time(time) => time.to_string().into(),
        Value::Location(zone) => Value::text(zone.name()),
        Value::Duration(ns) => duration_text(*ns).into(),
        Value::Named(named) => Value::text(named.name),
        other => {
            let pairs = match other {
                Value::KeyValues(pairs) => in_order(pairs),
                _ => Arc::clone(pairs(other)),
            };
            let texts: Vec<String> =
                pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
            texts.join(", ").into()
        }
    })
}

/// The labels without those that a list names.
fn remove(_: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let Value::List(names) = &args[1] else { return Ok(args[0].clone()) };
    let is_named = |name: &str| {
        names.items.iter().filter_map(Value::as_text).any(|removed| **removed == *name)
    };
    let left = pairs(&args[0]).iter().filter(|(name, _)| !is_named(name));
    Ok(Value::KeyValues(left.cloned().collect()))
}

/// Those alerts of a list that have this status.
fn with_status(alerts: &Value, status: &str) -> Value {
    let Value::List(alerts) = alerts else { return Value::Nil };
    let has_status = |alert: &&Value| match alert {
        Value::Record(record) => {
            record.get("Status").and_then(Value::as_text).is_some_and(|text| **text == *status)
        }
        _ => false,
    };
    let alerts: Arc<[Value]> = alerts.items.iter().filter(has_status).cloned().collect();
    Value::records(ListKind::SomeAlerts, alerts)
}

fn names(pairs: &Pairs) -> Value {
    Value::texts(ListKind::Strings, pairs.iter().map(|(name, _)| Arc::clone(name)))
}

fn values(pairs: &Pairs) -> Value {
    Value::texts(ListKind::Strings, pairs.iter().map(|(_, value)| Arc::clone(value)))
}

fn in_units(duration: &Value, unit_ns: i64) -> Value {
    let duration = ns(duration);
    Value::Float(float(duration / unit_ns) + float(duration % unit_ns) / float(unit_ns))
}

fn pairs(value: &Value) -> &Pairs {
    match value {
        Value::KeyValues(pairs) | Value::Pairs(pairs) => Some(pairs),
        _ => None,
    }
    .expect("only pairs have these methods")
}

fn ns(value: &Value) -> i64 {
    match value {
        Value::Duration(ns) => Some(*ns),
        _ => None,
    }
    .expect("only durations have these methods, and are such arguments")
}
