//! A configuration as it may be shown to everybody who can reach a node: without comments, and with its secrets
//! covered.
//!
//! It is written from what was read and not from the file, so that a text is quoted where a reader would take
//! it for a number, and a secret under a mistyped key is shown to nobody.

use model::Labels;
use serde::Serialize;
use serde_json::{Map, Value};

use super::sections::Sections;

/// The sections as YAML, with the external labels that are in use.
pub(super) fn yaml(sections: &Sections, external_labels: &Labels) -> Result<String, String> {
    let mut config = value(sections)?;
    let Value::Object(config) = &mut config else { return Ok(String::new()) };
    if let Some(Value::Object(global)) = config.get_mut("global") {
        global.shift_remove("external_labels");
    }
    if !external_labels.is_empty() {
        let labels = external_labels.iter().map(|(name, value)| (name.to_owned(), value.into()));
        let global = config.entry("global").or_insert_with(|| Map::new().into());
        global["external_labels"] = Value::Object(labels.collect());
    }
    match config.is_empty() {
        true => Ok(String::new()),
        false => serde_saphyr::to_string(config).map_err(|error| error.to_string()),
    }
}

/// One section as YAML, without the keys that it does not have.
///
/// # Errors
/// When a value has no form in YAML.
pub fn section(section: &impl Serialize) -> Result<String, String> {
    serde_saphyr::to_string(&value(section)?).map_err(|error| error.to_string())
}

/// The keys that a section has, with their values.
pub(super) fn value(section: &impl Serialize) -> Result<Value, String> {
    let mut value = serde_json::to_value(section).map_err(|error| error.to_string())?;
    prune(&mut value);
    Ok(value)
}

/// Takes away the keys that the file does not have.
fn prune(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(prune);
        }
        Value::Array(values) => values.iter_mut().for_each(prune),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
