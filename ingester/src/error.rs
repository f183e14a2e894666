//! Why an ingester cannot start, or did not stop cleanly.

use std::io;
use std::path::{Path, PathBuf};

use config::RangeError;
use consensus::{GroupError, OpenError};
use head::HeadError;
use model::storage::StorageError;
use rustix::fs::{Access, StatVfsMountFlags, access, statvfs};
use rustix::io::Errno;
use uuid::Uuid;

/// Why an ingester cannot start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is out of its range.
    #[error(transparent)]
    Config(#[from] RangeError),
    /// The key for secrets cannot be used.
    #[error(transparent)]
    SecretsKey(#[from] archive::copies::SecretsError),
    /// The storage folder cannot be created.
    #[error("cannot create the directory {}; choose another with --storage.path", path.display())]
    Folder {
        /// The folder.
        path: PathBuf,
        /// The system's words.
        #[source]
        source: io::Error,
    },
    /// The data directory cannot be written, whatever its permissions.
    #[error(
        "{} is on a read-only file system; choose another --storage.path, or mount it writable; under systemd, add it to \
         ReadWritePaths= with `systemctl edit varve`",
        path.display()
    )]
    ReadOnly {
        /// The directory.
        path: PathBuf,
    },
    /// The permissions of a data directory exclude this process.
    #[error(
        "this user may not write to {}; run Varve as the owner of its data, or change the owner with `chown -R`",
        path.display()
    )]
    Denied {
        /// The directory.
        path: PathBuf,
    },
    /// The file of `varve archive restore` cannot be used.
    #[error(
        "cannot start from {}: {reason}; run `varve archive restore` again, as this user and with an empty directory",
        path.display()
    )]
    Restore {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// There is nothing to recover.
    #[error("{} contains no node storage; specify the node's directory with --storage.path", path.display())]
    NoStorage {
        /// The folder.
        path: PathBuf,
    },
    /// The system has no thread to give.
    #[error("cannot start the log writer's threads")]
    Thread(#[source] io::Error),
    /// A replica lacks something that was acknowledged.
    #[error(
        "{what}; the node cannot start from it: `varve recover --storage.path=…` shows what would be lost, and \
         removes it with --apply"
    )]
    Damaged {
        /// Which replica, what it has, and what is wrong.
        what: String,
    },
    /// The series of the node's replicas do not fit into its memory.
    #[error(
        "the {series} series of this node do not fit into the {usable_mib} MiB of memory that it may use; nothing was \
         deleted; give it {needed_mib} MiB"
    )]
    NoMemory {
        /// The series of all checkpoints.
        series: u64,
        /// The memory that the process may use.
        usable_mib: u64,
        /// The memory that the series are expected to need.
        needed_mib: u64,
    },
    /// The log and the meta group are of different clusters.
    #[error(
        "the node record belongs to cluster {node}, but the meta group to cluster {meta}: the directories raft and \
         state do not belong together; restore both from the same backup, `varve recover` cannot repair this"
    )]
    OtherCluster {
        /// By the node record.
        node: Uuid,
        /// By the meta group.
        meta: Uuid,
    },
    /// The node cannot have a place in its cluster.
    #[error("{0}")]
    Cluster(String),
    /// Files of a database are not what was written.
    #[error("{0}")]
    Unreadable(String),
    /// The storage failed.
    #[error("{0}")]
    Failed(String),
    /// What is in the folder cannot be started from.
    #[error("cannot start from {}: {reason}", path.display())]
    Unusable {
        /// The folder.
        path: PathBuf,
        /// Why.
        reason: Box<Self>,
    },
    /// The same, of a node that can do without it if the others have what it had.
    #[error(
        "cannot start from {}: {reason}; or let the others replace it: when `varve cluster status` on one of them \
         shows no partition without a leader, move {} away and start this node again, which then joins as a new \
         node and replicates all data from them",
        path.display(),
        path.display()
    )]
    Replaceable {
        /// The folder.
        path: PathBuf,
        /// Why.
        reason: Box<Self>,
    },
}

impl Error {
    /// Names the folder whose content is at fault, and what else can be done with it if there are others.
    pub(crate) fn at(self, path: &Path, has_others: bool) -> Self {
        let path = path.to_owned();
        match self {
            Self::Damaged { .. } | Self::Unreadable(_) if has_others => {
                Self::Replaceable { path, reason: Box::new(self) }
            }
            Self::Damaged { .. }
            | Self::Unreadable(_)
            | Self::OtherCluster { .. }
            | Self::Failed(_) => Self::Unusable { path, reason: Box::new(self) },
            other => other,
        }
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Damaged { what, reason } => {
                Self::Damaged { what: format!("{what} is damaged: {reason}") }
            }
            StorageError::Unreadable { .. } => Self::Unreadable(error.to_string()),
            other => Self::Failed(other.to_string()),
        }
    }
}

/// Rejects a data directory that cannot be written, with a remedy that RocksDB's error lacks. It need not exist yet.
pub(crate) fn check_writable(path: &Path) -> Result<(), Error> {
    let absolute = std::path::absolute(path).unwrap_or_default();
    let mount = absolute.ancestors().find_map(|it| statvfs(it).ok());
    if mount.is_some_and(|it| it.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        return Err(Error::ReadOnly { path: absolute });
    }
    // The databases may be volumes of their own, below a directory of another user.
    let or_parent = |path: PathBuf| if path.exists() { path } else { absolute.clone() };
    let directories = ["raft", "state"].map(|name| or_parent(absolute.join(name)));
    let is_denied = |path: &PathBuf| access(path, Access::WRITE_OK) == Err(Errno::ACCESS);
    directories.into_iter().find(is_denied).map_or(Ok(()), |path| Err(Error::Denied { path }))
}

impl From<OpenError> for Error {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Folder { path, source } => Self::Folder { path, source },
            OpenError::Thread(source) => Self::Thread(source),
            OpenError::Damaged(what) => Self::Damaged { what },
            OpenError::NotReady(what) => Self::Failed(what),
            OpenError::Storage(error) => error.into(),
            OpenError::Group(error) => error.into(),
        }
    }
}

impl From<GroupError> for Error {
    fn from(error: GroupError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<HeadError> for Error {
    fn from(error: HeadError) -> Self {
        match error {
            HeadError::Storage(error) => error.into(),
            HeadError::Damaged { .. } => Self::Damaged { what: error.to_string() },
        }
    }
}
