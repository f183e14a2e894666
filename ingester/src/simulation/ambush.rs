//! A kill that waits for its moment: when a node has just written what others will count on, and before
//! anything else has reached its disk.
//!
//! Such moments are a few milliseconds long. Kills that come at any time miss them.

use std::sync::Arc;
use std::time::Duration;

use consensus::storage::log::Mark;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::site::Site;

/// How long after the moment the node is killed, in milliseconds at most.
const DELAY_MS_MAX: u64 = 20;

/// What a node has just done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    /// It has voted.
    Vote,
    /// It has purged entries that a checkpoint covers.
    Purge,
    /// A replica has left its state behind: it goes on from another one's checkpoint, or has been deleted.
    Leave,
}

/// One that is laid, for whoever comes to its moment.
#[derive(Debug)]
pub(super) struct Ambush {
    moment: Moment,
    /// So many may pass.
    passes: u32,
    /// How often each node had done it when it was last looked at.
    seen: Vec<u64>,
    /// Who is killed, and when.
    strike: Option<(usize, Duration)>,
}

impl Moment {
    /// All of them.
    pub(super) const ALL: [Self; 3] = [Self::Vote, Self::Purge, Self::Leave];

    /// How often a node has done it.
    fn count(self, site: &Site) -> u64 {
        site.disk().log.puts(match self {
            Self::Vote => Mark::Vote,
            Self::Purge => Mark::Purged,
            Self::Leave => Mark::Discarded,
        })
    }
}

impl Ambush {
    /// Waits for a node to do this from now on, and lets so many others pass.
    pub(super) fn lay(moment: Moment, passes: u32, sites: &[Arc<Site>]) -> Self {
        let seen = sites.iter().map(|site| moment.count(site)).collect();
        Self { moment, passes, seen, strike: None }
    }

    /// The node that is to be killed now, if it is time.
    pub(super) fn spring(
        &mut self,
        sites: &[Arc<Site>],
        now: Duration,
        dice: &mut SmallRng,
    ) -> Option<usize> {
        if let Some((node, at)) = self.strike {
            return (now >= at).then_some(node);
        }
        for (node, (site, seen)) in sites.iter().zip(&mut self.seen).enumerate() {
            let count = self.moment.count(site);
            // A new disk counts from the beginning.
            if std::mem::replace(seen, count) >= count {
                continue;
            }
            if self.passes == 0 {
                let delay = Duration::from_millis(dice.random_range(0..=DELAY_MS_MAX));
                self.strike = Some((node, now + delay));
                break;
            }
            self.passes -= 1;
        }
        None
    }
}
