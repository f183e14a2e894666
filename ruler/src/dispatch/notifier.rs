//! Notifies receivers, and writes what they know.

use std::sync::Arc;
use std::time::Duration;

use alerting::notice::NotificationLogEntry;
use chassis::Context;
use cluster::TopologyWatch;
use cluster::records::{Fence, RecordWrite, RecordWriteError, RulerLease};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use model::TimestampMs;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};

use super::flush::{Flush, FlushMessage};
use super::stand_in::StandIn;
use super::store::{AlertStore, Tenant};
use super::tenant_alerts::GroupId;
use crate::outages::Outages;
use crate::records::packed::pack;
use crate::routing::delivery::Kept;

/// The shortest time that receivers have to take a message, as in Alertmanager.
const DELIVERY_TIMEOUT_MIN: Duration = Duration::from_secs(10);

/// A notification that has not arrived after this time counts as failing, although it is still retried.
const FAILING_AFTER: Duration = Duration::from_secs(30);

/// How often it looks whether its lease is still fresh while a message is on its way.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A flush that begins later than this after its instant, or a notification that arrives later, has its own time.
pub(super) const LATE_MS: i64 = 1_000;

/// What has become of a flush.
#[derive(Debug)]
pub(super) struct FlushEnd {
    pub(super) id: GroupId,
    /// Whether this process had to stop before all was said.
    pub(super) is_cut_off: bool,
}

/// What has become of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Told {
    /// It has arrived, or has to wait for the next flush.
    Done,
    /// Perhaps somebody else has to send it.
    CutOff,
}

/// Notifies the receivers of one tenant in one term.
#[derive(Debug, Clone)]
pub(super) struct Notifier {
    pub(super) context: Context,
    pub(super) lease: Arc<dyn RulerLease>,
    pub(super) topology: TopologyWatch,
    pub(super) outages: Option<Arc<Outages>>,
    pub(super) store: Arc<AlertStore>,
    pub(super) tenant: Arc<Tenant>,
    pub(super) stand_in: Arc<StandIn>,
    /// `None` if this process [stands in](super::stand_in) for the owner.
    pub(super) fence: Option<Fence>,
}

impl Notifier {
    pub(super) fn now_ms(&self) -> TimestampMs {
        self.context.clock.now_ms()
    }

    /// Whether nobody else can own the tenant.
    pub(super) fn may_tell(&self) -> bool {
        // In this order: the reply that renews a lease may take the tenant away.
        self.lease.is_fresh()
            && self.fence.as_ref().is_some_and(|fence| {
                self.lease.units().borrow().get(&fence.unit) == Some(&fence.term)
            })
    }

    /// Sends all messages of a flush, each in a task of its own: none waits for another receiver, nor until a long text is
    /// written. They are on their way when this returns. `is_alone` if it is not known whether this process owns the tenant.
    pub(super) fn tell_all(
        &self,
        id: GroupId,
        mut flush: Flush,
        is_alone: bool,
    ) -> BoxFuture<'static, FlushEnd> {
        let messages = std::mem::take(&mut flush.messages);
        let deadline = Instant::now() + flush.interval().max(DELIVERY_TIMEOUT_MIN);
        let flush = Arc::new(flush);
        let tell = |message: FlushMessage| {
            let (notifier, flush) = (self.clone(), Arc::clone(&flush));
            let telling = async move { notifier.tell(&flush, message, deadline, is_alone).await };
            AbortOnDropHandle::new(self.context.tasks.spawn("notification", telling))
        };
        let told = join_all(messages.into_iter().map(tell));
        let is_cut_off = told.map(|told| told.iter().any(|it| !matches!(it, Ok(Told::Done))));
        is_cut_off.map(|is_cut_off| FlushEnd { id, is_cut_off }).boxed()
    }

    async fn tell(
        &self,
        flush: &Flush,
        message: FlushMessage,
        deadline: Instant,
        is_alone: bool,
    ) -> Told {
        let FlushMessage { integration, notice_key, update } = message;
        let mut notice = update.notice.clone();
        if !update.alerts.is_empty() {
            let Some(receiver) = flush.receiver() else { return Told::Done };
            let notification = flush.notification(receiver, &update);
            let deliver = &flush.routing.deliver;
            let delivery = deliver.deliver(integration, &notification, &notice.kept, deadline);
            let name = format!("{}/{}", receiver.name, receiver.integration_key(integration));
            let delivery = self.track(delivery, &name, flush.interval());
            let delivered = tokio::select! {
                biased;
                // The tenant's next owner sends the notification.
                () = self.lease_lost(), if !is_alone => return Told::CutOff,
                delivered = delivery => delivered,
            };
            match delivered {
                Ok(kept) => {
                    notice.kept = kept;
                    // What arrives late is repeated later, too.
                    let late_ms = self.now_ms() - notice.at_ms;
                    notice.at_ms += if late_ms > LATE_MS { late_ms } else { 0 };
                }
                Err(reason) => {
                    let integration = receiver.integration_key(integration);
                    warn!(
                        tenant = %self.tenant.id,
                        receiver = receiver.name,
                        integration,
                        group = flush.group_key,
                        reason,
                        "failed to deliver notification; retrying after group_interval"
                    );
                    return Told::Done;
                }
            }
        }
        self.tenant.alerts.write().notices.tell(&notice_key, notice.clone());
        if is_alone {
            self.tenant.alerts.write().notices.keep(&notice_key);
        } else {
            self.write_notice(notice_key, notice).await;
        }
        Told::Done
    }

    /// Waits for a delivery, and notes whether its integration works.
    async fn track(
        &self,
        mut delivery: BoxFuture<'_, Result<Kept, String>>,
        integration: &str,
        group_interval: Duration,
    ) -> Result<Kept, String> {
        let failed = &self.tenant.failed;
        let delivered = match tokio::time::timeout(FAILING_AFTER, &mut delivery).await {
            Ok(delivered) => delivered,
            Err(_) => {
                failed.fail(integration, group_interval);
                delivery.await
            }
        };
        match &delivered {
            Ok(_) => failed.succeed(integration),
            Err(_) => failed.fail(integration, group_interval),
        }
        delivered
    }

    pub(super) async fn lease_lost(&self) {
        while self.may_tell() {
            tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
        }
    }

    /// Writes what receivers were told while nothing could be written.
    pub(super) async fn write_notices(&self) {
        let unwritten = self.tenant.alerts.write().notices.take_unwritten();
        join_all(unwritten.into_iter().map(|(key, notice)| self.write_notice(key, notice))).await;
    }

    async fn write_notice(&self, key: Arc<str>, notice: NotificationLogEntry) {
        let puts = vec![(key.to_string(), pack(&notice))];
        let written = self.clone().write(RecordWrite { puts, ..RecordWrite::default() }).await;
        if let Err(error) = written {
            debug!(key = &*key, %error, "failed to write notification log entry; will retry");
            self.tenant.alerts.write().notices.keep(&key);
        }
    }

    /// Writes for the tenant, unless somebody else owns it by now.
    pub(super) fn write(
        self,
        write: RecordWrite,
    ) -> BoxFuture<'static, Result<u64, RecordWriteError>> {
        let write = RecordWrite { fence: self.fence.clone(), ..write };
        async move { self.store.records.write(write).await }.boxed()
    }
}
