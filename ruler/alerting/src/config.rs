//! `alertmanager.yml`: where alerts go, whom they reach, and what keeps them quiet.
//!
//! ```text
//!  text ──► sections, each key typed and checked ──► names that routes use are there ──► AlertmanagerConfig
//!                       │                                                                  │
//!                       └─► what the API shows, without secrets         routes, intervals, receivers
//! ```
//!
//! A file that Alertmanager takes is taken, and one that it refuses is refused in its words, with the place. An
//! [`AlertmanagerConfig`] has passed all checks that need no other file.

pub mod inhibit_rule;
mod matchers;
pub mod route;
pub mod time_interval;

pub mod global;
pub mod receiver;

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::path::Path;

use config::inline::Checked;
use config::mistake::Mistake;
use config::shown;
use config::values::join_folder;
use config::yaml::{Dialect, Spanned, YamlDocument};
use model::time::format_duration;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::route::RouteTree;
use global::Global;
use inhibit_rule::InhibitRule;
use receiver::Receiver;
use route::Route;
use time_interval::NamedIntervals;

/// The longest file that is read, in bytes.
pub const CONFIG_BYTES_MAX: usize = 1 << 20;

/// How long silences are kept after their end, and notices at most: Alertmanager's default.
pub const RETENTION_MS: i64 = 120 * 3_600_000;

/// A file that notifications can be sent by.
#[derive(Debug)]
pub struct AlertmanagerConfig {
    /// What receivers have in common. They have taken over what they need of it.
    pub global: Global,
    /// Where alerts go: the root.
    pub route: Route,
    /// Whom they reach.
    pub receivers: Vec<Receiver>,
    /// What keeps alerts quiet while others fire.
    pub inhibit_rules: Vec<InhibitRule>,
    /// What routes may be muted by.
    pub time_intervals: Vec<NamedIntervals>,
    /// Glob patterns of template files, in the order in which they are loaded.
    pub templates: Vec<String>,
    redacted: String,
    warnings: Vec<String>,
}

/// The file as it is written.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Sections {
    global: Option<Checked<Global>>,
    route: Option<Checked<Route>>,
    receivers: Option<Vec<Spanned<Receiver>>>,
    inhibit_rules: Option<Vec<Checked<InhibitRule>>>,
    /// The old name of `time_intervals`.
    mute_time_intervals: Option<Vec<Spanned<NamedIntervals>>>,
    time_intervals: Option<Vec<Spanned<NamedIntervals>>>,
    templates: Option<Vec<String>>,
    #[serde(skip_serializing)]
    tracing: Option<IgnoredAny>,
    #[serde(skip_serializing)]
    event_recorder: Option<IgnoredAny>,
}

/// Reports what is wrong in a file.
struct Checker<'a> {
    /// The file's name.
    file: &'a str,
}

impl AlertmanagerConfig {
    /// Reads a file with its path, in whose folder relative paths begin.
    ///
    /// # Errors
    /// For the first mistake.
    pub fn read(name: &str, text: &str) -> Result<Self, Mistake> {
        let wrong = |reason: &str| Mistake::between_lines(name, reason);
        if text.len() > CONFIG_BYTES_MAX {
            let bytes = text.len();
            return Err(wrong(&format!(
                "size of {bytes} bytes exceeds the limit of {CONFIG_BYTES_MAX}"
            )));
        }
        let document =
            YamlDocument::parse(text, Dialect::V2).map_err(|error| Mistake::new(name, &error))?;
        document.with_fallback(|document| Self::decode(name, document))
    }

    fn decode(name: &str, document: &YamlDocument<'_>) -> Result<Self, Mistake> {
        let wrong = |reason: &str| Mistake::between_lines(name, reason);
        let sections = document.decode(document.root(), PhantomData::<Option<Sections>>);
        let sections = sections.map_err(|error| Mistake::new(name, &error))?;
        let sections = sections.ok_or_else(|| wrong("no route provided in config"))?;
        let redacted = shown::section(&sections).map_err(|reason| wrong(&reason))?;
        let mut warnings = sections.unused();
        warnings.extend(document.check_end().err().map(|error| error.to_string()));
        let checker = Checker { file: name };
        let folder = Path::new(name).parent().unwrap_or_else(|| Path::new(""));

        let mut global = sections.global.map_or_else(Global::default, |Checked(global)| global);
        global.set_folder(folder);
        let receivers =
            checker.receivers(sections.receivers.unwrap_or_default(), &global, folder)?;
        let Some(Checked(route)) = sections.route else { return Err(wrong("no routes provided")) };
        route.check_root().map_err(wrong)?;
        checker.check_receivers(&route, &receivers)?;
        let old = sections.mute_time_intervals.unwrap_or_default();
        let intervals = sections.time_intervals.unwrap_or_default();
        let time_intervals = checker.time_intervals(old, intervals)?;
        checker.check_intervals(&route, &time_intervals)?;

        let inhibit_rules = sections.inhibit_rules.unwrap_or_default().into_iter();
        let inhibit_rules: Vec<_> = inhibit_rules.map(|Checked(rule)| rule).collect();
        let mut templates = sections.templates.unwrap_or_default();
        templates.iter_mut().for_each(|path| join_folder(folder, path));
        route.advice(&mut warnings);
        warnings.extend(inhibit_rules.iter().flat_map(InhibitRule::advice));
        warnings.extend(unexpected_repeats(&route));
        warnings.extend(receivers.iter().flat_map(mail_warnings));
        Ok(Self {
            global,
            route,
            receivers,
            inhibit_rules,
            time_intervals,
            templates,
            redacted,
            warnings,
        })
    }

    /// One line for each thing that is valid, but may not mean what was meant.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The file as YAML, without comments and with `<secret>` for each secret: what the API shows, and amtool reads.
    #[must_use]
    pub fn redacted(&self) -> &str {
        &self.redacted
    }

    /// The receiver with a name. Those that routes name are there.
    #[must_use]
    pub fn receiver(&self, name: &str) -> Option<&Receiver> {
        self.receivers.iter().find(|receiver| receiver.name == name)
    }
}

fn mail_warnings(receiver: &Receiver) -> impl Iterator<Item = String> {
    let problems = receiver.integrations.iter().filter_map(|integration| match integration {
        receiver::Integration::Email(email) => Some(crate::payload::mail_problems(email)),
        _ => None,
    });
    problems.flatten().map(|problem| format!("receiver {:?}: {problem}", receiver.name))
}

impl Sections {
    /// Warns of what is there and has no effect.
    fn unused(&self) -> Vec<String> {
        let sections = [
            ("tracing", self.tracing.is_some()),
            ("event_recorder", self.event_recorder.is_some()),
        ];
        let unused = sections.into_iter().filter(|(_, is_there)| *is_there);
        unused
            .map(|(key, _)| {
                format!("{key} has no effect: it only applies to a standalone Alertmanager")
            })
            .collect()
    }
}

impl Checker<'_> {
    fn at<T>(&self, value: &Spanned<T>, reason: &str) -> Mistake {
        Mistake::at(self.file, value.place, reason)
    }

    fn receivers(
        &self,
        written: Vec<Spanned<Receiver>>,
        global: &Global,
        folder: &Path,
    ) -> Result<Vec<Receiver>, Mistake> {
        let mut names = BTreeSet::new();
        let mut receivers = Vec::with_capacity(written.len());
        for mut receiver in written {
            let name = &receiver.value.name;
            if !names.insert(name.clone()) {
                let reason = format!("notification config name {name:?} is not unique");
                return Err(self.at(&receiver, &reason));
            }
            receiver.value.set_folder(folder);
            let completed = receiver.value.complete(global);
            completed.map_err(|reason| self.at(&receiver, &reason))?;
            receivers.push(receiver.value);
        }
        Ok(receivers)
    }

    /// Refuses a receiver that is not there, in this route or below.
    fn check_receivers(&self, route: &Route, receivers: &[Receiver]) -> Result<(), Mistake> {
        route.below().try_for_each(|route| self.check_receivers(route, receivers))?;
        let Some(name) = route.receiver() else { return Ok(()) };
        match receivers.iter().any(|receiver| receiver.name == name.value) {
            true => Ok(()),
            false => {
                Err(self.at(name, &format!("undefined receiver {:?} used in route", name.value)))
            }
        }
    }

    /// Joins both lists. No two may have the same name.
    fn time_intervals(
        &self,
        old: Vec<Spanned<NamedIntervals>>,
        new: Vec<Spanned<NamedIntervals>>,
    ) -> Result<Vec<NamedIntervals>, Mistake> {
        let old = old.into_iter().map(|intervals| ("mute time interval", intervals));
        let new = new.into_iter().map(|intervals| ("time interval", intervals));
        let mut names = BTreeSet::new();
        let mut all = Vec::new();
        for (what, intervals) in old.chain(new) {
            let name = intervals.value.name();
            if name.is_empty() {
                return Err(self.at(&intervals, &format!("missing name in {what}")));
            }
            if !names.insert(name.to_owned()) {
                return Err(self.at(&intervals, &format!("{what} {name:?} is not unique")));
            }
            all.push(intervals.value);
        }
        Ok(all)
    }

    /// Refuses a time interval that is not there, in this route or below.
    fn check_intervals(&self, route: &Route, known: &[NamedIntervals]) -> Result<(), Mistake> {
        route.below().try_for_each(|route| self.check_intervals(route, known))?;
        let is_unknown =
            |name: &&Spanned<String>| known.iter().all(|known| known.name() != name.value);
        match route.time_intervals().find(is_unknown) {
            Some(name) => {
                let reason = format!("undefined time interval {:?} used in route", name.value);
                Err(self.at(name, &reason))
            }
            None => Ok(()),
        }
    }
}

/// Warns of routes that repeat notifications at other times than they say.
fn unexpected_repeats(route: &Route) -> Vec<String> {
    let mut warnings = Vec::new();
    for route in RouteTree::new(route).nodes() {
        let repeat_ms = route.timings.repeat_interval_ms;
        let (repeat, key) = (format_duration(repeat_ms), &route.key);
        if repeat_ms > RETENTION_MS {
            let retention = format_duration(RETENTION_MS);
            warnings.push(format!(
                "route {key}: repeat_interval {repeat} is greater than the {retention} retention of the \
                 notification log: notifications are repeated after that time"
            ));
        }
        if repeat_ms < route.timings.group_interval_ms {
            let interval = format_duration(route.timings.group_interval_ms);
            warnings.push(format!(
                "route {key}: repeat_interval {repeat} is less than group_interval {interval}: notifications are not \
                 repeated before the next group_interval"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests;
