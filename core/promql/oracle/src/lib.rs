//! What PromQL answers, computed naively: the judge of the engine, and no part of the product.
//!
//! ```text
//!  Prometheus' scripts ─promqltest─┐
//!  random queries, series ─fuzz────┼─▶ Engine ◀── reference   the naive evaluator, trusted because it passes the scripts
//!  the compliance tester's queries ┘      ▲ ▲
//!                                         │ └──── product     the planner and kernels, over partitions in memory
//!                                         └────── others: a Prometheus, whole nodes (`loadtest`, `node`)
//! ```
//!
//! **The evaluator shares with the product nothing but the parser**, and where two ways lead to a result it takes
//! the other one: a common mistake would be none to it. `cargo xtask tidy` refuses any other path from here into
//! the product, except in [`product`], which is what is judged.

pub mod api;
pub mod compliance;
pub mod dashboards;
pub mod engine;
pub mod engines;
pub mod fuzz;
pub mod histogram;
pub mod labels;
mod noise;
mod number;
pub mod product;
pub mod promqltest;
pub mod reference;
mod sums;

pub use engine::{
    Engine, MetricNameRemoval, Point, QueryRange, QueryResult, QueryValue, SampleValue, Series,
    ShownAnnotation,
};
pub use labels::LabelSet;
pub use reference::ReferenceEngine;
