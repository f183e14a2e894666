//! The functions of Alertmanager (`template/template.go`).

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;

use super::escape::unescape_query;
use super::humanize::{humanize_duration, number};
use super::json::to_json;
use super::texts::{to_lower, to_title, to_upper};
use super::{Environment, Function, Parameter, Problem, text, time};
use crate::template::clock::{Time, ZERO_TIME_MS};
use crate::template::limits::Sink;
use crate::template::value::{ListKind, Value};
use crate::zone::TimeZone;

pub(super) const RE_REPLACE_ALL: Function =
    Function::new("reReplaceAll", &[Parameter::Text; 3], re_replace_all);

pub(super) const MATCH: Function = Function::new("match", &[Parameter::Text; 2], |env, args| {
    env.meter.step(text(&args[1]).len())?;
    Ok(Value::Bool(env.search(text(&args[0]))?.is_match(text(&args[1]))))
});

pub(super) const SAFE_HTML: Function = Function::new("safeHtml", &[Parameter::Text], |_, args| {
    Ok(Value::Html(Arc::clone(text(&args[0]))))
});

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("toUpper", &[Parameter::Text], |_, args| Ok(to_upper(text(&args[0])).into())),
    Function::new("toLower", &[Parameter::Text], |_, args| Ok(to_lower(text(&args[0])).into())),
    Function::new("title", &[Parameter::Text], |_, args| Ok(to_title(text(&args[0]), true).into())),
    Function::new("trimSpace", &[Parameter::Text], |_, args| {
        Ok(Value::text(text(&args[0]).trim()))
    }),
    Function::new("join", &[Parameter::Text, Parameter::Texts], |env, args| {
        join(env, &args[1], &args[0])
    }),
    MATCH,
    SAFE_HTML,
    Function::new("safeUrl", &[Parameter::Text], |_, args| {
        Ok(Value::Url(Arc::clone(text(&args[0]))))
    }),
    Function::new("urlUnescape", &[Parameter::Text], |_, args| {
        Ok(unescape_query(text(&args[0]))?.into())
    }),
    RE_REPLACE_ALL,
    Function::new("stringSlice", &[], |_, args| {
        Ok(Value::texts(ListKind::Texts, args.iter().map(|arg| Arc::clone(text(arg)))))
    })
    .with_rest(Parameter::Text),
    Function::new("routeLabels", &[Parameter::Text], |env, args| {
        if env.pending_labels.contains(&&**text(&args[0])) {
            return Err(Problem::Query(Arc::clone(text(&args[0]))));
        }
        let found = env.route_labels.and_then(|labels| labels.get(text(&args[0])));
        Ok(Value::text(found.unwrap_or_default()))
    }),
    Function::new("date", &[Parameter::Text, Parameter::Time], |_, args| {
        Ok(time(&args[1]).format(text(&args[0])).into())
    }),
    Function::new("tz", &[Parameter::Text, Parameter::Time], |env, args| {
        let zone = match &**text(&args[0]) {
            "Local" => env.local_zone.clone(),
            name => TimeZone::named(name).ok_or_else(|| format!("unknown time zone {name}"))?,
        };
        Ok(Value::Time(time(&args[1]).in_zone(&zone)))
    }),
    Function::new("now", &[], |env, _| {
        Ok(Value::Time(Time::from_ms(env.now_ms).in_zone(&env.local_zone)))
    }),
    Function::new("since", &[Parameter::Time], |env, args| {
        Ok(Value::Duration(Time::from_ms(env.now_ms).since(time(&args[0]))))
    }),
    Function::new("humanizeDuration", &[Parameter::Any], |_, args| {
        Ok(humanize_duration(number(&args[0])?).into())
    }),
    Function::new("toDate", &[Parameter::Text; 2], |_, args| {
        let parsed = Time::parse(text(&args[0]), text(&args[1]));
        Ok(Value::Time(parsed.unwrap_or_else(|_| Time::from_ms(ZERO_TIME_MS))))
    }),
    Function::new("mustToDate", &[Parameter::Text; 2], |_, args| {
        Ok(Value::Time(Time::parse(text(&args[0]), text(&args[1]))?))
    }),
    Function::new("toJson", &[Parameter::Any], |env, args| {
        let mut sink = Sink::new(env.limits);
        to_json(&mut sink, &args[0])?;
        Ok(sink.finish()?.into())
    }),
    Function::new("base64encode", &[Parameter::Text], |_, args| {
        Ok(URL_SAFE.encode(text(&args[0]).as_bytes()).into())
    }),
    Function::new("base64decode", &[Parameter::Text], |_, args| {
        // Go passes over line breaks.
        let encoded = text(&args[0]).replace(['\r', '\n'], "");
        let decoded =
            URL_SAFE.decode(encoded).map_err(|error| format!("illegal base64 data: {error}"))?;
        Ok(String::from_utf8_lossy(&decoded).into())
    }),
    Function::new("list", &[], |_, args| Value::list(ListKind::Any, args.to_vec()))
        .with_rest(Parameter::Any),
    Function::new("append", &[Parameter::List], append).with_rest(Parameter::Any),
    Function::new("dict", &[], dict).with_rest(Parameter::Any),
];

fn re_replace_all(environment: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let [pattern, replacement, searched] = [0, 1, 2].map(|at| text(&args[at]));
    environment.meter.step(searched.len())?;
    let bytes_max = environment.limits.bytes;
    let search = environment.search(pattern)?;
    let replaced = search.replace_all(searched, replacement, bytes_max);
    Ok(replaced.ok_or_else(|| format!("text of more than {bytes_max} bytes"))?.into())
}

pub(in crate::template) fn join(
    environment: &Environment<'_>,
    texts: &Value,
    separator: &Value,
) -> Result<Value, Problem> {
    let Value::List(texts) = texts else { return Ok(Value::Nil) };
    let mut sink = Sink::new(environment.limits);
    for (i, item) in texts.items.iter().enumerate() {
        sink.push_str(if i > 0 { text(separator) } else { "" });
        sink.push_str(text(item));
    }
    Ok(sink.finish()?.into())
}

fn append(environment: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let Value::List(list) = &args[0] else { return Ok(Value::Nil) };
    environment.meter.step(list.items.len())?;
    Value::list(ListKind::Any, list.items.iter().chain(&args[1..]).cloned().collect())
}

fn dict(_: &mut Environment<'_>, args: &[Value]) -> Result<Value, Problem> {
    let (pairs, []) = args.as_chunks() else {
        return Err("dict requires an even number of arguments".into());
    };
    let mut entries = BTreeMap::new();
    for [key, value] in pairs {
        let Value::Text(key) = key else { return Err("dict keys must be strings".into()) };
        entries.insert(Arc::clone(key), value.clone());
    }
    Value::map(entries)
}
