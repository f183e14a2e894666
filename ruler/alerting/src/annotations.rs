//! The texts that people read about an alert.
//!
//! A hundred thousand alerts may be held, and each flush hands them on. So the texts take no more than they need, and copies
//! share them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

/// Texts by name. Unlike labels they may be empty.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Annotations(Arc<[(Box<str>, Box<str>)]>);

impl Annotations {
    /// Names and texts, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, text)| (&**name, &**text))
    }

    /// The text with a name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        let at = self.0.binary_search_by(|(known, _)| (**known).cmp(name)).ok()?;
        Some(&self.0[at].1)
    }
}

impl From<BTreeMap<String, String>> for Annotations {
    fn from(texts: BTreeMap<String, String>) -> Self {
        Self(texts.into_iter().map(|(name, text)| (name.into(), text.into())).collect())
    }
}

impl From<&Annotations> for BTreeMap<String, String> {
    fn from(annotations: &Annotations) -> Self {
        annotations.iter().map(|(name, text)| (name.to_owned(), text.to_owned())).collect()
    }
}

impl fmt::Debug for Annotations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for Annotations {
    /// As an object.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_found_by_name_and_come_back_as_they_were() {
        let texts = [("summary", "full"), ("empty", ""), ("é", "b")];
        let texts = BTreeMap::from(texts.map(|(name, text)| (name.to_owned(), text.to_owned())));
        let annotations = Annotations::from(texts.clone());
        for (name, text) in &texts {
            assert_eq!(annotations.get(name), Some(&**text));
        }
        assert_eq!(annotations.get("other"), None);
        assert_eq!(BTreeMap::from(&annotations), texts);
        let json = serde_json::to_string(&annotations).unwrap();
        assert_eq!(json, r#"{"empty":"","summary":"full","é":"b"}"#);
    }
}
