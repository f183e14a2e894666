//! Responses whose body ended early. The part that arrived often contains the result already.

use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::{Map, Value};

use super::HttpAnswer;
use crate::config::receiver::Integration;

/// Collects the members of an object, and keeps them if a later one is invalid.
struct Members<'a>(&'a mut Map<String, Value>);

/// The complete members of a truncated JSON object as a valid object, if `field` is among them.
pub(super) fn object_with(body: &str, field: &str) -> Option<String> {
    let mut members = Map::new();
    drop(serde_json::Deserializer::from_str(body).deserialize_map(Members(&mut members)));
    let has_field = members.keys().any(|key| key.eq_ignore_ascii_case(field));
    has_field.then(|| Value::Object(members).to_string())
}

/// Whether a 2xx without its result is a delivery: the service reports failures with other statuses, and the body begins
/// like one of its responses. Slack's Web API, unlike its webhooks, reports failures with 200.
pub(super) fn is_delivery(integration: &Integration, answer: HttpAnswer<'_>) -> bool {
    let body = answer.body.trim();
    match integration {
        Integration::Slack(_) => !answer.is_json() && "ok".starts_with(body),
        Integration::Telegram(_) | Integration::RocketChat(_) => {
            body.is_empty() || body.starts_with('{')
        }
        _ => false,
    }
}

impl<'de> Visitor<'de> for Members<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((key, value)) = map.next_entry()? {
            self.0.insert(key, value);
        }
        Ok(())
    }
}
