//! Fragments over several heads.

mod divided;
mod pruned;
mod unread;

use std::sync::Arc;
use std::time::Duration;

use arrow_array::cast::AsArray;
use cluster::FragmentMessage;
use cluster::client::{CachedSteps, ResumePoint};
use consensus::repair::OfflineStorage;
use consensus::storage::{LOG_FOLDER, STATE_FOLDER};
use futures::{FutureExt, StreamExt, TryStreamExt};
use head::command::encode_retention;
use head::testing::{BASE_MS, PARTITION, TestHead, load, loaded_heads};
use model::machine::Machine;
use model::{Failure, FailureKind, MatchOp, Matcher, TenantId, TimeRange};
use promql::ast::{AggregateOp, Grouping, Span};
use promql::fragment::{
    Fragment, PartialAggregate, RangeFunction, Selector, SeriesPage, StoredPart, Window,
};
use promql::grid::Grid;
use promql::op::OperatorRuntime;
use promql::source::{SampleBlock, SampleSource, Selection};

use super::job_rt::JobRt;
use super::*;

fn fragment(window: Window, aggregate: Option<PartialAggregate>) -> Fragment {
    let selector = Selector::new(vec![Matcher::equal("__name__", "load")]);
    let grid = Grid::instant(BASE_MS + 600_000);
    Fragment { aggregate, ..Fragment::new(TenantId::anonymous(), grid, selector, window) }
}

const NEWEST: Window = Window::Instant { lookback_ms: 300_000 };

fn limits() -> QueryLimits {
    QueryLimits {
        samples_max: 1_000_000,
        bytes_max: 1 << 30,
        timeout: Duration::from_secs(60),
        workers: 2,
        ranges: RangeSizes::default(),
        pool: WorkerPool::default(),
        memory: ProcessMemory::default(),
    }
}

#[tokio::test]
async fn each_partition_sends_roster_tiles_and_end() {
    let aggregate = PartialAggregate {
        op: AggregateOp::Sum,
        grouping: Grouping { is_without: false, labels: vec!["instance".to_owned()] },
        span: Span::default(),
        value_label: None,
    };
    let stream = run(loaded_heads(41), fragment(NEWEST, Some(aggregate)), None, limits());
    let messages: Vec<FragmentMessage> = stream.try_collect().await.unwrap();
    let picture: Vec<String> = messages
        .iter()
        .map(|message| match message {
            FragmentMessage::Roster { roster, .. } => format!("roster {:?}", roster.series),
            FragmentMessage::Tile { tile, .. } => format!("tile of {} rows", tile.num_rows()),
            FragmentMessage::End { samples_read, .. } => format!("end, {samples_read} read"),
        })
        .collect();
    let of_one = [
        r#"roster [{instance="host-0"}, {instance="host-1"}, {instance="host-2"}]"#,
        "tile of 3 rows",
        "end, 4 read",
    ];
    let mut expected: Vec<&str> = of_one.iter().chain(&of_one).copied().collect();
    let mut picture: Vec<&str> = picture.iter().map(String::as_str).collect();
    expected.sort_unstable();
    picture.sort_unstable();
    assert_eq!(picture, expected);
}

#[tokio::test(start_paused = true)]
async fn the_newest_samples_of_few_series_are_there_at_once() {
    let heads: Vec<Arc<Head>> = loaded_heads(41).into_iter().cycle().take(10).collect();
    let stream = run(heads, fragment(NEWEST, None), None, limits());
    let messages = stream.try_collect::<Vec<_>>().now_or_never().expect("nobody is waited for");
    assert_eq!(messages.unwrap().len(), 10 * ["roster", "tile", "end"].len());
}

#[tokio::test]
async fn the_stack_does_not_grow_with_the_heads() {
    let heads: Vec<Arc<Head>> = loaded_heads(41).into_iter().cycle().take(16_384).collect();
    let stream = run(heads, fragment(NEWEST, None), None, limits());
    let messages: Vec<FragmentMessage> = stream.try_collect().await.unwrap();
    assert_eq!(messages.len(), 16_384 * ["roster", "tile", "end"].len());
}

#[tokio::test]
async fn a_short_range_needs_no_worker_and_a_long_one_does() {
    let heads = loaded_heads(241);
    let five_minutes = || Window::range(RangeFunction::Rate, 300_000);
    for (window, series, steps, expected, why) in [
        (NEWEST, "0-1", 241, true, "an hour of one series"),
        (NEWEST, "0-1", 500_000, false, "too many steps"),
        (five_minutes(), "", 241, true, "rates of eight series"),
        (Window::range(RangeFunction::Deriv, 300_000), "", 241, false, "a slow function"),
        (NEWEST, "", 7_000, false, "the heads together have too many steps"),
    ] {
        let (mut fragment, by_id) = (fragment(window, None), Matcher::equal("id", series));
        fragment.selector.matchers.extend((!series.is_empty()).then_some(by_id));
        fragment.grid = Grid { start_ms: BASE_MS, step_ms: 15_000, steps };
        let job = Job::new(heads.clone(), fragment, None, limits());
        let mut load_ns = 0;
        let is_at_hand = (0..heads.len()).all(|head| job.at_hand(head, &mut load_ns).is_some());
        assert_eq!(is_at_hand, expected, "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_at_once_is_one_of_each_head_however_many_steps_it_has() {
    let by_id = Matcher::equal("id", "0-1");
    let mut fragment = fragment(NEWEST, None);
    fragment.selector.matchers.push(by_id);
    fragment.grid = Grid { start_ms: BASE_MS, step_ms: 1_000, steps: 11_000 };
    let limits = QueryLimits { workers: 8, ..limits() };
    let stream = run(loaded_heads(41), fragment, None, limits);
    let messages = stream.try_collect::<Vec<_>>().now_or_never().expect("nobody is waited for");
    let series = |message: &FragmentMessage| match message {
        FragmentMessage::Roster { roster, .. } => Some(roster.series.clone()),
        _ => None,
    };
    let rosters: Vec<_> = messages.unwrap().iter().filter_map(series).collect();
    assert_eq!(rosters, [vec![load(0, 1)], vec![]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_head_is_computed_once_by_task_or_workers() {
    let heads: Vec<Arc<Head>> = loaded_heads(41).into_iter().cycle().take(71).collect();
    // The last results are large, and computed with a low priority.
    for (workers, steps) in [(1, 1), (3, 500), (3, 4_000)] {
        let grid = Grid { start_ms: BASE_MS, step_ms: 100, steps };
        let fragment = Fragment { grid, ..fragment(NEWEST, None) };
        let mut stream = run(heads.clone(), fragment, None, QueryLimits { workers, ..limits() });
        let (mut series, mut rows, mut ends) = (0, 0, 0);
        while let Some(message) = stream.try_next().await.unwrap() {
            match message {
                FragmentMessage::Roster { roster, .. } => series += roster.len(),
                FragmentMessage::Tile { tile, .. } => rows += tile.num_rows(),
                FragmentMessage::End { .. } => ends += 1,
            }
        }
        assert_eq!((series, rows, ends), (4 * 71, 4 * 71, 71), "{workers} workers, {steps} steps");
    }
}

#[tokio::test]
async fn all_series_are_sent_before_any_large_result() {
    let grid = Grid { start_ms: BASE_MS, step_ms: 1, steps: 40_000 };
    let fragment = by_worker(Fragment { grid, ..fragment(NEWEST, None) });
    let stream = run(loaded_heads(41), fragment, None, QueryLimits { workers: 1, ..limits() });
    let first: Vec<FragmentMessage> = stream.take(2).try_collect().await.unwrap();
    assert!(matches!(first[..], [FragmentMessage::Roster { .. }, FragmentMessage::Roster { .. }]));
}

#[test]
fn a_panic_in_the_callers_task_ends_the_attempt_alone() {
    assert_eq!(at_once(|| Some(1)), Some(1));
    assert_eq!(at_once::<u8>(|| panic!("a bug")), None);
}

#[tokio::test]
async fn a_page_has_the_samples_of_its_series_only() {
    // By labels: 0-0, 0-1, 0-2, 0-3, then those of the other head.
    let page = SeriesPage { after: Some(load(0, 0)), until: Some(load(1, 0)) };
    let window = Window::Stored { range_ms: 600_000, part: StoredPart::Page(page) };
    let stream = run(loaded_heads(41), fragment(window, None), None, limits());
    let messages: Vec<FragmentMessage> = stream.try_collect().await.unwrap();
    let (mut series, mut read) = (vec![], 0);
    for message in messages {
        match message {
            FragmentMessage::Roster { roster, .. } => series.extend_from_slice(&roster.series),
            FragmentMessage::End { samples_read, .. } => read += samples_read,
            FragmentMessage::Tile { .. } => {}
        }
    }
    series.sort();
    assert_eq!(series, [load(0, 1), load(0, 2), load(0, 3), load(1, 0)]);
    assert_eq!(read, 4 * 40, "nothing else was decoded");
}

/// The same series, selected by an automaton that is too large for the caller's task.
fn by_worker(fragment: Fragment) -> Fragment {
    let name = Matcher::new("__name__", MatchOp::Regex, "lo.d|.{200}").unwrap();
    Fragment { selector: Selector::new(vec![name]), ..fragment }
}

async fn last_message(fragment: Fragment, limits: QueryLimits) -> Result<FragmentMessage, Failure> {
    let messages: Vec<_> = run(loaded_heads(41), fragment, None, limits).collect().await;
    messages.into_iter().find(Result::is_err).expect("a limit is exceeded")
}

#[tokio::test]
async fn limits_end_the_stream_with_a_failure() {
    let at_once = fragment(NEWEST, None);
    for fragment in [by_worker(at_once.clone()), at_once] {
        let samples = QueryLimits { samples_max: 3, ..limits() };
        let samples = last_message(fragment.clone(), samples).await.unwrap_err();
        assert_eq!((samples.kind, samples.id), (FailureKind::Execution, "err-varve-query-samples"));
        assert!(samples.message.contains("more than 3 samples on one ingester"), "{samples:?}");
        let timeout = QueryLimits { timeout: Duration::ZERO, ..limits() };
        let timeout = last_message(fragment, timeout).await.unwrap_err();
        assert_eq!(timeout.kind, FailureKind::Timeout);
    }
}

#[tokio::test]
async fn a_fragment_of_another_process_does_not_grow_beyond_the_memory_of_this_one() {
    let memory = ProcessMemory::measured_by(100 << 20, || Some(99 << 20));
    let job = Job::new(vec![], fragment(NEWEST, None), None, QueryLimits { memory, ..limits() });
    let (sender, _messages) = channel(1);
    let rt = JobRt::new(&job, &sender);
    rt.reserve(2 << 20).unwrap();
    assert_eq!(rt.reserve(8 << 20).unwrap_err().failure.id, "err-varve-total-query-memory");
    assert_eq!(job.bytes.load(Ordering::Relaxed), 2 << 20);
}

#[tokio::test]
async fn work_ends_when_nobody_listens() {
    let heads = loaded_heads(41);
    let weak: Vec<_> = heads.iter().map(Arc::downgrade).collect();
    let window = Window::range(RangeFunction::Rate, 600_000);
    drop(run(heads, by_worker(fragment(window, None)), None, limits()));
    while weak.iter().any(|head| head.strong_count() > 0) {
        tokio::task::yield_now().await;
    }
}

/// What is left out for a caller that has an earlier answer, and the grid's steps in the tiles.
async fn rest(
    head: &Arc<Head>,
    fragment: &Fragment,
    known: &[CachedSteps],
) -> (ResumePoint, Option<i32>) {
    let (heads, known) = (vec![Arc::clone(head)], Some(known.to_vec()));
    let messages = run(heads, fragment.clone(), known, limits()).try_collect::<Vec<_>>();
    let (mut found, mut steps) = (None, None);
    for message in messages.await.unwrap() {
        match message {
            FragmentMessage::Roster { resume_point, .. } => found = resume_point,
            FragmentMessage::Tile { tile, .. } => {
                let tile = promql::tile::to_dense(&tile).unwrap();
                steps = Some(tile.column(1).as_fixed_size_list().value_length());
            }
            FragmentMessage::End { .. } => {}
        }
    }
    (found.expect("the caller keeps answers"), steps)
}

#[tokio::test]
async fn steps_are_left_out_for_as_long_as_they_stand() {
    let mut rig = TestHead::new();
    let write = |rig: &mut TestHead, i, t| {
        rig.write_known(&[(load(0, i), t, 0)]);
    };
    (0..41).for_each(|tick| write(&mut rig, 0, BASE_MS + tick * 15_000));
    let window = Window::Instant { lookback_ms: 60_000 };
    let grid = Grid { start_ms: BASE_MS + 300_000, step_ms: 15_000, steps: 21 };
    let fragment = Fragment { grid, ..fragment(window, None) };

    let (first, steps) = rest(&rig.head, &fragment, &[]).await;
    assert_eq!((first.skipped, steps, first.refs.len()), (0, Some(21), 1));
    let known = |version| [CachedSteps { source: PARTITION.into(), version, steps: 21 }];
    let same = rest(&rig.head, &fragment, &known(first.version)).await;
    assert_eq!(same, (ResumePoint { skipped: 21, refs: vec![], ..first.clone() }, None));

    // Instants are rounded down to half a minute.
    write(&mut rig, 0, BASE_MS + 615_000);
    let (resume_point, steps) = rest(&rig.head, &fragment, &known(first.version)).await;
    assert_eq!((resume_point.skipped, steps), (20, Some(1)));
    write(&mut rig, 1, BASE_MS + 500_000);
    let (resume_point, steps) = rest(&rig.head, &fragment, &known(first.version)).await;
    assert_eq!((resume_point.skipped, steps, resume_point.refs.len()), (12, Some(9), 2));
    let (later, _) = rest(&rig.head, &fragment, &known(resume_point.version)).await;
    assert_eq!(later.skipped, 21);

    // Whoever has restarted does not know what has changed.
    rig.checkpoint();
    rig.crash();
    let (resume_point, steps) = rest(&rig.head, &fragment, &known(later.version)).await;
    assert_eq!((resume_point.skipped, steps), (0, Some(21)));
    let known =
        [CachedSteps { source: PARTITION.into(), version: resume_point.version, steps: 21 }];
    for (before_ms, skipped) in [(BASE_MS, 21), (BASE_MS + 4 * 3_600_000, 0)] {
        rig.apply(encode_retention(before_ms));
        assert_eq!(rest(&rig.head, &fragment, &known).await.0.skipped, skipped);
    }
}

#[test]
fn a_damaged_file_of_the_store_fails_the_queries_that_need_it_and_is_noted() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join(LOG_FOLDER)).unwrap();
    let store = OfflineStorage::find(folder.path()).unwrap().open_state().unwrap();
    let head = Head::restore(PARTITION, 7, Arc::clone(&store)).unwrap();
    let mut rig = TestHead::new();
    for minute in 0..240 {
        rig.write(&[(load(0, 0), BASE_MS + minute * 60_000, 1)]);
    }
    for (index, command) in &rig.log {
        head.apply(*index, command);
    }
    let mut batch = store.batch();
    head.checkpoint(&mut batch).complete(&mut batch).unwrap();
    store.write(batch).unwrap();
    store.flush().unwrap();
    for entry in std::fs::read_dir(folder.path().join(STATE_FOLDER)).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == "sst") {
            let mut file = std::fs::read(&path).unwrap();
            // In the first block, where the rows begin.
            file[20] ^= 1;
            std::fs::write(&path, file).unwrap();
        }
    }
    let tenant = TenantId::anonymous();
    let selection = Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL };
    let mut scan = head.select(&selection).unwrap();
    let error = scan.next(1000, &mut SampleBlock::default()).unwrap_err().failure;
    assert_eq!((error.kind, error.id), (FailureKind::Corrupt, "err-varve-storage"));
    assert!(head.take_damage(), "the cluster learns of it");
}
