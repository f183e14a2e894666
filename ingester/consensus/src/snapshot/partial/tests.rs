//! Checkpoints that break off, between two stores in memory.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use model::storage::memory::MemoryState;
use model::storage::{StateBatch, StateStore, keys};
use proptest::collection::vec;
use proptest::prelude::*;
use proto::raft::{SnapshotHead, Way};

use super::super::transfer::{Piece, SnapshotReceiver, TransferError};
use super::super::{StateIds, read_applied};
use super::*;
use crate::codec::{self, Applied};
use crate::integrity::state_ids;
use crate::orphans::delete_orphans;
use crate::simulation::{HeldState, MemoryLog};
use crate::term::ElectionTerm;
use crate::types::{LeaderId, LogId, StoredMembership};

/// The leader's state id; the follower gives its own from 1 on.
const STID: u64 = 7;
const SENDER: u64 = 4;
/// So large that a piece has few of them.
const ROW_BYTES: usize = 100 << 10;

type Rows = BTreeMap<(Column, Vec<u8>), Vec<u8>>;

struct Leader(Arc<MemoryState>);

fn checkpoints(store: &Arc<MemoryState>, state_id: u64) -> Arc<Checkpoints> {
    let store: Arc<dyn StateStore> = Arc::<MemoryState>::clone(store);
    Checkpoints::open(store, state_id, StateIds::from(state_id + 1)).unwrap().0
}

/// Everything under a state id but `applied`, whose checksum covers the key.
fn rows(store: &MemoryState, state_id: u64) -> Rows {
    let mut rows = Rows::new();
    let (from, to) = (state_id.to_be_bytes(), (state_id + 1).to_be_bytes());
    let mut visit = |column, key: &[u8], value: &[u8]| {
        if key != keys::applied_key(state_id) {
            rows.insert((column, key[8..].to_vec()), value.to_vec());
        }
        ControlFlow::Continue(())
    };
    store.scan_instant(&from, &to, &mut visit).unwrap();
    rows
}

fn kept_keys(follower: &Checkpoints) -> Vec<(u8, u8)> {
    follower.kept_of(SENDER).iter().map(|span| (span.first_key[0], span.last_key[0])).collect()
}

impl Leader {
    /// Writes a checkpoint that covers `index`: a chunk at each of the keys, written there, and one row in
    /// every other column that no other checkpoint has.
    fn checkpoint(&self, index: u64, keys: &[u8]) {
        let mut batch = self.0.batch();
        let put = |batch: &mut StateBatch, column, key: &[u8], value: &[u8]| {
            batch.put(column, &[&STID.to_be_bytes()[..], key].concat(), value);
        };
        for key in keys {
            let mut value = vec![*key; ROW_BYTES];
            value[9..17].copy_from_slice(&index.to_le_bytes());
            put(&mut batch, Column::Chunks, &[*key], &value);
        }
        put(&mut batch, Column::Meta, &[0x10], &index.to_le_bytes());
        for column in [Column::Symbols, Column::Series, Column::Pages, Column::Metadata] {
            let before: Vec<_> = rows(&self.0, STID).into_keys().collect();
            for (_, key) in before.into_iter().filter(|(of, _)| *of == column) {
                batch.delete(column, &[&STID.to_be_bytes()[..], &key].concat());
            }
            put(&mut batch, column, &index.to_le_bytes(), b"row");
        }
        let log_id =
            Some(LogId { leader_id: LeaderId { term: ElectionTerm(1), node_id: SENDER }, index });
        let applied =
            Applied { log_id, membership: StoredMembership::default(), term_bounds: Vec::new() };
        let key = keys::applied_key(STID);
        batch.put(Column::Meta, &key, &codec::encode_applied(&key, &applied));
        self.0.write(batch).unwrap();
    }

    /// Sends the newest checkpoint in the name of `sender`, or as many pieces of it. Returns how many
    /// chunks went.
    fn send(
        &self,
        to: &Arc<Checkpoints>,
        sender: u64,
        pieces_max: usize,
    ) -> Result<(usize, Option<u64>), TransferError> {
        self.send_without(&to.kept_of(sender), to, sender, pieces_max)
    }

    fn send_without(
        &self,
        kept: &[RowSpan],
        to: &Arc<Checkpoints>,
        sender: u64,
        pieces_max: usize,
    ) -> Result<(usize, Option<u64>), TransferError> {
        let mut pieces = Vec::new();
        let view = checkpoints(&self.0, STID).view();
        let mut take = |piece: Piece| {
            pieces.push(piece);
            ControlFlow::Continue(())
        };
        view.read(kept, &mut take).unwrap();
        let (mut receiver, mut sent) = (None::<SnapshotReceiver>, 0);
        for piece in pieces.into_iter().take(pieces_max) {
            match piece {
                Piece::Applied(applied) => {
                    let way = Some(Way { from: sender, ..Way::default() });
                    let head = SnapshotHead { way, applied, resumes: None, vote: None };
                    receiver = Some(SnapshotReceiver::begin(Arc::clone(to), &head)?);
                }
                Piece::Rows(rows) => {
                    sent += rows.rows.len() / ROW_BYTES;
                    receiver.as_mut().unwrap().add(&rows)?;
                }
                Piece::Unchanged(span) => receiver.as_mut().unwrap().add_unchanged(&span)?,
                Piece::End(total) => {
                    let snapshot = receiver.take().unwrap().finish(total)?;
                    let covers = read_applied(&*self.0, STID).unwrap().log_id;
                    assert_eq!(snapshot.meta.last_log_id, covers);
                    return Ok((sent, Some(snapshot.snapshot.state_id())));
                }
            }
        }
        Ok((sent, None))
    }
}

#[test]
fn the_next_attempt_brings_what_is_missing_and_what_is_newer() {
    let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
    let follower = checkpoints(&store, 1);
    leader.checkpoint(10, &[10, 20, 30, 40, 50, 60, 70, 80, 90]);
    // The head, three pieces before the chunks, and two with three of them each.
    let (sent, installed) = leader.send(&follower, SENDER, 6).unwrap();
    assert_eq!((sent, installed), (6, None));
    assert_eq!(kept_keys(&follower), [(10, 30), (40, 60)]);
    assert_eq!(follower.kept_of(SENDER + 1), [], "another leader starts again");
    leader.checkpoint(20, &[25, 95]);
    let (sent, installed) = leader.send(&follower, SENDER, usize::MAX).unwrap();
    assert_eq!(sent, 8, "all but 40, 50 and 60");
    let state_id = installed.unwrap();
    assert_eq!(rows(&store, state_id), rows(&leader.0, STID));
    assert_eq!(follower.kept_of(SENDER), []);
}

#[test]
fn what_comes_is_counted_while_it_does_with_what_was_there_before() {
    let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
    let follower = checkpoints(&store, 1);
    leader.checkpoint(10, &[10, 20, 30, 40, 50, 60, 70, 80, 90]);
    // Each with a state id and a key of one byte, as the leader would count them.
    let rows = |count: u64| Some(count * (ROW_BYTES as u64 + 9));
    for (pieces, count) in [(5, 3), (6, 6)] {
        assert_eq!(follower.received_bytes(), None);
        let arrival = follower.begin_install();
        assert_eq!(follower.received_bytes(), Some(0));
        leader.send(&follower, SENDER, pieces).unwrap();
        assert_eq!(follower.received_bytes(), rows(count));
        drop(arrival);
    }
}

#[test]
fn an_attempt_that_ends_earlier_than_the_previous_one_keeps_the_rows_of_both() {
    let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
    let follower = checkpoints(&store, 1);
    leader.checkpoint(10, &[10, 20, 30, 40, 50, 60, 70]);
    leader.send(&follower, SENDER, 6).unwrap();
    leader.checkpoint(20, &[1, 2, 3, 4, 5]);
    // Three of the five came, which are all before the last key.
    leader.send(&follower, SENDER, 5).unwrap();
    assert_eq!(kept_keys(&follower), [(1, 3), (10, 30), (40, 60)]);
    let (sent, installed) = leader.send(&follower, SENDER, usize::MAX).unwrap();
    assert_eq!(sent, 3, "4, 5 and 70");
    assert_eq!(rows(&store, installed.unwrap()), rows(&leader.0, STID));
}

#[test]
fn what_is_kept_makes_room_for_another_checkpoint() {
    let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
    let follower = checkpoints(&store, 1);
    leader.checkpoint(10, &[10, 20, 30, 40]);
    leader.send(&follower, SENDER, 5).unwrap();
    let stale = follower.kept_of(SENDER);
    let (sent, installed) = leader.send(&follower, SENDER + 1, usize::MAX).unwrap();
    assert_eq!(sent, 4);
    assert_eq!(state_ids(&*store).unwrap(), [installed.unwrap()], "the part is deleted");
    let resumed = leader.send_without(&stale, &follower, SENDER, usize::MAX);
    assert!(matches!(resumed, Err(TransferError::NotKept)), "{resumed:?}");
}

#[tokio::test(start_paused = true)]
async fn what_nobody_goes_on_from_is_deleted_after_a_while() {
    let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
    let follower = checkpoints(&store, 1);
    leader.checkpoint(10, &[10, 20, 30, 40]);
    leader.send(&follower, SENDER, 5).unwrap();
    follower.give_up_partial();
    assert_eq!(kept_keys(&follower), [(10, 30)]);
    tokio::time::advance(KEPT_FOR).await;
    assert!(follower.has_old_partial());
    follower.give_up_partial();
    assert_eq!(follower.kept_of(SENDER), []);
    assert!(state_ids(&*store).unwrap().is_empty());
}

#[test]
fn nothing_is_kept_for_a_replica_that_is_closed() {
    let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
    let follower = checkpoints(&store, 1);
    leader.checkpoint(10, &[10, 20, 30, 40]);
    leader.send(&follower, SENDER, 5).unwrap();
    follower.forget_partial();
    assert_eq!(state_ids(&*store).unwrap(), [0; 0]);
    // Its leader has not heard yet.
    leader.send(&follower, SENDER, 5).unwrap();
    assert_eq!((follower.kept_of(SENDER), state_ids(&*store).unwrap()), (vec![], vec![]));
}

#[test]
fn a_state_whose_deletion_breaks_off_is_found_and_deleted_by_the_next_start() {
    let leader = Leader(Arc::default());
    let store = HeldState::new(Arc::<MemoryState>::clone(&leader.0));
    for deletes in 0..Column::ALL.len() {
        leader.checkpoint(10, &[10]);
        store.break_off_after(deletes);
        delete_state(&store, STID).unwrap_err();
        assert_eq!(state_ids(&store).unwrap(), [STID], "its id would be given again: {deletes}");
        delete_orphans(&MemoryLog::default(), &*leader.0, |_, _| Ok(true)).unwrap();
        assert_eq!(rows(&leader.0, STID), Rows::new(), "it looks whole: {deletes}");
    }
}

#[test]
fn a_checkpoint_that_omits_rows_without_comparing_them_is_rejected() {
    let applied = codec::encode_applied(b"applied", &Applied::default()).into();
    let head = SnapshotHead { applied, resumes: Some(Bytes::new()), ..SnapshotHead::default() };
    let begun = SnapshotReceiver::begin(checkpoints(&Arc::default(), 1), &head);
    assert!(matches!(begun, Err(TransferError::NotKept)), "{begun:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn a_resumed_checkpoint_equals_the_leaders_whatever_is_rewritten_between_attempts(
        attempts in vec((0..16_usize, prop::bool::weighted(0.2), 0..24_u8, 0..8_u8, vec(0..24_u8, 0..4)), 1..5),
    ) {
        let (leader, store) = (Leader(Arc::default()), Arc::<MemoryState>::default());
        let follower = checkpoints(&store, 1);
        leader.checkpoint(10, &[2, 4, 6, 8, 10, 12, 14, 16, 18, 20]);
        let key = |key: u8| [&STID.to_be_bytes()[..], &[key]].concat();
        let last = (usize::MAX, false, 0, 0, vec![]);
        for (version, attempt) in (1..).zip(attempts.into_iter().chain([last])) {
            let (pieces, is_older_sender, from, deleted, written) = attempt;
            let kept = if is_older_sender { vec![] } else { follower.kept_of(SENDER) };
            let (_, installed) = leader.send_without(&kept, &follower, SENDER, pieces).unwrap();
            prop_assert!(installed.is_some() || pieces < usize::MAX);
            prop_assert!(installed.is_none_or(|id| rows(&store, id) == rows(&leader.0, STID)));
            // As in a block compaction, the checkpoint covers the same entries afterwards.
            let mut batch = leader.0.batch();
            batch.delete_range(Column::Chunks, &key(from), &key(from + deleted));
            for row in written {
                let mut value = vec![0; ROW_BYTES];
                value[ROW_BYTES - 1] = version;
                batch.put(Column::Chunks, &key(row), &value);
            }
            leader.0.write(batch).unwrap();
        }
    }
}
