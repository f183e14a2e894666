//! Reads the Prometheus Operator's resources, and translates them into scrape jobs and rule groups.

mod monitors;
mod object;
mod policy;
mod rules;

pub use object::{Kind, ObjectId};
