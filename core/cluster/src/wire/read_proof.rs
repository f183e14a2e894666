//! The claims and votes that precede the answer to a read.

use model::machine::GroupId;
use proto::ingester as pb;

use super::{MessageError, wrong};
use crate::client::read_proof::{ProofSlot, ReadProof, SavedVote, UnconfirmedLeader};

/// The proof in `slot`, if the caller has asked for one and the node has made one.
pub(crate) fn encode_proof(slot: Option<&ProofSlot>) -> Option<pb::ReadProof> {
    let ReadProof { votes, claims } = slot?.get()?;
    let votes = votes.iter().map(|(id, vote)| pb::SavedVote {
        partition: id.partition,
        replica: id.replica,
        term: vote.term,
        candidate: vote.candidate,
    });
    let claims = claims.iter().map(|claim| {
        let voters = claim.voters.iter();
        pb::LeaderClaim {
            partition: claim.partition,
            term: claim.vote.term,
            replica: claim.vote.candidate,
            voters: voters.map(|(&replica, &node)| pb::Voter { replica, node }).collect(),
        }
    });
    Some(pb::ReadProof { votes: votes.collect(), claims: claims.collect() })
}

/// Puts `proof` into `slot`. One that nobody would check is an error, because the answer would be used unconfirmed.
pub(crate) fn take_proof(
    slot: Option<&ProofSlot>,
    proof: pb::ReadProof,
) -> Result<(), MessageError> {
    let votes = proof.votes.into_iter().map(|vote| {
        let pb::SavedVote { partition, replica, term, candidate } = vote;
        (GroupId { partition, replica }, SavedVote { term, candidate })
    });
    let claims = proof.claims.into_iter().map(|claim| UnconfirmedLeader {
        partition: claim.partition,
        vote: SavedVote { term: claim.term, candidate: claim.replica },
        voters: claim.voters.iter().map(|voter| (voter.replica, voter.node)).collect(),
    });
    let proof = ReadProof { votes: votes.collect(), claims: claims.collect() };
    slot.and_then(|slot| slot.set(proof).ok()).ok_or_else(|| wrong("a read proof is unexpected"))
}
