//! Replaces Grafana's variables so that a query parses, and covers every value that a viewer can choose.

use std::collections::BTreeSet;

use model::time::parse_duration_ms;
use regex::{Captures, Regex};
use serde_json::Value;

use super::UNKNOWN;
use crate::dashboard::{elements, text};

/// Beyond so many combinations, further variables are unknown.
const VARIANTS_MAX: usize = 256;

/// The queries that `query` can become with the variables in `definitions`.
pub(super) fn variants(token: &Regex, query: &str, definitions: &[Value]) -> Vec<String> {
    let (mut variants, mut copied) = (vec![String::new()], 0);
    // What ends the open string or comment, and where it began.
    let (mut open, mut in_brackets) = (None::<(&str, usize)>, false);
    for captures in token.captures_iter(query) {
        let Some(whole) = captures.get(0) else { continue };
        let Some(name) = variable_name(&captures) else {
            match (open, whole.as_str()) {
                (Some((end, _)), symbol) if symbol == end => open = None,
                (None, quote @ ("\"" | "'" | "`")) => open = Some((quote, whole.start())),
                (None, "#") => open = Some(("\n", whole.start())),
                (None, bracket @ ("[" | "]")) => in_brackets = bracket == "[",
                _ => {}
            }
            continue;
        };
        let before = query[..whole.start()].trim_end_matches([' ', '\n', '-']);
        let mut values = match open {
            // A comment, or a capture group of `label_replace`.
            Some((end, _)) if end == "\n" || name.starts_with(|c: char| c.is_ascii_digit()) => {
                continue;
            }
            Some((_, start))
                if query[..start].trim_end_matches([' ', '=', '~']).ends_with("__name__") =>
            {
                choices(token, name, definitions)
            }
            Some(_) => BTreeSet::new(),
            // A number is also a valid duration, with or without a unit after it.
            None if in_brackets
                || name.starts_with("__")
                || before.ends_with(" offset")
                || before.ends_with('@') =>
            {
                BTreeSet::from(["1".to_owned()])
            }
            None => choices(token, name, definitions),
        };
        if values.is_empty() || values.len() * variants.len() > VARIANTS_MAX {
            values = BTreeSet::from([UNKNOWN.to_owned()]);
        }
        let literal = &query[copied..whole.start()];
        for start in std::mem::take(&mut variants) {
            variants.extend(values.iter().map(|value| format!("{start}{literal}{value}")));
        }
        copied = whole.end();
    }
    variants.into_iter().map(|start| start + &query[copied..]).collect()
}

fn variable_name<'a>(captures: &Captures<'a>) -> Option<&'a str> {
    (1..=3).find_map(|group| captures.get(group)).map(|name| name.as_str())
}

/// The values that a variable offers. In schema v2, several rows can define the same name.
fn choices(token: &Regex, name: &str, definitions: &[Value]) -> BTreeSet<String> {
    let named = definitions.iter().filter(|it| it["name"] == name);
    named.flat_map(|definition| choices_of(token, definition)).collect()
}

/// The values of one definition, with [`UNKNOWN`] if there can be others.
fn choices_of(token: &Regex, definition: &Value) -> BTreeSet<String> {
    let (saved, query) = (&definition["current"]["value"], text(&definition["query"]));
    let options = elements(&definition["options"]).iter().map(|it| &it["value"]);
    let values = options.chain(elements(saved)).chain([saved, &definition["allValue"]]);
    let mut values: Vec<&str> = values.map(text).collect();
    let kind = text(&definition["type"]);
    match kind {
        "custom" | "interval" => values.extend(
            query.split(',').map(|it| it.split_once(" : ").map_or(it, |pair| pair.1).trim()),
        ),
        "constant" | "textbox" => values.push(query),
        _ => {}
    }
    values.retain(|it| !it.is_empty() && !it.starts_with("$__"));
    let is_number = |it: &&str| it.parse::<f64>().is_ok() || parse_duration_ms(it).is_ok();
    if !matches!(kind, "custom" | "interval" | "constant") && !values.iter().all(is_number) {
        values.push(UNKNOWN);
    }
    let nested = |captures: &Captures<'_>| {
        variable_name(captures).map_or(&captures[0], |_| UNKNOWN).to_owned()
    };
    values.into_iter().map(|value| token.replace_all(value, nested).into_owned()).collect()
}
