//! The rules one by one, for those who want to read them before they believe the orders.

use model::closed_days::{ClosedDays, ClosedSpan, Closing};
use model::{Cut, Day, Key, PartitionId, Region, RegionMap};

use super::HOUR_MS;
use crate::hand_over::{
    FinishedMerge, Merged, NextMerge, PartitionLog, Shipment, next_merge, shipments_due,
};

const LOG: PartitionLog = PartitionLog { partition: PartitionId(0), generation: 1 };

fn merged(number: u64, day: Day, archived: Day, shipments: &[Shipment]) -> FinishedMerge {
    let received = shipments.iter().map(|shipment| (shipment.log, shipment.span)).collect();
    FinishedMerge {
        number,
        merged: Merged::of_day(day, received, Vec::new()),
        archived,
        ..<_>::default()
    }
}

#[test]
fn a_latecomer_stays_until_its_day_is_merged_again() {
    let mut partition = ClosedDays::default();
    partition.close(Closing { entry: 10, before_ms: 50 * HOUR_MS }, [Day(0), Day(1)]);
    let region = Region::all();
    let due = shipments_due(LOG, &partition, &region, Day::NONE, &[]);
    assert_eq!(due.iter().map(|shipment| shipment.day).collect::<Vec<_>>(), [Day(0), Day(1)]);
    let merges = [merged(1, Day(0), Day(0), &due[..1]), merged(2, Day(1), Day(1), &due[1..])];
    merges.iter().for_each(|merge| partition.receive(&merge.receipt(LOG)));
    assert_eq!(partition.left(), Day(0), "the newest archived day stays, for short ranges");

    let leaves = |partition: &ClosedDays| partition.leaving(2 * HOUR_MS).has(11, 3 * HOUR_MS);
    partition.note(11, 3 * HOUR_MS);
    assert_eq!(shipments_due(LOG, &partition, &region, Day(1), &[]), [], "it waits for a close");
    partition.close(Closing { entry: 12, before_ms: 50 * HOUR_MS }, []);
    let late = shipments_due(LOG, &partition, &region, Day(1), &[]);
    let span = late[0].span;
    assert!(span.has(11, 3 * HOUR_MS) && !span.has(9, 3 * HOUR_MS), "it goes alone: {span:?}");

    assert_eq!(next_merge(Day(1), &late), Some(NextMerge { day: Day(0), archived: Day(1) }));
    assert!(!leaves(&partition));
    partition.receive(&merged(3, Day(0), Day(1), &late).receipt(LOG));
    assert!(leaves(&partition));
}

#[test]
fn a_day_is_merged_when_the_inbox_has_all_slots_of_it() {
    let closed = |entry, hour| Closing { entry, before_ms: hour * HOUR_MS };
    let (lower, upper) = Region::all().split(Cut::Slots).unwrap();
    let shipment = |partition, from, to, region: &Region| Shipment {
        log: PartitionLog { partition: PartitionId(partition), generation: 1 },
        day: Day(0),
        span: ClosedSpan { from, to },
        nothing_since: Day::NONE,
        region: region.clone(),
    };
    let first = shipment(0, Closing::NONE, closed(5, 24), &lower);
    let second = shipment(0, closed(5, 24), closed(9, 26), &lower);
    let other = shipment(1, Closing::NONE, closed(7, 26), &upper);
    let ready = Some(NextMerge { day: Day(0), archived: Day(0) });
    for (inbox, expected) in [
        (vec![&first, &other], None),
        (vec![&second, &other], None),
        (vec![&first, &second], None),
        (vec![&second, &other, &first], ready),
        (vec![&first, &first, &second, &other], ready),
    ] {
        let inbox: Vec<Shipment> = inbox.into_iter().cloned().collect();
        assert_eq!(next_merge(Day::NONE, &inbox), expected, "{inbox:#?}");
    }
}

#[test]
fn a_day_needs_all_key_ranges_and_a_partition_without_series_reports_its_own() {
    // Partition 0 has only key 0, and six others have all slots of the remaining keys.
    let (isolated, rest) = Region::all().split(Cut::Key(Key(1))).unwrap();
    let map = RegionMap::even(1, 6);
    let regions = map.regions().values().map(|region| region.intersection(&rest));
    let mut inbox = Vec::new();
    for (id, region) in (0..).zip(std::iter::once(isolated).chain(regions)) {
        let mut closed = ClosedDays::default();
        closed.close(Closing { entry: 9, before_ms: 26 * HOUR_MS }, (id > 0).then_some(Day(0)));
        let log = PartitionLog { partition: PartitionId(id), ..LOG };
        inbox.extend(shipments_due(log, &closed, &region, Day::NONE, &[]));
    }
    assert_eq!(next_merge(Day::NONE, &inbox[..1]), None);
    assert_eq!(next_merge(Day::NONE, &inbox[1..]), None);
    assert_eq!(next_merge(Day::NONE, &inbox), Some(NextMerge { day: Day(0), archived: Day(0) }));
}
