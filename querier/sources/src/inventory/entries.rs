//! Rule groups, alerts and targets, as Prometheus' API has them in JSON.
//!
//! Only known fields of the right type are passed on, so one server cannot make the merged list unreadable. Lists and maps may
//! be `null` in a response, because Go writes empty ones that way.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use chrono::DateTime;
use model::Labels;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::protocol::checked_labels;

/// How Go writes a time that is not set.
const NEVER: &str = "0001-01-01T00:00:00Z";

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Group {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) file: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) rules: Vec<Rule>,
    #[serde(default)]
    pub(crate) interval: f64,
    #[serde(default)]
    pub(crate) limit: i64,
    #[serde(default)]
    pub(crate) evaluation_time: f64,
    #[serde(default)]
    pub(crate) last_evaluation: TimeText,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rule {
    pub(crate) r#type: RuleType,
    pub(crate) name: String,
    pub(crate) query: String,
    #[serde(default)]
    pub(crate) labels: LabelObject,
    #[serde(default)]
    pub(crate) health: RuleHealth,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) last_error: String,
    #[serde(default)]
    pub(crate) evaluation_time: f64,
    #[serde(default)]
    pub(crate) last_evaluation: TimeText,
    /// Only alerting rules have this field, and the next four.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<State>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) duration: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keep_firing_for: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) annotations: Option<LabelObject>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alerts: Option<Vec<Alert>>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Alert {
    pub(crate) labels: LabelObject,
    #[serde(default)]
    pub(crate) annotations: LabelObject,
    pub(crate) state: State,
    #[serde(default)]
    pub(crate) active_at: TimeText,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keep_firing_since: Option<String>,
    pub(crate) value: String,
    /// This field and the next two are Varve's additions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) silenced_by: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) inhibited_by: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) builtin: bool,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Target {
    pub(crate) discovered_labels: LabelObject,
    pub(crate) labels: LabelObject,
    pub(crate) scrape_pool: String,
    pub(crate) scrape_url: String,
    pub(crate) global_url: String,
    pub(crate) last_error: String,
    pub(crate) last_scrape: TimeText,
    pub(crate) last_scrape_duration: f64,
    /// `None` for a dropped target.
    pub(crate) health: Option<TargetHealth>,
    pub(crate) scrape_interval: String,
    pub(crate) scrape_timeout: String,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RuleType {
    Alerting,
    Recording,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RuleHealth {
    Ok,
    Err,
    #[default]
    #[serde(other)]
    Unknown,
}

/// Of an alert or its rule. Among replicas, the first wins.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Firing,
    Pending,
    Inactive,
    #[default]
    #[serde(other)]
    Unknown,
}

/// Among replicas, the first wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TargetHealth {
    Down,
    Up,
    #[serde(other)]
    Unknown,
}

/// Labels or annotations, as a JSON object.
#[derive(Debug, Default)]
pub(crate) struct LabelObject(pub(crate) Labels);

/// A time in RFC 3339, as the server wrote it.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct TimeText(pub(crate) String);

impl Group {
    /// Its approximate memory.
    pub(crate) fn bytes(&self) -> usize {
        let own = texts_bytes([&self.name, &self.file, &self.last_evaluation.0]);
        size_of::<Self>() + own + self.rules.iter().map(Rule::bytes).sum::<usize>()
    }
}

impl Rule {
    /// Its approximate memory.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>()
            + texts_bytes([&self.name, &self.query, &self.last_error, &self.last_evaluation.0])
            + self.labels.bytes()
            + self.annotations.as_ref().map_or(0, LabelObject::bytes)
            + self.alerts.iter().flatten().map(Alert::bytes).sum::<usize>()
    }

    /// The replica with the lowest rank wins.
    pub(crate) fn rank(&self) -> (Option<State>, Reverse<i64>) {
        (self.state, Reverse(self.last_evaluation.ms()))
    }
}

impl Alert {
    /// Its approximate memory.
    pub(crate) fn bytes(&self) -> usize {
        let lists = self.silenced_by.iter().chain(&self.inhibited_by);
        size_of::<Self>()
            + texts_bytes(
                lists.chain(&self.keep_firing_since).chain([&self.value, &self.active_at.0]),
            )
            + self.labels.bytes()
            + self.annotations.bytes()
    }

    /// The replica with the lowest rank wins.
    pub(crate) fn rank(&self) -> (State, i64) {
        (self.state, self.active_at.ms())
    }
}

impl Target {
    /// Its approximate memory.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>()
            + texts_bytes([&self.scrape_pool, &self.scrape_url, &self.global_url, &self.last_error])
            + texts_bytes([&self.last_scrape.0, &self.scrape_interval, &self.scrape_timeout])
            + self.labels.bytes()
            + self.discovered_labels.bytes()
    }

    /// The replica with the lowest rank wins.
    pub(crate) fn rank(&self) -> (Option<TargetHealth>, Reverse<i64>) {
        (self.health, Reverse(self.last_scrape.ms()))
    }
}

impl LabelObject {
    fn bytes(&self) -> usize {
        self.0.encoded().len()
    }
}

impl Serialize for LabelObject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter())
    }
}

impl<'de> Deserialize<'de> for LabelObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let pairs: BTreeMap<String, String> = or_default(deserializer)?;
        let pairs = pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        checked_labels(pairs, &mut vec![]).map(Self).map_err(Error::custom)
    }
}

impl TimeText {
    /// An invalid time precedes all others.
    pub(crate) fn ms(&self) -> i64 {
        DateTime::parse_from_rfc3339(&self.0).map_or(i64::MIN, |time| time.timestamp_millis())
    }
}

impl Default for TimeText {
    fn default() -> Self {
        Self(NEVER.to_owned())
    }
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::<T>::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn texts_bytes<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| size_of::<String>() + text.len()).sum()
}
