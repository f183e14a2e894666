//! Cases of Alertmanager's own tests (`silence/silence_test.go`), and the index beside a search through all silences.

use model::Labels;
use proptest::prelude::{prop, prop_assert, prop_assert_eq, proptest};

use super::*;
use crate::alert_matcher::{MatcherFields, read_list};

const NOW_MS: TimestampMs = 1_767_361_020_500;
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

fn silence(id: &str, matchers: &str, starts_in_ms: i64, ends_in_ms: i64) -> Silence {
    Silence {
        id: id.to_owned(),
        matchers: read_list(matchers).unwrap().into(),
        starts_at_ms: NOW_MS + starts_in_ms,
        ends_at_ms: NOW_MS + ends_in_ms,
        updated_at_ms: NOW_MS - 2 * HOUR_MS,
        created_by: "ops".to_owned(),
        comment: "maintenance".to_owned(),
        annotations: BTreeMap::new(),
    }
}

fn posted(id: &str, matchers: &str, starts_in_ms: i64, ends_in_ms: i64) -> PostedSilence {
    PostedSilence {
        id: id.to_owned(),
        matchers: read_list(matchers).unwrap().iter().map(MatcherFields::from).collect(),
        starts_at_ms: Some(NOW_MS + starts_in_ms),
        ends_at_ms: NOW_MS + ends_in_ms,
        created_by: "ops".to_owned(),
        comment: "maintenance".to_owned(),
        annotations: BTreeMap::new(),
    }
}

fn known(edited: Option<&Silence>) -> KnownSilences<'_> {
    KnownSilences { edited, count: 1, limits: SilenceLimits::default() }
}

/// What a post comes to: the ids, with their beginnings and ends from now.
fn set(post: PostedSilence, edited: Option<&Silence>) -> Result<Vec<(String, i64, i64)>, String> {
    let silences = post.set(&known(edited), "new".to_owned(), NOW_MS);
    let times = |silence: Silence| {
        assert_eq!(silence.updated_at_ms, NOW_MS);
        (silence.id, silence.starts_at_ms - NOW_MS, silence.ends_at_ms - NOW_MS)
    };
    silences.map(|silences| silences.into_iter().map(times).collect()).map_err(|e| e.to_string())
}

#[test]
fn a_silence_is_edited_in_place_if_the_past_stays() {
    let expired = [-HOUR_MS, -1_000];
    let pending = [HOUR_MS, 2 * HOUR_MS];
    let active = [-HOUR_MS, 2 * HOUR_MS];
    for (was, becomes, in_place) in [
        (expired, [0, MINUTE_MS], false),
        (pending, [-MINUTE_MS, HOUR_MS], false),
        (pending, [MINUTE_MS, 2 * MINUTE_MS], true),
        (pending, [0, MINUTE_MS], true),
        (active, [-MINUTE_MS, MINUTE_MS], false),
        (active, [-HOUR_MS, MINUTE_MS], true),
        (active, [-HOUR_MS, 3 * HOUR_MS], true),
        // Who writes it with seconds means the same beginning.
        (active, [-HOUR_MS - 500, 3 * HOUR_MS], true),
    ] {
        let old = silence("old", "a=b", was[0], was[1]);
        let silences = set(posted("old", "a=b", becomes[0], becomes[1]), Some(&old)).unwrap();
        let ids: Vec<_> = silences.iter().map(|(id, ..)| id.as_str()).collect();
        let expected: &[&str] = match in_place {
            true => &["old"],
            false if was == expired => &["new"],
            false => &["new", "old"],
        };
        assert_eq!(ids, expected, "{was:?} {becomes:?}");
    }
}

#[test]
fn other_matchers_end_a_silence_and_begin_a_new_one() {
    let active = silence("old", "a=b", -HOUR_MS, HOUR_MS);
    let silences = set(posted("old", "a=c", -HOUR_MS, HOUR_MS), Some(&active));
    let expected = [("new".to_owned(), 0, HOUR_MS), ("old".to_owned(), -HOUR_MS, 0)];
    assert_eq!(silences.unwrap(), expected);
    let pending = silence("old", "a=b", HOUR_MS, 2 * HOUR_MS);
    let silences = set(posted("old", "a=c", HOUR_MS, 2 * HOUR_MS), Some(&pending));
    let expected = [("new".to_owned(), HOUR_MS, 2 * HOUR_MS), ("old".to_owned(), 0, 0)];
    assert_eq!(silences.unwrap(), expected);
}

#[test]
fn what_cannot_be_a_silence_is_refused_in_alertmanagers_words() {
    let hour = |matchers: &str| posted("", matchers, 0, HOUR_MS);
    let with_fields = |name: &str, value: &str| {
        let (name, value) = (name.to_owned(), value.to_owned());
        let fields = MatcherFields { name, value, is_regex: true, is_equal: true };
        PostedSilence { matchers: vec![fields], ..hour("") }
    };
    for (post, expected) in [
        (posted("gone", "a=b", 0, HOUR_MS), "silence not found"),
        (posted("", "a=b", 0, 0), "Failed to create silence: start time must be before end time"),
        (posted("", "a=b", -2, -1), "Failed to create silence: end time can't be in the past"),
        (hour(""), "invalid silence: matcher set 0 is empty"),
        (
            hour(r#"a="",b=~".*""#),
            "invalid silence: matcher set 0: at least one matcher must not match the empty string",
        ),
        (
            with_fields("", "x"),
            r#"invalid silence: invalid label matcher 0 in set 0: invalid label name """#,
        ),
        (
            with_fields("a", "("),
            r#"invalid silence: invalid label matcher 0 in set 0: invalid regular expression "(": error parsing regexp: "#,
        ),
    ] {
        let error = set(post, None).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
    assert!(set(hour("a!=b"), None).is_ok(), "it says what a label must not be");
}

#[test]
fn silences_have_limits() {
    let set = |limits, count, post: PostedSilence| {
        let known = KnownSilences { edited: None, count, limits };
        post.set(&known, "new".to_owned(), NOW_MS).map_err(|error| error.to_string())
    };
    let post = || posted("", "a=b", 0, HOUR_MS);
    let few = SilenceLimits { count_max: 2, bytes_max: 0 };
    assert!(set(few, 1, post()).is_ok());
    let error = set(few, 2, post()).unwrap_err();
    assert_eq!(error, "exceeded maximum number of silences: 2 (limit: 2)");
    let small = SilenceLimits { count_max: 0, bytes_max: 1_000 };
    assert!(set(small, 9, post()).is_ok());
    let error = set(small, 9, PostedSilence { comment: "x".repeat(1_000), ..post() }).unwrap_err();
    assert!(error.ends_with("(limit: 1000 bytes)"), "{error}");
}

#[test]
fn a_silence_ends_at_once_and_once() {
    let active = silence("a", "a=b", -HOUR_MS, HOUR_MS);
    let ended = active.expired(NOW_MS).unwrap();
    assert_eq!(ended.state_at(NOW_MS), SilenceState::Expired);
    assert_eq!((ended.starts_at_ms, ended.ends_at_ms), (active.starts_at_ms, NOW_MS));
    assert_eq!(ended.expired(NOW_MS), None);
    assert!(!ended.is_forgotten(NOW_MS + RETENTION_MS - 1));
    assert!(ended.is_forgotten(NOW_MS + RETENTION_MS));
}

#[test]
fn silences_are_listed_as_alertmanager_lists_them() {
    let mut silences = [
        silence("gone long ago", "a=b", -9, -5),
        silence("gone", "a=b", -9, -1),
        silence("soon", "a=b", 5, 6),
        silence("sooner", "a=b", 4, 9),
        silence("ends last", "a=b", -5, 8),
        silence("ends first", "a=b", -1, 7),
    ];
    silences.sort_by(|a, b| a.compare(b, NOW_MS));
    let ids = silences.map(|silence| silence.id);
    assert_eq!(ids, ["ends first", "ends last", "sooner", "soon", "gone", "gone long ago"]);
}

#[test]
fn filters_look_at_what_a_silence_says_of_a_label() {
    let silence = silence("a", r#"alertname="Disk",instance=~"db-.*""#, 0, 1);
    for (filter, is_selected) in [
        ("alertname=Disk", true),
        ("alertname!=Disk", false),
        ("instance=~db-.+", true),
        ("instance=db-1", false),
        ("team=", true),
        ("team=a", false),
    ] {
        let filter = AlertMatchers::read_filters(&[filter]).unwrap();
        assert_eq!(silence.is_selected_by(&filter), is_selected, "{filter}");
    }
}

#[test]
fn records_of_silences_can_be_read_by_people() {
    let silence = silence("7d1b", r#"alertname="Disk""#, 0, HOUR_MS);
    let record = serde_json::to_string(&silence).unwrap();
    expect_test::expect![[r#"{"id":"7d1b","matchers":[{"name":"alertname","value":"Disk","isRegex":false,"isEqual":true}],"startsAtMs":1767361020500,"endsAtMs":1767364620500,"updatedAtMs":1767353820500,"createdBy":"ops","comment":"maintenance","annotations":{}}"#]]
    .assert_eq(&record);
    assert_eq!(serde_json::from_str::<Silence>(&record).unwrap(), silence);
}

proptest! {
    #[test]
    fn what_is_remembered_of_an_alert_is_what_a_search_through_all_silences_finds(
        changes in prop::collection::vec(
            (0..6_u8, prop::option::of("(a|b|c)(=|!=|=~|!~)(1|2|1\\|2|[.][*]|)(,(a|b)=(1|2))?")),
            0..12,
        ),
        alerts in prop::collection::vec("a=[12] b=[12]( c=1)?", 1..6),
    ) {
        let labels = |text: &String| Labels::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')));
        let mut alerts: Vec<_> = alerts.iter().map(|text| (labels(text), AlertSilences::default())).collect();
        let (mut index, mut silences) = (SilenceIndex::default(), BTreeMap::new());
        for (id, text) in changes {
            let id = id.to_string();
            if let Some(text) = text {
                let starts_in_ms = if text.len() % 4 == 3 { HOUR_MS } else { -1 };
                let silence = silence(&id, &text, starts_in_ms, 2 * HOUR_MS);
                index.put(silence.clone());
                silences.insert(id, silence);
            } else {
                index.remove(&id);
                silences.remove(&id);
            }
            prop_assert!(index.iter().map(|silence| &**silence).eq(silences.values()));
            for (labels, known) in &mut alerts {
                known.follow(&index, labels);
                for now_ms in [NOW_MS, NOW_MS + HOUR_MS, NOW_MS + 2 * HOUR_MS] {
                    let mutes = |silence: &&Silence| {
                        silence.state_at(now_ms) == SilenceState::Active && silence.matchers.matches(labels)
                    };
                    let expected = silences.values().filter(mutes).map(|silence| silence.id.clone());
                    prop_assert_eq!(known.active(now_ms), expected.collect::<Vec<_>>());
                }
            }
        }
    }
}
