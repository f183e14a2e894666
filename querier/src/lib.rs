//! The querier: Prometheus' API for PromQL, labels and everything else that is read.
//!
//! ```text
//!  GET, POST /api/v1/query…
//!    │ http        form, tenant, times and limits ─► QueryRequest
//!    ▼
//!  engine          promql parses and checks; then the query waits for admission
//!    │             promql plans: Expr ─► stages of fragments (run by the partitions) and a tree
//!    │             (computed here), one after the other
//!    ▼
//!  exec            one DataFusion plan for each stage, whose execution calls the partitions
//!    │               PromqlExec            the whole final stage: promql's kernels over tiles
//!    │                 └ RemoteFragmentExec  the tiles of one fragment, from all partitions
//!    │                     └ cache           those that partitions have sent before
//!    │                         └ NodeCallsExec  the remote calls of a routing round
//!    ▼
//!  value           the answer: rows in the order of their labels
//!    ▼ encode      JSON or Arrow, chunk by chunk
//! ```
//!
//! A request can ask several tenants at once. To all of the above these are further partitions, whose series get a
//! label (`federation::tenants`). So are other clusters and Prometheus servers (`federation::global`).
//!
//! In a process with an archive, `storage::archive` stands in front of the partitions, and answers for the days that have left them.
//! It divides a large read into shards: the partitions of a `ShardExec`, which run in parallel, here and on other queriers.
//!
//! Remote read and `/federate` return samples as they are stored: `engine::read` asks the partitions for them, page by
//! page, and `encode` writes them in Prometheus' formats.
//!
//! DataFusion provides the plan trait, the tasks of the fan-out, the memory pool and metrics. Plans are built by hand: there is no SQL, no logical
//! plan and no optimizer on this path (`docs/internals/decisions/queries.md`).
//!
//! Guarantees: results equal those of Prometheus 3.14 to the bit, except for sums across series of several partitions or shards.
//! What is not supported is refused, with its position in the query. Dropping a response at any point stops its query
//! and frees its memory. For an aggregation, partitions send groups, never series.
//!
//! A small query runs in the task of its connection. One with many series or cells continues on a thread of its own, so
//! that it blocks no other connection (`exec/offload`).
//!
//! Equal range queries that arrive together share a run (`engine/shared_runs`). `activity` lists running, dear and slow
//! queries, and cancels one when an operator says so.
//!
//! Limits: time, samples, memory, and how many queries run and wait (see [`Config`]). A query that cannot fit fails as
//! soon as its series are known. Waiting tenants are served round-robin (`query/admission`).

mod activity;
mod config;
mod encode;
mod engine;
mod exec;
mod features;
mod federation;
mod http;
mod metrics;
mod names;
mod query;
mod role;
mod series_filter;
mod sql_source;
mod storage;
#[cfg(test)]
mod testing;
mod usage;

pub use self::config::Config;
pub use self::engine::usage_report::LoadedReaders;
pub use self::storage::archive::{Archive, ArchiveCache};
pub use role::{Error, Querier};
