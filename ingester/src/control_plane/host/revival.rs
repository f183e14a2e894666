//! What a node does when its replica of the meta group stops by itself, or needs another election timeout: it restarts
//! it.
//!
//! Without it the node would follow the table that it knew last until somebody restarts it. It goes on serving by that
//! one meanwhile. What stops the replica each time may stop all others, too, such as an entry that makes it panic: so
//! the node never ends for it, and rests longer after each attempt.

use std::sync::Arc;

use chassis::Readiness;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{error, info};

use super::Host;
use crate::control_plane::quarantine::Cooldown;
use crate::error::Error;
use crate::meta::access::MetaAccess;

/// The reason that the readiness endpoint reports.
const WORRY: &str = "it receives no cluster updates because its replica of the meta group has stopped; see the log \
     for the cause";

/// What is needed for it.
#[derive(Debug)]
pub(super) struct Revival {
    /// Locked while an attempt is under way.
    rest: Arc<Mutex<Cooldown>>,
    /// Tells people what to see to.
    progress: Readiness,
}

impl Revival {
    /// Nothing has stopped yet.
    pub(super) fn new(progress: Readiness) -> Self {
        Self { rest: Arc::default(), progress }
    }
}

impl Host {
    /// Has the meta group's replica run again, if it has stopped and it is time for an attempt.
    pub(super) fn revive_meta(&self, meta: &MetaAccess) {
        let failure = meta.group.failure();
        self.metrics.set_meta_stopped(failure.is_some());
        self.revival.progress.worry(failure.as_ref().map(|_| WORRY.to_owned()));
        let now_ms = Some(meta.clock.common_ms());
        if failure.is_none() && !meta.group.should_restart_for(self.election_timeout(), now_ms) {
            return;
        }
        let Ok(mut rest) = Arc::clone(&self.revival.rest).try_lock_owned() else { return };
        if !rest.may_try(Instant::now()) {
            return;
        }
        match &failure {
            Some(reason) => {
                error!(reason, "meta group replica stopped; restarting it");
            }
            None => info!("restarting the meta group replica with a new election timeout"),
        }
        let (opener, group) = (self.opener.clone(), Arc::clone(&meta.group));
        let reviving = async move {
            let revived = match failure {
                Some(_) => opener.restart_meta(&group).await,
                None => opener.raft.restart(&group).await.map_err(Error::from),
            };
            match revived {
                Ok(()) => info!("meta group replica restarted"),
                Err(error) => error!(%error, "failed to restart the meta group replica"),
            }
            drop(rest);
        };
        self.context.tasks.spawn_until_stopping("revive", reviving);
    }

    /// Waits for an attempt that is under way.
    pub(crate) async fn await_revival(&self) {
        drop(self.revival.rest.lock().await);
    }
}
