//! Rulers that come, fall silent and go, at times that a test decides.

use std::collections::{BTreeSet, VecDeque};

use cluster::client::records::FRESH_TIME;
use model::records::{RecordMap, RecordWrite};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::coordination::records::units::CLAIM_KEY;

const UNITS: usize = 12;

/// Rulers and a leader, with messages between them that take their time.
struct World {
    now: Instant,
    records: RecordMap,
    revision: u64,
    table: UnitTable,
    leases: Leases,
    /// Counts the leaders.
    leader: u64,
    /// The revision at which the last one has begun.
    claim: u64,
    rulers: Vec<SimulatedRuler>,
    requests: VecDeque<Request>,
    replies: VecDeque<Reply>,
    /// What a leader wants, and is not in the log yet.
    proposed: Option<RecordWrite>,
}

/// What [`cluster::client::RulerMembership`] knows.
#[derive(Debug, Clone, Default)]
struct SimulatedRuler {
    run: u64,
    leader: u64,
    known_list: u64,
    /// What the leader has told in this session.
    told: u64,
    units: Units,
    fresh_until: Option<Instant>,
    leaves: bool,
    is_unfit: bool,
    clock: ClockVerdict,
}

struct Request {
    ruler: usize,
    leader: u64,
    sent: Instant,
    sign: RulerSign,
}

struct Reply {
    ruler: usize,
    leader: u64,
    run: u64,
    sent: Instant,
    list: Option<WorkList>,
}

#[derive(Debug, Clone)]
enum Step {
    Wait(u64),
    /// A ruler renews its lease.
    Send(usize),
    /// The leader gets the next message.
    Hear,
    /// A ruler gets the next answer.
    Deliver,
    /// The leader proposes who owns what, if nothing is on its way.
    Plan,
    /// What is on its way comes into the log, and is applied.
    Commit,
    /// Another node is elected. What is on its way comes before, or later.
    Elect(bool),
    /// A ruler dies, and starts again.
    Restart(usize),
    /// A ruler stops in order.
    Leave(usize),
    /// A ruler's clock gets another verdict.
    SetClock(usize, ClockVerdict),
}

impl World {
    fn new(rulers: usize) -> Self {
        let now = Instant::now();
        let puts = (0..UNITS).map(|at| (format!("unit/rules/{at}"), "up".into())).collect();
        let mut records = RecordMap::default();
        records.apply(1, RecordWrite { puts, ..RecordWrite::default() }).unwrap();
        Self {
            now,
            records,
            revision: 1,
            table: UnitTable::default(),
            leases: Leases::new(now, LEASE_TIME, 0),
            leader: 1,
            claim: 0,
            rulers: vec![SimulatedRuler::default(); rulers],
            requests: VecDeque::new(),
            replies: VecDeque::new(),
            proposed: None,
        }
    }

    fn commit(&mut self) {
        if let Some(write) = self.proposed.take() {
            self.revision += 1;
            let is_late = write.conditions[0].revision != self.claim;
            let changed = self.records.apply(self.revision, write);
            assert!(changed.map_or(is_late, |changed| !is_late || changed.is_empty()));
        }
    }

    fn elect(&mut self) {
        self.requests.clear();
        (self.leader, self.revision) = (self.leader + 1, self.revision + 1);
        let puts = vec![(CLAIM_KEY.to_owned(), self.leader.to_string().into())];
        self.records.apply(self.revision, RecordWrite { puts, ..RecordWrite::default() }).unwrap();
        self.claim = self.revision;
        self.table = UnitTable::default();
        self.leases = Leases::new(self.now, LEASE_TIME, 0);
    }

    fn catch_up(&mut self) {
        if self.table.catch_up(&self.records, self.revision) {
            self.leases.refresh(&self.table);
        }
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Wait(ms) => self.now += Duration::from_millis(*ms),
            Step::Send(ruler) => self.send(*ruler),
            Step::Hear => self.hear(),
            Step::Deliver => self.deliver(),
            Step::Plan => {
                self.catch_up();
                if self.proposed.is_none() {
                    let assignments = self.leases.plan(&self.table, self.now);
                    self.proposed = Some(self.table.write(&assignments, self.claim));
                }
            }
            Step::Commit => self.commit(),
            Step::Elect(is_first) => {
                if *is_first {
                    self.commit();
                }
                self.elect();
            }
            Step::Restart(ruler) => {
                let run = self.rulers[*ruler].run + 1;
                self.rulers[*ruler] = SimulatedRuler { run, ..SimulatedRuler::default() };
            }
            Step::SetClock(at, verdict) => self.rulers[*at].clock = *verdict,
            Step::Leave(ruler) => {
                let ruler = &mut self.rulers[*ruler];
                (ruler.leaves, ruler.fresh_until) = (true, None);
                ruler.units.clear();
            }
        }
    }

    fn send(&mut self, at: usize) {
        let ruler = &mut self.rulers[at];
        if ruler.leader != self.leader {
            (ruler.leader, ruler.known_list, ruler.told) = (self.leader, 0, 0);
        }
        let sign = RulerSign {
            name: at.to_string().into(),
            run: ruler.run,
            known_list: ruler.known_list,
            leaves: ruler.leaves,
            is_unfit: ruler.is_unfit,
            clock: ruler.clock,
        };
        let (leader, sent) = (self.leader, self.now);
        self.requests.push_back(Request { ruler: at, leader, sent, sign });
    }

    fn hear(&mut self) {
        let Some(Request { ruler, leader, sent, sign }) = self.requests.pop_front() else { return };
        self.catch_up();
        let (name, run) = (Arc::clone(&sign.name), sign.run);
        if self.leases.hear(sign, self.now, &self.table).is_err() {
            return;
        }
        let session = &mut self.rulers[ruler];
        let list = self.leases.list_since(&name, run, session.told);
        if let Some(list) = list.as_ref().filter(|_| session.run == run) {
            session.told = list.number;
        }
        self.replies.push_back(Reply { ruler, leader, run, sent, list });
    }

    fn deliver(&mut self) {
        let Some(reply) = self.replies.pop_front() else { return };
        let ruler = &mut self.rulers[reply.ruler];
        if (ruler.leader, ruler.run, ruler.leaves) != (reply.leader, reply.run, false) {
            return;
        }
        if let Some(WorkList { number, units }) = reply.list {
            (ruler.known_list, ruler.units) = (number, Units::clone(&units));
        }
        ruler.fresh_until = Some(reply.sent + FRESH_TIME);
    }

    /// The units that rulers with fresh leases own, in all.
    fn owned(&self) -> Vec<&Arc<str>> {
        let is_fresh = |it: &&SimulatedRuler| it.fresh_until.is_some_and(|until| self.now < until);
        self.rulers.iter().filter(is_fresh).flat_map(|ruler| ruler.units.keys()).collect()
    }

    /// Each ruler renews its lease, the leader assigns units, and half a second passes.
    fn exchange(&mut self) {
        (0..self.rulers.len()).for_each(|ruler| self.send(ruler));
        for _ in 0..self.requests.len() {
            self.hear();
        }
        for _ in 0..self.replies.len() {
            self.deliver();
        }
        self.take(&Step::Plan);
        self.take(&Step::Commit);
        self.now += Duration::from_millis(500);
    }

    /// Runs without faults for ten seconds.
    fn calm_down(&mut self) {
        for _ in 0..20 {
            self.exchange();
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let ruler = || 0..3_usize;
    prop_oneof![
        4 => (0..900_u64).prop_map(Step::Wait),
        6 => ruler().prop_map(Step::Send),
        6 => Just(Step::Hear),
        6 => Just(Step::Deliver),
        4 => Just(Step::Plan),
        3 => Just(Step::Commit),
        1 => proptest::bool::ANY.prop_map(Step::Elect),
        1 => ruler().prop_map(Step::Restart),
        1 => ruler().prop_map(Step::Leave),
        1 => ruler().prop_map(|at| Step::SetClock(at, ClockVerdict::Wrong)),
        1 => ruler().prop_map(|at| Step::SetClock(at, ClockVerdict::Right)),
    ]
}

proptest! {
    #[test]
    fn no_unit_has_two_owners_at_any_moment_and_each_has_one_in_the_end(
        steps in vec(step(), 1..200),
    ) {
        let mut world = World::new(3);
        for step in steps {
            world.take(&step);
            let owned = world.owned();
            let distinct: BTreeSet<_> = owned.iter().collect();
            prop_assert_eq!(distinct.len(), owned.len(), "after {:?}", step);
        }
        let has_rulers = world.rulers.iter().any(|ruler| !ruler.leaves);
        world.calm_down();
        prop_assert_eq!(world.owned().len(), if has_rulers { UNITS } else { 0 });
        let rest = world.leases.plan(&world.table, world.now);
        prop_assert!(rest.is_empty(), "nothing changes without a reason: {rest:?}");
    }
}

fn shares(world: &World) -> Vec<usize> {
    world.rulers.iter().map(|ruler| ruler.units.len()).collect()
}

#[test]
fn rulers_share_the_units_and_take_over_from_those_that_go() {
    let mut world = World::new(3);
    world.calm_down();
    let before = shares(&world);
    assert!(before.iter().all(|count| *count >= 2), "{before:?}");
    let (old, stays) = (world.rulers[0].units.clone(), world.rulers[1].units.clone());
    world.take(&Step::Leave(0));
    world.send(0);
    world.hear();
    world.take(&Step::Plan);
    let moved = world.proposed.as_ref().unwrap().puts.len();
    assert_eq!(moved, old.len(), "at once, and nothing else moves");
    world.take(&Step::Commit);
    world.catch_up();
    assert!(world.leases.is_released("0", &world.table));
    world.calm_down();
    assert!(stays.iter().all(|(unit, term)| world.rulers[1].units.get(unit) == Some(term)));
    assert_eq!(shares(&world).iter().sum::<usize>(), UNITS);
    let newer = world.rulers.iter().flat_map(|ruler| &ruler.units);
    let newer = newer.filter(|(unit, term)| old.get(*unit).is_some_and(|old| *term > old));
    assert_eq!(newer.count(), old.len(), "terms grow");
}

#[test]
fn a_ruler_that_is_sick_or_has_a_wrong_clock_has_units_only_if_no_ruler_is_fit() {
    let mut world = World::new(2);
    world.calm_down();
    let balanced = shares(&world);
    world.take(&Step::SetClock(0, ClockVerdict::Unknown));
    world.calm_down();
    assert_eq!(shares(&world), balanced);
    world.take(&Step::SetClock(0, ClockVerdict::Wrong));
    world.send(0);
    world.hear();
    world.deliver();
    assert_eq!(shares(&world)[0], 0, "the reply that renews its lease has no units");
    world.calm_down();
    assert_eq!(shares(&world), [0, UNITS]);
    world.rulers[1].is_unfit = true;
    world.calm_down();
    assert_eq!(shares(&world), balanced);
    world.take(&Step::SetClock(0, ClockVerdict::Right));
    world.calm_down();
    assert_eq!(shares(&world), [UNITS, 0]);
}

#[test]
fn a_ruler_with_a_wrong_clock_that_returns_first_has_no_units_for_three_seconds() {
    let election = vec![Step::Elect(true)];
    let stall = vec![Step::Wait(5_000)];
    let silence = vec![Step::Wait(3_000), Step::Plan, Step::Commit, Step::Wait(4_000), Step::Plan];
    let both = vec![Step::Elect(true), Step::Send(0), Step::Hear, Step::Deliver, Step::Wait(5_000)];
    for interruption in [election, stall, silence, both] {
        let mut world = World::new(2);
        world.calm_down();
        world.take(&Step::SetClock(0, ClockVerdict::Wrong));
        for step in &interruption {
            world.take(step);
        }
        // The fit ruler never returns.
        world.rulers.truncate(1);
        let deadline = world.now + LEASE_TIME;
        while world.now < deadline {
            world.exchange();
            assert_eq!(shares(&world), [0], "after {interruption:?}");
        }
        world.exchange();
        world.exchange();
        assert_eq!(shares(&world), [UNITS], "after {interruption:?}");
    }
}

#[test]
fn rulers_that_all_become_sick_keep_their_units_across_an_election() {
    let mut world = World::new(2);
    world.calm_down();
    let balanced = shares(&world);
    for ruler in &mut world.rulers {
        ruler.is_unfit = true;
    }
    world.calm_down();
    world.elect();
    world.exchange();
    assert_eq!(shares(&world), balanced);
}

#[test]
fn the_units_of_a_dead_ruler_wait_for_three_seconds() {
    let mut world = World::new(2);
    world.calm_down();
    let died = world.now;
    let others = |world: &mut World, after: Duration| {
        while world.now < died + after {
            world.send(1);
            world.hear();
            world.deliver();
            world.take(&Step::Wait(100));
        }
        world.take(&Step::Plan);
        world.proposed.take().unwrap().puts.len()
    };
    // The last renewal was heard half a second before.
    assert_eq!(others(&mut world, Duration::from_millis(2_400)), 0);
    assert_eq!(others(&mut world, Duration::from_millis(2_600)), world.rulers[0].units.len());
}

#[test]
fn a_name_belongs_to_one_process_at_a_time() {
    let (mut leases, table) = (Leases::new(Instant::now(), LEASE_TIME, 7), UnitTable::default());
    let sign = |run| RulerSign {
        name: "a".into(),
        run,
        known_list: 0,
        leaves: false,
        is_unfit: false,
        clock: ClockVerdict::Right,
    };
    let begun = Instant::now();
    assert_eq!(leases.hear(sign(1), begun, &table), Ok(true));
    assert_eq!(leases.hear(sign(1), begun, &table), Ok(false));
    assert_eq!(leases.hear(sign(2), begun + Duration::from_secs(2), &table), Err(NameTaken));
    assert_eq!(leases.hear(sign(2), begun + LEASE_TIME, &table), Ok(true));
    assert_eq!(leases.hear(sign(1), begun + LEASE_TIME, &table), Err(NameTaken), "it was frozen");
    assert_eq!(leases.list_since("a", 1, 0), None);
    assert_eq!(leases.list_since("a", 2, 0).map(|list| list.number), Some(9));
}
