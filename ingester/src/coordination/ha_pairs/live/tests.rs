//! Who is elected when: cases one by one, and laws over whatever replicas, gateways and leaders do.

use cluster::ha_pairs::HaReplica;
use proptest::prelude::{Just, Strategy, prop, prop_assert_eq, prop_oneof, proptest};
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::*;
use crate::level;
use crate::meta::change::change;
use crate::meta::table::Table;
use crate::meta::{MetaCommand, MetaReply};

const FAILOVER: Duration = Duration::from_secs(30);
const NOW_MS: i64 = 1_700_000_000_000;
const NAMES: [&str; 3] = ["r0", "r1", "r2"];

fn pair(cluster: &str) -> HaPair {
    HaPair { tenant: TenantId::anonymous(), cluster: cluster.into() }
}

/// Replicas of a pair, and how many seconds ago they have sent something.
fn heard(cluster: &str, replicas: &[(&str, u64)]) -> HaSighting {
    let replicas = replicas
        .iter()
        .map(|(name, ago)| HaReplica { name: (*name).into(), ago: Duration::from_secs(*ago) });
    HaSighting { pair: pair(cluster), replicas: replicas.collect(), newest_ms: None }
}

fn report(sightings: Vec<HaSighting>) -> HaReport {
    HaReport { sightings, failover: FAILOVER, pairs_max: 2 }
}

/// The leader of the meta group, and the group's table.
struct Leader {
    begun: Instant,
    live: LiveHaPairs,
    table: Table,
}

impl Leader {
    fn new() -> Self {
        let begun = Instant::now();
        let table = Table { level: level::HA_PAIRS, ..Table::default() };
        Self { begun, live: LiveHaPairs::new(begun), table }
    }

    fn at(&self, second: u64) -> ClockReading {
        let elapsed = Duration::from_secs(second);
        let ms = NOW_MS + i64::try_from(elapsed.as_millis()).unwrap();
        ClockReading { instant: self.begun + elapsed, ms }
    }

    /// Hears a gateway, and has the group elect whom it has to. Returns `cluster replica term` of these.
    fn hear(&mut self, second: u64, sightings: Vec<HaSighting>) -> Vec<String> {
        let now = self.at(second);
        let changes = self.live.hear(&report(sightings), &self.table.ha_elections, now);
        let HaChanges { elections, forgotten } = changes;
        let elected = elections
            .iter()
            .map(|(pair, it)| format!("{} {} {}", pair.cluster, it.replica, it.term))
            .collect();
        change(&mut self.table, MetaCommand::ElectHaReplicas { elections, forgotten });
        elected
    }

    fn covered_ms(&self, cluster: &str) -> Option<i64> {
        self.table.ha_elections[&pair(cluster)].covered_ms
    }
}

#[test]
fn another_replica_takes_over_after_the_silence_and_not_before() {
    let mut leader = Leader::new();
    for (second, replicas, elected) in [
        // Whoever was heard last begins.
        (0, &[("r1", 3), ("r2", 1)][..], vec!["a r2 1"]),
        (10, &[("r1", 0)], vec![]),
        // A gateway says late that it has heard the elected one at 12 s.
        (25, &[("r2", 13), ("r1", 0)], vec![]),
        (41, &[("r1", 0)], vec![]),
        (42, &[("r1", 0)], vec!["a r1 2"]),
        // The one before is back.
        (43, &[("r2", 0)], vec![]),
        (60, &[("r1", 1), ("r2", 0)], vec![]),
        (88, &[("r2", 0)], vec![]),
        (89, &[("r2", 0)], vec!["a r2 3"]),
        // Both were gone. Whoever comes first is stored.
        (500, &[("r1", 0)], vec!["a r1 4"]),
        (501, &[("r2", 0)], vec![]),
    ] {
        let heard = leader.hear(second, vec![heard("a", replicas)]);
        assert_eq!(heard, elected, "at {second} s");
    }
    assert!(leader.hear(999, vec![heard("a", &[])]).is_empty(), "nobody has sent anything");
}

#[test]
fn a_new_leader_waits_as_if_it_had_just_heard_everybody() {
    let mut leader = Leader::new();
    leader.hear(0, vec![heard("a", &[("r1", 0)])]);
    leader.live = LiveHaPairs::new(leader.at(100).instant);
    let other = || vec![heard("a", &[("r2", 0)])];
    assert!(leader.hear(129, other()).is_empty());
    assert_eq!(leader.hear(130, other()), ["a r2 2"]);
}

#[test]
fn an_election_says_up_to_when_the_samples_are_there() {
    let mut leader = Leader::new();
    let with = |newest_ms, replica| vec![HaSighting { newest_ms, ..heard("a", &[(replica, 0)]) }];
    leader.hear(0, with(None, "r1"));
    assert_eq!(leader.covered_ms("a"), None, "nobody was there before");
    leader.hear(10, with(Some(NOW_MS + 9_000), "r1"));
    leader.hear(11, with(Some(NOW_MS + 7_000), "r1"));
    leader.hear(60, with(None, "r2"));
    assert_eq!(leader.covered_ms("a"), Some(NOW_MS + 9_000));
    // Nobody has told a new leader.
    leader.live = LiveHaPairs::new(leader.at(60).instant);
    leader.hear(100, with(None, "r1"));
    assert_eq!(leader.covered_ms("a"), Some(NOW_MS + 100_000 + FUTURE_MS_MAX));
    // A sender whose clock is a year ahead.
    leader.hear(200, with(Some(i64::MAX), "r2"));
    assert_eq!(leader.covered_ms("a"), Some(NOW_MS + 200_000 + FUTURE_MS_MAX));
}

#[test]
fn a_tenant_has_so_many_pairs_and_silent_ones_make_room() {
    let mut leader = Leader::new();
    let all = |names: &[&str]| names.iter().map(|name| heard(name, &[("r1", 0)])).collect();
    assert_eq!(leader.hear(0, all(&["a", "b", "c"])), ["a r1 1", "b r1 1"]);
    assert!(leader.hear(3_000, all(&["a", "c"])).is_empty());
    assert_eq!(leader.hear(3_600, all(&["c", "d"])), ["c r1 1"], "b was silent for an hour");
    let left: Vec<_> = leader.table.ha_elections.keys().map(|pair| &*pair.cluster).collect();
    assert_eq!(left, ["a", "c"]);
    let other = TenantId::new("other").unwrap();
    let sighting = heard("d", &[("r1", 0)]);
    let sighting = HaSighting { pair: HaPair { tenant: other, ..sighting.pair }, ..sighting };
    assert_eq!(leader.hear(3_600, vec![sighting]), ["d r1 1"], "it has room of its own");
}

/// What happens after a pause of some seconds.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// A gateway says that it has heard a replica, so many seconds ago.
    Report { replica: u8, ago: u8 },
    /// Another node leads the meta group.
    NewLeader,
    /// Two gateways report at once, and both elections are on their way before one is applied.
    Race { replicas: [u8; 2] },
}

/// What the laws have to notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    /// A node that leads again goes on with what it had heard when it led before.
    OldMemory,
    /// An election takes effect whoever was elected meanwhile.
    TermsIgnored,
}

/// The world of the laws.
struct World {
    leader: Leader,
    mistake: Option<Mistake>,
    /// What another node had heard when it led.
    old_memory: LiveHaPairs,
    second: u64,
    /// When gateways have heard each replica, as far as they have said so.
    last_heard: [u64; 3],
}

impl World {
    fn new(mistake: Option<Mistake>) -> Self {
        let leader = Leader::new();
        let old_memory = LiveHaPairs::new(leader.begun);
        Self { leader, mistake, old_memory, second: 0, last_heard: [0; 3] }
    }

    fn change_leader(&mut self) {
        let live = LiveHaPairs::new(self.leader.at(self.second).instant);
        let before = std::mem::replace(&mut self.leader.live, live);
        let old_memory = std::mem::replace(&mut self.old_memory, before);
        if self.mistake == Some(Mistake::OldMemory) {
            self.leader.live = old_memory;
        }
    }

    /// What the leader proposes when a replica is heard. Others have not been applied yet since `elections`.
    fn hear(&mut self, elections: &HaElections, replica: u8, ago: u64) -> HaChanges {
        let heard_at = &mut self.last_heard[usize::from(replica)];
        *heard_at = self.second.max(*heard_at + ago) - ago;
        let report = report(vec![heard("a", &[(NAMES[usize::from(replica)], ago)])]);
        let now = self.leader.at(self.second);
        self.leader.live.hear(&report, elections, now)
    }

    /// Says whether the group's table has changed.
    fn apply(&mut self, HaChanges { mut elections, forgotten }: HaChanges) -> bool {
        if self.mistake == Some(Mistake::TermsIgnored) {
            for (pair, election) in &mut elections {
                election.term = term(&self.leader.table.ha_elections, pair) + 1;
            }
        }
        let command = MetaCommand::ElectHaReplicas { elections, forgotten };
        change(&mut self.leader.table, command) == MetaReply::Changed
    }

    /// Nobody takes over from a replica that a gateway has heard within the failover time, and has said so. And terms are
    /// given one after the other, whoever proposes them.
    fn check(&mut self, (pause, event): (u8, Event)) -> Result<(), String> {
        self.second += u64::from(pause);
        let told = match event {
            Event::NewLeader => {
                self.change_leader();
                return Ok(());
            }
            Event::Report { replica, ago } => vec![(replica, u64::from(ago).min(self.second))],
            Event::Race { replicas } => replicas.map(|replica| (replica, 0)).to_vec(),
        };
        let before = Arc::clone(&self.leader.table.ha_elections);
        let proposed: Vec<_> = told
            .into_iter()
            .map(|(replica, ago)| (self.hear(&before, replica, ago), self.last_heard))
            .collect();
        let mut won = 0;
        for (changes, last_heard) in proposed {
            if !self.apply(changes) {
                continue;
            }
            won += 1;
            let Some(before) = before.get(&pair("a")) else { continue };
            let replica = NAMES.iter().position(|name| *name == &*before.replica).unwrap();
            let silence = self.second - last_heard[replica];
            if silence < FAILOVER.as_secs() {
                return Err(format!("{} was silent for {silence} s", before.replica));
            }
        }
        let terms = [&self.leader.table.ha_elections, &before].map(|it| term(it, &pair("a")));
        if won > 1 || terms[0] != terms[1] + won {
            return Err(format!("{won} elections at once, and terms are {terms:?}"));
        }
        Ok(())
    }
}

fn term(elections: &HaElections, pair: &HaPair) -> u64 {
    elections.get(pair).map_or(0, |election| election.term)
}

fn events() -> impl Strategy<Value = Vec<(u8, Event)>> {
    let report = (0..3_u8, 0..20_u8).prop_map(|(replica, ago)| Event::Report { replica, ago });
    let race = [0..3_u8, 0..3_u8].prop_map(|replicas| Event::Race { replicas });
    let event = prop_oneof![20 => report, 3 => race, 1 => Just(Event::NewLeader)];
    prop::collection::vec((0..12_u8, event), 1..200)
}

fn run(events: &[(u8, Event)], mistake: Option<Mistake>) -> Result<(), String> {
    let mut world = World::new(mistake);
    events.iter().try_for_each(|event| world.check(*event))
}

proptest! {
    #[test]
    fn nobody_takes_over_from_a_replica_that_is_heard(events in events()) {
        prop_assert_eq!(run(&events, None), Ok(()));
    }
}

#[test]
fn planted_mistakes_are_noticed() {
    for mistake in [Mistake::OldMemory, Mistake::TermsIgnored] {
        let mut runner = TestRunner::deterministic();
        let mut is_noticed = || {
            let events = events().new_tree(&mut runner).unwrap().current();
            run(&events, Some(mistake)).is_err()
        };
        assert!((0..500).any(|_| is_noticed()), "{mistake:?}");
    }
}
