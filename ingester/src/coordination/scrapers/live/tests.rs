//! Gateways whose clocks are up to three seconds apart share targets, while one comes and another one leaves, dies or is cut
//! off.

use proptest::prelude::*;

use super::*;

const START_MS: TimestampMs = 1_700_000_000_000;
const END_MS: i64 = 90_000;
const STEP_MS: i64 = 50;
const INTERVAL_MS: i64 = 10_000;
const TARGETS: i64 = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Leaves,
    Dies,
    IsCutOff,
}

/// A gateway, by what it knows.
struct Gateway {
    name: Arc<str>,
    /// When it begins.
    from_ms: i64,
    end: Option<(i64, End)>,
    ahead_ms: i64,
    /// How long news takes to reach it.
    latency_ms: i64,
    schedule: ScraperSchedule,
    known_since: BTreeMap<u64, TimestampMs>,
    asked_until_ms: TimestampMs,
    has_left: bool,
}

/// The meta group, with a leader that knows who is there.
struct Cluster {
    began: Instant,
    ahead_ms: i64,
    live: LiveGateways,
    /// Each version with the time at which it was decided.
    schedules: Vec<(i64, ScraperSchedule)>,
}

impl Cluster {
    fn now(&self, at_ms: i64) -> ClockReading {
        let since = Duration::from_millis(at_ms.unsigned_abs());
        ClockReading { instant: self.began + since, ms: START_MS + at_ms + self.ahead_ms }
    }

    fn schedule(&self) -> &ScraperSchedule {
        &self.schedules[self.schedules.len() - 1].1
    }

    fn follow(&mut self, at_ms: i64) {
        let lists = self.live.next_lists(self.schedule(), self.now(at_ms));
        if !lists.is_empty() {
            let mut next = self.schedule().clone();
            next.replace(lists, next.version() + 1);
            self.schedules.push((at_ms, next));
        }
    }
}

impl Gateway {
    fn has(&self, end: End, at_ms: i64) -> bool {
        self.end.is_some_and(|(from_ms, kind)| kind == end && at_ms >= from_ms)
    }

    fn runs(&self, at_ms: i64) -> bool {
        at_ms >= self.from_ms && !self.has_left && !self.has(End::Dies, at_ms)
    }

    /// Hears of new lists, and says once a second that it is there.
    fn talk(&mut self, at_ms: i64, cluster: &mut Cluster) {
        let is_told = |(decided_ms, _): &&(i64, _)| decided_ms + self.latency_ms <= at_ms;
        if let Some((_, newest)) = cluster.schedules.iter().rev().find(is_told) {
            self.schedule.clone_from(newest);
        }
        if at_ms == self.from_ms {
            let known = self.schedule.lists.iter().map(|list| (list.version, TimestampMs::MIN));
            self.known_since = known.collect();
        }
        if (at_ms - self.from_ms) % 1_000 != 0 {
            return;
        }
        let sign = SignOfLife {
            missing: 0,
            is_unfit: false,
            name: Arc::clone(&self.name),
            jobs: 1,
            clock_ms: START_MS + at_ms + self.ahead_ms,
            version: self.schedule.version(),
            leaves: self.has(End::Leaves, at_ms),
        };
        let now = cluster.now(at_ms);
        cluster.live.hear(sign, now);
        let (version, since_ms) = cluster.live.known();
        for list in self.schedule.lists.iter().filter(|list| list.version <= version) {
            self.known_since.entry(list.version).or_insert(since_ms);
        }
        self.has_left = cluster.live.is_released(&self.name, cluster.schedule(), now);
    }

    /// The instants, with their targets, that have come by its clock and that it asks for.
    fn scrape(&mut self, at_ms: i64) -> Vec<(i64, TimestampMs)> {
        let (schedule, clock_ms) =
            (self.schedule.shared(&self.known_since), START_MS + at_ms + self.ahead_ms);
        let since_ms = std::mem::replace(&mut self.asked_until_ms, clock_ms);
        let due = (0..TARGETS).filter_map(|target| {
            let instant_ms = latest(target, clock_ms);
            let is_due = since_ms > 0 && instant_ms > since_ms;
            is_due.then_some((target, instant_ms))
        });
        due.filter(|(target, at_ms)| schedule.scrapes(&self.name, &key(*target), *at_ms)).collect()
    }
}

fn key(target: i64) -> String {
    format!("node http://10.0.0.{target}:9100/metrics")
}

/// A target's last instant by some time.
fn latest(target: i64, by_ms: TimestampMs) -> TimestampMs {
    let offset_ms = target * INTERVAL_MS / TARGETS;
    (by_ms - offset_ms) / INTERVAL_MS * INTERVAL_MS + offset_ms
}

/// The instants of each target that nobody has asked for.
fn missing(mut gateways: Vec<Gateway>, leader_ahead_ms: i64) -> BTreeMap<i64, Vec<TimestampMs>> {
    let began = Instant::now();
    let mut cluster = Cluster {
        began,
        ahead_ms: leader_ahead_ms,
        live: LiveGateways::new(began, RETURN_TIME),
        schedules: vec![(0, ScraperSchedule::default())],
    };
    let mut scraped = BTreeSet::new();
    for at_ms in (0..END_MS).step_by(50) {
        if at_ms % 500 == 0 {
            cluster.follow(at_ms);
        }
        for gateway in gateways.iter_mut().filter(|gateway| gateway.runs(at_ms)) {
            if !gateway.has(End::IsCutOff, at_ms) {
                gateway.talk(at_ms, &mut cluster);
            }
            scraped.extend(gateway.scrape(at_ms));
        }
    }
    let lacking = |target: i64| {
        let all = (START_MS + 15_000..START_MS + END_MS - 5_000)
            .step_by(50)
            .filter(|at_ms| latest(target, *at_ms) == *at_ms);
        all.filter(|at_ms| !scraped.contains(&(target, *at_ms))).collect::<Vec<_>>()
    };
    (0..TARGETS).map(|target| (target, lacking(target))).collect()
}

fn gateway(name: &str, clock: (i64, i64), from_ms: i64, end: Option<(i64, End)>) -> Gateway {
    Gateway {
        name: name.into(),
        from_ms,
        end,
        ahead_ms: clock.0,
        latency_ms: clock.1 * STEP_MS,
        schedule: ScraperSchedule::default(),
        known_since: BTreeMap::new(),
        asked_until_ms: 0,
        has_left: false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn only_a_dead_gateway_costs_an_instant_and_one_a_target(
        clocks in prop::array::uniform4((0..3_000_i64, 0..8_i64)),
        leader_ahead_ms in 0..3_000_i64,
        (comes, ends) in (200..1_000_i64, 200..1_000_i64),
        end in prop::sample::select(vec![End::Leaves, End::Dies, End::IsCutOff]),
    ) {
        let gateways = vec![
            gateway("a:9009", clocks[0], 0, None),
            gateway("b:9009", clocks[1], 0, None),
            gateway("c:9009", clocks[2], 0, Some((ends * STEP_MS, end))),
            gateway("d:9009", clocks[3], comes * STEP_MS, None),
        ];
        let list = ScraperList::new(0, vec!["a:9009".into(), "b:9009".into(), "c:9009".into()]);
        for (target, missing) in missing(gateways, leader_ahead_ms) {
            let had_died = end == End::Dies && list.owner(&key(target)) == Some("c:9009");
            prop_assert!(missing.len() <= usize::from(had_died), "{target}: {missing:?}");
        }
    }
}

fn sign(name: &str, leaves: bool) -> SignOfLife {
    SignOfLife {
        name: name.into(),
        jobs: 1,
        clock_ms: START_MS,
        version: 9,
        leaves,
        missing: 0,
        is_unfit: false,
    }
}

fn names(lists: &[ScraperList]) -> Vec<String> {
    let names = lists.iter().map(|list| {
        let names: Vec<&str> = list.names().map(|name| &**name).collect();
        format!("{} {}", list.from_ms - START_MS, names.join(" "))
    });
    names.collect()
}

#[test]
fn a_new_leader_waits_for_those_that_are_listed() {
    let began = Instant::now();
    let now = |ms: u64| ClockReading {
        instant: began + Duration::from_millis(ms),
        ms: START_MS + i64::try_from(ms).unwrap(),
    };
    let (mut live, mut schedule) =
        (LiveGateways::new(began, RETURN_TIME), ScraperSchedule::default());
    schedule.replace(vec![ScraperList::new(0, vec!["a".into(), "b".into()])], 1);
    assert!(live.next_lists(&schedule, now(0)).is_empty(), "nobody is there");
    live.hear(sign("a", false), now(0));
    assert!(live.next_lists(&schedule, now(1_900)).is_empty());
    assert_eq!(names(&live.next_lists(&schedule, now(2_000))), ["2000 a"]);
    live.hear(sign("b", false), now(1_900));
    assert!(live.next_lists(&schedule, now(2_000)).is_empty());
    live.hear(sign("c", false), now(2_000));
    assert_eq!(names(&live.next_lists(&schedule, now(2_000))), ["4000 a b c"]);
}

#[test]
fn the_last_one_leaves_its_list_behind() {
    let (began, mut schedule) = (Instant::now(), ScraperSchedule::default());
    let now = ClockReading { instant: began, ms: START_MS };
    let mut live = LiveGateways::new(began, RETURN_TIME);
    live.hear(sign("a", false), now);
    schedule.replace(live.next_lists(&schedule, now), 1);
    assert!(!live.is_released("a", &schedule, now));
    assert!(live.hear(sign("a", true), now));
    assert!(live.next_lists(&schedule, now).is_empty(), "it gets its targets back at once");
    assert!(live.is_released("a", &schedule, now));
}

#[test]
fn only_the_gateways_that_lack_the_least_get_targets() {
    let began = Instant::now();
    let now = ClockReading { instant: began, ms: START_MS };
    let listed = ScraperList::new(0, vec!["a".into(), "b".into()]);
    let schedule = ScraperSchedule { lists: vec![Arc::new(listed)] };
    let next = |gateways: &[(&str, u32)]| {
        let mut live = LiveGateways::new(began, RETURN_TIME);
        for (name, missing) in gateways {
            live.hear(SignOfLife { missing: *missing, ..sign(name, false) }, now);
        }
        let lists = live.next_lists(&schedule, now);
        let names = lists.last().map(|list| list.names().map(ToString::to_string));
        names.map(|names| names.collect::<BTreeSet<_>>().into_iter().collect::<String>())
    };
    assert_eq!(next(&[("a", 0), ("b", 6)]).as_deref(), Some("a"));
    assert_eq!(next(&[("a", 0), ("b", 0), ("c", 1)]), None);
    assert_eq!(next(&[("a", 6), ("b", 6), ("c", 6)]).as_deref(), Some("abc"));
    assert_eq!(next(&[("c", 6)]), None, "the listed gateways may still return");
}

/// The next lists, if gateways a and b are listed from `from_ms` after the start, and are as `unfit`.
fn next_lists_of_two(from_ms: i64, unfit: [bool; 2]) -> Vec<String> {
    let now = ClockReading { instant: Instant::now(), ms: START_MS };
    let listed = ScraperList::new(START_MS + from_ms, vec!["a".into(), "b".into()]);
    let mut live = LiveGateways::new(now.instant, RETURN_TIME);
    for (name, is_unfit) in ["a", "b"].into_iter().zip(unfit) {
        live.hear(SignOfLife { is_unfit, ..sign(name, false) }, now);
    }
    names(&live.next_lists(&ScraperSchedule { lists: vec![Arc::new(listed)] }, now))
}

#[test]
fn a_list_that_was_planned_before_the_clock_was_set_back_begins_now() {
    assert_eq!(next_lists_of_two(7_200_000, [false; 2]), ["0 a b"]);
    assert_eq!(next_lists_of_two(NOTICE_MS + AHEAD_MS_MAX, [false; 2]), [""; 0]);
}

#[test]
fn an_unfit_gateway_stands_by_unless_all_are_unfit() {
    assert_eq!(next_lists_of_two(0, [true, false]), ["2000 b"]);
    assert_eq!(next_lists_of_two(0, [true, true]), [""; 0]);
}
