//! Sources of batches for the line-based push protocols: [`influx`] and Prometheus' [`text`] formats.
//!
//! Both look a series up by its raw text, and build labels only if the cache does not know it. An invalid line is
//! skipped and counts as one rejected sample. Only the limits of a request reject all of it.

mod claims;
pub(crate) mod comments;
pub(crate) mod influx;
pub(crate) mod text;

use std::collections::BTreeMap;

use exposition::Fault;
use model::{Failure, FailureKind, TimestampMs};
use xxhash_rust::xxh3::xxh3_64;

use crate::batch::{Batch, BatchSeries, ByteRange};
use crate::labels::{SentLabels, shown};
use crate::rejections::{Reason, Rejections};
use crate::remote_write::{DecodeError, RequestLimits};
use crate::series_cache::{Fingerprint, LabelHasher};

/// The labels of all samples of a request. Tags and extra labels are repeated for each series, so the size of the body
/// does not limit them. Known series count too, so that the response does not depend on the cache.
const LABELS_BYTES_MAX: usize = 128 << 20;

/// A batch ends after this many bytes of labels, because its memory is reserved only when it is complete.
const BATCH_LABELS_BYTES: usize = 1 << 20;

/// Ends each name and value in [`Batch::gathered`]. It does not occur in UTF-8.
const TERMINATOR: u8 = 0xff;

/// A push, apart from its format.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Push<'a> {
    pub(crate) body: &'a [u8],
    pub(crate) extra: &'a ExtraLabels,
    /// For samples without a timestamp.
    pub(crate) default_ms: TimestampMs,
    /// `default_ms` is the gateway's time, not the sender's.
    pub(crate) is_default_now: bool,
    pub(crate) limits: RequestLimits,
}

/// Labels from the URL. They are added to each series, and replace its own.
#[derive(Debug, Default)]
pub(crate) struct ExtraLabels {
    /// Sorted.
    names: Vec<String>,
    encoded: Vec<u8>,
}

/// Fingerprints series so that they differ between protocols, and between sets of extra labels.
#[derive(Debug)]
struct PushHasher<'a> {
    hasher: &'a LabelHasher<'a>,
    scope: [u8; 16],
}

/// What has been read of a request.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    samples: usize,
    labels_bytes: usize,
}

/// The invalid lines of a batch.
#[derive(Debug, Default)]
struct InvalidLines {
    count: usize,
    first: Option<Fault>,
}

impl ExtraLabels {
    pub(crate) fn new(labels: BTreeMap<String, String>) -> Self {
        let mut encoded = Vec::new();
        for (name, value) in &labels {
            put_text(&mut encoded, name.bytes());
            put_text(&mut encoded, value.bytes());
        }
        Self { names: labels.into_keys().collect(), encoded }
    }

    /// Identifies these labels of the hasher's tenant.
    pub(crate) fn fingerprint(&self, hasher: &LabelHasher<'_>) -> Fingerprint {
        hasher.fingerprint(&self.encoded)
    }

    /// Appends a label of a series, unless one of these replaces it. Returns the hash of a label that is lost, or else 0.
    fn put_own(
        &self,
        out: &mut Vec<u8>,
        name: impl Iterator<Item = u8>,
        value: impl Iterator<Item = u8>,
    ) -> u64 {
        let start = out.len();
        put_text(out, name);
        let name = &out[start..out.len() - 1];
        let is_replaced = self.names.binary_search_by(|extra| extra.as_bytes().cmp(name)).is_ok();
        put_text(out, value);
        if !is_replaced {
            return 0;
        }
        let label = out.split_off(start);
        if memchr::memmem::find(&self.encoded, &label).is_some() { 0 } else { xxh3_64(&label) }
    }

    /// Completes the labels of `series`, which begin at `start` in `out`.
    fn complete(&self, out: &mut Vec<u8>, start: usize, series: &mut BatchSeries) {
        out.extend_from_slice(&self.encoded);
        series.labels = ByteRange::new(start, out.len());
        series.is_gathered = true;
    }
}

fn put_text(out: &mut Vec<u8>, text: impl Iterator<Item = u8>) {
    // The byte below is not UTF-8 either, so the label is still rejected.
    out.extend(text.map(|byte| byte.min(TERMINATOR - 1)));
    out.push(TERMINATOR);
}

/// The labels that [`ExtraLabels::complete`] has assigned to `series`.
fn gathered_labels<'b>(batch: &'b Batch, series: &BatchSeries) -> Result<SentLabels<'b>, Failure> {
    let mut texts = batch.raw_labels(&[], series).split(|byte| *byte == TERMINATOR);
    SentLabels::gather(std::iter::from_fn(|| Some(Ok((texts.next()?, texts.next()?)))))
}

impl<'a> PushHasher<'a> {
    fn new(hasher: &'a LabelHasher<'a>, protocol: &str, extra: &ExtraLabels) -> Self {
        let scope = hasher.fingerprint(protocol.as_bytes());
        Self { hasher, scope: scope.with_value(extra.fingerprint(hasher)).to_bytes() }
    }

    /// The outer hash has a secret input, so no request in another protocol has the same fingerprint.
    #[inline]
    fn fingerprint(&self, text: &[u8]) -> Fingerprint {
        let parts = [self.scope, self.hasher.fingerprint(text).to_bytes()];
        self.hasher.fingerprint(parts.as_flattened())
    }
}

impl Usage {
    fn check(self, limits: RequestLimits) -> Result<(), Failure> {
        if self.samples > limits.samples_max {
            return Err(DecodeError::TooManySamples { limit: limits.samples_max }.into());
        }
        if self.labels_bytes > LABELS_BYTES_MAX {
            let text = format!(
                "the labels of all samples in the request exceed {LABELS_BYTES_MAX} bytes; send smaller requests"
            );
            return Err(Failure::new(FailureKind::TooLarge, "err-varve-body-too-large", text));
        }
        Ok(())
    }
}

impl InvalidLines {
    fn add(&mut self, fault: Fault) {
        self.count += 1;
        self.first.get_or_insert(fault);
    }

    fn report(self, body: &[u8], batch: &mut Batch, rejections: &mut Rejections) {
        let Some(mut first) = self.first else { return };
        batch.left_out += self.count as u64;
        rejections.add(Reason::InvalidLine, self.count as u64, || {
            if body.starts_with(b"\x1f\x8b") {
                return "the body is compressed; add the header Content-Encoding: gzip".to_owned();
            }
            // The line is quoted because agents do not show their request bodies.
            let before = body.get(..first.at.unwrap_or(0)).unwrap_or(body);
            let start = memchr::memrchr(b'\n', before).map_or(0, |end| end + 1);
            let line = body[start..].split(|byte| *byte == b'\n').next().unwrap_or_default();
            if line.trim_ascii().contains(&b'\r') {
                first.what =
                    format!("{} (a carriage return alone does not end a line)", first.what).into();
            }
            format!("{}: {:?}", shown(first.within(body).text.as_bytes()), shown(line))
        });
    }
}

#[cfg(test)]
pub(crate) mod tests;
