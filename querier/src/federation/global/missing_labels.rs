//! Finds matchers on replica labels that a `query_api` source does not return.
//!
//! The query API of Prometheus does not know the server's external labels. Its response to such a matcher looks like any
//! other empty response, so replica labels are recognized by their names.

use model::Matcher;
use sources::{Source, SourceType};

use super::{Member, SourceView};

/// The names that Prometheus' operator, Thanos and Mimir use or recommend.
const CONVENTIONAL: [&str; 5] =
    ["replica", "prometheus_replica", "__replica__", "rule_replica", "receive_replica"];

impl SourceView {
    /// The replica labels by which `matchers` select series of `member`, if it is a `query_api` source.
    pub(super) fn selected_replica_labels<'a>(
        &self,
        member: &Member,
        matchers: &'a [Matcher],
    ) -> Vec<&'a str> {
        let Some(source) = member.source.as_ref().filter(|it| it.kind == SourceType::QueryApi)
        else {
            return vec![];
        };
        let local = self.set.as_ref().map_or(&[][..], |set| &set.replica_labels);
        let is_replica_label = |name: &str| {
            let mut configured =
                source.replica_labels.iter().chain(&member.replica_labels).chain(local);
            CONVENTIONAL.contains(&name) || configured.any(|it| it == name)
        };
        matchers
            .iter()
            .filter(|it| is_replica_label(it.name()) && needs_stored_label(source, it))
            .map(Matcher::name)
            .collect()
    }
}

/// Whether `matcher` comes from the request, and works only if the server's series have its label.
fn needs_stored_label(source: &Source, matcher: &Matcher) -> bool {
    let is_neutral = matches!(matcher.value(), "" | ".*") && matcher.matches_empty();
    let is_discovered = source
        .endpoints()
        .is_ok_and(|all| all.iter().any(|it| it.labels.get(matcher.name()).is_some()));
    !(is_neutral || is_discovered || source.matchers.contains(matcher))
}
