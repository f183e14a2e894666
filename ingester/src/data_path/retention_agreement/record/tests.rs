//! Nodes with other settings than the record.

use super::*;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

fn flag(days: i64) -> RequestedRetention {
    RequestedRetention::of_flags(Some(days * DAY_MS), None)
}

fn key(days: i64) -> RequestedRetention {
    RequestedRetention { age_ms: Some(days * DAY_MS), ..RequestedRetention::default() }
}

fn size(bytes: u64) -> RequestedRetention {
    RequestedRetention::of_flags(None, Some(bytes))
}

fn new_node(requested: RequestedRetention) -> RetentionReport {
    let record = NodesRecord::first(RetentionLimits::of_new_node(&requested), true);
    RetentionReport { requested, record, archive_age_ms: None }
}

struct Nodes(NodesRecord);

impl Nodes {
    fn of(requested: RequestedRetention) -> Self {
        Self(NodesRecord { number: 1, ..new_node(requested).record })
    }

    /// Lets nodes with these settings change the record, after which they have nothing more to change. Returns the days that
    /// are kept, and the hour of the pending change, which is -1 if it needs a confirmation.
    fn poll(&mut self, settings: &[RequestedRetention], hour: i64) -> (i64, Option<i64>) {
        let next = |record| {
            let report = |it: &RequestedRetention| RetentionReport { record, ..new_node(*it) };
            let reports: Vec<_> = settings.iter().map(report).collect();
            let own = reports[0];
            Round { reports, now_ms: hour * HOUR_MS, ..Round::default() }.next(&own)
        };
        self.0 = next(self.0);
        assert_eq!(next(self.0), self.0);
        let due = self.0.pending.map(|it| it.due_ms.map_or(-1, |due_ms| due_ms / HOUR_MS));
        (self.0.current.age_ms / DAY_MS, due)
    }
}

#[test]
fn a_longer_retention_applies_at_once_and_a_shorter_one_a_day_after_all_nodes_have_it() {
    let mut nodes = Nodes::of(flag(30));
    assert_eq!(nodes.poll(&[flag(3), flag(90)], 0), (90, None));
    assert_eq!(nodes.poll(&[flag(3), flag(90)], 100), (90, None));
    assert_eq!(nodes.poll(&[flag(3), flag(5)], 100), (90, Some(124)));
    assert_eq!(nodes.poll(&[flag(3), flag(6)], 110), (90, Some(124)), "that deletes less");
    assert_eq!(nodes.poll(&[flag(3), flag(3)], 120), (90, Some(144)), "that deletes more");
    assert_eq!(nodes.poll(&[flag(3), flag(3)], 144), (3, None));
}

#[test]
fn a_default_only_extends_the_retention() {
    let unset = [RequestedRetention::default()];
    let mut nodes = Nodes::of(flag(90));
    assert_eq!(nodes.poll(&[flag(3)], 0), (90, Some(24)));
    assert_eq!(nodes.poll(&unset, 100), (90, None));
    assert_eq!(Nodes::of(flag(1)).poll(&unset, 0), (15, None));
}

#[test]
fn only_a_lower_size_limit_waits() {
    let mut nodes = Nodes::of(size(9));
    for (bytes, hour, expected) in
        [(9, 0, (9, None)), (5, 1, (9, Some(25))), (5, 25, (5, None)), (0, 26, (0, None))]
    {
        let (_, due) = nodes.poll(&[size(bytes), RequestedRetention::default()], hour);
        assert_eq!((nodes.0.current.bytes, due), expected, "{bytes} at {hour}");
    }
}

#[test]
fn a_key_that_had_no_effect_shortens_nothing_until_it_is_confirmed() {
    let earlier = || Nodes(NodesRecord { honors_config_file: false, ..Nodes::of(flag(15)).0 });
    assert_eq!(earlier().poll(&[flag(3)], 0), (15, Some(24)));
    let mut nodes = earlier();
    assert_eq!(nodes.poll(&[key(90)], 0), (90, None));
    assert_eq!(nodes.poll(&[key(5)], 0), (90, Some(-1)));
    assert_eq!(nodes.poll(&[key(5)], 1_000), (90, Some(-1)));
    nodes.0 = nodes.0.applied().unwrap();
    assert_eq!(nodes.poll(&[key(3)], 1_000), (5, Some(1_024)));
}

#[test]
fn a_missing_or_invalid_file_changes_nothing() {
    let mut nodes = Nodes::of(RequestedRetention { bytes: Some(9), ..key(90) });
    let uncertain = [RequestedRetention { is_uncertain: true, ..flag(3) }];
    assert_eq!(nodes.poll(&uncertain, 0), (90, Some(-1)));
    assert_eq!(nodes.poll(&uncertain, 1_000), (90, Some(-1)));
    assert_eq!(nodes.0.current.bytes, 9);
}

#[test]
fn a_new_node_continues_the_pending_change_of_the_others() {
    let mut nodes = Nodes::of(flag(30));
    nodes.poll(&[flag(3)], 0);
    let (new, old) = (new_node(flag(3)), RetentionReport { record: nodes.0, ..new_node(flag(3)) });
    let round = Round { reports: vec![new, old], now_ms: HOUR_MS, ..Round::default() };
    assert_eq!(round.next(&new), nodes.0);
}

#[test]
fn beside_an_older_node_only_an_operator_shortens_the_retention() {
    let new = new_node(key(3));
    let record = Round { reports: vec![new], has_older_node: true, ..Round::default() }.next(&new);
    assert_eq!(record.current.age_ms, 15 * DAY_MS);
    assert_eq!(record.pending.map(|pending| pending.due_ms), Some(None));
}

#[test]
fn the_retention_of_an_archive_outlasts_it() {
    let own = RetentionReport { archive_age_ms: Some(30 * DAY_MS), ..new_node(flag(3)) };
    let mut nodes =
        Nodes(Round { reports: vec![own], has_archive: true, ..Round::default() }.next(&own));
    assert_eq!(nodes.0.pending, None);
    assert_eq!(nodes.poll(&[flag(3)], 0), (30, Some(24)));
}

#[test]
fn rounds_continue_until_all_nodes_report_the_same_and_nothing_is_pending() {
    let own = RetentionReport { record: Nodes::of(flag(30)).0, ..new_node(flag(30)) };
    let with = |other| Round { reports: vec![other, own], ..Round::default() };
    assert!(with(own).is_settled(&own));
    assert_eq!(Round { now_ms: 999 * DAY_MS, ..with(own) }.next(&own), own.record);

    assert!(!Round { has_silent_node: true, ..with(own) }.is_settled(&own));
    assert!(!Round { has_older_node: true, ..with(own) }.is_settled(&own));
    assert!(!with(RetentionReport { requested: flag(3), ..own }).is_settled(&own));
    assert!(!with(new_node(flag(30))).is_settled(&own), "its record is older");

    let mut nodes = Nodes(own.record);
    assert_eq!(nodes.poll(&[flag(3)], 0), (30, Some(24)));
    let waiting = RetentionReport { record: nodes.0, ..new_node(flag(3)) };
    assert!(!Round { reports: vec![waiting], ..Round::default() }.is_settled(&waiting));
}
