//! What happens to a simulated cluster, drawn from its seed.
//!
//! Each seed first draws which kinds of faults it has at all: bugs hide where most things are quiet. What people
//! want of a cluster counts as a fault, too: it comes at the worst moment.
//!
//! turmoil cannot hold a process up and let it go on later. A node that others do not hear comes close to it, but
//! its own clocks run on: for frozen processes there is `cargo xtask campaign chaos`.

use std::mem::discriminant;
use std::ops::Range;
use std::time::Duration;

use model::Key;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::ambush::Moment;
use super::shape::Shape;
use super::sick_network::NetworkFault;
use super::store::StoreTrouble;
use super::workload::{METRICS, cuts_around};

/// What can happen to nodes, which are counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// A process is killed, and started again when the fault ends.
    Kill(usize),
    /// All processes are killed at once.
    KillAll,
    /// Whoever does this, after so many others, is killed a moment later, and started again when the fault ends.
    Ambush(Moment, u32),
    /// A process is told to stop, and started again when the fault ends.
    Stop(usize),
    /// A node is killed and comes back with an empty disk.
    Empty(usize),
    /// A node does not come back. Perhaps a person says so; otherwise the others find out.
    Lose(usize, bool),
    /// A new node joins the cluster.
    Join(usize),
    /// A node and all others do not hear each other.
    Isolate(usize),
    /// The nodes before this one and the rest do not hear each other. Those who write and read hear both.
    Halve(usize),
    /// Two nodes do not hear each other. Whoever else is there hears both.
    Cut(usize, usize),
    /// Of a thousand messages between two nodes so many get lost, each with all that is on its way at that moment.
    /// What comes later on the same connections waits for it in vain.
    Tear(usize, usize, u32),
    /// What the first sends to the second is lost.
    Deafen(usize, usize),
    /// All that a node receives from the others is lost, or all that it sends them.
    OneWay(usize, Direction),
    /// What two nodes send each other comes late, all at once.
    Hold(usize, usize),
    /// A node or a link is half broken.
    Network(NetworkFault),
    /// Syncs of a node take up to half a second.
    Slow(usize),
    /// No sync of a node completes.
    Hang(usize),
    /// A node's replica of a partition appends no entries, while its other replicas do.
    Stall(usize, u32),
    /// A node's disk has no room.
    Fill(usize),
    /// A node's clock is off by so many seconds.
    Skew(usize, i64),
    /// Nobody writes anything.
    Hush,
    /// No client writes or reads.
    Idle,
    /// A person wants a partition split, and perhaps does not any more when the fault ends.
    Split(u32, bool),
    /// A partition is to be split before this key.
    SplitAtKey(Key),
    /// A person has a node give its replicas away, and perhaps take some again when the fault ends.
    Drain(usize, bool),
    /// A person wants a replica of a partition on another node.
    Move(u32),
    /// A person wants another replica to lead a partition.
    Lead(u32),
    /// The archive's store is not as it should be.
    Store(StoreTrouble),
    /// The retention is set, or a pending change comes closer.
    Retention(RetentionEvent),
}

/// A step in a change of the retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetentionEvent {
    /// All nodes are set to so many days.
    SetAll(i64),
    /// One node is set to so many days.
    SetOne(usize, i64),
    /// All clocks skip a little more than half of the time for which a shorter retention is pending.
    HalfDelay,
}

/// Of a node's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Inbound,
    Outbound,
}

/// A fault, from when it begins until it ends.
#[derive(Debug, Clone, Copy)]
pub(super) struct Event {
    pub(super) fault: Fault,
    pub(super) begins: Duration,
    pub(super) ends: Duration,
}

/// The kinds that a seed can draw. Most are one fault each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Kill,
    KillAll,
    Ambush,
    Stop,
    /// All nodes are stopped and started, one after the other.
    Restart,
    Empty,
    Lose,
    Isolate,
    /// Nodes are isolated one by one, and come back in another order.
    Swizzle,
    Halve,
    Cut,
    Tear,
    Deafen,
    OneWay,
    Hold,
    Slow,
    Hang,
    Stall,
    Fill,
    Skew,
    Hush,
    /// An idle period with another fault in it, or at its end.
    Idle,
    Split,
    Drain,
    Move,
    Lead,
    Store,
}

/// What only an archive has comes last: without one, a seed goes the same way as if there were no such thing.
const KINDS: [Kind; 27] = [
    Kind::Kill,
    Kind::KillAll,
    Kind::Ambush,
    Kind::Stop,
    Kind::Restart,
    Kind::Empty,
    Kind::Lose,
    Kind::Isolate,
    Kind::Swizzle,
    Kind::Halve,
    Kind::Cut,
    Kind::Tear,
    Kind::Deafen,
    Kind::OneWay,
    Kind::Hold,
    Kind::Slow,
    Kind::Hang,
    Kind::Stall,
    Kind::Fill,
    Kind::Skew,
    Kind::Hush,
    Kind::Idle,
    Kind::Split,
    Kind::Drain,
    Kind::Move,
    Kind::Lead,
    Kind::Store,
];

/// Splits of one seed: with each partition more, everything takes longer.
const SPLITS_MAX: usize = 3;
/// Moves, and changes of who leads. While a partition moves, other wishes have to wait.
const MOVES_MAX: usize = 3;
/// Idle periods of one seed.
const IDLE_PERIODS_MAX: usize = 4;
/// After this time without requests, groups are idle.
const QUIESCENCE: Duration = Duration::from_secs(2);

/// The faults within `length`, in order of their beginning. Two of them never concern one node at a time, but for
/// ambushes.
pub(super) fn draw(dice: &mut SmallRng, shape: Shape, length: Duration) -> Vec<Event> {
    let mut kinds = draw_kinds(dice, shape);
    let gap_ms = dice.random_range(500..5_000);
    let mut events = draw_joins(dice, shape, length);
    let mut joined = vec![Duration::ZERO; shape.founders];
    joined.extend(events.iter().map(|join| join.begins));
    // From when on something can happen to each node, and an ambush can be laid.
    let (mut free, mut unwatched) = (joined.clone(), Duration::ZERO);
    let mut now = Duration::ZERO;
    loop {
        now += Duration::from_millis(dice.random_range(gap_ms / 2..gap_ms * 2));
        if now >= length {
            events.sort_by_key(|event| event.begins);
            return events;
        }
        let kind = *kinds.choose(dice).unwrap_or(&Kind::Kill);
        let ends = now + draw_length(kind, dice);
        if ends >= length || kind == Kind::Ambush && now < unwatched {
            continue;
        }
        let is_here = |node: &usize| joined[*node] <= now && free[*node] < Duration::MAX;
        let here: Vec<usize> = (0..shape.nodes).filter(is_here).collect();
        let awake: Vec<usize> = here.iter().copied().filter(|node| free[*node] <= now).collect();
        let drawn = draw_events(kind, now..ends, &awake, here.len(), dice);
        let Some(fault) = drawn.first().map(|event| event.fault) else { continue };
        for event in &drawn {
            for node in event.fault.concerned(&here) {
                free[node] = if kind == Kind::Lose { Duration::MAX } else { event.ends };
            }
        }
        if kind == Kind::Ambush {
            unwatched = ends;
        }
        events.extend(drawn);
        let is_alike = |event: &&Event| discriminant(&event.fault) == discriminant(&fault);
        if events.iter().filter(is_alike).count() >= most(kind) {
            kinds.retain(|other| *other != kind);
            if kinds.is_empty() {
                kinds.push(Kind::Kill);
            }
        }
    }
}

/// Splits before and after one metric, at any time within `length`.
pub(super) fn draw_key_splits(dice: &mut SmallRng, length: Duration) -> [Event; 2] {
    cuts_around(METRICS[dice.random_range(0..METRICS.len())]).map(|key| {
        let begins = length * dice.random_range(1..90_u32) / 100;
        Event { fault: Fault::SplitAtKey(key), begins, ends: begins + Duration::from_millis(1) }
    })
}

fn draw_kinds(dice: &mut SmallRng, shape: Shape) -> Vec<Kind> {
    let is_drawn = |kind: &Kind| {
        let chance = match kind {
            Kind::Lose => 0.2,
            Kind::Idle => 0.9,
            _ => 0.5,
        };
        dice.random_bool(chance) && suits(*kind, shape)
    };
    let has_place = |kind: &Kind| *kind != Kind::Store || shape.has_archive;
    let mut kinds: Vec<Kind> = KINDS.into_iter().filter(has_place).filter(is_drawn).collect();
    // turmoil does not take both.
    if kinds.contains(&Kind::Hold) {
        kinds.retain(|kind| !matches!(kind, Kind::Deafen | Kind::OneWay));
    }
    if kinds.contains(&Kind::Lose) {
        // A second one could take the last copy of something away before the first is whole again.
        kinds.retain(|kind| *kind != Kind::Empty);
        if shape.spare() < 2 {
            kinds.retain(|kind| *kind != Kind::Drain);
        }
    }
    if kinds.is_empty() {
        kinds.push(Kind::Kill);
    }
    kinds
}

/// Whether a cluster of this shape can come through it, and has anything to do about it.
fn suits(kind: Kind, shape: Shape) -> bool {
    match kind {
        Kind::Empty => shape.replication > 1,
        Kind::Lose => shape.replication > 1 && shape.spare() > 0,
        Kind::Drain => shape.spare() > 0,
        Kind::Move => shape.nodes > usize::from(shape.replication),
        _ => true,
    }
}

/// Nodes join early enough to have some part in what follows.
fn draw_joins(dice: &mut SmallRng, shape: Shape, length: Duration) -> Vec<Event> {
    let joins = (shape.founders..shape.nodes).map(|node| {
        let begins = length * dice.random_range(1..60_u32) / 100;
        Event { fault: Fault::Join(node), begins, ends: begins + Duration::from_millis(1) }
    });
    joins.collect()
}

/// Mostly a moment. Now and then it takes so long that who was away needs a checkpoint, or is not waited for.
fn draw_length(kind: Kind, dice: &mut SmallRng) -> Duration {
    if kind == Kind::Idle {
        return QUIESCENCE + Duration::from_millis(dice.random_range(1_000..5_000));
    }
    let longest_ms = match dice.random_range(0..20) {
        // A process aborts when its disk has hung for 30 seconds.
        0 if kind == Kind::Hang => 20_000,
        0 => 30_000,
        1..=4 => 12_000,
        // Its moment has to come, or many nodes have their turn.
        _ if matches!(kind, Kind::Ambush | Kind::Restart | Kind::Swizzle) => 12_000,
        _ => 2_500,
    };
    Duration::from_millis(dice.random_range(20..longest_ms))
}

/// How many faults of a kind a seed has at most.
const fn most(kind: Kind) -> usize {
    match kind {
        // What it takes away has to be made anew first.
        Kind::Empty | Kind::Lose | Kind::Drain => 1,
        Kind::Split => SPLITS_MAX,
        Kind::Idle => IDLE_PERIODS_MAX,
        Kind::Move | Kind::Lead => MOVES_MAX,
        _ => usize::MAX,
    }
}

/// What happens within `time` when it is the turn of this kind, to the nodes that nothing else has befallen, of so
/// many that there are.
fn draw_events(
    kind: Kind,
    time: Range<Duration>,
    awake: &[usize],
    nodes: usize,
    dice: &mut SmallRng,
) -> Vec<Event> {
    match kind {
        Kind::Restart if awake.len() < nodes => Vec::new(),
        Kind::Restart => restart(awake, time),
        Kind::Swizzle => swizzle(awake, time, dice),
        Kind::Idle => idle(awake, nodes, time, dice),
        _ => {
            let fault = draw_fault(kind, awake, nodes, dice);
            let event = |fault| Event { fault, begins: time.start, ends: time.end };
            fault.map(event).into_iter().collect()
        }
    }
}

/// Each node stops in its turn, and is back for as long before the next one does.
fn restart(nodes: &[usize], time: Range<Duration>) -> Vec<Event> {
    let turn = (time.end - time.start) / u32::try_from(nodes.len()).unwrap();
    let stop = |(before, node): (u32, &usize)| {
        let begins = time.start + turn * before;
        Event { fault: Fault::Stop(*node), begins, ends: begins + turn / 2 }
    };
    (0..).zip(nodes).map(stop).collect()
}

/// Most nodes are isolated, each at some moment in the first half of the time. In the second half they come back.
fn swizzle(nodes: &[usize], time: Range<Duration>, dice: &mut SmallRng) -> Vec<Event> {
    let half = (time.end - time.start) / 2;
    let mut events = Vec::new();
    for node in nodes {
        let [left, back] = [0; 2].map(|_| half * dice.random_range(0..100_u32) / 100);
        let (begins, ends) = (time.start + left, time.start + half + back);
        if dice.random_bool(0.8) {
            events.push(Event { fault: Fault::Isolate(*node), begins, ends });
        }
    }
    events
}

/// Clients pause for most of `time`. A fault begins once groups are idle, or a link is cut just as they wake.
fn idle(awake: &[usize], nodes: usize, time: Range<Duration>, dice: &mut SmallRng) -> Vec<Event> {
    // Writers notice within 60 ms that the pause is over.
    let wakes = time.end - Duration::from_millis(dice.random_range(60..500));
    let kind = [Kind::Kill, Kind::Isolate, Kind::Hang, Kind::Cut][dice.random_range(0..4)];
    let begins = if kind == Kind::Cut { wakes } else { time.start + QUIESCENCE };
    let fault = draw_fault(kind, awake, nodes, dice);
    let pause = Event { fault: Fault::Idle, begins: time.start, ends: wakes };
    [pause].into_iter().chain(fault.map(|fault| Event { fault, begins, ends: time.end })).collect()
}

/// A fault of this kind among the nodes that nothing else has befallen, of so many that there are.
fn draw_fault(kind: Kind, awake: &[usize], nodes: usize, dice: &mut SmallRng) -> Option<Fault> {
    let one = *awake.choose(dice)?;
    let others: Vec<usize> = awake.iter().copied().filter(|node| *node != one).collect();
    let other = others.choose(dice).copied();
    Some(match kind {
        Kind::KillAll | Kind::Halve | Kind::OneWay if awake.len() < nodes => return None,
        // They consist of several.
        Kind::Restart | Kind::Swizzle | Kind::Idle => return None,
        Kind::Kill => Fault::Kill(one),
        Kind::KillAll => Fault::KillAll,
        Kind::Ambush => Fault::Ambush(*Moment::ALL.choose(dice)?, dice.random_range(0..4)),
        Kind::Stop => Fault::Stop(one),
        Kind::Empty => Fault::Empty(one),
        Kind::Lose => Fault::Lose(one, dice.random_bool(0.5)),
        Kind::Isolate => Fault::Isolate(one),
        Kind::Halve => Fault::Halve(dice.random_range(1..nodes)),
        Kind::Cut => Fault::Cut(one, other?),
        Kind::Tear => Fault::Tear(one, other?, [1, 2, 5, 20][dice.random_range(0..4)]),
        Kind::Deafen => Fault::Deafen(one, other?),
        Kind::OneWay => {
            Fault::OneWay(one, *[Direction::Inbound, Direction::Outbound].choose(dice)?)
        }
        Kind::Hang => Fault::Hang(one),
        Kind::Stall => Fault::Stall(one, dice.random_range(0..4)),
        Kind::Hold => Fault::Hold(one, other?),
        Kind::Slow => Fault::Slow(one),
        Kind::Fill => Fault::Fill(one),
        Kind::Skew => Fault::Skew(one, draw_skew_s(dice)),
        Kind::Hush => Fault::Hush,
        Kind::Split => Fault::Split(dice.random_range(0..2), dice.random_bool(0.2)),
        Kind::Drain => Fault::Drain(one, dice.random_bool(0.5)),
        Kind::Move => Fault::Move(dice.random_range(0..4)),
        Kind::Lead => Fault::Lead(dice.random_range(0..4)),
        Kind::Store => Fault::Store(*StoreTrouble::ALL.choose(dice)?),
    })
}

/// By how many seconds a clock is wrong. A node leads nothing once it has found its own more than 30 seconds from most
/// others, so three in four are nearer to each other than that.
fn draw_skew_s(dice: &mut SmallRng) -> i64 {
    let far_s = dice.random_range(-540..=540);
    if far_s % 4 == 0 { far_s } else { far_s % 15 }
}

impl Fault {
    /// The nodes that nothing else may happen to meanwhile, of those that are there.
    fn concerned(self, here: &[usize]) -> Vec<usize> {
        match self {
            Self::KillAll | Self::Halve(_) | Self::OneWay(..) => here.to_vec(),
            Self::Cut(one, other)
            | Self::Tear(one, other, _)
            | Self::Deafen(one, other)
            | Self::Hold(one, other) => vec![one, other],
            Self::Kill(node)
            | Self::Stop(node)
            | Self::Empty(node)
            | Self::Lose(node, _)
            | Self::Join(node)
            | Self::Isolate(node)
            | Self::Slow(node)
            | Self::Hang(node)
            | Self::Stall(node, _)
            | Self::Fill(node)
            | Self::Skew(node, _) => vec![node],
            // Nodes have to fail in the middle of it.
            Self::Hush
            | Self::Idle
            | Self::Ambush(..)
            | Self::Split(..)
            | Self::SplitAtKey(_)
            | Self::Drain(..)
            | Self::Move(_)
            | Self::Lead(_)
            | Self::Retention(_)
            | Self::Network(_)
            | Self::Store(_) => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests;
