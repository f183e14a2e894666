//! The life cycle of a cluster's archive: where it is, who may write to it, and how it is moved, backed up and restored.
//!
//! The meta group's table has the archive's location. Every process follows it with a [`ProcessArchive`], and passes the
//! store on to its roles ([`ArchiveUsers`]). A process with an ingester also takes part in the decisions, as an
//! [`ArchiveNode`]. No role is known here: [`ingester`] has the traits that the ingester implements.
//!
//! | modules | job |
//! |---|---|
//! | [`process_archive`], [`follower`], [`status`] | opens the store at the table's location, follows changes, and reports its state |
//! | [`founding`], [`local`], [`emptied`] | proposes the first location; handles an archive in the directory of one of several nodes; begins a new one after a loss |
//! | [`lease`], [`fence`], [`older_data`] | keeps a copy of a data directory, or a replaced cluster, from writing; has queries warn after a start from older data |
//! | [`mover`], [`backup`], [`restore`] | moves the archive; serves backups and snapshots; reports and ends a restore |
//! | [`audit`], [`pause`], [`watch`] | reports what the archive has lost, and that nothing is archived; polls the bucket for the whole cluster |
//! | [`service`], [`node_folder`] | both sides of reading the directory of another node |

// A future holds those that it awaits; the compiler counts how deep that goes.
#![recursion_limit = "256"]

mod archive_use;
mod audit;
mod backup;
mod emptied;
mod fence;
mod follower;
mod founding;
mod ingester;
mod lease;
mod local;
mod mover;
mod node;
mod node_folder;
mod older_data;
mod pause;
mod process_archive;
mod report;
mod restore;
mod service;
mod status;
mod watch;

pub use archive_use::{ABANDONED, ArchiveUse};
pub use ingester::{ArchiveCommand, ArchiveWriter, ClusterObserver, MetaGroup};
pub use node::ArchiveNode;
pub use process_archive::{ArchiveUsers, ProcessArchive};
pub use report::ArchiveReport;
pub use restore::report_restore;
pub use service::ArchiveService;
pub use status::ArchiveStatus;
