//! Keeps lists of series and labels within the memory limits of the query and of the process.

use axum::body::Body;
use chassis::memory::{MemoryExhausted, MemoryLevel};
use model::{Failure, FailureKind, Labels};
use promql::op::OperatorRuntime;

use super::QueryApi;
use crate::query::limiter::QueryLimiter;

/// Room for what surrounds a list in a response, and for the usual warnings.
const ENVELOPE_BYTES: usize = 256;

impl QueryApi {
    /// Waits for a list. Other nodes cannot report its size in advance, so memory is watched as it arrives.
    pub(super) async fn gather_list<T>(
        &self,
        list: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        self.memory.watch(list).await.map_err(too_large)?
    }

    /// The same for counts of series and labels, which a node must answer even when it is full.
    pub(super) async fn gather_counts<T>(
        &self,
        counts: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        self.memory.lease_up_to(MemoryLevel::Queries).watch(counts).await.map_err(too_large)?
    }

    /// Charges a body with a list of about `list_bytes`, and then has `encode` write it into an empty buffer.
    pub(super) fn encode_list(
        &self,
        limiter: &QueryLimiter,
        list_bytes: usize,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Body, Failure> {
        let bytes = list_bytes + ENVELOPE_BYTES;
        let mut lease = self.memory.lease();
        limiter.reserve(bytes)?;
        lease.cover(bytes).map_err(too_large)?;
        let mut body = Vec::with_capacity(bytes);
        encode(&mut body);
        limiter.release(bytes);
        Ok(Body::from(limiter.charge_answer(body)?))
    }
}

/// The size of `series` in JSON, if nothing has to be escaped.
pub(super) fn series_json_bytes(series: &[Labels]) -> usize {
    let pairs = series.iter().flat_map(Labels::raw);
    let texts: usize =
        pairs.map(|label| label.name.len() + label.value.len() + r#""":"","#.len()).sum();
    texts + series.len() * "{}".len()
}

fn too_large(error: MemoryExhausted) -> Failure {
    let text = format!(
        "the list is too large for this querier: {error}; select fewer series, a shorter time, or set limit"
    );
    Failure::new(FailureKind::Execution, "err-varve-query-memory", text)
}
