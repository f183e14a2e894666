//! The client of Prometheus' query API, which Thanos Query, Mimir and VictoriaMetrics also serve.
//!
//! An instant query for `selector[range]` returns raw samples. Servers differ in whether the range includes its start, and
//! in how they round times. So the request is widened to whole seconds, and the result is clipped here. What Thanos
//! has only downsampled takes further queries ([`downsampled`]).

mod downsampled;
mod histograms;
pub(crate) mod inventory;
mod json;
mod lists;
pub(crate) mod selector;
mod splitter;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::client::node::IndexQuery;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE};
use http::{HeaderValue, Method};
use model::sample::stale_nan;
use model::{Matcher, TimeRange};
use promql::account::Account;
use url::form_urlencoded::Serializer;

use self::histograms::HistogramLayouts;
use self::json::{Envelope, MatrixSeries};
use self::selector::{NameSyntax, has_quoted_names};
use self::splitter::{ListPosition, Splitter};
use crate::endpoint::UrlParts;
use crate::response::Response;
use crate::{
    Endpoint, FetchedList, FetchedSeries, FetchedSeriesBuilder, SampleProtocol, SampleRequest,
    SourceError,
};

/// Servers hold times and durations as 64-bit nanoseconds, which last for 292 years.
const SECONDS_MAX: i64 = 9_000_000_000;

/// Makes Thanos and VictoriaMetrics fail instead of omitting data, and Thanos skip downsampled blocks. Others ignore these.
const COMPLETE_AND_RAW: [(&str, &str); 3] = [
    ("partial_response", "false"),
    ("deny_partial_response", "1"),
    ("max_source_resolution", "0s"),
];

/// Recent versions of Thanos Query have one of these fields in every result.
const THANOS_FIELDS: [&str; 2] = ["analysis", "explanation"];

/// All versions send this header, unless CORS is disabled. Prometheus' list has no `Accept-Encoding`.
const THANOS_HEADER: (&str, &str) = (
    "access-control-allow-headers",
    "Accept, Accept-Encoding, Authorization, Content-Type, Origin",
);

/// A header that VictoriaMetrics sets. It stores no NaN except staleness markers, which it returns.
const VICTORIA_METRICS_HEADER: &str = "x-server-hostname";

type Parameters = Vec<(&'static str, String)>;

/// The query API client of one endpoint.
#[derive(Debug, Default)]
pub(crate) struct QueryApiClient;

/// The query API of an endpoint, for one query.
#[derive(Clone, Copy)]
pub(crate) struct Api<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) account: &'a Account,
    /// Replaces the endpoint's URL.
    pub(crate) base_url: Option<&'a str>,
}

/// What a response shows about its server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    Thanos,
    /// It may ignore `lookback_delta`, which would multiply the counts of its windows.
    OldThanos,
    Other,
}

/// Collects the series of one or more responses.
struct MatrixReader {
    builder: FetchedSeriesBuilder,
    layouts: HistogramLayouts,
    response_bytes: u64,
}

#[async_trait]
impl SampleProtocol for QueryApiClient {
    async fn samples(
        &self,
        endpoint: &Endpoint,
        request: SampleRequest<'_>,
    ) -> Result<FetchedSeries, SourceError> {
        let api = Api { endpoint, account: request.account, base_url: None };
        let (start, end) = seconds(request.range);
        let window = (end - start + 1).clamp(1, SECONDS_MAX);
        let parameters = |selectors: Vec<String>| {
            vec![("query", format!("{}[{window}s]", selectors.concat())), ("time", end.to_string())]
        };
        let sets = [request.matchers.to_vec()];
        let Some(response) = api.select(Method::POST, "query", &sets, parameters).await? else {
            return Ok(FetchedSeries::default());
        };
        if let Some(range) = corrected_range(&response, request.range) {
            drop(response);
            return endpoint.fetch_samples(SampleRequest { range, ..request }).await;
        }
        let mut reader = MatrixReader::new(request);
        let server = reader.read(api, response).await?;
        if server != Server::Other && request.reads_samples {
            let history = downsampled::fetch(api, server, request, &mut reader.builder);
            let bytes = Box::pin(history).await?;
            reader.response_bytes += bytes;
        }
        reader.finish()
    }

    async fn list(
        &self,
        endpoint: &Endpoint,
        query: &IndexQuery,
        account: &Account,
    ) -> Result<FetchedList, SourceError> {
        Api { endpoint, account, base_url: None }.list(query).await
    }
}

impl MatrixReader {
    fn new(request: SampleRequest<'_>) -> Self {
        let layouts = HistogramLayouts::new(request.account);
        Self { builder: FetchedSeriesBuilder::new(request), layouts, response_bytes: 0 }
    }

    async fn read(
        &mut self,
        api: Api<'_>,
        mut response: Response<'_>,
    ) -> Result<Server, SourceError> {
        let Self { builder, layouts, response_bytes } = self;
        let has_markers = response.header(VICTORIA_METRICS_HEADER).is_some();
        let push = |element: &[u8]| {
            let MatrixSeries { metric, values, histograms } = json::parse(element)?;
            if !builder.begin(metric.0.clone())? {
                return Ok(());
            }
            let marked =
                |value: f64| if has_markers && value.is_nan() { stale_nan() } else { value };
            let (times, values): (Vec<_>, Vec<_>) =
                values.into_iter().flatten().map(|(t, value)| (t.0, marked(value.0))).unzip();
            builder.push_samples(&times, &values, &[])?;
            layouts.push(metric.0, histograms.unwrap_or_default(), builder)
        };
        let envelope = api.read_result(&mut response, push).await?;
        if envelope.data["resultType"] != "matrix" {
            return Err(SourceError::invalid("the result is not a matrix"));
        }
        let server = if THANOS_FIELDS.iter().any(|field| envelope.data.get(field).is_some()) {
            Server::Thanos
        } else if response.header(THANOS_HEADER.0) == Some(THANOS_HEADER.1) {
            Server::OldThanos
        } else {
            Server::Other
        };
        envelope.downsampling().for_each(|info| builder.warn(info));
        envelope.warnings().iter().for_each(|warning| builder.warn(warning));
        *response_bytes += response.bytes;
        Ok(server)
    }

    fn finish(mut self) -> Result<FetchedSeries, SourceError> {
        self.layouts.finish(&mut self.builder)?;
        let mut fetched = self.builder.finish()?;
        fetched.response_bytes = self.response_bytes;
        Ok(fetched)
    }
}

impl<'a> Api<'a> {
    /// Sends a request to `route`, which is relative to `/api/v1/`.
    pub(crate) async fn send(
        self,
        method: Method,
        route: &str,
        parameters: &[(&'static str, String)],
    ) -> Result<Response<'a>, SourceError> {
        let is_unset = |(name, _): &(&str, &str)| parameters.iter().all(|(set, _)| set != name);
        let form = Serializer::new(String::new())
            .extend_pairs(parameters)
            .extend_pairs(COMPLETE_AND_RAW.into_iter().filter(is_unset))
            .finish();
        let (path, body) = if method == Method::GET {
            (format!("/api/v1/{route}?{form}"), Bytes::new())
        } else {
            (format!("/api/v1/{route}"), form.into())
        };
        let mut request = self.endpoint.request(method, &path, body);
        if let Some(base_url) = self.base_url {
            request.url = UrlParts::of(base_url).join(&path);
        }
        let headers = [
            (CONTENT_TYPE, "application/x-www-form-urlencoded"),
            (ACCEPT, "application/json"),
            (ACCEPT_ENCODING, "gzip"),
        ];
        request
            .headers
            .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
        Response::send(self.endpoint, request).await
    }

    /// Sends selectors for `sets` in a syntax that the server accepts. `None` if it cannot have such series.
    async fn select(
        self,
        method: Method,
        route: &str,
        sets: &[Vec<Matcher>],
        parameters: impl Fn(Vec<String>) -> Parameters + Send + Sync,
    ) -> Result<Option<Response<'a>>, SourceError> {
        let error = match self
            .send(method.clone(), route, &parameters(NameSyntax::Quoted.selectors(sets)))
            .await
        {
            Ok(response) => return Ok(Some(response)),
            Err(error) => error,
        };
        let Some(syntax) = NameSyntax::after(&error).filter(|_| has_quoted_names(sets)) else {
            return Err(error);
        };
        let selectors = syntax.selectors(sets);
        if selectors.is_empty() {
            return Ok(None);
        }
        self.send(method, route, &parameters(selectors)).await.map(Some)
    }

    /// Passes each series of a query result to `push`, and returns the rest of a successful response.
    async fn read_result(
        self,
        response: &mut Response<'_>,
        mut push: impl FnMut(&[u8]) -> Result<(), SourceError> + Send,
    ) -> Result<Envelope, SourceError> {
        let mut splitter = self.splitter(response, ListPosition::RESULT)?;
        while let Some(piece) = response.chunk().await? {
            self.account.check()?;
            splitter.push(&piece, &mut push)?;
        }
        json::parse::<Envelope>(&splitter.finish()?)?.checked()
    }

    fn splitter(
        self,
        response: &Response<'_>,
        position: ListPosition,
    ) -> Result<Splitter, SourceError> {
        if response.content_type().starts_with("text/html") {
            return Err(SourceError::invalid(
                "it has content type text/html instead of JSON; check the URL and the authentication",
            ));
        }
        Ok(Splitter::new(position, self.account))
    }
}

/// The range to request instead, if the server is VictoriaMetrics. It returns nothing for a range that starts before 1970,
/// and only recent series for one without a start.
fn corrected_range(response: &Response<'_>, range: TimeRange) -> Option<TimeRange> {
    const START_MS_MIN: i64 = 1000;
    (range.start_ms < START_MS_MIN && response.header(VICTORIA_METRICS_HEADER).is_some())
        .then_some(TimeRange::new(START_MS_MIN, range.end_ms))
}

/// The whole seconds around `range`.
fn seconds(range: TimeRange) -> (i64, i64) {
    let floor = |ms: i64| ms.div_euclid(1000).clamp(-SECONDS_MAX, SECONDS_MAX);
    (floor(range.start_ms), floor(range.end_ms.saturating_add(999)))
}

#[cfg(test)]
mod tests;
