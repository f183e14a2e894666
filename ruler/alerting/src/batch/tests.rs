//! The rhythm of groups, and Alertmanager's order of alerts.

use super::*;
use crate::annotations::Annotations;

const TIMINGS: RouteTimings =
    RouteTimings { group_wait_ms: 30, group_interval_ms: 100, repeat_interval_ms: 1_000 };

fn alert(labels: &str, starts_at_ms: i64, ends_at_ms: Option<i64>) -> PostedAlert {
    PostedAlert {
        labels: Labels::from_pairs(labels.split(' ').filter_map(|pair| pair.split_once('='))),
        annotations: Annotations::default(),
        starts_at_ms,
        ends_at_ms,
        updated_at_ms: starts_at_ms,
        generator_url: String::new(),
    }
}

#[test]
fn a_group_waits_for_more_alerts_unless_its_first_one_is_old() {
    let first_flush_ms = |starts_at_ms| {
        Batch::begin(&alert("a=1", starts_at_ms, None), &TIMINGS, 1_000).first_flush_ms
    };
    assert_eq!(first_flush_ms(1_000), 1_030);
    assert_eq!(first_flush_ms(970), 1_030);
    assert_eq!(first_flush_ms(969), 1_000);
}

#[test]
fn flushes_follow_from_the_first_one() {
    let batch = Batch { first_flush_ms: 1_030 };
    let next = |last_ms| batch.next_flush_ms(last_ms, &TIMINGS);
    assert_eq!(next(None), 1_030);
    assert_eq!(next(Some(1_030)), 1_130);
    assert_eq!(next(Some(1_229)), 1_230, "the last one was late");
    assert_eq!(next(Some(1_230)), 1_330);
    let last = |now_ms| batch.last_flush_ms(&TIMINGS, now_ms);
    assert_eq!(last(1_029), None);
    assert_eq!(last(1_030), Some(1_030));
    assert_eq!(last(1_329), Some(1_230));
    let record = serde_json::to_string(&batch).unwrap();
    assert_eq!(record, r#"{"firstFlushMs":1030}"#);
    assert_eq!(serde_json::from_str::<Batch>(&record).unwrap(), batch);
}

#[test]
fn alerts_are_sorted_by_job_and_instance_and_do_not_end_on_their_way() {
    let alerts = [
        alert("x=1", 0, None),
        alert("instance=a", 0, None),
        alert("job=b instance=b", 0, Some(5)),
        alert("job=b instance=a x=1", 0, Some(11)),
        alert("job=b instance=a", 0, Some(10)),
        alert("job=a", 0, None),
    ];
    let alerts = flushed(alerts.to_vec(), 10);
    let seen: Vec<_> =
        alerts.iter().map(|alert| (alert.labels.to_string(), alert.ends_at_ms)).collect();
    let expected = [
        (r#"{job="a"}"#, None),
        (r#"{instance="a", job="b"}"#, Some(10)),
        (r#"{instance="a", job="b", x="1"}"#, None),
        (r#"{instance="b", job="b"}"#, Some(5)),
        (r#"{instance="a"}"#, None),
        (r#"{x="1"}"#, None),
    ];
    assert_eq!(seen, expected.map(|(labels, end_ms)| (labels.to_owned(), end_ms)));
}

#[test]
fn groups_are_sorted_by_what_both_have() {
    let labels = |text: &str| alert(text, 0, None).labels;
    let sorted =
        ["", "b=1", "a=1", "a=2", "b=1 c=1", "a=1 c=1", "a=1 b=1", "a=1 b=2", "a=1 b=1 c=1"];
    let sorted = sorted.map(labels);
    assert!(sorted.is_sorted_by(|a, b| compare_label_sets(a, b) == Ordering::Less), "{sorted:?}");
}
