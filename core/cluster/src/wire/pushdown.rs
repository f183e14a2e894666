//! The protocol by which a querier runs fragments in another cluster, and reads its lists.
//!
//! It carries the messages between nodes over HTTP. Unlike nodes, the two sides do not trust each other: any login that may
//! read can send a request, and a URL can lead anywhere. So both directions are validated further ([`request_checks`],
//! [`result_checks`]). `docs/internals/formats/pushdown.md` describes the format.

mod frame_memory;
mod frames;
mod request;
mod request_checks;
mod response;
mod result_checks;

use std::time::Duration;

use arrow_array::RecordBatch;
use futures::stream::{self, StreamExt};
use model::{Failure, TenantId};
use promql::account::Account;
use promql::annotation::Annotation;
use promql::observe::StepCounts;
use promql::op::OpError;
use promql::roster::SharedRoster;

use super::MessageError;
use crate::client::{FragmentMessage, FragmentStream, SourceId};

pub use request::{
    decode_fragment_request, decode_index_request, encode_fragment_request, encode_index_request,
    invalid_request,
};
pub use response::{PushdownDecoder, encode_fragment_response, encode_index_response};

/// The media type of requests and responses, which has the protocol's version.
pub const MEDIA_TYPE: &str = "application/vnd.varve.pushdown.v1";

/// The largest request, as for the form of a query.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The parameters of the caller's query that the server applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServeOptions {
    /// Whether the server deduplicates its stored replicas.
    pub dedup: bool,
    /// Replaces the server's `query.replica_labels`.
    pub replica_labels: Option<Vec<String>>,
    /// Whether the server may use its result cache.
    pub uses_cache: bool,
}

/// Whose series a response has. URLs and logins do not show that.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ServedBy {
    /// The cluster's id.
    pub cluster: String,
    /// The tenant in that cluster.
    pub tenant: TenantId,
}

/// A complete and valid response.
#[derive(Debug)]
pub struct Served<T> {
    /// Who responded.
    pub by: ServedBy,
    /// The result or list.
    pub value: T,
    /// Warnings about a list; a fragment has annotations instead.
    pub warnings: Vec<String>,
    /// The size of the response's body.
    pub response_bytes: u64,
}

/// The result of a fragment for a whole cluster.
#[derive(Debug, Default)]
pub struct FragmentResult {
    /// The series or groups.
    pub roster: SharedRoster,
    /// At most one row for each of them.
    pub tiles: Vec<RecordBatch>,
    /// Samples that the cluster has read.
    pub samples_read: u64,
    /// The same at the steps of the query, if the fragment counts them.
    pub counts: Option<StepCounts>,
    /// How long the cluster took.
    pub took: Duration,
    /// Warnings and infos.
    pub annotations: Vec<Annotation>,
    /// The memory of a received result.
    pub charge: ResponseCharge,
}

/// Memory that is charged to a query until this is dropped.
#[derive(Debug, Default)]
pub struct ResponseCharge {
    account: Account,
    bytes: usize,
}

/// Why a response cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PushdownError {
    /// The response is at fault.
    #[error("{0}")]
    Invalid(String),
    /// The query has exceeded a limit, or was canceled.
    #[error(transparent)]
    Query(Failure),
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self { dedup: true, replica_labels: None, uses_cache: true }
    }
}

impl FragmentResult {
    /// The result as the messages of one source. The receiver charges for them, as for those of a partition.
    pub fn into_stream(self, source: SourceId) -> FragmentStream {
        stream::iter(self.into_messages(source).map(Ok)).boxed()
    }

    fn into_messages(self, source: SourceId) -> impl Iterator<Item = FragmentMessage> + Send {
        let Self { roster, tiles, samples_read, counts, took, annotations, mut charge } = self;
        charge.release(roster.bytes());
        let roster = FragmentMessage::complete_roster(source, roster);
        let tile_bytes = charge.bytes.div_ceil(tiles.len().max(1));
        let tiles = tiles.into_iter().map(move |tile| {
            charge.release(tile_bytes);
            FragmentMessage::Tile { source, tile }
        });
        let end = FragmentMessage::End {
            source,
            samples_read,
            counts,
            took,
            annotations,
            store_reads: None,
        };
        std::iter::once(roster).chain(tiles).chain([end])
    }
}

impl ResponseCharge {
    fn new(account: &Account) -> Self {
        Self { account: account.clone(), bytes: 0 }
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), OpError> {
        self.account.check()?;
        self.account.reserve(bytes)?;
        self.bytes += bytes;
        Ok(())
    }

    fn release(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.account.release(bytes);
        self.bytes -= bytes;
    }
}

impl Drop for ResponseCharge {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

impl From<OpError> for PushdownError {
    fn from(error: OpError) -> Self {
        Self::Query(error.failure)
    }
}

impl From<MessageError> for PushdownError {
    fn from(error: MessageError) -> Self {
        Self::Invalid(match error {
            MessageError::Malformed(why) => why.into_owned(),
            MessageError::Newer { what } => {
                format!("it has {what}, which this version does not support; upgrade this cluster")
            }
        })
    }
}

/// Fails with `problem` unless `holds`.
fn ensure(holds: bool, problem: &'static str) -> Result<(), MessageError> {
    if holds { Ok(()) } else { Err(super::wrong(problem)) }
}

#[cfg(test)]
mod tests;
