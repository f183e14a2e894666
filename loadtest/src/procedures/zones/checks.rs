//! The claims behind "all is well", and the losses that a status can excuse.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use model::{Key, KeyRange, PartitionId, Position, Region, RegionMap, SlotSet, TimeRange};
use testkit::query::QueryClient;

use super::machines::{INITIAL_PARTITIONS, Machines};
use super::workload::{Job, Workload};
use crate::overview::{Overview, Partition};

/// The voters with which the meta group survives the loss of any two nodes.
const META_VOTERS: usize = 5;
/// The longest time by which a replica of a healthy cluster may trail its leader.
const LAG_MAX_MS: i64 = 20_000;

/// The cluster just before nodes were permanently lost.
#[derive(Debug)]
pub(super) struct BeforeLoss {
    pub(super) overview: Overview,
    pub(super) time_ms: i64,
}

/// The samples that the recovery of one partition may have lost.
#[derive(Debug)]
pub(super) struct ReportedLoss {
    region: Region,
    times: TimeRange,
}

impl BeforeLoss {
    /// The losses that the text of the `status` reports, with the exact times from the overview.
    pub(super) fn reported_losses(&self, status: &str, now: &Overview) -> Vec<ReportedLoss> {
        let loss = |partition: &Partition| {
            let id = partition.partition;
            let is_printed = status.contains(&format!("partition {id} was recovered"));
            let recovery = partition.recovery.as_ref().filter(|_| is_printed)?;
            // Every failure leaves a replica of each partition, so no report excuses older samples.
            let start_ms = recovery.lost_after_ms.unwrap_or(0).max(self.time_ms - LAG_MAX_MS);
            let times = TimeRange::new(start_ms, recovery.resumed_ms?);
            Some(ReportedLoss { region: self.region(id), times })
        };
        now.partitions.iter().filter_map(loss).collect()
    }

    /// A bound of a partition's region, which only shrinks. The status has its keys, but only the number of its slots.
    fn region(&self, id: u32) -> Region {
        let partition = self.overview.partitions.iter().find(|it| it.partition == id);
        let keys = partition.and_then(|it| it.keys.as_deref()).and_then(parse_keys);
        let slots = if id < INITIAL_PARTITIONS {
            RegionMap::even(1, INITIAL_PARTITIONS).region(PartitionId(id)).slots()
        } else {
            SlotSet::all()
        };
        Region::new(keys.unwrap_or(KeyRange::ALL), slots)
    }
}

impl ReportedLoss {
    fn covers(&self, position: Position, time_ms: i64) -> bool {
        self.region.contains(position) && self.times.contains(time_ms)
    }
}

fn parse_keys(text: &str) -> Option<KeyRange> {
    let (first, last) = text.split_once('-')?;
    let key = |hex: &str| u64::from_str_radix(hex, 16).ok().map(Key);
    Some(KeyRange { first: key(first)?, last: key(last)? })
}

/// Checks that a tick from after `since_ms` is acknowledged, and that each member has accepted its last write.
pub(super) fn writes(
    machines: &Machines,
    workload: &Workload,
    since_ms: i64,
) -> anyhow::Result<()> {
    for machine in machines.members() {
        if let Some(refusal) = workload.refusal(machine) {
            bail!("the last write to node-{machine} has failed: {refusal}");
        }
    }
    let has_progressed = workload.ticks_ms().last().is_some_and(|time_ms| *time_ms > since_ms);
    ensure!(has_progressed, "no new write was acknowledged");
    Ok(())
}

/// Checks that the cluster consists of the expected machines, and that its groups are complete and spread over the zones.
pub(super) fn placement(machines: &Machines, now: &Overview) -> anyhow::Result<()> {
    let mut zones = BTreeMap::new();
    let mut members = Vec::new();
    for node in &now.nodes {
        let machine = machines.at(&node.address).context("a node has an unknown address")?;
        zones.insert(node.node, machines.zone(machine));
        members.push(machine);
    }
    members.sort_unstable();
    let expected = machines.members();
    ensure!(members == expected, "the cluster has the machines {members:?}, not {expected:?}");
    if let Some(machine) = machines.lost.iter().find(|it| machines.is_running(**it)) {
        bail!("node-{machine} was removed and still runs, but no status has said to stop it");
    }
    ensure!(now.is_whole(), "a partition lacks a leader or a replica");
    for partition in &now.partitions {
        let nodes: Vec<u64> = partition.replicas.iter().map(|replica| replica.node).collect();
        if let Some(zone) = avoidable_majority(&zones, &nodes) {
            bail!("zone {zone} has a majority of partition {}, on {nodes:?}", partition.partition);
        }
    }
    let voters = &now.meta_voters;
    if let Some(zone) = avoidable_majority(&zones, voters) {
        bail!("zone {zone} has a majority of the meta voters {voters:?}");
    }
    // Version 0.4.0 does not report its voters.
    let has_enough = voters.is_empty() || voters.len() == expected_voters(&zones);
    ensure!(has_enough, "the meta group has the voters {voters:?}");
    Ok(())
}

/// Five voters, or three if there are too few nodes, or if one of three `zones` would have most of five.
fn expected_voters(zones: &BTreeMap<u64, &str>) -> usize {
    let is_crowded = can_spread(zones, 3) && !can_spread(zones, META_VOTERS);
    if zones.len() < META_VOTERS || is_crowded { 3 } else { META_VOTERS }
}

/// Whether `count` of the nodes can be chosen so that none of at least three `zones` has a majority.
fn can_spread(zones: &BTreeMap<u64, &str>, count: usize) -> bool {
    let mut sizes = BTreeMap::<&str, usize>::new();
    for zone in zones.values() {
        *sizes.entry(*zone).or_default() += 1;
    }
    let room: usize = sizes.values().map(|size| (count / 2).min(*size)).sum();
    sizes.len() >= 3 && room >= count
}

/// The zone with most nodes of `group`, if the `zones` of all nodes allow a placement without one.
fn avoidable_majority<'a>(zones: &BTreeMap<u64, &'a str>, group: &[u64]) -> Option<&'a str> {
    if !can_spread(zones, group.len()) {
        return None;
    }
    let minority = group.len() / 2;
    let used: Vec<&'a str> = group.iter().filter_map(|node| zones.get(node).copied()).collect();
    used.iter().copied().find(|zone| used.iter().filter(|other| *other == zone).count() > minority)
}

/// Checks that Prometheus has the ticks up to `until_ms`.
pub(super) fn forwarding(
    machines: &Machines,
    workload: &Workload,
    losses: &[ReportedLoss],
    until_ms: i64,
) -> anyhow::Result<()> {
    let mut ticks_ms = workload.ticks_ms();
    ticks_ms.retain(|time_ms| *time_ms <= until_ms);
    let client = QueryClient::new(&machines.prometheus.url);
    compare_ticks(&client, &ticks_ms, losses).map(drop).context("in Prometheus")
}

/// Checks that each member returns all ticks and the history. Returns the number of samples that are lost as reported.
pub(super) fn reads(
    machines: &Machines,
    workload: &Workload,
    losses: &[ReportedLoss],
) -> anyhow::Result<usize> {
    let mut lost = 0;
    for machine in machines.members() {
        let client = machines.client(machine);
        let place = || format!("on node-{machine}");
        lost = compare_ticks(&client, &workload.ticks_ms(), losses).with_context(place)?.max(lost);
        let history_ms = workload.retained_history_ms(machines.size_limit);
        Job::History.compare(&client, history_ms, |_, _| false).with_context(place)?;
    }
    Ok(lost)
}

fn compare_ticks(
    client: &QueryClient,
    ticks_ms: &[i64],
    losses: &[ReportedLoss],
) -> anyhow::Result<usize> {
    Job::Live.compare(client, ticks_ms, |position, time_ms| {
        losses.iter().any(|loss| loss.covers(position, time_ms))
    })
}

#[cfg(test)]
mod tests {
    use model::Slot;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_majority_in_one_zone_counts_only_if_three_zones_have_room() {
        let majority = |layout: &'static str, group: &[u64]| {
            avoidable_majority(&(1_u64..).zip(layout.split(' ')).collect(), group)
        };
        assert_eq!(majority("a a b c", &[1, 2, 3]), Some("a"));
        assert_eq!(majority("a a b c", &[1, 3, 4]), None);
        assert_eq!(majority("a a b b", &[1, 2, 3]), None);
        assert_eq!(majority("a a a b c", &[1, 2, 3, 4, 5]), None);
        assert_eq!(majority("a a a b c c", &[1, 2, 3, 4, 5]), Some("a"));
    }

    #[test]
    fn five_voters_are_expected_unless_one_of_three_zones_would_have_most() {
        let voters =
            |layout: &'static str| expected_voters(&(1_u64..).zip(layout.split(' ')).collect());
        assert_eq!(["a a b c", "a a a b c", "a a b b c", "a a a b b"].map(voters), [3, 3, 5, 5]);
    }

    #[test]
    fn a_report_excuses_only_its_partition_and_its_times() {
        let partition = json!({
            "partition": 0, "series": 5, "replicas": [], "keys": "0000000000000000-00000000000000ff",
            "recovery": {"lost_after_ms": 95_000, "resumed_ms": 200_000},
        });
        let now: Overview =
            serde_json::from_value(json!({"nodes": [], "partitions": [partition]})).unwrap();
        let mut before = BeforeLoss { overview: now.clone(), time_ms: 100_000 };
        assert!(before.reported_losses("all is well", &now).is_empty());

        let status = "partition 0 was recovered at noon";
        let loss = before.reported_losses(status, &now).remove(0);
        let inside = Position { key: Key(0xff), slot: Slot(0) };
        let covered = [94_000, 96_000, 201_000].map(|time_ms| loss.covers(inside, time_ms));
        assert_eq!(covered, [false, true, false]);
        assert!(!loss.covers(Position { key: Key(0x100), ..inside }, 96_000));
        assert!(!loss.covers(Position { slot: Slot(u16::MAX), ..inside }, 96_000));

        before.time_ms = 150_000;
        let loss = before.reported_losses(status, &now).remove(0);
        assert!(!loss.covers(inside, 96_000), "a survivor had that sample");
    }
}
