//! The campaigns `operator` and `migration`, which no suite runs. `loadtest/README.md` describes them.

#![expect(clippy::print_stdout, reason = "the differences are the result")]

#[path = "measurements/migration.rs"]
mod migration;
#[path = "measurements/objects.rs"]
mod objects;
#[path = "measurements/operator.rs"]
mod operator;
