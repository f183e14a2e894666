//! How long samples are kept by which settings, and which settings are refused.

use config::SeriesSetting;
use model::MatchOp;
use model::time::parse_duration_ms;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const FLAG: Duration = Duration::from_hours(15 * 24);

/// `5m=60d 1h=1y` as it is read from a configuration file.
fn ages(text: &str) -> TierAges {
    let age = |text: &str| {
        let (name, age) = text.split_once('=').unwrap();
        let tier = Tier::ALL.into_iter().find(|tier| tier.name() == name).unwrap();
        (tier, parse_duration_ms(age).unwrap())
    };
    text.split_whitespace().map(age).collect()
}

/// An override as `tenant selector ages`, with `-` for what is not there.
fn read(tiers: &str, overrides: &[&str]) -> Result<Retention, RetentionError> {
    let one = |text: &&str| {
        let mut parts = text.splitn(3, ' ').map(str::to_owned);
        let mut next = || parts.next().filter(|part| part != "-");
        let (tenant, selector) = (next(), next());
        RetentionOverride { tenant, selector, ages_ms: ages(&next().unwrap_or_default()) }
    };
    let overrides = overrides.iter().map(one).collect();
    let settings = ArchiveRetention { tiers: ages(tiers), overrides, ..Default::default() };
    Retention::new(FLAG, &settings)
}

#[test]
fn what_is_not_set_is_kept_as_long_as_finer_tiers_at_least() {
    for (raw_days, expected) in [
        (1, "0 ── raw ── 1d ── 5m ── 60d ── 1h ── 1y ── 1d ── 3y  all series"),
        (15, "0 ── raw ── 15d ── 5m ── 60d ── 1h ── 1y ── 1d ── 3y  all series"),
        (90, "0 ── raw ── 90d ── 1h ── 1y ── 1d ── 3y  all series"),
        (5 * 365, "0 ── raw ── 5y  all series"),
    ] {
        let retention = Retention::of_raw(Duration::from_hours(raw_days * 24));
        assert_eq!(retention.to_string(), expected);
    }
}

#[test]
fn a_configuration_is_shown_as_a_timeline_for_each_override() {
    for (tiers, overrides, expected) in [
        ("5m=2y", &[][..], "0 ── raw ── 15d ── 5m ── 2y ── 1d ── 3y  all series"),
        ("", &["- - raw=1y"], "0 ── raw ── 1y ── 1d ── 3y  all other series"),
        (
            "5m=30d 1h=90d 1d=5y",
            &[
                r#"- {job="a"} raw=30d"#,
                "b - raw=3d 5m=3d 1h=3d 1d=3d",
                r#"c {job=~"a|b",env!="c"} 1h=6y"#,
            ],
            "\
0 ── raw ── 30d ── 1h ── 90d ── 1d ── 5y  {job=\"a\"}
0 ── raw ── 3d  tenant b
0 ── raw ── 15d ── 5m ── 30d ── 1h ── 6y  {job=~\"a|b\", env!=\"c\"} of tenant c
0 ── raw ── 15d ── 5m ── 30d ── 1h ── 90d ── 1d ── 5y  all other series",
        ),
    ] {
        assert_eq!(read(tiers, overrides).unwrap().to_string(), expected);
    }
}

#[test]
fn settings_by_which_samples_would_get_lost_are_refused() {
    let many: Vec<String> =
        (0..=SELECTORS_MAX).map(|i| format!("- {{a=\"{i}\"}} raw=1d")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    for (tiers, overrides, expected) in [
        ("5m=0s", &[][..], "storage.archive.retention: 5m is 0s, it must be between 1d and 100y"),
        ("1d=101y", &[], "retention: 1d is 101y, it must be"),
        (
            "5m=10d",
            &[],
            "retention: 5m is 10d, but raw is 15d, and a coarser tier must be kept at least as long as a finer one; \
             raise 5m, or lower raw (--storage.retention.time, unless it is set here)",
        ),
        ("1h=30d", &[], "1h is 30d, but 5m is 60d"),
        ("", &["- - raw=1d", "- {a=\"b\"} 1d=1d"], "overrides[1]: overrides[0] comes first"),
        ("", &["- {a=\"b\"} -", "c {d=\"e\",a=\"b\"} -"], "overrides[1]: overrides[0] comes first"),
        ("", &["- - 1d=30d"], "overrides[0]: 1d is 30d, but 1h is 1y"),
        ("", &["- {a=} -"], r#"overrides[0]: match is "{a=}": "#),
        ("", &["- {} -"], "at least one non-empty matcher"),
        ("", &["a/b - -"], "overrides[0]: tenant id \"a/b\""),
        (
            "",
            &[&format!("- {{a=\"{}\"}} -", "b".repeat(1_020))],
            "match has 1026 bytes, the limit is 1024",
        ),
        ("", &many, "overrides: 9 selectors apply to tenant anonymous, the limit is 8"),
    ] {
        let error = read(tiers, overrides).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}\n{expected}");
    }
    let different = ["a - -", "b {a=\"b\"} -", "- {a=\"b\"} -", "- - -"];
    read("", &different).expect("each has series that those before it lack");
}

#[test]
fn the_first_override_that_has_a_series_counts() {
    let overrides = [r#"a {job="x"} raw=2d"#, r#"- {job=~"x|y"} raw=3d"#, "a - raw=4d"];
    let retention = read("", &overrides).unwrap();
    let archived = Day(1_000);
    for (tenant, job, days) in
        [("a", "x", 2_i64), ("a", "y", 3), ("a", "z", 4), ("b", "x", 3), ("b", "z", 15)]
    {
        let tenant = TenantId::new(tenant).unwrap();
        let retention = retention.of_tenant(&tenant);
        let series = Labels::from_pairs([("job", job)]);
        let is_kept =
            |tier, age: i64| retention.kept(tier, Day(1_000 - age), archived).has(&series);
        let age = |tier| (0..).find(|age| !is_kept(tier, *age));
        assert_eq!(age(Tier::Raw), Some(days), "{job} of {tenant}");
        assert_eq!(age(Tier::OneHour), Some(365));
    }
}

#[test]
fn what_is_left_of_a_day_is_told_by_matchers() {
    let overrides =
        [r#"- {job="a",env="x"} raw=20d"#, r#"- {job=~"b.*"} raw=1d"#, r#"- {env=~"x|z"} raw=30d"#];
    let retention = read("", &overrides).unwrap();
    let retention = retention.of_tenant(&TenantId::anonymous());
    for (age, is_all, expected) in [
        (0, true, r#"{job="a",env="x"} or {job=~"b.*"} or {env=~"x|z"} or {}"#),
        (1, false, r#"{job="a",env="x"} or {env=~"x|z",job!~"b.*"} or {job!~"b.*"}"#),
        (15, false, r#"{job="a",env="x"} or {env=~"x|z",job!~"b.*"}"#),
        (20, false, r#"{env=~"x|z",job!="a",job!~"b.*"} or {env=~"x|z",env!="x",job!~"b.*"}"#),
        (30, false, ""),
    ] {
        let kept = retention.kept(Tier::Raw, Day(1_000 - age), Day(1_000));
        let set = |set: &Vec<Matcher>| {
            let set: Vec<String> = set.iter().map(ToString::to_string).collect();
            format!("{{{}}}", set.join(","))
        };
        let sets: Vec<String> = kept.sets().iter().map(set).collect();
        assert_eq!(sets.join(" or "), expected, "{age}");
        assert_eq!((kept.is_all(), kept.is_none()), (is_all, expected.is_empty()));
    }
}

proptest! {
    #[test]
    fn a_coarser_tier_is_never_kept_for_less_than_a_finer_one(
        flag_hours in 2_u64..50_000,
        tiers in prop::collection::btree_map(0_usize..4, 1_i64..2_000, 0..4),
    ) {
        let set = tiers.into_iter().map(|(at, days)| (Tier::ALL[at], days * DAY_MS));
        let set: TierAges = set.collect();
        let settings = ArchiveRetention { tiers: set.clone(), ..Default::default() };
        let flag = Duration::from_hours(flag_hours);
        if let Ok(Retention { ages, .. }) = Retention::new(flag, &settings) {
            prop_assert!(ages.is_sorted(), "{ages:?}");
            prop_assert!(set.iter().all(|(tier, age_ms)| ages[*tier as usize] == *age_ms));
        }
    }

    /// Queries rely on it: otherwise they would miss series that a coarser tier has.
    #[test]
    fn whatever_satisfies_a_set_is_kept(
        selectors in vec((vec((0..3, 0_usize..4, 0..3), 1..3), any::<bool>()), 0..5),
        rest in any::<bool>(),
        values in [0..3, 0..3, 0..3],
    ) {
        let ops = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
        let matcher = |(name, op, value): &(i32, usize, i32)| {
            Matcher::new(&name.to_string(), ops[*op], &value.to_string()).unwrap()
        };
        let selectors: Vec<(Vec<Matcher>, bool)> = selectors
            .iter()
            .map(|(matchers, is_kept)| (matchers.iter().map(matcher).collect(), *is_kept))
            .collect();
        let selectors = selectors.iter().map(|(matchers, is_kept)| (matchers.as_slice(), *is_kept));
        let kept = KeptSeries { selectors: selectors.chain([(&[][..], rest)]).collect() };
        let series = (0..).zip(values);
        let series = series.map(|(name, value): (i32, i32)| (name.to_string(), value.to_string()));
        let series = Labels::from_pairs(series);
        let matches = |it: &Matcher| it.matches(series.get(it.name()).unwrap_or_default());
        let is_in_set = kept.sets().iter().any(|set| set.iter().all(matches));
        prop_assert!(kept.has(&series) || !is_in_set, "{series} {kept:?}");
        let is_simple = kept.selectors.iter().all(|(matchers, _)| matchers.len() < 2);
        prop_assert!(!is_simple || kept.has(&series) == is_in_set, "{series} {kept:?}");
    }
}

#[test]
fn series_with_distributions_are_chosen_by_tenant_and_selector() {
    let series = |tenant: Option<&str>, selector: Option<&str>| SeriesSetting {
        tenant: tenant.map(str::to_owned),
        selector: selector.map(str::to_owned),
    };
    let read = |distributions| {
        Retention::new(FLAG, &ArchiveRetention { distributions, ..Default::default() })
    };
    let latencies = series(None, Some(r#"{__name__=~"latency.*"}"#));
    let retention = read(vec![latencies, series(Some("a"), None)]).unwrap();
    let shown = "all series\ndistributions of {__name__=~\"latency.*\"}, tenant a";
    assert!(retention.to_string().ends_with(shown), "{retention}");
    let sets = |tenant| retention.distributions.of_tenant(&TenantId::new(tenant).unwrap()).len();
    assert_eq!([sets("a"), sets("b")], [2, 1]);
    let mut many = vec![series(Some("a"), None); 8];
    many.push(series(None, None));
    for (settings, told) in [
        (vec![series(None, None), series(None, Some("{"))], "distributions[1]: match is \"{\""),
        (vec![series(Some("a/b"), None)], "distributions[0]: "),
        (many, "distributions: 9 selectors apply to tenant a, the limit is 8"),
    ] {
        let error = read(settings).unwrap_err().to_string();
        assert!(error.starts_with(&format!("storage.archive.{told}")), "{error}");
    }
}
