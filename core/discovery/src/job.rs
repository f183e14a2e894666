//! All groups of one job, from the configuration itself and from providers.

use std::sync::Arc;
use std::time::Duration;

use config::sections::discovery::{Discovery, lists};
use futures::FutureExt;
use futures::future::select_all;
use model::relabel::LabelMap;
use tokio::sync::watch;

use crate::group::{ADDRESS, TargetGroup, TargetGroups};
use crate::metrics::JobTargets;
use crate::provider::Found;

/// From a change until it is taken up: a provider seldom tells of one alone.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// From one change that is taken up to the next.
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// How long nothing may change until a job that is looked at once is taken to be complete: some registries are asked for
/// each of their services.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// What a job finds.
#[derive(Debug)]
pub(crate) struct JobGroups {
    /// Those that the configuration lists.
    listed: TargetGroups,
    /// What each provider of the job has found.
    found: Vec<watch::Receiver<Found>>,
    targets: JobTargets,
}

impl JobGroups {
    pub(crate) fn new(
        settings: &Discovery,
        found: Vec<watch::Receiver<Found>>,
        targets: JobTargets,
    ) -> Self {
        let lists = settings.static_configs.iter().flatten().enumerate();
        let groups = lists.map(|(i, list)| Arc::new(listed_group(i.to_string(), list)));
        Self { listed: groups.collect(), found, targets }
    }

    /// All groups as of now.
    pub(crate) fn gather(&mut self) -> TargetGroups {
        let mut groups = self.listed.clone();
        for found in &mut self.found {
            groups.extend(found.borrow_and_update().groups().cloned());
        }
        self.targets.show(groups.iter().map(|group| group.targets.len()).sum());
        groups
    }

    /// The same, unless a provider has not succeeded yet.
    pub(crate) fn gather_complete(&mut self) -> Result<TargetGroups, String> {
        let missing = self.found.iter().find_map(|found| {
            let found = found.borrow();
            let failure =
                found.initial_failure().map(|it| format!("service discovery failed: {it}"));
            let pending = || "service discovery has not completed yet".to_owned();
            failure.or_else(|| (!found.is_known()).then(pending))
        });
        let groups = self.gather();
        missing.map_or(Ok(groups), Err)
    }

    /// As [`Self::follow`], once every provider has succeeded.
    pub(crate) async fn follow_complete(
        &mut self,
        sender: &watch::Sender<Result<TargetGroups, String>>,
    ) {
        while sender.borrow().is_err() {
            // A provider that recovers without finding a target reports no change.
            _ = tokio::time::timeout(CHANGE_INTERVAL, self.changed()).await;
            tokio::time::sleep(SETTLE_TIME).await;
            send_if_changed(sender, self.gather_complete());
        }
        self.follow(sender, Ok).await;
    }

    /// Sends all groups whenever any have changed. Never completes.
    pub(crate) async fn follow<T: PartialEq + Send + Sync>(
        &mut self,
        sender: &watch::Sender<T>,
        wrap: fn(TargetGroups) -> T,
    ) {
        loop {
            self.changed().await;
            tokio::time::sleep(SETTLE_TIME).await;
            send_if_changed(sender, wrap(self.gather()));
            tokio::time::sleep(CHANGE_INTERVAL - SETTLE_TIME).await;
        }
    }

    /// Completes when every provider has answered or failed, and nothing has changed since for a moment.
    pub(crate) async fn known(&mut self) {
        for found in &mut self.found {
            // The sender lives as long as anybody subscribes.
            drop(found.wait_for(Found::is_known).await);
        }
        if !self.found.is_empty() {
            while tokio::time::timeout(QUIET_TIME, self.changed()).await.is_ok() {}
        }
    }

    /// Why the providers have failed that did so the last time.
    pub(crate) fn failures(&self) -> Vec<String> {
        self.found.iter().filter_map(|found| found.borrow().failure().map(str::to_owned)).collect()
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        self.found.iter().filter_map(|found| found.borrow().warning().map(str::to_owned)).collect()
    }

    async fn changed(&mut self) {
        if self.found.is_empty() {
            return std::future::pending().await;
        }
        drop(select_all(self.found.iter_mut().map(|found| found.changed().boxed())).await);
    }
}

fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|earlier| {
        let has_changed = *earlier != value;
        if has_changed {
            *earlier = value;
        }
        has_changed
    });
}

/// The group that a list stands for, in the configuration or elsewhere.
pub(crate) fn listed_group(source: String, list: &lists::Static) -> TargetGroup {
    let labels = list.labels.iter().flatten();
    TargetGroup {
        source,
        labels: labels.map(|(name, value)| (name.clone(), value.0.clone())).collect(),
        targets: list
            .addresses()
            .map(|address| LabelMap::from([(ADDRESS.to_owned(), address.to_owned())]))
            .collect(),
    }
}
