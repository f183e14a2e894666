//! Kernels: loops over slices of floats, no labels, no Arrow, no allocation per series.
//!
//! Semantics are those of Prometheus 3.14 to the bit (`promql/functions.go`, `promql/engine.go`,
//! `promql/quantile.go`), except where states of several partitions are merged: there sums agree
//! within 1e-12, deviations within 1e-9.
//!
//! A row has one cell a step; an absent cell holds [`crate::tile::ABSENT`].

pub mod aggregate;
pub(crate) mod annotation;
pub mod bucket;
pub(crate) mod count;
mod cut;
pub mod date;
mod distribution;
pub(crate) mod edge_values;
pub mod element;
mod extrapolation;
pub mod function;
pub mod histogram_rate;
pub(crate) mod lanes;
pub(crate) mod limit;
pub mod map;
mod mixed;
#[cfg(test)]
mod oracle;
pub mod over_time;
mod population;
pub mod pow;
pub mod rank;
pub mod rate;
pub mod regression;
pub mod rollup;
pub mod scalar;
pub mod select;
pub mod smoothing;
pub(crate) mod stats;
mod total;
mod widened;
pub mod window;
