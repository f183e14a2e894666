//! Faults that notifications have to bear. Each runs twice: as it should be, and with a planted bug, which has to show.

use super::{config, silence};
use crate::dispatch::testing::Site;
use crate::testing::flaws::Flaw;

const ROUTE: &str = "group_by: [], group_wait: 1s, group_interval: 10s";

/// The notifications if a ruler dies, and another takes over.
async fn told_after_a_crash(flaws: &[Flaw]) -> Vec<String> {
    let site = Site::start_with(&config(ROUTE, &[""], ""), flaws).await;
    site.at(1.0).await;
    site.post("one", 1.0, None).await;
    site.at(5.0).await;
    site.stop();
    let next = site.restart();
    next.at(6.0).await;
    next.post("two", 6.0, None).await;
    next.at(20.0).await;
    next.stop();
    next.told()
}

#[tokio::test(start_paused = true)]
async fn nobody_is_told_twice_because_a_ruler_died() {
    let expected = ["2.0 [0] first notification: one", "12.0 [0] new alerts added: one, two"];
    assert_eq!(told_after_a_crash(&[]).await, expected);
    assert_ne!(told_after_a_crash(&[Flaw::Forgets("notice/")]).await, expected);
}

/// The numbers of all messages if a ruler dies before it has written that the first one has arrived.
async fn numbers_after_a_lost_answer(flaws: &[Flaw]) -> Vec<u64> {
    let site = Site::start_with(&config(ROUTE, &[""], ""), flaws).await;
    *site.receivers.are_mute.lock() = true;
    site.at(1.0).await;
    site.post("one", 1.0, None).await;
    site.at(2.5).await;
    site.stop();
    *site.receivers.are_mute.lock() = false;
    let next = site.restart();
    next.at(60.0).await;
    next.stop();
    next.receivers.told.lock().iter().map(|told| told.notification.number).collect()
}

#[tokio::test(start_paused = true)]
async fn a_message_of_which_nobody_knows_whether_it_arrived_comes_once_more_as_the_same() {
    let numbers = numbers_after_a_lost_answer(&[]).await;
    assert_eq!(numbers, [numbers[0]; 2]);
    let numbers = numbers_after_a_lost_answer(&[Flaw::Forgets("batch/")]).await;
    assert_ne!(numbers, [numbers[0]; 2]);
}

/// The notifications from a ruler that hears late of what others write. One of these takes a silence just before a
/// flush.
async fn told_under_a_silence(flaws: &[Flaw]) -> Vec<String> {
    let each_second = "group_by: [], group_wait: 1s, group_interval: 1s, repeat_interval: 1ms";
    let flaws = [&[Flaw::LateNews], flaws].concat();
    let site = Site::start_with(&config(each_second, &[""], ""), &flaws).await;
    let other = site.beside();
    site.at(2.0).await;
    site.post("test", 2.0, None).await;
    site.at(5.3).await;
    silence(&other, "test", 5.3, 100.0).await;
    site.at(9.0).await;
    site.stop();
    other.stop();
    site.told()
}

#[tokio::test(start_paused = true)]
async fn a_silence_holds_for_every_flush_after_its_answer_whoever_gave_that() {
    let expected = ["3.5 [0] first notification: test", "4.5 [0] repeat interval elapsed: test"];
    assert_eq!(told_under_a_silence(&[]).await, expected);
    assert_ne!(told_under_a_silence(&[Flaw::Overlooks("silence/")]).await, expected);
}

/// The notifications of an alert that ends and comes back while it is silenced.
async fn told_of_an_alert_that_comes_back(flaws: &[Flaw]) -> Vec<String> {
    let site = Site::start_with(&config(ROUTE, &[""], ""), flaws).await;
    site.at(1.0).await;
    site.post("test", 1.0, None).await;
    site.at(3.0).await;
    silence(&site, "test", 3.0, 45.0).await;
    site.at(15.0).await;
    site.post("test", 1.0, Some(15.0)).await;
    site.at(30.0).await;
    site.post("test", 30.0, None).await;
    site.at(200.0).await;
    site.stop();
    site.told()
}

#[tokio::test(start_paused = true)]
async fn an_alert_that_came_back_under_a_silence_is_news_after_it() {
    let expected = ["2.0 [0] first notification: test", "52.0 [0] new alerts added: test"];
    assert_eq!(told_of_an_alert_that_comes_back(&[]).await, expected);
    assert_ne!(told_of_an_alert_that_comes_back(&[Flaw::NoStarts]).await, expected);
}

/// The notifications of two receivers, of which the first one refuses for some seconds.
async fn told_beside_one_that_refuses(flaws: &[Flaw]) -> Vec<String> {
    let route = "group_wait: 1s, group_interval: 1s, repeat_interval: 3s";
    let site = Site::start_with(&config(route, &["", ""], ""), flaws).await;
    site.receivers.failing.lock().insert(0, 4.4);
    site.at(1.0).await;
    site.post("test", 1.0, None).await;
    site.at(7.4).await;
    site.stop();
    site.told()
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_refuses_keeps_no_other_waiting() {
    let expected = [
        "2.0 [1] first notification: test",
        "4.5 [0] first notification: test",
        "5.0 [1] repeat interval elapsed: test",
    ];
    assert_eq!(told_beside_one_that_refuses(&[]).await, expected);
    assert_ne!(told_beside_one_that_refuses(&[Flaw::OneAtATime]).await, expected);
}
