//! A ruler whose clock is wrong, or is set back.

use cluster::records::Records;

use super::{config, silence};
use crate::dispatch::testing::Site;
use crate::testing::flaws::Flaw;

const HOUR_MS: i64 = 3_600_000;

#[tokio::test(start_paused = true)]
async fn a_group_goes_on_after_the_clock_is_set_back() {
    let route = "group_by: [], group_wait: 1s, group_interval: 2s, repeat_interval: 1m";
    for second_alert in [Some("two"), None] {
        let site = Site::start(&config(route, &[""], "")).await;
        site.ahead.set(HOUR_MS);
        site.at(1.0).await;
        site.post("one", 0.0, Some(9_000.0)).await;
        site.at(10.5).await;
        site.ahead.set(0);
        if let Some(name) = second_alert {
            site.post(name, 10.5, None).await;
        }
        site.at(30.0).await;
        site.stop();
        let expected = match second_alert {
            Some(_) => "10.5 [0] new alerts added: one, two",
            None => "11.0 [0] repeat interval elapsed: one",
        };
        assert_eq!(site.told(), ["1.0 [0] first notification: one", expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_ruler_with_a_doubtful_clock_deletes_no_silence() {
    for (flaws, expected) in [(&[Flaw::DoubtfulClock][..], 1), (&[], 0)] {
        let site = Site::start_with(&config("group_wait: 1s", &[""], ""), flaws).await;
        site.at(1.0).await;
        silence(&site, "test", 1.0, 3_600.0).await;
        site.ahead.set(7 * 24 * HOUR_MS);
        site.at(200.0).await;
        site.stop();
        assert_eq!(site.records.read("silence/").await.unwrap().records.len(), expected);
    }
}
