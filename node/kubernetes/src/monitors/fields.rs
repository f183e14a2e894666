//! Reads the fields of an object one by one, so that every error has a path and no field is ignored silently.
//!
//! As in the API server, `null` means absent. No error quotes a value of the wrong type, which may be a password.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::object::Invalid;

/// Settings in the format of `prometheus.yml`.
pub(super) type Section = Map<String, Value>;

/// The fields of a mapping that have not been read yet.
pub(super) struct Fields {
    path: String,
    unread: Map<String, Value>,
}

impl Fields {
    /// Passes a mapping to `read`, and rejects any field that it leaves.
    pub(super) fn read<T>(
        path: String,
        value: Value,
        read: impl FnOnce(&mut Self) -> Result<T, Invalid>,
    ) -> Result<T, Invalid> {
        let Value::Object(mut unread) = value else {
            return Err(Invalid::Field { path, reason: "expected a mapping".to_owned() });
        };
        unread.retain(|_, value| !value.is_null());
        let mut fields = Self { path, unread };
        let result = read(&mut fields)?;
        match fields.unread.keys().next() {
            Some(key) => Err(fields.invalid(key, "unknown field; correct or remove it")),
            None => Ok(result),
        }
    }

    pub(super) fn path(&self, key: &str) -> String {
        format!("{}.{key}", self.path)
    }

    pub(super) fn invalid(&self, key: &str, reason: impl Into<String>) -> Invalid {
        Invalid::Field { path: self.path(key), reason: reason.into() }
    }

    pub(super) fn missing(&self, key: &str) -> Invalid {
        self.invalid(key, "this field is required")
    }

    /// A field that has not been read yet, or `null`.
    pub(super) fn peek(&self, key: &str) -> &Value {
        self.unread.get(key).unwrap_or(&Value::Null)
    }

    pub(super) fn get<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, Invalid> {
        let value = self.unread.remove(key).map(serde_json::from_value::<T>).transpose();
        value.map_err(|error| {
            let error = error.to_string();
            // serde has the expected type only in its message.
            let expected = match error.rsplit_once(", expected ") {
                Some((_, "u64")) => "a non-negative integer",
                Some((_, expected)) => expected,
                None => "another type",
            };
            self.invalid(key, format!("expected {expected}"))
        })
    }

    /// A string. As in the operator, an empty one means absent.
    pub(super) fn text(&mut self, key: &str) -> Result<Option<String>, Invalid> {
        Ok(self.get::<String>(key)?.filter(|text| !text.is_empty()))
    }

    pub(super) fn required_text(&mut self, key: &str) -> Result<String, Invalid> {
        self.text(key)?.ok_or_else(|| self.missing(key))
    }

    pub(super) fn texts(&mut self, key: &str) -> Result<Vec<String>, Invalid> {
        Ok(self.get(key)?.unwrap_or_default())
    }

    pub(super) fn mapping<T>(
        &mut self,
        key: &str,
        read: impl FnOnce(&mut Self) -> Result<T, Invalid>,
    ) -> Result<Option<T>, Invalid> {
        let path = self.path(key);
        self.unread.remove(key).map(|value| Self::read(path, value, read)).transpose()
    }

    /// A list of mappings.
    pub(super) fn list<T>(
        &mut self,
        key: &str,
        mut read: impl FnMut(&mut Self) -> Result<T, Invalid>,
    ) -> Result<Vec<T>, Invalid> {
        let items: Vec<Value> = self.get(key)?.unwrap_or_default();
        let path = self.path(key);
        let items = items.into_iter().enumerate();
        items.map(|(index, item)| Self::read(format!("{path}[{index}]"), item, &mut read)).collect()
    }

    /// A mapping whose keys the user chooses. `read` reads the field of one key.
    pub(super) fn each<T: Serialize>(
        &mut self,
        mut read: impl FnMut(&mut Self, &str) -> Result<T, Invalid>,
    ) -> Result<Section, Invalid> {
        let mut section = Section::new();
        while let Some(key) = self.unread.keys().next().cloned() {
            let value = read(self, &key)?;
            set(&mut section, &key, Some(value));
        }
        Ok(section)
    }

    /// Copies fields of the type `T` to the settings that `names` pairs them with. Empty values are omitted.
    pub(super) fn copy<T: DeserializeOwned + Serialize>(
        &mut self,
        names: &[(&str, &str)],
        section: &mut Section,
    ) -> Result<(), Invalid> {
        for (field, key) in names {
            let value = self.get::<T>(field)?.map(|value| json!(value));
            let is_empty = |value: &Value| [json!(""), json!([]), json!({})].contains(value);
            set(section, key, value.filter(|value| !is_empty(value)));
        }
        Ok(())
    }
}

/// Adds a setting, if it has a value.
pub(super) fn set(section: &mut Section, key: &str, value: Option<impl Serialize>) {
    if let Some(value) = value {
        section.insert(key.to_owned(), json!(value));
    }
}

/// Whether `text` can name a Kubernetes object. Such a name is safe in the path of a URL.
pub(super) fn is_object_name(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.len() <= 253
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-.".contains(c))
}
