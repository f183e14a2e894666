//! The two campaigns that qualify a release as a whole: [`upgrade`] and [`soak`].
//!
//! Both run a [`deployment`] with an archive and [`rules`] under [`traffic`], and compare what it returns with the
//! acknowledged [`samples`]. A run is expensive, so a failed check goes into the [`journal`], and the run continues.

mod answers;
mod deployment;
mod journal;
mod rules;
mod samples;
mod soak;
mod traffic;
mod upgrade;

pub use soak::SoakArgs;
pub use upgrade::UpgradeArgs;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
