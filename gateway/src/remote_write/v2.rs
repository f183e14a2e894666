//! Reads an `io.prometheus.write.v2.Request` (remote write 2.0) into batches.
//!
//! ```text
//!  Request     4 symbols string*       5 TimeSeries*
//!  TimeSeries  1 labels_refs uint32*   2 Sample*  3 Histogram*  4 Exemplar*  5 Metadata
//!  Exemplar    1 labels_refs uint32*   2 value double  3 timestamp int64
//!  Metadata    1 type enum  3 help_ref uint32  4 unit_ref uint32
//! ```
//!
//! These are the numbers of 2.0-rc.4 (Prometheus 3.8 and later), where starts belong to samples. Field 6 of a series, in
//! which older senders had them, is reserved, and skipped.
//!
//! Each request numbers its texts anew, so a series is known by the hashes of its labels' texts, and each text is
//! hashed once a request. Texts are looked at only if the cache does not know the series.

mod invalid_series;
mod symbols;

use cluster::Written;
use exposition::protobuf::{LEN, MessageReader, ProtobufError, low32};
use model::chunk::histogram::EncodedHistogram;
use model::{Failure, shard};

use super::long_series::LongSeries;
use super::recent_metadata::{MetadataPrint, RecentMetadata, RecentView};
use super::sample::{self, plain_sample};
use super::{DecodeError, RequestLimits, Reserve};
use crate::batch::{
    BATCH_FIELDS, Batch, BatchMark, BatchMetadata, BatchSeries, BatchSource, ByteRange,
    RawHistogram, SentHistogram, offset32,
};
use crate::exemplar::SentExemplar;
use crate::labels::SentLabels;
use crate::rejections::{InvalidHistogram, Reason, Rejections};
use crate::series_cache::{CacheView, LabelHasher};
use invalid_series::InvalidSeries;
use symbols::{Refs, SymbolTable};

/// `MetricType`s whose families have several metrics each: histogram, gauge histogram, summary.
const COMPOUND_KINDS: std::ops::RangeInclusive<u64> = 3..=5;

/// A request may expand to this size, plus [`EXPANSION`] times its own. Each new series has a copy of its symbols, so the size
/// of the body does not bound its frames.
const EXPANDED_BYTES: usize = 256 << 20;
const EXPANSION: usize = 8;

/// A decompressed request, and how far it has been read.
#[derive(Debug)]
pub(crate) struct DecoderV2<'a> {
    body: &'a [u8],
    /// All that comes behind the symbols.
    series: MessageReader<'a>,
    /// What is still to be read of it.
    reader: MessageReader<'a>,
    limits: RequestLimits,
    samples_left: usize,
    long_series: LongSeries,
    buffers: &'a mut BuffersV2,
    recent: RecentView<'a>,
    /// The metadata of the series before; mostly the next one has the same.
    last_metadata: BatchMetadata,
}

/// What a decoder needs memory for; used again by the next request.
#[derive(Debug, Default)]
pub(crate) struct BuffersV2 {
    symbols: SymbolTable,
    /// Hashes of one series' texts.
    hashes: Vec<u8>,
    /// Metadata that the request has in its batches, to be noted once it is stored.
    pub(crate) metadata: Vec<MetadataPrint>,
}

/// How much a request has, without a look at what that is.
///
/// # Errors
/// When it is no request.
pub(crate) fn count(body: &[u8]) -> Result<Written, DecodeError> {
    let (mut reader, mut written) = (MessageReader::new(body, 0), Written::default());
    let mut next = || -> Result<bool, ProtobufError> {
        let Some(tag) = reader.tag()? else { return Ok(false) };
        if tag.field != 5 {
            return reader.skip(tag).map(|()| true);
        }
        let mut series = reader.message(tag)?;
        while let Some(tag) = series.tag()? {
            match tag.field {
                2 => written.samples += 1,
                3 => written.histograms += 1,
                4 => written.exemplars += 1,
                _ => {}
            }
            series.skip(tag)?;
        }
        Ok(true)
    };
    while next().map_err(DecodeError::ProtobufV2)? {}
    Ok(written)
}

/// A series' metadata as it was sent.
#[derive(Debug, Clone, Copy, Default)]
struct SentMetadata {
    kind: u64,
    help: u32,
    unit: u32,
}

impl<'a> DecoderV2<'a> {
    /// Begins at the front of a decompressed body of less than 4 GiB. `reserve` sets memory aside for its symbols.
    ///
    /// # Errors
    /// When the body is not a request, or there is no memory for it.
    pub(crate) fn new(
        body: &'a [u8],
        limits: RequestLimits,
        buffers: &'a mut BuffersV2,
        recent: &'a RecentMetadata,
        reserve: Reserve<'_>,
    ) -> Result<Self, Failure> {
        let first = buffers.symbols.read(body, reserve)?;
        buffers.metadata.clear();
        let series = MessageReader::new(body.get(first..).unwrap_or_default(), first);
        Ok(Self {
            body,
            series,
            reader: series,
            limits,
            samples_left: limits.samples_max,
            long_series: LongSeries::new(),
            buffers,
            recent: recent.view(),
            last_metadata: BatchMetadata::default(),
        })
    }

    fn fill(
        &mut self,
        hasher: &LabelHasher<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, ProtobufError> {
        self.buffers.symbols.hash(self.body, hasher);
        batch.clear();
        for _ in 0..BATCH_FIELDS {
            if batch.is_full() {
                break;
            }
            let before_field = self.reader;
            let series = match self.reader.short_message(5) {
                Some(series) => series,
                None => match self.reader.tag()? {
                    None => return Ok(false),
                    Some(tag) if tag.field == 5 => self.reader.message(tag)?,
                    Some(tag) => {
                        self.reader.skip(tag)?;
                        continue;
                    }
                },
            };
            if self.long_series.postpone(series, self.samples_left, batch) {
                self.reader = before_field;
                break;
            }
            self.take_series(series, hasher, batch, rejections)?;
        }
        Ok(true)
    }

    fn take_series(
        &mut self,
        message: MessageReader<'a>,
        hasher: &LabelHasher<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<(), ProtobufError> {
        let before = batch.mark();
        let (series, metadata) = self.read_series(message, batch, before)?;
        let refs = Refs::new(batch.raw_labels(self.body, &series), series.labels_offset());
        let BuffersV2 { symbols, hashes, .. } = &mut *self.buffers;
        let known = symbols.gather_hashes(refs.clone(), hasher, hashes)?;
        let samples = series.samples_and_histograms();
        // Contrary to the specification, Prometheus sends each exemplar in an entry without samples.
        let has_content = samples > 0 || series.exemplars > 0;
        let is_valid = symbols.has(metadata.help) && symbols.has(metadata.unit) && has_content;
        let (Some(name), true) = (known, is_valid) else {
            let reason = if samples == 0 { Reason::NoSamples } else { Reason::InvalidLabels };
            rejections.add(reason, samples.max(1), || {
                let SentMetadata { help, unit, .. } = metadata;
                InvalidSeries { refs, help, unit }.describe(symbols, self.body)
            });
            rejections.count(Reason::InvalidExemplar, u64::from(series.exemplars));
            batch.truncate(before);
            batch.left_out += samples;
            return Ok(());
        };
        batch.fingerprints.push(hasher.fingerprint(hashes));
        batch.series.push(series);
        if let Some(name) = name {
            self.take_metadata(name, metadata, hasher, batch);
        }
        Ok(())
    }

    /// Adds samples, histograms and exemplars of a series to the batch, behind `before`.
    fn read_series(
        &self,
        mut message: MessageReader<'a>,
        batch: &mut Batch,
        before: BatchMark,
    ) -> Result<(BatchSeries, SentMetadata), ProtobufError> {
        let (mut series, mut metadata) = (BatchSeries::default(), SentMetadata::default());
        if let Some(refs) = message.short_message(1) {
            series.labels = refs.range();
        }
        // A sample may be two bytes short; without the limit they would take eight times the body.
        while batch.items() <= self.samples_left && !message.rest().is_empty() {
            if let Some(sent) = message.short_message(5) {
                metadata.read(sent)?;
                continue;
            }
            let left = message.rest().len();
            if let Some((sample, len)) = plain_sample(self.body.get(message.offset()..), left) {
                batch.samples.push(sample);
                message.advance(len);
                continue;
            }
            let Some(tag) = message.tag()? else { break };
            match tag.field {
                1 if tag.wire_type == LEN && series.labels == ByteRange::default() => {
                    series.labels = message.message(tag)?.range();
                }
                // One by one, or in several pieces: legal protobuf, and seen in tests only.
                1 => {
                    let piece = message.packed(tag)?;
                    batch.gather(self.body, &mut series, piece);
                }
                2 => {
                    let sample = sample::read(message.message(tag)?)?;
                    if sample.start_ms != 0 {
                        let own = batch.samples.len() - before.samples;
                        batch.starts.resize(before.starts + own, 0);
                        batch.starts.push(sample.start_ms);
                    }
                    batch.samples.push((sample.timestamp_ms, sample.value));
                }
                3 => batch.histograms.push(message.message(tag)?.range()),
                4 => batch.exemplars.push(message.message(tag)?.range()),
                5 => metadata.read(message.message(tag)?)?,
                _ => message.skip(tag)?,
            }
        }
        let samples = batch.samples.len() - before.samples;
        if batch.starts.len() > before.starts {
            batch.starts.resize(before.starts + samples, 0);
        }
        series.samples = offset32(samples);
        series.starts = offset32(batch.starts.len() - before.starts);
        series.histograms = offset32(batch.histograms.len() - before.histograms);
        series.exemplars = offset32(batch.exemplars.len() - before.exemplars);
        Ok((series, metadata))
    }

    /// Adds a series' metadata to the batch unless it has just been stored. `name` is the symbol of its metric name.
    fn take_metadata(
        &mut self,
        name: u32,
        sent: SentMetadata,
        hasher: &LabelHasher<'_>,
        batch: &mut Batch,
    ) {
        let BuffersV2 { symbols, hashes, metadata: taken } = &mut *self.buffers;
        let [mut family, help, unit] =
            [name, sent.help, sent.unit].map(|symbol| symbols.at(symbol));
        if sent.kind == 0 && help.is_empty() && unit.is_empty() {
            return; // There is always a message; this one says nothing.
        }
        if COMPOUND_KINDS.contains(&sent.kind)
            && let Ok(name) = std::str::from_utf8(family.of(self.body))
        {
            family.end = family.start + offset32(shard::family(name).len());
        }
        let metadata = BatchMetadata { kind: sent.kind, family, help, unit };
        if metadata == self.last_metadata {
            return;
        }
        self.last_metadata = metadata;
        // Whole symbols are hashed already.
        let hash = |symbol, text: ByteRange| {
            let known = symbols.hash_of(symbol).filter(|_| text == symbols.at(symbol));
            known.unwrap_or_else(|| hasher.fingerprint(text.of(self.body)))
        };
        hashes.clear();
        hashes.extend_from_slice(&sent.kind.to_le_bytes());
        hashes.extend_from_slice(&hash(sent.help, help).to_bytes());
        hashes.extend_from_slice(&hash(sent.unit, unit).to_bytes());
        let family = hash(name, family);
        let print = MetadataPrint { family, content: hasher.fingerprint(hashes) };
        if !self.recent.has(print) {
            batch.metadata.push(metadata);
            taken.push(print);
        }
    }
}

impl BatchSource for DecoderV2<'_> {
    fn rewind(&mut self) {
        self.reader = self.series;
        self.samples_left = self.limits.samples_max;
        self.long_series = LongSeries::new();
        self.buffers.metadata.clear();
        self.last_metadata = BatchMetadata::default();
    }

    fn next_batch(
        &mut self,
        cache: &CacheView<'_>,
        batch: &mut Batch,
        rejections: &mut Rejections,
    ) -> Result<bool, Failure> {
        let more = self.fill(cache.hasher(), batch, rejections).map_err(DecodeError::ProtobufV2)?;
        let too_many = DecodeError::TooManySamples { limit: self.limits.samples_max };
        let taken = batch.items() + usize::try_from(batch.left_out).unwrap_or(usize::MAX);
        self.samples_left = self.samples_left.checked_sub(taken).ok_or(too_many)?;
        batch.look_up(cache);
        Ok(more)
    }

    fn labels<'s>(
        &'s self,
        batch: &'s Batch,
        series: &BatchSeries,
    ) -> Result<SentLabels<'s>, Failure> {
        let refs = Refs::new(batch.raw_labels(self.body, series), series.labels_offset());
        let labels = self.buffers.symbols.labels(self.body, refs);
        Ok(labels.map_err(DecodeError::ProtobufV2)?)
    }

    fn histogram<'s>(
        &'s self,
        at: ByteRange,
        buffer: &'s mut RawHistogram,
    ) -> Result<Result<SentHistogram<'s>, InvalidHistogram>, Failure> {
        let message = MessageReader::new(at.of(self.body), at.start as usize);
        Ok(buffer.read(message, self.limits.buckets_max).map_err(DecodeError::ProtobufV2)?)
    }

    fn plain_histogram<'s>(
        &self,
        at: ByteRange,
        buffer: &'s mut RawHistogram,
    ) -> Option<EncodedHistogram<'s>> {
        buffer.read_plain(at.of(self.body), self.limits.buckets_max)
    }

    fn exemplar(&self, at: ByteRange) -> Result<SentExemplar<'_>, Failure> {
        let message = MessageReader::new(at.of(self.body), at.start as usize);
        Ok(self.read_exemplar(message).map_err(DecodeError::ProtobufV2)?)
    }

    fn text(&self, at: ByteRange) -> &[u8] {
        at.of(self.body)
    }

    fn expanded_bytes_max(&self) -> usize {
        EXPANDED_BYTES + EXPANSION * self.body.len()
    }
}

impl DecoderV2<'_> {
    fn read_exemplar<'s>(
        &'s self,
        mut message: MessageReader<'s>,
    ) -> Result<SentExemplar<'s>, ProtobufError> {
        let (mut exemplar, mut name) = (SentExemplar::default(), None);
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => {
                    for symbol in Refs::new(message.packed(tag)?, message.offset()) {
                        name = self.take_exemplar_ref(&mut exemplar, name, symbol?);
                    }
                }
                2 => exemplar.value = f64::from_bits(message.fixed64(tag)?),
                3 => exemplar.timestamp_ms = message.varint_field(tag)?.cast_signed(),
                _ => message.skip(tag)?,
            }
        }
        if name.is_some() {
            exemplar.push_label(Default::default());
        }
        Ok(exemplar)
    }

    /// Adds a label to `exemplar` if its `name` came before `symbol`; else `symbol` is a name. Returns the name that
    /// waits for its value.
    fn take_exemplar_ref<'s>(
        &'s self,
        exemplar: &mut SentExemplar<'s>,
        name: Option<u32>,
        symbol: u32,
    ) -> Option<u32> {
        let Some(name) = name else { return Some(symbol) };
        let symbols = &self.buffers.symbols;
        let text = |symbol| symbols.at(symbol).of(self.body);
        // A label without a name has the exemplar dropped.
        let is_there = symbols.has(symbol);
        exemplar.push_label(if is_there { (text(name), text(symbol)) } else { Default::default() });
        None
    }
}

impl BuffersV2 {
    /// Bytes that are kept between requests, roughly.
    pub(crate) const fn kept_bytes(&self) -> usize {
        self.symbols.kept_bytes()
            + self.hashes.capacity()
            + self.metadata.capacity() * size_of::<MetadataPrint>()
    }
}

impl SentMetadata {
    fn read(&mut self, mut message: MessageReader<'_>) -> Result<(), ProtobufError> {
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => self.kind = message.varint_field(tag)?,
                3 => self.help = low32(message.varint_field(tag)?),
                4 => self.unit = low32(message.varint_field(tag)?),
                _ => message.skip(tag)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
