//! A merge is recorded once, whatever the store answers.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, PartitionId, TenantId, TimestampMs};
use object_store::ObjectStore;
use object_store::memory::InMemory;

use super::*;
use crate::hand_over::{ArchiveStep, Merged, PartitionLog};

fn merges() -> (Merges, Arc<dyn ObjectStore>) {
    let objects: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    (Merges::new(ArchiveStore::new("memory:", Arc::clone(&objects))), objects)
}

fn span() -> (PartitionLog, ClosedSpan) {
    let log = PartitionLog { partition: PartitionId(17), generation: u64::MAX };
    let from = Closing { entry: 0, before_ms: TimestampMs::MIN };
    (log, ClosedSpan { from, to: Closing { entry: u64::MAX, before_ms: TimestampMs::MAX } })
}

fn finished(number: u64) -> FinishedMerge {
    let aside = (TenantId::new("a!-_.*'()").unwrap(), Day(20_778));
    FinishedMerge {
        number,
        merged: Merged::of_day(Day(20_779), vec![span()], Vec::new()),
        archived: Day(20_779),
        set_aside: BTreeSet::from([aside]),
        ..<_>::default()
    }
}

fn plan(number: u64) -> MergePlan {
    let (log, span) = span();
    let path = Path::from("inbox/2026-11-22/a.parquet");
    let inputs = vec![MergeInput { path, log, span }];
    MergePlan::Day(DayPlan { archived: Day::NONE, inputs, ..DayPlan::new(number, Day(20_779)) })
}

#[tokio::test]
async fn whoever_is_first_decides_a_merge() {
    let (merges, _) = merges();
    assert_eq!(merges.open(1).await.unwrap(), None);
    assert_eq!(merges.begin(plan(1)).await.unwrap(), plan(1));
    let late = MergePlan::Day(DayPlan::new(1, Day(20_779)));
    assert_eq!(merges.begin(late).await.unwrap(), plan(1));
    assert_eq!(merges.open(1).await.unwrap(), Some(plan(1)));
    assert_eq!(merges.put(finished(1)).await.unwrap(), finished(1));
    let late = FinishedMerge { merged: Merged::NoDay, ..finished(1) };
    assert_eq!(merges.put(late).await.unwrap(), finished(1));
}

#[tokio::test]
async fn merges_are_followed_from_any_on() {
    let (merges, _) = merges();
    assert_eq!(merges.newest().await.unwrap(), None);
    assert_eq!(merges.finished_after(0).await.unwrap(), []);
    for number in 1..=30 {
        merges.begin(plan(number)).await.unwrap();
        merges.put(finished(number)).await.unwrap();
    }
    merges.begin(plan(31)).await.unwrap();
    assert_eq!(merges.newest().await.unwrap(), Some(finished(30)));
    for known in [0, 1, 28, 29, 30] {
        let numbers = merges.finished_after(known).await.unwrap();
        let numbers: Vec<u64> = numbers.iter().map(|merge| merge.number).collect();
        assert_eq!(numbers, (known + 1..=30).collect::<Vec<_>>());
    }
}

/// Made from `docs/internals/formats/archive.md` by other code.
const GOLDEN: [(&str, &[u8]); 2] = [
    ("00000000000000000007.json", include_bytes!("golden/00000000000000000007.json")),
    ("00000000000000000007.done", include_bytes!("golden/00000000000000000007.done")),
];

#[tokio::test]
async fn records_have_the_form_that_the_manual_describes() {
    let span = |(partition, generation), (from, from_ms), (to, to_ms)| {
        let log = PartitionLog { partition: PartitionId(partition), generation };
        let from = Closing { entry: from, before_ms: from_ms };
        (log, ClosedSpan { from, to: Closing { entry: to, before_ms: to_ms } })
    };
    let day = Day::parse("2026-11-22").unwrap();
    let first = span((17, 1), (0, TimestampMs::MIN), (90, 1_795_392_000_000));
    let second = span((18, 2), (40, 1_795_341_600_000), (95, 1_795_392_000_000));
    let id = "00000000-0000-4000-8000-000000000000";
    let input = format!("inbox/{day}/17_1_0_none_90_1795392000000_none_0-32767_{id}.parquet");
    let input = MergeInput { path: Path::from(input), log: first.0, span: first.1 };
    let plan = MergePlan::Day(DayPlan { inputs: vec![input], ..DayPlan::new(7, day) });
    let received = vec![first, second];
    let aside = BTreeSet::from([(TenantId::new("a!-_.*'()").unwrap(), day.previous())]);
    let finished = FinishedMerge {
        number: 7,
        merged: Merged::of_day(day, received, Vec::new()),
        archived: day,
        set_aside: aside,
        ..<_>::default()
    };

    let (merges, objects) = merges();
    merges.begin(plan.clone()).await.unwrap();
    merges.put(finished.clone()).await.unwrap();
    for (name, golden) in GOLDEN {
        let path = Path::from_iter([FOLDER, name]);
        let written = objects.get(&path).await.unwrap().bytes().await.unwrap();
        assert_eq!(str::from_utf8(&written), str::from_utf8(golden), "{name}");
    }
}

#[tokio::test]
async fn a_record_names_the_merges_of_tables_as_the_manual_describes() {
    let (merges, objects) = merges();
    let tables = [(TenantId::new("a").unwrap(), [7, 7, 7, 7, 2, 2, 2, 2])].into();
    let finished = FinishedMerge { tables, ..finished(7) };
    assert_eq!(merges.put(finished.clone()).await.unwrap(), finished);
    let written = objects.get(&path_of::<FinishedMerge>(7)).await.unwrap().bytes().await.unwrap();
    let written = str::from_utf8(&written).unwrap();
    assert!(written.contains(r#"]],"tables":{"a":[7,7,7,7,2,2,2,2]}},"checksum""#), "{written}");
}

#[tokio::test]
async fn a_damaged_record_is_an_error_that_names_it() {
    let (merges, objects) = merges();
    merges.put(finished(7)).await.unwrap();
    let path = Path::from("merges/00000000000000000007.done");
    let whole = objects.get(&path).await.unwrap().bytes().await.unwrap();
    for at in 0..whole.len() {
        let mut damaged = whole.to_vec();
        damaged[at] ^= 1 << (at % 8);
        objects.put(&path, damaged.into()).await.unwrap();
        let error = merges.finished_after(6).await.unwrap_err();
        assert!(error.is_damage() && error.to_string().starts_with(path.as_ref()), "{error}");
    }
    // A record in another's place is none of these.
    let other = Path::from("merges/00000000000000000008.done");
    objects.put(&other, whole.into()).await.unwrap();
    assert!(merges.finished_after(7).await.unwrap_err().is_damage());
}

fn read<R: Record>(number: u64, golden: &[u8]) -> R {
    let path = path_of::<R>(number);
    let stored = R::decode_stored(&path, golden).unwrap();
    assert_eq!(str::from_utf8(&R::encode_stored(&path, &stored).unwrap()), str::from_utf8(golden));
    stored.into()
}

#[test]
fn records_of_imports_and_restores_have_format_2_and_so_do_all_later_ones() {
    let plan: MergePlan = read(8, include_bytes!("golden/00000000000000000008.json"));
    let MergePlan::Import(plan) = plan else { panic!("{plan:?}") };
    assert_eq!(plan.input, ImportInput { tenant: TenantId::new("a").unwrap(), id: "0f".into() });
    let done: FinishedMerge = read(8, include_bytes!("golden/00000000000000000008.done"));
    let next = done.apply(ArchiveStep::AnnounceGaps);
    assert!(done.merged.has_new_samples() && !next.merged.has_new_samples());
    assert!(next.encode(&path_of::<FinishedMerge>(9)).unwrap().starts_with(br#"{"format":2,"#));
    assert_eq!((next.number, next.archived, next.newest_day()), (9, Day::NONE, plan.day));
    assert_eq!((next.owner.as_deref(), next.lineage, next.is_restoring), (Some("7e0c"), 1, true));
}

#[test]
fn records_of_purges_have_format_3_and_so_do_all_later_ones() {
    let golden = include_bytes!("golden/00000000000000000009.json");
    let plan: MergePlan = read(9, golden);
    assert_eq!(plan.encode(&path_of::<MergePlan>(9)).unwrap(), golden);
    let MergePlan::Purge { step, .. } = plan else { panic!("{plan:?}") };
    assert_eq!((step.list, step.delete), (4, 2));
    let golden = include_bytes!("golden/00000000000000000009.done");
    let done: FinishedMerge = read(9, golden);
    assert_eq!(done.encode(&path_of::<FinishedMerge>(9)).unwrap(), golden);
    assert_eq!(done.apply(ArchiveStep::AnnounceGaps).purge, Some(step));
}

#[test]
fn imported_and_recovered_days_have_the_keys_of_the_golden_records() {
    let text = |object: Vec<u8>| String::from_utf8(object).unwrap();
    let path = Path::from("record");
    let plan: MergePlan = read(8, include_bytes!("golden/00000000000000000008.json"));
    let done: FinishedMerge = read(8, include_bytes!("golden/00000000000000000008.done"));
    let recovered = vec![Path::from("copies/a.parquet")];
    let day_plan = DayPlan { recovered: recovered.clone(), ..DayPlan::new(8, plan.day()) };
    let merged = Merged::of_day(plan.day(), Vec::new(), recovered);
    let day_done = FinishedMerge { merged, ..done.clone() };
    for (object, expected) in [
        (plan.encode(&path), r#""inputs":[],"imports":[{"tenant":"a","id":"0f"}]}"#),
        (
            MergePlan::Day(day_plan).encode(&path),
            r#""inputs":[],"recovered":["copies/a.parquet"]}"#,
        ),
        (
            done.encode(&path),
            r#"true,"imported":[{"tenant":"a","id":"0f","taken":3,"dropped":2,"expired":1,"error":"damaged"}]}"#,
        ),
        (day_done.encode(&path), r#""restoring":true,"recovered":["copies/a.parquet"]}"#),
    ] {
        let object = text(object.unwrap());
        assert!(object.starts_with(r#"{"format":2,"#) && object.contains(expected), "{object}");
    }
}
