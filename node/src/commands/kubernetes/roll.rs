//! `varve kubernetes roll`: replaces the outdated pods of a StatefulSet. [`decision`] chooses each action.
//!
//! With `podManagementPolicy: Parallel`, Kubernetes' own rolling update stops a ready pod while another one is down.

mod decision;
mod objects;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::{Context, ensure};
use chassis::SystemClock;
use clap::Args;
use config::parse_duration;
use model::Clock;
use serde::de::IgnoredAny;
use serde_json::json;

use self::decision::{Action, Obstacle, next_action};
use self::objects::{Pod, PodList, StatefulSet};
use super::{Connection, ConnectionFlags, Progress};
use crate::commands::output::{printable, report};

const RUN_AGAIN: &str = "run the upgrade or this command again to continue";

#[derive(Debug, Args)]
pub(crate) struct Roll {
    /// Name of the StatefulSet.
    #[arg(long, value_name = "NAME")]
    statefulset: String,
    /// Maximum time for the whole rollout. Run the command again to resume.
    #[arg(long, default_value = "30m", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Roll {
    pub(super) fn run(&self) -> anyhow::Result<()> {
        let (connection, namespace) = (self.connection.connect()?, self.connection.namespace()?);
        let step = || connection.runtime.block_on(self.step(&connection, &namespace));
        connection.repeat(self.timeout, step)?;
        report(&format!("all pods of {} are current and ready", self.statefulset));
        Ok(())
    }

    async fn step(&self, connection: &Connection, namespace: &str) -> anyhow::Result<Progress> {
        let (api, name) = (&connection.api, self.statefulset.as_str());
        let path = ["apis", "apps", "v1", "namespaces", namespace, "statefulsets", name];
        let set = api.get::<StatefulSet>(&path, &[]).await;
        let set = set.with_context(|| format!("cannot read StatefulSet {name}"))?;
        ensure!(
            set.is_updated_on_delete(),
            "Kubernetes replaces the pods of StatefulSet {name} itself; this command needs `updateStrategy.type: OnDelete`"
        );
        let (path, selector) = (["api", "v1", "namespaces", namespace, "pods"], set.selector());
        let pods = api.get::<PodList>(&path, &[("labelSelector", selector.as_str())]).await;
        let pods = pods.with_context(|| format!("cannot list the pods of {name}"))?.items;
        match next_action(&set, &pods, SystemClock.now_ms()) {
            Action::Done => Ok(Progress::Done),
            Action::AwaitController => Ok(Progress::Waiting {
                reason: format!("waiting for Kubernetes to observe the change of {name}"),
                remedy: format!("check kube-controller-manager, and {RUN_AGAIN}"),
            }),
            Action::AwaitPod { name, obstacle, outdated } => {
                Ok(blocked(namespace, &name, obstacle, &outdated))
            }
            Action::Delete(pod) => delete(connection, namespace, pod).await,
            Action::Evict(pod) => evict(connection, namespace, pod).await,
        }
    }
}

/// Deletes `pod` unless it has changed since it was listed: it may have become ready.
async fn delete(connection: &Connection, namespace: &str, pod: &Pod) -> anyhow::Result<Progress> {
    let name = pod.metadata.name.as_str();
    let options = json!({
        "preconditions": {"uid": pod.metadata.uid, "resourceVersion": pod.metadata.resource_version},
    });
    let path = ["api", "v1", "namespaces", namespace, "pods", name];
    let deleted = connection.api.delete::<IgnoredAny>(&path, &options).await;
    deleted.with_context(|| format!("cannot delete pod {name}"))?;
    let reason = format!("deleted the outdated pod {name}");
    Ok(Progress::Waiting { reason, remedy: RUN_AGAIN.to_owned() })
}

/// The disruption budget refuses an eviction if another pod has stopped since the list, such as by the drain of a node.
async fn evict(connection: &Connection, namespace: &str, pod: &Pod) -> anyhow::Result<Progress> {
    let name = pod.metadata.name.as_str();
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": name, "namespace": namespace},
        "deleteOptions": {"preconditions": {"uid": pod.metadata.uid}},
    });
    let path = ["api", "v1", "namespaces", namespace, "pods", name, "eviction"];
    match connection.api.post::<IgnoredAny>(&path, &eviction).await {
        Err(error) if error.status == Some(429) => Ok(Progress::Waiting {
            reason: format!("waiting to evict pod {name}: {}", printable(&error.message)),
            remedy: format!(
                "see `kubectl --namespace {namespace} describe poddisruptionbudgets`, and {RUN_AGAIN}"
            ),
        }),
        evicted => {
            evicted.with_context(|| format!("cannot evict pod {name}"))?;
            let reason = format!("evicted the outdated pod {name}");
            Ok(Progress::Waiting { reason, remedy: RUN_AGAIN.to_owned() })
        }
    }
}

/// What to say while pod `name` keeps the `outdated` pods from being replaced.
fn blocked(namespace: &str, name: &str, obstacle: Obstacle, outdated: &[&str]) -> Progress {
    let kubectl = format!("kubectl --namespace {namespace}");
    let mut remedy = match obstacle {
        Obstacle::Missing => format!("`{kubectl} get events` shows why it is not created"),
        Obstacle::Terminating => {
            format!("if its machine is gone, delete the Kubernetes node; then {RUN_AGAIN}")
        }
        Obstacle::NotReady => format!(
            "see `{kubectl} describe pod {name}` and its log; then roll back, or repair it and {RUN_AGAIN}"
        ),
        Obstacle::RecentlyReady => RUN_AGAIN.to_owned(),
    };
    if !outdated.is_empty() {
        remedy += &format!(
            ". To update the other pods anyway, which interrupts writes and queries, run `{kubectl} delete pod {}`",
            outdated.join(" ")
        );
    }
    Progress::Waiting { reason: format!("waiting for pod {name}, which {obstacle}"), remedy }
}
