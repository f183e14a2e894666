//! A cluster as text.

use std::collections::BTreeMap;
use std::fmt::Write;

use chassis::clock::SystemClock;
use cluster::ArchiveLocation;
use cluster::overview::{
    ForwardingOverview, GatewayOverview, NodeOverview, Overview, PartitionOverview,
    ReplicaOverview, ReplicaState, RulerOverview, Task, Unit,
};
use cluster_archive::ABANDONED;
use model::Clock;

use super::{loss, problems};
use crate::commands::output::table;

/// A remote storage may be this far behind without anything being amiss: requests wait to be filled, and are tried again.
const BEHIND_MAX_MS: u64 = 60_000;

/// The next step for a state that ends by itself.
const WAIT: &str = "wait for it to finish";

/// A node that was removed while it was unreachable recommends itself for `varve cluster recover`.
const AVOID_REMOVED: &str = "never recover the cluster from a removed node, even if it is recommended above: a node \
                             may not know of its removal, and its data is outdated";

/// One line about all, then the nodes, then what is amiss.
pub(super) fn status(overview: &Overview) -> String {
    if let Some(removal) = problems::own_removal(overview) {
        return removal;
    }
    let Overview { cluster, replication_factor, nodes, partitions, .. } = overview;
    let (level, amiss) = (level(overview), amiss(overview));
    let advice = || {
        [released, blocked_move, unscraped, unevaluated].into_iter().filter_map(|it| it(overview))
    };
    let lags = |storage: &ForwardingOverview| storage.behind_ms > BEHIND_MAX_MS;
    let is_well = amiss.is_empty()
        && overview.problems.is_empty()
        && advice().next().is_none()
        && !overview.forwarding.iter().any(|it| lags(it) || it.trouble.is_some());
    let verdict = if is_well { "all is well" } else { "see below" };
    let mut text = format!(
        "cluster {cluster}, feature level {level}: {} nodes, {} partitions, {replication_factor} replicas \
         each; {verdict}\n\n{}",
        nodes.len(),
        partitions.len(),
        self::nodes(nodes),
    );
    if let Some(version) = &overview.oldest_version {
        _ = write!(text, "\nthe oldest version that this cluster can go back to is {version}");
    }
    let warning = overview.has_lost_meta_quorum().then(|| AVOID_REMOVED.to_owned());
    // These lines are not in `amiss`, because they are no reason to wait.
    let others = warning.into_iter().chain(problems::others(overview)).chain(advice());
    let others =
        others.chain(few_partitions(overview)).chain(loss::notes(overview, SystemClock.now_ms()));
    for line in loads(partitions).into_iter().chain(amiss).chain(others).chain(forwarded(overview))
    {
        // Writing to a string cannot fail.
        _ = write!(text, "\n{line}");
    }
    text
}

/// Each partition's share of the load, ten to a line.
fn loads(partitions: &[PartitionOverview]) -> Vec<String> {
    let share = |it: &PartitionOverview| {
        Some(format!("{}: {:.1} %", it.partition, f64::from(it.load_ppm?) / 1e4))
    };
    let shares: Vec<String> = partitions.iter().filter_map(share).collect();
    shares.chunks(10).map(|line| format!("load of partition {}", line.join(", "))).collect()
}

/// The feature level for the headline. That of the overview counts a silent node with the lowest level that it can have,
/// which would read as a downgrade.
fn level(overview: &Overview) -> String {
    match overview.nodes.iter().filter(|node| node.answers).map(|node| node.level).min() {
        Some(level) if level > overview.level => format!("{level} on responding nodes"),
        Some(_) | None => overview.level.to_string(),
    }
}

/// What keeps a cluster from being as it should, a line each.
pub(super) fn amiss(overview: &Overview) -> Vec<String> {
    let mut lines = problems::of_availability(overview);
    lines.extend(loss::silent_nodes(overview));
    for node in &overview.nodes {
        if node.drains {
            lines.push(drain(overview, node));
        }
        if let Some(ahead_s) = node.clock_ahead_s {
            let (id, seconds) = (node.node, ahead_s.unsigned_abs());
            let side = if ahead_s < 0 { "behind" } else { "ahead of" };
            lines.push(format!(
                "the clock of node {id} is {seconds} s {side} most others; other nodes do its work until \
                 the clock is corrected; synchronize it with NTP"
            ));
        }
    }
    for partition in &overview.partitions {
        let id = partition.partition;
        if let Some(line) = loss::recovering(overview, partition) {
            lines.push(line);
            continue;
        }
        if let Some(origin) = partition.made_from {
            let last = partition.replicas.iter().min_by_key(|it| (it.applied, it.copied_percent));
            let last = last.map(|it| format!("; the copy on node {} is furthest behind", it.node));
            let last = last.unwrap_or_default();
            lines.push(format!(
                "half of partition {origin} is moving to partition {id}{last}; {WAIT}"
            ));
            continue;
        }
        if partition.replicas.iter().all(|replica| replica.state != ReplicaState::Leads) {
            lines.push(format!(
                "partition {id} has no leader, so its writes fail; {}",
                problems::REGAIN_QUORUM
            ));
        }
        if partition.is_moving() && partition.has_quorum() {
            lines.push(format!("partition {id} is being copied; {WAIT}"));
        }
        for ReplicaOverview { node, .. } in partition.replicas.iter().filter(|it| it.has_reverted) {
            lines.push(format!(
                "node {node} has lost entries of partition {id} that it had acknowledged; its \
                 replica is replaced by a new copy; {WAIT}"
            ));
        }
        let lags = |replica: &&ReplicaOverview| replica.state == ReplicaState::Lags;
        for ReplicaOverview { node, is_straggler, .. } in partition.replicas.iter().filter(lags) {
            lines.push(if *is_straggler {
                format!(
                    "node {node} has been lagging on partition {id} for a long time; if this persists, add a \
                     node that can host it"
                )
            } else {
                format!("node {node} is catching up on partition {id}; {WAIT}")
            });
        }
    }
    lines.extend(too_few(overview));
    lines.extend(problems::of_archiving(overview));
    lines
}

/// The state of the drain of node `id`, if the meta group has no quorum without it. A vote alone
/// is no reason to wait, because a leader of 0.4.0 never moves it.
pub(super) fn needed_vote(overview: &Overview, id: u64) -> Option<String> {
    overview.meta_quorum_needs(id).then(|| {
        format!(
            "node {id} is draining, and the meta group still needs its vote; keep it running, and if this persists, \
             start or upgrade the other nodes"
        )
    })
}

/// The state of a node's drain, and the next step once it is complete.
fn drain(overview: &Overview, node: &NodeOverview) -> String {
    let id = node.node;
    // The node's own count omits the replicas that are still leaving it.
    let mut replicas = overview.partitions.iter().flat_map(|partition| &partition.replicas);
    if replicas.any(|replica| replica.node == id) {
        let obstacle = loss::blocked_drain(overview);
        return format!("node {id} is draining; {}", obstacle.as_deref().unwrap_or(WAIT));
    }
    if let Some(text) = needed_vote(overview, id) {
        return text;
    }
    format!("node {id} is drained; {}", loss::after_drain(overview, id))
}

/// The status line for an archive in the directory of one of several nodes.
pub(super) fn one_copy(overview: &Overview) -> Option<String> {
    overview.lone_archive_node().map(|node| {
        if ArchiveLocation::Node(node) == ABANDONED {
            return format!("the lost archive is being given up; {WAIT}");
        }
        if overview.nodes.iter().all(|known| known.node != node) {
            return "the node that had the archive has left, so archived days are missing and archiving is paused; \
                    queries that read the archive fail; run varve archive move with the location of a copy; to give up \
                    all archived days, run varve archive release, or, to begin a new archive, move to an empty \
                    destination and run varve archive accept-loss on it"
                .to_owned();
        }
        let start = if overview.responds(node) {
            ""
        } else {
            "queries that read the archive fail, even recent ones, until that node responds; then "
        };
        format!(
            "the archive has one copy, in the data directory of node {node}, and archiving is paused; {start}move it to \
             a store that all nodes can reach: varve archive move URL"
        )
    })
}

/// An operator has chosen to run with a paused archive, so nothing waits for it.
fn released(overview: &Overview) -> Option<String> {
    let text = one_copy(overview)
        .filter(|_| overview.archive.as_ref().is_some_and(|it| it.is_released))?;
    Some(format!("newer samples are deleted without rollups when they expire, because {text}"))
}

/// A rolling restart may be its remedy, so nothing waits for it.
fn blocked_move(overview: &Overview) -> Option<String> {
    let archive = overview.archive.as_ref()?;
    let to = archive.moves_to.as_deref().unwrap_or("--archive.url");
    Some(format!(
        "the archive cannot move to {to}: {}; correct that, and the move continues",
        archive.failure.as_ref()?
    ))
}

/// What there is to say when gateways have scrape jobs that are not executed, or not by all.
pub(super) fn unscraped(overview: &Overview) -> Option<String> {
    let scraping = overview.scraping.as_ref()?;
    if !scraping.is_enabled {
        let gateways = names(&scraping.gateways);
        return Some(format!(
            "the cluster does not execute the scrape jobs of {gateways}: an older version created it, and other \
             servers may be scraping its targets. To enable: varve cluster enable scraping"
        ));
    }
    (!scraping.agrees()).then(|| {
        let mut jobs: BTreeMap<&str, Vec<GatewayOverview>> = BTreeMap::new();
        for gateway in &scraping.gateways {
            jobs.entry(&gateway.jobs).or_default().push(gateway.clone());
        }
        let sets: Vec<String> = jobs.values().map(|gateways| names(gateways)).collect();
        format!(
            "gateways have different scrape jobs, and some targets may not be scraped: {}. Give them the same \
             configuration files",
            sets.join("; ")
        )
    })
}

/// What there is to say when there are rules that nobody evaluates.
pub(super) fn unevaluated(overview: &Overview) -> Option<String> {
    let rules = overview.rules.as_ref().filter(|rules| !rules.is_enabled)?;
    let rulers: Vec<&str> = rules.rulers.iter().map(|ruler| &*ruler.name).collect();
    let rulers = if rulers.is_empty() { "its nodes".to_owned() } else { rulers.join(", ") };
    Some(format!(
        "the cluster does not evaluate the rules of {rulers}: an older version created it, and other servers \
         may be evaluating them. To enable: varve cluster enable rules"
    ))
}

/// A hint for a cluster that has outgrown its partitions. It is healthy all the same.
fn few_partitions(overview: &Overview) -> Option<String> {
    let nodes = overview.nodes.iter().filter(|node| node.answers && !node.drains).count();
    let partitions = overview.partitions.len();
    // Below 1.5 partitions per node, most nodes lead one or none.
    let is_few = nodes > 1 && partitions > 0 && 2 * partitions < 3 * nodes;
    (is_few && !overview.scales).then(|| {
        format!(
            "hint: {partitions} partitions are too few to balance the load of {nodes} nodes. To split them \
             automatically: varve cluster enable scaling"
        )
    })
}

/// What follows, now that the cluster scales.
pub(super) fn scaling(overview: &Overview) -> String {
    format!(
        "the {} partitions are split and balanced by load from now on. The cluster cannot be downgraded, and \
         standalone gateways, queriers, rulers and compactors of older versions stop working",
        overview.partitions.len()
    )
}

/// Who evaluates rules, now that the cluster does.
pub(super) fn rules(overview: &Overview) -> String {
    let ruler = |ruler: &RulerOverview| format!("{} ({})", ruler.name, ruler.units);
    let rulers = overview.rules.iter().flat_map(|rules| &rules.rulers);
    let rulers: Vec<String> = rulers.map(ruler).collect();
    if rulers.is_empty() {
        return "no ruler has rules in its configuration file yet".to_owned();
    }
    format!("rule groups are shared by {}", rulers.join(", "))
}

/// Who scrapes, now that the cluster does.
pub(super) fn scraping(overview: &Overview) -> String {
    match &overview.scraping {
        None => "no gateway has scrape jobs in its configuration file yet".to_owned(),
        Some(scraping) => {
            format!("targets are shared by {}", names(&scraping.gateways))
        }
    }
}

/// A line for each remote storage: how far behind it is, and why.
fn forwarded(overview: &Overview) -> impl Iterator<Item = String> {
    // Only the leader of a partition reports its delay.
    let is_unknown = overview.partitions.iter().any(PartitionOverview::lacks_quorum);
    overview.forwarding.iter().map(move |ForwardingOverview { storage, behind_ms, trouble }| {
        match (behind_ms / 1_000, trouble) {
            (0, None) if is_unknown => format!(
                "the remote storage {storage} has an unknown delay while a partition lacks a leader or a quorum"
            ),
            (0, None) => format!("the remote storage {storage} is up to date"),
            (seconds, None) if *behind_ms > BEHIND_MAX_MS => {
                let step = "if that grows, check its load, or raise max_shards";
                format!("the remote storage {storage} is {seconds} s behind; {step}")
            }
            (seconds, None) => format!("the remote storage {storage} is {seconds} s behind"),
            (0, Some(trouble)) => format!("the remote storage {storage} has a problem: {trouble}"),
            (seconds, Some(trouble)) => {
                format!("the remote storage {storage} is {seconds} s behind: {trouble}")
            }
        }
    })
}

/// Who gets a copy, now that the cluster forwards.
pub(super) fn forwarding(overview: &Overview) -> String {
    let storages = overview.forwarding.iter().map(|it| &*it.storage).collect::<Vec<_>>();
    match storages.is_empty() {
        true => "no ingester has remote_write in its configuration file yet".to_owned(),
        false => format!("samples are forwarded to {}", storages.join(", ")),
    }
}

fn names(gateways: &[GatewayOverview]) -> String {
    gateways.iter().map(|gateway| &*gateway.name).collect::<Vec<_>>().join(", ")
}

/// What there is to say when partitions have fewer replicas than they should. Those on a node that was given up do
/// not count.
fn too_few(overview: &Overview) -> Option<String> {
    let wanted = usize::from(overview.replication_factor);
    let counts = |replica: &&ReplicaOverview| {
        replica.state != ReplicaState::Leaves
            && overview.nodes.iter().any(|node| node.node == replica.node)
    };
    let lacks = |partition: &&PartitionOverview| {
        partition.made_from.is_none() && partition.replicas.iter().filter(counts).count() < wanted
    };
    let lacking = overview.partitions.iter().filter(lacks).count();
    let serving = overview.nodes.iter().filter(|node| !node.drains).count();
    let advice = if (1..wanted).contains(&serving) {
        format!("add a node, or keep fewer replicas: varve cluster set-replication {serving}")
    } else {
        "wait for new copies, and if this persists, add a node".to_owned()
    };
    (lacking > 0)
        .then(|| format!("{lacking} partitions have fewer than {wanted} replicas; {advice}"))
}

/// A line for each node.
pub(super) fn nodes(nodes: &[NodeOverview]) -> String {
    let row = |node: &NodeOverview| {
        let state = match node {
            NodeOverview { answers: false, .. } => "down",
            NodeOverview { drains: true, .. } => "draining",
            _ => "up",
        };
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        vec![
            node.node.to_string(),
            or_dash(&node.address),
            or_dash(&node.zone),
            if node.answers { node.level.to_string() } else { "-".to_owned() },
            state.to_owned(),
            node.replicas.to_string(),
            node.leads.to_string(),
            or_dash(node.version.as_deref().unwrap_or_default()),
        ]
    };
    let heads = ["NODE", "ADDRESS", "ZONE", "LEVEL", "STATE", "REPLICAS", "LEADS", "VERSION"];
    table(&heads, nodes.iter().map(row))
}

/// A line for each partition, with its region once any has a key range.
pub(super) fn partitions(partitions: &[PartitionOverview]) -> String {
    let columns = if partitions.iter().any(|partition| partition.keys.is_some()) { 5 } else { 3 };
    let row = |partition: &PartitionOverview| {
        let replicas = partition.replicas.iter().map(|replica| {
            let word = match replica.state {
                ReplicaState::Leads => return format!("{}*", replica.node),
                ReplicaState::Follows => return replica.node.to_string(),
                ReplicaState::Lags => "lagging",
                ReplicaState::Joins => "joining",
                ReplicaState::Leaves => "leaving",
                ReplicaState::Silent => "down",
            };
            let percent = replica.copied_percent.map(|percent| format!(", {percent} % copied"));
            format!("{} ({word}{})", replica.node, percent.unwrap_or_default())
        });
        let replicas = replicas.collect::<Vec<_>>().join(", ");
        let PartitionOverview { partition: id, series, slots, keys, .. } = partition;
        let keys = keys.as_deref().unwrap_or(if *slots == 0 { "-" } else { "all" }).to_owned();
        let mut cells = vec![id.to_string(), series.to_string(), replicas, slots.to_string(), keys];
        cells.truncate(columns);
        cells
    };
    table(&["PARTITION", "SERIES", "NODES", "SLOTS", "KEYS"][..columns], partitions.iter().map(row))
}

/// A line for each thing that takes a while.
pub(super) fn tasks(tasks: &[Task]) -> String {
    let row = |Task { task, unit, done, total, .. }: &Task| {
        let unit = match unit {
            Unit::Entries => "entries",
            Unit::Partitions => "partitions",
            Unit::Bytes => "bytes",
        };
        vec![task.clone(), format!("{done} of {total} {unit}")]
    };
    table(&["TASK", "DONE"], tasks.iter().map(row))
}

#[cfg(test)]
mod tests;
