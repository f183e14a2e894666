//! Partitions with real heads, which ship what they have closed by the rules of an ingester.

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::hand_over::{FinishedMerge, PartitionLog, shipments_due};
use archive::inbox::{Inbox, ShipmentObject, ShippedSeries};
use archive::raw::compare_series;
use head::command::{encode_close, encode_receipt};
use head::testing::{TestHead, frames};
use model::frame::{FrameBuilder, FrameRef};
use model::histogram::ResetHint;
use model::{Day, Histogram, Labels, PartitionId, Region, RegionMap, TenantId, TimestampMs};

/// A value as it was sent, to the bit.
#[derive(Debug, Clone)]
pub(super) enum Value {
    Number(f64),
    Histogram(Arc<Histogram>),
}

/// A sample with all that belongs to it.
#[derive(Debug, Clone)]
pub(super) struct Sent {
    pub(super) tenant: TenantId,
    pub(super) labels: Labels,
    pub(super) t: TimestampMs,
    /// 0 where it is not known.
    pub(super) start_ms: TimestampMs,
    pub(super) value: Value,
}

/// What a tenant's day should have: values in words, which tell −0 from 0 and each NaN from others.
pub(super) type Samples = BTreeMap<(TenantId, Labels, TimestampMs), String>;

/// One partition and its leader.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) head: TestHead,
    pub(super) log: PartitionLog,
    pub(super) deletes_version: u64,
    pub(super) region: Region,
}

impl Sent {
    pub(super) fn number(series: &str, t: TimestampMs, value: f64) -> Self {
        Self::new(series, t, Value::Number(value))
    }

    pub(super) fn new(series: &str, t: TimestampMs, value: Value) -> Self {
        let labels = Labels::from_pairs([("__name__", series), ("job", "test")]);
        Self { tenant: TenantId::anonymous(), labels, t, start_ms: 0, value }
    }

    pub(super) fn add_to(&self, samples: &mut Samples) {
        let at = (self.tenant.clone(), self.labels.clone(), self.t);
        samples.entry(at).or_insert_with(|| self.value.to_text(self.start_ms));
    }
}

impl Value {
    pub(super) fn to_text(&self, start_ms: TimestampMs) -> String {
        match self {
            Self::Number(value) => format!("{:016x} since {start_ms}", value.to_bits()),
            Self::Histogram(value) if value.is_stale() => format!("stale since {start_ms}"),
            // What a hint tells depends on the samples before.
            Self::Histogram(value) => {
                let value = Histogram { hint: ResetHint::Unknown, ..Histogram::clone(value) };
                format!("{value:?} since {start_ms}")
            }
        }
    }
}

impl Partition {
    /// The one of `partitions` with this number.
    pub(super) fn new(number: u32, partitions: usize) -> Self {
        let log = PartitionLog { partition: PartitionId(number), generation: 1 };
        let region = RegionMap::even(1, u32::try_from(partitions).unwrap()).region(log.partition);
        Self { head: TestHead::new(), log, deletes_version: 0, region }
    }

    /// Stores samples in one frame each.
    pub(super) fn write(&mut self, samples: &[Sent]) {
        for sent in samples {
            let mut builder = FrameBuilder::default();
            builder.start(&sent.tenant);
            builder.add_series(sent.labels.encoded());
            let series = FrameRef::New(0);
            match &sent.value {
                Value::Number(value) if sent.start_ms == 0 => builder.push(series, sent.t, *value),
                Value::Number(value) => {
                    builder.push_started(series, sent.t, sent.start_ms, *value);
                }
                Value::Histogram(value) => {
                    let start_ms = (sent.start_ms != 0).then_some(sent.start_ms);
                    builder.push_histogram(series, sent.t, start_ms, value).unwrap();
                }
            }
            self.head.apply(frames(&[&builder.finish()]));
        }
    }

    /// Closes what is older, and ships whatever is due by then.
    pub(super) async fn ship(
        &mut self,
        inbox: &Inbox,
        before_ms: TimestampMs,
        archived: Day,
    ) -> Vec<ShipmentObject> {
        self.head.apply(encode_close(before_ms));
        // Shipments have both blocks and chunks.
        self.head.compact_windows(|hour| hour % 6 != 2);
        let closed = self.head.head.closed();
        let sent = inbox.list().await.unwrap();
        let sent: Vec<_> = sent.into_iter().map(|object| object.shipment).collect();
        let due = shipments_due(self.log, &closed.days, &self.region, archived, &sent);
        let mut objects = Vec::new();
        for shipment in due {
            let (day, span) = (shipment.day, shipment.span);
            let mut series = head::testing::series_of_span(&self.head.head, day, span).unwrap();
            series.sort_by(|one, other| {
                let by_labels = compare_series(&one.labels, &other.labels);
                one.tenant.cmp(&other.tenant).then(by_labels)
            });
            let mut chunks: Vec<Vec<Vec<u8>>> = vec![Vec::new(); series.len()];
            let mut take = |at: usize, chunk: &[u8]| chunks[at].push(chunk.to_vec());
            self.head.head.closed_chunks(&series, day, span, &mut take).unwrap();
            let mut writer =
                inbox.write(shipment).unwrap().with_deletes_version(self.deletes_version);
            for (series, chunks) in series.iter().zip(&chunks).filter(|(_, c)| !c.is_empty()) {
                let chunks: Vec<&[u8]> = chunks.iter().map(Vec::as_slice).collect();
                let (tenant, labels) = (&series.tenant, &series.labels);
                let has_blocks = chunks.iter().any(|chunk| head::ShippedChunks::is_block(chunk));
                let series = ShippedSeries {
                    tenant,
                    labels,
                    series: series.series,
                    chunks: &chunks,
                    has_blocks,
                };
                writer.push(series).unwrap();
                writer.upload().await.unwrap();
            }
            objects.push(writer.finish().await.unwrap());
        }
        objects
    }

    /// Puts a receipt into the log.
    pub(super) fn receive(&mut self, merge: &FinishedMerge) {
        self.head.apply(encode_receipt(&merge.receipt(self.log)));
    }
}
