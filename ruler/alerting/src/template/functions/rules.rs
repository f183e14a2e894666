//! The functions of Prometheus (`template/template.go`).

use std::collections::BTreeMap;
use std::sync::Arc;

use model::time::parse_duration_ms;

use super::escape::escape_query;
use super::host::{expression_link, path, strip_domain, strip_port};
use super::humanize::{
    humanize, humanize_1024, humanize_duration, humanize_percentage, number, time_of,
};
use super::texts::{to_lower, to_title, to_upper};
use super::{Environment, Function, Parameter, Problem, text};
use crate::template::clock::Time;
use crate::template::format::short_float;
use crate::template::literal::{float, truncated};
use crate::template::value::{ListKind, Record, SAMPLE, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("query", &[Parameter::Text], query),
    Function::new("first", &[Parameter::Samples], |_, args| {
        let first = samples(&args[0]).first().cloned();
        first.ok_or_else(|| "first() called on vector with no elements".into())
    }),
    Function::new("label", &[Parameter::Text, Parameter::Sample], |_, args| {
        Ok(sample_label(sample(&args[1])?, text(&args[0])))
    }),
    Function::new("value", &[Parameter::Sample], |_, args| {
        Ok(sample(&args[0])?.get("Value").cloned().unwrap_or(Value::Nil))
    }),
    Function::new("strvalue", &[Parameter::Sample], |_, args| {
        Ok(sample_label(sample(&args[0])?, "__value__"))
    }),
    Function::new("sortByLabel", &[Parameter::Text, Parameter::Samples], |_, args| {
        let mut sorted = samples(&args[1]).to_vec();
        sorted.sort_by_cached_key(|item| match item {
            Value::Record(record) => sample_label(record, text(&args[0])).as_text().cloned(),
            _ => None,
        });
        Ok(Value::records(ListKind::Samples, sorted))
    }),
    Function::new("args", &[], |_, args| {
        let named = args.iter().enumerate();
        let entries = named.map(|(i, value)| (Arc::from(format!("arg{i}")), value.clone()));
        Value::map(entries.collect::<BTreeMap<_, _>>())
    })
    .with_rest(Parameter::Any),
    // Prometheus has it in console pages alone; the specification of alert generators wants it to be there.
    Function::new("tmpl", &[Parameter::Text, Parameter::Any], |_, _| Ok(Value::text(""))),
    super::notifications::RE_REPLACE_ALL,
    super::notifications::MATCH,
    super::notifications::SAFE_HTML,
    Function::new(
        "title",
        &[Parameter::Text],
        |_, args| Ok(to_title(text(&args[0]), false).into()),
    ),
    Function::new("toUpper", &[Parameter::Text], |_, args| Ok(to_upper(text(&args[0])).into())),
    Function::new("toLower", &[Parameter::Text], |_, args| Ok(to_lower(text(&args[0])).into())),
    Function::new("graphLink", &[Parameter::Text], |_, args| {
        Ok(expression_link(text(&args[0]), false).into())
    }),
    Function::new("tableLink", &[Parameter::Text], |_, args| {
        Ok(expression_link(text(&args[0]), true).into())
    }),
    Function::new("stripPort", &[Parameter::Text], |_, args| {
        Ok(Value::text(strip_port(text(&args[0]))))
    }),
    Function::new("stripDomain", &[Parameter::Text], |_, args| {
        Ok(strip_domain(text(&args[0])).into())
    }),
    Function::new("humanize", &[Parameter::Any], |_, args| Ok(humanize(number(&args[0])?).into())),
    Function::new("humanize1024", &[Parameter::Any], |_, args| {
        Ok(humanize_1024(number(&args[0])?).into())
    }),
    Function::new("humanizeDuration", &[Parameter::Any], |_, args| {
        Ok(humanize_duration(number(&args[0])?).into())
    }),
    Function::new("humanizePercentage", &[Parameter::Any], |_, args| {
        Ok(humanize_percentage(number(&args[0])?).into())
    }),
    Function::new("humanizeTimestamp", &[Parameter::Any], |_, args| {
        let seconds = number(&args[0])?;
        if !seconds.is_finite() {
            return Ok(short_float(seconds).into());
        }
        Ok(Time::from_ms(time_of(seconds)?).to_string().into())
    }),
    Function::new("toTime", &[Parameter::Any], |_, args| {
        Ok(Value::Time(Time::from_ms(time_of(number(&args[0])?)?)))
    }),
    Function::new("toDuration", &[Parameter::Any], |_, args| {
        Ok(Value::Duration(truncated(number(&args[0])? * 1e9)))
    }),
    Function::new("now", &[], |env, _| Ok(Value::Float(float(env.now_ms) / 1_000.0))),
    Function::new("pathPrefix", &[], |env, _| Ok(Value::text(path(env.external_url)))),
    Function::new("externalURL", &[], |env, _| Ok(Value::text(env.external_url))),
    Function::new("parseDuration", &[Parameter::Text], |_, args| {
        let text = text(&args[0]);
        let (sign, size) = text.strip_prefix('-').map_or((1.0, &**text), |size| (-1.0, size));
        let ms = parse_duration_ms(size).map_err(|error| error.to_string())?;
        Ok(Value::Float(sign * float(ms) / 1_000.0))
    }),
    Function::new("urlQueryEscape", &[Parameter::Text], |_, args| {
        Ok(escape_query(text(&args[0])).into())
    }),
];

/// The result of a query, which the caller knows already, or has to find out.
fn query(environment: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let expression = text(&args[0]);
    environment.count_query(expression)?;
    let Some(answer) = environment.answers.get(expression) else {
        return Err(Problem::Query(Arc::clone(expression)));
    };
    let found = answer.map_err(|error| error.to_owned())?;
    environment.meter.step(found.len())?;
    let found = found.iter().map(|sample| {
        let values = [Value::Labels(sample.labels.clone()), Value::Float(sample.value)];
        Value::record(&SAMPLE, values)
    });
    Ok(Value::records(ListKind::Samples, found.collect::<Vec<_>>()))
}

fn samples(value: &Value) -> &[Value] {
    match value {
        Value::List(list) => &list.items,
        _ => &[],
    }
}

fn sample(value: &Value) -> Result<&Record, Problem> {
    match value {
        Value::Record(record) => Ok(record),
        _ => Err("runtime error: invalid memory address or nil pointer dereference".into()),
    }
}

/// A label of a sample; empty if it is missing.
fn sample_label(sample: &Record, name: &str) -> Value {
    let labels = sample.get("Labels").and_then(|labels| labels.entry(name));
    labels.unwrap_or_else(|| Value::text(""))
}
