//! The subjects of `cargo xtask measure`, which no suite runs. `loadtest/METHODS.md` describes them.

#![expect(clippy::print_stdout, reason = "the figures are the result")]

#[path = "measurements/jwt.rs"]
mod jwt;
#[path = "measurements/monitors.rs"]
mod monitors;
#[path = "measurements/objects.rs"]
mod objects;
#[path = "measurements/operator.rs"]
mod operator;
