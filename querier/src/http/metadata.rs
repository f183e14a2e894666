//! `/api/v1/metadata`: type, help and unit of metric families. There may be many, so
//! the request waits for admission and has the limits of a query.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use cluster::client::FamilyMetadata;
use model::labels::METRIC_NAME;
use model::{Failure, TimeRange};
use promql::op::OperatorRuntime;

use super::consistency::{ConsistencyHeader, ReadSettings};
use super::form::Form;
use super::limit::read_integer;
use super::list_reads::ListReads;
use super::{QueryApi, bad_data, respond};
use crate::encode::text::put_string;
use crate::encode::{put_array, put_comma};
use crate::federation::global::lists::{record_bytes, text_bytes};
use crate::federation::tenants::SeriesQuery;
use crate::query::waiting::form_bytes;

/// What the name of a series can have after that of its family.
const SUFFIXES: [&str; 7] = ["", "_total", "_count", "_bucket", "_sum", "_gcount", "_info"];

pub(super) async fn metadata(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(list(&api, request).await)
}

async fn list(api: &QueryApi, request: Request) -> Result<Body, Failure> {
    let tenants = &api.tenants(&request)?;
    let consistency = ConsistencyHeader::of_list(request.headers());
    let form = Form::read(request).await?;
    let families_max = count(&form, "limit")?;
    let per_family_max = count(&form, "limit_per_metric")?;
    let family = Some(form.first("metric")).filter(|metric| !metric.is_empty());
    let settings = ReadSettings::new(api, consistency, &form)?;
    let held_bytes = form_bytes(&form, &[]);
    let answer = api.engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        let reads = ListReads::new(api, &settings, &limiter);
        let mut records = reads.index(tenants).metadata(family).await?;
        limiter.reserve(records.iter().map(record_bytes).sum())?;
        if settings.filter.restricts() {
            // Metadata has no labels, so a family is shown if any of its series is.
            let matcher_sets = settings.filter.narrow(&[]);
            let allowed = SeriesQuery { matcher_sets, range: TimeRange::ALL, limit: 0 };
            api.engine.enter_archive_from(allowed.range.start_ms, &limiter).await?;
            let names = reads.index(tenants).label_values(METRIC_NAME, &allowed).await?;
            limiter.reserve(names.iter().map(String::as_str).map(text_bytes).sum())?;
            records.retain(|record| has_series(&record.family, &names));
        }
        let families = by_family(&records, per_family_max);
        let mut body = vec![];
        reads.put_body(&mut body, &[], |out| put_families(out, &families, families_max));
        Ok(Body::from(limiter.charge_answer(body)?))
    });
    answer.await
}

/// Whether any of the sorted metric `names` belongs to `family`.
fn has_series(family: &str, names: &[String]) -> bool {
    SUFFIXES.iter().any(|suffix| names.binary_search(&format!("{family}{suffix}")).is_ok())
}

/// The records of each family, each once, and at most so many.
fn by_family(records: &[FamilyMetadata], max: usize) -> BTreeMap<&str, Vec<&FamilyMetadata>> {
    let mut families = BTreeMap::<&str, Vec<&FamilyMetadata>>::new();
    for record in records {
        let family = families.entry(&record.family).or_default();
        if family.len() < max && !family.contains(&record) {
            family.push(record);
        }
    }
    families
}

fn put_families(out: &mut Vec<u8>, families: &BTreeMap<&str, Vec<&FamilyMetadata>>, max: usize) {
    out.push(b'{');
    for (i, (family, records)) in families.iter().take(max).enumerate() {
        put_comma(out, i);
        put_string(out, family);
        out.push(b':');
        put_records(out, records);
    }
    out.push(b'}');
}

fn put_records(out: &mut Vec<u8>, records: &[&FamilyMetadata]) {
    put_array(out, records, |out, record| {
        let fields = [
            (r#"{"type":"#, record.kind),
            (r#","unit":"#, &record.unit),
            (r#","help":"#, &record.help),
        ];
        for (name, value) in fields {
            out.extend_from_slice(name.as_bytes());
            put_string(out, value);
        }
        out.push(b'}');
    });
}

/// The most entries wanted. Prometheus takes anything below 1 as no limit for entries of a family,
/// and anything below 0 for families.
fn count(form: &Form, name: &str) -> Result<usize, Failure> {
    let text = form.first(name);
    if text.is_empty() {
        return Ok(usize::MAX);
    }
    let number = read_integer(text).map_err(|_| bad_data(format!("{name} must be a number")))?;
    let is_unlimited = number < 0 || (number == 0 && name == "limit_per_metric");
    Ok(if is_unlimited { usize::MAX } else { usize::try_from(number).unwrap_or(usize::MAX) })
}
