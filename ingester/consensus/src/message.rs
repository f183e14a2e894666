//! Between openraft's types and the messages of `proto::raft`, both ways.
//!
//! Entries travel as their records stand in the sender's log, so that a checksum covers them from the
//! leader's memory to the follower's.

use bytes::Bytes;
use model::codec::CodecError;
use model::machine::GroupId;
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use proto::raft as wire;
use proto::raft::append_answer::Outcome;
use proto::raft::transfer_answer::Refusal;

use crate::codec;
use crate::storage::log::LogRecord;
use crate::term::ElectionTerm;
use crate::types::{Entry, LeaderId, LogId, TypeConfig, Vote};

/// What one request carries of entries, unless a single one is larger.
pub(crate) const BATCH_BYTES: usize = 1 << 20;
/// The largest command that a log takes. Nodes of the first release refuse what is larger than 16 MiB with the entries
/// that may come before it.
pub const COMMAND_BYTES_MAX: usize = 14 << 20;
/// The largest message that a replica takes: those nodes have also accepted commands of 32 MiB, which wait in their
/// logs for somebody who takes them.
pub(crate) const MESSAGE_BYTES_MAX: usize = (32 << 20) + 2 * BATCH_BYTES;

const _: () = assert!(COMMAND_BYTES_MAX + 2 * BATCH_BYTES <= 16 << 20, "no follower would take it");

/// Why a message cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Malformed {
    /// A field that always has to be there is not.
    #[error("it has no {0}")]
    Lacks(&'static str),
    /// An entry is not what was sent, or is of a newer version.
    #[error("entry {index} cannot be read: {reason}")]
    Entry {
        /// Which entry.
        index: u64,
        /// What is wrong with it.
        reason: CodecError,
    },
    /// An entry does not follow the one before it.
    #[error("received entry {index}, expected {expected}")]
    OutOfOrder {
        /// The entry's index.
        index: u64,
        /// What it should be.
        expected: u64,
    },
    /// A compressed message is damaged.
    #[error("it cannot be decompressed: {0}")]
    Compressed(String),
    /// A compressed message declares this size, which is too large.
    #[error("it has {0} bytes after decompression, more than the limit of {MESSAGE_BYTES_MAX}")]
    Oversized(usize),
}

/// From `from` to the replica `to` of its group.
pub(crate) fn way(cluster: &Bytes, from: GroupId, to: u64) -> wire::Way {
    let GroupId { partition, replica } = from;
    wire::Way { cluster: cluster.clone(), partition, from: replica, to }
}

/// The group that `way` starts from.
pub(crate) fn sender(way: &wire::Way) -> GroupId {
    GroupId { partition: way.partition, replica: way.from }
}

/// The group that `way` leads to.
pub(crate) fn receiver(way: &wire::Way) -> GroupId {
    GroupId { partition: way.partition, replica: way.to }
}

pub(crate) fn put_vote(vote: &Vote) -> wire::Vote {
    let Vote { leader_id: LeaderId { term: ElectionTerm(term), node_id }, committed } = *vote;
    wire::Vote { term, leader: node_id, committed }
}

pub(crate) fn take_vote(vote: Option<wire::Vote>) -> Result<Vote, Malformed> {
    let wire::Vote { term, leader, committed } = vote.ok_or(Malformed::Lacks("vote"))?;
    Ok(Vote { leader_id: LeaderId { term: ElectionTerm(term), node_id: leader }, committed })
}

fn put_log_id(log_id: &LogId) -> wire::LogId {
    let LogId { leader_id: LeaderId { term: ElectionTerm(term), node_id }, index } = *log_id;
    wire::LogId { term, leader: node_id, index }
}

fn take_log_id(log_id: wire::LogId) -> LogId {
    let wire::LogId { term, leader, index } = log_id;
    LogId { leader_id: LeaderId { term: ElectionTerm(term), node_id: leader }, index }
}

/// Log entries, or a heartbeat, on their `way`.
pub(crate) fn put_append(
    way: wire::Way,
    request: &AppendEntriesRequest<TypeConfig>,
) -> wire::AppendRequest {
    let sender = sender(&way);
    let entry = |entry: &Entry| {
        let LogRecord { index, header, payload } = codec::encode_entry(sender, entry);
        wire::Entry { index, header: Bytes::copy_from_slice(&header), payload }
    };
    wire::AppendRequest {
        way: Some(way),
        vote: Some(put_vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(put_log_id),
        committed: request.leader_commit.as_ref().map(put_log_id),
        entries: request.entries.iter().map(entry).collect(),
    }
}

/// What the replica `from` sent.
pub(crate) fn take_append(
    from: GroupId,
    request: wire::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    let mut expected = request.previous.map_or(0, |previous| previous.index.saturating_add(1));
    let entry = |entry: wire::Entry| {
        let wire::Entry { index, header, payload } = entry;
        // openraft takes them as they come, and a gap would be as good as committed.
        if index != expected {
            return Err(Malformed::OutOfOrder { index, expected });
        }
        expected = expected.saturating_add(1);
        let header = (*header).try_into().map_err(|_| CodecError::Cut);
        let read = header
            .and_then(|header| codec::decode_record(from, &LogRecord { index, header, payload }));
        read.map_err(|reason| Malformed::Entry { index, reason })
    };
    Ok(AppendEntriesRequest {
        vote: take_vote(request.vote)?,
        prev_log_id: request.previous.map(take_log_id),
        leader_commit: request.committed.map(take_log_id),
        entries: request.entries.into_iter().map(entry).collect::<Result<_, _>>()?,
    })
}

pub(crate) fn put_appended(outcome: &StreamAppendResult<TypeConfig>) -> wire::AppendAnswer {
    let outcome = match outcome {
        Ok(last) => Outcome::Matching(wire::Matching { last: last.as_ref().map(put_log_id) }),
        Err(StreamAppendError::Conflict(at)) => Outcome::Conflict(put_log_id(at)),
        Err(StreamAppendError::HigherVote(vote)) => Outcome::Higher(put_vote(vote)),
    };
    wire::AppendAnswer { outcome: Some(outcome) }
}

pub(crate) fn take_appended(
    answer: wire::AppendAnswer,
) -> Result<StreamAppendResult<TypeConfig>, Malformed> {
    Ok(match answer.outcome.ok_or(Malformed::Lacks("outcome"))? {
        Outcome::Matching(matching) => Ok(matching.last.map(take_log_id)),
        Outcome::Conflict(at) => Err(StreamAppendError::Conflict(take_log_id(at))),
        Outcome::Higher(vote) => Err(StreamAppendError::HigherVote(take_vote(Some(vote))?)),
    })
}

pub(crate) fn put_vote_request(request: &VoteRequest<TypeConfig>) -> wire::VoteRequest {
    wire::VoteRequest {
        vote: Some(put_vote(&request.vote)),
        last: request.last_log_id.as_ref().map(put_log_id),
        is_transfer: request.leadership_transfer_from.is_some(),
        transfer_from: request.leadership_transfer_from.as_ref().map(put_vote),
    }
}

/// A transfer by a version before 0.6.0 does not name its leader. As in that version, it counts as authorized by the
/// leader that the receiver follows, which is `own_vote`.
pub(crate) fn take_vote_request(
    request: wire::VoteRequest,
    own_vote: Vote,
) -> Result<VoteRequest<TypeConfig>, Malformed> {
    let leadership_transfer_from = match request.transfer_from {
        Some(leader) => Some(take_vote(Some(leader))?),
        None => request.is_transfer.then_some(own_vote),
    };
    Ok(VoteRequest {
        vote: take_vote(request.vote)?,
        last_log_id: request.last.map(take_log_id),
        leadership_transfer_from,
    })
}

pub(crate) fn put_vote_answer(answer: &VoteResponse<TypeConfig>) -> wire::VoteAnswer {
    wire::VoteAnswer {
        vote: Some(put_vote(&answer.vote)),
        is_granted: answer.vote_granted,
        last: answer.last_log_id.as_ref().map(put_log_id),
    }
}

pub(crate) fn take_vote_answer(
    answer: wire::VoteAnswer,
) -> Result<VoteResponse<TypeConfig>, Malformed> {
    Ok(VoteResponse {
        vote: take_vote(answer.vote)?,
        vote_granted: answer.is_granted,
        last_log_id: answer.last.map(take_log_id),
    })
}

pub(crate) fn put_transfer(request: &TransferLeaderRequest<TypeConfig>) -> wire::TransferRequest {
    wire::TransferRequest {
        vote: Some(put_vote(request.from_leader())),
        last: request.last_log_id().map(put_log_id),
        next_leader: *request.to_node_id(),
    }
}

pub(crate) fn take_transfer(
    request: wire::TransferRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, Malformed> {
    let vote = take_vote(request.vote)?;
    Ok(TransferLeaderRequest::new(vote, request.next_leader, request.last.map(take_log_id)))
}

pub(crate) fn put_transferred(answer: &TransferLeaderResponse<TypeConfig>) -> wire::TransferAnswer {
    let refusal = answer.as_ref().err().map(|error| match error {
        TransferLeaderError::VoteChanged { actual, .. } => Refusal::Vote(put_vote(actual)),
        TransferLeaderError::LogNotFlushed { actual, .. } => {
            Refusal::Log(wire::Matching { last: actual.as_ref().map(put_log_id) })
        }
    });
    wire::TransferAnswer { refusal }
}

/// The answer to `request`, which knows what the refusal leaves out.
pub(crate) fn take_transferred(
    request: &TransferLeaderRequest<TypeConfig>,
    answer: wire::TransferAnswer,
) -> Result<TransferLeaderResponse<TypeConfig>, Malformed> {
    Ok(match answer.refusal {
        None => Ok(()),
        Some(Refusal::Vote(vote)) => Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: take_vote(Some(vote))?,
        }),
        Some(Refusal::Log(log)) => Err(TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: log.last.map(take_log_id),
        }),
    })
}

#[cfg(test)]
mod tests;
