//! What the meta group's leader does: keeps a replica of it on every node, a few of which vote, and has
//! the table say where partitions should live.

use std::collections::BTreeSet;
use std::time::Duration;

use chassis::problems::Problems;
use chassis::telemetry::list;
use consensus::{Group, Members};
use tokio::time::Instant;
use tracing::{info, warn};

use super::arrivals::Arrivals;
use super::departures::Departures;
use super::disk::{self, Unfit};
use super::leader_preferences::LeaderPreferences;
use super::losses::{Losses, losses_max};
use super::meta_voters::Candidates;
use super::pace::Outcome;
use super::placement_problems::PlacementProblems;
use super::sizes;
use super::splits::Splitter;
use super::stragglers::Stragglers;
use crate::control_plane::founders;
use crate::control_plane::host::Host;
use crate::meta::placement::{self, Presence};
use crate::meta::table::{Duty, Node, Table};
use crate::meta::{Meta, MetaCommand};

/// The next thing that is missing in the meta group itself.
#[derive(Debug, PartialEq, Eq)]
enum MetaGroupStep {
    Done,
    AddLearner(u64, u64),
    RemoveLearner(u64),
    SetVoters(BTreeSet<u64>),
    TransferLeadership,
    TransferLeadershipTo(u64),
}

/// What this node does for the cluster while it leads the meta group, and what it remembers between two looks.
#[derive(Debug)]
pub(super) struct MetaLeader {
    losses: Losses,
    stragglers: Stragglers,
    preferences: LeaderPreferences,
    splitter: Splitter,
    arrivals: Arrivals,
    departures: Departures,
    problems: PlacementProblems,
    /// The term in which the last pass found nothing to do.
    settled_in: Option<u64>,
}

impl MetaLeader {
    /// Remembers nothing yet. A node that was given up counts for `loss_memory`.
    pub(super) fn new(loss_memory: Duration, problems: &Problems) -> Self {
        Self {
            losses: Losses::new(loss_memory),
            stragglers: Stragglers::default(),
            preferences: LeaderPreferences::default(),
            splitter: Splitter::default(),
            arrivals: Arrivals::default(),
            departures: Departures::default(),
            problems: PlacementProblems::new(problems),
            settled_in: None,
        }
    }

    /// Takes one step for the group itself, and plans what is missing for partitions. Nodes that were silent for
    /// `replace_after` are not waited for.
    pub(super) async fn lead(&mut self, host: &Host, replace_after: Duration) -> Outcome {
        let group = &host.status.meta.group;
        let term = group.status().vote.term;
        // A leader that has been confirmed in this term has the newest table, unless it is cut off. Then nodes are silent,
        // and the next pass asks again; a proposal needs a quorum in any case.
        let table = match self.settled_in.take() {
            Some(settled_in) if settled_in == term => Some(group.machine().table()),
            _ => agreed(group).await,
        };
        let Some(table) = table else { return Outcome::Waiting };
        let mut presence = presence(group, &table, replace_after);
        let step = {
            let (own, has_caught_up) = (group.id().replica, &|replica| group.is_caught_up(replica));
            let candidates = Candidates { own, absent: &presence.absent, has_caught_up };
            next(&table, &group.members(), &candidates)
        };
        let mut silent: Vec<u64> = table.members().map(|node| node.id).collect();
        silent.retain(|node| !presence.answering.contains(node));
        let mut outcome = match step {
            MetaGroupStep::Done => Outcome::waiting_if(!silent.is_empty()),
            _ => Outcome::Advanced,
        };
        let done = match step {
            MetaGroupStep::Done => Ok(()),
            MetaGroupStep::AddLearner(replica, node) => group.add_learner(replica, node).await,
            MetaGroupStep::RemoveLearner(replica) => group.remove_learner(replica).await,
            MetaGroupStep::SetVoters(voters) => {
                info!(voters = list(&voters), "changing the voters of the meta group");
                group.set_voters(voters, true).await
            }
            MetaGroupStep::TransferLeadership => {
                group.transfer_leadership().await;
                return Outcome::Waiting;
            }
            MetaGroupStep::TransferLeadershipTo(replica) => {
                group.transfer_leadership_to(replica).await;
                return Outcome::Waiting;
            }
        };
        if let Err(error) = done {
            warn!(%error, "failed to change the meta group");
            outcome = Outcome::Waiting;
        }
        self.forget_departed(group, term, &table).await;
        self.losses.limit(Instant::now(), &table, &mut presence.absent);
        self.stragglers.find(&table, &mut presence, host).await;
        presence.chosen = self.preferences.update(&table);
        // A split comes first: it copies straight to the nodes that a move would fill.
        if self.splitter.step(&table, &mut presence, host).await {
            return outcome.max(Outcome::Waiting);
        }
        let outcome = outcome.max(self.place(&table, &mut presence, host).await);
        self.problems.update(&table, presence, &group.members(), &silent);
        self.settled_in = (outcome == Outcome::Settled).then_some(term);
        outcome
    }

    /// Forgets a node that has long been silent and without replicas.
    async fn forget_departed(&mut self, group: &Group<Meta>, term: u64, table: &Table) {
        let departed = self.departures.next(term, Instant::now(), table, |node| {
            let is_own = node.meta_replica == group.id().replica;
            if is_own { Duration::ZERO } else { group.silence(node.meta_replica) }
        });
        let Some(node) = departed else { return };
        info!(node, "forgetting a node that has been down and without replicas for a day");
        let command = MetaCommand::Assign { node, duty: Duty::Gone };
        if let Err(error) = group.execute(command.encode()).await {
            warn!(node, %error, "failed to forget a node; will retry");
        }
    }

    /// The same for a node without a cluster address, which only splits partitions.
    pub(super) async fn lead_alone(&mut self, table: &Table, host: &Host) -> Outcome {
        Outcome::waiting_if(self.splitter.step(table, &mut Presence::default(), host).await)
    }

    /// Has the table say where partitions should live.
    async fn place(&mut self, table: &Table, presence: &mut Presence, host: &Host) -> Outcome {
        // Sizes only allow more moves at once, so nobody is asked for them unless there is one.
        presence.small = table.partitions.iter().map(|partition| partition.id).collect();
        if placement::plan(table, presence).is_empty() {
            return Outcome::Settled;
        }
        sizes::measure(table, presence, host).await;
        let plan = plan(table, presence, host).await;
        let (ready, expected) = (presence.answering.len(), host.config.cluster.peers.len());
        if placement::is_unplaced(table) {
            if self.arrivals.are_awaited(ready, expected, Instant::now()) {
                return Outcome::Waiting;
            }
            Box::pin(founders::start_at_older_founders(table, host)).await;
        }
        let group = &host.status.meta.group;
        for (partition, nodes) in plan {
            // Nodes were asked meanwhile. What has changed is planned anew by the next look.
            if !group.machine().with_table(|now| now.is_as_planned(partition, table)) {
                continue;
            }
            info!(partition = partition.0, nodes = list(&nodes), "placing a partition");
            self.preferences.has_planned(partition, &nodes);
            let command = MetaCommand::Place { partition, nodes };
            if let Err(error) = group.execute(command.encode()).await {
                warn!(%error, "failed to change the placement of a partition");
                break;
            }
        }
        Outcome::Waiting
    }

    /// A pass while another node leads. Joins are noted in case this one takes over. Preferred leaders are forgotten,
    /// because it could not tell the other node's plans from an operator's choices.
    pub(super) fn follow(&mut self, table: &Table) {
        self.splitter.note_joins(table);
        self.problems.clear();
        self.preferences = LeaderPreferences::default();
    }
}

/// Where partitions should live. A node whose disk is not well gets nothing that another one can take.
async fn plan(table: &Table, presence: &mut Presence, host: &Host) -> Vec<disk::Placement> {
    loop {
        let plan = placement::plan(table, presence);
        let Unfit { unable, slow } = disk::unfit(&plan, table, host).await;
        if unable.is_empty() && slow.is_subset(&presence.slow) {
            return plan;
        }
        // Each round leaves fewer to choose from.
        presence.answering.retain(|node| !unable.contains(node));
        presence.slow.extend(slow);
    }
}

/// What the cluster has agreed on, if this node leads. One that was elected a moment ago may still have the table of
/// its last start, with nodes that have long been gone.
pub(super) async fn agreed(group: &Group<Meta>) -> Option<Table> {
    group.ensure_linearizable().await.ok()?;
    Some(group.machine().table())
}

fn presence(group: &Group<Meta>, table: &Table, replace_after: Duration) -> Presence {
    let is_other = |node: &Node| node.meta_replica != group.id().replica;
    let answers = |node: &&Node| !is_other(node) || group.is_caught_up(node.meta_replica);
    let is_silent =
        |node: &Node| is_other(node) && group.silence(node.meta_replica) >= replace_after;
    Presence {
        answering: table.nodes.iter().filter(answers).map(|node| node.id).collect(),
        absent: absent(table, is_silent),
        ..Presence::default()
    }
}

/// The nodes that are not waited for any more. When several are silent at once, or all of more than one zone, the
/// network is more likely at fault than their disks: then all are waited for that have something.
pub(super) fn absent(table: &Table, is_silent: impl Fn(&Node) -> bool) -> BTreeSet<u64> {
    let serving = || table.nodes.iter().filter(|node| node.duty == Duty::Serves);
    // Whoever has been replaced, and never forgotten, says nothing about the others.
    let (lost, empty): (Vec<&Node>, Vec<&Node>) =
        serving().filter(|node| is_silent(node)).partition(|node| table.has_replicas_on(node.id));
    let is_dead = |zone: &str| serving().all(|node| node.zone != zone || is_silent(node));
    let zones: BTreeSet<&str> = lost.iter().map(|node| node.zone.as_str()).collect();
    let dead_zones = zones.into_iter().filter(|zone| !zone.is_empty() && is_dead(zone)).count();
    let given_up = if lost.len() > losses_max(table) || dead_zones > 1 { Vec::new() } else { lost };
    given_up.into_iter().chain(empty).map(|node| node.id).collect()
}

fn next(table: &Table, members: &Members, candidates: &Candidates<'_>) -> MetaGroupStep {
    let present: Vec<&Node> = table.members().collect();
    // A founder is not in the table before it has said where it is.
    let own = table.nodes.iter().find(|node| node.meta_replica == candidates.own);
    let Some(own) = own else { return MetaGroupStep::Done };
    if let Some(node) = present.iter().find(|node| members.node(node.meta_replica).is_none()) {
        return MetaGroupStep::AddLearner(node.meta_replica, node.id);
    }
    let mut wanted = candidates.voters(table, members);
    // A draining leader transfers first if it can, so that no intermediate quorum depends on it.
    if own.duty == Duty::Drains && !wanted.contains(&own.meta_replica) {
        let can_lead =
            |it: &u64| members.voters.contains_key(it) && (candidates.has_caught_up)(*it);
        if let Some(successor) = wanted.iter().copied().find(can_lead)
            && !members.is_changing
        {
            return MetaGroupStep::TransferLeadershipTo(successor);
        }
        wanted.insert(own.meta_replica);
    }
    // A leader that was given up although it lives stays until another one has taken over.
    let has_to_go = own.duty == Duty::Gone;
    if has_to_go {
        // Others cannot reach it any more, so a single successor could not be elected.
        if wanted.len() == 1 {
            wanted.extend(members.voters.keys().copied());
        }
        wanted.insert(own.meta_replica);
    }
    let current: BTreeSet<u64> = members.voters.keys().copied().collect();
    if members.is_changing || wanted != current {
        return MetaGroupStep::SetVoters(wanted);
    }
    if has_to_go {
        return MetaGroupStep::TransferLeadership;
    }
    // One that was given up and lives goes on listening until it has heard that it has nothing to lead any more.
    let is_stray = |(replica, node): &(&u64, &u64)| {
        present.iter().all(|known| known.meta_replica != **replica)
            && !table.has_replicas_on(**node)
    };
    let stray = members.learners.iter().find(is_stray);
    stray.map_or(MetaGroupStep::Done, |(replica, _)| MetaGroupStep::RemoveLearner(*replica))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::PartitionId;

    use super::*;
    use crate::meta::table::Partition;
    use model::machine::ReplicaLocation;

    fn table(zones: &[&str]) -> Table {
        let node = |(id, zone): (u64, &&str)| Node {
            id,
            ident: [0; 16],
            meta_replica: id,
            duty: Duty::Serves,
            address: String::new(),
            zone: (*zone).to_owned(),
        };
        Table { nodes: (1..).zip(zones).map(node).collect(), ..Table::default() }
    }

    fn members(voters: &[u64], learners: &[u64]) -> Members {
        let nodes = |ids: &[u64]| ids.iter().map(|id| (*id, *id)).collect::<BTreeMap<_, _>>();
        Members { voters: nodes(voters), learners: nodes(learners), ..Members::default() }
    }

    fn next(table: &Table, members: &Members, absent: &[u64]) -> MetaGroupStep {
        let absent: BTreeSet<u64> = absent.iter().copied().collect();
        let has_caught_up = |replica| !absent.contains(&replica);
        let candidates = Candidates { own: 1, absent: &absent, has_caught_up: &has_caught_up };
        super::next(table, members, &candidates)
    }

    fn set(ids: &[u64]) -> MetaGroupStep {
        MetaGroupStep::SetVoters(ids.iter().copied().collect())
    }

    #[test]
    fn every_node_listens_and_an_odd_number_votes() {
        let three = table(&["", "", ""]);
        let next = |table: &Table, members: &Members| next(table, members, &[]);
        assert_eq!(next(&table(&[]), &members(&[1], &[])), MetaGroupStep::Done);
        assert_eq!(next(&three, &members(&[1], &[])), MetaGroupStep::AddLearner(2, 2));
        assert_eq!(next(&three, &members(&[1], &[2, 3])), set(&[1, 2, 3]));
        assert_eq!(next(&three, &members(&[1, 2, 3], &[])), MetaGroupStep::Done);
        assert_eq!(next(&table(&["", ""]), &members(&[1], &[2])), MetaGroupStep::Done);
        let five = table(&["a", "a", "a", "b", "b"]);
        assert_eq!(next(&five, &members(&[1, 2, 3], &[4, 5])), set(&[1, 2, 3, 4, 5]));
    }

    #[test]
    fn who_has_gone_is_replaced_and_dismissed() {
        let mut four = table(&["", "", "", ""]);
        four.nodes[2].duty = Duty::Gone;
        let next = |members: &Members| next(&four, members, &[]);
        assert_eq!(next(&members(&[1, 2, 3], &[4])), set(&[1, 2, 4]));
        assert_eq!(next(&members(&[1, 2, 4], &[3])), MetaGroupStep::RemoveLearner(3));
    }

    #[test]
    fn who_was_given_up_listens_as_long_as_it_has_replicas() {
        let mut four = table(&["", "", "", ""]);
        four.nodes[2].duty = Duty::Gone;
        four.partitions = vec![partition(3)];
        assert_eq!(next(&four, &members(&[1, 2, 4], &[3]), &[]), MetaGroupStep::Done);
    }

    #[test]
    fn a_leader_that_was_given_up_and_lives_hands_over() {
        let mut four = table(&["", "", "", ""]);
        four.nodes[0].duty = Duty::Gone;
        let next = |members: &Members| next(&four, members, &[]);
        assert_eq!(next(&members(&[1, 2, 3], &[4])), set(&[1, 2, 3, 4]));
        assert_eq!(next(&members(&[1, 2, 3, 4], &[])), MetaGroupStep::TransferLeadership);
        four.nodes.pop();
        let step = self::next(&four, &members(&[1, 2, 3], &[]), &[]);
        assert_eq!(step, MetaGroupStep::TransferLeadership, "the successor needs the third vote");
    }

    #[test]
    fn a_voter_that_is_silent_stays_until_another_can_vote() {
        let voters = members(&[1, 2, 3], &[]);
        assert_eq!(next(&table(&["", "", ""]), &voters, &[3]), MetaGroupStep::Done);
        let voters = members(&[1, 2, 3], &[4]);
        assert_eq!(next(&table(&["", "", "", ""]), &voters, &[3]), set(&[1, 2, 4]));
    }

    #[test]
    fn a_draining_leader_transfers_to_the_node_that_stays() {
        let mut table = table(&["", "", ""]);
        table.nodes[..2].iter_mut().for_each(|node| node.duty = Duty::Drains);
        let transfer = MetaGroupStep::TransferLeadershipTo(3);
        assert_eq!(next(&table, &members(&[1, 2, 3], &[]), &[]), transfer);
        table.nodes.remove(1);
        assert_eq!(next(&table, &members(&[1], &[3]), &[3]), MetaGroupStep::Done);
        assert_eq!(next(&table, &members(&[1], &[3]), &[]), set(&[1, 3]));
        assert_eq!(next(&table, &members(&[1, 3], &[]), &[]), transfer);
    }

    /// With its only replica on `node`.
    fn partition(node: u64) -> Partition {
        let replicas = vec![ReplicaLocation { id: 10 + node, node }];
        let id = PartitionId(u32::try_from(node).unwrap());
        Partition { id, generation: 1, replicas, leaving: Vec::new() }
    }

    #[test]
    fn one_silent_node_is_replaced_and_not_half_of_them() {
        let mut three = table(&["", "", ""]);
        three.partitions = (1..=3).map(partition).collect();
        assert_eq!(absent(&three, |node| node.id == 2), BTreeSet::from([2]));
        assert_eq!(absent(&three, |node| node.id >= 2), BTreeSet::new());
        three.partitions.remove(1);
        let both = BTreeSet::from([2, 3]);
        assert_eq!(absent(&three, |node| node.id >= 2), both, "the first has been replaced");
    }

    #[test]
    fn nobody_is_replaced_while_more_than_one_zone_is_silent() {
        let silent = |zones: [&str; 2]| {
            let mut twelve = table(&[&zones[..], &["c"; 10]].concat());
            twelve.partitions = (1..=12).map(partition).collect();
            absent(&twelve, |node| node.id <= 2).len()
        };
        assert_eq!([["a", "a"], ["a", "c"], ["", ""], ["a", "b"]].map(silent), [2, 2, 2, 0]);
    }
}
