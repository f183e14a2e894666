//! A login's matchers for reads that do not add `query.labels`, such as federation and the tables of SQL.
//!
//! The matchers refer to series as queries show them. Applied unchanged to stored series, `{region!="eu"}` would allow all
//! series of the cluster whose `query.labels` have that region.

use model::labels::METRIC_NAME;
use model::{Labels, Matcher};
use sources::Sources;

use super::QueryEngine;
use crate::federation::external_labels::ExternalLabels;

impl QueryEngine {
    /// The matchers that select, among the stored series of this cluster, those that `login` allows in a query.
    pub(crate) fn stored_login_matchers(&self, login: &[Matcher]) -> Vec<Matcher> {
        if login.is_empty() {
            return vec![];
        }
        let set = self.sources.get().and_then(Sources::current);
        stored(set.map(|set| set.labels.clone()).unwrap_or_default(), login)
    }
}

fn stored(added: Labels, login: &[Matcher]) -> Vec<Matcher> {
    ExternalLabels::new(added).matchers(login).unwrap_or_else(|| {
        // No matchers would select everything, so an excluded cluster gets a contradiction.
        let unnamed = Matcher::equal(METRIC_NAME, "");
        vec![unnamed.negated(), unnamed]
    })
}

#[cfg(test)]
mod tests {
    use model::matcher::satisfies;
    use promql::parse::parse_selector;

    use super::*;

    #[test]
    fn a_matcher_on_an_added_label_sees_its_configured_value() {
        let series = Labels::from_pairs([("__name__", "up"), ("team", "a")]);
        for (login, is_allowed) in [
            (r#"{region="eu"}"#, true),
            (r#"{region="eu", team="a"}"#, true),
            (r#"{region="eu", team="b"}"#, false),
            (r#"{region!="eu", team="a"}"#, false),
            (r#"{region="us"}"#, false),
        ] {
            let added = Labels::from_pairs([("region", "eu")]);
            let matchers = stored(added, &parse_selector(login).unwrap());
            assert_eq!(satisfies(&series, &matchers), is_allowed, "{login}");
        }
    }
}
