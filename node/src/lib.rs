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

mod archive;
mod backup;
mod check;
mod cli;
mod cluster;
mod config;
mod dashboard;
mod delete;
mod demo;
mod dev;
mod export;
mod hash_password;
mod import;
mod pages;
mod promql;
mod query;
mod recover;
mod reload;
mod roles;
mod routes;
mod rules;
mod run;
mod server;
mod status;
mod test;
mod usage;
mod version;

pub use self::config::Config;
pub use cli::Cli;
pub use roles::{Node, StartError, StopError, Target};
