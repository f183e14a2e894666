//! The JSON of the query API. Lists are optional because Go writes an empty one as `null`.

use std::fmt;

use model::sample::NORMAL_NAN_BITS;
use model::{Labels, TimestampMs};
use promql::annotation::Downsampling;
use serde::de::{DeserializeOwned, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::histograms::JsonHistogram;
use crate::SourceError;
use crate::error::excerpt;
use crate::protocol::checked_labels;

const LABELS_MAX: usize = 16_384;

/// A response without the elements of its list.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Envelope {
    status: String,
    #[serde(default)]
    pub(super) data: serde_json::Value,
    error: Option<String>,
    warnings: Option<Vec<String>>,
    infos: Option<Vec<String>>,
    /// Set by a VictoriaMetrics cluster that could not read all of its storage nodes.
    #[serde(default)]
    is_partial: bool,
}

#[derive(Deserialize)]
pub(super) struct MatrixSeries {
    pub(super) metric: JsonLabels,
    pub(super) values: Option<Vec<(Time, Float)>>,
    pub(super) histograms: Option<Vec<(Time, JsonHistogram)>>,
}

pub(super) struct JsonLabels(pub(super) Labels);

/// Written in seconds.
pub(super) struct Time(pub(super) TimestampMs);

/// Written as a string.
#[derive(Clone, Copy)]
pub(super) struct Float(pub(super) f64);

struct LabelsVisitor;
struct FloatVisitor;

pub(super) fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, SourceError> {
    serde_json::from_slice(text)
        .map_err(|why| SourceError::invalid(format!("unexpected JSON: {why}")))
}

impl Envelope {
    /// Rejects a response that reports an error or missing data.
    pub(super) fn checked(self) -> Result<Self, SourceError> {
        if self.status != "success" {
            let why = excerpt(self.error.as_ref().unwrap_or(&self.status));
            return Err(SourceError::Unavailable(format!("the server reports an error: {why}")));
        }
        if self.is_partial {
            return Err(SourceError::Unavailable(
                "the server reports that its response is partial".into(),
            ));
        }
        Ok(self)
    }

    /// The infos in which a Varve cluster says that it has taken samples from rollups, and so has omitted most of them.
    pub(super) fn downsampling(&self) -> impl Iterator<Item = &str> {
        let infos = self.infos.iter().flatten().map(String::as_str);
        infos.filter(|info| {
            info.strip_prefix("PromQL info: ")
                .and_then(Downsampling::decode)
                .is_some_and(|it| it.is_thinned)
        })
    }

    pub(super) fn warnings(self) -> Vec<String> {
        self.warnings.unwrap_or_default()
    }
}

impl<'de> Deserialize<'de> for Time {
    #[expect(clippy::cast_possible_truncation, reason = "it is rounded, and saturates")]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        f64::deserialize(deserializer).map(|seconds| Self((seconds * 1000.0).round() as i64))
    }
}

impl<'de> Deserialize<'de> for Float {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(FloatVisitor)
    }
}

impl Visitor<'_> for FloatVisitor {
    type Value = Float;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number in a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Float, E> {
        let value: f64 = text.parse().map_err(E::custom)?;
        Ok(Float(if value.is_nan() { f64::from_bits(NORMAL_NAN_BITS) } else { value }))
    }
}

impl<'de> Deserialize<'de> for JsonLabels {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(LabelsVisitor)
    }
}

impl<'de> Visitor<'de> for LabelsVisitor {
    type Value = JsonLabels;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("labels")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonLabels, A::Error> {
        let mut pairs: Vec<(String, String)> = vec![];
        while let Some(pair) = map.next_entry()? {
            if pairs.len() == LABELS_MAX {
                return Err(Error::custom(format!("a series has more than {LABELS_MAX} labels")));
            }
            pairs.push(pair);
        }
        pairs.sort_unstable();
        let pairs = pairs.iter().map(|(name, value)| (&**name, &**value));
        checked_labels(pairs, &mut vec![]).map(JsonLabels).map_err(|error| match error {
            SourceError::Invalid(why) => Error::custom(why),
            error => Error::custom(error),
        })
    }
}
