//! Ownership and losses. The compactor's tests have the samples.

use model::clock::ManualClock;
use model::closed_days::{ClosedDays, ClosedSpan, Closing, Receipt};
use model::{Day, KeyRange, PartitionId, Region, SlotSet, TenantId};

use super::*;
use crate::copies::ArchivedClosings;
use crate::hand_over::DayStep;
use crate::hand_over::{PartitionLog, Shipment};
use crate::inbox::ShipmentObject;
use crate::leases::{Lease, LeaseRole, POLL_INTERVAL};
use crate::select::ArchiveReader;
use crate::testing::empty_archive;

const HOUR_MS: i64 = 3_600_000;

fn clock() -> Arc<dyn Clock> {
    Arc::new(ManualClock::new(48 * HOUR_MS))
}

async fn survey(store: &ArchiveStore) -> RestoreSurvey {
    RestoreSurvey::read(store).await.unwrap()
}

async fn transfer(survey: &RestoreSurvey, cluster: u128) -> Result<FinishedMerge, Failure> {
    survey.transfer(Uuid::from_u128(cluster), clock()).await
}

/// Writes a shipment without series, between two hours of the first day.
async fn ship(store: &ArchiveStore, generation: u64, hours: [i64; 2]) -> ShipmentObject {
    let [from, to] = hours.map(|hour| match hour {
        0 => Closing::NONE,
        _ => Closing { entry: hour.unsigned_abs(), before_ms: hour * HOUR_MS },
    });
    let shipment = Shipment {
        log: PartitionLog { partition: PartitionId(0), generation },
        day: Day(0),
        span: ClosedSpan { from, to },
        nothing_since: Day::NONE,
        region: Region::parse("0-99").unwrap(),
    };
    Inbox::new(store.clone()).write(shipment).unwrap().finish().await.unwrap()
}

#[tokio::test]
async fn each_restore_begins_above_all_generations_and_only_one_of_two_concurrent_ones_wins() {
    let store = empty_archive();
    ship(&store, first_generation(3) + 7, [0, 2]).await;
    let (one, other) = (survey(&store).await, survey(&store).await);
    let merge = transfer(&one, 1).await.unwrap();
    assert_eq!((merge.lineage, merge.reach_ms, merge.archived), (4, 2 * HOUR_MS - 1, Day::NONE));
    assert_eq!(transfer(&other, 2).await.unwrap_err().id, "err-varve-archive-conflict");
    assert_eq!(store.owner().await.unwrap(), Some(Uuid::from_u128(1)));
    assert_eq!(transfer(&survey(&store).await, 2).await.unwrap().lineage, 5);
    let owner = store.read_if_there(&Path::from("varve.json")).await.unwrap().unwrap();
    assert_eq!(owner, r#"{"format":1,"owner":"00000000-0000-0000-0000-000000000002","lineage":5}"#);
    assert_eq!(store.restored_after(4).await.unwrap(), Some(Uuid::from_u128(2)));
    assert_eq!(store.restored_after(5).await.unwrap(), None);
}

#[tokio::test]
async fn an_unfinished_move_is_canceled_and_a_finished_one_names_the_new_location() {
    let store = empty_archive();
    let merges = Merges::new(store.clone());
    merges.hold("s3://new", 1).await.unwrap();
    assert_eq!(transfer(&survey(&store).await, 1).await.unwrap().number, 1);
    merges.leave(2, "s3://new", 2).await.unwrap();
    let failure = RestoreSurvey::read(&store).await.unwrap_err();
    assert!(failure.message.contains("has moved to s3://new"), "{failure}");
}

#[tokio::test]
async fn a_missing_shipment_is_reported_by_slots_and_time_until_it_is_accepted() {
    let store = empty_archive();
    for hours in [[0, 2], [4, 6], [6, 8]] {
        ship(&store, 1, hours).await;
    }
    transfer(&survey(&store).await, 1).await.unwrap();
    let name = Path::from("unrestored/v1_7200000_14399999_0-99");
    assert!(store.read_if_there(&name).await.unwrap().is_some());
    let losses = RestoreLosses::new(store);
    assert!(losses.problem().await.unwrap().unwrap().contains("0-99"));
    assert_eq!(losses.accept().await.unwrap().len(), 1);
    assert_eq!(losses.problem().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn an_owner_runs_if_it_renews_its_lease_or_has_none_and_wrote_recently() {
    let store = empty_archive();
    ship(&store, 1, [0, 2]).await;
    let survey = survey(&store).await;
    let activity =
        async |age_ms| survey.activity(survey.written_ms.unwrap() + age_ms).await.unwrap();
    assert_eq!(activity(HOUR_MS).await, Some(OwnerActivity::WroteRecently(HOUR_MS)));
    assert_eq!(activity(2 * HOUR_MS).await, None);
    let renew = async |serial| {
        tokio::time::sleep(POLL_INTERVAL).await;
        let lease = Lease::new(serial, "run".to_owned(), "host:/data".to_owned());
        NodeLease::new(store.clone(), 1).write(LeaseRole::Holder, &lease).await.unwrap();
    };
    renew(1).await;
    assert_eq!(activity(0).await, None);
    let (seen, ()) = futures::future::join(activity(2 * HOUR_MS), renew(2)).await;
    assert_eq!(seen, Some(OwnerActivity::Responds(vec!["host:/data".to_owned()])));
    let restored = NodeLease::new(store.clone(), 2).in_lineage(1);
    assert!(!restored.has_peers().await.unwrap());
}

/// Writes two shipments and a manifest that relies on them, and deletes the second. The first has a receipt if `merge` is 1.
async fn lose_last_shipment(store: &ArchiveStore, hours: [i64; 2], merge: u64) -> Shipment {
    let (first, last) = (ship(store, 1, [0, hours[0]]).await, ship(store, 1, hours).await);
    let (inbox, mut closed) = ([first.shipment, last.shipment.clone()], ClosedDays::default());
    for shipment in &inbox {
        closed.close(shipment.span.to, [Day(0)]);
    }
    let spans = Vec::from_iter((merge == 1).then_some(inbox[0].span));
    closed.receive(&Receipt { merge, day: Day(0), spans, ..Receipt::default() });
    let (copies, log) = (RecoveryCopies::new(store.clone()), last.shipment.log);
    let archived = ArchivedClosings::new(log, &closed, &inbox, TimestampMs::MIN);
    let directory = copies.prepare(log).await.unwrap();
    let plan = directory.plan(log, 99, Region::all(), &Region::default(), &archived);
    assert!(copies.commit(plan).await.unwrap());
    assert_eq!(survey(store).await.missing, []);
    Inbox::new(store.clone()).delete(&last).await.unwrap();
    last.shipment
}

#[tokio::test]
async fn a_missing_last_shipment_fails_the_queries_of_its_times_until_it_is_accepted() {
    let store = empty_archive();
    lose_last_shipment(&store, [2, 4], 0).await;
    let since_ms = transfer(&survey(&store).await, 1).await.unwrap().reach_ms + 1;
    assert_eq!(survey(&store).await.missing.len(), 1, "a repeated restore names it, too");
    let reader = ArchiveReader::new(store.clone(), clock(), 1 << 20);
    let error_at = async |hour: i64| {
        let (archive, at_ms) = (reader.snapshot().await.unwrap(), hour * HOUR_MS);
        let (tenant, range) = (TenantId::anonymous(), TimeRange::new(at_ms, at_ms));
        archive.check_complete(&tenant, range, since_ms).await.err().map(|it| it.id)
    };
    let errors = [error_at(1).await, error_at(3).await, error_at(4).await];
    assert_eq!(errors, [None, Some("err-varve-archive-incomplete"), None]);
    RestoreLosses::new(store).accept().await.unwrap();
    assert_eq!(error_at(3).await, None);
}

#[tokio::test]
async fn a_deleted_shipment_of_late_samples_is_missing_unless_it_was_merged() {
    let (store, day) = (empty_archive(), Day(0));
    let merges = Merges::new(store.clone());
    let first = merges.append(None, ArchiveStep::Day(DayStep::new(day))).await.unwrap().merge;
    let Shipment { log, span, .. } = lose_last_shipment(&store, [26, 28], 1).await;
    let whole_day = CopyGap { region: Region::all(), start_ms: 1, end_ms: day.end_ms() };
    assert_eq!(survey(&store).await.missing, [whole_day]);
    let step = DayStep { received: vec![(log, span)], ..DayStep::new(day) };
    merges.append(Some(&first), ArchiveStep::Day(step)).await.unwrap();
    assert_eq!(survey(&store).await.missing, []);
}

#[tokio::test]
async fn a_loss_with_key_ranges_is_recorded_in_parts() {
    let store = empty_archive();
    let tenants = ["a", "b"].map(|name| TenantId::new(name).unwrap());
    let slots = SlotSet::parse("0-9.20-29").unwrap();
    let of = |at: usize| Region::new(KeyRange::of_tenant(&tenants[at]), slots.clone());
    let region = of(0).union(&of(1));
    let parts = CopyGap { region, start_ms: 1, end_ms: 2 * HOUR_MS - 1 }.into_parts();
    assert!(parts[0].to_string().starts_with("slots 0-9 of keys "), "{}", parts[0]);
    RestoreLosses::new(store.clone()).record(&parts).await.unwrap();
    assert_eq!((parts.len(), survey(&store).await.missing.len()), (4, 4));
}
