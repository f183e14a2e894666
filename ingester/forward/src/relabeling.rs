//! The labels that a remote storage gets for a series.

use std::sync::Arc;

use model::Labels;
use model::labels::LabelsBuilder;
use model::relabel::{LabelMap, LabelRule, relabel};

/// How the labels of a series change on their way.
#[derive(Debug, Clone)]
pub(crate) struct SeriesRules {
    /// Added where a series has none of that name.
    external_labels: Labels,
    /// Applied after that.
    rules: Arc<[LabelRule]>,
}

impl SeriesRules {
    pub(crate) fn new(external_labels: Labels, rules: Arc<[LabelRule]>) -> Self {
        Self { external_labels, rules }
    }

    /// What a series is sent as; `None` if a rule drops it, or leaves no label.
    pub(crate) fn apply(&self, labels: &Labels) -> Option<Labels> {
        if self.external_labels.is_empty() && self.rules.is_empty() {
            return Some(labels.clone());
        }
        if self.rules.is_empty() {
            let mut all = LabelsBuilder::from_labels(&self.external_labels);
            labels.iter().for_each(|(name, value)| _ = all.set(name, value));
            return Some(all.build());
        }
        let external = self.external_labels.iter();
        let mut map: LabelMap = external
            .chain(labels)
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let is_kept = relabel(&self.rules, &mut map);
        let labels = Labels::from_pairs(map.iter().filter(|_| is_kept));
        (!labels.is_empty()).then_some(labels)
    }
}

#[cfg(test)]
mod tests {
    use model::relabel::{RelabelAction, RuleSettings};

    use super::*;

    fn rule(action: RelabelAction, source: &str, regex: &str, target: &str) -> LabelRule {
        let settings = RuleSettings {
            action,
            source_labels: vec![source.to_owned()],
            regex: regex.to_owned(),
            target_label: target.to_owned(),
            ..RuleSettings::default()
        };
        LabelRule::new(settings).unwrap()
    }

    #[test]
    fn external_labels_come_first_and_give_way_to_those_of_the_series() {
        let external = Labels::from_pairs([("cluster", "eu"), ("job", "other")]);
        let series = Labels::from_pairs([("__name__", "up"), ("job", "a")]);
        let copy = rule(RelabelAction::Replace, "cluster", "(.*)", "region");
        let drop = rule(RelabelAction::Drop, "job", "a", "");
        for (rules, expected) in [
            (vec![], Some(r#"{__name__="up", cluster="eu", job="a"}"#)),
            (vec![copy], Some(r#"{__name__="up", cluster="eu", job="a", region="eu"}"#)),
            (vec![drop], None),
        ] {
            let rules = SeriesRules::new(external.clone(), rules.into());
            let sent = rules.apply(&series).map(|labels| labels.to_string());
            assert_eq!(sent.as_deref(), expected);
        }
        let unchanged = SeriesRules::new(Labels::empty(), Arc::new([]));
        assert_eq!(unchanged.apply(&series), Some(series));
    }
}
