//! The keys that a read can find. It asks only the partitions that [may have](model::RegionMap::may_have) one of them.
//!
//! Partitions compare matchers with stored names as they are. Whatever rewrites a selector does so before it gets here.

use model::labels::METRIC_NAME;
use model::{KeyRange, Matcher, TenantId};
use promql::fragment::Fragment;

use super::node::{IndexQuery, IndexQueryKind};

/// A read of more metrics than this asks the whole range of its tenant.
const NAMES_MAX: usize = 256;

/// The keys of the series that satisfy any of `matcher_sets`. No set stands for all series. Never empty.
#[must_use]
pub fn selected_keys(tenant: &TenantId, matcher_sets: &[Vec<Matcher>]) -> Vec<KeyRange> {
    let mut keys = Vec::new();
    for matchers in matcher_sets {
        let of_name = matchers.iter().filter(|it| it.name() == METRIC_NAME && it.is_positive());
        let names = of_name.filter_map(Matcher::listed).min_by_key(|names| names.len());
        let Some(names) = names.filter(|names| keys.len() + names.len() <= NAMES_MAX) else {
            return vec![KeyRange::of_tenant(tenant)];
        };
        keys.extend(names.iter().map(|name| KeyRange::of_metric(tenant, name)));
    }
    if keys.is_empty() { vec![KeyRange::of_tenant(tenant)] } else { keys }
}

/// The keys of the series that `fragment` selects.
#[must_use]
pub fn fragment_keys(fragment: &Fragment) -> Vec<KeyRange> {
    selected_keys(&fragment.tenant, std::slice::from_ref(&fragment.selector.matchers))
}

/// The keys on which the answer to a question depends.
pub(super) fn question_keys(IndexQuery { subject, request }: &IndexQuery) -> Vec<KeyRange> {
    let tenant = &request.tenant;
    match subject {
        IndexQueryKind::Series
        | IndexQueryKind::LabelNames
        | IndexQueryKind::LabelValues(_)
        | IndexQueryKind::Exemplars => selected_keys(tenant, &request.matcher_sets),
        IndexQueryKind::Metadata(Some(family)) => vec![KeyRange::of_metric(tenant, family)],
        // Both kinds of cardinality count all series of the tenant.
        IndexQueryKind::Metadata(None)
        | IndexQueryKind::Cardinality(_)
        | IndexQueryKind::LabelCardinality(_) => vec![KeyRange::of_tenant(tenant)],
    }
}

#[cfg(test)]
mod tests {
    use model::MatchOp::{Equal, NotEqual, NotRegex, Regex};

    use super::*;

    #[test]
    fn only_a_bounded_list_of_allowed_names_narrows_the_keys() {
        let tenant = TenantId::anonymous();
        let name = |op, value: &str| Matcher::new(METRIC_NAME, op, value).unwrap();
        let many: Vec<String> = (0..=NAMES_MAX).map(|number| format!("m{number}")).collect();
        for (sets, names) in [
            (vec![vec![name(Equal, "a")]], vec!["a"]),
            (vec![vec![name(Regex, "a|b")]], vec!["a", "b"]),
            (vec![vec![name(Regex, "a|b"), name(Equal, "b")]], vec!["b"]),
            (vec![vec![name(Equal, "a")], vec![name(Equal, "b")]], vec!["a", "b"]),
            (vec![vec![name(Equal, "a")], vec![Matcher::equal("job", "a")]], vec![]),
            (vec![vec![name(NotEqual, "a"), name(NotRegex, "a|b")]], vec![]),
            (vec![vec![name(Regex, "a.*")]], vec![]),
            (vec![vec![name(Regex, &many.join("|"))]], vec![]),
            (vec![], vec![]),
        ] {
            let mut expected: Vec<_> =
                names.into_iter().map(|name| KeyRange::of_metric(&tenant, name)).collect();
            if expected.is_empty() {
                expected.push(KeyRange::of_tenant(&tenant));
            }
            assert_eq!(selected_keys(&tenant, &sets), expected, "{sets:?}");
        }
    }
}
