//! What every role stands on: serving, limits, telemetry, tasks and drain.
//!
//! ```text
//!  node ── Context { clock, metrics, tasks } ──► each role builds itself from Config + Context
//!    │
//!    ├── telemetry   one log line an event, logfmt or JSON
//!    ├── server      one listener: /-/healthy /-/ready /metrics at once, the roles' routes when ready
//!    │               each route says which right it needs; audit: who has changed what
//!    │               web_config and logins: the files for TLS and authentication
//!    ├── grpc        a second listener, for other nodes, and channels to theirs
//!    ├── request     the ID of a request, in its response and in the logs of all nodes
//!    ├── limits      what each tenant may do
//!    ├── memory      large allocations are charged first; open_files: connections leave a reserve
//!    ├── readiness   starting (what, how far) → ready → stopping
//!    └── drain       stop accepting, finish requests, stop tasks; each step has a deadline
//! ```
//!
//! The chassis knows no role. [`status`] is the only place that turns a [`model::FailureKind`] into
//! an HTTP status; [`clock::SystemClock`] is the only one that reads the wall clock; [`task`] is the
//! only one that spawns. `prometheus.yml` is read by the crate `config`; HTTP requests are sent by `client`.

pub mod accept;
pub mod access;
pub mod address;
pub mod allocator;
pub mod atomic_file;
pub mod audit;
mod backoff;
pub mod blocking;
mod certificates;
pub mod clock;
pub mod conditions;
pub mod context;
pub mod egress;
mod flags;
pub mod form;
pub mod grpc;
pub mod hashed;
pub mod jitter;
pub mod limits;
mod listener;
pub mod memory;
pub mod network;
pub mod open_files;
pub mod priority;
pub mod problems;
pub mod process;
mod profile;
pub mod readiness;
pub mod request;
pub mod routes;
pub mod server;
pub mod sizing;
pub mod status;
pub mod task;
pub mod telemetry;
pub mod tenant;
pub mod ticker;
mod token_bucket;

/// Makes an `async fn` return a boxed future. Otherwise its body, and every future that it awaits, is compiled again in
/// each crate that calls it.
pub use async_recursion::async_recursion as boxed;
pub use backoff::Backoff;
pub use clock::SystemClock;
pub use context::Context;
pub use flags::flag_defaults;
pub use readiness::Readiness;
pub use routes::Routes;
pub use task::Tasks;
pub use ticker::Ticker;
pub use token_bucket::TokenBucket;
