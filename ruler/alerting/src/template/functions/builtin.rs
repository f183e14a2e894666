//! The functions that every template of Go has.

use super::compare::{is_equal, is_less};
use super::escape::{escape_html, escape_js, escape_query};
use super::{Body, Environment, Function, Parameter, Problem, text};
use crate::template::format::{print, printf, println};
use crate::template::limits::Sink;
use crate::template::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    logic("and", false),
    logic("or", true),
    Function { body: Body::Call, ..Function::new("call", &[Parameter::Any], nothing) }
        .with_rest(Parameter::Any),
    Function::new("not", &[Parameter::Any], |_, args| Ok(Value::Bool(!args[0].is_true()))),
    Function::new("len", &[Parameter::Any], length),
    Function::new("index", &[Parameter::Any], index).with_rest(Parameter::Any),
    Function::new("slice", &[Parameter::Any], slice).with_rest(Parameter::Any),
    Function::new("print", &[], |env, args| written(env, |sink| print(sink, args)))
        .with_rest(Parameter::Any),
    Function::new("println", &[], |env, args| written(env, |sink| println(sink, args)))
        .with_rest(Parameter::Any),
    Function::new("printf", &[Parameter::Text], |env, args| {
        written(env, |sink| printf(sink, text(&args[0]), &args[1..]))
    })
    .with_rest(Parameter::Any),
    Function::new("html", &[], |env, args| Ok(escape_html(&joined(env, args)?).into()))
        .with_rest(Parameter::Any),
    Function::new("js", &[], |env, args| Ok(escape_js(&joined(env, args)?).into()))
        .with_rest(Parameter::Any),
    Function::new("urlquery", &[], |env, args| Ok(escape_query(&joined(env, args)?).into()))
        .with_rest(Parameter::Any),
    Function::new("eq", &[Parameter::Any], |_, args| {
        if args.len() < 2 {
            return Err("missing argument for comparison".into());
        }
        for other in &args[1..] {
            if is_equal(&args[0], other)? {
                return Ok(Value::Bool(true));
            }
        }
        Ok(Value::Bool(false))
    })
    .with_rest(Parameter::Any),
    comparison("ne", |a, b| Ok(!is_equal(a, b)?)),
    comparison("lt", is_less),
    comparison("le", |a, b| Ok(is_less(a, b)? || is_equal(a, b)?)),
    comparison("gt", |a, b| Ok(!is_less(a, b)? && !is_equal(a, b)?)),
    comparison("ge", |a, b| Ok(!is_less(a, b)?)),
];

/// `and`, which ends at the first false argument, or `or`.
const fn logic(name: &'static str, until: bool) -> Function {
    Function { body: Body::Logic { until }, ..Function::new(name, &[Parameter::Any], nothing) }
        .with_rest(Parameter::Any)
}

const fn comparison(
    name: &'static str,
    holds: fn(&Value, &Value) -> Result<bool, Problem>,
) -> Function {
    Function { body: Body::Comparison(holds), ..Function::new(name, &[Parameter::Any; 2], nothing) }
}

/// The body of what has another one.
fn nothing(_: &mut Environment<'_>, _: &[Value]) -> Result<Value, Problem> {
    Ok(Value::Nil)
}

/// What `write` writes.
pub(super) fn written(
    environment: &Environment<'_>,
    write: impl FnOnce(&mut Sink),
) -> Result<Value, Problem> {
    let mut sink = Sink::new(environment.limits);
    write(&mut sink);
    Ok(sink.finish()?.into())
}

/// The text of some values, as an action would print them.
fn joined(environment: &Environment<'_>, args: &[Value]) -> Result<String, Problem> {
    let mut sink = Sink::new(environment.limits);
    let shown = |value: &Value| match value {
        Value::Nil => Value::text("<no value>"),
        value => value.clone(),
    };
    print(&mut sink, &args.iter().map(shown).collect::<Vec<_>>());
    sink.finish()
}

fn length(_: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    if matches!(args[0], Value::Nil) {
        return Err("len of nil pointer".into());
    }
    let length = args[0].len().ok_or_else(|| format!("len of type {}", args[0].go_type()))?;
    Ok(Value::Int(i64::try_from(length).unwrap_or(i64::MAX)))
}

/// `index x 1 "a"`: `x[1]["a"]`
fn index(_: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let mut item = args[0].clone();
    if matches!(item, Value::Nil) {
        return Err("index of untyped nil".into());
    }
    for key in &args[1..] {
        item = match (&item, key) {
            (Value::Nil, _) => return Err("index of nil pointer".into()),
            (Value::Text(text) | Value::Html(text) | Value::Url(text), _) => {
                let byte = text.as_bytes().get(position(key, text.len())?);
                Value::Int(i64::from(*byte.ok_or("reflect: string index out of range")?))
            }
            (Value::List(list), _) => {
                let found = list.items.get(position(key, list.items.len())?);
                found.cloned().ok_or("reflect: slice index out of range")?
            }
            (Value::Pairs(_), _) => {
                let mut items = item.entries().unwrap_or_default();
                let at = position(key, items.len())?;
                if at >= items.len() {
                    return Err("reflect: slice index out of range".into());
                }
                items.swap_remove(at).1
            }
            (Value::Labels(_) | Value::KeyValues(_) | Value::Map(_), Value::Text(key)) => {
                item.entry(key).unwrap_or(Value::Nil)
            }
            (Value::Labels(_) | Value::KeyValues(_) | Value::Map(_), Value::Nil) => {
                return Err("value is nil; should be of type string".into());
            }
            (Value::Labels(_) | Value::KeyValues(_) | Value::Map(_), _) => {
                let key = key.go_type();
                return Err(format!("value has type {key}; should be string").into());
            }
            _ => return Err(format!("can't index item of type {}", item.go_type()).into()),
        };
    }
    Ok(item)
}

/// `slice x 1 2`: `x[1:2]`
fn slice(_: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let (item, indexes) = (&args[0], &args[1..]);
    let length = match item {
        Value::Nil => return Err("slice of untyped nil".into()),
        Value::Text(_) if indexes.len() == 3 => return Err("cannot 3-index slice a string".into()),
        Value::Text(text) | Value::Html(text) | Value::Url(text) => text.len(),
        Value::Pairs(pairs) => pairs.len(),
        Value::List(list) => list.items.len(),
        _ => return Err(format!("can't slice item of type {}", item.go_type()).into()),
    };
    if indexes.len() > 3 {
        return Err(format!("too many slice indexes: {}", indexes.len()).into());
    }
    let mut range = [0, length, length];
    for (i, index) in indexes.iter().enumerate() {
        range[i] = position(index, length)?;
    }
    for (from, to) in [(range[0], range[1]), (range[1], range[2])] {
        if from > to {
            return Err(format!("invalid slice index: {from} > {to}").into());
        }
    }
    let range = range[0]..range[1];
    // It may end within a character.
    let part = || String::from_utf8_lossy(&text(item).as_bytes()[range.clone()]);
    Ok(match item {
        Value::List(list) => Value::List(list.slice(range)),
        Value::Pairs(pairs) => Value::Pairs(pairs[range].into()),
        Value::Html(_) => Value::Html(part().into()),
        Value::Url(_) => Value::Url(part().into()),
        _ => part().into(),
    })
}

/// A position in a list of so many values; the one behind the last is fine.
fn position(index: &Value, length: usize) -> Result<usize, Problem> {
    let index = match (index.as_int(), index) {
        (Some(index), _) => index,
        (_, Value::Nil) => return Err("cannot index slice/array with nil".into()),
        _ => return Err(format!("cannot index slice/array with type {}", index.go_type()).into()),
    };
    let position = usize::try_from(index).ok().filter(|position| *position <= length);
    position.ok_or_else(|| format!("index out of range: {index}").into())
}
