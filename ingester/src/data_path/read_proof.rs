//! How a node makes a read current: it confirms its leadership by itself, or leaves that to the caller and reports what
//! the caller needs for it ([`cluster::client::read_proof`]).

use cluster::client::node::ReadScope;
use cluster::client::read_proof::{ReadProof, SavedVote, UnconfirmedLeader};
use cluster::client::reads::Consistency;
use consensus::{Candidate, LeaderClaim};
use model::{Failure, FailureKind};

use crate::partitions::append::no_leader;
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::planted::{self, Bug};

/// Waits until reads of `partitions` are as fresh as `scope` wants, provided that the caller confirms the claims in
/// the scope's proof.
///
/// # Errors
/// When the node would have to lead one of them, and does not.
pub(super) async fn prepare_read(
    here: &LocalPartitions,
    partitions: &[LocalPartition],
    scope: &ReadScope,
) -> Result<(), Failure> {
    let mut claims = Vec::new();
    // Mostly on a single node: nobody has to be asked, so nothing is awaited.
    if !partitions.iter().all(|local| local.group.may_read()) {
        let current = partitions.iter().map(|local| make_current(local, scope));
        let current = futures::future::try_join_all(current).await?;
        claims.extend(current.into_iter().flatten());
    }
    let Some(slot) = &scope.proof else { return Ok(()) };
    let vote_of = |local: &LocalPartition| {
        local.group.saved_vote().map(|vote| (local.group.id(), reported(vote)))
    };
    let votes = here.all().iter().filter_map(vote_of).collect();
    slot.set(ReadProof { votes, claims }).map_err(|_| {
        Failure::new(FailureKind::Internal, "err-varve-internal", "a read has two proofs")
    })
}

/// Waits until a read of one partition is as fresh as `scope` wants. Returns what the caller still has to confirm.
async fn make_current(
    local: &LocalPartition,
    scope: &ReadScope,
) -> Result<Option<UnconfirmedLeader>, Failure> {
    let group = &local.group;
    let is_current = match scope.consistency {
        _ if planted::has(Bug::ReadWithoutMajority) => true,
        Consistency::Strong => {
            if scope.proof.is_some()
                && let Some(LeaderClaim { vote, voters }) = group.claim_leadership().await
            {
                let (partition, vote) = (group.id().partition, reported(vote));
                return Ok(Some(UnconfirmedLeader { partition, vote, voters }));
            }
            group.ensure_linearizable().await.is_ok()
        }
        Consistency::Lease if planted::has(Bug::EndlessLease) && group.leads() => true,
        Consistency::Lease => group.ensure_lease().await.is_ok(),
        // A replica that was never filled would answer with nothing.
        Consistency::Stale => group.is_voter(),
    };
    if is_current { Ok(None) } else { Err(no_leader(local.id)) }
}

fn reported(Candidate { term, replica }: Candidate) -> SavedVote {
    if planted::has(Bug::VotesNotCompared) {
        return SavedVote::default();
    }
    SavedVote { term, candidate: replica }
}
