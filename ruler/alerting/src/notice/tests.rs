//! The table of Alertmanager's own test (`notify/notify_test.go`, `TestDedupStageNeedsUpdate`), and alerts that fire again.

use model::Labels;

use super::*;

const MINUTE_MS: i64 = 60_000;
const NOW_MS: TimestampMs = 1_767_361_020_000;
const TERMS: NoticeTerms = NoticeTerms {
    sends_resolved: true,
    timings: RouteTimings {
        group_wait_ms: 30_000,
        group_interval_ms: MINUTE_MS,
        repeat_interval_ms: 10 * MINUTE_MS,
    },
    first_flush_ms: NOW_MS - 60 * MINUTE_MS,
};

/// An alert with a number, which fires since an hour unless it has ended.
fn alert(number: u64, has_ended: bool) -> PostedAlert {
    PostedAlert {
        labels: Labels::from_pairs([("number", number.to_string())]),
        annotations: BTreeMap::new().into(),
        starts_at_ms: NOW_MS - 60 * MINUTE_MS,
        ends_at_ms: has_ended.then_some(NOW_MS),
        updated_at_ms: NOW_MS,
        generator_url: String::new(),
    }
}

fn alerts(firing: &[u64], resolved: &[u64]) -> Vec<PostedAlert> {
    let resolved = resolved.iter().map(|number| alert(*number, true));
    firing.iter().map(|number| alert(*number, false)).chain(resolved).collect()
}

/// What was sent some minutes ago.
fn notice(minutes: i64, firing: &[u64], resolved: &[u64]) -> NotificationLogEntry {
    let told = |numbers: &[u64]| {
        let alerts = numbers.iter().map(|number| alert(*number, false));
        alerts.map(|alert| (alert.fingerprint(), alert.starts_at_ms)).collect()
    };
    NotificationLogEntry {
        at_ms: NOW_MS - minutes * MINUTE_MS,
        number: 7,
        firing: told(firing),
        resolved: told(resolved),
        kept: BTreeMap::from([("ts".to_owned(), "1.2".to_owned())]),
        expires_at_ms: NOW_MS + 1,
    }
}

/// The last notification, the firing and resolved alerts, whether resolved ones are sent, and the expected result.
type Case = (Option<NotificationLogEntry>, [&'static [u64]; 2], bool, Option<NotificationReason>);

#[test]
fn people_are_told_of_changes_and_again_after_a_while() {
    use NotificationReason::{AllResolved, First, NewAlerts, Repeat, SomeResolved};
    let cases: [Case; 17] = [
        (None, [&[2, 3, 4], &[]], false, Some(First)),
        (None, [&[], &[2, 3, 4]], false, None),
        (Some(notice(1, &[1, 2, 3], &[])), [&[2, 3, 4], &[]], false, Some(NewAlerts)),
        (Some(notice(1, &[], &[1])), [&[1], &[]], false, Some(First)),
        (Some(notice(9, &[1, 2, 3], &[])), [&[1, 2, 3], &[]], false, None),
        (Some(notice(10, &[1, 2, 3], &[])), [&[1, 2, 3], &[]], false, Some(Repeat)),
        (Some(notice(11, &[1, 2, 3], &[])), [&[1, 2, 3], &[]], false, Some(Repeat)),
        (Some(notice(11, &[], &[1, 2, 3])), [&[], &[3, 4, 5]], true, None),
        (Some(notice(9, &[1, 2], &[3])), [&[1], &[2, 3]], false, None),
        (Some(notice(9, &[1, 2], &[3])), [&[1], &[2, 3]], true, Some(SomeResolved)),
        (Some(notice(9, &[1, 2], &[2, 3])), [&[1], &[2, 3]], true, None),
        (Some(notice(9, &[1, 2], &[3])), [&[], &[1, 2, 3]], false, Some(AllResolved)),
        (Some(notice(9, &[1, 2], &[3])), [&[], &[1, 2, 3]], true, Some(AllResolved)),
        // What is there was never sent, and what was sent is muted.
        (Some(notice(9, &[1], &[])), [&[], &[2]], true, None),
        // All that there is, is muted.
        (Some(notice(11, &[1, 2], &[])), [&[], &[]], true, None),
        (None, [&[], &[]], true, None),
        // Nobody counts on a notice that old.
        (
            Some(NotificationLogEntry { expires_at_ms: NOW_MS, ..notice(9, &[1], &[]) }),
            [&[1], &[]],
            true,
            Some(First),
        ),
    ];
    for (i, (last, [firing, resolved], sends_resolved, expected)) in cases.into_iter().enumerate() {
        let terms = NoticeTerms { sends_resolved, ..TERMS };
        let update = decide(last.as_ref(), &alerts(firing, resolved), &terms, NOW_MS);
        assert_eq!(update.map(|update| update.reason), expected, "case {i}");
    }
}

#[test]
fn who_is_not_told_of_ends_gets_no_message_of_them_but_the_notice_knows() {
    let terms = NoticeTerms { sends_resolved: false, ..TERMS };
    let told = notice(9, &[1, 2], &[]);
    let update = decide(Some(&told), &alerts(&[], &[1, 2]), &terms, NOW_MS).unwrap();
    assert!(update.alerts.is_empty());
    assert_eq!((update.notice.firing.len(), update.notice.resolved.len()), (0, 2));
    let again = decide(Some(&update.notice), &alerts(&[1], &[]), &terms, NOW_MS + 1).unwrap();
    assert_eq!(again.reason, NotificationReason::First);
    let mixed = decide(Some(&told), &alerts(&[3], &[1]), &terms, NOW_MS).unwrap();
    assert_eq!(mixed.alerts, alerts(&[3], &[]));
}

#[test]
fn an_alert_that_fires_again_after_a_silence_is_new() {
    let told = notice(5, &[1], &[]);
    let since =
        |minutes| PostedAlert { starts_at_ms: NOW_MS - minutes * MINUTE_MS, ..alert(1, false) };
    let reason = |alert| decide(Some(&told), &[alert], &TERMS, NOW_MS).map(|update| update.reason);
    assert_eq!(reason(since(4)), Some(NotificationReason::NewAlerts));
    // Of two senders that know an alert, one may have noticed it earlier or later.
    assert_eq!(reason(since(70)), None);
    assert_eq!(reason(since(6)), None);
}

#[test]
fn an_alert_of_a_fast_clock_is_told_once() {
    let early = PostedAlert { starts_at_ms: NOW_MS + 5 * MINUTE_MS, ..alert(1, false) };
    let first = decide(None, std::slice::from_ref(&early), &TERMS, NOW_MS).unwrap();
    assert_eq!(decide(Some(&first.notice), &[early], &TERMS, NOW_MS + MINUTE_MS), None);
}

#[test]
fn a_repeated_attempt_has_the_number_of_the_first() {
    let number = |last: Option<&NotificationLogEntry>, now_ms| {
        decide(last, &alerts(&[1], &[]), &TERMS, now_ms).unwrap().notice.number
    };
    let first = number(None, TERMS.first_flush_ms);
    assert_eq!(number(None, TERMS.first_flush_ms + MINUTE_MS), first);
    assert_eq!(number(Some(&notice(10, &[1], &[])), NOW_MS), 8);
    // After such a time the notice of the first message may be forgotten.
    assert!(number(None, NOW_MS) > first + 1);
}

#[test]
fn what_an_integration_keeps_lasts_as_long_as_the_incident() {
    let told = notice(10, &[1], &[]);
    let repeated = decide(Some(&told), &alerts(&[1], &[]), &TERMS, NOW_MS).unwrap();
    assert_eq!(repeated.notice.kept, told.kept);
    let ended = notice(10, &[], &[1]);
    let next = decide(Some(&ended), &alerts(&[1], &[]), &TERMS, NOW_MS).unwrap();
    assert_eq!(next.notice.kept, BTreeMap::new());
}

#[test]
fn a_notice_lasts_until_people_have_heard_of_the_end() {
    let keep_ms = |firing: &[u64], resolved: &[u64]| {
        let told = notice(9, &[1, 2], &[]);
        let notice = decide(Some(&told), &alerts(firing, resolved), &TERMS, NOW_MS).unwrap().notice;
        notice.expires_at_ms - NOW_MS
    };
    assert_eq!(keep_ms(&[3], &[]), RETENTION_MS);
    assert_eq!(keep_ms(&[], &[1, 2]), 20 * MINUTE_MS);
}

#[test]
fn records_of_notices_can_be_read_by_people() {
    let notice = decide(None, &alerts(&[1], &[2]), &TERMS, NOW_MS).unwrap().notice;
    let record = serde_json::to_string(&notice).unwrap();
    expect_test::expect![[r#"{"atMs":1767361020000,"number":1767361020000,"firing":{"92120f8618012751":1767357420000},"resolved":{"921c0f8618097bd6":1767357420000},"expiresAtMs":1767793020000}"#]].assert_eq(&record);
    assert_eq!(serde_json::from_str::<NotificationLogEntry>(&record).unwrap(), notice);
}
