//! Recognizes most dropped targets without copying their labels.
//!
//! A job usually selects its targets with `keep` and `drop` rules on `__meta_` labels. If no earlier rule can change those
//! labels, such a rule has the same result on the discovered labels as in its place.

use discovery::TargetGroup;
use model::relabel::{LabelMap, LabelRule, RelabelAction};

use super::target_labels::META;

/// The `keep` and `drop` rules of a job that read only unchanged labels of service discovery.
#[derive(Debug)]
pub(super) struct Selection(Vec<LabelRule>);

impl Selection {
    pub(super) fn new(rules: &[LabelRule]) -> Self {
        let mut selecting = Vec::new();
        for rule in rules {
            let settings = rule.settings();
            let target = &settings.target_label;
            match settings.action {
                RelabelAction::Keep | RelabelAction::Drop => {
                    let is_meta = settings.source_labels.iter().all(|name| name.starts_with(META));
                    selecting.extend(is_meta.then(|| rule.clone()));
                }
                RelabelAction::LabelMap | RelabelAction::LabelDrop | RelabelAction::LabelKeep => {
                    break;
                }
                _ if target.starts_with(META) || target.contains('$') => break,
                _ => {}
            }
        }
        Self(selecting)
    }

    /// Whether relabeling certainly drops a target.
    pub(super) fn drops(&self, group: &TargetGroup, target: &LabelMap) -> bool {
        self.0.iter().any(|rule| {
            rule.drops(|name| {
                target.get(name).or_else(|| group.labels.get(name)).map_or("", String::as_str)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use model::relabel::{RuleSettings, relabel};
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn text(texts: &'static [&'static str]) -> impl Strategy<Value = String> {
        select(texts).prop_map(str::to_owned)
    }

    fn labels() -> impl Strategy<Value = LabelMap> {
        btree_map(text(&["__meta_a", "__meta_b", "c"]), text(&["", "x", "__meta_a"]), 0..3)
    }

    fn rule() -> impl Strategy<Value = LabelRule> {
        let action = select(RelabelAction::NAMED.map(|(_, action)| action).to_vec());
        let sources = vec(text(&["__meta_a", "__meta_b", "c"]), 0..3);
        let (regex, target) = (text(&["(.*)", "x", "", "x;.*"]), text(&["__meta_a", "c", "$1"]));
        (action, sources, regex, target, text(&["x", "__meta_b"])).prop_map(
            |(action, source_labels, regex, target_label, replacement)| {
                let default = RuleSettings::default();
                let settings = RuleSettings {
                    action,
                    source_labels,
                    regex,
                    target_label,
                    replacement,
                    ..default
                };
                LabelRule::new(settings).unwrap()
            },
        )
    }

    proptest! {
        #[test]
        fn only_what_relabeling_drops_is_dropped(
            rules in vec(rule(), 0..5),
            labels in labels(),
            target in labels(),
        ) {
            let group = TargetGroup { labels: labels.clone(), ..TargetGroup::default() };
            let mut merged = labels;
            merged.extend(target.clone());
            merged.retain(|_, value| !value.is_empty());
            let is_dropped = Selection::new(&rules).drops(&group, &target);
            prop_assert!(!is_dropped || !relabel(&rules, &mut merged));
        }
    }

    #[test]
    fn the_selector_of_a_monitor_is_recognized_after_its_first_rule() {
        let rule = |action, source: &str, regex: &str, target: &str| {
            let (source_labels, regex) = (vec![source.to_owned()], regex.to_owned());
            let (target_label, default) = (target.to_owned(), RuleSettings::default());
            LabelRule::new(RuleSettings { action, source_labels, regex, target_label, ..default })
        };
        let selection = Selection::new(&[
            rule(RelabelAction::Replace, "job", "(.*)", "__tmp_prometheus_job_name").unwrap(),
            rule(RelabelAction::Keep, "__meta_app", "shop", "").unwrap(),
        ]);
        let drops = |app: &str| {
            let target = LabelMap::from([("__meta_app".to_owned(), app.to_owned())]);
            selection.drops(&TargetGroup::default(), &target)
        };
        assert_eq!((drops("shop"), drops("other")), (false, true));
    }
}
