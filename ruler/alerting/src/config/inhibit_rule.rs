//! `inhibit_rules`: which alerts keep others quiet.

use config::inline::Check;
use model::Matcher;
use serde::{Deserialize, Serialize};

use super::matchers::{self, MatcherLines, RegexMatchers, ValueMatchers};

/// While an alert fires that meets the conditions of the source, nobody is notified of those that meet the target's and have
/// the same values of some labels.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct InhibitRule {
    /// For people.
    pub name: Option<String>,
    /// Old, as `match` of routes.
    pub source_match: Option<ValueMatchers>,
    /// Old, as `match_re` of routes.
    pub source_match_re: Option<RegexMatchers>,
    /// Conditions for the alert that keeps others quiet.
    pub source_matchers: Option<MatcherLines>,
    /// Old, as `match` of routes.
    pub target_match: Option<ValueMatchers>,
    /// Old, as `match_re` of routes.
    pub target_match_re: Option<RegexMatchers>,
    /// Conditions for the alerts that are kept quiet.
    pub target_matchers: Option<MatcherLines>,
    /// Labels that must have the same value on both sides.
    pub equal: Option<Vec<String>>,
}

impl InhibitRule {
    /// The conditions of the source, however they are written.
    #[must_use]
    pub fn source(&self) -> Vec<Matcher> {
        let (values, regexes) = (self.source_match.as_ref(), self.source_match_re.as_ref());
        matchers::all(values, regexes, self.source_matchers.as_ref())
    }

    /// The conditions of the target, however they are written.
    #[must_use]
    pub fn target(&self) -> Vec<Matcher> {
        let (values, regexes) = (self.target_match.as_ref(), self.target_match_re.as_ref());
        matchers::all(values, regexes, self.target_matchers.as_ref())
    }

    /// What to write instead of matchers that may be misunderstood.
    pub(super) fn advice(&self) -> impl Iterator<Item = String> {
        let sides = self.source_matchers.iter().chain(&self.target_matchers);
        sides.flat_map(MatcherLines::advice)
    }
}

impl Check for InhibitRule {
    fn check(&self, (): &()) -> Result<(), String> {
        match self.equal.iter().flatten().any(String::is_empty) {
            true => Err(r#"invalid label name "" in equal list"#.to_owned()),
            false => Ok(()),
        }
    }
}
