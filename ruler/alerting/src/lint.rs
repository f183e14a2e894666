//! What is allowed in rule files, and is most likely a mistake.

use std::collections::BTreeMap;
use std::fmt;

use crate::group::RuleGroup;

/// Rules with the same name and labels: they write to the same series.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DuplicateRules {
    /// The name and the labels of each, once.
    rules: Vec<(String, BTreeMap<String, String>)>,
}

impl DuplicateRules {
    /// Those among all groups of a file; `None` if all rules differ.
    #[must_use]
    pub fn find(groups: &[RuleGroup]) -> Option<Self> {
        let mut counts = BTreeMap::new();
        for rule in groups.iter().flat_map(|group| &group.rules) {
            *counts.entry((rule.name(), rule.labels())).or_insert(0_usize) += 1;
        }
        let owned = |(name, labels): (&str, BTreeMap<&str, &str>)| {
            let labels = labels.into_iter();
            (name.to_owned(), labels.map(|(name, value)| (name.into(), value.into())).collect())
        };
        let repeated = counts.into_iter().filter(|(_, count)| *count > 1);
        let rules: Vec<_> = repeated.map(|(rule, _)| owned(rule)).collect();
        (!rules.is_empty()).then_some(Self { rules })
    }
}

impl fmt::Display for DuplicateRules {
    /// As promtool prints them.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} duplicate rule(s) found.", self.rules.len())?;
        for (name, labels) in &self.rules {
            writeln!(f, "Metric: {name}\nLabel(s):")?;
            for (name, value) in labels {
                writeln!(f, "\t{name}: {value}")?;
            }
        }
        f.write_str("Might cause inconsistency while recording expressions")
    }
}

#[cfg(test)]
mod tests {
    use crate::rule_file::{RuleFile, RuleFileOptions};

    use super::*;

    fn duplicates(text: &str) -> Option<String> {
        let file = RuleFile::read("rules.yml", text, &RuleFileOptions::default()).unwrap();
        DuplicateRules::find(&file.groups).map(|duplicates| duplicates.to_string())
    }

    #[test]
    fn rules_with_one_name_and_the_same_labels_are_told_once() {
        let rules = |labels: [&str; 3]| {
            let [a, b, c] = labels;
            format!(
                "groups:\n- name: a\n  labels: {{job: x}}\n  rules:\n  - {{record: r, expr: up, labels: {{{a}}}}}\n\
                 - name: b\n  rules:\n  - {{record: r, expr: up * 2, labels: {{{b}}}}}\n  - {{record: r, expr: up, labels: {{{c}}}}}\n"
            )
        };
        assert_eq!(duplicates(&rules(["", "", "job: z"])), None, "the group's labels count");
        let expected = "1 duplicate rule(s) found.\nMetric: r\nLabel(s):\n\tjob: x\n\
            Might cause inconsistency while recording expressions";
        let found = duplicates(&rules(["", "job: x", "job: x"]));
        assert_eq!(found.as_deref(), Some(expected));
    }
}
