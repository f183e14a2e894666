//! Cargo chooses the features of a dependency by the packages that are selected. `cargo xtask test CRATE` also selects this
//! one, which depends on everything and has no tests, so that no dependency is compiled again
//! (docs/internals/decisions/code.md).

fn main() {}
