//! The changes that objects cause in given records.

use alerting::kubernetes::EnforcedLabel;
use chassis::limits::LimitsWatch;

use super::*;

const NAMESPACE: &str = "kubernetes/shop/rules";
const DEFAULTS: GroupDefaults = GroupDefaults { interval_ms: 30_000, query_offset_ms: 0 };

/// With tenancy, two rules in a group, and two groups in a tenant.
fn config() -> Config {
    let limits = LimitsWatch::of_flags(|limits| {
        limits.ruler_max_rules_per_rule_group = 2;
        limits.ruler_max_rule_groups_per_tenant = 2;
    });
    Config { tenancy_enabled: true, limits: Some(limits), ..Config::default() }
}

/// An untrusted object whose groups have a rule for each expression.
fn rules(tenant: &str, groups: &[(&str, &[&str])]) -> RuleObject {
    let groups = groups.iter().map(|(name, expressions)| {
        let rules = expressions.iter().map(|it| format!("{{record: r, expr: '{it}'}}"));
        let rules = rules.collect::<Vec<_>>().join(", ");
        ((*name).to_owned(), format!("{{name: {name}, rules: [{rules}]}}"))
    });
    let tenant = TenantId::new(tenant).ok();
    RuleObject { tenant, groups: groups.collect(), ..RuleObject::default() }
}

fn wanted(rules: RuleObject) -> WantedObject {
    WantedObject::new(NAMESPACE, &Arc::new(rules), DEFAULTS, &config())
}

fn changes(stored: &StoredGroups, object: &WantedObject) -> Result<Vec<RecordChange>, Rejection> {
    stored.changes(NAMESPACE, Some(object), &config(), &RuleFileOptions::default())
}

/// The groups after only this object was stored, at revision 7.
fn stored(object: &WantedObject) -> StoredGroups {
    let records = changes(&StoredGroups::default(), object).unwrap().into_iter();
    let records = records.map(|(key, value, _)| Record {
        key: key.into(),
        value: value.unwrap(),
        revision: 7,
    });
    StoredGroups::new(&records.collect::<Vec<_>>())
}

fn shown(changes: &[RecordChange]) -> Vec<String> {
    let shown = changes.iter().map(|(key, value, revision)| {
        let id = RuleGroupId::from_unit(key).unwrap();
        let action = if value.is_some() { "put" } else { "delete" };
        format!("{action} {}/{} at {}", id.tenant, id.name, revision.unwrap())
    });
    shown.collect()
}

#[test]
fn only_changed_groups_are_written() {
    let first = wanted(rules("a", &[("kept", &["1"]), ("old", &["1"])]));
    let stored = stored(&first);
    assert_eq!(stored.version(NAMESPACE), first.version());
    let edited = wanted(rules("a", &[("kept", &["1"]), ("old", &["2"])]));
    assert_eq!(shown(&changes(&stored, &edited).unwrap()), ["put a/old at 7"]);
    let renamed = wanted(rules("a", &[("kept", &["1"]), ("new", &["1"])]));
    assert_eq!(
        shown(&changes(&stored, &renamed).unwrap()),
        ["put a/new at 0", "delete a/old at 7"]
    );
    let listed = |object: Option<WantedObject>| WantedObjects::from([(NAMESPACE.into(), object)]);
    assert!(stored.differences(&listed(Some(first))).is_empty());
    assert!(stored.differences(&listed(None)).is_empty());
    assert_eq!(stored.differences(&listed(Some(edited))), [NAMESPACE]);
    assert_eq!(stored.differences(&WantedObjects::new()), [NAMESPACE]);
}

#[test]
fn an_object_moves_with_its_tenant() {
    let stored = stored(&wanted(rules("a", &[("g", &["1"])])));
    let moved = rules("b", &[("g", &["1"])]);
    let found = changes(&stored, &wanted(moved.clone())).unwrap();
    assert_eq!(shown(&found), ["put b/g at 0", "delete a/g at 7"]);
    let single = WantedObject::new(NAMESPACE, &Arc::new(moved), DEFAULTS, &Config::default());
    assert_eq!(single.tenant, TenantId::anonymous());
}

#[test]
fn the_limits_of_a_tenant_apply_to_untrusted_objects() {
    let none = StoredGroups::default();
    let long = rules("a", &[("g", &["1", "2", "3"])]);
    let many = rules("a", &[("f", &["1"]), ("g", &["1"]), ("h", &["1"])]);
    let too_long = Rejection::TooManyRules { group: "g".to_owned(), rules: 3, rules_max: 2 };
    let too_many = || Rejection::TooManyGroups { groups: 3, groups_max: 2 };
    for (object, expected) in [(long, too_long), (many, too_many())] {
        assert_eq!(changes(&none, &wanted(object.clone())), Err(expected));
        assert!(changes(&none, &wanted(RuleObject { is_trusted: true, ..object })).is_ok());
    }
    let mut full = StoredGroups::default();
    let other = Arc::new(rules("a", &[("f", &["1"]), ("g", &["1"])]));
    full.count(&WantedObject::new("kubernetes/shop/other", &other, DEFAULTS, &config()));
    assert_eq!(changes(&full, &wanted(rules("a", &[("g", &["1"])]))), Err(too_many()));
    assert!(changes(&full, &wanted(rules("b", &[("g", &["1"])]))).is_ok());
}

#[test]
fn an_untrusted_namespace_cannot_fill_the_records() {
    let object = || rules("a", &[("g", &["1"])]);
    let beside = |namespace: &str, size: (usize, usize), object: RuleObject| {
        let mut stored = StoredGroups::default();
        stored.sizes.insert(namespace.to_owned(), size);
        changes(&stored, &wanted(object))
    };
    assert_eq!(stored(&wanted(object())).sizes[NAMESPACE], wanted(object()).size());
    assert!(beside("kubernetes/shop/b", (NAMESPACE_GROUPS_MAX - 1, 0), object()).is_ok());
    for size in [(NAMESPACE_GROUPS_MAX, 0), (1, NAMESPACE_BYTES_MAX)] {
        let found = beside("kubernetes/shop/b", size, object());
        assert!(matches!(found, Err(Rejection::NamespaceFull { .. })), "{found:?}");
        assert!(beside("kubernetes/shop2/b", size, object()).is_ok());
        let trusted = RuleObject { is_trusted: true, ..object() };
        assert!(beside("kubernetes/shop/b", size, trusted).is_ok());
    }
}

#[test]
fn only_less_access_revokes_stored_groups() {
    let plain = || rules("a", &[("g", &["1"])]);
    let trusted = || RuleObject { is_trusted: true, ..plain() };
    let label = EnforcedLabel { name: "ns".to_owned(), value: "shop".to_owned() };
    let enforced = || RuleObject { enforced_label: Some(label.clone()), ..plain() };
    for (before, now, expected) in [
        (trusted(), plain(), true),
        (plain(), enforced(), true),
        (plain(), rules("b", &[]), true),
        (enforced(), enforced(), false),
        (enforced(), trusted(), false),
    ] {
        assert_eq!(stored(&wanted(before)).is_revoked(&wanted(now.clone())), expected, "{now:?}");
    }
}

#[test]
fn a_group_that_cannot_be_stored_or_evaluated_is_rejected() {
    let rejection = |name: &str, expression: &str| {
        let object = wanted(rules("a", &[(name, &[expression])]));
        changes(&StoredGroups::default(), &object).unwrap_err().to_string()
    };
    assert!(rejection(&"g".repeat(1_000), "1").contains("too long"));
    assert!(rejection("g", "limitk(1, up)").contains("could not parse expression"));
    let noise = (0..10_000_u32).map(|it| format!("{:016x}", xxh3_64(&it.to_le_bytes())));
    let large = format!("up{{id=\"{}\"}}", noise.collect::<Vec<_>>().concat());
    assert!(rejection("g", &large).contains("split it"));
}
