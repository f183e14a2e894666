//! Imports with damaged input, interrupted compactors, a full queue and a moving archive.

use archive::Path;
use archive::copy::ArchiveCopy;
use archive::imports::PieceState;
use chassis::Context;
use futures::StreamExt as _;

use ::archive::merges::{ImportedDayPlan, MergePlan};

use super::*;
use crate::{ImportService, StoredRetention};

/// The paths of the objects below a directory.
async fn objects(site: &Site, directory: &str) -> Vec<String> {
    let objects = site.store.open().objects().list(Some(&Path::from(directory)));
    objects.map(|object| object.unwrap().location.to_string()).collect().await
}

/// Cuts the store off after each request of the waiting import. Another compactor finishes it from each distinct state.
pub(super) async fn interrupt(site: &Site, counts: [u64; 3], check: impl AsyncFn(&Site)) {
    let mut states = std::collections::BTreeSet::new();
    for requests in 0.. {
        let site = Site { store: site.store.copy(), retention: site.retention.clone(), ..*site };
        site.store.cut_off_after(requests);
        let mut killed = site.compactor();
        while let Ok(true) = Box::pin(killed.look()).await {}
        site.store.reconnect();
        let is_done = objects(&site, "imports/waiting").await.is_empty();
        let mut state = objects(&site, "").await;
        state.retain(|path| !(path.starts_with("tenants/") && path.ends_with(".parquet")));
        if states.insert(state) {
            site.store.advance(Duration::from_secs(61));
            assert_eq!(site.outcome().await, Ok(counts), "after {requests} requests");
            check(&site).await;
            assert!(objects(&site, "imports").await.iter().all(|it| it.ends_with("_ok")));
        }
        if is_done {
            assert!(states.len() > 10, "{states:?}");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn an_import_of_samples_may_be_interrupted_at_every_step() {
    let (site, day) = (Site::new().await, Day(DAY.0 - 5));
    let old = [minutes("up", day, 3..4, 1), minutes("up", DAY, 0..1, 1)];
    for samples in &old {
        site.import(Tier::Raw, samples).await.unwrap();
    }
    let mut raw = minutes("up", day, 0..7, 1);
    raw.push(Sent::new("up", raw[6].t + 1, histogram(1.0)));
    let new = [minutes("short", day, 0..7, 1), raw.clone()].concat();
    site.upload(Tier::Raw, &new).await;
    let all = [old.concat(), new].concat();
    Box::pin(interrupt(&site, [14, 1, 0], async |site| {
        assert_eq!(read(&site.store, day).await, expected(&raw, day));
        check_rollups(&site.store, &all, DAY).await;
        let version = site.days(Tier::Raw).await[&day].version;
        assert_eq!(site.days(Tier::OneDay).await[&day].version, version);
    }))
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn an_import_into_a_joined_month_may_be_interrupted_at_every_step() {
    let site = Site::with_joined_month().await;
    let new = [minutes("new", OLD, 0..5, 1), minutes("up", OLD, 30..70, 1)].concat();
    site.upload(Tier::OneHour, &new).await;
    Box::pin(interrupt(&site, [45, 0, 0], async |site| {
        assert_eq!(
            [site.counts(OLD).await, site.counts(Day(OLD.0 + 1)).await],
            [[0, 55, 55], [0, 10, 10]]
        );
    }))
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_invalid_day_changes_nothing_and_blocks_nothing() {
    let (site, samples) = (Site::new().await, minutes("up", DAY, 0..10, 1));
    for reason in [
        "digest",
        "newer samples",
        "another day",
        "window",
        "no metric name",
        "checksum",
        "failed to read",
    ] {
        let mut manifest = site.write(Tier::FiveMinutes, &samples).await;
        let file =
            Path::from(format!("imports/files/anonymous/{}", manifest.numbers.files[0].name));
        match reason {
            "digest" => manifest.numbers.digest.series += 1,
            "newer samples" => manifest.newest_ms = Some(samples[0].t),
            "another day" => manifest.day = DAY.previous(),
            "window" => manifest.tier = Tier::OneHour,
            "no metric name" => manifest = site.write(Tier::Raw, &minutes("", DAY, 0..1, 1)).await,
            "checksum" => site.store.damage(&file).await,
            _ => {}
        }
        site.submit(&manifest).await;
        if reason == "failed to read" {
            let merges = archive(&site.store).merges;
            let name = archive(&site.store).imports.waiting().await.unwrap().pop_first().unwrap();
            let number = merges.newest().await.unwrap().unwrap().number + 1;
            let plan =
                ImportedDayPlan { number, day: DAY, archived: Day::NONE, input: name.to_input() };
            merges.begin(MergePlan::Import(plan)).await.unwrap();
            site.store.delete(&Path::from(objects(&site, "imports/waiting").await.remove(0))).await;
        }
        let error = site.outcome().await.unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
        assert_eq!((site.counts(DAY).await, site.merge().await.reach_ms), (vec![0; 3], i64::MIN));
    }
    assert_eq!(site.import(Tier::Raw, &samples).await, Ok([10, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn the_queue_is_limited_and_two_compactors_merge_each_upload_once() {
    let (site, tenant, id) = (Site::new().await, TenantId::anonymous(), PieceId(1));
    let context = Context::new(archive(&site.store).clock);
    let service =
        ImportService::new(StoredRetention::start(None, &context), archive(&site.store).clock);
    service.set_store(Some(site.store.open()));
    let state = async || service.status(&tenant, DAY, id).await.unwrap().state;
    assert_eq!(state().await, PieceState::Unknown);
    let mut manifests = Vec::new();
    for number in 0..9 {
        manifests.push(site.write(Tier::OneHour, &minutes("up", DAY, 0..10, 1)).await);
        let refusal = service.submit(&tenant, DAY, id, &manifests[number]).await.err();
        assert_eq!(refusal.map(|it| it.id), (number == 8).then_some("err-varve-import-busy"));
    }
    for expected in [PieceState::Waiting, PieceState::Merged] {
        service.submit(&tenant, DAY, id, &manifests[0]).await.unwrap();
        assert_eq!(state().await, expected);
        let (one, other) = tokio::join!(site.merge(), site.merge());
        assert_eq!((one.number, other.number), (8, 8));
    }
    assert_eq!(site.counts(DAY).await, [0, 10, 10]);
    let config = Config { retention: Retention::default(), bytes_max: None };
    let target = service.target(&tenant, Day::NONE, &config).await.unwrap();
    assert!(target.is_imported(DAY, id) && !target.is_waiting(DAY, id));
    let tiers =
        [0, 15, 16, 400, 2_000].map(|age| target.tier(Day(DAY.0 - age)).map_or("", Tier::name));
    assert_eq!(tiers, ["1h", "raw", "5m", "1d", ""]);
}

#[tokio::test(start_paused = true)]
async fn waiting_days_move_with_the_archive() {
    let (from, to) = (Site::new().await, Site::new().await);
    let copy = ArchiveCopy::new(from.store.open(), to.store.open());
    for number in 0..3 {
        from.upload(Tier::OneHour, &minutes("up", Day(OLD.0 + number), 0..10, 1)).await;
        copy.copy_new().await.unwrap();
        from.merge().await;
    }
    assert_eq!(to.merge().await.number, 3);
    assert_eq!(to.counts(Day(OLD.0 + 2)).await, [0, 10, 10]);
    assert_eq!(objects(&to, "imports").await, objects(&from, "imports").await);
}
