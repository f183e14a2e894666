//! Passes the reports of the nodes to the [policy](crate::meta::placement::splitting) for splits, and carries out its decisions.

use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use crate::control_plane::host::Host;
use crate::control_plane::split::start::start;
use crate::meta::placement::load::{Loads, Usage};
use crate::meta::placement::splitting::{SplitDecision, SplitPolicy};
use crate::meta::placement::survey::Survey;
use crate::meta::placement::{Presence, update_loads};
use crate::meta::table::{Duty, Table};
use crate::meta::{MetaCommand, MetaReply};

/// After a split could not be started because a node did not respond.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The partitions of a cluster with fewer active series are spread by count.
const WEIGHED_SERIES_MIN: u64 = 10_000;

/// What the leader of the meta group remembers of load.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// With the term to which it belongs.
    policy: Option<(u64, SplitPolicy)>,
    /// Those that placement uses. They outlast a drop in series, so that a pause of the senders moves nothing.
    loads: Loads,
    /// The number of serving nodes in the last table.
    serving: Option<usize>,
    /// The time at which that number last rose.
    joined: Option<Instant>,
}

impl Splitter {
    /// Notes whether a node has joined or was resumed.
    pub(super) fn note_joins(&mut self, table: &Table) {
        let serving = || table.members().filter(|node| node.duty == Duty::Serves);
        let count = serving().count();
        let has_joined = if let Some(before) = self.serving.replace(count) {
            before.max(1) < count
        } else {
            // A node that has just joined or restarted has no earlier table, and can become the leader.
            let replicas_on =
                |node| table.partitions.iter().filter_map(|it| it.replica_on(node)).count();
            let replicas: Vec<usize> = serving().map(|node| replicas_on(node.id)).collect();
            is_uneven(&replicas)
        };
        if has_joined {
            self.joined = Some(Instant::now());
        }
    }

    /// Adds the loads to `presence`, and starts or calls off at most one split. Returns whether `table` may be outdated by that.
    pub(super) async fn step(
        &mut self,
        table: &Table,
        presence: &mut Presence,
        host: &Host,
    ) -> bool {
        self.note_joins(table);
        if !table.scales() {
            return false;
        }
        let (status, config) = (&host.status, &host.config.cluster);
        let term = status.meta.group.status().vote.term;
        let wait = config.split_wait.unwrap_or(config.replace_after * 2);
        self.policy.take_if(|(known, _)| *known != term);
        let (_, policy) = self
            .policy
            .get_or_insert_with(|| (term, SplitPolicy::new(config.split_series_min, wait)));
        let reports = status.recent_loads(&presence.answering).await;
        let reported = Usage::of_all(reports.values().flat_map(|report| &report.replicas));
        let now = Instant::now();
        let mut survey = Survey::new(table, &reports, policy.observe(table, &reported, now));
        survey.slow.clone_from(&presence.slow);
        let series = survey.usage.values().map(|usage| usage.active_series).sum();
        let has_load = is_weighed(series, config.split_series_min);
        // The survey lags behind the reports until the leaders have measured their partitions.
        let reported_series = reported.values().map(|usage| usage.active_series).sum();
        let may_have_load = is_weighed(reported_series, config.split_series_min)
            || table.partitions.iter().any(|it| !reported.contains_key(&it.id));
        // The founders of a cluster join too, but its first series may be a burst like any other.
        let is_empty = !has_load && !may_have_load && !survey.loads.is_empty();
        self.joined = self.joined.filter(|at| now < *at + wait && !is_empty);
        survey.has_grown = self.joined.is_some();
        if has_load {
            update_loads(&mut self.loads, survey.loads.clone());
        } else if self.loads.len() != survey.loads.len() {
            self.loads.clear();
        }
        presence.loads.clone_from(&self.loads);
        presence.defers_balancing = policy.defers_balancing(&survey, now);
        status.set_making_room(policy.making_room(&survey));
        match policy.next(&survey, now) {
            None => return false,
            Some(SplitDecision::Start(id, reason)) => {
                match Box::pin(start(status, &survey, id, reason, None)).await {
                    Ok(MetaReply::Changed) => {}
                    // It cannot be divided, or a command was faster.
                    Ok(_) => policy.pause(id, now + wait),
                    Err(error) => {
                        warn!(partition = id.0, %error, "failed to start a split; will retry");
                        policy.pause(id, now + RETRY_DELAY.min(wait));
                    }
                }
            }
            Some(SplitDecision::CallOff(partition)) => {
                warn!(partition = partition.0, "canceling a split whose copy does not finish");
                let command = MetaCommand::Split { partition, nodes: Vec::new() };
                if let Err(error) = status.meta.execute(&command).await {
                    warn!(partition = partition.0, %error, "failed to cancel a split; will retry");
                }
            }
        }
        true
    }
}

/// Whether one node has at most two thirds of the `replicas` of another, as it does after a join. A difference of
/// one replica is normal.
fn is_uneven(replicas: &[usize]) -> bool {
    let most = replicas.iter().copied().max().unwrap_or_default();
    replicas.iter().any(|count| count + 1 < most && 3 * count <= 2 * most)
}

/// Whether a cluster with so many active `series` is balanced by load. One that is large enough to split is.
fn is_weighed(series: u64, split_series_min: u64) -> bool {
    series >= WEIGHED_SERIES_MIN || (1..=series).contains(&split_series_min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_difference_of_replicas_suggests_a_join() {
        assert!(is_uneven(&[6, 6, 0]) && is_uneven(&[6, 4, 6]));
        assert!(!is_uneven(&[9, 7, 9]) && !is_uneven(&[3, 2]) && !is_uneven(&[0, 0]));
    }

    #[test]
    fn a_small_cluster_is_balanced_by_count() {
        let cases = [(9_999, 50_000), (9_999, 0), (10_000, 0), (500, 500)];
        assert_eq!(cases.map(|(series, min)| is_weighed(series, min)), [false, false, true, true]);
    }
}
