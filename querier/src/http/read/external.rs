//! Adds external labels for readers, as if every series were stored with them, unless it has others.
//!
//! ```text
//!  external cluster="eu-1"     stored                 read as                matches cluster="eu-1"
//!                              {a="1"}                {a="1",cluster="eu-1"}  yes
//!                              {a="1",cluster="eu-1"} the same                yes
//!                              {a="1",cluster="us-1"} the same                no
//! ```
//!
//! Senders usually have the same external labels as this node, so both kinds of series are stored. Matchers on such a
//! label are rewritten for the store, where it may be absent.

use std::borrow::Cow;
use std::sync::Arc;

use model::matcher::{MatcherError, RegexBudget, quote_meta};
use model::{Labels, LabelsBuilder, MatchOp, Matcher};

use crate::series_filter::SeriesFilter;

/// External labels, and the matchers of one read.
#[derive(Debug, Clone)]
pub(in crate::http) struct ExternalLabels {
    labels: Labels,
    /// Matchers that cannot be rewritten for the store. They are applied to the labels that the reader sees.
    left: Vec<Matcher>,
    /// Applies to the stored labels, as in a query.
    filter: Option<Arc<SeriesFilter>>,
}

impl ExternalLabels {
    pub(in crate::http) const fn new(labels: Labels) -> Self {
        Self { labels, left: Vec::new(), filter: None }
    }

    /// Shows only the series that `filter` allows.
    pub(super) fn restrict(&mut self, filter: &Arc<SeriesFilter>) {
        self.filter = Some(Arc::clone(filter));
    }

    /// The matchers that select in the store the series that satisfy `matcher` for the reader.
    ///
    /// # Errors
    /// When a regular expression is too large with what is added to it.
    pub(in crate::http) fn stored(
        &mut self,
        matcher: Matcher,
        budget: &mut RegexBudget,
    ) -> Result<Vec<Matcher>, MatcherError> {
        let name = matcher.name();
        let Some(value) = self.labels.get(name) else { return Ok(vec![matcher]) };
        Ok(match (matcher.matches(value), matcher.matches_empty()) {
            (true, false) => match matcher.op() {
                MatchOp::Equal => vec![or_empty(name, &quote_meta(matcher.value()), budget)?],
                MatchOp::Regex => vec![or_empty(name, matcher.value(), budget)?],
                // `!=""`: to a reader the label is never absent.
                MatchOp::NotEqual => vec![],
                MatchOp::NotRegex => {
                    self.left.push(matcher);
                    vec![]
                }
            },
            (false, true) => vec![Matcher::new(name, MatchOp::NotEqual, "")?, matcher],
            (true, true) | (false, false) => vec![matcher],
        })
    }

    /// The labels that a reader sees; `None` for a series that it has not asked for.
    pub(in crate::http) fn show<'a>(&self, stored: &'a Labels) -> Option<Cow<'a, Labels>> {
        if self.filter.as_ref().is_some_and(|filter| !filter.allows(stored)) {
            return None;
        }
        let mut shown = Cow::Borrowed(stored);
        // Usually the sender has set all of them already.
        if self.labels.iter().any(|(name, _)| stored.get(name).is_none()) {
            let mut all = LabelsBuilder::from_labels(&self.labels);
            for (name, value) in stored {
                all.set(name, value);
            }
            shown = Cow::Owned(all.build());
        }
        let is_wanted = |left: &Matcher| left.matches(shown.get(left.name()).unwrap_or_default());
        self.left.iter().all(is_wanted).then_some(shown)
    }
}

/// A matcher for the values of `expression`, and for series without the label.
fn or_empty(
    name: &str,
    expression: &str,
    budget: &mut RegexBudget,
) -> Result<Matcher, MatcherError> {
    budget.matcher(name, MatchOp::Regex, &format!("|{expression}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};
    use proptest::sample::select;

    use super::*;

    const VALUES: [&str; 6] = ["", "eu-1", "eu.1", "eu", "us-1", "a|b"];
    const EXPRESSIONS: [&str; 9] =
        ["", "eu-1", "eu.1", "eu.*", ".*", ".+", "|us-1", "(us.*)?", "(?i)EU-1|us-1"];
    const OPS: [MatchOp; 4] =
        [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];

    fn of_cluster(value: &str) -> Labels {
        Labels::from_pairs([("__name__", "up"), ("cluster", value)])
    }

    proptest! {
        #[test]
        fn a_matcher_finds_what_a_reader_sees_to_satisfy_it(
            external in select(&VALUES[..]),
            stored in select(&VALUES[..]),
            op in select(&OPS[..]),
            value in select(&VALUES[..]),
            expression in select(&EXPRESSIONS[..]),
        ) {
            let is_plain = matches!(op, MatchOp::Equal | MatchOp::NotEqual);
            let asked = if is_plain { value } else { expression };
            let asked = Matcher::new("cluster", op, asked).unwrap();
            let seen = if stored.is_empty() { external } else { stored };
            let labels = of_cluster(stored);
            let mut external = ExternalLabels::new(Labels::from_pairs([("cluster", external)]));
            let is_found = external
                .stored(asked.clone(), &mut RegexBudget::default())
                .unwrap()
                .iter()
                .all(|matcher| matcher.matches(labels.get(matcher.name()).unwrap_or_default()));
            let shown = external.show(&labels).filter(|_| is_found);
            let expected = asked.matches(seen).then(|| of_cluster(seen));
            prop_assert_eq!(shown.as_deref(), expected.as_ref(), "{:?}", asked);
        }
    }
}
