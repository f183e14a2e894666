//! Prometheus' test language for PromQL engines: scripts that load series and say what queries
//! over them must answer (`promql/promqltest/test.go`).
//!
//! ```text
//!  text ─script─▶ clear | load | eval ─run─▶ Engine ─▶ value, annotations or error ─compare─▶ as expected?
//!                                 │
//!                                 └─variants─▶ the same query with `@`, at other times, as a range
//! ```
//!
//! An engine stands behind [`crate::Engine`], so that the reference evaluator and a real cluster take the
//! same scripts. Prometheus' own scripts are not part of the repository; see [`suite::conformance_folder`].
//!
//! Invariant: a script counts as passed only if as many statements ran as its text has lines that
//! begin with `eval`; [`run::ScriptReport::is_clean`] compares the two.

pub mod compare;
pub mod histogram;
pub mod mutate;
pub mod nhcb;
pub mod run;
pub mod script;
pub mod sequence;
pub mod suite;
pub mod variants;
pub mod write;

mod block;
mod expect;
mod load;

#[cfg(test)]
mod tests;
