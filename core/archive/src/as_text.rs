//! Serializes types of other crates as JSON strings, through `#[serde(with = "as_text")]`.

use model::{Matcher, Tier};
use object_store::path::Path;
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

use crate::tables::days::{read_matchers, write_matchers};

/// A value that is a string in JSON.
pub(crate) trait Text: Sized {
    fn to_text(&self) -> String;
    fn from_text(text: &str) -> Option<Self>;
}

impl Text for Path {
    fn to_text(&self) -> String {
        self.to_string()
    }

    fn from_text(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

impl Text for Tier {
    fn to_text(&self) -> String {
        self.name().to_owned()
    }

    fn from_text(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|tier| tier.name() == text)
    }
}

impl Text for Vec<Vec<Matcher>> {
    fn to_text(&self) -> String {
        write_matchers(self)
    }

    fn from_text(text: &str) -> Option<Self> {
        read_matchers(text)
    }
}

pub(crate) fn serialize<S: Serializer>(
    value: &impl Text,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&value.to_text())
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: Text>(
    deserializer: D,
) -> Result<T, D::Error> {
    let text = String::deserialize(deserializer)?;
    T::from_text(&text).ok_or_else(|| D::Error::custom(format!("invalid value {text:?}")))
}

/// The same for a list of paths.
pub(crate) mod paths {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::Path;

    pub(crate) fn serialize<S: Serializer>(
        paths: &[Path],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(paths.iter().map(Path::to_string))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<Path>, D::Error> {
        let texts = Vec::<String>::deserialize(deserializer)?;
        texts.into_iter().map(|text| Path::parse(text).map_err(D::Error::custom)).collect()
    }
}
