//! What openraft runs of a replica, from when it is opened until it stops.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use model::machine::GroupId;
use openraft::{Config, Raft, SnapshotPolicy};
use tokio::sync::watch;

use super::GroupError;
use crate::codec::Applied;
use crate::commit_conflict::implied_commit;
use crate::election::ElectionTimeout;
use crate::liveness::replica::ReplicaLiveness;
use crate::log_writer::LogWriter;
use crate::network::Network;
use crate::network::acknowledged::Acknowledged;
use crate::network::shared_stream::GroupSessions;
use crate::raft_log::commands::CommandReader;
use crate::raft_log::{CacheBudget, GroupLog};
use crate::snapshot::Checkpoints;
use crate::state_machine::{AnyMachine, StateMachine};
use crate::transport::Transport;
use crate::types::{LogId, TypeConfig};

/// Between the heartbeats of a leader that is not quiescent.
pub(super) const HEARTBEAT_MS: u64 = 100;
/// Proposals that may wait for a group's core; whoever batches them keeps far fewer in flight.
const PROPOSALS_MAX: u64 = 256;
/// How many of the last entries are searched for one that must have been committed.
const TAIL_ENTRIES: usize = 32;

/// Where all groups of a node have their logs. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct LogParts {
    /// Writes them.
    pub(crate) writer: LogWriter,
    /// What they may keep in memory, all together.
    pub(crate) budget: Arc<CacheBudget>,
}

/// What a run begins with.
pub(super) struct RunParts {
    pub(super) id: GroupId,
    pub(super) log: LogParts,
    pub(super) machine: Arc<dyn AnyMachine>,
    /// What the machine has applied.
    pub(super) applied: Applied,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) transport: Transport,
}

/// One run of a replica.
pub(super) struct Run {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    /// Whether the log had nothing.
    pub(super) is_new: bool,
    /// An entry that the log shows to have been committed before this run.
    pub(super) committed: Option<LogId>,
    /// Bytes of commands that went to the log.
    pub(super) logged_bytes: Arc<AtomicU64>,
    /// The election timeout that it was started with.
    pub(super) election: ElectionTimeout,
    /// What the others have acknowledged to this replica.
    pub(super) acknowledged: Acknowledged,
    /// What heartbeats between nodes have confirmed.
    pub(super) liveness: ReplicaLiveness,
    /// Carry its entries to the others.
    pub(super) sessions: GroupSessions,
    /// What it has logged, for whoever reads it.
    pub(super) commands: CommandReader,
    /// Whether Varve has asked it to stop.
    pub(super) is_stop_requested: AtomicBool,
    /// Closed once none of openraft's tasks holds the storage any more.
    pub(super) storage_use: watch::Receiver<()>,
}

impl Run {
    /// Begins one. Nobody else MUST run the replica.
    ///
    /// # Errors
    /// When the log cannot be read or written.
    pub(super) async fn begin(parts: RunParts) -> Result<Self, GroupError> {
        let RunParts { id, log: LogParts { writer, budget }, machine, .. } = parts;
        let RunParts { applied, checkpoints, transport, .. } = parts;
        let (held, storage_use) = watch::channel(());
        let election = ElectionTimeout::of(writer.disk_latency(), &transport);
        let log = GroupLog::open(id, writer, budget, held.clone())?;
        let is_new = log.vote().is_none() && log.last().is_none();
        let tail = log.newest_entries(TAIL_ENTRIES);
        let committed = implied_commit(tail, |command| machine.uncommitted_max(command));
        let (logged_bytes, commands) = (log.logged_bytes(), log.command_reader());
        let state = StateMachine::new(machine, checkpoints, applied, log.clone(), held);
        let stopped = |reason: String| GroupError::Stopped { group: id, reason };
        let config =
            Arc::new(config(election).validate().map_err(|error| stopped(error.to_string()))?);
        let liveness = ReplicaLiveness::new(election);
        let network = Network::new(id, transport, liveness.clone());
        let acknowledged = network.acknowledged().clone();
        let sessions = network.sessions().clone();
        let raft = Raft::new(id.replica, config, network, log, state)
            .await
            .map_err(|error| stopped(error.to_string()))?;
        Ok(Self {
            raft,
            is_new,
            committed,
            logged_bytes,
            election,
            acknowledged,
            liveness,
            sessions,
            commands,
            is_stop_requested: AtomicBool::new(false),
            storage_use,
        })
    }
}

fn config(election: ElectionTimeout) -> Config {
    let Range { start, end } = election.range_ms();
    Config {
        cluster_name: "varve".to_owned(),
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: start,
        election_timeout_max: end,
        // openraft would take an idle leader for one without a quorum; `liveness` mutes those instead.
        quorum_loss_probe_interval: None,
        enable_pre_vote: Some(true),
        // A leader that restarts is elected again: only so does it learn what is committed.
        enable_leader_restore: Some(false),
        // Checkpoints are triggered by time and log size; the group itself purges behind them.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 64,
        max_append_entries: Some(64),
        api_channel_size: Some(PROPOSALS_MAX),
        api_batch_capacity: Some(64),
        state_machine_channel_size: Some(64),
        // Who has lost what it had acknowledged gets it again, until another one takes its place.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}
