//! The client side of import and export. It runs in the commands, and talks to a cluster over HTTP, through the
//! client that all commands share: [`api`].
//!
//! ```text
//!  backup, blocks, remote_read, text ─► source ─► import ─► the cluster's archive ─► verify, export
//! ```

pub mod api;
pub mod backup;
pub mod blocks;
pub mod export;
mod fetch;
pub mod import;
pub mod remote_read;
pub mod source;
pub mod text;
pub mod verify;
