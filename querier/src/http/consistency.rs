//! How fresh and how complete an answer has to be: `read_consistency` and `partial_response`. Beside them,
//! [`super::resolution`].
//!
//! By default it is both, or the request fails. A client that settles for less is told so in the answer's warnings. On
//! a single node the parameters change nothing: it always gives the whole and newest answer.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue};
use cluster::IngesterClient;
use cluster::client::reads::{
    Consistency, ConsistencyError, Omissions, ReadOptions, SourceResolution,
};
use model::Failure;

use super::form::Form;
use super::{QueryApi, bad_data, bad_parameter, resolution};

/// Stands for the parameter `read_consistency` where only headers can be set, such as in Grafana's data sources.
const CONSISTENCY_HEADER: &str = "x-read-consistency";

/// The warning of a stale read.
const STALE: &str = "stale read: the newest samples may be missing";

/// The header `X-Read-Consistency` of a request, if it has one.
#[derive(Debug)]
pub(super) struct ConsistencyHeader(Option<HeaderValue>);

/// How the ingesters are read for one request.
#[derive(Debug)]
pub(super) struct ReadSettings {
    /// A client with the request's options; `None` when it has none.
    pub(super) client: Option<Arc<dyn IngesterClient>>,
    /// Whether the newest samples may be missing.
    is_stale: bool,
    omissions: Option<Arc<Omissions>>,
}

impl ConsistencyHeader {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        Self(headers.get(CONSISTENCY_HEADER).cloned())
    }

    fn parse(self) -> Result<Consistency, Failure> {
        let Some(value) = self.0.filter(|value| !value.is_empty()) else {
            return Ok(Consistency::default());
        };
        let text = String::from_utf8_lossy(value.as_bytes());
        text.parse().map_err(|error: ConsistencyError| {
            bad_data(format!("invalid header X-Read-Consistency: {error}"))
        })
    }
}

impl ReadSettings {
    /// The parameter counts more than the header.
    pub(super) fn new(
        api: &QueryApi,
        header: ConsistencyHeader,
        form: &Form,
    ) -> Result<Self, Failure> {
        let consistency = match form.first("read_consistency") {
            "" => header.parse()?,
            text => text.parse().map_err(|error| bad_parameter("read_consistency", error))?,
        };
        let omissions = match form.first("partial_response") {
            "" | "0" | "false" => None,
            "1" | "true" => Some(Arc::<Omissions>::default()),
            other => {
                let why = format!("{other:?} is neither true nor false");
                return Err(bad_parameter("partial_response", why));
            }
        };
        let resolution = resolution::of(form)?;
        let is_special = consistency != Consistency::default()
            || omissions.is_some()
            || resolution != SourceResolution::default();
        let options = ReadOptions { consistency, omissions: omissions.clone(), resolution };
        let client = is_special.then(|| api.client.reading(options)).flatten();
        let stale = ReadOptions { consistency, ..ReadOptions::default() };
        let is_stale = consistency == Consistency::Stale && api.client.reading(stale).is_some();
        Ok(Self { client, is_stale, omissions })
    }

    /// Whom to ask.
    pub(super) fn client<'a>(&'a self, api: &'a QueryApi) -> &'a dyn IngesterClient {
        self.client.as_deref().unwrap_or(&*api.client)
    }

    /// What the answer lacks, once it is there.
    pub(super) fn warnings(&self) -> Vec<String> {
        let stale = self.is_stale.then(|| STALE.to_owned());
        let missing = self.omissions.as_ref().and_then(|omissions| omissions.warning());
        stale.into_iter().chain(missing).collect()
    }
}
