//! Usage as compressed JSON documents in the cluster's records (`docs/internals/formats/usage.md`).
//!
//! A document is split over as many records as it needs, which one conditional write replaces. All queriers update the
//! same documents, so their size does not depend on how many queriers there are or have been.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::{Backoff, blocking, jitter};
use cluster::records::{Condition, Record, RecordWrite, RecordWriteError, Records};
use model::records::limits::{VALUE_BYTES_MAX, WRITE_BYTES_MAX};
use model::{Failure, FailureKind, TenantId, TimestampMs};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::entry::{RETENTION_MS, TENANT_BYTES_MAX, TenantEntries};

const STATE_PREFIX: &str = "usage/state/";
const TENANTS_PREFIX: &str = "usage/tenant/";

const FORMAT_VERSION: u8 = 1;

/// Leaves room for the keys in a write.
const DOCUMENT_BYTES_MAX: usize = WRITE_BYTES_MAX - VALUE_BYTES_MAX;

/// JSON escapes a byte with up to six.
const JSON_BYTES_MAX: usize = 6 * TENANT_BYTES_MAX;

/// How often an update is repeated after a conflict with another querier.
const RETRIES_MAX: u32 = 8;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(120));

#[derive(Debug)]
pub(super) struct UsageStore(pub(super) Arc<dyn Records>);

/// How complete the usage of all tenants is.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct RecordingState {
    /// The last read that was discarded without a record of its tenant.
    pub(super) lost_ms: Option<TimestampMs>,
    /// When the documents of inactive tenants were last deleted.
    pub(super) swept_ms: Option<TimestampMs>,
    /// The queriers that have unstored reads, by a random id: when each will have flushed, unless it has failed.
    pub(super) due_ms: BTreeMap<u64, TimestampMs>,
}

impl UsageStore {
    pub(super) async fn state(&self) -> Result<RecordingState, Failure> {
        decode(&self.0.read(STATE_PREFIX).await?.records)
    }

    pub(super) async fn tenant(&self, tenant: &TenantId) -> Result<TenantEntries, Failure> {
        let records = self.0.read(&prefix_of(tenant)).await?.records;
        compute(move || decode(&records)).await?
    }

    pub(super) async fn update_state<T: Send + 'static>(
        &self,
        now_ms: TimestampMs,
        change: impl Fn(&mut RecordingState) -> T + Clone + Send + 'static,
    ) -> Result<T, Failure> {
        let rewrite = move |mut state: RecordingState| {
            let result = change(&mut state);
            (encode(&state, now_ms), result)
        };
        self.update(STATE_PREFIX, rewrite).await
    }

    pub(super) async fn add(
        &self,
        tenant: &TenantId,
        added: Arc<TenantEntries>,
        now_ms: TimestampMs,
    ) -> Result<(), Failure> {
        let rewrite = move |mut all: TenantEntries| {
            all.since_ms.get_or_insert(now_ms);
            all.merge(&added);
            all.trim(now_ms);
            loop {
                let document = encode(&all, now_ms);
                if document.len() <= DOCUMENT_BYTES_MAX {
                    return (document, ());
                }
                all.truncate(all.entries.len() * 3 / 4);
            }
        };
        self.update(&prefix_of(tenant), rewrite).await
    }

    /// Deletes the documents of tenants whose entries have all expired.
    pub(super) async fn sweep(&self, now_ms: TimestampMs) -> Result<(), Failure> {
        let records = self.0.read(TENANTS_PREFIX).await?.records;
        for write in expirations(&records, now_ms) {
            // After a conflict, the tenant is active again.
            if let Err(RecordWriteError::Failed(failure)) = self.0.write(write).await {
                return Err(failure);
            }
        }
        Ok(())
    }

    async fn update<D: DeserializeOwned + Default + 'static, T: Send + 'static>(
        &self,
        prefix: &str,
        rewrite: impl Fn(D) -> (Vec<u8>, T) + Clone + Send + 'static,
    ) -> Result<T, Failure> {
        let mut backoff = BACKOFF;
        for _ in 0..RETRIES_MAX {
            let old = self.0.read(prefix).await?.records;
            let (records, rewrite) = (old.clone(), rewrite.clone());
            let (document, result) = compute(move || decode::<D>(&records).map(rewrite)).await??;
            match self.0.write(replacement(prefix, &old, &document)).await {
                Ok(_) => return Ok(result),
                Err(RecordWriteError::Failed(failure)) => return Err(failure),
                Err(_) => backoff.sleep().await,
            }
        }
        Err(unavailable("too many queriers update it at once; raise --query.usage.flush-interval"))
    }
}

/// Runs `work` outside the runtime's threads: a document can have megabytes.
pub(super) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    blocking::run(work).await.map_err(|error| unavailable(&error.to_string()))
}

fn prefix_of(tenant: &TenantId) -> String {
    format!("{TENANTS_PREFIX}{tenant}/")
}

/// The write that replaces the records `old` with `document`, unless they have changed.
fn replacement(prefix: &str, old: &[Record], document: &[u8]) -> RecordWrite {
    let key = |i: usize| format!("{prefix}{i:02}");
    let parts = document.chunks(VALUE_BYTES_MAX).enumerate();
    let puts: Vec<_> = parts.map(|(i, part)| (key(i), Bytes::copy_from_slice(part))).collect();
    // The header differs with each write, so the first record stands for all.
    let unchanged = Condition { key: key(0), revision: old.first().map_or(0, |it| it.revision) };
    let deletes = (puts.len()..old.len()).map(key).collect();
    RecordWrite { fence: None, conditions: vec![unchanged], puts, deletes }
}

fn expirations(records: &[Record], now_ms: TimestampMs) -> Vec<RecordWrite> {
    fn prefix(record: &Record) -> &str {
        record.key.trim_end_matches(|c: char| c.is_ascii_digit())
    }
    let expired = records.chunk_by(|a, b| prefix(a) == prefix(b)).filter(|document| {
        split_header(&document[0].value).is_some_and(|(at_ms, _)| at_ms < now_ms - RETENTION_MS)
    });
    expired.map(|document| replacement(prefix(&document[0]), document, &[])).collect()
}

fn encode(document: &impl Serialize, now_ms: TimestampMs) -> Vec<u8> {
    let json = serde_json::to_vec(document).expect("documents have only text and integers");
    let compressed =
        snap::raw::Encoder::new().compress_vec(&json).expect("documents are smaller than 4 GiB");
    let mut bytes = vec![FORMAT_VERSION];
    bytes.extend(now_ms.to_le_bytes());
    // Without it, equal updates of two queriers would pass for one that was retried.
    bytes.extend(jitter::number().to_le_bytes());
    bytes.extend(compressed);
    bytes
}

/// The time of the write, and the compressed JSON.
fn split_header(bytes: &[u8]) -> Option<(TimestampMs, &[u8])> {
    let (written_ms, rest) = bytes.strip_prefix(&[FORMAT_VERSION])?.split_first_chunk::<8>()?;
    Some((i64::from_le_bytes(*written_ms), rest.get(size_of::<u64>()..)?))
}

fn decode<D: DeserializeOwned + Default>(records: &[Record]) -> Result<D, Failure> {
    if records.is_empty() {
        return Ok(D::default());
    }
    let bytes = records.iter().map(|record| &record.value[..]).collect::<Vec<_>>().concat();
    let document = split_header(&bytes).and_then(|(_, compressed)| {
        snap::raw::decompress_len(compressed).ok().filter(|len| *len <= JSON_BYTES_MAX)?;
        let json = snap::raw::Decoder::new().decompress_vec(compressed).ok()?;
        serde_json::from_slice(&json).ok()
    });
    document.ok_or_else(|| unavailable("it has an unknown format; upgrade this querier"))
}

fn unavailable(reason: &str) -> Failure {
    let text = format!("the recorded usage is unavailable: {reason}");
    Failure::new(FailureKind::Unavailable, "err-varve-usage-unavailable", text)
}
