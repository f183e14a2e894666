//! The gateway: takes writes, decodes them, scrapes targets, and brings every sample to the partition
//! that owns its series.
//!
//! ```text
//!  POST /api/v1/write
//!    │ http            method, media type, encoding, tenant; size and time limits; bytes in flight
//!    ▼
//!  remote_write        snappy; a decoder a version reads the protobuf in place and fills batches
//!    │                 ┌──────────────┐
//!    ├── batch ───────►│ series_cache │  raw label bytes → partition, ref
//!    ▼                 └──────▲───────┘
//!  distribute ── frames ──► partitions, all at once
//!    │                        │ refs of new series
//!    ▼                        │
//!  204, 400 or 503 ◄── acks ──┘
//! ```
//!
//! Guarantees: a 204 means that every sample is committed, on disk and visible to queries that start
//! later. A request that is refused whole (405, 413, 415, 429, or not decodable) stores nothing. A
//! 400 with a count means that the rest is stored. A 503 means that some of it may be stored, and
//! that sending all of it again is harmless. Except for 429, only what no retry can cure gets 4xx.
//!
//! Limits: the body before and after decompression, samples a request, labels a series, and bytes of
//! all requests at once (see [`Config`]). The cache of known series holds about 32 bytes a series.
//!
//! Of senders that scrape the same targets, the samples of one are stored ([`ha_pairs`]).
//!
//! Whatever else is to be stored comes in by [`batch`]: a source fills batches, and `distribute` does the rest. What
//! this process itself computes, such as the results of rules, comes in by [`Gateway::appender`], and pages of targets by
//! [`scrape`].
//!
//! Of writes, the gateway keeps nothing that cannot be lost: its cache is refilled by the acks. Scraped pages that no ingester
//! has taken yet are in its memory only.

mod append;
mod batch;
#[cfg(feature = "bench")]
pub mod bench;
mod config;
mod distribute;
mod exemplar;
mod exposition;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod ha_pairs;
mod http;
mod labels;
mod lines;
mod metrics;
mod origins;
mod otlp;
mod rejections;
mod remote_write;
mod role;
mod scrape;
mod series_cache;
mod warnings;

#[cfg(any(test, feature = "fuzz"))]
#[cfg_attr(not(test), expect(dead_code, reason = "the fuzz targets use only a part"))]
#[path = "../tests/support/partitions.rs"]
mod partitions;

pub use self::config::Config;
pub use self::exposition::lint::{LintProblem, LintReport, lint_page};
pub use ha_pairs::config::HaTrackerConfig;
pub use http::lines::handshake::{influx_query, influx_ready};
pub use http::targets::TargetsApi;
pub use role::{Error, Gateway};
pub use scrape::{PreviewOutcome, Scraper, Scraping, TargetPreview, preview_targets};
