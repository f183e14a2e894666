//! One replica of a Raft group: opened, led, proposed to, read from, checkpointed and stopped here.
//!
//! A group with one voter leads itself: it is elected at once when it starts, and stays. Reads need
//! no round of messages then, only the flag that it leads and has applied what it found in its log
//! ([`Group::may_read`]). With more voters a read asks a majority whether this replica still leads
//! ([`Group::ensure_linearizable`]); no clock is trusted, unless the reader does ([`Group::ensure_lease`]).

pub(crate) mod claim;
pub(crate) mod fence;
mod follower_lag;
mod health;
pub(crate) mod lagging_voters;
mod leadership;
pub(crate) mod members;
mod progress;
mod purge;
mod renewal;
pub(crate) mod run;
pub(crate) mod status;
mod stop;

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use chassis::Tasks;
use model::machine::{GroupId, Machine};
use model::storage::StorageError;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, InitializeError, RaftError};
use openraft::impls::OneshotResponder;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{LinearizerOption, Raft, RaftMetrics, ReadPolicy};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::codec::Applied;
use crate::log_writer::ProposalCount;
use crate::replicas::{LocalReplica, Replicas};
use crate::snapshot::Checkpoints;
use crate::state_machine::StateMachine;
use crate::transport::Transport;
use crate::types::{Command, Member, TypeConfig};
use crate::{early_election, lease};
use fence::TermFence;
use leadership::Leadership;
use run::{LogParts, Run, RunParts};

/// How long a checkpoint may take before it is asked for once more.
const CHECKPOINT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a read, or a new leader's first write, waits for a majority to confirm the leader.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// What a replica is opened with.
#[derive(Debug)]
pub(crate) struct GroupParts<M> {
    /// Which replica of which group.
    pub(crate) id: GroupId,
    /// The node, if a replica without a log is to found the group, as its only voter. Otherwise it waits for a leader
    /// to take it in.
    pub(crate) founder: Option<u64>,
    /// Where its log is.
    pub(crate) log: LogParts,
    /// Reaches replicas on other nodes.
    pub(crate) transport: Transport,
    /// Has their messages find this one.
    pub(crate) replicas: Replicas,
    /// The replica's checkpoints.
    pub(crate) checkpoints: Arc<Checkpoints>,
    /// What the last of them covers.
    pub(crate) applied: Applied,
    /// The machine, restored from it.
    pub(crate) machine: Arc<M>,
}

/// A replica of a Raft group that runs on this node, with the machine that it replicates.
pub struct Group<M> {
    id: GroupId,
    /// Another one takes its place when the replica is restarted.
    run: ArcSwap<Run>,
    checkpoints: Arc<Checkpoints>,
    leadership: Arc<Leadership>,
    /// Keeps `leadership` up to date, as long as the core runs.
    following: Mutex<Option<JoinHandle<()>>>,
    machine: Arc<M>,
    transport: Transport,
    replicas: Replicas,
    proposed: ProposalCount,
    /// What the checkpoint before the last one covers; the log is kept from there for followers.
    covered: Mutex<Option<u64>>,
    lags: Mutex<follower_lag::FollowerLags>,
}

/// A command on its way through a group. Whoever drops it does not take it back.
#[derive(Debug)]
pub struct Proposal<R> {
    group: GroupId,
    answer: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
    reply: PhantomData<fn() -> R>,
}

/// Why a group cannot do what was asked.
#[derive(Debug, Clone, thiserror::Error)]
pub enum GroupError {
    /// Storage failed; nothing is acknowledged any more.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The replica has stopped, by itself or because it was told to.
    #[error("{group} has stopped: {reason}")]
    Stopped {
        /// Which group.
        group: GroupId,
        /// openraft's words.
        reason: String,
    },
    /// Its members stay what they were, or are half changed.
    #[error("the members of {group} cannot be changed now: {reason}")]
    Unchanged {
        /// Which group.
        group: GroupId,
        /// openraft's words.
        reason: String,
    },
    /// Another replica leads, or none does. Whether a proposal took effect is unknown.
    #[error("{group} has no leader here")]
    NotLeader {
        /// Which group.
        group: GroupId,
    },
}

impl<M: Machine> Group<M> {
    /// Starts the replica. One that is the only voter leads and has applied everything in its log when this
    /// returns; with more voters, or none yet, that is for the others to say.
    ///
    /// # Errors
    /// When the log cannot be read or written.
    pub(crate) async fn start(parts: GroupParts<M>, tasks: &Tasks) -> Result<Self, GroupError> {
        let GroupParts { id, founder, log, transport, replicas, .. } = parts;
        let GroupParts { checkpoints, applied, machine, .. } = parts;
        let proposed = log.writer.proposed();
        let run = RunParts {
            id,
            log,
            machine: Arc::<M>::clone(&machine),
            applied,
            checkpoints: Arc::clone(&checkpoints),
            transport: transport.clone(),
        };
        let run = Run::begin(run).await?;
        let is_new = run.is_new;
        let group = Self {
            id,
            run: ArcSwap::from_pointee(run),
            checkpoints,
            leadership: Arc::default(),
            following: Mutex::default(),
            machine,
            transport,
            replicas,
            proposed,
            covered: Mutex::default(),
            lags: Mutex::default(),
        };
        group.begin(founder.filter(|_| is_new), is_new, tasks).await?;
        Ok(group)
    }

    /// Has a run take part that was just opened, or stops it if it cannot: whoever tries again must not meet it.
    async fn begin(
        &self,
        founder: Option<u64>,
        is_new: bool,
        tasks: &Tasks,
    ) -> Result<(), GroupError> {
        let initialized = match founder {
            Some(node) => self.initialize(node).await,
            None => Ok(()),
        };
        let begun = match initialized {
            Ok(()) => self.take_part(is_new, tasks).await,
            failed => failed,
        };
        if begun.is_err() {
            self.stop_within(Duration::MAX).await;
        }
        begun
    }

    /// Takes messages from now on. The only voter leads at once.
    async fn take_part(&self, is_new: bool, tasks: &Tasks) -> Result<(), GroupError> {
        let run = self.run.load_full();
        let replica = LocalReplica {
            raft: run.raft.clone(),
            checkpoints: Arc::clone(&self.checkpoints),
            committed: run.committed,
            log: run.commands.clone(),
            liveness: run.liveness.clone(),
        };
        self.replicas.add(self.id, replica.clone());
        let members = self.members_at_start().await?;
        if members.is_only_voter(self.id.replica) {
            self.lead_alone(is_new).await?;
        } else {
            early_election::begin(vec![replica], tasks);
        }
        self.follow_leadership(tasks);
        Ok(())
    }

    /// The core that runs.
    fn raft(&self) -> Raft<TypeConfig, StateMachine> {
        self.run.load().raft.clone()
    }

    /// The metrics of that core, without a clone of its handle.
    fn metrics(&self) -> WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>> {
        self.run.load().raft.metrics()
    }

    /// The metrics of its vote, its leader and its members.
    fn server_metrics(&self) -> WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>> {
        self.run.load().raft.server_metrics()
    }

    async fn initialize(&self, node: u64) -> Result<(), GroupError> {
        let members = BTreeMap::from([(self.id.replica, Member { node })]);
        match self.raft().initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(GroupError::Stopped { group: self.id, reason: error.to_string() }),
        }
    }

    /// Has the only voter lead at once, and waits until it has applied its log.
    async fn lead_alone(&self, is_new: bool) -> Result<(), GroupError> {
        if !is_new {
            // Nobody else can win, so there is no reason to wait for the election timeout.
            self.raft().trigger().elect(false).await.map_err(|fatal| self.stopped(&fatal))?;
        }
        self.wait_until(|now| {
            let applied = now.last_applied.map(|applied| applied.index);
            now.state.is_leader() && applied.is_some() && applied == now.last_log_index
        })
        .await?;
        // Whoever follows the leadership looks at these figures, which come a moment later.
        let mut server = self.server_metrics();
        while !server.borrow_watched().state.is_leader() && server.changed().await.is_ok() {}
        self.leadership.set_leads(true);
        self.leadership.is_alone.store(true, Ordering::Release);
        Ok(())
    }

    async fn wait_until(
        &self,
        is_so: impl Fn(&RaftMetrics<TypeConfig>) -> bool,
    ) -> Result<(), GroupError> {
        let mut metrics = self.metrics();
        loop {
            {
                let now = metrics.borrow_watched();
                if let Err(fatal) = &now.running_state {
                    return Err(self.stopped(fatal));
                }
                if is_so(&now) {
                    return Ok(());
                }
            }
            if metrics.changed().await.is_err() {
                return Err(self.stopped(&Fatal::Stopped));
            }
        }
    }

    /// The machine; what it shows is current while [`Group::may_read`] holds, and right after
    /// [`Group::ensure_linearizable`].
    #[must_use]
    pub const fn machine(&self) -> &Arc<M> {
        &self.machine
    }

    /// Which replica this is.
    #[must_use]
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// Whether this replica leads, as far as it knows.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.leadership.leads.load(Ordering::Acquire)
    }

    /// Whether a read that starts now sees every write that was acknowledged before, without asking
    /// anybody.
    #[must_use]
    pub fn may_read(&self) -> bool {
        self.leadership.is_alone.load(Ordering::Acquire)
    }

    /// Waits until a read that starts then sees every write that was acknowledged before this call: a majority has to
    /// say that this replica still leads (`ReadIndex`). Reads that ask at the same time share one round of messages.
    ///
    /// # Errors
    /// When another replica leads, or no majority can be reached.
    pub async fn ensure_linearizable(&self) -> Result<(), GroupError> {
        self.ensure_current(LinearizerOption::from(ReadPolicy::ReadIndex)).await
    }

    /// As [`Group::ensure_linearizable`], but takes a majority's last answer as proof for a moment. That trusts clocks
    /// to run at about the same speed.
    ///
    /// # Errors
    /// As [`Group::ensure_linearizable`].
    pub async fn ensure_lease(&self) -> Result<(), GroupError> {
        self.ensure_current(lease::read()).await
    }

    async fn ensure_current(&self, proof: LinearizerOption) -> Result<(), GroupError> {
        if self.may_read() {
            return Ok(());
        }
        let raft = self.raft();
        let read = std::pin::pin!(raft.ensure_linearizable(proof));
        match tokio::time::timeout(READ_TIMEOUT, self.with_heartbeats(read)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::Fatal(fatal))) => Err(self.stopped(&fatal)),
            Ok(Err(RaftError::APIError(_))) | Err(_) => {
                Err(GroupError::NotLeader { group: self.id })
            }
        }
    }

    /// Proposes `command`. Proposals of one caller are applied in the order of its calls.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn propose(&self, command: Bytes) -> Result<Proposal<M::Reply>, GroupError> {
        self.submit(command, None).await
    }

    async fn submit(
        &self,
        command: Bytes,
        fence: Option<TermFence>,
    ) -> Result<Proposal<M::Reply>, GroupError> {
        if self.leads() {
            self.renew_lease().await;
            self.proposed.add();
            self.run.load().sessions.expect_entry();
        }
        let (responder, answer) = OneshotResponder::new_pair();
        let sent = match fence {
            None => self.raft().client_write_ff(Command(command), Some(responder)).await,
            Some(TermFence { leader, raft }) => {
                raft.write(Command(command)).with_leader(leader).responder(responder).await
            }
        };
        sent.map_err(|fatal| self.stopped(&fatal))?;
        Ok(Proposal { group: self.id, answer, reply: PhantomData })
    }

    /// Proposes `command` and waits for the machine's reply.
    ///
    /// # Errors
    /// When it is unknown whether the command took effect.
    pub async fn execute(&self, command: Bytes) -> Result<M::Reply, GroupError> {
        self.propose(command).await?.reply().await
    }

    /// Writes and flushes a checkpoint of everything that is applied now, and has openraft purge the
    /// log behind it. Nobody waits until the purge is synced: a crash may undo it, and the next checkpoint
    /// purges again.
    ///
    /// # Errors
    /// When it did not reach the disk. The group goes on if the volume is full.
    pub async fn checkpoint(&self) -> Result<(), GroupError> {
        if self.has_all() {
            return Ok(());
        }
        let applied = self.applied_index();
        let mut ended = self.checkpoints.ended();
        loop {
            let before = ended.borrow_and_update().count;
            self.raft().trigger().snapshot().await.map_err(|fatal| self.stopped(&fatal))?;
            let end = ended.wait_for(|ended| ended.count > before);
            // openraft passes a request over as long as it has not heard that the last checkpoint ended.
            let Ok(end) = tokio::time::timeout(CHECKPOINT_RETRY_DELAY, end).await else { continue };
            let outcome = end.map_err(|_| self.stopped(&Fatal::Stopped))?.last.clone();
            if let Err(failure) = outcome {
                // The log that is kept for other replicas may be what has filled the disk.
                self.purge_idle().await.ok();
                return Err(failure.into());
            }
            // One that was under way already may have begun before the last entries were applied.
            let covered = self.checkpointed_index();
            if covered >= applied {
                return self.purge(covered).await;
            }
            if self.has_all() {
                return Ok(());
            }
        }
    }

    fn stopped(&self, fatal: &Fatal<TypeConfig>) -> GroupError {
        GroupError::Stopped { group: self.id, reason: fatal.to_string() }
    }
}

impl<M> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("id", &self.id)
            .field("leadership", &self.leadership)
            .finish_non_exhaustive()
    }
}

impl<R: Default + 'static> Proposal<R> {
    /// The machine's reply, once the command is committed and applied.
    ///
    /// # Errors
    /// When it is unknown whether the command took effect: even an error that openraft reports does
    /// not prove that the entry will never be applied.
    pub async fn reply(self) -> Result<R, GroupError> {
        let group = self.group;
        match self.answer.await {
            Ok(Ok(response)) => Ok(response.data.take().unwrap_or_default()),
            Ok(Err(ClientWriteError::ForwardToLeader(_))) | Err(_) => {
                Err(GroupError::NotLeader { group })
            }
            Ok(Err(error)) => Err(GroupError::Stopped { group, reason: error.to_string() }),
        }
    }
}

#[cfg(test)]
mod tests;
