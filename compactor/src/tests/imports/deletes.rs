//! Deletes of imported days: in joined months, without raw samples, beside retention, and followed by another import.

use archive::tables::merge_of;
use model::deletes::DeleteChange;

use super::*;
use crate::tests::deletes::{begin_purge, change, hide, purge, without};

#[tokio::test(start_paused = true)]
async fn an_import_into_an_open_range_is_rejected_and_succeeds_after_the_purge() {
    for tier in [Tier::Raw, Tier::OneHour] {
        let (site, samples) = (Site::new().await, minutes("up", DAY, 0..10, 1));
        site.import(tier, &samples).await.unwrap();
        let delete = hide(&site.store, "up", TimeRange::new(0, samples[9].t)).await;
        assert_eq!(site.import(tier, &minutes("up", DAY, 90..91, 1)).await, Ok([1, 0, 0]));
        let error = site.import(tier, &samples).await.unwrap_err();
        assert!(error.contains("samples that delete 1 covers"), "{error}");
        site.upload(tier, &samples).await;
        purge(&site.store, &delete).await;
        site.merge().await;
        assert_eq!(site.counts(DAY).await[1..], [1, 1]);
        let finished = archive(&site.store).imports.finished(&delete.tenant, None).await.unwrap();
        let skipped = finished.iter().filter(|piece| !piece.has_failed).count();
        assert_eq!(skipped, 2, "a repeated command must not upload finished days again");
        assert_eq!(site.import(tier, &samples).await, Ok([10, 0, 0]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_rollup_of_a_joined_month_stops_the_purge_until_its_window_is_deleted() {
    let (site, next) = (Site::with_joined_month().await, Day(OLD.0 + 1));
    let more = [minutes("other", next, 0..5, 1), minutes("up", next, 70..77, 1)].concat();
    site.import(Tier::Raw, &more).await.unwrap();
    site.clean_up().await;
    let days = site.days(Tier::OneDay).await;
    // It ends in the second hour, before the first sample of that.
    let delete = hide(&site.store, "up", TimeRange::new(more[4].t, more[5].t - 1)).await;
    begin_purge(&site.store, &delete).await;
    site.merge().await;
    assert_eq!(archive(&site.store).deletes.purged(delete.id).await, Ok(None));
    assert_eq!(site.counts(next).await, [0, 22, 22]);
    let hour = hide(&site.store, "up", TimeRange::new(more[0].t, more[0].t + HOUR_MS - 1)).await;
    assert_eq!(purge(&site.store, &hour).await.samples, [0, 0, 10, 10]);
    assert_eq!(purge(&site.store, &delete).await.samples, [0; 4]);
    assert_eq!([site.counts(OLD).await, site.counts(next).await], [[0, 10, 10], [0, 12, 12]]);
    assert_eq!((site.days(Tier::OneDay).await, site.files(Tier::OneHour).await), (days, 2));
    let all = hide(&site.store, ".*", TimeRange::ALL).await;
    assert_eq!(purge(&site.store, &all).await.samples, [1, 1, 23, 23]);
    assert_eq!(site.import(Tier::Raw, &more).await, Ok([12, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn retention_keeps_an_edge_day_until_its_delete_has_ended_or_is_undone() {
    for (name, age, is_undone) in [("up", 20, false), ("short", 5, false), ("up", 20, true)] {
        let (site, day) = (Site::new().await, Day(DAY.0 - age));
        let (old, new) = (minutes(name, day, 0..10, 1), minutes("up", DAY, 0..1, 1));
        for samples in [&old, &new] {
            site.import(Tier::Raw, samples).await.unwrap();
        }
        let delete = hide(&site.store, name, TimeRange::new(old[1].t, old[2].t)).await;
        site.clean_up().await;
        assert_eq!(read(&site.store, day).await, expected(&old, day));
        let mut rest = [old, new].concat();
        if is_undone {
            change(&site.store, DeleteChange::Undo(delete.id)).await;
        } else {
            purge(&site.store, &delete).await;
            rest = without(&rest, &delete);
        }
        site.clean_up().await;
        assert!(read(&site.store, day).await.is_empty());
        check_rollups(&site.store, &rest, DAY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_extends_a_rollup_across_the_edge_of_an_open_delete() {
    let (site, old) = (Site::new().await, minutes("up", DAY, 0..10, 1));
    site.import(Tier::OneHour, &old).await.unwrap();
    ship(&mut [Partition::new(0, 1)], &[], &site.store).await;
    assert_eq!(site.merge().await.archived, DAY);
    let late = minutes("up", DAY, 20..23, 1);
    let delete = hide(&site.store, "up", TimeRange::new(late[0].t, late[1].t)).await;
    assert!(site.import(Tier::Raw, &late[2..]).await.unwrap_err().contains("delete 1"));
    let mut partition = Partition::new(0, 1);
    partition.log.generation = 2;
    ship(&mut [partition], &late, &site.store).await;
    site.merge().await;
    purge(&site.store, &delete).await;
    site.merge().await;
    assert_eq!(site.counts(DAY).await, [0, 11, 11]);
}

#[tokio::test(start_paused = true)]
async fn a_purge_fences_the_tables_that_a_failed_merge_has_not_created() {
    let (site, samples) = (Site::new().await, minutes("up", DAY, 0..10, 1));
    let delete = hide(&site.store, "up", TimeRange::ALL).await;
    site.import(Tier::Raw, &samples).await.unwrap_err();
    let failed = site.merge().await.number;
    purge(&site.store, &delete).await;
    for table in archive(&site.store).tables.of_tenant(&delete.tenant) {
        assert!(merge_of(table.snapshot().await.unwrap().as_deref()) > failed);
    }
    assert_eq!(site.import(Tier::Raw, &samples).await, Ok([10, 0, 0]));
    assert_eq!(read(&site.store, DAY).await, expected(&samples, DAY));
}
