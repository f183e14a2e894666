//! Requests. They name no tenant: the server takes it from the login and the header.

use std::fmt::Display;

use bytes::Bytes;
use model::{Failure, FailureKind, TenantId};
use promql::fragment::Fragment;
use prost::Message;
use proto::ingester as pb;

use super::ServeOptions;
use super::request_checks::{check_fragment, check_index_query, check_sizes};
use crate::client::node::{IndexQuery, ReadScope};
use crate::client::reads::Consistency;
use crate::wire::{
    ClusterId, MessageError, decode_fragment, decode_question, encode_fragment, encode_question,
    present, wrong,
};

/// The body of `POST /api/v1/fragment`.
#[must_use]
pub fn encode_fragment_request(fragment: &Fragment, options: &ServeOptions) -> Bytes {
    let fragment = Some(pb::Fragment { tenant: String::new(), ..encode_fragment(fragment) });
    pb::PushdownRequest { fragment, ..encode_options(options) }.encode_to_vec().into()
}

/// The body of `POST /api/v1/index`.
#[must_use]
pub fn encode_index_request(query: &IndexQuery, options: &ServeOptions) -> Bytes {
    let scope =
        ReadScope { partitions: vec![], epoch: 0, consistency: Consistency::Strong, proof: None };
    let query = encode_question(ClusterId::default(), query, &scope);
    let index = Some(pb::AskRequest { tenant: String::new(), scope: None, ..query });
    pb::PushdownRequest { index, ..encode_options(options) }.encode_to_vec().into()
}

/// Decodes and validates a fragment, which will read the series of `tenant`.
///
/// # Errors
/// When it is malformed, exceeds what a query could ask for, or needs a newer version.
pub fn decode_fragment_request(
    body: &[u8],
    tenant: &TenantId,
) -> Result<(Fragment, ServeOptions), Failure> {
    decode_request(body, |request| {
        let fragment = present(request.fragment, "fragment")?;
        let fragment = decode_fragment(pb::Fragment { tenant: tenant.to_string(), ..fragment })?;
        check_fragment(&fragment)?;
        Ok(fragment)
    })
}

/// Decodes and validates a request for a list of `tenant`.
///
/// # Errors
/// As [`decode_fragment_request`].
pub fn decode_index_request(
    body: &[u8],
    tenant: &TenantId,
) -> Result<(IndexQuery, ServeOptions), Failure> {
    decode_request(body, |request| {
        let (tenant, scope) = (tenant.to_string(), Some(pb::Scope::default()));
        let query = present(request.index, "index query")?;
        let (mut query, _) = decode_question(pb::AskRequest { tenant, scope, ..query })?;
        check_index_query(&mut query)?;
        Ok(query)
    })
}

/// The error for a request that no querier sends.
#[must_use]
pub fn invalid_request(why: impl Display) -> Failure {
    let text = format!("invalid request from another cluster: {why}");
    Failure::new(FailureKind::Invalid, "err-varve-malformed-call", text)
}

fn encode_options(options: &ServeOptions) -> pb::PushdownRequest {
    pb::PushdownRequest {
        keeps_replicas: !options.dedup,
        replica_labels: options.replica_labels.clone().map(|names| pb::ReplicaLabels { names }),
        bypasses_cache: !options.uses_cache,
        ..pb::PushdownRequest::default()
    }
}

fn decode_request<T>(
    body: &[u8],
    decode: impl FnOnce(pb::PushdownRequest) -> Result<T, MessageError>,
) -> Result<(T, ServeOptions), Failure> {
    let request = pb::PushdownRequest::decode(body).map_err(|error| wrong(error.to_string()));
    let decoded = request.and_then(|mut request| {
        check_sizes(&request)?;
        let options = ServeOptions {
            dedup: !request.keeps_replicas,
            replica_labels: request.replica_labels.take().map(|labels| labels.names),
            uses_cache: !request.bypasses_cache,
        };
        Ok((decode(request)?, options))
    });
    decoded.map_err(|error| match error {
        MessageError::Malformed(why) => invalid_request(why),
        MessageError::Newer { what } => {
            let text = format!(
                "the request has {what}, which this version does not support; upgrade the source cluster"
            );
            Failure::new(FailureKind::Unsupported, "err-varve-newer-call", text)
        }
    })
}
