//! What rules make of labels. The first table has the cases of Prometheus' `TestRelabel`.

use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::RelabelAction::{
    Drop, DropEqual, HashMod, Keep, KeepEqual, LabelDrop, LabelKeep, LabelMap as MapLabels,
    Lowercase, Replace, Uppercase,
};
use super::*;

/// `a=x b=y`, with `\n` for a line break in a value.
fn labels(text: &str) -> LabelMap {
    let pair = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap();
        (name.to_owned(), value.replace("\\n", "\n"))
    };
    text.split_whitespace().map(pair).collect()
}

/// An action, and settings as `KEY=VALUE`; all others have their defaults.
fn rule((action, settings): &(RelabelAction, &str)) -> LabelRule {
    let mut rule = RuleSettings { action: *action, ..RuleSettings::default() };
    for (key, value) in labels(settings) {
        match key.as_str() {
            "source" => rule.source_labels = value.split(',').map(str::to_owned).collect(),
            "separator" => rule.separator = value,
            "regex" => rule.regex = value,
            "modulus" => rule.modulus = value.parse().unwrap(),
            "target" => rule.target_label = value,
            "replacement" => rule.replacement = value,
            "legacy" => rule.has_legacy_names = true,
            key => panic!("{key} is no setting"),
        }
    }
    LabelRule::new(rule).unwrap()
}

/// Labels, rules, and what these make of the labels; nothing if they are dropped.
type Case = (&'static str, &'static [(RelabelAction, &'static str)], Option<&'static str>);

const UPSTREAM: &[Case] = &[
    (
        "a=foo b=bar c=baz",
        &[(Replace, "source=a regex=f(.*) target=d replacement=ch${1}-ch${1}")],
        Some("a=foo b=bar c=baz d=choo-choo"),
    ),
    (
        "a=foo b=bar c=baz",
        &[
            (Replace, "source=a,b regex=f(.*);(.*)r target=a replacement=b${1}${2}m"),
            (Replace, "source=c,a regex=(b).*b(.*)ba(.*) target=d replacement=$1$2$2$3"),
        ],
        Some("a=boobam b=bar c=baz d=boooom"),
    ),
    (
        "a=foo",
        &[
            (Drop, "source=a regex=.*o.*"),
            (Replace, "source=a regex=f(.*) target=d replacement=ch$1-ch$1"),
        ],
        None,
    ),
    ("a=foo b=bar", &[(Drop, "source=a regex=.*o.*")], None),
    ("a=abc", &[(Replace, "source=a regex=.*(b).* target=d")], Some("a=abc d=b")),
    ("a=foo", &[(Drop, "source=a regex=no-match")], Some("a=foo")),
    ("a=foo", &[(Drop, "source=a regex=f|o")], Some("a=foo")),
    ("a=foo", &[(Keep, "source=a regex=no-match")], None),
    ("a=foo", &[(Keep, "source=a regex=f.*")], Some("a=foo")),
    ("a=boo", &[(Replace, "source=a regex=f target=b replacement=bar")], Some("a=boo")),
    ("a=foo f=baz", &[(Replace, "source=a regex=(f).* target=$1 replacement=$2")], Some("a=foo")),
    (
        "a=foo b=bar c=baz",
        &[(HashMod, "source=c target=d modulus=1000")],
        Some("a=foo b=bar c=baz d=976"),
    ),
    ("a=foo\\nbar", &[(HashMod, "source=a target=b modulus=1000")], Some("a=foo\\nbar b=734")),
    (
        "a=foo b1=bar b2=baz",
        &[(MapLabels, "regex=(b.*) replacement=bar_${1}")],
        Some("a=foo b1=bar b2=baz bar_b1=bar bar_b2=baz"),
    ),
    (
        "a=foo __meta_my_bar=aaa __meta_my_baz=bbb __meta_other=ccc",
        &[(MapLabels, "regex=__meta_(my.*) replacement=${1}")],
        Some("a=foo __meta_my_bar=aaa __meta_my_baz=bbb __meta_other=ccc my_bar=aaa my_baz=bbb"),
    ),
    (
        "a=some-name-value",
        &[(Replace, "source=a regex=some-([^-]+)-([^,]+) target=${1} replacement=${2}")],
        Some("a=some-name-value name=value"),
    ),
    (
        "a=some-name-value",
        &[(Replace, "source=a regex=some-([^-]+)-([^,]+) target=${1} replacement=${3}")],
        Some("a=some-name-value"),
    ),
    (
        "a=some-name-0",
        &[
            (Replace, "source=a regex=some-([^-]+)-([^,]+) target=${3} replacement=${1}"),
            (Replace, "source=a regex=some-([^-]+)-([^,]+) target=${3} replacement=${1}"),
            (Replace, "source=a regex=some-([^-]+)(-[^,]+) target=${3} replacement=${1}"),
        ],
        Some("a=some-name-0"),
    ),
    (
        "__meta_sd_tags=path:/secret,job:some-job,label:foo=bar",
        &[
            (
                Replace,
                "source=__meta_sd_tags regex=(?:.+,|^)path:(/[^,]+).* target=__metrics_path__",
            ),
            (Replace, "source=__meta_sd_tags regex=(?:.+,|^)job:([^,]+).* target=job"),
            (
                Replace,
                "source=__meta_sd_tags regex=(?:.+,|^)label:([^=]+)=([^,]+).* target=${1} replacement=${2}",
            ),
        ],
        Some(
            "__meta_sd_tags=path:/secret,job:some-job,label:foo=bar __metrics_path__=/secret job=some-job foo=bar",
        ),
    ),
    (
        "__meta_port_name=foo __meta_annotation_port=9091",
        &[
            (LabelDrop, "regex=^__meta_port_name$"),
            (
                Replace,
                "source=__meta_annotation_port regex=(.+) target=__meta_port_name replacement=metrics",
            ),
            (Keep, "source=__meta_port_name regex=^metrics$"),
        ],
        Some("__meta_annotation_port=9091 __meta_port_name=metrics"),
    ),
    ("a=foo b1=bar b2=baz", &[(LabelKeep, "regex=(b.*)")], Some("b1=bar b2=baz")),
    ("a=foo b1=bar b2=baz", &[(LabelDrop, "regex=(b.*)")], Some("a=foo")),
    (
        "foo=bAr123Foo",
        &[(Uppercase, "source=foo target=foo_upper"), (Lowercase, "source=foo target=foo_lower")],
        Some("foo=bAr123Foo foo_lower=bar123foo foo_upper=BAR123FOO"),
    ),
    ("a=1 b=1 c=2", &[(KeepEqual, "source=a target=b")], Some("a=1 b=1 c=2")),
    ("a=1 b=1 c=2", &[(DropEqual, "source=a target=b")], None),
    ("a=1 b=1 c=2", &[(DropEqual, "source=a target=c")], Some("a=1 b=1 c=2")),
    ("a=1 b=1 c=2", &[(KeepEqual, "source=a target=c")], None),
    (
        "a=line1\\nline2 b=bar",
        &[(Replace, "source=a regex=line1.*line2 target=d replacement=match${1}")],
        Some("a=line1\\nline2 b=bar d=match"),
    ),
    (
        "utf-8.label=line1\\nline2",
        &[(Replace, "source=utf-8.label regex=line1.*line2 target=d replacement=match${1}")],
        Some("utf-8.label=line1\\nline2 d=match"),
    ),
    (
        "a=line1\\nline2",
        &[(Replace, "source=a regex=line1.*line2 target=utf-8.label replacement=match${1}")],
        Some("a=line1\\nline2 utf-8.label=match"),
    ),
    (
        "a=line1\\nline2",
        &[(Replace, "source=a regex=line1.*line2 target=utf-8.label${1} replacement=match${1}")],
        Some("a=line1\\nline2 utf-8.label=match"),
    ),
    (
        "a=line1\\nline2",
        &[
            (
                Replace,
                "source=a regex=(line1).*(?<second>line2) target=l1_${1} replacement=v_${second}",
            ),
            (
                Replace,
                "source=a regex=(line1).*(?<second>line2) target=l2_$1 replacement=v_$second",
            ),
        ],
        Some("a=line1\\nline2 l1_line1=v_line2 l2_line1=v_line2"),
    ),
    (
        "__name__=http_requests_total",
        &[(Replace, "source=__name__ regex=.*_total$ target=__type__ replacement=counter")],
        Some("__name__=http_requests_total __type__=counter"),
    ),
    (
        "__name__=disk_usage_bytes",
        &[(Replace, "source=__name__ regex=.*_bytes$ target=__unit__ replacement=bytes")],
        Some("__name__=disk_usage_bytes __unit__=bytes"),
    ),
];

/// What upstream's table leaves out.
const CORNERS: &[Case] = &[
    // A constant is set whatever the labels are, and an empty one removes its label.
    (
        "a=1",
        &[(Replace, "target=b replacement=x"), (Replace, "target=a replacement=")],
        Some("b=x"),
    ),
    // An absent label is an empty one.
    ("a=1", &[(Keep, "source=b regex=")], Some("a=1")),
    ("a=1", &[(Drop, "source=a regex=")], Some("a=1")),
    ("a=1", &[(KeepEqual, "source=b target=c")], Some("a=1")),
    ("a=1 c=3", &[(Replace, "source=a,b,c separator=- target=d")], Some("a=1 c=3 d=1--3")),
    ("b=x", &[(Lowercase, "source=a target=b")], Some("")),
    (
        "a=1",
        &[(HashMod, "source=a target=b modulus=18446744073709551615")],
        Some("a=1 b=994258241967195291"),
    ),
    // Names that a label cannot have are left out.
    ("a=b.c", &[(Replace, "source=a target=$1 replacement=x legacy=")], Some("a=b.c")),
    ("a=b_c", &[(Replace, "source=a target=$1 replacement=x legacy=")], Some("a=b_c b_c=x")),
    ("ab=1 a=2", &[(MapLabels, "regex=a(.*)")], Some("ab=1 a=2 b=1")),
    // Copies are of what was there before the rule; of two with one name, the last in order of names wins.
    ("a=1 b=2 c=3", &[(MapLabels, "regex=(a|b) replacement=c")], Some("a=1 b=2 c=2")),
    ("a1=1 a2=2", &[(MapLabels, "regex=a1|a2 replacement=a2")], Some("a1=1 a2=2")),
];

#[test]
fn rules_do_what_those_of_prometheus_do() {
    for (given, rules, expected) in UPSTREAM.iter().chain(CORNERS) {
        let rules: Vec<_> = rules.iter().map(rule).collect();
        let mut changed = labels(given);
        let is_kept = relabel(&rules, &mut changed);
        assert_eq!(is_kept.then_some(changed), expected.map(labels), "{given} by {rules:?}");
    }
}

#[test]
fn each_action_is_displayed_by_its_own_name() {
    for (name, action) in RelabelAction::NAMED {
        assert_eq!(
            (action.to_string(), format!("{action:?}").to_lowercase()),
            (name.to_owned(), name.to_owned())
        );
    }
}

#[test]
fn each_step_is_shown_also_behind_a_drop() {
    let rules = [
        (Replace, "target=b replacement=2"),
        (Drop, "source=b regex=2"),
        (Replace, "target=c replacement=3"),
    ];
    let steps = relabel_steps(&rules.each_ref().map(rule), labels("a=1"));
    let shown: Vec<_> = steps.into_iter().map(|step| (step.output, step.keep)).collect();
    assert_eq!(shown, [(labels("a=1 b=2"), true), (labels(""), false), (labels(""), false)]);
}

#[test]
fn rules_may_list_twenty_thousand_machines() {
    let name = |i: usize| format!("web-{i}.example.org:9100");
    let names: Vec<String> = (0..20_000).map(name).collect();
    let regex = format!("({})", names.join("|"));
    let settings = |action| RuleSettings {
        action,
        source_labels: vec!["a".to_owned()],
        regex: regex.clone(),
        target_label: "b".to_owned(),
        ..RuleSettings::default()
    };
    let rules = [Keep, Replace].map(|action| LabelRule::new(settings(action)).unwrap());
    // Not one of these would be quick with an automaton.
    for i in (0..40_000).step_by(4) {
        let mut labels = LabelMap::from([("a".to_owned(), name(i))]);
        assert_eq!(relabel(&rules, &mut labels), i < 20_000);
        assert_eq!(labels.get("b"), labels.get("a").filter(|_| i < 20_000));
    }
}

#[test]
fn an_expression_may_be_larger_than_that_of_a_query() {
    let parts: Vec<_> = (0..2_000).map(|i| format!("web-{i}[.]example[.]org(:[0-9]+)?")).collect();
    let regex = parts.join("|");
    assert!(Matcher::new("a", MatchOp::Regex, &regex).is_err());
    let settings = RuleSettings { action: LabelDrop, regex, ..RuleSettings::default() };
    let mut labels = labels("web-1999.example.org:80=a web-2000.example.org=b");
    assert!(relabel(&[LabelRule::new(settings).unwrap()], &mut labels));
    assert_eq!(labels.keys().collect::<Vec<_>>(), ["web-2000.example.org"]);
}

proptest! {
    /// `hashmod` followed by `keep` is how people divide targets among servers.
    #[test]
    fn each_target_belongs_to_one_shard(addresses in prop::collection::vec("[a-z]{1,8}:[0-9]{2}", 1..20), shards in 1..9u64) {
        for address in addresses {
            let is_kept = |shard: u64| {
                let hash = RuleSettings {
                    action: HashMod,
                    source_labels: vec!["__address__".to_owned()],
                    target_label: "__tmp".to_owned(),
                    modulus: shards,
                    ..RuleSettings::default()
                };
                let keep = RuleSettings {
                    action: Keep,
                    source_labels: vec!["__tmp".to_owned()],
                    regex: shard.to_string(),
                    ..RuleSettings::default()
                };
                let mut labels = LabelMap::from([("__address__".to_owned(), address.clone())]);
                relabel(&[hash, keep].map(|rule| LabelRule::new(rule).unwrap()), &mut labels)
            };
            prop_assert_eq!((0..shards).filter(|shard| is_kept(*shard)).count(), 1);
        }
    }
}

#[test]
fn rules_that_multiply_their_input_drop_the_labels_at_the_limit() {
    let own = |names: usize, replacement: &str| RuleSettings {
        source_labels: vec!["a".to_owned(); names],
        target_label: "a".to_owned(),
        replacement: replacement.to_owned(),
        ..RuleSettings::default()
    };
    let copy = |at| RuleSettings {
        action: RelabelAction::LabelMap,
        replacement: format!("${{1}}_{at}"),
        ..RuleSettings::default()
    };
    let is_kept = |rules: Vec<RuleSettings>, value_bytes: usize| {
        let rules: Vec<_> = rules.into_iter().map(|it| LabelRule::new(it).unwrap()).collect();
        let mut labels = LabelMap::from([("a".to_owned(), "x".repeat(value_bytes))]);
        let is_kept = relabel(&rules, &mut labels);
        assert!(bytes(&labels) <= GROWN_BYTES_MAX);
        is_kept
    };
    assert!(!is_kept(vec![own(1, &"$1".repeat(100)); 64], 1));
    assert!(!is_kept(vec![own(100, "$1"); 64], 1));
    assert!(!is_kept((0..64).map(copy).collect(), 10_000));
    assert!(is_kept(vec![own(1, "$1"), copy(0), own(2, "$1:$2")], 256 << 10));
}
