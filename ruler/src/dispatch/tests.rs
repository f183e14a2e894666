//! Which notifications are sent and when, in the cases that Alertmanager's own acceptance tests have, to the tenth of a second.

mod clocks;
mod faults;
mod outages;

use std::time::Duration;

use model::TenantId;

use super::posted::PostedRecord;
use super::testing::{Site, at_ms, posted_silence};
use crate::testing::flaws::Flaw;

/// A route and a receiver with so many webhooks.
fn config(route: &str, webhooks: &[&str], more: &str) -> String {
    let webhook = |own: &&str| format!("{{url: 'http://127.0.0.1:1/'{own}}}");
    let webhooks: Vec<_> = webhooks.iter().map(webhook).collect();
    format!(
        "route: {{receiver: default, {route}}}\n\
         receivers: [{{name: default, webhook_configs: [{}]}}]\n{more}",
        webhooks.join(", ")
    )
}

/// Every second, and again as soon as possible.
const EACH_SECOND: &str = "group_wait: 1s, group_interval: 1s, repeat_interval: 1ms";

const JOB_DOWN_INHIBITS: &str = "inhibit_rules: [{source_matchers: [alertname=JobDown], \
                                 target_matchers: [alertname=InstanceDown], equal: [zone]}]";

async fn silence(site: &Site, value: &str, from_s: f64, to_s: f64) -> String {
    let posted = posted_silence(value, from_s, to_s);
    site.dispatcher.set_silence(&TenantId::anonymous(), &posted).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn alerts_that_come_close_together_are_told_together() {
    let route = "group_by: [], group_wait: 1s, group_interval: 1s, repeat_interval: 4900ms";
    let site = Site::start(&config(route, &[""], "")).await;
    site.at(1.1).await;
    site.post("test1", 1.0, None).await;
    site.at(1.7).await;
    site.post("test5", 1.0, None).await;
    site.at(3.3).await;
    for name in ["test2", "test3", "test4"] {
        site.post(name, 1.5, None).await;
    }
    site.at(13.0).await;
    let expected = [
        "2.1 [0] first notification: test1, test5",
        "4.1 [0] new alerts added: test1, test2, test3, test4, test5",
        "9.1 [0] repeat interval elapsed: test1, test2, test3, test4, test5",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn an_alert_that_lasts_is_repeated_until_it_has_ended() {
    let site = Site::start(&config(EACH_SECOND, &[""], "")).await;
    site.at(1.0).await;
    site.post("test", 1.0, None).await;
    site.at(3.5).await;
    site.post("test", 1.0, Some(3.0)).await;
    site.at(60.0).await;
    let expected = [
        "2.0 [0] first notification: test",
        "3.0 [0] repeat interval elapsed: test",
        "4.0 [0] all alerts resolved: test (1-3)",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn what_several_senders_say_of_an_alert_is_one_alert() {
    let site = Site::start(&config(EACH_SECOND, &[""], "")).await;
    // When it is posted; its start, its end, and its annotation.
    for (posted_s, start_s, end_s, text) in [
        (1.0, 1.1, None, ""),
        (1.2, 1.0, None, ""),
        (2.1, 2.0, None, "v1"),
        (3.6, 1.5, None, "v2"),
        (4.6, 3.0, Some(4.5), "v2"),
        (4.8, 2.9, Some(4.8), "v3"),
        (4.8, 2.9, Some(4.1), "v3"),
        (5.3, 5.3, None, ""),
    ] {
        site.at(posted_s).await;
        let annotate = |alert: &mut PostedRecord| {
            alert.annotations.insert("text".to_owned(), text.to_owned());
        };
        site.post_with("test", start_s, end_s, annotate).await;
    }
    site.at(6.5).await;
    let told = site.receivers.told.lock().clone();
    let told = told.iter().map(|told| {
        let alert = &told.notification.alerts[0];
        let ends_at_ms = alert.ends_at_ms.map(|end_ms| end_ms - at_ms(0.0));
        (
            alert.starts_at_ms - at_ms(0.0),
            ends_at_ms,
            alert.annotations.get("text").map(str::to_owned),
        )
    });
    let expected = [
        (1_000, None, ""),
        (1_000, None, "v1"),
        (1_000, None, "v2"),
        (1_000, Some(4_800), "v3"),
        (5_300, None, ""),
    ];
    let expected = expected.map(|(start, end, text)| (start, end, Some(text.to_owned())));
    assert_eq!(told.collect::<Vec<_>>(), expected);
}

#[tokio::test(start_paused = true)]
async fn an_alert_that_nobody_posts_again_has_ended() {
    let route = "group_by: [alertname], group_wait: 1s, group_interval: 5s";
    let site = Site::start(&config(route, &["", ", send_resolved: false"], "")).await;
    let until_s = |end_s: f64| move |alert: &mut PostedRecord| alert.ends_at_ms = at_ms(end_s);
    site.at(1.0).await;
    site.post_with("test lbl=v1", 1.0, None, until_s(11.0)).await;
    site.post_with("test lbl=v2", 1.0, None, until_s(11.0)).await;
    site.at(3.0).await;
    site.post("test lbl=v1", 1.0, Some(4.0)).await;
    site.post_with("test lbl=v3", 3.0, None, until_s(30.0)).await;
    site.at(13.0).await;
    let expected = [
        "2.0 [0] first notification: test/v1, test/v2",
        "2.0 [1] first notification: test/v1, test/v2",
        "7.0 [0] new alerts added: test/v1 (1-4), test/v2, test/v3",
        "7.0 [1] new alerts added: test/v2, test/v3",
        "12.0 [0] some alerts resolved: test/v2 (1-11), test/v3",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_never_answers_is_tried_again_at_each_interval() {
    let route = "group_wait: 1s, group_interval: 20s";
    let site = Site::start(&config(route, &["", ""], "")).await;
    site.receivers.failing.lock().insert(1, 50.0);
    site.at(1.0).await;
    site.post("one", 1.0, None).await;
    site.at(5.0).await;
    site.post("two", 5.0, None).await;
    site.at(61.0).await;
    let expected = [
        "2.0 [0] first notification: one",
        "22.0 [0] new alerts added: one, two",
        "50.0 [1] first notification: one, two",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_reload_keeps_what_is_known_and_the_rhythm() {
    let text = config("group_by: [], group_wait: 1s, group_interval: 6s", &[""], "");
    let site = Site::start(&text).await;
    site.at(1.0).await;
    site.post("test1", 1.0, None).await;
    site.at(3.0).await;
    site.configure(&format!("{text}\n# changed")).await;
    site.at(4.0).await;
    site.post("test2", 4.0, None).await;
    site.at(60.0).await;
    let expected = ["2.0 [0] first notification: test1", "8.0 [0] new alerts added: test1, test2"];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn an_alert_keeps_others_quiet_only_while_it_fires() {
    let route = "group_by: [], group_wait: 1s, group_interval: 1s, repeat_interval: 1s";
    let site = Site::start(&config(route, &[""], JOB_DOWN_INHIBITS)).await;
    site.at(1.0).await;
    for alert in ["test1 zone=aa", "InstanceDown zone=aa", "InstanceDown zone=ab"] {
        site.post(alert, 1.0, None).await;
    }
    site.at(2.2).await;
    site.post("JobDown zone=aa", 2.2, None).await;
    site.at(3.6).await;
    site.post("JobDown zone=aa", 2.2, Some(3.6)).await;
    site.at(4.5).await;
    let expected = [
        "2.0 [0] first notification: InstanceDown/aa, InstanceDown/ab, test1/aa",
        "3.0 [0] new alerts added: InstanceDown/ab, JobDown/aa, test1/aa",
        "4.0 [0] new alerts added: InstanceDown/aa, InstanceDown/ab, JobDown/aa (2.2-3.6), test1/aa",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn alerts_that_end_together_are_told_together_whichever_was_quiet() {
    let route = "group_by: [], group_wait: 1s, group_interval: 1s, repeat_interval: 1s";
    let site = Site::start(&config(route, &[""], JOB_DOWN_INHIBITS)).await;
    site.at(1.0).await;
    for alert in ["InstanceDown zone=aa", "JobDown zone=aa"] {
        site.post(alert, 1.0, None).await;
    }
    site.at(2.6).await;
    for alert in ["InstanceDown zone=aa", "JobDown zone=aa"] {
        site.post(alert, 1.0, Some(2.6)).await;
    }
    site.at(9.0).await;
    let expected = [
        "2.0 [0] first notification: JobDown/aa",
        "3.0 [0] all alerts resolved: InstanceDown/aa (1-2.6), JobDown/aa (1-2.6)",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(start_paused = true)]
async fn nobody_is_told_of_what_is_silenced() {
    let route = "group_by: [], group_wait: 1s, group_interval: 1s, repeat_interval: 1ms";
    let site = Site::start(&config(route, &[""], "")).await;
    site.at(1.0).await;
    site.post("test1", 1.0, None).await;
    site.post("test2", 1.0, None).await;
    site.at(2.3).await;
    silence(&site, "test1", 2.5, 4.5).await;
    site.at(5.5).await;
    let all = silence(&site, ".+", 5.5, 100.0).await;
    site.at(7.5).await;
    site.dispatcher.expire_silence(&TenantId::anonymous(), &all).await.unwrap();
    site.at(8.5).await;
    let expected = [
        "2.0 [0] first notification: test1, test2",
        "3.0 [0] repeat interval elapsed: test2",
        "4.0 [0] repeat interval elapsed: test2",
        "5.0 [0] new alerts added: test1, test2",
        "8.0 [0] repeat interval elapsed: test1, test2",
    ];
    assert_eq!(site.told(), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_takes_long_to_write_keeps_no_other_waiting() {
    let site = Site::start(&config("group_wait: 1s, group_interval: 1h", &["", ""], "")).await;
    *site.receivers.busy.lock() = Some(0);
    // It is older than `group_wait`.
    site.post("test", -60.0, None).await;
    while site.receivers.told.lock().len() < 2 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let told: Vec<_> = site.receivers.told.lock().iter().map(|told| told.integration).collect();
    assert_eq!(told, [1, 0]);
    site.stop();
}

#[tokio::test(start_paused = true)]
async fn a_posted_alert_keeps_firing_when_a_new_one_beside_it_is_refused() {
    let config = config("group_wait: 1s, group_interval: 1s", &[""], "");
    let site = Site::start_with(&config, &[Flaw::HasRoomFor(1, "posted/")]).await;
    site.post("known", 0.0, Some(10.0)).await;
    site.at(5.0).await;
    let alert = |name: &str| PostedRecord {
        labels: [("alertname".to_owned(), name.to_owned())].into(),
        annotations: [("value".to_owned(), "changed".to_owned())].into(),
        starts_at_ms: at_ms(0.0),
        ends_at_ms: at_ms(100.0),
        times_out: false,
        updated_at_ms: at_ms(5.0),
        generator_url: String::new(),
    };
    let (tenant, alerts) = (TenantId::anonymous(), [alert("known"), alert("new")]);
    let refusal = site.dispatcher.post(&tenant, &alerts).await.unwrap_err().to_string();
    assert!(refusal.contains("too many rules, alerts or silences"), "{refusal}");
    site.at(20.0).await;
    let notifications = site.told();
    assert!(matches!(&notifications[..], [it] if it.ends_with(": known")), "{notifications:?}");
    site.stop();
}
