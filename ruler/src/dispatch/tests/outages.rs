//! Which notifications are sent while rulers and the records come and go.

use std::collections::HashSet;

use cluster::records::Records;
use model::TenantId;

use super::{JOB_DOWN_INHIBITS, config, silence};
use crate::dispatch::testing::{Site, at_ms};
use crate::outages::outage_until;
use crate::testing::flaws::Flaw;

const ROUTE: &str = "group_by: [], group_wait: 1s, group_interval: 10s";

#[tokio::test(start_paused = true)]
async fn a_flush_that_nobody_did_is_made_up_for() {
    let site = Site::start(&config(ROUTE, &[""], "")).await;
    site.at(1.0).await;
    site.post("one", 1.0, None).await;
    site.at(1.5).await;
    site.stop();
    site.at(4.0).await;
    let next = site.restart();
    next.at(9.0).await;
    assert_eq!(next.told(), ["4.0 [0] first notification: one"]);
}

#[tokio::test(start_paused = true)]
async fn a_ruler_that_may_have_lost_its_units_says_nothing_until_it_is_the_last_one() {
    let site = Site::start(&config(ROUTE, &[""], "")).await;
    site.at(1.0).await;
    site.post("one", 1.0, None).await;
    site.at(3.0).await;
    site.records.set_fresh(false);
    site.post("one", 1.0, Some(3.0)).await;
    site.post("two", 3.0, None).await;
    site.at(17.0).await;
    assert_eq!(site.told(), ["2.0 [0] first notification: one"], "somebody else may say it");
    site.at(60.0).await;
    let expected = ["first notification: one", "new alerts added: one (1-3), two"];
    assert_eq!(reasons(&site), expected);
    site.records.set_fresh(true);
    site.at(80.0).await;
    assert_eq!(reasons(&site), expected);
    let written = site.records.read("notice/").await.unwrap().records;
    assert_eq!(written.len(), 1);
}

/// The notifications without their times.
fn reasons(site: &Site) -> Vec<String> {
    site.told().iter().filter_map(|line| Some(line.split_once("] ")?.1.to_owned())).collect()
}

const BY_NAME: &str = "group_by: [alertname], group_wait: 1s, group_interval: 1s";

#[tokio::test(start_paused = true)]
async fn without_a_quorum_any_ruler_stands_in_and_the_owner_continues_afterwards() {
    let owner = Site::start(&config(BY_NAME, &[""], JOB_DOWN_INHIBITS)).await;
    let site = owner.beside();
    site.at(1.0).await;
    silence(&site, "silenced", 1.0, 900.0).await;
    site.post("JobDown", 1.0, None).await;
    site.at(5.0).await;
    site.post("ends", 5.0, None).await;
    site.at(10.0).await;
    owner.stop();
    site.records.set_fresh(false);
    site.at(30.0).await;
    for name in ["JobDown", "InstanceDown", "silenced", "during"] {
        site.post(name, 30.0, None).await;
    }
    site.at(40.0).await;
    site.post("ends", 5.0, Some(40.0)).await;
    site.at(50.0).await;
    let mut expected = vec![
        "first notification: JobDown",
        "first notification: ends",
        "first notification: during",
        "all alerts resolved: ends (5-40)",
    ];
    assert_eq!(reasons(&site), expected);
    assert_eq!(site.records.read("posted/").await.unwrap().records.len(), 2);
    site.records.set_fresh(true);
    site.at(55.0).await;
    // Between two writes, an owner would find a firing alert that the log calls resolved, and page for it.
    let log = site.records.read("notice/").await.unwrap().records;
    let posted = site.records.read("posted/").await.unwrap().records;
    let revisions = [log, posted].map(|records| records.iter().map(|it| it.revision).max());
    assert_eq!(revisions[0], revisions[1]);
    site.stop();
    let next = owner.restart();
    next.at(60.0).await;
    next.post("during", 30.0, Some(60.0)).await;
    next.at(70.0).await;
    expected.push("all alerts resolved: during (30-60)");
    assert_eq!(reasons(&next), expected);
}

#[tokio::test(start_paused = true)]
async fn posts_in_the_first_seconds_without_a_quorum_are_delivered_and_only_one_waits() {
    for is_owner in [true, false] {
        let site = Site::start_with(&config(BY_NAME, &[""], ""), &[Flaw::NeedsLease]).await;
        site.post("old", 0.0, Some(12.0)).await;
        site.at(10.0).await;
        if !is_owner {
            site.records.give_away("unit/notify/anonymous");
        }
        site.records.set_fresh(false);
        site.post("old", 0.0, Some(10.0)).await;
        site.at(15.0).await;
        site.post("brief", 15.0, None).await;
        site.at(16.5).await;
        site.post("brief", 15.0, Some(16.5)).await;
        let expected = [
            "first notification: old",
            "all alerts resolved: old (0-10)",
            "first notification: brief",
            "all alerts resolved: brief (15-16.5)",
        ];
        site.at(17.5).await;
        assert_eq!(reasons(&site), expected, "{is_owner}");
        site.records.set_fresh(true);
        site.at(40.0).await;
        assert!(site.dispatcher.stand_in_tenants().is_empty());
        assert_eq!(reasons(&site), expected, "{is_owner}");
    }
}

#[tokio::test(start_paused = true)]
async fn alerts_that_end_while_their_posts_wait_are_delivered() {
    for is_owner in [true, false] {
        let site = Site::start_with(&config(BY_NAME, &[""], ""), &[Flaw::NeedsLease]).await;
        site.at(10.0).await;
        if !is_owner {
            site.records.give_away("unit/notify/anonymous");
        }
        site.records.set_fresh(false);
        let resolution = async {
            site.at(12.0).await;
            site.post("ends", 10.0, Some(12.0)).await;
        };
        let posts = [site.post("ends", 10.0, None), site.post("expires", 10.0, Some(12.5))];
        tokio::join!(futures::future::join_all(posts), resolution);
        site.at(17.5).await;
        let mut found = reasons(&site);
        found.sort();
        let firing = ["first notification: ends", "first notification: expires"];
        assert_eq!(found, ["all alerts resolved: ends (10-12)", firing[0], firing[1]]);
    }
}

const SLOW: &str = "group_by: [alertname], group_wait: 6s, group_interval: 6s";

#[tokio::test(start_paused = true)]
async fn what_is_due_when_the_quorum_goes_is_sent_once_by_the_survivor() {
    for is_owner in [true, false] {
        let owner = Site::start(&config(SLOW, &[""], "")).await;
        let other = owner.beside();
        let (site, lost) = if is_owner { (&owner, &other) } else { (&other, &owner) };
        site.at(1.0).await;
        silence(site, "silenced", 1.0, 17.0).await;
        site.post("ends", 1.0, None).await;
        site.post("grows i=a", 1.0, None).await;
        site.at(8.0).await;
        site.post("ends", 1.0, Some(8.0)).await;
        // Only the first two outlive `group_wait` unsuppressed.
        for (name, ends_at_s) in
            [("waits", 300.0), ("brief", 16.0), ("silenced", 16.0), ("too-brief", 13.0)]
        {
            site.post(name, 8.0, Some(ends_at_s)).await;
        }
        site.post("grows i=b", 8.0, None).await;
        site.at(10.0).await;
        lost.stop();
        site.records.set_fresh(false);
        site.at(40.0).await;
        let mut found = reasons(site).split_off(2);
        found.sort();
        let expected = [
            "all alerts resolved: ends (1-8)",
            "first notification: brief",
            "first notification: waits",
            "new alerts added: grows/a, grows/b",
        ];
        assert_eq!(found, expected, "{is_owner}");
        site.records.set_fresh(true);
        site.at(45.0).await;
        site.stop();
        let next = owner.restart();
        next.at(60.0).await;
        assert_eq!(reasons(&next).split_off(6), ["all alerts resolved: brief (8-16)"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_neither_repeats_nor_expires_what_is_not_posted_to_it() {
    let owner = Site::start(&config(&format!("{SLOW}, repeat_interval: 1m"), &[""], "")).await;
    let site = owner.beside();
    site.post("steady", 0.0, None).await;
    site.at(10.0).await;
    owner.stop();
    site.records.set_fresh(false);
    site.at(4_000.0).await;
    assert_eq!(reasons(&site), ["first notification: steady"]);
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_sends_a_new_alert_beside_an_expired_one() {
    let route = SLOW.replace("group_interval: 6s", "group_interval: 5m");
    let owner = Site::start(&config(&route, &[""], "")).await;
    let site = owner.beside();
    // The start counts as an outage, which would keep the alert firing.
    site.at(620.0).await;
    site.post("grows i=a", 620.0, Some(700.0)).await;
    site.at(900.0).await;
    site.post("grows i=b", 900.0, None).await;
    site.at(910.0).await;
    owner.stop();
    site.records.set_fresh(false);
    site.at(960.0).await;
    let found = reasons(&site);
    assert!(found.iter().any(|it| it.contains("grows/b")), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn the_return_of_the_quorum_does_not_restart_group_wait() {
    let owner = Site::start(&config(SLOW, &[""], "")).await;
    let site = owner.beside();
    site.at(1.0).await;
    owner.stop();
    site.records.set_fresh(false);
    site.at(30.0).await;
    site.post("brief", 30.0, Some(37.0)).await;
    site.at(32.5).await;
    site.records.set_fresh(true);
    let next = owner.restart();
    next.at(50.0).await;
    let expected =
        ["36.0 [0] first notification: brief", "42.0 [0] all alerts resolved: brief (30-37)"];
    assert_eq!(next.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn with_a_quorum_only_stored_alerts_are_acknowledged_but_all_are_delivered() {
    let site = Site::start_with(&config(BY_NAME, &[""], ""), &[Flaw::Hangs("posted/")]).await;
    // The second post adds nothing to what this ruler has in memory.
    for _ in 0..2 {
        let alerts = [site.alert("slow", 0.0, Some(300.0)), site.alert("unknown", 0.0, Some(0.0))];
        let failure = site.dispatcher.post(&TenantId::anonymous(), &alerts).await.unwrap_err();
        assert_eq!(failure.id, "err-varve-alerts-behind");
    }
    assert_eq!(reasons(&site), ["first notification: slow"]);
}

#[tokio::test(start_paused = true)]
async fn an_expired_alert_keeps_firing_and_holds_back_no_resolution_of_its_group() {
    let site = Site::start(&config(ROUTE, &[""], "")).await;
    site.post("ends", 0.0, None).await;
    site.post("expires", 0.0, Some(14.0)).await;
    site.at(10.0).await;
    site.records.set_fresh(false);
    site.at(30.0).await;
    site.post("ends", 0.0, Some(30.0)).await;
    site.at(45.0).await;
    let resolved = "some alerts resolved: ends (0-30), expires";
    assert_eq!(reasons(&site), ["first notification: ends, expires", resolved]);
    // Its record outlasts a long outage, or its own resolution would be lost.
    let (tenant, now_ms) = (site.dispatcher.store.tenant(&TenantId::anonymous()), at_ms(1_800.0));
    for outage in [None, Some(outage_until(&site.dispatcher.config, now_ms))] {
        let over = tenant.alerts.read().over(&HashSet::new(), outage, now_ms);
        assert_eq!(over.iter().any(|it| it.key.starts_with("posted/")), outage.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_ruler_that_is_alone_does_not_take_an_expiry_for_a_resolution() {
    let site = Site::start_with(&config(BY_NAME, &[""], ""), &[Flaw::NeedsLease]).await;
    site.post("steady", 0.0, Some(14.0)).await;
    site.at(10.0).await;
    site.records.set_fresh(false);
    site.post("new", 10.0, None).await;
    site.at(17.5).await;
    assert_eq!(reasons(&site), ["first notification: steady", "first notification: new"]);
}

#[tokio::test(start_paused = true)]
async fn alerts_that_cannot_be_recorded_have_a_limit_that_spares_known_ones() {
    let site = Site::start("route: {receiver: a}\nreceivers: [{name: a}]").await;
    site.records.set_fresh(false);
    site.at(30.0).await;
    let post = async |number: usize, ends_at_s: f64| {
        let mut record = site.alert(&format!("{number:02}"), 30.0, Some(ends_at_s));
        record.annotations.insert("text".to_owned(), "x".repeat(1 << 20));
        site.dispatcher.post(&TenantId::anonymous(), &[record]).await.is_ok()
    };
    for number in 0..32 {
        assert_eq!(post(number, 300.0).await, number < 31, "{number}");
    }
    assert!(post(0, 400.0).await);
}

#[tokio::test(start_paused = true)]
async fn nobody_goes_on_trying_for_a_tenant_that_is_another_rulers() {
    let site = Site::start(&config(ROUTE, &[""], "")).await;
    site.receivers.failing.lock().insert(0, 5.0);
    site.at(1.0).await;
    site.post("one", 1.0, None).await;
    site.at(3.0).await;
    site.records.give_away("unit/notify/anonymous");
    site.at(30.0).await;
    assert_eq!(site.told(), [""; 0]);
    site.records.take_back("unit/notify/anonymous");
    site.at(30.1).await;
    assert_eq!(site.told(), ["30.0 [0] first notification: one"]);
}
