//! Reads the parameters of a delete strictly: an ignored `start` or `dry_run` would delete more than intended.

use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::header;
use chassis::blocking::regex_budget;
use chassis::form::{Form, bad_data, bad_parameter};
use model::deletes::{DELETE_BYTES_MAX, Delete, DeleteRefusal};
use model::labels::METRIC_NAME;
use model::{Failure, MatchOp, Matcher, TenantId, TimeRange, TimestampMs};
use promql::parse::parse_match_within;

use crate::http::query::time_or;
use crate::http::time::clamp_time;

const FORM_TYPES: [&str; 2] = ["application/x-www-form-urlencoded", "multipart/form-data"];

/// Reads a form that has only `known` parameters, each with a value.
pub(super) async fn read_form(request: Request, known: &[&str]) -> Result<Form, Failure> {
    if has_other_body(&request) {
        return Err(bad_data(format!("send the parameters in the URL, or as {}", FORM_TYPES[0])));
    }
    let form = Form::read(request).await?.whole()?;
    for name in form.names() {
        if !known.contains(&name) {
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(bad_data(format!(
                "unknown parameter {name:?}; this route accepts {known}"
            )));
        }
        if name != "match[]" && (form.all(name).count() > 1 || form.first(name).is_empty()) {
            return Err(bad_parameter(name, "expected exactly one value"));
        }
    }
    Ok(form)
}

fn has_other_body(request: &Request) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let media_type = content_type.and_then(|it| it.split(';').next()).unwrap_or_default().trim();
    let has_body = request.body().size_hint().lower() > 0
        || request.headers().get(header::CONTENT_LENGTH).is_some_and(|bytes| bytes != "0")
        || request.headers().contains_key(header::TRANSFER_ENCODING);
    has_body && !FORM_TYPES.iter().any(|known| media_type.eq_ignore_ascii_case(known))
}

pub(super) fn flag(form: &Form, name: &str) -> Result<bool, Failure> {
    match form.first(name).to_ascii_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" | "" => Ok(false),
        _ => Err(bad_parameter(name, "expected true or false")),
    }
}

/// The delete that `match[]`, `start` and `end` describe. It ends at `now_ms` at the latest.
pub(super) fn series_delete(
    form: &Form,
    tenant: &TenantId,
    now_ms: TimestampMs,
) -> Result<Delete, Failure> {
    if form.all("match[]").next().is_none() {
        return Err(bad_data("no match[] parameter provided"));
    }
    // Before any regular expression is compiled.
    let bytes: usize = form.all("match[]").map(str::len).sum();
    if bytes > DELETE_BYTES_MAX {
        return Err(DeleteRefusal::TooLarge(bytes).into());
    }
    let mut budget = regex_budget().for_storage();
    let selectors = form.all("match[]").map(|text| parse_match_within(text, &mut budget));
    let selectors: Result<Vec<_>, _> = selectors.collect();
    let selectors = selectors.map_err(|error| bad_parameter("match[]", error))?;
    if selectors.iter().any(|it| it.iter().all(matches_all)) {
        let why = "it matches all series; use `varve delete tenant` or /api/v1/admin/tsdb/delete_tenant, with start and end for a time range";
        return Err(bad_parameter("match[]", why));
    }
    in_range(form, tenant, selectors, now_ms)
}

/// Limits the delete of a whole tenant to `start` and `end`, if either is set. That is an ordinary delete of all series,
/// which keeps metadata and accepts new samples.
pub(super) fn tenant_delete(
    form: &Form,
    whole: Delete,
    now_ms: TimestampMs,
) -> Result<Delete, Failure> {
    if form.first("start").is_empty() && form.first("end").is_empty() {
        return Ok(whole);
    }
    let all = Matcher::new(METRIC_NAME, MatchOp::Regex, ".*").expect("it is a regular expression");
    in_range(form, &whole.tenant, vec![vec![all]], now_ms)
}

fn in_range(
    form: &Form,
    tenant: &TenantId,
    selectors: Vec<Vec<Matcher>>,
    now_ms: TimestampMs,
) -> Result<Delete, Failure> {
    let requested_range =
        TimeRange::new(bound(form, "start", i64::MIN)?, bound(form, "end", i64::MAX)?);
    if requested_range.is_empty() {
        return Err(bad_parameter("end", "end timestamp must not be before start time"));
    }
    if requested_range.start_ms > now_ms {
        return Err(bad_parameter(
            "start",
            "it is in the future; expected seconds since 1970, or RFC 3339",
        ));
    }
    let range = TimeRange { end_ms: requested_range.end_ms.min(now_ms), ..requested_range };
    let delete = Delete { requested_range, ..Delete::new(tenant.clone(), selectors, range) };
    delete.checked_bytes()?;
    Ok(delete)
}

/// Clients send Prometheus' first and last time for an open end.
fn bound(form: &Form, name: &'static str, open: TimestampMs) -> Result<TimestampMs, Failure> {
    time_or(form, name, open).map(|ms| if ms == clamp_time(open) { open } else { ms })
}

/// Whether `matcher` selects every series. This guards against mistakes, and is not exact.
fn matches_all(matcher: &Matcher) -> bool {
    let matches_any_value = match matcher.op() {
        MatchOp::Equal => false,
        MatchOp::NotEqual => matcher.value().is_empty(),
        MatchOp::Regex => probes().all(|value| matcher.matches(&value)),
        // Probes would miss the few values that it excludes.
        MatchOp::NotRegex => matcher.value().chars().all(|it| "^$()|".contains(it)),
    };
    matches_any_value && (matcher.name() == METRIC_NAME || matcher.matches_empty())
}

/// Each printable ASCII character and one other, as a short and as a long value.
fn probes() -> impl Iterator<Item = String> {
    (' '..='~').chain(['é']).flat_map(|it| [1, 2, 257].map(|count| it.to_string().repeat(count)))
}

#[cfg(test)]
mod tests {
    use promql::parse::parse_match;

    use super::*;

    #[test]
    fn a_selector_of_all_series_is_recognized_by_what_it_matches() {
        for (selector, expected) in [
            (r#"{__name__=~"(.+)"}"#, true),
            (r#"{__name__=~".{1,}"}"#, true),
            (r#"{__name__=~"^.+$"}"#, true),
            (r#"{__name__=~"up|.+",job=~"(.*)"}"#, true),
            (r#"{__name__!~"^$"}"#, true),
            (r#"{job=~".+"}"#, false),
            (r#"{__name__=~"[^z].*"}"#, false),
            (r#"{__name__=~".{1,20}"}"#, false),
            (r#"{__name__=~".+",__name__!~"node_.*"}"#, false),
            (r#"{__name__=~".+",job!="node"}"#, false),
        ] {
            assert_eq!(
                parse_match(selector).unwrap().iter().all(matches_all),
                expected,
                "{selector}"
            );
        }
    }
}
