//! Divides the limit of open files, so that connections never take the descriptors that storage needs.
//!
//! The kernel assigns the lowest free descriptor. So a socket with a high number shows that few are left, and closing it
//! keeps the highest ones free without counting anything:
//!
//! ```text
//!  0 ─── outgoing connections ───┤
//!  0 ─── accepted, and the archive's ┤
//!  0 ─── files ──────────────────────────────┤ limit
//! ```

use std::io;
use std::os::fd::AsRawFd;

use rlimit::Resource;
use tracing::{debug, warn};

/// Files that a database keeps open if the limit allows; more are opened again when they are read.
const DATABASE_FILES_MAX: u32 = 4_096;

/// Descriptors that are reserved for all other files, if the limit allows.
const OTHER_FILES_MAX: u32 = 1_024;

/// One listener leaves a quarter of the sockets to others, but at least half of them up to this number.
const OTHER_SOCKETS_MIN: u32 = 2_048;

/// The limit of open files of this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenFileLimit(u32);

impl OpenFileLimit {
    /// Raises the soft limit to the hard limit.
    pub fn raise() {
        match rlimit::increase_nofile_limit(u64::MAX) {
            Ok(limit) => debug!(limit, "raised the open file limit"),
            Err(error) => warn!(%error, "cannot raise the open file limit"),
        }
    }

    /// A limit of so many files.
    #[must_use]
    pub const fn new(files: u32) -> Self {
        Self(files)
    }

    /// The soft limit as it is now.
    #[must_use]
    pub fn current() -> Self {
        let soft = Resource::NOFILE.get().ok().and_then(|(soft, _)| u32::try_from(soft).ok());
        Self(soft.unwrap_or(u32::MAX))
    }

    /// Files that each of the two databases may keep open.
    #[must_use]
    pub fn database_files(self) -> u32 {
        (self.0 / 8).min(DATABASE_FILES_MAX)
    }

    /// Connections that one listener may have, so that the other listener and outgoing connections have room, too.
    pub(crate) fn listener_connections(self) -> usize {
        let sockets = self.sockets();
        let left = (sockets / 4).max((sockets / 2).min(OTHER_SOCKETS_MIN));
        (sockets - left).max(1) as usize
    }

    /// Checks a socket that was just accepted, or that is for the archive.
    ///
    /// # Errors
    /// When its descriptor is reserved; the caller must close it.
    pub fn check_accepted(self, socket: &impl AsRawFd) -> io::Result<()> {
        self.check(socket, self.sockets())
    }

    /// Checks a socket before it connects, which may take long. These leave room for the connections of clients and other nodes.
    ///
    /// # Errors
    /// When its descriptor is reserved; the caller must close it.
    pub fn check_outgoing(self, socket: &impl AsRawFd) -> io::Result<()> {
        self.check(socket, self.sockets() - (self.sockets() / 8).min(OTHER_FILES_MAX))
    }

    /// The first descriptor that is reserved for files.
    fn sockets(self) -> u32 {
        self.0 - 2 * self.database_files() - (self.0 / 8).min(OTHER_FILES_MAX)
    }

    fn check(self, socket: &impl AsRawFd, end: u32) -> io::Result<()> {
        if socket.as_raw_fd().unsigned_abs() < end {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "too many open files: the rest of the limit of {} is reserved for storage; raise it (ulimit -n, LimitNOFILE)",
            self.0
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_follow_from_the_limit() {
        for (limit, expected) in [
            (256, (32, 160, 80)),
            (1_024, (128, 640, 320)),
            (20_000, (2_500, 13_976, 10_482)),
            (65_536, (4_096, 56_320, 42_240)),
        ] {
            let limit = OpenFileLimit(limit);
            let shares = (limit.database_files(), limit.sockets(), limit.listener_connections());
            assert_eq!(shares, expected);
        }
    }

    #[test]
    fn outgoing_connections_are_refused_before_accepted_ones() {
        let limit = OpenFileLimit(256);
        let allowed = |descriptor: i32| {
            (limit.check_outgoing(&descriptor).is_ok(), limit.check_accepted(&descriptor).is_ok())
        };
        assert_eq!([139, 140, 160].map(allowed), [(true, true), (false, true), (false, false)]);
    }
}
