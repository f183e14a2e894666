//! Finds the silences of an alert among thousands.
//!
//! Nearly every silence names a value that a label must have. It is filed under one of these values, and an alert is compared
//! with what is filed under its own. Of several values a silence takes the one with the fewest others: if a thousand silences
//! are for one rule, and each for another machine, they are filed by machine.
//!
//! What is found for an alert holds until silences change, whatever the time is: [`AlertSilences`] remembers it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use model::{Labels, Matcher, TimestampMs};

use super::{Silence, SilenceState};

/// Silences by a value that they name.
type ByValue = HashMap<Box<str>, Vec<Arc<Silence>>>;

/// All silences of a tenant.
#[derive(Debug, Clone, Default)]
pub struct SilenceIndex {
    silences: BTreeMap<String, Arc<Silence>>,
    /// By the label that has the value.
    by_value: HashMap<Box<str>, ByValue>,
    /// Those that name no value.
    others: Vec<Arc<Silence>>,
    /// How often it has changed.
    version: u64,
}

/// The silences of one alert, active or not, as of the last look at all silences. Whoever has not looked knows none.
#[derive(Debug, Clone, Default)]
pub struct AlertSilences {
    /// In the order of their ids.
    silences: Box<[Arc<Silence>]>,
    /// That of the index.
    version: u64,
}

impl SilenceIndex {
    /// Adds a silence, or replaces the one with its id.
    pub fn put(&mut self, silence: Silence) {
        self.remove(&silence.id);
        self.version += 1;
        let silence = Arc::new(silence);
        self.silences.insert(silence.id.clone(), Arc::clone(&silence));
        let candidates =
            silence.matchers.iter().filter_map(|matcher| Some((matcher, values(matcher)?)));
        let fewest = candidates.min_by_key(|(matcher, values)| self.filed(matcher.name(), values));
        let Some((matcher, values)) = fewest else {
            self.others.push(silence);
            return;
        };
        let by_value = self.by_value.entry(matcher.name().into()).or_default();
        for value in values {
            by_value.entry(value.clone()).or_default().push(Arc::clone(&silence));
        }
    }

    /// Forgets a silence.
    pub fn remove(&mut self, id: &str) {
        let Some(silence) = self.silences.remove(id) else { return };
        self.version += 1;
        self.others.retain(|other| other.id != id);
        // It is filed under one of its labels.
        for matcher in silence.matchers.iter() {
            let Some(by_value) = self.by_value.get_mut(matcher.name()) else { continue };
            for value in values(matcher).into_iter().flatten() {
                let Some(filed) = by_value.get_mut(value) else { continue };
                filed.retain(|other| other.id != id);
                if filed.is_empty() {
                    by_value.remove(value);
                }
            }
        }
        self.by_value.retain(|_, by_value| !by_value.is_empty());
    }

    /// The silence with an id.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Arc<Silence>> {
        self.silences.get(id)
    }

    /// All silences.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Silence>> {
        self.silences.values()
    }

    /// Those that select an alert with these labels, in the order of their ids.
    fn selecting(&self, labels: &Labels) -> Box<[Arc<Silence>]> {
        let filed = labels.iter().filter_map(|(name, value)| self.by_value.get(name)?.get(value));
        let silences = filed.flatten().chain(&self.others);
        let selecting = silences.filter(|silence| silence.matchers.matches(labels));
        let mut selecting: Vec<_> = selecting.cloned().collect();
        selecting.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        selecting.into()
    }

    /// How many silences are filed under values of a label.
    fn filed(&self, name: &str, values: &[Box<str>]) -> usize {
        let by_value = self.by_value.get(name);
        let filed = values.iter().filter_map(|value| by_value?.get(value));
        filed.map(Vec::len).sum::<usize>() + values.len()
    }
}

impl AlertSilences {
    /// Looks for the silences of an alert with these labels, if any silence has changed since the last look. An alert is always
    /// looked for in the same index, and always with the same labels.
    pub fn follow(&mut self, index: &SilenceIndex, labels: &Labels) {
        if self.version != index.version {
            *self = Self { silences: index.selecting(labels), version: index.version };
        }
    }

    /// The ids of those that mute the alert at a time. They ascend.
    #[must_use]
    pub fn active(&self, now_ms: TimestampMs) -> Vec<String> {
        let is_active = |silence: &&Arc<Silence>| silence.state_at(now_ms) == SilenceState::Active;
        self.silences.iter().filter(is_active).map(|silence| silence.id.clone()).collect()
    }
}

/// The values of which a label must have one, if they can be listed and a missing label has none of them.
fn values(matcher: &Matcher) -> Option<&[Box<str>]> {
    let values = matcher.listed().filter(|_| matcher.is_positive())?;
    (!values.iter().any(|value| value.is_empty())).then_some(values)
}
