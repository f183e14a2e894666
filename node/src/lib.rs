//! The program: which roles does this process play, and how do they start and stop together?
//!
//! ```text
//!  varve run ─► config ─► Node::start ─► server listens (503 until ready)
//!                              │         ingester  opens its storage, replays its log
//!                              │         gateway, querier  built on the ingester's client
//!                              ▼         routes installed, ready
//!  SIGTERM ──► Node::stop ──► server drains ─► ingester checkpoints ─► tasks end ─► exit 0
//! ```
//!
//! Roles do not know each other. This crate hands the ingester to gateway and querier as their
//! client, so that in one process nothing is serialised; where there is none, a client that finds those of
//! the cluster. A test starts a [`Node`] the same way as the
//! binary does.
//!
//! The modules form layers: `cli` parses the command line and calls one of the `commands`, of which `run` and `demo` start a
//! node through `wiring`. What commands and wiring share is below both: `config`, `dashboard`, `readers` and `version`.

mod cli;
mod commands;
mod config;
mod dashboard;
mod file_tree;
mod readers;
mod version;
mod wiring;

pub use self::config::Config;
pub use self::config::target::Target;
pub use cli::Cli;
pub use wiring::roles::{Node, StartError, StopError};
