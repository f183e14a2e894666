//! Reads from a server by remote read: as the source of an import, and from Varve itself.

mod thinned;

use std::collections::BTreeSet;
use std::sync::Arc;

use archive::raw::DaySamples;
use http::{HeaderValue, Method};
use model::labels::METRIC_NAME;
use model::{Day, Labels, MatchOp, Matcher, Tier, TimeRange};
use remote_read::{
    REQUEST_HEADERS, ReadResponseDecoder, ReadResponseError, RemoteSeries, request_body,
};

use crate::endpoint::HttpEndpoint;
use crate::fetch::{FetchError, Fetched, with_retries};
use crate::source::{
    ImportSource, InputError, SeriesSink, SourceFilter, SourceListing, SourceUnit,
};

/// Varve's route for series with their stored labels, without the node's external labels.
pub const VARVE_READ_PATH: &str = "/api/v1/read?external_labels=false";

const USUAL_PATH: &str = "/api/v1/read";

/// Of one series, or of a response that is not streamed.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// A shorter range that exceeds a limit is not split again.
const SPLIT_MIN_MS: i64 = 60_000;

const DAYS_MAX: i64 = 36_600;

/// A server with a remote read endpoint. Each day is a unit.
#[derive(Debug)]
pub struct RemoteReadSource {
    endpoint: HttpEndpoint,
    path: &'static str,
    range: TimeRange,
}

/// Receives series.
pub(crate) type EachSeries<'a> = dyn FnMut(RemoteSeries) -> Result<(), InputError> + 'a;

impl RemoteReadSource {
    /// The samples of `range` at `path` of a server. The range must not end in the future.
    #[must_use]
    pub const fn new(endpoint: HttpEndpoint, path: &'static str, range: TimeRange) -> Self {
        Self { endpoint, path, range }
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
            (self.endpoint.shown(self.path), self.endpoint.headers.get("x-scope-orgid"));
        let without_query = url.split('?').next().unwrap_or_default();
        // One attempt, so that a wrong URL fails at once.
        let (probe, end_ms) = ([Matcher::equal(METRIC_NAME, "up")], self.range.end_ms);
        match read_once(
            &self.endpoint,
            self.path,
            &probe,
            TimeRange::new(end_ms, end_ms),
            &mut |_| Ok(()),
        ) {
            Ok(()) | Err(FetchError::TooLarge(_)) => {}
            // An error has the URL, and may have this hint already.
            Err(error) if !error.to_string().contains(USUAL_PATH) => {
                let text = format!("{error}; a remote read URL usually ends in {USUAL_PATH}");
                return Err(InputError::Failed(text));
            }
            Err(error) => return Err(error.into()),
        }
        let units = (first.0..=last.0).map(Day).map(|day| {
            let range =
                intersection(self.range, TimeRange::new(day.previous().end_ms() + 1, day.end_ms()));
            SourceUnit {
                id: format!("{url} {tenant:?} {} {}", range.start_ms, range.end_ms),
                name: format!("remote read of {day}"),
                range: Some(range),
                tier: Tier::Raw,
                labels: Labels::empty(),
            }
        });
        let summary = format!("remote read from {without_query}");
        Ok(SourceListing { summary, units: units.collect(), ..SourceListing::default() })
    }

    fn read(
        &self,
        unit: &SourceUnit,
        filter: &SourceFilter,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError> {
        let range = intersection(unit.range.unwrap_or(self.range), filter.range);
        let mut each = |series| pass(series, sink);
        for selector in or_all(&filter.selectors) {
            in_parts(range, |part| {
                with_retries(&self.endpoint, || {
                    read_once(&self.endpoint, self.path, &selector, part, &mut each)
                })
            })?;
        }
        Ok(())
    }

    fn thinned_days(
        &self,
        days: &[Day],
        selectors: &[Vec<Matcher>],
    ) -> Result<BTreeSet<Day>, InputError> {
        thinned::thinned_days(&self.endpoint, days, selectors)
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
    varve: &HttpEndpoint,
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
                let matches =
                    |it: &Matcher| it.matches(series.labels.get(it.name()).unwrap_or_default());
                if series.samples.is_empty()
                    || selectors[..index].iter().any(|it| it.iter().all(matches))
                {
                    return Ok(());
                }
                passed.retain(|(end_ms, _)| *end_ms != part.end_ms);
                passed.push((part.end_ms, series.labels.clone()));
                each(series)
            };
            with_retries(varve, || read_once(varve, VARVE_READ_PATH, selector, part, &mut once))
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
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn read_once(
    endpoint: &HttpEndpoint,
    path: &str,
    selector: &[Matcher],
    range: TimeRange,
    each: &mut EachSeries<'_>,
) -> Result<(), FetchError> {
    let mut request =
        endpoint.request(Method::POST, path, request_body(&[selector.to_vec()], range).into());
    for (name, value) in REQUEST_HEADERS {
        request.headers.insert(name, HeaderValue::from_static(value));
    }
    let mut fetched = Fetched::send(endpoint, path, request)?;
    let place = format!("{}, {}", fetched.url, Day::of(range.end_ms));
    let failed = |error: ReadResponseError| {
        let text = format!("{place}: {error}");
        match error {
            ReadResponseError::TooLarge(_) => FetchError::TooLarge(text),
            ReadResponseError::Server(why) if why.contains("exceed") => FetchError::TooLarge(text),
            ReadResponseError::Server(_) | ReadResponseError::Frame(_) => {
                FetchError::Temporary(text)
            }
            ReadResponseError::Invalid(_) => InputError::Damaged(text).into(),
            ReadResponseError::ContentType(_) => InputError::Failed(text).into(),
        }
    };
    let mut decoder = ReadResponseDecoder::new(fetched.content_type(), range, RESPONSE_BYTES_MAX)
        .map_err(failed)?;
    while !decoder.is_finished() {
        match fetched.chunk()? {
            Some(bytes) => decoder.push(&bytes),
            None => decoder.finish(),
        }
        while let Some(series) = decoder.next_series().map_err(failed)? {
            each(series)?;
        }
    }
    Ok(())
}

fn or_all(selectors: &[Vec<Matcher>]) -> Vec<Vec<Matcher>> {
    if !selectors.is_empty() {
        return selectors.to_vec();
    }
    vec![vec![Matcher::new(METRIC_NAME, MatchOp::Regex, ".+").expect("the expression is valid")]]
}

pub(crate) fn intersection(a: TimeRange, b: TimeRange) -> TimeRange {
    TimeRange::new(a.start_ms.max(b.start_ms), a.end_ms.min(b.end_ms))
}

#[cfg(test)]
mod tests;
