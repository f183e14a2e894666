//! The ingester of one node, asked about some of its partitions.
//!
//! The ingester role implements it. A client is made of these: the node's own ingester is called, those of
//! others are reached over gRPC, and nobody above can tell which is which.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use model::cardinality::{LabelCardinalityQuery, PairPosition};
use model::failure::FailureCause;
use model::{Failure, Labels, PartitionId};
use promql::fragment::Fragment;

use super::read_proof::ProofSlot;
use super::reads::Consistency;
use super::records::RecordsNode;
use super::{
    AppendAck, CachedSteps, Destination, Exemplar, FamilyMetadata, FragmentStream,
    PartialCardinality, SeriesExemplars, SeriesRequest,
};
use crate::topology::Leader;

/// The outcome of one frame at one node.
pub type AppendOutcome = Result<AppendAck, NodeError>;

/// One node's ingester.
#[async_trait]
pub trait IngesterNode: fmt::Debug + Send + Sync + 'static {
    /// Checks, without a call, that the node is not known to have been removed.
    ///
    /// # Errors
    /// When it was removed as permanently stopped.
    fn check_not_removed(&self) -> Result<(), NodeError> {
        Ok(())
    }

    /// As [`super::IngesterClient::append`], for a partition that the node is believed to lead.
    ///
    /// # Errors
    /// Says whether another node may do better.
    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, NodeError>;

    /// As [`IngesterNode::append`], for a batch. Returns one outcome per frame, in their order.
    async fn append_all(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        join_all(frames.into_iter().map(|(to, frame)| self.append(to, frame))).await
    }

    /// As [`super::IngesterReader::run_since`], for some partitions. All of them answer, or none. `known` is
    /// `None` for a caller that keeps nothing.
    ///
    /// # Errors
    /// As [`IngesterNode::append`]; so do the failures of the stream.
    async fn run(
        &self,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
        scope: ReadScope,
    ) -> Result<FragmentStream, NodeError>;

    /// Answers a question about labels, metadata or exemplars for some partitions.
    ///
    /// # Errors
    /// As [`IngesterNode::append`].
    async fn ask(&self, question: IndexQuery, scope: ReadScope) -> Result<IndexAnswer, NodeError>;

    /// The records that the node keeps beside samples. `None` if it keeps none.
    fn records(&self) -> Option<Arc<dyn RecordsNode>> {
        None
    }
}

/// What a read is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadScope {
    /// Partitions that the node has, each once, ascending.
    pub partitions: Vec<PartitionId>,
    /// Epoch of the routes by which they were chosen.
    pub epoch: u64,
    /// How fresh the answer has to be.
    pub consistency: Consistency,
    /// Present if the caller confirms the leaders of a strong read by itself.
    pub proof: Option<ProofSlot>,
}

/// A question that is answered in one piece.
#[derive(Debug, Clone)]
pub struct IndexQuery {
    /// What is asked for.
    pub subject: IndexQueryKind,
    /// Of which series; only the tenant counts for metadata.
    pub request: SeriesRequest,
}

/// What can be asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IndexQueryKind {
    /// Labels of series.
    Series,
    /// Label names.
    LabelNames,
    /// Values of this label.
    LabelValues(String),
    /// Metadata of this family, or of all.
    Metadata(Option<String>),
    /// Exemplars.
    Exemplars,
    /// Series and what they are made of: the label pairs after this position, or the first ones.
    Cardinality(Option<PairPosition>),
    /// What the labels of the chosen series are.
    LabelCardinality(LabelCardinalityQuery),
}

/// The answer to a [`IndexQuery`]: one of the lists, by its subject.
#[derive(Debug, Clone, Default)]
pub struct IndexAnswer {
    /// Labels of series: sorted, each once.
    pub series: Vec<Labels>,
    /// Label names or values: sorted, each once.
    pub texts: Vec<String>,
    /// Metadata: sorted, each family once.
    pub families: Vec<FamilyMetadata>,
    /// Exemplars: sorted by series, each once.
    pub exemplars: Vec<SeriesExemplars>,
    /// What series are made of.
    pub cardinality: PartialCardinality,
}

/// Why a node has not done what it was asked for, by what the caller can do about it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// It does not lead the partition. Nothing has happened.
    #[error("{failure}")]
    NotLeader {
        /// For the user, if nobody leads it.
        failure: Failure,
        /// Who does, as far as the node knows.
        leader: Option<Leader>,
    },
    /// The caller's routes are older than the node's. Nothing has happened.
    #[error("{failure}")]
    StaleRoutes {
        /// For the user, if they do not become newer.
        failure: Failure,
        /// Epoch of the node's routes.
        epoch: u64,
    },
    /// The node cannot be reached, or was lost on the way: whether anything has happened is unknown.
    /// Reads and appends can be repeated.
    #[error("{0}")]
    Lost(Failure),
    /// No other node would say anything else.
    #[error("{0}")]
    Final(Failure),
}

impl IndexAnswer {
    /// Answers of several nodes to one question, which wants at most `limit` entries (0 for all). What they say
    /// of cardinality is for a [`CardinalityMerger`](super::CardinalityMerger) instead.
    #[must_use]
    pub fn merge(mut answers: Vec<Self>, limit: usize) -> Self {
        if answers.len() <= 1 {
            return answers.pop().unwrap_or_default();
        }
        let (mut all, mut by_series) = (Self::default(), BTreeMap::<Labels, Vec<Exemplar>>::new());
        for answer in answers {
            let Self { series, texts, families, exemplars, cardinality: _ } = answer;
            all.series.extend(series);
            all.texts.extend(texts);
            all.families.extend(families);
            for SeriesExemplars { labels, exemplars } in exemplars {
                by_series.entry(labels).or_default().extend(exemplars);
            }
        }
        sort_some(&mut all.series, limit);
        sort_some(&mut all.texts, limit);
        all.families.sort_by(|left, right| left.family.cmp(&right.family));
        all.families.dedup_by(|later, first| later.family == first.family);
        let exemplars = by_series.into_iter().map(|(labels, mut exemplars)| {
            exemplars.sort_by_key(|exemplar| exemplar.timestamp_ms);
            SeriesExemplars { labels, exemplars }
        });
        all.exemplars = exemplars.collect();
        all
    }
}

fn sort_some<T: Ord>(list: &mut Vec<T>, limit: usize) {
    list.sort_unstable();
    list.dedup();
    if limit > 0 {
        list.truncate(limit);
    }
}

impl NodeError {
    /// The error for the user if nothing helps.
    #[must_use]
    pub fn into_failure(self) -> Failure {
        match self {
            Self::NotLeader { failure, .. }
            | Self::StaleRoutes { failure, .. }
            | Self::Lost(failure)
            | Self::Final(failure) => failure,
        }
    }
}

impl From<Failure> for NodeError {
    fn from(failure: Failure) -> Self {
        const LOST: [FailureCause; 3] = [
            FailureCause::OutcomeUnknown,
            FailureCause::NodeUnreachable,
            FailureCause::MalformedAnswer,
        ];
        if failure.is(FailureCause::NoLeader) {
            Self::NotLeader { failure, leader: None }
        } else if failure.is(FailureCause::StaleRoutes) {
            Self::StaleRoutes { failure, epoch: 0 }
        } else if failure.is_any(&LOST) {
            Self::Lost(failure)
        } else {
            Self::Final(failure)
        }
    }
}
