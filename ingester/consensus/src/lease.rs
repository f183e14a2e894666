//! For how long a leader that a majority has heard may be sure that nobody else leads.
//!
//! ```text
//!  leader    speaks ──────── answers reads without asking ──┤ LEASE
//!  follower     hears it ─── votes for nobody else ─────────────────┤ election timeout
//! ```
//!
//! The difference is for clocks that do not run at the same speed.
//!
//! openraft makes followers keep that promise. A follower that starts cannot know when it last heard its leader, so it
//! begins with a full lease.
//!
//! Two have promised nothing. A group's only voter was its leader when it became that, so it leads at once.
//! And a leader that hands over has done with reads: a vote that it has asked for itself is granted.
//!
//! Followers keep it to whoever speaks, also to a leader that hears nobody and so can commit nothing. Such a leader
//! has to give way: once no majority has answered it for as long as others wait before an election, it takes no writes
//! and is silent for a multiple of that time ([`QUIET_TIMEOUTS`]), and they elect another one. If they
//! cannot, because most of them are gone, it speaks again for as long, and so on, until it is answered.
//!
//! Only responses to openraft's own requests count for a lease, never heartbeats between nodes ([`crate::liveness`]).
//!
//! On slow disks everybody waits longer before an election ([`crate::election`]), and promises more; no leader counts
//! on that.

use std::ops::Range;
use std::time::Duration;

use openraft::LinearizerOption;

/// The least time without a sign of life before a replica stands for election; also the longest in which two
/// replicas choose the same moment.
pub(crate) const ELECTION_MS: Range<u64> = 400..600;
/// How old a majority's last sign of life may be. Two heartbeats can be lost.
const LEASE_MS: u64 = 300;
/// For how many of the longest waits before an election a leader that no majority answers is silent. The others take
/// half of it to elect another one; the rest is for a second try.
pub(crate) const QUIET_TIMEOUTS: u32 = 4;

const _: () = assert!(LEASE_MS < ELECTION_MS.start, "reads would outlive the promise");

/// What a read by lease asks of a leader. With an older sign of life it waits for the next one.
pub(crate) fn read() -> LinearizerOption {
    LinearizerOption::new(Some(Duration::from_millis(LEASE_MS)), true)
}
