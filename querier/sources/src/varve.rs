//! The client for another Varve cluster, which runs fragments itself ([`cluster::pushdown`]).
//!
//! All URLs of a source lead to the same cluster, so a failed request is repeated at the next one. Nothing is returned until
//! the whole response is validated.

use std::time::Duration;

use bytes::Bytes;
use chassis::status::ERROR_ID;
use cluster::client::node::{IndexAnswer, IndexQuery};
pub use cluster::pushdown::{FragmentResult, ServeOptions, Served, ServedBy};
use cluster::pushdown::{
    MEDIA_TYPE, PushdownDecoder, PushdownError, encode_fragment_request, encode_index_request,
};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};
use model::failure::FailureCause;
use model::{Failure, FailureKind, Labels};
use promql::account::Account;
use promql::fragment::Fragment;

use crate::response::Response;
use crate::{Endpoint, SeriesScope, Source, SourceError};

/// Has the caller's cluster id in every request to a source. Varve answers such a request without its own sources, so
/// clusters that name each other do not loop.
pub const CALLER_HEADER: &str = "x-varve-source-of";

/// Errors of PromQL that a fragment can raise. The query would also fail in one cluster, so the source is not at fault. Its
/// limits are not listed: a user needs to know which source has them, and can do without that source.
const EVALUATION_ERRORS: [FailureCause; 3] =
    [FailureCause::Parameter, FailureCause::SameLabelset, FailureCause::SmoothingFactor];

/// Reads a source of type `varve`.
#[derive(Debug, Clone, Copy)]
pub struct VarveClient<'a> {
    /// Its settings determine the tenant and the login.
    pub source: &'a Source,
    /// How long the caller waits for a response.
    pub time_left: Duration,
}

impl VarveClient<'_> {
    /// Runs `fragment` in the source, and charges its account for the result.
    ///
    /// # Errors
    /// When no URL returns a valid response in time, the evaluation fails, or the query exceeds a limit.
    pub async fn run(
        self,
        fragment: &Fragment,
        options: &ServeOptions,
    ) -> Result<Served<FragmentResult>, SourceError> {
        let body = &encode_fragment_request(fragment, options);
        let served = self.source.call_any(self.time_left, |endpoint| async move {
            let mut decoder = PushdownDecoder::for_fragment(fragment)?;
            post(endpoint, "/api/v1/fragment", body, &mut decoder).await?;
            Ok(decoder.into_result()?)
        });
        served.await
    }

    /// Reads a list. `account` is charged only while it arrives.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub async fn list(
        self,
        query: &IndexQuery,
        options: &ServeOptions,
        account: &Account,
    ) -> Result<Served<IndexAnswer>, SourceError> {
        let body = &encode_index_request(query, options);
        let served = self.source.call_any(self.time_left, |endpoint| async move {
            let mut decoder = PushdownDecoder::for_list(account);
            post(endpoint, "/api/v1/index", body, &mut decoder).await?;
            Ok(decoder.into_list()?)
        });
        served.await
    }
}

/// Checks that no two sources have returned the same stored series. Their `labels` are no proof: these are added here.
///
/// # Errors
/// When two are the same tenant of the same cluster, and their `match` selectors overlap.
pub fn check_distinct<'a>(
    answers: impl IntoIterator<Item = (&'a Source, &'a ServedBy)>,
) -> Result<(), Failure> {
    let stored_scope = |source: &Source| {
        let stored = source.matchers.iter().filter(|it| source.labels.get(it.name()).is_none());
        SeriesScope::new(&Labels::empty(), &stored.cloned().collect::<Vec<_>>())
    };
    let mut seen: Vec<(&Source, &ServedBy)> = vec![];
    for (source, by) in answers {
        let overlapping = seen.iter().find(|(other, other_by)| {
            *other_by == by
                && other.name != source.name
                && !stored_scope(other).is_disjoint(&stored_scope(source), &[])
        });
        if let Some((other, _)) = overlapping {
            let text = format!(
                "sources {:?} and {:?} read the same tenant of cluster {}, so its series would be counted twice; \
                 remove one, or give them match selectors that exclude each other",
                other.name, source.name, by.cluster
            );
            return Err(Failure::new(FailureKind::Execution, "err-varve-duplicate-source", text));
        }
        seen.push((source, by));
    }
    Ok(())
}

async fn post(
    endpoint: &Endpoint,
    path: &str,
    body: &Bytes,
    decoder: &mut PushdownDecoder<'_>,
) -> Result<(), SourceError> {
    let mut request = endpoint.request(Method::POST, path, body.clone());
    request.headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    chassis::request::propagate(&mut request.headers);
    let response = Response::send_unchecked(endpoint, request).await?;
    let id_header = ERROR_ID;
    let id = EVALUATION_ERRORS
        .into_iter()
        .map(FailureCause::id)
        .find(|id| response.header(id_header.as_str()) == Some(*id));
    let mut response = response.check_status().await.map_err(|error| match (error, id) {
        (SourceError::Status { status: 422, message }, Some(id)) => {
            SourceError::Query(Failure::new(FailureKind::Execution, id, message))
        }
        (SourceError::Status { status: status @ (404 | 405), .. }, _) => {
            let message = format!(
                "the server has no {path}; the URL must lead to a Varve querier without a path of the API. If that is an \
                 older version, upgrade it or use type: remote_read"
            );
            SourceError::Status { status, message }
        }
        (error, _) => error,
    })?;
    if response.content_type() != MEDIA_TYPE {
        return Err(SourceError::invalid(format!(
            "the content type is {:?}, so this is not a Varve querier",
            response.content_type()
        )));
    }
    while let Some(chunk) = response.chunk().await? {
        decoder.push(&chunk)?;
    }
    Ok(())
}

impl From<PushdownError> for SourceError {
    fn from(error: PushdownError) -> Self {
        match error {
            PushdownError::Invalid(why) => Self::invalid(why),
            PushdownError::Query(failure) => Self::Query(failure),
        }
    }
}
