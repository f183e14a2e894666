//! Rewrites the queries of the shipped dashboards to select a few series, so that years of samples are cheap to generate.
//!
//! Functions, operators, ranges and `$__rate_interval` stay as they are. The series are:
//!
//! - the counters `requests_total{instance="a"}` and `requests_total{instance="b"}`,
//! - the classic histogram `duration_bucket`, which has a bucket with `le="0.5"`,
//! - the gauge `free_bytes{instance="a"}`.

/// `query` with each selector and each `by` clause replaced.
#[must_use]
pub fn mapped(query: &str) -> String {
    if !query.contains('{') {
        return "free_bytes".to_owned();
    }
    let (mut rest, mut mapped) = (query, String::new());
    while let Some((before, after)) = rest.split_once('{')
        && let Some((matchers, after)) = after.split_once('}')
    {
        let call = before.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        let is_counter = call.ends_with("rate(") || call.ends_with("increase(");
        mapped += call;
        mapped += match (before.ends_with("_bucket"), is_counter) {
            (true, _) if matchers.contains(",le=") => "duration_bucket{le='0.5'}",
            (true, _) => "duration_bucket",
            (false, true) if matchers.ends_with("'$instance'") => "requests_total",
            (false, true) => "requests_total{instance='a'}",
            (false, false) => "free_bytes",
        };
        rest = after;
    }
    regrouped(&(mapped + rest))
}

/// `query` grouped by `le` where it was, and otherwise by `instance`.
fn regrouped(query: &str) -> String {
    let (mut rest, mut regrouped) = (query, String::new());
    while let Some((before, after)) = rest.split_once(" by (")
        && let Some((names, after)) = after.split_once(')')
    {
        let name = if names.rsplit(", ").next() == Some("le") { "le" } else { "instance" };
        regrouped.extend([before, " by (", name, ")"]);
        rest = after;
    }
    regrouped + rest
}

#[cfg(test)]
mod tests {
    use super::mapped;

    #[test]
    fn only_selectors_and_groups_change() {
        for (query, expected) in [
            ("service:budget_burn:rate5m", "free_bytes"),
            (
                "sum by (pod) (rate(cpu{instance=~'$instance'}[5m])) / sum by (pod) (limit{a='1'})",
                "sum by (instance) (rate(requests_total[5m])) / sum by (instance) (free_bytes)",
            ),
            (
                "histogram_quantile(0.5, sum by (model, le) (rate(a_bucket{b='1'}[1m])))",
                "histogram_quantile(0.5, sum by (le) (rate(duration_bucket[1m])))",
            ),
        ] {
            assert_eq!(mapped(query), expected);
        }
    }
}
