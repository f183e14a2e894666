//! What partitions answer to a fragment, as a whole.

use std::time::Duration;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::{CatalogVersion, FragmentStream, SourceId};
use cluster::shards::ShardRows;
use futures::stream::{self, StreamExt};
use model::{Failure, PartitionId, TimeRange};
use promql::annotation::Annotation;
use promql::op::OperatorRuntime;
use promql::roster::SharedRoster;

use crate::query::failure::{cut_off, routes_changed};

/// What all partitions have answered.
#[derive(Debug, Clone, Default)]
pub(crate) struct PartitionAnswers {
    partitions: Vec<AnsweredPartition>,
    /// Their tiles, each with the place of its partition.
    pub(crate) tiles: Vec<(usize, RecordBatch)>,
}

/// One partition that has answered.
#[derive(Debug, Clone)]
struct AnsweredPartition {
    source: SourceId,
    roster: SharedRoster,
    samples_read: u64,
    took: Duration,
    annotations: Vec<Annotation>,
    catalog: Option<CatalogVersion>,
    has_ended: bool,
}

impl PartitionAnswers {
    /// Answers of `sources` that have done nothing.
    pub(super) fn empty(sources: impl IntoIterator<Item = SourceId>) -> Self {
        let answered = |source| AnsweredPartition::new(source, SharedRoster::default());
        Self { partitions: sources.into_iter().map(answered).collect(), tiles: vec![] }
    }

    /// What all partitions have of one shard, as the answer of one source.
    pub(super) fn of_shard(rows: &ShardRows) -> Self {
        let source = AnsweredPartition::new(SourceId::Archive, SharedRoster::clone(&rows.roster));
        let tiles = rows.tiles.iter().map(|tile| (0, tile.clone())).collect();
        Self { partitions: vec![source], tiles }
    }

    /// Receives everything that `partitions` send, and charges `rt` for it.
    ///
    /// # Errors
    /// When a partition cannot be read, or the query's memory does not suffice.
    pub(crate) async fn receive(
        mut stream: FragmentStream,
        partitions: &[PartitionId],
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, Failure> {
        let mut answer = Self::default();
        while let Some(message) = stream.next().await {
            answer.add(message?, rt)?;
        }
        for source in partitions.iter().copied().map(SourceId::from) {
            let answered = answer.partitions.iter().find(|partition| partition.source == source);
            if !answered.ok_or_else(routes_changed)?.has_ended {
                return Err(cut_off());
            }
        }
        Ok(answer)
    }

    /// The series of each partition.
    pub(crate) fn rosters(&self) -> impl Iterator<Item = &SharedRoster> {
        self.partitions.iter().map(|partition| &partition.roster)
    }

    /// The catalog version that each partition requires.
    pub(super) fn catalog_versions(&self) -> impl Iterator<Item = Option<CatalogVersion>> {
        self.partitions.iter().map(|partition| partition.catalog)
    }

    /// How many samples all of them have read.
    pub(crate) fn samples_read(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.samples_read).fold(0, u64::saturating_add)
    }

    /// The warnings and infos of all of them.
    pub(crate) fn annotations(&self) -> impl Iterator<Item = &Annotation> {
        self.partitions.iter().flat_map(|partition| &partition.annotations)
    }

    /// Forgets the series of partitions that have sent nothing of any.
    pub(super) fn without_idle_series(mut self) -> Self {
        for (place, partition) in self.partitions.iter_mut().enumerate() {
            if self.tiles.iter().all(|(of, _)| *of != place) {
                partition.roster = SharedRoster::default();
            }
        }
        self
    }

    /// Adds what it took the same partitions to answer another question.
    pub(super) fn add_costs(&mut self, other: &Self) {
        for partition in &mut self.partitions {
            for also in other.partitions.iter().filter(|also| also.source == partition.source) {
                partition.samples_read += also.samples_read;
                partition.took += also.took;
                partition.annotations.extend_from_slice(&also.annotations);
            }
        }
    }

    /// What the partitions have done, and that none has series of its own: those are in the archive's answer.
    pub(super) fn without_series(&self) -> FragmentStream {
        let answers = self.partitions.iter().flat_map(|partition| {
            let AnsweredPartition { source, samples_read, took, .. } = *partition;
            let (roster, complete) = (SharedRoster::default(), TimeRange::ALL);
            let roster = FragmentMessage::Roster {
                source,
                roster,
                complete,
                resume_point: None,
                catalog: None,
            };
            let (counts, store_reads) = (None, None);
            let annotations = partition.annotations.clone();
            let end = FragmentMessage::End {
                source,
                samples_read,
                counts,
                took,
                annotations,
                store_reads,
            };
            [Ok(roster), Ok(end)]
        });
        stream::iter(answers.collect::<Vec<_>>()).boxed()
    }

    fn add(&mut self, message: FragmentMessage, rt: &dyn OperatorRuntime) -> Result<(), Failure> {
        let place = |partitions: &[AnsweredPartition], source| {
            // Responses of several origins may follow each other, each with the same ids.
            partitions.iter().rposition(|partition| partition.source == source).ok_or_else(cut_off)
        };
        match message {
            FragmentMessage::Roster { source, roster, catalog, .. } => {
                rt.reserve(roster.bytes())?;
                self.partitions
                    .push(AnsweredPartition { catalog, ..AnsweredPartition::new(source, roster) });
            }
            FragmentMessage::Tile { source, tile } => {
                rt.reserve(tile.get_array_memory_size())?;
                self.tiles.push((place(&self.partitions, source)?, tile));
            }
            FragmentMessage::End { source, samples_read, took, annotations, .. } => {
                let place = place(&self.partitions, source)?;
                let partition = &mut self.partitions[place];
                (partition.samples_read, partition.took) = (samples_read, took);
                (partition.annotations, partition.has_ended) = (annotations, true);
            }
        }
        Ok(())
    }
}

impl AnsweredPartition {
    /// One that has sent its roster.
    fn new(source: SourceId, roster: SharedRoster) -> Self {
        let (took, annotations) = (Duration::ZERO, vec![]);
        Self { source, roster, samples_read: 0, took, annotations, catalog: None, has_ended: false }
    }
}
