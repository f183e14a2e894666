//! `route`: where alerts go, and how they are gathered on the way.

use config::inline::{Check, Checked};
use config::values::{LabelSet, Period};
use config::yaml::Spanned;
use model::Matcher;
use serde::{Deserialize, Serialize};

use super::matchers::{self, MatcherLines, RegexMatchers, ValueMatchers};

/// A route as the file has it. [`RouteNode`](crate::route::RouteNode) has what it inherits, too.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The name of the receiver.
    pub receiver: Option<Spanned<String>>,
    /// Alerts with equal values of these labels are grouped into one notification; `...` stands for all labels.
    pub group_by: Option<Vec<String>>,
    /// Labels that an alert must have. Old.
    pub r#match: Option<ValueMatchers>,
    /// Expressions that its labels must match. Old.
    pub match_re: Option<RegexMatchers>,
    /// Conditions that an alert has to meet.
    pub matchers: Option<MatcherLines>,
    /// When notifications are muted.
    pub mute_time_intervals: Option<Vec<Spanned<String>>>,
    /// When somebody is; always, unless given.
    pub active_time_intervals: Option<Vec<Spanned<String>>>,
    /// Whether alerts that come here are shown to the next routes, too.
    pub r#continue: Option<bool>,
    /// Routes for some of the alerts.
    pub routes: Option<Vec<Checked<Self>>>,
    /// How long the first alert of a group waits for others; 30 s unless given.
    pub group_wait: Option<Period>,
    /// How long the next ones wait; 5 min unless given.
    pub group_interval: Option<Period>,
    /// How long to wait before a notification is repeated; 4 h unless given.
    pub repeat_interval: Option<Period>,
    /// What notifications by this route are labelled with: templates.
    pub labels: Option<LabelSet>,
}

/// What stands for all labels in `group_by`.
pub const ALL_LABELS: &str = "...";

impl Route {
    /// The conditions, however they are written.
    #[must_use]
    pub fn conditions(&self) -> Vec<Matcher> {
        matchers::all(self.r#match.as_ref(), self.match_re.as_ref(), self.matchers.as_ref())
    }

    /// The routes below this one.
    pub fn below(&self) -> impl Iterator<Item = &Self> {
        self.routes.iter().flatten().map(|Checked(route)| route)
    }

    /// What is wrong with the root, to which all alerts come.
    pub(super) fn check_root(&self) -> Result<(), &'static str> {
        let has_any =
            |names: &Option<Vec<_>>| names.as_ref().is_some_and(|names| !names.is_empty());
        let problems = [
            (self.receiver().is_none(), "root route must specify a default receiver"),
            (!self.conditions().is_empty(), "root route must not have any matchers"),
            (
                has_any(&self.mute_time_intervals),
                "root route must not have any mute time intervals",
            ),
            (
                has_any(&self.active_time_intervals),
                "root route must not have any active time intervals",
            ),
            (self.r#continue == Some(true), "cannot have continue in root route"),
        ];
        match problems.into_iter().find(|(is_there, _)| *is_there) {
            Some((_, problem)) => Err(problem),
            None => Ok(()),
        }
    }

    /// The receiver's name, if it has one of its own.
    #[must_use]
    pub fn receiver(&self) -> Option<&Spanned<String>> {
        self.receiver.as_ref().filter(|receiver| !receiver.value.is_empty())
    }

    /// The names of all time intervals that this route uses.
    pub(super) fn time_intervals(&self) -> impl Iterator<Item = &Spanned<String>> {
        self.active_time_intervals.iter().chain(&self.mute_time_intervals).flatten()
    }

    /// What to write instead of matchers that may be misunderstood, here and below.
    pub(super) fn advice(&self, out: &mut Vec<String>) {
        out.extend(self.matchers.iter().flat_map(MatcherLines::advice));
        self.below().for_each(|route| route.advice(out));
    }
}

impl Check for Route {
    fn check(&self, (): &()) -> Result<(), String> {
        self.check_group_by()?;
        let is_zero = |period: Option<Period>| period.is_some_and(|period| period.ms == 0);
        if is_zero(self.group_interval) {
            return Err("group_interval cannot be zero".to_owned());
        }
        if is_zero(self.repeat_interval) {
            return Err("repeat_interval cannot be zero".to_owned());
        }
        Ok(())
    }
}

impl Route {
    fn check_group_by(&self) -> Result<(), String> {
        let names = self.group_by.as_deref().unwrap_or_default();
        if names.iter().any(String::is_empty) {
            return Err(r#"invalid label name "" in group_by list"#.to_owned());
        }
        let has_others = names.iter().any(|name| name != ALL_LABELS);
        if has_others && names.iter().any(|name| name == ALL_LABELS) {
            return Err("cannot have wildcard group_by (`...`) and other labels at the same time"
                .to_owned());
        }
        let is_twice = |(i, name): &(usize, &String)| has_others && names[..*i].contains(name);
        match names.iter().enumerate().find(is_twice) {
            Some((_, name)) => Err(format!("duplicated label {name:?} in group_by")),
            None => Ok(()),
        }
    }
}
