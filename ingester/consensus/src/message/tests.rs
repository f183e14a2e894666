//! What one node puts into a message, another takes out again.

use openraft::raft::VoteRequest;

use super::*;
use crate::types::{Command, Payload};

const SENDER: GroupId = GroupId { partition: 3, replica: 7 };

fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term: ElectionTerm(term), node_id: 7 }, index }
}

fn vote(term: u64) -> Vote {
    Vote { leader_id: LeaderId { term: ElectionTerm(term), node_id: 7 }, committed: true }
}

fn append() -> AppendEntriesRequest<TypeConfig> {
    let entry = |index, payload| Entry { log_id: log_id(2, index), payload };
    AppendEntriesRequest {
        vote: vote(2),
        prev_log_id: Some(log_id(1, 4)),
        entries: vec![
            entry(5, Payload::Blank),
            entry(6, Payload::Normal(Command(Bytes::from_static(b"xyz")))),
        ],
        leader_commit: None,
    }
}

#[test]
fn entries_arrive_as_they_were_sent_or_not_at_all() {
    let way = way(&Bytes::from_static(&[1; 16]), SENDER, 9);
    assert_eq!((sender(&way).replica, receiver(&way).replica), (7, 9));
    let sent = put_append(way, &append());
    let taken = take_append(SENDER, sent.clone()).unwrap();
    let (taken_id, sent_id) = (taken.prev_log_id, append().prev_log_id);
    assert_eq!((taken.vote, taken_id, taken.entries), (vote(2), sent_id, append().entries));
    let mut damaged = sent.clone();
    damaged.entries[1].payload = Bytes::from_static(b"xyZ");
    let error = take_append(SENDER, damaged).unwrap_err().to_string();
    assert!(error.starts_with("entry 6 cannot be read: its checksum is"), "{error}");
    let other = GroupId { replica: 8, ..SENDER };
    assert!(take_append(other, sent).is_err(), "another replica's entries");
}

#[test]
fn entries_that_do_not_follow_one_another_are_refused() {
    let way = way(&Bytes::from_static(&[1; 16]), SENDER, 9);
    let taken = |previous: Option<LogId>, indexes: &[u64]| {
        let entries = indexes
            .iter()
            .map(|index| Entry { log_id: log_id(2, *index), payload: Payload::Blank });
        let request =
            AppendEntriesRequest { prev_log_id: previous, entries: entries.collect(), ..append() };
        take_append(SENDER, put_append(way.clone(), &request)).map(|taken| taken.entries.len())
    };
    let fifth = Some(log_id(1, 4));
    assert_eq!(taken(None, &[0, 1, 2]), Ok(3));
    assert_eq!(taken(fifth, &[5, 6]), Ok(2));
    assert_eq!(taken(fifth, &[]), Ok(0));
    for (previous, indexes, index, expected) in [
        (None, &[1][..], 1, 0),
        (fifth, &[6], 6, 5),
        (fifth, &[4, 5], 4, 5),
        (fifth, &[5, 7], 7, 6),
        (fifth, &[5, 5], 5, 6),
        (Some(log_id(1, u64::MAX)), &[0], 0, u64::MAX),
    ] {
        assert_eq!(taken(previous, indexes), Err(Malformed::OutOfOrder { index, expected }));
    }
}

#[test]
fn answers_keep_their_meaning() {
    let outcomes = [
        Ok(None),
        Ok(Some(log_id(2, 6))),
        Err(StreamAppendError::Conflict(log_id(1, 4))),
        Err(StreamAppendError::HigherVote(vote(3))),
    ];
    for outcome in outcomes {
        assert_eq!(take_appended(put_appended(&outcome)), Ok(outcome));
    }
    let request = VoteRequest::new(vote(3), Some(log_id(2, 6)));
    assert_eq!(take_vote_request(put_vote_request(&request), vote(2)), Ok(request));
    let answer = VoteResponse::new(vote(3), None, true);
    assert_eq!(take_vote_answer(put_vote_answer(&answer)), Ok(answer));
    let request = TransferLeaderRequest::new(vote(3), 9, Some(log_id(2, 6)));
    assert_eq!(take_transfer(put_transfer(&request)), Ok(request.clone()));
    let changed = TransferLeaderError::VoteChanged { expected: vote(3), actual: vote(4) };
    let short = TransferLeaderError::LogNotFlushed { expected: Some(log_id(2, 6)), actual: None };
    for answer in [Ok(()), Err(changed), Err(short)] {
        assert_eq!(take_transferred(&request, put_transferred(&answer)), Ok(answer));
    }
}

#[test]
fn a_leadership_transfer_is_understood_by_both_versions() {
    let authorized_by = |leader| VoteRequest {
        leadership_transfer_from: Some(vote(leader)),
        ..VoteRequest::new(vote(3), None)
    };
    let sent = put_vote_request(&authorized_by(1));
    assert!(sent.is_transfer, "0.5.0 reads only this field");
    assert_eq!(take_vote_request(sent, vote(2)), Ok(authorized_by(1)));
    let released = wire::VoteRequest { transfer_from: None, ..sent };
    assert_eq!(take_vote_request(released, vote(2)), Ok(authorized_by(2)));
}

#[test]
fn a_message_without_its_fields_is_malformed() {
    let empty = wire::AppendRequest::default();
    assert_eq!(take_append(SENDER, empty).unwrap_err(), Malformed::Lacks("vote"));
    let empty = wire::AppendAnswer::default();
    assert_eq!(take_appended(empty).unwrap_err(), Malformed::Lacks("outcome"));
}
