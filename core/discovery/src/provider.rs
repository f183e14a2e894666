//! What finds targets in one way, such as those that DNS knows, and how it tells what it has found.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use client::HttpClient;
use config::sections::client::HttpClient as ClientSettings;
use config::values::Period;
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tracing::warn;

use crate::group::TargetGroup;
use crate::metrics::ProviderFailures;

pub(crate) mod azure;
mod cloud;
pub(crate) mod consul;
pub(crate) mod dns;
pub(crate) mod docker;
pub(crate) mod ec2;
pub(crate) mod file;
pub(crate) mod gce;
pub(crate) mod http;
pub(crate) mod kubernetes;
mod list;

/// How many targets a provider may find: with ten labels each, about a gigabyte.
const TARGETS_MAX: usize = 1_000_000;

/// From one line in the log about a provider's failures to the next. One that watches a thousand services fails in a
/// thousand ways.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A failure that follows an answer so soon belongs to the same round: a provider reports what it has found, and then what
/// it has not.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// Finds targets in one way. Each has a `fn new(settings: &…, environment: &Environment) -> Result<Self, String>`; an
/// error is counted, and a little later it is called again.
pub(crate) trait Provider: Send + 'static {
    /// Looks for targets for as long as anybody wants to know of them. Then the future is dropped, and with it ends
    /// whatever it has begun.
    fn run(self, groups: GroupSender) -> impl Future<Output = ()> + Send;
}

/// Lists all its targets anew each time.
pub(crate) trait Listing: Send + 'static {
    /// Lists all targets. After an error the earlier ones stay.
    fn list(&mut self) -> impl Future<Output = Result<Vec<TargetGroup>, String>> + Send;
}

/// The provider that asks a [`Listing`] at once, and then again and again.
#[derive(Debug)]
pub(crate) struct Refreshed<L> {
    pub listing: L,
    /// From one time to the next.
    pub interval: Duration,
}

/// What the providers of a process share.
#[derive(Debug, Clone)]
pub(crate) struct Environment {
    pub context: Context,
    /// The variables of the process, as they were when it started.
    pub variables: Arc<HashMap<String, String>>,
    pub kubernetes: kubernetes::Watches,
    pub consul: consul::Agents,
}

/// Takes what a provider finds. That stays until the provider says otherwise: one that cannot reach its server only
/// says so, and removes nothing.
#[derive(Debug, Clone)]
pub(crate) struct GroupSender {
    found: watch::Sender<Found>,
    failures: ProviderFailures,
}

/// Marks a provider's result as incomplete until it is dropped.
#[derive(Debug)]
pub(crate) struct PendingPart(watch::Sender<Found>);

/// What a provider has found.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// By their sources.
    groups: BTreeMap<String, Arc<TargetGroup>>,
    /// In all groups.
    targets: usize,
    /// Whether the provider has said anything yet.
    is_known: bool,
    /// How many [`PendingPart`]s exist.
    pending_parts: usize,
    /// Why targets may be missing without a failure.
    warning: Option<&'static str>,
    /// Why the provider could not find out about its targets, or some of them, the last time.
    failure: Option<String>,
    /// When it first answered after its start or its last failure.
    answered_at: Option<Instant>,
    /// When an earlier round had no failure, so that there are targets to keep.
    completed_at: Option<Instant>,
    is_logged: bool,
    logged_at: Option<Instant>,
}

impl Environment {
    pub(crate) fn new(context: &Context) -> Self {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Self {
            context: context.clone(),
            variables: Arc::new(variables.collect()),
            kubernetes: kubernetes::Watches::default(),
            consul: consul::Agents::default(),
        }
    }

    /// The value of an environment variable, unless it is empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        non_empty(self.variables.get(name))
    }

    /// The client for a section that has the settings of one.
    pub(crate) fn client(&self, settings: &ClientSettings) -> Result<HttpClient, String> {
        HttpClient::new(settings, &self.context).map_err(|error| error.to_string())
    }
}

impl GroupSender {
    pub(crate) fn new(found: watch::Sender<Found>, failures: ProviderFailures) -> Self {
        Self { found, failures }
    }

    /// Has a group take the place of the earlier one of its source. One without targets is as good as none.
    pub(crate) fn replace(&self, group: TargetGroup) {
        self.change(|found| found.replace(group));
    }

    /// Forgets the group of a source.
    pub(crate) fn remove(&self, source: &str) {
        self.change(|found| Ok(found.remove(source)));
    }

    /// Has these groups take the place of all earlier ones.
    pub(crate) fn replace_all(&self, groups: Vec<TargetGroup>) {
        self.change(|found| found.replace_all(groups));
    }

    /// Says that what it has told is still so, for whoever waits for its first word.
    pub(crate) fn confirm(&self) {
        self.change(|_| Ok(false));
    }

    /// Announces a part of the result. While it is pending, the success of another part does not clear a failure.
    pub(crate) fn expect_part(&self) -> PendingPart {
        self.found.send_modify(|found| found.pending_parts += 1);
        PendingPart(self.found.clone())
    }

    /// Logs once why targets may be missing.
    pub(crate) fn warn(&self, warning: &'static str) {
        if self.found.send_if_modified(|found| found.warning.replace(warning).is_none()) {
            warn!(mechanism = self.failures.mechanism(), job = self.failures.job(), "{warning}");
        }
    }

    /// Counts that the provider could not find out about its targets, or some of them, and logs the reason if it is
    /// another one than before.
    pub(crate) fn fail(&self, reason: &dyn Display) {
        let reason = reason.to_string();
        self.failures.count();
        self.found.send_if_modified(|found| {
            let was_known = found.is_known();
            let answered_at = found.answered_at.take();
            found.completed_at =
                answered_at.filter(|at| at.elapsed() >= ROUND_TIME).or(found.completed_at);
            if found.failure.as_ref() != Some(&reason) {
                found.failure = Some(reason);
                found.is_logged = false;
            }
            if !found.is_logged && found.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                let (mechanism, job) = (self.failures.mechanism(), self.failures.job());
                let reason = found.failure();
                let effect = match found.completed_at {
                    Some(_) => "keeping previously discovered targets",
                    None => "targets are missing until it succeeds",
                };
                warn!(mechanism, job, reason, "service discovery failed; {effect}");
                found.is_logged = true;
                found.logged_at = Some(Instant::now());
            }
            found.is_known = true;
            !was_known
        });
    }

    /// Completes when no job watches the provider.
    pub(crate) async fn unwatched(&self) {
        self.found.closed().await;
    }

    pub(crate) fn is_unwatched(&self) -> bool {
        self.found.is_closed()
    }

    /// A sender without a job, and what arrives there.
    #[cfg(test)]
    pub(crate) fn for_test() -> (Self, watch::Receiver<Found>) {
        let (found, receiver) = watch::channel(Found::default());
        let failures = crate::metrics::DiscoveryMetrics::default().provider("test", "test");
        (Self::new(found, failures), receiver)
    }

    fn change(&self, change: impl FnOnce(&mut Found) -> Result<bool, String>) {
        let mut refused = None;
        self.found.send_if_modified(|found| match change(found) {
            Ok(has_changed) => {
                if found.pending_parts == 0 {
                    found.failure = None;
                    found.answered_at.get_or_insert_with(Instant::now);
                }
                !std::mem::replace(&mut found.is_known, true) || has_changed
            }
            Err(reason) => {
                refused = Some(reason);
                false
            }
        });
        if let Some(reason) = refused {
            self.fail(&reason);
        }
    }
}

impl Drop for PendingPart {
    fn drop(&mut self) {
        self.0.send_modify(|found| found.pending_parts -= 1);
    }
}

impl Found {
    pub(crate) fn groups(&self) -> impl Iterator<Item = &Arc<TargetGroup>> {
        self.groups.values()
    }

    /// Whether the provider has a complete result, or has failed.
    pub(crate) fn is_known(&self) -> bool {
        self.is_known && (self.pending_parts == 0 || self.failure.is_some())
    }

    pub(crate) fn warning(&self) -> Option<&'static str> {
        self.warning
    }

    /// Why the provider could not find out about its targets the last time.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// The same, if it has failed in every round since its start.
    pub(crate) fn initial_failure(&self) -> Option<&str> {
        self.failure().filter(|_| self.completed_at.is_none())
    }

    /// Returns whether anything has changed, as do the others.
    fn replace(&mut self, group: TargetGroup) -> Result<bool, String> {
        if group.targets.is_empty() {
            return Ok(self.remove(&group.source));
        }
        let earlier = self.groups.get(&group.source);
        if earlier.is_some_and(|earlier| **earlier == group) {
            return Ok(false);
        }
        let others = self.targets - earlier.map_or(0, |earlier| earlier.targets.len());
        self.targets = check_targets(others + group.targets.len())?;
        self.groups.insert(group.source.clone(), Arc::new(group));
        Ok(true)
    }

    fn remove(&mut self, source: &str) -> bool {
        let earlier = self.groups.remove(source);
        self.targets -= earlier.as_ref().map_or(0, |earlier| earlier.targets.len());
        earlier.is_some()
    }

    fn replace_all(&mut self, groups: Vec<TargetGroup>) -> Result<bool, String> {
        let targets = check_targets(groups.iter().map(|group| group.targets.len()).sum())?;
        let mut has_changed = false;
        let mut earlier = std::mem::take(&mut self.groups);
        for group in groups.into_iter().filter(|group| !group.targets.is_empty()) {
            let same = earlier.remove(&group.source).filter(|earlier| **earlier == group);
            has_changed |= same.is_none();
            self.groups.insert(group.source.clone(), same.unwrap_or_else(|| Arc::new(group)));
        }
        self.targets = targets;
        Ok(has_changed || !earlier.is_empty())
    }
}

fn check_targets(targets: usize) -> Result<usize, String> {
    match targets {
        0..=TARGETS_MAX => Ok(targets),
        _ => Err(format!(
            "found {targets} targets, but the limit per section is {TARGETS_MAX}: use filters to split it into \
             several sections"
        )),
    }
}

/// An empty setting is an absent one, as in Prometheus.
fn non_empty(text: Option<&impl AsRef<str>>) -> Option<&str> {
    text.map(AsRef::as_ref).filter(|text| !text.is_empty())
}

/// The time that a section gives, or else `default`. Zero is none, as in Prometheus.
pub(crate) fn period(given: Option<Period>, default: Duration) -> Duration {
    let ms = given.map_or(0, |period| u64::try_from(period.ms).unwrap_or(0));
    if ms == 0 { default } else { Duration::from_millis(ms) }
}

/// Ticks at once, and then `interval` after the last tick, or later if somebody was busy.
pub(crate) fn every(interval: Duration) -> Interval {
    let mut times = tokio::time::interval(interval);
    times.set_missed_tick_behavior(MissedTickBehavior::Delay);
    times
}

impl<L: Listing> Provider for Refreshed<L> {
    async fn run(mut self, groups: GroupSender) {
        let mut times = every(self.interval);
        loop {
            times.tick().await;
            match self.listing.list().await {
                Ok(listed) => groups.replace_all(listed),
                Err(reason) => groups.fail(&reason),
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
