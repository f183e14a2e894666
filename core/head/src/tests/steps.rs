//! Reads in steps: how much they do under one lock, and what they return when the head changes in between.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use model::MatchOp;
use model::cardinality::LabelCardinalityQuery;
use model::frame::ExemplarRecord;
use model::series::SeriesRequest;
use promql::ast::Grouping;
use promql::meter::Meter;

use super::select::Unlimited;
use super::*;
use crate::command::encode_reuse_step;
use crate::select::steps::SERIES_UNDER_LOCK;
use crate::select::{
    cardinality, charged_series, exemplars, label_cardinality, label_names, label_values, metadata,
    series,
};
use crate::{Generation, ReuseStep};

type BetweenSteps = Box<dyn FnMut(usize)>;

thread_local! {
    static STEP_LEN: Cell<usize> = const { Cell::new(SERIES_UNDER_LOCK) };
    static BETWEEN_STEPS: RefCell<Option<BetweenSteps>> = const { RefCell::new(None) };
}

/// The work of one step on this thread.
pub(crate) fn step_len() -> usize {
    STEP_LEN.get()
}

/// Runs what the test does between two steps. Its own reads are not interrupted.
pub(crate) fn end_step(work: usize) {
    if let Some(mut between) = BETWEEN_STEPS.take() {
        let step_len = STEP_LEN.replace(SERIES_UNDER_LOCK);
        between(work);
        STEP_LEN.set(step_len);
        BETWEEN_STEPS.set(Some(between));
    }
}

/// Runs `read` with steps of `step_len`, and `between` after each one, with its work.
pub(super) fn in_steps<T>(
    step_len: usize,
    between: impl FnMut(usize) + 'static,
    read: impl FnOnce() -> T,
) -> T {
    STEP_LEN.set(step_len);
    BETWEEN_STEPS.set(Some(Box::new(between)));
    let outcome = read();
    STEP_LEN.set(SERIES_UNDER_LOCK);
    BETWEEN_STEPS.take();
    outcome
}

const HOUR_MS: i64 = 3_600_000;

fn labels_of(id: usize) -> Labels {
    let [name, host, id] = [id % 5, id / 100, id].map(|number| number.to_string());
    labels(&[("__name__", &format!("m{name}")), ("host", &host), ("id", &id), ("job", "node")])
}

fn scrape(rig: &mut TestHead, ids: Range<usize>, t: TimestampMs) {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for id in ids {
        let series = FrameRef::New(builder.add_series(labels_of(id).encoded()));
        builder.push(series, t, id as f64);
    }
    rig.apply(frames(&[&builder.finish()]));
}

fn head_with(series: usize) -> TestHead {
    let mut rig = TestHead::new();
    scrape(&mut rig, 0..series, BASE_MS);
    rig
}

fn regex(name: &str, value: &str) -> Matcher {
    Matcher::new(name, MatchOp::Regex, value).unwrap()
}

fn request(matchers: &[Matcher]) -> SeriesRequest {
    let matcher_sets = if matchers.is_empty() { vec![] } else { vec![matchers.to_vec()] };
    SeriesRequest { tenant: TenantId::anonymous(), matcher_sets, range: TimeRange::ALL, limit: 0 }
}

fn select<'a>(head: &'a Head, matchers: &[Matcher]) -> Box<dyn SampleScan + 'a> {
    let tenant = &TenantId::anonymous();
    head.select(&Selection { tenant, matchers, range: TimeRange::ALL }).unwrap()
}

/// Checks that `read` visits `visited` series or values in full steps, between which a write would get the lock, and that
/// it returns the same as under one lock.
fn assert_steps<T: PartialEq>(head: &Arc<Head>, what: &str, visited: usize, read: impl Fn() -> T) {
    let steps = Rc::new(RefCell::new(Vec::new()));
    let recorded = Rc::clone(&steps);
    let head = Arc::clone(head);
    let between = move |work| {
        assert!(head.state.try_write().is_some(), "the lock is free");
        recorded.borrow_mut().push(work);
    };
    let stepped = in_steps(SERIES_UNDER_LOCK, between, &read);
    assert!(stepped == in_steps(usize::MAX, |_| {}, &read), "{what}");
    let steps = steps.take();
    // A step ends with the first report after it is full.
    let work_max = 2 * SERIES_UNDER_LOCK;
    assert!(steps.iter().all(|work| *work <= work_max), "{what}: {steps:?}");
    assert!(steps.iter().sum::<usize>() + SERIES_UNDER_LOCK >= visited, "{what}: {steps:?}");
}

const SERIES: usize = 20_000;

#[test]
fn a_large_selection_releases_the_lock_every_few_thousand_series() {
    let head = &head_with(SERIES).head;
    let job = || Matcher::equal("job", "node");
    for (what, matchers, visited) in [
        ("all series", vec![], SERIES),
        ("one list", vec![job()], SERIES),
        ("several lists", vec![regex("__name__", "m[1-3]")], SERIES * 3 / 5),
        ("an exclusion", vec![job(), Matcher::equal("host", "7").negated()], SERIES),
        ("many values", vec![regex("id", "7.*7")], SERIES),
        ("a slow expression", vec![regex("id", ".{0,200}77")], 2 * SERIES),
    ] {
        let read = || {
            let scan = select(head, &matchers);
            // The steps of the labels do not count here.
            in_steps(usize::MAX, |_| {}, || scan.roster())
        };
        assert_steps(head, what, visited, read);
    }
    let scan = select(head, &[]);
    for label in ["__name__", "id"] {
        let by = Grouping { is_without: false, labels: vec![label.to_owned()] };
        let groups = || scan.groups(&by, false, &mut Meter::new(&Unlimited)).unwrap();
        assert_steps(head, label, SERIES, || Some(groups()).map(|it| (it.groups, it.of)));
    }
}

#[test]
fn a_large_list_releases_the_lock_every_few_thousand_series() {
    let mut rig = head_with(SERIES);
    let heads = &[Arc::clone(&rig.head)];
    let head = &heads[0];
    let tenant = &TenantId::anonymous();
    let all = &request(&[]);
    let of_job = &request(&[Matcher::equal("job", "node")]);
    let later = &SeriesRequest { range: TimeRange::new(BASE_MS + 1, i64::MAX), ..all.clone() };
    assert_steps(head, "series", SERIES, || series(heads, of_job, usize::MAX).unwrap());
    assert_steps(head, "names of series", SERIES, || label_names(heads, of_job).unwrap());
    assert_steps(head, "names out of range", 4 * SERIES, || label_names(heads, later).unwrap());
    for request in [all, of_job, later] {
        assert_steps(head, "values", SERIES, || label_values(heads, "id", request).unwrap());
    }
    assert_steps(head, "one long list", SERIES, || label_values(heads, "job", later).unwrap());
    assert_steps(head, "the status", 2 * SERIES, || cardinality(heads, tenant, 10));
    let query = LabelCardinalityQuery { names: vec![], after: None, bytes_max: u64::MAX };
    assert_steps(head, "label cardinality", 3 * SERIES, || {
        let counted = label_cardinality(heads, of_job, &query, usize::MAX).unwrap();
        (counted.series, counted.bytes())
    });
    rig.hide("host", "1.*", TimeRange::ALL);
    assert_steps(head, "hidden series", 2 * SERIES, || label_values(heads, "job", of_job).unwrap());
}

#[test]
fn exemplars_and_metadata_are_listed_in_steps() {
    let mut rig = TestHead::new();
    rig.apply(encode_limits(u32::MAX));
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let trace = labels(&[("trace_id", "a")]);
    for id in 0..SERIES / 2 {
        let series = FrameRef::New(builder.add_series(labels_of(id).encoded()));
        builder.push(series, BASE_MS, 1.0);
        let series = series.encode();
        let labels = trace.encoded();
        builder.push_exemplar(&ExemplarRecord {
            series,
            timestamp_ms: BASE_MS,
            value: 1.0,
            labels,
        });
        let family = &id.to_string();
        builder.push_metadata(&MetadataRecord { kind: 1, family, help: "", unit: "" });
    }
    rig.apply(frames(&[&builder.finish()]));
    let heads = &[rig.head];
    let tenant = &TenantId::anonymous();
    let list_exemplars = || exemplars(heads, tenant, &[vec![]], TimeRange::ALL).len();
    assert_eq!([list_exemplars(), metadata(heads, tenant, None).len()], [SERIES / 2; 2]);
    assert_steps(&heads[0], "exemplars", SERIES, list_exemplars);
    assert_steps(&heads[0], "metadata", SERIES / 2, || metadata(heads, tenant, None));
}

#[test]
fn a_series_keeps_its_exemplar_if_its_first_sample_arrives_between_two_steps() {
    let mut rig = head_with(1_000);
    rig.apply(encode_limits(u32::MAX));
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let series = FrameRef::New(builder.add_series(labels_of(1_000).encoded())).encode();
    let trace = labels(&[("trace_id", "a")]);
    let labels = trace.encoded();
    builder.push_exemplar(&ExemplarRecord { series, timestamp_ms: BASE_MS, value: 1.0, labels });
    rig.apply(frames(&[&builder.finish()]));
    let heads = [Arc::clone(&rig.head)];
    let list = || exemplars(&heads, &TenantId::anonymous(), &[vec![]], TimeRange::ALL).len();
    assert_eq!(in_steps(256, move |_| scrape(&mut rig, 1_000..1_001, BASE_MS), list), 1);
}

#[test]
fn label_values_beyond_the_limit_are_dropped_even_if_the_lock_is_kept() {
    let heads = [head_with(2 * SERIES).head];
    let request = SeriesRequest { limit: 2, ..request(&[Matcher::equal("job", "node")]) };
    let mut peak_bytes = 0;
    let mut charge = |bytes: usize| {
        peak_bytes = bytes.max(peak_bytes);
        Ok(())
    };
    let list = || crate::select::charged_label_values(&heads, "id", &request, &mut charge);
    assert_eq!(in_steps(usize::MAX, |_| {}, list).unwrap(), ["0", "1"]);
    assert!(peak_bytes < 2 * SERIES * 40, "{peak_bytes}");
}

#[test]
fn a_small_selection_takes_the_lock_once() {
    let head = head_with(SERIES).head;
    let matchers = [Matcher::equal("__name__", "m1"), regex("host", "1.*")];
    in_steps(
        SERIES_UNDER_LOCK * 2,
        |_| panic!("a step has ended"),
        || drop(select(&head, &matchers)),
    );
}

#[test]
fn a_list_of_series_stops_at_its_limit() {
    let heads = &[head_with(SERIES).head, head_with(10).head];
    for (matchers, limit, built, has_steps) in [
        (vec![regex("__name__", ".+")], 101, 101, false),
        (vec![regex("id", ".+")], 101, 101, false),
        (vec![regex("id", "1....")], 101, 1_024, true),
        (vec![Matcher::equal("job", "node")], 5_000, 5_000, true),
    ] {
        let request = SeriesRequest { limit, ..request(&matchers) };
        let steps = Rc::new(Cell::new(0));
        let counted = Rc::clone(&steps);
        let mut label_sets = 0;
        let mut charge = |_| {
            label_sets += 1;
            Ok(())
        };
        let list = || charged_series(heads, &request, usize::MAX, &mut charge).unwrap();
        let found = in_steps(SERIES_UNDER_LOCK, move |_| counted.set(counted.get() + 1), list);
        assert_eq!((found.len(), label_sets, steps.get() > 0), (limit, built, has_steps));
        assert!(found.is_sorted_by(|a, b| a < b));
        assert!(found.iter().all(|labels| model::matcher::satisfies(labels, &matchers)));
    }
}

#[test]
fn a_list_is_shorter_than_its_limit_only_if_it_is_complete() {
    // Both heads have the same series, and the selectors overlap.
    let heads = &[head_with(1_500).head, head_with(2_000).head];
    let matcher_sets = vec![vec![regex("host", "[0-9]")], vec![Matcher::equal("job", "node")]];
    for limit in [1, 1_500, 1_501, 2_000, 2_001] {
        let request = SeriesRequest { matcher_sets: matcher_sets.clone(), limit, ..request(&[]) };
        assert_eq!(series(heads, &request, usize::MAX).unwrap().len(), limit.min(2_000));
    }
}

/// Selects in small steps, and runs `change` after the step with this number. Returns the samples, and whether it ran.
fn select_during(
    rig: TestHead,
    matchers: &[Matcher],
    step: usize,
    change: impl FnOnce(&mut TestHead) + 'static,
) -> (SamplesBySeries, bool) {
    let head = Arc::clone(&rig.head);
    let pending = Rc::new(Cell::new(Some((rig, change))));
    let shared = Rc::clone(&pending);
    let mut ended = 0;
    let between = move |_| {
        if ended == step
            && let Some((mut rig, change)) = shared.take()
        {
            change(&mut rig);
        }
        ended += 1;
    };
    let scan = in_steps(256, between, || select(&head, matchers));
    (drain(scan), pending.take().is_none())
}

/// Requires `expected` of a selection, whichever of its steps `change` follows.
fn assert_after_any_step(
    make: impl Fn() -> TestHead,
    matchers: &[Matcher],
    change: fn(&mut TestHead),
    expected: &SamplesBySeries,
) {
    for step in 0.. {
        let (found, has_changed) = select_during(make(), matchers, step, change);
        if !has_changed {
            return assert!(step > 3, "there are only {step} steps");
        }
        assert!(found == *expected, "after step {step}");
    }
}

#[test]
fn a_selection_sees_no_part_of_a_scrape_that_arrives_between_its_steps() {
    let make = || {
        let mut rig = head_with(1_000);
        scrape(&mut rig, 0..1_000, BASE_MS - 40_000);
        rig
    };
    let change = |rig: &mut TestHead| {
        // New series, newer samples, and so many late ones that they are sealed with the earlier one.
        scrape(rig, 0..1_200, BASE_MS + 15_000);
        (1..=32).for_each(|second| scrape(rig, 900..1_000, BASE_MS - second * 1_000));
    };
    let expected = make().read(&[], TimeRange::ALL);
    assert!(expected.values().all(|samples| samples.len() == 2));
    assert_after_any_step(make, &[regex("id", ".+")], change, &expected);
}

#[test]
fn a_new_series_is_not_mistaken_for_a_purged_one_whose_pair_numbers_it_gets() {
    let make = || {
        let mut rig = head_with(1_000);
        let id = rig.hide("id", "[0-9]{1,2}", TimeRange::ALL);
        rig.change_deletes(&[model::deletes::DeleteChange::Purge(id)]);
        rig
    };
    let change = |rig: &mut TestHead| {
        let pairs = rig.head.read().index.pair_ids();
        rig.purge();
        scrape(rig, 5_000..5_100, BASE_MS);
        assert_eq!(rig.head.read().index.pair_ids(), pairs, "the numbers are reused");
    };
    let matchers = [regex("id", "[0-9][0-9]?|[1-8][0-9][0-9]")];
    let expected = make().read(&matchers, TimeRange::ALL);
    assert_eq!(expected.len(), 800);
    assert_after_any_step(make, &matchers, change, &expected);
}

#[test]
fn a_selection_starts_again_when_its_series_are_dropped_and_their_refs_reused() {
    let make = || {
        let mut rig = head_with(768);
        scrape(&mut rig, 768..1_500, BASE_MS + 4 * HOUR_MS);
        rig
    };
    let change = |rig: &mut TestHead| {
        rig.apply(encode_retention(BASE_MS + 2 * HOUR_MS));
        rig.apply(encode_reuse_step(ReuseStep::Retire));
        let (retired_at, _) = rig.head.ref_usage().retired.unwrap();
        let generation = Generation { partition: PARTITION, number: 2 };
        rig.apply(encode_reuse_step(ReuseStep::Fence { retired_at, generation }));
        rig.apply(encode_reuse_step(ReuseStep::Reuse { retired_at }));
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        for id in [1_600, 7_000] {
            let series = FrameRef::New(builder.add_series(labels_of(id).encoded()));
            builder.push(series, BASE_MS + 4 * HOUR_MS, 1.0);
        }
        let frame = builder.finish();
        let mut command = Vec::new();
        let of_generation = [(generation.number, &frame[..])].into_iter();
        crate::command::encode_frames_of_generations(PARTITION, of_generation, &mut command);
        assert_eq!(rig.apply(command)[0].new_refs, [SeriesRef(0), SeriesRef(1)]);
    };
    let matchers = [regex("id", "[0-9][0-9]?[0-9]?|1...")];
    let mut changed = make();
    change(&mut changed);
    let expected = changed.read(&matchers, TimeRange::ALL);
    assert_eq!(expected.len(), 1_500 - 768 + 1);
    assert_after_any_step(make, &matchers, change, &expected);
}

#[test]
fn a_selection_starts_again_when_the_state_is_replaced() {
    let make = || {
        let mut rig = head_with(1_000);
        rig.checkpoint();
        scrape(&mut rig, 0..1_500, BASE_MS + 15_000);
        rig
    };
    let expected = head_with(1_000).read(&[], TimeRange::ALL);
    assert_after_any_step(make, &[], |rig| rig.head.reload(STID).unwrap(), &expected);
}

#[test]
fn a_selection_that_is_outdated_again_and_again_keeps_the_lock_and_ends() {
    let mut rig = head_with(1_000);
    let head = Arc::clone(&rig.head);
    let attempts = Rc::new(Cell::new(0));
    let counted = Rc::clone(&attempts);
    let between = move |_| {
        counted.set(counted.get() + 1);
        rig.apply(encode_retention(0));
    };
    let scan = in_steps(256, between, || select(&head, &[]));
    assert_eq!((drain(scan).len(), attempts.get()), (1_000, 3));
}
