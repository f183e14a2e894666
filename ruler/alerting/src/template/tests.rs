//! Whole templates.

mod differential;
mod execution;
mod limits;
mod notifications;
mod rules;

use super::*;

/// When templates are expanded here: 2015-06-23 13:19:44.128
const NOW_MS: TimestampMs = 1_435_065_584_128;

/// What a text comes to with any data.
fn expanded(functions: FunctionSet, text: &str, data: &Value) -> Result<String, String> {
    let parsed = parse("t", text, functions).map_err(|error| error.to_string())?;
    let definitions = Arc::new(parsed.definitions);
    let template = Template {
        root: parsed.root,
        definitions,
        html: None,
        is_probe: false,
        local_zone: TimeZone::UTC,
    };
    let answers = QueryAnswers::default();
    let environment = Environment::new(Limits::RULE, NOW_MS, &answers);
    match template.run(environment, Vec::new(), data).map_err(|error| error.to_string())? {
        Expansion::Text(text) => Ok(text),
        Expansion::Query(expression) => Err(format!("query: {expression}")),
    }
}

fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
    Value::map(entries.map(|(name, value)| (Arc::from(name), value)).into()).unwrap()
}
