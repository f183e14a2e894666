//! A head that evicts beside one that never does, over the same log: nobody can tell them apart but by their memory.

mod stepped;

use model::cardinality::Cardinality;
use model::closed_days::{ClosedSpan, Closing};
use model::frame::ExemplarRecord;
use model::series::SeriesRequest;
use model::{Day, MatchOp};
use promql::ast::Grouping;
use promql::fragment::{Fragment, Selector, Window};
use promql::grid::Grid;
use promql::meter::Meter;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof, proptest};

use super::closed::{first_day_leaves, ship};
use super::mixed::drain_mixed;
use super::select::Unlimited;
use super::*;
use crate::IDLE_MS_MIN;
use crate::checkpoint::page_key;
use crate::command::encode_seal_pages;
use crate::misplaced::{Release, SeriesCopy};
use crate::new_series::SeriesLimits;
use crate::select::{self as questions, RemainingFragment};
use crate::split::SplitEnd;

const MINUTE_MS: i64 = 60_000;
/// So that pages have series of two or three pods, and pods are in one or two pages.
const POD_SERIES: usize = 150;
const PODS: usize = 8;

/// What the samples of a scrape are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Floats,
    Started,
    Histograms,
    /// Floats, and one exemplar.
    Exemplar,
}

#[derive(Debug, Clone)]
enum Step {
    Scrape {
        pod: usize,
        minute: i64,
        content: Content,
        by_ref: bool,
    },
    /// What the ingester does about idle series, and the checkpoint after it.
    Evict,
    Checkpoint,
    Compact,
    Crash,
    Retention {
        minute: i64,
    },
    DayLeaves,
    /// Half of the slots are another partition's from now on.
    Split,
    ForgetForeign,
    /// A series has moved to another partition.
    Release {
        series: u32,
    },
    DeleteUnseen,
    Ask(Question),
}

#[derive(Debug, Clone)]
struct Question {
    tenant: TenantId,
    matchers: Vec<Matcher>,
    range: TimeRange,
}

/// Two replicas of one partition.
struct Replicas {
    evicting: TestHead,
    /// It never takes a checkpoint.
    plain: TestHead,
    refs: BTreeMap<usize, Vec<SeriesRef>>,
}

fn tenant_of(pod: usize) -> TenantId {
    if pod == 3 { TenantId::new("other").unwrap() } else { TenantId::anonymous() }
}

fn series(pod: usize, i: usize) -> Labels {
    let [name, id, pod, zone] = [i % 5, i / 5, pod, pod % 3].map(|value| value.to_string());
    let zone = if zone == "0" { "" } else { &zone };
    labels(&[("__name__", &name), ("id", &id), ("pod", &pod), ("zone", zone)])
}

fn question() -> impl Strategy<Value = Question> {
    const NAMES: [&str; 4] = ["__name__", "id", "pod", "zone"];
    const OPS: [MatchOp; 4] =
        [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
    const VALUES: [&str; 6] = ["", "0", "1", "1|2", ".+", "[2-5]"];
    let matcher = (0..4_usize, 0..4_usize, 0..6_usize)
        .prop_map(|(name, op, value)| Matcher::new(NAMES[name], OPS[op], VALUES[value]).unwrap());
    let minutes = (0..3_000_i64, 0..2_000_i64).prop_map(|(start, length)| {
        TimeRange::new(BASE_MS + start * MINUTE_MS, BASE_MS + (start + length) * MINUTE_MS)
    });
    (0..5_usize, prop::collection::vec(matcher, 0..3), prop_oneof![Just(TimeRange::ALL), minutes])
        .prop_map(|(pod, matchers, range)| Question { tenant: tenant_of(pod), matchers, range })
}

fn step() -> impl Strategy<Value = Step> {
    let content = prop_oneof![
        5 => Just(Content::Floats),
        1 => Just(Content::Started),
        1 => Just(Content::Histograms),
        1 => Just(Content::Exemplar),
    ];
    prop_oneof![
        8 => (0..PODS + 4, 0..3_000_i64, content, any::<bool>())
            .prop_map(|(pod, minute, content, by_ref)| Step::Scrape { pod, minute, content, by_ref }),
        6 => Just(Step::Evict),
        1 => Just(Step::Checkpoint),
        2 => Just(Step::Compact),
        2 => Just(Step::Crash),
        2 => (0..2_400_i64).prop_map(|minute| Step::Retention { minute }),
        1 => Just(Step::DayLeaves),
        1 => Just(Step::Split),
        2 => Just(Step::ForgetForeign),
        1 => (0..1_200_u32).prop_map(|series| Step::Release { series }),
        1 => Just(Step::DeleteUnseen),
        5 => question().prop_map(Step::Ask),
    ]
}

/// The frame of a pod's scrape, by `refs` if there are some.
fn scrape(pod: usize, minute: i64, content: Content, refs: Option<&[SeriesRef]>) -> Vec<u8> {
    let (mut builder, t) = (FrameBuilder::default(), BASE_MS + minute * MINUTE_MS);
    builder.start(&tenant_of(pod));
    for i in 0..POD_SERIES {
        let known = refs.map(|refs| FrameRef::Known(refs[i]));
        let series =
            known.unwrap_or_else(|| FrameRef::New(builder.add_series(series(pod, i).encoded())));
        let value = (i + pod) as f64;
        match content {
            Content::Started => builder.push_started(series, t, BASE_MS - 1, value),
            Content::Histograms if i % 9 == 0 => {
                let histogram = format!("{{{{count:{i} sum:1}}}}").parse().unwrap();
                builder.push_histogram(series, t, None, &histogram).unwrap();
            }
            _ => builder.push(series, t, value),
        }
        if content == Content::Exemplar && i == 7 {
            let (series, trace) = (series.encode(), labels(&[("trace_id", "a")]));
            let labels = trace.encoded();
            builder.push_exemplar(&ExemplarRecord { series, timestamp_ms: t, value, labels });
        }
    }
    frames(&[&builder.finish()])
}

/// All that can be asked of a head about some series, as text.
fn answers(head: &Arc<Head>, Question { tenant, matchers, range }: &Question) -> Vec<String> {
    let (heads, range) = ([Arc::clone(head)], *range);
    let selection = Selection { tenant, matchers, range };
    let sets = if matchers.is_empty() { vec![] } else { vec![matchers.clone()] };
    let request = SeriesRequest { tenant: tenant.clone(), matcher_sets: sets, range, limit: 0 };
    let by_zone = Grouping { is_without: false, labels: vec!["zone".to_owned()] };
    let groups =
        head.select(&selection).unwrap().groups(&by_zone, false, &mut Meter::new(&Unlimited));
    let groups = groups.unwrap();
    let mut newest = drain_mixed(head.scan(&selection, None, NEWEST_ONLY).unwrap());
    newest.values_mut().for_each(|samples| *samples = samples.pop_last().into_iter().collect());
    let mut closed = closed_series(head, Day::of(range.start_ms.max(BASE_MS + 1))).unwrap();
    closed.sort_by_key(|series| series.series);
    let few = SeriesRequest { limit: 3, ..request.clone() };
    vec![
        format!("{:?}", drain_mixed(head.select(&selection).unwrap())),
        format!("{newest:?}"),
        format!("{:?} {:?}", groups.groups.series, groups.of),
        format!("{:?}", questions::series(&heads, &request, usize::MAX).unwrap()),
        format!("{:?}", questions::series(&heads, &few, usize::MAX).unwrap().len()),
        format!("{:?}", questions::label_names(&heads, &request).unwrap()),
        format!("{:?}", questions::label_values(&heads, "pod", &request).unwrap()),
        format!(
            "{:?}",
            questions::exemplars(&heads, tenant, std::slice::from_ref(matchers), range)
        ),
        format!("{closed:?}"),
        format!("{:?}", head.find_misplaced(&halves().0, 1, 300).unwrap()),
        format!("{:?}", [0, 300, 700].map(|series| head.labels(SeriesRef(series)))),
    ]
}

fn everything() -> Question {
    Question { tenant: TenantId::anonymous(), matchers: vec![], range: TimeRange::ALL }
}

impl Replicas {
    /// Pods that have lived one after the other, for five hours each; all but the last pages are evicted.
    fn after_churn() -> Self {
        let (evicting, plain) = (TestHead::new(), TestHead::new());
        let mut replicas = Self { evicting, plain, refs: BTreeMap::new() };
        replicas.apply(encode_limits(10));
        for (pod, start) in (0..PODS).zip((0..).step_by(300)) {
            for minute in [start + 1, start + 150, start + 299] {
                replicas.run(&Step::Scrape { pod, minute, content: Content::Floats, by_ref: true });
            }
        }
        replicas.run(&Step::Evict);
        assert_eq!(replicas.evicted(), 1_024);
        replicas
    }

    fn evicted(&self) -> u64 {
        self.evicting.head.stats().evicted_series
    }

    fn apply(&mut self, command: Vec<u8>) -> Vec<AppliedFrame> {
        let applied = self.evicting.apply(command.clone());
        assert_eq!(applied, self.plain.apply(command));
        applied
    }

    fn run(&mut self, step: &Step) {
        match step {
            Step::Scrape { pod, minute, content, by_ref } => {
                let refs = self.refs.get(pod).filter(|_| *by_ref).map(Vec::as_slice);
                let applied = self.apply(scrape(*pod, *minute, *content, refs)).remove(0);
                if !applied.new_refs.is_empty() {
                    self.refs.insert(*pod, applied.new_refs);
                }
            }
            Step::Evict => {
                (0..2).for_each(|_| self.evicting.checkpoint());
                self.apply(encode_seal_pages(&self.evicting.head.idle_pages(IDLE_MS_MIN)));
                self.evicting.checkpoint();
            }
            Step::Checkpoint => self.evicting.checkpoint(),
            Step::Compact => _ = compact(&self.evicting.head, |hour| hour % 6 != 0),
            Step::Crash => self.evicting.crash(),
            Step::Retention { minute } => {
                self.apply(encode_retention(BASE_MS + minute * MINUTE_MS));
            }
            Step::DayLeaves => {
                [&mut self.evicting, &mut self.plain].into_iter().for_each(first_day_leaves);
            }
            Step::Split => {
                self.apply(encode_split_end(&SplitEnd {
                    split_entry: 0,
                    epoch: 1,
                    region: halves().0,
                }));
            }
            Step::ForgetForeign => _ = self.apply(encode_forget_foreign(400)),
            Step::Release { series } => self.release(SeriesRef(*series)),
            Step::DeleteUnseen => {
                self.evicting.checkpoint();
                while self.evicting.head.unseen_chunks().is_some() {
                    self.evicting.head.delete_unseen_chunks().unwrap();
                }
            }
            Step::Ask(question) => {
                let [evicting, plain] =
                    [&self.evicting, &self.plain].map(|rig| answers(&rig.head, question));
                for (i, (evicting, plain)) in evicting.iter().zip(&plain).enumerate() {
                    assert!(evicting == plain, "answer {i} to {question:?}");
                }
            }
        }
        assert_eq!(digest(&self.evicting.head), digest(&self.plain.head), "after {step:?}");
        assert_eq!(self.evicting.head.stats().pairs, self.plain.head.stats().pairs);
    }

    /// Copies a series, which is evicted again between any two steps of that, and lets it go.
    fn release(&mut self, series: SeriesRef) {
        let [evicting, plain] =
            [&self.evicting, &self.plain].map(|rig| SeriesCopy::begin(&rig.head, series).unwrap());
        assert_eq!(evicting.is_some(), plain.is_some());
        let Some((mut evicting, mut plain)) = evicting.zip(plain) else { return };
        let copied_after = self.plain.head.applied();
        while let Some(frames) = plain.next_part().unwrap() {
            self.evicting.checkpoint();
            assert_eq!(evicting.next_part().unwrap(), Some(frames));
        }
        self.evicting.checkpoint();
        self.apply(encode_release(&Release { copied_after, series: vec![plain.version()] }));
        assert!(!self.evicting.head.has_series(series));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    #[ignore = "slow"]
    fn eviction_changes_no_state_and_no_answer(steps in prop::collection::vec(step(), 1..30)) {
        let mut replicas = Replicas::after_churn();
        steps.iter().chain(&[Step::Ask(everything())]).for_each(|step| replicas.run(step));
    }
}

/// A query of all series of the first tenant at one minute.
fn instant_query(minute: i64) -> Fragment {
    let (grid, window) =
        (Grid::instant(BASE_MS + minute * MINUTE_MS), Window::Instant { lookback_ms: 300_000 });
    Fragment::new(
        TenantId::anonymous(),
        grid,
        Selector::new(vec![Matcher::equal("__name__", "1")]),
        window,
    )
}

fn samples(remaining: &RemainingFragment<'_>) -> SamplesBySeries {
    let tenant = TenantId::anonymous();
    drain(
        remaining
            .select(&Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL })
            .unwrap(),
    )
}

#[test]
fn a_query_sees_its_instant_although_evicted_series_return_before_it_reads_them() {
    let mut replicas = Replicas::after_churn();
    let (head, query) = (Arc::clone(&replicas.evicting.head), instant_query(302));
    let expected = samples(&RemainingFragment::new(&replicas.plain.head, &query, None));
    assert_eq!(expected.len(), 2 * POD_SERIES / 5);
    assert!(RemainingFragment::at_hand(&head, &query, None, u64::MAX).is_none());
    assert!(RemainingFragment::at_hand(&head, &instant_query(2_400), None, u64::MAX).is_some());
    let mut remaining = RemainingFragment::new(&head, &query, None);
    replicas.run(&Step::Scrape { pod: 0, minute: 302, content: Content::Floats, by_ref: false });
    replicas.run(&Step::Evict);
    remaining.read_evicted(&Unlimited).unwrap();
    assert_eq!(samples(&remaining), expected);
}

#[test]
fn a_query_has_the_labels_of_series_that_are_evicted_while_it_runs() {
    let mut replicas = Replicas::after_churn();
    replicas.run(&Step::Scrape { pod: 0, minute: 302, content: Content::Floats, by_ref: true });
    assert_eq!(replicas.evicted(), 768);
    let (head, query) = (Arc::clone(&replicas.evicting.head), instant_query(302));
    let mut remaining = RemainingFragment::new(&head, &query, None);
    remaining.read_evicted(&Unlimited).unwrap();
    replicas.run(&Step::Evict);
    assert_eq!(replicas.evicted(), 1_024);
    remaining.write_roster(&mut Meter::new(&Unlimited)).unwrap();
    let expected = samples(&RemainingFragment::new(&replicas.plain.head, &query, None));
    assert_eq!(samples(&remaining), expected);
}

#[test]
fn a_query_begins_anew_when_evicted_series_leave_before_it_reads_them() {
    let mut replicas = Replicas::after_churn();
    let (head, query) = (Arc::clone(&replicas.evicting.head), instant_query(302));
    let mut remaining = RemainingFragment::new(&head, &query, None);
    replicas.run(&Step::DayLeaves);
    replicas.run(&Step::Checkpoint);
    let refused = remaining.read_evicted(&Unlimited).unwrap_err();
    assert_eq!(refused.failure.id, "err-varve-routes-changed");
    assert!(!head.take_damage());
}

#[test]
fn a_shipment_has_all_samples_of_evicted_series() {
    let mut replicas = Replicas::after_churn();
    // The other tenant's series are dropped, since `ship` knows only one.
    replicas.run(&Step::Retention { minute: 1_200 });
    replicas.apply(encode_close(BASE_MS + 50 * 60 * MINUTE_MS));
    replicas.run(&Step::Evict);
    assert_eq!(replicas.evicted(), 1_024 - 4 * POD_SERIES as u64);
    let (head, day) = (&replicas.evicting.head, Day::of(BASE_MS + 1_500 * MINUTE_MS));
    let span = ClosedSpan { from: Closing::NONE, to: head.closed().days.last() };
    let range = TimeRange::new(day.previous().end_ms() + 1, day.end_ms());
    let expected = mixed::select(&replicas.plain.head, range);
    assert_eq!(expected.len(), 4 * POD_SERIES);
    assert!(ship(head, day, span) == expected);
}

/// A head after churn whose first page, with pods 0 and 1, cannot be read.
fn with_damaged_page() -> TestHead {
    let Replicas { evicting: rig, .. } = Replicas::after_churn();
    let key = page_key(STID, 0);
    let mut record = rig.store.get(Column::Series, &key).unwrap().unwrap();
    record[9] ^= 1;
    let mut batch = rig.store.batch();
    batch.put(Column::Series, &key, &record);
    rig.store.write(batch).unwrap();
    rig
}

#[test]
fn a_damaged_page_fails_what_needs_it_and_nothing_else() {
    let mut rig = with_damaged_page();
    assert_eq!(rig.read(&[Matcher::equal("pod", "4")], TimeRange::ALL).len(), POD_SERIES);
    assert_eq!(rig.apply(scrape(20, 2_400, Content::Floats, None))[0].accepted, 150);
    assert!(!rig.head.take_damage() && rig.head.failure().is_none());

    let (tenant, matchers) = (TenantId::anonymous(), [Matcher::equal("pod", "0")]);
    let selection = Selection { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
    let refused = rig.head.select(&selection).map(drop).unwrap_err().to_string();
    assert!(refused.contains("page 0 of the series of state 7 is damaged"), "{refused}");
    assert!(closed_series(&rig.head, Day::of(BASE_MS + 1)).is_err(), "a shipment would lack them");
    assert!(rig.head.take_damage());
    // Other replicas know the series. To give it another ref would be to differ from them for good.
    assert_eq!(rig.apply(scrape(0, 2_400, Content::Floats, None)), []);
    assert!(rig.head.failure().is_some());
}

#[test]
fn series_that_are_still_written_to_are_not_idle_however_old_their_samples_are() {
    let mut replicas = Replicas::after_churn();
    for minute in 300..303 {
        replicas.run(&Step::Scrape { pod: 0, minute, content: Content::Floats, by_ref: true });
        replicas.run(&Step::Checkpoint);
        assert_eq!(replicas.evicting.head.idle_pages(IDLE_MS_MIN), [0_u32; 0]);
    }
    replicas.run(&Step::Checkpoint);
    assert_eq!(replicas.evicting.head.idle_pages(IDLE_MS_MIN), [0]);
    assert_eq!(replicas.evicting.head.idle_pages(2_000 * MINUTE_MS), [0_u32; 0]);
}

#[test]
fn evicted_series_count_neither_for_limits_nor_for_cardinality() {
    let Replicas { evicting: rig, .. } = Replicas::after_churn();
    let (heads, tenant) = ([Arc::clone(&rig.head)], TenantId::anonymous());
    let Cardinality { series, label_pairs, .. } = questions::cardinality(&heads, &tenant, 1);
    assert_eq!((series, label_pairs), (176, 5 + 30 + 2 + 1));
    let command = scrape(20, 2_400, Content::Floats, None);
    let frame = model::frame::FrameView::parse(&command[8..]).unwrap();
    let limits = |of_tenant| SeriesLimits { of_tenant: Some(of_tenant), of_metric: None };
    assert_eq!(rig.head.reached_limits(&tenant, &frame, limits(176 + 150)), None);
    assert!(rig.head.reached_limits(&tenant, &frame, limits(176 + 149)).is_some());
}

#[test]
fn the_labels_of_more_series_than_fit_are_refused() {
    let heads = [Replicas::after_churn().evicting.head];
    let (tenant, range) = (TenantId::anonymous(), TimeRange::ALL);
    let request = SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 };
    let refused = questions::series(&heads, &request, 10_000).unwrap_err();
    assert_eq!(refused.failure.id, "err-varve-query-memory");
    assert!(refused.to_string().contains("--ingester.query-bytes-max"), "{refused}");
}

#[test]
#[ignore = "slow"]
fn a_series_that_has_ended_takes_a_few_bytes_also_after_a_restart() {
    let mut rig = TestHead::new();
    let mut bytes = Vec::new();
    // More than a restart reads at a time.
    for (pod, minute) in (100..2_100).zip(0..) {
        rig.apply(scrape(pod, minute, Content::Started, None));
        if minute % 100 == 99 {
            (0..2).for_each(|_| rig.checkpoint());
            rig.apply(encode_seal_pages(&rig.head.idle_pages(IDLE_MS_MIN)));
            rig.checkpoint();
            bytes.push(rig.head.read().heap_bytes());
        }
    }
    let per_series = (bytes[19] - bytes[9]) / (1_000 * POD_SERIES);
    assert!(per_series <= 5, "{per_series} bytes a series: {bytes:?}");
    let before = (rig.head.stats(), digest(&rig.head));
    rig.crash();
    assert_eq!((rig.head.stats(), digest(&rig.head)), before);
    assert!(rig.head.read().heap_bytes() <= bytes[19]);
}
