//! What tests and load tests share: processes, ports, polling, clients, inputs, and servers that stand in for other systems.
//!
//! It depends on no role, so it compiles early and once. The program under test is found at run time
//! ([`command::program`]). Everything listens on loopback.
//!
//! What the load test uses returns errors. The rest panics, since that fails a test.

#![expect(clippy::panic, clippy::print_stderr, reason = "a failure is reported to the test")]

pub mod answers;
pub mod api;
pub mod clock;
pub mod command;
pub mod earlier;
pub mod gcs;
pub mod http;
pub mod installed;
pub mod kubernetes;
pub mod listener;
pub mod mail;
pub mod mix;
pub mod moto;
pub mod mutation;
pub mod otlp;
pub mod peer;
pub mod ports;
pub mod process;
pub mod query;
pub mod remote_write;
pub mod samples;
pub mod terminal;
pub mod thanos;
pub mod trio;
pub mod varve;
pub mod wait;
pub mod webhooks;
pub mod xtask;
