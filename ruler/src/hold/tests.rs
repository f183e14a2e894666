//! How long alerts are held after which outages.

use super::*;

/// The heartbeat after a ruler has seen a healthy cluster at these seconds, and at no others.
fn after(seconds: &[i64]) -> Heartbeat {
    let first = Heartbeat { at_ms: 0, outage: None, unscraped_ms: None };
    seconds.iter().fold(first, |last, at_s| last.next(at_s * 1000))
}

fn hold(heartbeat: Heartbeat, at_s: i64) -> Option<Hold> {
    heartbeat.outage?.hold(at_s * 1000)
}

const SHORT: Option<Hold> = Some(Hold::CatchUp { is_after_long_outage: false });
const LONG: Option<Hold> = Some(Hold::CatchUp { is_after_long_outage: true });
const BACKLOG: Option<Hold> = Some(Hold::Backlog { since_ms: 0 });

#[test]
fn the_hold_grows_with_the_outage_up_to_a_limit() {
    assert_eq!(hold(after(&[7]), 7), None, "an election");
    assert_eq!([20, 79, 80].map(|at_s| hold(after(&[20]), at_s)), [SHORT, SHORT, None]);
    let holds = [899, 900, 2399, 2400].map(|at_s| hold(after(&[600]), at_s));
    assert_eq!(holds, [LONG, BACKLOG, BACKLOG, None]);
    assert_eq!([89_999, 90_000].map(|at_s| hold(after(&[86_400]), at_s)), [BACKLOG, None]);
}

#[test]
fn a_short_outage_does_not_end_the_catch_up_after_a_long_one() {
    assert_eq!([909, 910].map(|at_s| hold(after(&[600, 610]), at_s)), [LONG, BACKLOG]);
}

#[test]
fn a_ruler_that_was_cut_off_alone_holds_nothing() {
    let (own, recorded) = (after(&[]), Heartbeat { at_ms: 598_000, ..after(&[]) });
    assert_eq!(hold(own.merge(recorded).next(600_000), 600), None);
    assert_eq!(hold(own.merge(after(&[598])).next(600_000), 600), LONG, "all were");
}

#[test]
fn a_clock_that_jumps_ahead_and_back_does_not_hold_alerts_for_a_year() {
    assert_eq!(hold(after(&[31_536_000, 5]), 5), None);
}

#[test]
fn the_record_has_its_documented_form() {
    let text = r#"{"atMs":21000,"outage":{"fromMs":0,"untilMs":20000,"lengthMs":20000}}"#;
    assert_eq!(pack(&after(&[20, 21])), text.as_bytes());
    let unscraped = Heartbeat { unscraped_ms: Some(0), ..after(&[]) };
    assert_eq!(pack(&unscraped), r#"{"atMs":0,"unscrapedMs":0}"#.as_bytes());
    assert_eq!(unpack::<Heartbeat>(br#"{"atMs":0,"later":1}"#).unwrap(), after(&[]));
}
