//! The tables of Alertmanager's own tests (`inhibit/inhibit_test.go`).

use config::yaml;
use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::*;

const NOW_MS: TimestampMs = 1_767_361_020_000;

fn labels(text: &str) -> Labels {
    Labels::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')))
}

fn alert(text: &str, ends_at_ms: Option<TimestampMs>) -> PostedAlert {
    PostedAlert {
        labels: labels(text),
        annotations: BTreeMap::new().into(),
        starts_at_ms: NOW_MS - 60_000,
        ends_at_ms,
        updated_at_ms: NOW_MS,
        generator_url: String::new(),
    }
}

fn index(rules: &str, firing: &[&str]) -> InhibitionIndex {
    let rules: Vec<InhibitRule> = yaml::read(rules).unwrap();
    let mut index = InhibitionIndex::new(&rules);
    firing.iter().for_each(|labels| index.put(&alert(labels, Some(NOW_MS + 3_600_000))));
    index
}

#[test]
fn an_alert_is_kept_quiet_by_one_with_equal_labels() {
    let rules = r"
- {source_matchers: [s1=1], target_matchers: [t1=1], equal: [e]}
- {source_matchers: [s2=1], target_matchers: [t2=1], equal: [e]}
- {source_match: {s3: 1}, target_match_re: {t3: '1|4'}, equal: [e]}
";
    // The second one meets both sides of its rule.
    let firing = ["s1=1 t1=2 e=1", "s2=1 t2=1 e=1", "s3=1 t3=2 e=1", "s3=1 t3=3 e=1"];
    let index = index(rules, &firing);
    for (target, expected) in [
        ("t1=1 e=1", Some("s1=1 t1=2 e=1")),
        ("t2=1 e=1", Some("s2=1 t2=1 e=1")),
        ("t3=1 e=1", Some("s3=1 t3=2 e=1")),
        ("t1=1 t4=1 e=1", Some("s1=1 t1=2 e=1")),
        ("t1=1 t2=1 e=1", Some("s1=1 t1=2 e=1")),
        ("t1=0 e=1", None),
        ("s1=1 t1=1 e=1", Some("s1=1 t1=2 e=1")),
        ("s2=1 t2=1 e=1", None),
        ("s2=1 t2=1 e=1 x=1", None),
        ("t1=1 e=0", None),
        ("t1=1", None),
    ] {
        let expected = expected.map(|source| Fingerprint::of(&labels(source)));
        assert_eq!(index.inhibited_by(&labels(target), NOW_MS), expected, "{target}");
    }
}

#[test]
fn labels_that_both_lack_are_equal() {
    let index =
        index("- {source_matchers: [s=1], target_matchers: [t=1], equal: [a, b]}", &["s=1 a=1"]);
    assert!(index.inhibited_by(&labels("t=1 a=1"), NOW_MS).is_some());
    assert!(index.inhibited_by(&labels("t=1 a=1 b=1"), NOW_MS).is_none());
    assert!(index.inhibited_by(&labels("t=1"), NOW_MS).is_none());
}

#[test]
fn an_alert_that_has_ended_keeps_nobody_quiet() {
    let mut index = index("- {source_matchers: [s=1], target_matchers: [t=1]}", &["s=1 a=1"]);
    let (target, later_ms) = (labels("t=1"), NOW_MS + 3_600_000);
    assert!(index.inhibited_by(&target, later_ms - 1).is_some());
    assert!(index.inhibited_by(&target, later_ms).is_none());
    index.put(&alert("s=1 a=2", None));
    assert_eq!(index.inhibited_by(&target, later_ms), Some(Fingerprint::of(&labels("s=1 a=2"))));
    index.put(&alert("s=1 a=2", Some(NOW_MS)));
    index.remove(&labels("s=1 a=1"));
    assert!(index.inhibited_by(&target, NOW_MS).is_none());
}

proptest! {
    #[test]
    fn the_index_changes_nothing(
        alerts in prop::collection::vec((0..3_u8, 0..3_u8, 0..3_u8), 1..12)
    ) {
        let text = |(s, t, e): (u8, u8, u8)| format!("s={s} t={t} e={e}");
        let firing: Vec<_> = alerts.iter().copied().map(text).collect();
        let firing: Vec<_> = firing.iter().map(String::as_str).collect();
        let index = index("- {source_matchers: [s=1], target_matchers: [t=1], equal: [e]}", &firing);
        for &(s, t, e) in &alerts {
            let is_source = |&&(other_s, other_t, other_e): &&(u8, u8, u8)| {
                other_s == 1 && other_e == e && !(s == 1 && other_t == 1)
            };
            let expected = t == 1 && alerts.iter().any(|other| is_source(&other));
            let is_quiet = index.inhibited_by(&labels(&text((s, t, e))), NOW_MS).is_some();
            prop_assert_eq!(is_quiet, expected, "{} {} {}", s, t, e);
        }
    }
}
