//! Reads from a server by remote read: as the source of an import, and from Varve itself.

pub(crate) mod thinned;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::raw::DaySamples;
use chassis::status::WARNING;
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use model::labels::METRIC_NAME;
use model::matcher::satisfies_any;
use model::{Day, Labels, MatchOp, Matcher, Tier, TimeRange};
use remote_read::{
    REQUEST_HEADERS, ReadResponseDecoder, ReadResponseError, RemoteSeries, request_body,
};

use crate::api::{ApiClient, ApiError, ApiRequest, Retries, RetryLimit, reports_limit};
use crate::fetch::{HINT, TIMEOUT};
use crate::source::{
    ImportSource, InputError, SeriesSink, SourceFilter, SourceListing, SourceUnit,
};

/// Varve's route for series as they are stored: without the node's external labels, and without estimated samples.
pub const VARVE_READ_PATH: &str = "/api/v1/read?external_labels=false&resolution_mode=strict";

/// The same with the estimated samples that keep the extremes and the increase of rollups.
pub(crate) const EXPORT_PATH: &str = "/api/v1/read?external_labels=false";

const USUAL_PATH: &str = "/api/v1/read";

/// Of one series, or of a response that is not streamed.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// A shorter range that exceeds a limit is not split again.
const SPLIT_MIN_MS: i64 = 60_000;

const DAYS_MAX: i64 = 36_600;

/// A response may take any time, as long as it is never silent for [`TIMEOUT`].
const RESPONSE_TIMEOUT: Duration = Duration::from_hours(24 * 365);

/// A server with a remote read endpoint. Each day is a unit.
#[derive(Debug)]
pub struct RemoteReadSource {
    server: ApiClient,
    path: &'static str,
    range: TimeRange,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    /// The response has broken off, which the client cannot retry because its series have been passed on.
    #[error("{0}")]
    Interrupted(String),
    /// A shorter time range may succeed.
    #[error("{0}")]
    TooLarge(String),
    #[error(transparent)]
    Permanent(#[from] InputError),
}

/// Receives series.
pub(crate) type EachSeries<'a> = dyn FnMut(RemoteSeries) -> Result<(), InputError> + 'a;

impl RemoteReadSource {
    /// The samples of `range` at `path` of a server. The range must not end in the future.
    #[must_use]
    pub const fn new(server: ApiClient, path: &'static str, range: TimeRange) -> Self {
        Self { server, path, range }
    }
}

impl ImportSource for RemoteReadSource {
    fn list(&self) -> Result<SourceListing, InputError> {
        let (first, last) = (Day::of(self.range.start_ms), Day::of(self.range.end_ms));
        if last.0 - first.0 > DAYS_MAX {
            return Err(InputError::Failed(
                "the time range is longer than 100 years; set --start and --end".into(),
            ));
        }
        let (url, tenant) =
            (self.server.shown(self.path), self.server.headers.get("x-scope-orgid"));
        // Finds a wrong URL before the plan is shown.
        let (probe, end_ms) = ([Matcher::equal(METRIC_NAME, "up")], self.range.end_ms);
        match read_once(
            &self.server,
            self.path,
            &probe,
            TimeRange::new(end_ms, end_ms),
            &mut |_| Ok(()),
        ) {
            Ok(()) | Err(FetchError::TooLarge(_)) => {}
            Err(error) if !url.contains(USUAL_PATH) => {
                let text = format!("{error}; a remote read URL usually ends in {USUAL_PATH}");
                return Err(InputError::Failed(text));
            }
            Err(error) => return Err(InputError::Failed(error.to_string())),
        }
        let units = (first.0..=last.0).map(Day).map(|day| {
            let range = self.range.intersection(day.range());
            SourceUnit {
                id: format!("{url} {tenant:?} {} {}", range.start_ms, range.end_ms),
                name: format!("remote read of {day}"),
                range: Some(range),
                tier: Tier::Raw,
                labels: Labels::empty(),
            }
        });
        let summary = format!("remote read from {}", self.server.shown_without_query(self.path));
        Ok(SourceListing { summary, units: units.collect(), ..SourceListing::default() })
    }

    fn read(
        &self,
        unit: &SourceUnit,
        filter: &SourceFilter,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError> {
        let range = unit.range.unwrap_or(self.range).intersection(filter.range);
        let mut each = |series| pass(series, sink);
        for selector in or_all(&filter.selectors) {
            in_parts(range, |part| read_part(&self.server, self.path, &selector, part, &mut each))?;
        }
        Ok(())
    }

    fn thinned_days(
        &self,
        days: &[Day],
        selectors: &[Vec<Matcher>],
    ) -> Result<BTreeSet<Day>, InputError> {
        let url = self.server.url.as_ref().rsplit_once(USUAL_PATH);
        let Some(url) = url.and_then(|(base, _)| base.parse().ok()) else {
            return Ok(BTreeSet::new());
        };
        let mut varve = self.server.clone();
        varve.url = url;
        thinned::thinned_days(&varve, days, selectors)
    }
}

fn pass(series: RemoteSeries, sink: &mut dyn SeriesSink) -> Result<(), InputError> {
    let RemoteSeries { labels, samples, .. } = series;
    if !sink.series(&labels)? {
        return Ok(());
    }
    if !samples.values.is_empty() {
        sink.floats(DaySamples {
            timestamps_ms: &samples.timestamps_ms,
            values: &samples.values,
            starts_ms: &samples.starts_ms,
        })?;
    }
    if !samples.histograms.is_empty() {
        let values: Vec<_> = samples.histograms.into_iter().map(Arc::new).collect();
        sink.histograms(DaySamples {
            timestamps_ms: &samples.histogram_timestamps_ms,
            values: &values,
            starts_ms: &[],
        })?;
    }
    Ok(())
}

/// Reads the series of Varve that match any selector. Each sample is passed once, also after a retry. A series comes in several
/// parts, in order of time, if the range exceeds a limit.
pub(crate) fn read_varve(
    varve: &ApiClient,
    selectors: &[Vec<Matcher>],
    range: TimeRange,
    each: &mut EachSeries<'_>,
) -> Result<(), InputError> {
    read_varve_at(varve, VARVE_READ_PATH, selectors, range, each)
}

/// As [`read_varve`], from another route.
pub(crate) fn read_varve_at(
    varve: &ApiClient,
    path: &str,
    selectors: &[Vec<Matcher>],
    range: TimeRange,
    each: &mut EachSeries<'_>,
) -> Result<(), InputError> {
    let selectors = or_all(selectors);
    for (index, selector) in selectors.iter().enumerate() {
        // Varve sorts series. For the end of each requested range, this has the last series that was passed.
        let mut passed: Vec<(i64, Labels)> = Vec::new();
        in_parts(range, |part| {
            passed.retain(|(end_ms, _)| *end_ms >= part.start_ms);
            let mut once = |mut series: RemoteSeries| {
                for (end_ms, _) in passed.iter().filter(|(_, last)| series.labels <= *last) {
                    series.samples.retain(|t| t > *end_ms);
                }
                if series.samples.is_empty() || satisfies_any(&series.labels, &selectors[..index]) {
                    return Ok(());
                }
                passed.retain(|(end_ms, _)| *end_ms != part.end_ms);
                passed.push((part.end_ms, series.labels.clone()));
                each(series)
            };
            read_part(varve, path, selector, part, &mut once)
        })?;
    }
    Ok(())
}

/// Reads `range` from its start, in parts that are halved until they fit the limits.
fn in_parts(
    mut range: TimeRange,
    mut read: impl FnMut(TimeRange) -> Result<(), FetchError>,
) -> Result<(), InputError> {
    let mut length_ms = range.end_ms.saturating_sub(range.start_ms);
    while !range.is_empty() {
        let end_ms = range.start_ms.saturating_add(length_ms).min(range.end_ms);
        match read(TimeRange::new(range.start_ms, end_ms)) {
            Ok(()) if end_ms == range.end_ms => break,
            Ok(()) => range.start_ms = end_ms + 1,
            Err(FetchError::TooLarge(_)) if length_ms > SPLIT_MIN_MS => length_ms /= 2,
            Err(FetchError::TooLarge(text)) => {
                return Err(InputError::Failed(format!(
                    "{text}; raise the limit, or select fewer series with --match"
                )));
            }
            Err(FetchError::Interrupted(text)) => return Err(InputError::Failed(text)),
            Err(FetchError::Permanent(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Reads `range` again from its start if its response breaks off.
fn read_part(
    server: &ApiClient,
    path: &str,
    selector: &[Matcher],
    range: TimeRange,
    each: &mut EachSeries<'_>,
) -> Result<(), FetchError> {
    let mut retries = Retries::new(RetryLimit::TRANSFER);
    loop {
        let result = read_once(server, path, selector, range, each);
        let Err(FetchError::Interrupted(text)) = &result else { return result };
        let error = ApiError::Connection(text.clone());
        if !server.runtime.block_on(server.wait_to_retry(&mut retries, &error)) {
            return result;
        }
    }
}

fn read_once(
    server: &ApiClient,
    path: &str,
    selector: &[Matcher],
    range: TimeRange,
    each: &mut EachSeries<'_>,
) -> Result<(), FetchError> {
    let mut request = ApiRequest {
        body: request_body(&[selector.to_vec()], range).into(),
        is_idempotent: true,
        timeout: RESPONSE_TIMEOUT,
        retry: RetryLimit::TRANSFER,
        hint: HINT,
        ..ApiRequest::new(Method::POST, path)
    };
    for (name, value) in REQUEST_HEADERS {
        request = request.with_header(name, value);
    }
    let url = server.shown_without_query(path);
    let interrupted =
        |why: String| FetchError::Interrupted(format!("failed to read from {url}: {why}; {HINT}"));
    let opened = unless_silent(server, server.open(&request)).map_err(interrupted)?;
    let mut response = opened.map_err(|error| match &error {
        ApiError::Rejected(it) if it.exceeds_limit() => FetchError::TooLarge(error.to_string()),
        _ => FetchError::Permanent(error.into()),
    })?;
    let warnings = response.headers.get_all(WARNING).iter().filter_map(|it| it.to_str().ok());
    let warnings: Vec<&str> = warnings.collect();
    if !warnings.is_empty() {
        server.notify_once(format!("warning from {url}: {}", warnings.join("; ")));
    }
    let place = format!("{url}, {}", Day::of(range.end_ms));
    let failed = |error: ReadResponseError| {
        let text = format!("{place}: {error}");
        match error {
            ReadResponseError::TooLarge(_) => FetchError::TooLarge(text),
            ReadResponseError::Server(why) if reports_limit(StatusCode::OK, &why) => {
                FetchError::TooLarge(text)
            }
            ReadResponseError::Server(_) | ReadResponseError::Frame(_) => {
                FetchError::Interrupted(text)
            }
            ReadResponseError::Invalid(_) => InputError::Damaged(text).into(),
            // The first request of an import adds the hint about the path.
            ReadResponseError::ContentType(found) => {
                let text = format!("{url} is not a remote read endpoint: it returned {found:?}");
                InputError::Failed(text).into()
            }
        }
    };
    let content_type = response.headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let mut decoder =
        ReadResponseDecoder::new(content_type.unwrap_or_default(), range, RESPONSE_BYTES_MAX)
            .map_err(failed)?;
    while !decoder.is_finished() {
        let chunk = unless_silent(server, response.chunk()).map_err(interrupted)?;
        match chunk.map_err(|error| interrupted(error.to_string()))? {
            Some(bytes) => decoder.push(&bytes),
            None => decoder.finish(),
        }
        while let Some(series) = decoder.next_series().map_err(failed)? {
            each(series)?;
        }
    }
    Ok(())
}

fn unless_silent<T>(server: &ApiClient, step: impl Future<Output = T>) -> Result<T, String> {
    let result = server.runtime.block_on(async { tokio::time::timeout(TIMEOUT, step).await });
    result.map_err(|_| format!("no data for {TIMEOUT:?}"))
}

fn or_all(selectors: &[Vec<Matcher>]) -> Vec<Vec<Matcher>> {
    if !selectors.is_empty() {
        return selectors.to_vec();
    }
    vec![vec![Matcher::new(METRIC_NAME, MatchOp::Regex, ".+").expect("the expression is valid")]]
}

#[cfg(test)]
mod tests;
