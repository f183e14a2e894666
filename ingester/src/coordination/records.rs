//! The records that the log of one partition keeps beside samples, and the rulers that write them. Whoever leads the partition
//! answers for both.
//!
//! ```text
//!  ruler ── write ─► feature, limits ─► the partition's log ─► head ─► followers
//!        ── a sign of life ─► leases ─ a ruler or a unit comes or goes ─► owners of units, in the same log
//! ```
//!
//! A cluster that is older than records has some only once a person has enabled them: see [`crate::status::levels`].

mod leases;
mod rulers;
mod session;
mod units;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::Tasks;
use cluster::client::node::NodeError;
use cluster::client::records::{LEASE_TIME, RECORDS_PARTITION, RecordNews, RecordsNode};
use cluster::records::beyond_limit;
use consensus::{Group, GroupError};
use futures::stream::{self, BoxStream, StreamExt};
use head::command::encode_record_write;
use head::{Head, HeadReply};
use model::records::{
    OWNER_PREFIX, RecordEvent, RecordRefusal, RecordSet, RecordWrite, UNIT_PREFIX,
};
use model::{Failure, FailureKind};
use proto::questions::{AskReply, AskRequest};
use proto::records as pb;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

use crate::config::Config;
use crate::partitions::LocalPartitions;
use crate::partitions::append::no_leader;
use crate::status::NodeStatus;
use rulers::EnlistedRulers;
use session::Session;
use units::CLAIM_KEY;

/// Begins the keys that record the merge or the restore of a recovery copy.
pub(crate) const MERGED_PREFIX: &str = "merged/";

/// How long a follower hears nothing without news.
const SIGN_INTERVAL: Duration = Duration::from_secs(1);

/// This node's side of the records. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct LocalRecords {
    partitions: LocalPartitions,
    status: NodeStatus,
    write_timeout: Duration,
    rulers: EnlistedRulers,
    /// How long rulers may take to come back to a new leader.
    return_time: Duration,
    /// Something was written here.
    news: watch::Sender<()>,
}

/// Somebody who follows the records here.
struct Follower {
    records: LocalRecords,
    prefix: Arc<str>,
    known: Option<u64>,
    news: watch::Receiver<()>,
}

/// Takes reads and writes of records from now on, and has each unit have an owner.
pub(crate) fn start(
    partitions: LocalPartitions,
    status: NodeStatus,
    config: &Config,
    tasks: &Tasks,
) -> LocalRecords {
    let records = LocalRecords {
        partitions,
        status,
        write_timeout: Duration::from_millis(config.write_timeout_ms),
        rulers: EnlistedRulers::default(),
        // Alone, the process before this one has ended, and there is no other.
        return_time: if config.cluster.listen_address.is_some() {
            LEASE_TIME
        } else {
            Duration::ZERO
        },
        news: watch::Sender::new(()),
    };
    records.status.add_source(Arc::new(records.rulers.clone()));
    let assigning = records.clone();
    tasks.spawn_until_stopping("assign-units", async move { assigning.assign_units().await });
    records
}

impl LocalRecords {
    /// Whether this node leads the records, these have rule groups, and no ruler is enlisted.
    pub(crate) fn lacks_ruler(&self) -> bool {
        let Ok(group) = self.led_group() else { return false };
        let prefix = format!("{UNIT_PREFIX}rules/");
        self.rulers.is_empty()
            && group.machine().records(|records, _| records.below(&prefix).next().is_some())
    }

    /// The group of the partition that has the records, if it is led here.
    fn led_group(&self) -> Result<Arc<Group<Head>>, NodeError> {
        self.status.check_not_lost()?;
        let group = self.partitions.get(RECORDS_PARTITION).ok_or_else(not_leading)?.group;
        if group.leads() { Ok(group) } else { Err(not_leading()) }
    }

    /// The same, once it has everything that was acknowledged before.
    async fn current_group(&self) -> Result<Arc<Group<Head>>, NodeError> {
        let group = self.led_group()?;
        group.ensure_linearizable().await.map_err(|_| not_leading())?;
        Ok(group)
    }

    /// As [`LocalRecords::current_group`], for the periodic signs between leader and rulers. While there is no unit, and
    /// this node has been confirmed in its term, a recent quorum is enough, so that the partition can stay idle.
    ///
    /// A lease that is renewed like this is safe: a unit that the ruler gets from this node is committed later, which
    /// confirms the leader.
    async fn leading_group(&self) -> Result<Arc<Group<Head>>, NodeError> {
        let group = self.led_group()?;
        let is_idle = self.rulers.has_claimed(group.status().vote.term)
            && group.machine().records(|records, _| records.below(UNIT_PREFIX).next().is_none());
        if is_idle && group.has_quorum() { Ok(group) } else { self.current_group().await }
    }

    /// Has the log take a write, and tells everybody who follows it.
    async fn propose(
        &self,
        group: &Group<Head>,
        write: &RecordWrite,
    ) -> Result<Result<u64, RecordRefusal>, GroupError> {
        let reply = group.execute(encode_record_write(write).into()).await?;
        self.news.send_replace(());
        match reply {
            HeadReply::Records(written) => Ok(written),
            // It is never asked for frames here.
            HeadReply::Frames(_) => Err(GroupError::NotLeader { group: group.id() }),
        }
    }
}

#[async_trait]
impl RecordsNode for LocalRecords {
    async fn read(&self, prefix: &str) -> Result<RecordSet, NodeError> {
        let group = self.current_group().await?;
        self.status.check_before_read().await?;
        Ok(group.machine().records(|records, revision| {
            let records = records.below(prefix).collect();
            RecordSet { records, revision }
        }))
    }

    async fn write(&self, write: RecordWrite) -> Result<Result<u64, RecordRefusal>, NodeError> {
        let limited = write.check_size();
        limited.map_err(|limit| NodeError::Final(beyond_limit(&limit)))?;
        let mut keys = write.puts.iter().map(|(key, _)| key).chain(&write.deletes);
        let changes_units = keys.clone().any(|key| key.starts_with(UNIT_PREFIX));
        let is_reserved = |key: &&String| key.starts_with(OWNER_PREFIX) || **key == CLAIM_KEY;
        if let Some(key) = keys.find(is_reserved) {
            let text = format!("{key} can only be written by the leader of the records");
            let failure = Failure::new(FailureKind::Invalid, "err-varve-malformed-call", text);
            return Err(NodeError::Final(failure));
        }
        let group = self.led_group()?;
        if write.is_usage() {
            usage::admit(&write, &self.status, &group).await.map_err(NodeError::Final)?;
        } else {
            self.rulers.enable(&self.status).await.map_err(NodeError::Final)?;
        }
        let has_room = group.machine().records(|records, _| records.check_room(&write));
        has_room.map_err(|limit| NodeError::Final(beyond_limit(&limit)))?;
        let timeout = self.write_timeout;
        let deadline = Instant::now() + timeout;
        let written = tokio::time::timeout_at(deadline, self.propose(&group, &write)).await;
        let written = written.map_err(|_| {
            unknown(&format!("no quorum acknowledged the write within {timeout:?}"))
        })?;
        let written = written.map_err(|error| unknown(&error.to_string()))?;
        if changes_units {
            self.rulers.plan_anew();
        }
        self.status.confirm_membership(deadline).await?;
        Ok(written)
    }

    async fn follow(&self, prefix: &str, known: Option<u64>) -> Result<RecordNews, NodeError> {
        self.current_group().await?;
        // After a recovery, the caller's revision may be that of a lost entry.
        let meta = self.status.meta.group.machine();
        let was_recovered =
            meta.with_table(|table| table.recoveries.contains_key(&RECORDS_PARTITION));
        let known = known.filter(|_| !was_recovered);
        let (records, news) = (self.clone(), self.news.subscribe());
        let follower = Follower { records, prefix: prefix.into(), known, news };
        Ok(stream::try_unfold(follower, Follower::next).boxed())
    }

    async fn lease(
        &self,
        requests: BoxStream<'static, pb::LeaseRequest>,
    ) -> Result<BoxStream<'static, Result<pb::LeaseReply, Status>>, NodeError> {
        let session = Session::begin(self.clone(), requests).await?;
        Ok(stream::try_unfold(session, Session::next).boxed())
    }

    async fn ask(
        &self,
        request: AskRequest,
    ) -> Result<BoxStream<'static, Result<AskReply, Status>>, NodeError> {
        self.led_group()?;
        let asked = self.rulers.questions().ask(&request);
        asked.map_err(|status| {
            let text = status.message().to_owned();
            NodeError::Final(Failure::new(FailureKind::Unavailable, "err-varve-overloaded", text))
        })
    }
}

impl Follower {
    /// What has changed, as soon as something has; after a while, that nothing has.
    async fn next(mut self) -> Result<Option<(RecordEvent, Self)>, Failure> {
        let mut is_late = false;
        loop {
            self.news.mark_unchanged();
            let (news, revision) = {
                // Not kept while nothing happens: the replica may have to go.
                let group = self.records.led_group().map_err(NodeError::into_failure)?;
                group.machine().records(|records, revision| {
                    // After a merge, rulers of every version must compare all records with their alerts.
                    let is_merged =
                        |known| records.below(MERGED_PREFIX).any(|it| it.revision > known);
                    let known = self.known.filter(|known| !is_merged(*known));
                    (records.news(&self.prefix, known, revision), revision)
                })
            };
            self.known = Some(revision);
            let nothing = RecordEvent::Changed { puts: Vec::new(), deletes: Vec::new(), revision };
            if let Some(event) = news.map(usage::omit).or_else(|| is_late.then_some(nothing)) {
                return Ok(Some((event, self)));
            }
            is_late = tokio::time::timeout(SIGN_INTERVAL, self.news.changed()).await.is_err();
            if is_late {
                // Whoever is cut off does not know what has become of the records.
                let current = self.records.leading_group().await;
                current.map_err(NodeError::into_failure)?;
            }
        }
    }
}

fn not_leading() -> NodeError {
    NodeError::from(no_leader(RECORDS_PARTITION))
}

fn unknown(reason: &str) -> NodeError {
    let text = format!("{reason}; whether the records were written is unknown, retry");
    NodeError::from(Failure::new(FailureKind::Unavailable, "err-varve-outcome-unknown", text))
}
