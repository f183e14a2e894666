//! `varve cluster remove`: takes nodes out of a cluster, dead or alive.
//!
//! Unreachable nodes are forgotten first. If that loses data, it needs `--permanently-stopped`. Live nodes are then drained
//! together. A forgotten node cannot be reached, even while it votes in the meta group. To keep the quorum, they are forgotten
//! one at a time, and only while all that stay respond.
//!
//! Each step follows from the cluster's state, so an interrupted command can be run again for the remaining nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{bail, ensure};
use cluster::overview::{NodeOverview, Overview, PartitionOverview, remove_command};
use tokio::time::Instant;

use super::command::execute;
use super::{loss, overview, pause};
use crate::commands::output::print;
use crate::commands::server::Server;

/// Nodes of older levels do not report forgotten voters.
const LEVEL_MIN: u32 = 16;
/// Nodes of older levels neither recover partitions, nor move the meta group's only vote off a draining node.
const RECOVERY_LEVEL: u32 = 17;
/// Follows a host that need not be in the cluster, so that the Helm hook can be repeated.
const ANY_PORT: &str = ":*";
/// A node counts as dead after this silence. A leader takes five seconds to notice that it has lost its quorum.
const SILENCE_MIN: Duration = Duration::from_secs(6);
/// A quorum counts as lost after this time, even if most of the replicas respond.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Attempts for a step. A command fails while the meta group changes its leader, which a removal can cause.
const ATTEMPTS_MAX: u32 = 5;

#[derive(Debug, PartialEq, Eq)]
enum RemovalStep {
    /// Commands for the cluster.
    Give(Vec<String>),
    /// These nodes are removed without a drain, unless they respond soon.
    Unreachable(Vec<u64>),
    /// The reason for waiting, and the way out.
    Wait(String),
    Done,
}

/// One run of the command.
struct Removal<'a> {
    server: &'a Server,
    nodes: Vec<u64>,
    /// `--permanently-stopped`.
    is_confirmed: bool,
    has_changed: bool,
    /// Consecutive failures of commands.
    failures: u32,
}

/// Removes the nodes with these `names`. `is_confirmed` is `--permanently-stopped`.
pub(super) fn run(server: &Server, names: &[String], is_confirmed: bool) -> anyhow::Result<()> {
    let before = overview(server)?;
    let nodes = resolve(&before, names)?;
    let is_known = |name: &&String| !named(&before, name).is_empty();
    for name in names.iter().filter(|name| !is_known(name)) {
        print(&format!("{name} is not a node of the cluster; varve cluster nodes lists them"))?;
    }
    let mut removal = Removal { server, nodes, is_confirmed, has_changed: false, failures: 0 };
    let after = removal.complete()?;
    let losses = loss::result(&before, &after);
    let advice = if losses.is_empty() {
        "stop it, and delete its data"
    } else {
        "do not start it again, but keep its data directory, whose samples can be imported"
    };
    for name in names.iter().filter(is_known) {
        print(&format!("node {name} was removed; {advice}"))?;
    }
    losses.iter().try_for_each(|line| print(line))
}

impl Removal<'_> {
    /// Takes all steps, and returns the last overview.
    fn complete(&mut self) -> anyhow::Result<Overview> {
        let mut previous = RemovalStep::Done;
        let mut since = Instant::now();
        let mut silent = self.nodes.clone();
        loop {
            let now = overview(self.server)?;
            silent.retain(|node| !now.responds(*node));
            let step = next(&now, &self.nodes, &silent, self.is_confirmed)?;
            let is_new = step != previous;
            match &step {
                RemovalStep::Done => return Ok(now),
                RemovalStep::Give(commands) => self.give(commands)?,
                RemovalStep::Wait(text) if is_new => print(text)?,
                RemovalStep::Unreachable(dead) if is_new => {
                    print(&format!("waiting a moment for {} to respond", loss::node_list(dead)))?;
                    since = Instant::now();
                }
                RemovalStep::Unreachable(dead) if since.elapsed() >= patience(&now, dead) => {
                    self.remove_dead(&now, dead)?;
                    since = Instant::now();
                }
                RemovalStep::Wait(_) | RemovalStep::Unreachable(_) => {}
            }
            previous = step;
            pause();
        }
    }

    /// Gives `commands` until one fails. The next step then repeats those that are still needed.
    fn give(&mut self, commands: &[String]) -> anyhow::Result<()> {
        for command in commands {
            if let Err(error) = execute(self.server, command) {
                self.failures += 1;
                return if self.failures < ATTEMPTS_MAX { Ok(()) } else { Err(error) };
            }
            self.failures = 0;
            self.has_changed = true;
        }
        Ok(())
    }

    fn remove_dead(&mut self, now: &Overview, dead: &[u64]) -> anyhow::Result<()> {
        ensure!(
            !now.lacks_meta_quorum,
            "the meta group has no quorum; {}",
            now.meta_quorum_advice()
        );
        // A recovery needs every remaining node.
        let lost = if now.lost_partitions(dead).is_empty() {
            dead.to_vec()
        } else {
            now.unreachable_nodes()
        };
        let is_acting = self.is_confirmed && lost == dead;
        let preview = loss::preview(now, &lost, is_acting);
        if preview.is_empty() && !self.is_confirmed {
            let commands: Vec<String> = dead.iter().map(|id| format!("forget?node={id}")).collect();
            return self.give(&commands);
        }
        preview.iter().try_for_each(|line| print(line))?;
        let state =
            if self.has_changed { "the removal is incomplete" } else { "nothing was changed" };
        let reason = if lost == dead {
            ""
        } else {
            ", because a recovery needs every remaining node to respond"
        };
        ensure!(
            is_acting,
            "{state}{reason}; start {} if you can; otherwise run `{} --permanently-stopped`",
            loss::node_list(&lost),
            remove_command(&lost)
        );
        let ids: Vec<String> = dead.iter().map(u64::to_string).collect();
        execute(self.server, &format!("forget?permanently_stopped=true&nodes={}", ids.join(",")))?;
        self.has_changed = true;
        print(
            "the cluster completes the removal and any recovery even if you interrupt this command",
        )
    }
}

/// The time to wait for `dead` nodes. An election must not be mistaken for a loss.
fn patience(now: &Overview, dead: &[u64]) -> Duration {
    let is_electing = (now.lacks_meta_quorum && !now.has_lost_meta_quorum())
        || now.lost_partitions(dead).iter().any(|it| !it.is_half_silent());
    if is_electing { ELECTION_TIMEOUT } else { SILENCE_MIN }
}

/// The IDs of the nodes with these `names`. They are resolved once, because another node can take over an address.
fn resolve(before: &Overview, names: &[String]) -> anyhow::Result<Vec<u64>> {
    let mut nodes = BTreeSet::new();
    for name in names {
        let found = named(before, name);
        ensure!(
            !found.is_empty() || name.ends_with(ANY_PORT),
            "no node matches {name}, so nothing was changed; check it with varve cluster nodes, or leave it out if \
             it was removed earlier"
        );
        nodes.extend(found);
    }
    Ok(nodes.into_iter().collect())
}

/// The members with this `name`, or the forgotten node with this ID if a partition still lists it.
fn named(now: &Overview, name: &str) -> BTreeSet<u64> {
    let members = now.nodes.iter().filter(|node| has_name(node, name)).map(|it| it.node);
    let is_listed = |id: &u64| now.partitions.iter().any(|it| it.is_on_any(&[*id]));
    members.chain(name.parse::<u64>().ok().filter(is_listed)).collect()
}

/// Whether `name` is the ID, address or host of `node`.
pub(crate) fn has_name(node: &NodeOverview, name: &str) -> bool {
    let host = node.address.rsplit_once(':').map(|(host, _)| host);
    let named_host = name.strip_suffix(ANY_PORT).unwrap_or(name);
    name == node.address || Some(named_host) == host || name.parse::<u64>() == Ok(node.node)
}

/// The next step to remove `nodes`, of which the `silent` ones have never responded during this command. The others are
/// drained even if they stop responding, because they may only be restarting.
fn next(
    now: &Overview,
    nodes: &[u64],
    silent: &[u64],
    is_confirmed: bool,
) -> anyhow::Result<RemovalStep> {
    let live: Vec<&NodeOverview> = now
        .nodes
        .iter()
        .filter(|it| nodes.contains(&it.node) && !silent.contains(&it.node))
        .collect();
    if let Some(NodeOverview { node, .. }) = live.first() {
        ensure!(
            !is_confirmed,
            "node {node} responds, so it is not permanently stopped; leave it out, or remove it without \
             --permanently-stopped"
        );
        check_drain(now, nodes)?;
    }
    let mut dead = now.unreachable_nodes();
    dead.retain(|node| silent.contains(node));
    if !dead.is_empty() {
        let level = if is_confirmed { RECOVERY_LEVEL } else { LEVEL_MIN };
        ensure!(
            now.nodes.iter().all(|it| it.node != now.node || it.level >= level),
            "node {} runs an older version; upgrade it first",
            now.node
        );
        return Ok(RemovalStep::Unreachable(dead));
    }
    let is_recovering = |it: &&PartitionOverview| it.recovery.is_some() && it.lacks_quorum();
    let recovering = now.partitions.iter().filter(is_recovering).count();
    if is_confirmed && recovering > 0 {
        if let Some(advice) = now.damage_advice() {
            bail!(advice);
        }
        return Ok(wait(now, &format!("partitions being recovered: {recovering}")));
    }
    if !now.forgotten_voters.is_empty() {
        return Ok(wait(now, "replacing a voter of the meta group"));
    }
    if !live.is_empty() && now.nodes.iter().any(|it| !it.answers && !nodes.contains(&it.node)) {
        return Ok(wait(now, "waiting for the nodes that stay to respond"));
    }
    let serving = live.iter().filter(|node| !node.drains);
    let drains: Vec<String> = serving.map(|node| format!("drain?node={}", node.node)).collect();
    if !drains.is_empty() {
        return Ok(RemovalStep::Give(drains));
    }
    let left = now.partitions.iter().filter(|partition| partition.is_on_any(nodes)).count();
    if left > 0 {
        return Ok(wait(now, &format!("partitions left to copy: {left}")));
    }
    let first = live
        .iter()
        .map(|it| it.node)
        .min_by_key(|node| (now.responds(*node), now.meta_voters.contains(node)));
    Ok(match first {
        None => RemovalStep::Done,
        Some(node) if now.meta_quorum_needs(node) => {
            wait(now, &format!("moving the meta group's vote off node {node}"))
        }
        Some(node) => RemovalStep::Give(vec![format!("forget?node={node}")]),
    })
}

/// Waits for `subject`, and names anything that may block it.
fn wait(now: &Overview, subject: &str) -> RemovalStep {
    let outage = (!now.unreachable_nodes().is_empty()).then(|| now.outage_advice());
    let shortage = || {
        let mut serving = now.nodes.iter().filter(|node| !node.drains);
        serving
            .find_map(|it| Some(format!("node {} has no room: {}", it.node, it.shortage.as_ref()?)))
    };
    let obstacle = outage.or_else(shortage).or_else(|| loss::blocked_drain(now));
    let advice = obstacle.as_deref().unwrap_or("if this persists, see varve cluster status");
    RemovalStep::Wait(format!("{subject}; {advice}"))
}

/// Checks that the live ones of `nodes` can be drained and forgotten.
fn check_drain(now: &Overview, nodes: &[u64]) -> anyhow::Result<()> {
    ensure!(
        !nodes.contains(&now.node),
        "node {} cannot remove itself; set --url to one that stays",
        now.node
    );
    if let Some(node) = now.archive_holder().filter(|it| nodes.contains(it) && now.responds(*it)) {
        bail!(
            "node {node} has the only copy of the archive; move it first: varve archive move URL"
        );
    }
    let staying = now.nodes.iter().filter(|it| !it.drains && !nodes.contains(&it.node)).count();
    ensure!(
        staying > 0,
        "all other nodes are draining; first run `varve cluster resume {}`",
        now.node
    );
    // With fewer than three nodes, the meta group has a single voter.
    let level = if staying < 3 { RECOVERY_LEVEL } else { LEVEL_MIN };
    ensure!(
        now.nodes.iter().all(|it| !it.answers || it.level >= level),
        "some nodes run an older version; upgrade them first"
    );
    let needed = now.replication_factor;
    if staying < usize::from(needed) {
        // A partition gives up no replica while another one is down.
        let advice = if now.unreachable_nodes().is_empty() {
            format!("to keep fewer, first run `varve cluster set-replication {staying}`")
        } else {
            format!("first {}", now.outage_advice())
        };
        bail!(
            "only {staying} nodes would stay, but each partition has {needed} replicas; {advice}"
        );
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
