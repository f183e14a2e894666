//! An archive for tests. Its inbox and its merges are real; instead of tables it has a map of samples, so that a test can
//! compare them with what was written.

use archive::hand_over::{ArchiveStep, DayStep, FinishedMerge, Shipment, next_merge};
use archive::inbox::{Inbox, ShipmentObject};
use archive::merges::{DayPlan, MergeInput, MergePlan, Merges};
use archive::store::ArchiveStore;
use head::ShippedChunks;
use head::testing::SamplesBySeries;
use model::TimeRange;
use promql::source::SampleBlock;

/// An archive, and its compactor.
#[derive(Debug)]
pub(crate) struct TestArchive {
    /// Where it is.
    pub(crate) store: ArchiveStore,
    /// What its tables would have.
    pub(crate) samples: SamplesBySeries,
}

impl TestArchive {
    /// An empty one at `url`, or in memory for `memory:`.
    pub(crate) fn new(url: &str) -> Self {
        let store = match url {
            "memory:" => ArchiveStore::in_memory(),
            _ => ArchiveStore::open(url, &Default::default(), |_| None).unwrap(),
        };
        Self { store, samples: SamplesBySeries::new() }
    }

    /// Takes the next day out of the inbox, if there is one that is whole.
    pub(crate) async fn merge(&mut self) -> Option<FinishedMerge> {
        let (inbox, merges) = (Inbox::new(self.store.clone()), Merges::new(self.store.clone()));
        let newest = merges.newest().await.unwrap().unwrap_or_default();
        let mut objects = inbox.list().await.unwrap();
        let shipments: Vec<Shipment> = objects.iter().map(|it| it.shipment.clone()).collect();
        let next = next_merge(newest.archived, &shipments)?;
        objects.retain(|object| object.shipment.day == next.day);
        let input = |ShipmentObject { path, shipment, .. }: &ShipmentObject| MergeInput {
            path: path.clone(),
            log: shipment.log,
            span: shipment.span,
        };
        let archived = next.archived;
        let inputs = objects.iter().map(input).collect();
        let plan = DayPlan { archived, inputs, ..DayPlan::new(newest.number + 1, next.day) };
        merges.begin(MergePlan::Day(plan)).await.unwrap();
        for object in &objects {
            self.take(&inbox, object).await;
        }
        let received = objects.iter().map(|it| (it.shipment.log, it.shipment.span)).collect();
        let step = ArchiveStep::Day(DayStep { archived, received, ..DayStep::new(next.day) });
        let merge = merges.append(Some(&newest), step).await.unwrap().merge;
        for object in &objects {
            inbox.delete(object).await.unwrap();
        }
        Some(merge)
    }

    pub(super) async fn take(&mut self, inbox: &Inbox, object: &ShipmentObject) {
        let day = object.shipment.day;
        let range = TimeRange::new(day.previous().end_ms() + 1, day.end_ms());
        let (file, mut chunks) = (inbox.open(object).await.unwrap(), ShippedChunks::default());
        for tenant in file.tenants() {
            let mut rows = file.series(tenant).unwrap();
            while let Some(row) = rows.next().await.unwrap() {
                let mut block = SampleBlock::default();
                let shipped = row.chunks.iter().map(|chunk| &chunk[..]);
                chunks.read(row.series, shipped, range, &mut block).unwrap();
                let samples = block.timestamps_ms.iter().zip(&block.values);
                for (t, value) in samples {
                    add(&mut self.samples, &row.labels, *t, value.to_bits());
                }
            }
        }
    }
}

/// Adds a sample that may be there, but not with another value.
pub(crate) fn add(samples: &mut SamplesBySeries, labels: &model::Labels, t: i64, bits: u64) {
    let before = samples.entry(labels.clone()).or_default().insert(t, bits);
    assert!(before.is_none_or(|before| before == bits), "{labels} has two values at {t}");
}

/// What partitions and archive have together.
pub(crate) fn joined(archived: &SamplesBySeries, held: SamplesBySeries) -> SamplesBySeries {
    let mut all = archived.clone();
    for (labels, samples) in held {
        samples.into_iter().for_each(|(t, bits)| add(&mut all, &labels, t, bits));
    }
    all
}
