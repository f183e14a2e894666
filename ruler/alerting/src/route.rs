//! The tree of routes, which selects the receivers of an alert, and the alerts that it is grouped with.
//!
//! An alert begins at the root and goes down to the first route whose conditions it meets. It stays where no route below
//! takes it. A route with `continue` shows it to the next ones, too, so it may end in several places.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use config::values::{Period, Text};
use model::Labels;
use promql::quote;

use crate::alert_matcher::AlertMatchers;
use crate::config::route::{ALL_LABELS, Route};

/// All routes of a configuration.
#[derive(Debug, Clone)]
pub struct RouteTree {
    /// The root, then what is below its first route, and so on.
    nodes: Vec<RouteNode>,
}

/// A route with all that it inherits.
#[derive(Debug, Clone)]
pub struct RouteNode {
    /// The name of the receiver.
    pub receiver: String,
    /// Which alerts are grouped into one notification.
    pub group_by: GroupBy,
    /// When.
    pub timings: RouteTimings,
    /// Names of the intervals in which notifications are muted.
    pub mute_time_intervals: Vec<String>,
    /// Names of the only intervals in which somebody is; none if that is always.
    pub active_time_intervals: Vec<String>,
    /// Templates for the labels of notifications, which are expanded with each notification's data.
    pub labels: BTreeMap<String, String>,
    /// What an alert has to meet.
    pub matchers: AlertMatchers,
    /// Whether alerts go on to the next route, too.
    pub continues: bool,
    /// The path of matchers to this route: `{}/{severity="page"}`. Others may have the same.
    pub key: String,
    /// The same with numbers, which no other route has: `{}/{severity="page"}/0`.
    pub id: String,
    /// The numbers of the routes right below.
    pub routes: Vec<usize>,
}

/// The labels whose values the alerts of a group have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupBy {
    /// Every alert is in a group of its own.
    All,
    /// These.
    Labels(BTreeSet<String>),
}

/// When notifications are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RouteTimings {
    /// How long the first alert of a group waits for others.
    pub group_wait_ms: i64,
    /// How long later ones wait.
    pub group_interval_ms: i64,
    /// How long to wait before a notification is repeated although nothing has changed.
    pub repeat_interval_ms: i64,
}

/// A place in the tree where an alert ends.
#[derive(Debug)]
pub struct RouteMatch<'a> {
    /// Its route.
    pub route: &'a RouteNode,
    /// The route's number. Together with `group_labels` it identifies a group.
    pub index: usize,
    /// What the alert has in common with the others in its group.
    pub group_labels: Labels,
    /// The group's name towards receivers, equal to Alertmanager's: `{}/{severity="page"}:{alertname="X"}`. Groups of routes
    /// with the same conditions share it.
    pub group_key: String,
    /// Its name among all groups: `{}/{severity="page"}/0:{alertname="X"}`.
    pub group_id: String,
}

impl RouteTree {
    /// The tree below the root of a configuration.
    #[must_use]
    pub fn new(root: &Route) -> Self {
        let mut tree = Self { nodes: Vec::new() };
        tree.add(root, None, 0);
        tree
    }

    /// Adds a route, which has a `place` among those beside it, and the ones below it; returns its number.
    fn add(&mut self, route: &Route, parent: Option<usize>, place: usize) -> usize {
        let index = self.nodes.len();
        let node = RouteNode::new(route, parent.map(|parent| &self.nodes[parent]), place);
        self.nodes.push(node);
        let below = route.below().enumerate();
        let routes = below.map(|(place, route)| self.add(route, Some(index), place)).collect();
        self.nodes[index].routes = routes;
        index
    }

    /// All routes. The root comes first, and each before those below it.
    #[must_use]
    pub fn nodes(&self) -> &[RouteNode] {
        &self.nodes
    }

    /// Where an alert with these labels ends, in the order of the file. That is in one place at least.
    #[must_use]
    pub fn matches(&self, labels: &Labels) -> Vec<RouteMatch<'_>> {
        let mut found = Vec::new();
        self.search(0, labels, &mut found);
        let matched = |index: usize| {
            let route = &self.nodes[index];
            let group_labels = route.group_by.labels_of(labels);
            let labels = label_set(&group_labels);
            let (group_key, group_id) =
                (format!("{}:{labels}", route.key), format!("{}:{labels}", route.id));
            RouteMatch { route, index, group_labels, group_key, group_id }
        };
        found.into_iter().map(matched).collect()
    }

    /// Returns whether an alert gets to a route, and notes where it ends.
    fn search(&self, index: usize, labels: &Labels, found: &mut Vec<usize>) -> bool {
        let node = &self.nodes[index];
        if !node.matchers.matches(labels) {
            return false;
        }
        let found_before = found.len();
        for &route in &node.routes {
            if self.search(route, labels, found) && !self.nodes[route].continues {
                break;
            }
        }
        if found.len() == found_before {
            found.push(index);
        }
        true
    }
}

impl RouteNode {
    fn new(route: &Route, parent: Option<&Self>, place: usize) -> Self {
        let matchers = AlertMatchers::sorted(route.conditions());
        let names = |names: &Option<Vec<config::yaml::Spanned<String>>>| {
            names.iter().flatten().map(|name| name.value.clone()).collect()
        };
        let own_labels = route.labels.iter().flatten();
        let mut labels = parent.map(|parent| parent.labels.clone()).unwrap_or_default();
        labels.extend(own_labels.map(|(name, Text(template))| (name.clone(), template.clone())));
        Self {
            receiver: match route.receiver() {
                Some(receiver) => receiver.value.clone(),
                None => parent.map(|parent| parent.receiver.clone()).unwrap_or_default(),
            },
            group_by: match &route.group_by {
                Some(names) => GroupBy::new(names),
                None => parent.map_or_else(|| GroupBy::new(&[]), |parent| parent.group_by.clone()),
            },
            timings: parent.map_or(RouteTimings::USUAL, |parent| parent.timings).with(route),
            mute_time_intervals: names(&route.mute_time_intervals),
            active_time_intervals: names(&route.active_time_intervals),
            labels,
            key: match parent {
                Some(parent) => format!("{}/{matchers}", parent.key),
                None => matchers.to_string(),
            },
            id: match parent {
                Some(parent) => format!("{}/{matchers}/{place}", parent.id),
                None => matchers.to_string(),
            },
            matchers,
            continues: route.r#continue == Some(true),
            routes: Vec::new(),
        }
    }
}

impl GroupBy {
    fn new(names: &[String]) -> Self {
        match names.iter().any(|name| name == ALL_LABELS) {
            true => Self::All,
            false => Self::Labels(names.iter().cloned().collect()),
        }
    }

    /// What an alert has in common with the others of its group.
    fn labels_of(&self, labels: &Labels) -> Labels {
        match self {
            Self::All => labels.clone(),
            Self::Labels(names) => labels.retain(|name| names.contains(name)),
        }
    }
}

impl RouteTimings {
    /// Alertmanager's defaults.
    pub const USUAL: Self = Self {
        group_wait_ms: 30_000,
        group_interval_ms: 300_000,
        repeat_interval_ms: 4 * 3_600_000,
    };

    /// These, but for those that a route has itself.
    fn with(self, route: &Route) -> Self {
        let own = |own: Option<Period>, inherited_ms| own.map_or(inherited_ms, |period| period.ms);
        Self {
            group_wait_ms: own(route.group_wait, self.group_wait_ms),
            group_interval_ms: own(route.group_interval, self.group_interval_ms),
            repeat_interval_ms: own(route.repeat_interval, self.repeat_interval_ms),
        }
    }
}

/// The SHA-256 of a group's key in hexadecimal digits: what receivers that need a short name know an incident by, such as
/// PagerDuty's `dedup_key`.
#[must_use]
pub fn group_hash(group_key: &str) -> String {
    hex_digest(&[group_key])
}

/// The SHA-256 of texts, joined by a byte that UTF-8 never contains.
pub(crate) fn hex_digest(texts: &[&str]) -> String {
    let bytes: Vec<_> = texts.iter().map(|text| text.as_bytes()).collect();
    let hash = digest(&SHA256, &bytes.join(&0xff));
    hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Labels as Alertmanager writes them, which quotes no names.
fn label_set(labels: &Labels) -> String {
    let labels = labels.iter().map(|(name, value)| format!("{name}={}", quote(value)));
    format!("{{{}}}", labels.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests;
