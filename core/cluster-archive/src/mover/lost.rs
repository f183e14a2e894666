//! Moves whose source cannot be read. The destination has to have the archive already, or the consent to begin a new one.

use archive::merges::Merges;
use cluster::ArchiveLocation;
use model::{Failure, FailureKind};
use tracing::info;

use super::unasked::is_in_memory;
use super::{Destination, Mover};

/// Why the source cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    InMemory,
    NodeLeft,
    /// Its location is empty. It may only be unmounted.
    Emptied {
        /// Whether that is the directory of this node, which no other node can check.
        is_own: bool,
    },
}

impl Mover {
    pub(super) async fn loss(&self, location: &ArchiveLocation) -> Option<Loss> {
        let (store, is_own) = match location {
            ArchiveLocation::Url(_) if is_in_memory(location) => return Some(Loss::InMemory),
            ArchiveLocation::Url(url) => (self.stores.at(url), false),
            ArchiveLocation::Node(node) if *node == self.ingester.id => {
                (self.stores.own_folder(), true)
            }
            ArchiveLocation::Node(node) => {
                let is_there = self.ingester.topology.current().nodes.contains_key(node);
                return (!is_there).then_some(Loss::NodeLeft);
            }
        };
        let is_emptied =
            self.ingester.member().has_handed_over && store.ok()?.owner().await.ok()?.is_none();
        is_emptied.then_some(Loss::Emptied { is_own })
    }

    /// Uses the destination as it is.
    pub(super) async fn replace(&self, loss: Loss, to: &Destination) -> Result<(), Failure> {
        let is_duty =
            loss == Loss::Emptied { is_own: true } || self.ingester.meta.ensure_leads().await?;
        let known = self.ingester.writer.handed_over();
        // An empty destination stays unclaimed, so that `varve archive accept-loss` recognizes it.
        if to.store.owner().await?.is_none() {
            if !is_duty {
                return Ok(());
            }
            if known.merge > 0 && !self.ingester.begin_new_archive(&to.store).await? {
                return Err(loss.failure(to));
            }
        }
        let joined = self.join(&to.store).await?;
        if !is_duty {
            return Ok(());
        }
        let (last, left_for) = Merges::new(to.store.clone()).last_here().await?;
        let is_incomplete = match loss {
            // An unfinished copy must not replace a source that may come back.
            Loss::Emptied { .. } => left_for.is_none() && known.is_ahead_of(last.as_ref()),
            Loss::InMemory | Loss::NodeLeft => known.merge > 0 && last.is_none(),
        };
        if is_incomplete {
            return Err(loss.failure(to));
        }
        joined?;
        self.ingester.archive_site(to.store.clone()).reopen(None).await?;
        self.ingester.publish_deletes(&to.store).await?;
        if self.switch(to).await? {
            info!(archive = %to.store, "the archive was lost, and another copy replaces it");
        }
        Ok(())
    }
}

impl Loss {
    fn failure(self, to: &Destination) -> Failure {
        let cause = match self {
            Self::InMemory => "the archive was moved to memory",
            Self::NodeLeft => "the node that has the archive in its directory has left the cluster",
            Self::Emptied { .. } => "the archive's location is empty",
        };
        let text = format!(
            "{cause}, and {} lacks its samples; move the archive to a location that has them, such as its previous one \
             or a copy; to continue without them, run varve archive accept-loss on an empty destination",
            to.store
        );
        Failure::new(FailureKind::Unavailable, "err-varve-archive-move", text)
    }
}
