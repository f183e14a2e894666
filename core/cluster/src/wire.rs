//! What nodes say to each other about series and samples, as messages and back.
//!
//! ```text
//!  AppendAck, Fragment, FragmentMessage, Question, Answer ◄──► proto::ingester ◄──► bytes
//! ```
//!
//! Nothing here awaits or does IO. Whoever calls gets either a value that the rest of the tree may trust
//! as one of its own, or a [`MessageError`]: sizes, indexes, names, labels, expressions and steps are
//! checked here and nowhere else. `docs/internals/formats/ingester_rpc.md` describes the messages.

mod append;
mod ask;
mod fragment;
mod ha_pairs;
mod locate;
pub mod pushdown;
mod read_proof;
mod records;
mod resume_point;
mod run;
pub(crate) mod shard;
mod step;
mod tile;

use std::borrow::Cow;

use bytes::Bytes;
use model::matcher::RegexBudget;
use model::{Failure, FailureKind, Labels, MatchOp, Matcher, PartitionId};
use proto::ingester as pb;

use crate::client::node::ReadScope;
use crate::client::read_proof::ProofSlot;
use crate::client::reads::Consistency;

pub(crate) use append::{
    decode_ack, decode_frame, decode_refusal, encode_ack, encode_frame, encode_refusal,
};
pub(crate) use ask::{decode_question, encode_answer, encode_question, finish_answer, take_answer};
pub(crate) use fragment::{decode_fragment, encode_fragment};
pub(crate) use ha_pairs::{
    decode_elections, decode_pairs, decode_report, encode_elections, encode_pairs, encode_report,
};
pub(crate) use locate::{decode_leaders, decode_view, encode_leaders, encode_view};
pub(crate) use read_proof::{encode_proof, take_proof};
pub(crate) use records::{
    RecordPageReader, decode_units, decode_write, decode_written, encode_event, encode_write,
    encode_written,
};
pub(crate) use resume_point::{decode_known, encode_known};
pub(crate) use run::{RunReplyDecoder, encode_message};

/// The largest message between nodes. What can be larger goes in pieces.
pub(crate) const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// About how large a piece is: large enough that its overhead does not count, small enough that other
/// calls of the connection get through.
const PIECE_BYTES: usize = 1 << 20;

/// A cluster's id, as every call carries it.
pub(crate) type ClusterId = [u8; 16];

/// What is wrong with a message of another node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MessageError {
    /// It contradicts itself or what was said before.
    #[error("a message between nodes is malformed: {0}")]
    Malformed(Cow<'static, str>),
    /// A newer version sent it.
    #[error(
        "a message between nodes has {what}, which this version does not support; upgrade this node"
    )]
    Newer {
        /// What is not known.
        what: String,
    },
}

impl MessageError {
    fn newer(what: impl Into<String>) -> Self {
        Self::Newer { what: what.into() }
    }

    /// What a node answers to such a call.
    pub(crate) fn of_call(&self) -> Failure {
        match self {
            Self::Malformed(_) => {
                Failure::new(FailureKind::Invalid, "err-varve-malformed-call", self.to_string())
            }
            Self::Newer { .. } => {
                Failure::new(FailureKind::Unsupported, "err-varve-newer-call", self.to_string())
            }
        }
    }

    /// What a caller makes of such an answer of `node`.
    pub(crate) fn of_answer(&self, node: u64) -> Failure {
        let text = format!("node {node}: {self}");
        Failure::new(FailureKind::Internal, "err-varve-malformed-answer", text)
    }
}

/// A malformed message.
fn wrong(what: impl Into<Cow<'static, str>>) -> MessageError {
    MessageError::Malformed(what.into())
}

/// A part of a message that has to be there.
fn present<T>(part: Option<T>, name: &'static str) -> Result<T, MessageError> {
    part.ok_or_else(|| wrong(format!("there is no {name}")))
}

/// Where a read goes, in `cluster`.
pub(crate) fn encode_scope(cluster: ClusterId, scope: &ReadScope) -> pb::Scope {
    let ReadScope { partitions, epoch, consistency, proof } = scope;
    let consistency = match consistency {
        Consistency::Strong => pb::Consistency::Strong,
        Consistency::Lease => pb::Consistency::Lease,
        Consistency::Stale => pb::Consistency::Stale,
    };
    pb::Scope {
        cluster: Bytes::copy_from_slice(&cluster),
        route_epoch: *epoch,
        partitions: partitions.iter().map(|id| id.0).collect(),
        consistency: consistency.into(),
        accepts_proof: proof.is_some(),
    }
}

/// Undoes [`encode_scope`]; whose cluster it is has been looked at before.
pub(crate) fn decode_scope(scope: pb::Scope) -> Result<ReadScope, MessageError> {
    let pb::Scope { cluster: _, route_epoch: epoch, mut partitions, consistency, accepts_proof } =
        scope;
    let consistency = match pb::Consistency::try_from(consistency) {
        Ok(pb::Consistency::Strong) => Consistency::Strong,
        Ok(pb::Consistency::Lease) => Consistency::Lease,
        Ok(pb::Consistency::Stale) => Consistency::Stale,
        Err(_) => return Err(MessageError::newer(format!("consistency {consistency}"))),
    };
    partitions.sort_unstable();
    partitions.dedup();
    let partitions = partitions.into_iter().map(PartitionId).collect();
    Ok(ReadScope { partitions, epoch, consistency, proof: accepts_proof.then(ProofSlot::default) })
}

fn encode_matcher(matcher: &Matcher) -> pb::Matcher {
    let op = match matcher.op() {
        MatchOp::Equal => pb::matcher::Op::Equal,
        MatchOp::NotEqual => pb::matcher::Op::NotEqual,
        MatchOp::Regex => pb::matcher::Op::Regex,
        MatchOp::NotRegex => pb::matcher::Op::NotRegex,
    };
    let (name, value) = (matcher.name().to_owned(), matcher.value().to_owned());
    pb::Matcher { name, op: op.into(), value }
}

fn decode_matcher(
    matcher: &pb::Matcher,
    budget: &mut RegexBudget,
) -> Result<Matcher, MessageError> {
    let op = match pb::matcher::Op::try_from(matcher.op) {
        Ok(pb::matcher::Op::Equal) => MatchOp::Equal,
        Ok(pb::matcher::Op::NotEqual) => MatchOp::NotEqual,
        Ok(pb::matcher::Op::Regex) => MatchOp::Regex,
        Ok(pb::matcher::Op::NotRegex) => MatchOp::NotRegex,
        Err(_) => return Err(MessageError::newer(format!("matcher {}", matcher.op))),
    };
    budget.matcher(&matcher.name, op, &matcher.value).map_err(|error| wrong(error.to_string()))
}

fn decode_matchers(
    matchers: &[pb::Matcher],
    budget: &mut RegexBudget,
) -> Result<Vec<Matcher>, MessageError> {
    matchers.iter().map(|matcher| decode_matcher(matcher, budget)).collect()
}

fn encode_labels(labels: &Labels) -> Bytes {
    Bytes::copy_from_slice(labels.encoded())
}

fn decode_labels(encoded: &[u8]) -> Result<Labels, MessageError> {
    Labels::from_encoded(encoded).map_err(|error| wrong(error.to_string()))
}

#[cfg(test)]
mod tests;
