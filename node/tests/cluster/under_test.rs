//! The program that the tests start.

use std::path::PathBuf;

/// The one that was built with the tests, unless `VARVE_UNDER_TEST` names another, as `cargo xtask test --long` does.
pub(crate) fn program() -> PathBuf {
    let path = ["VARVE_UNDER_TEST", "CARGO_BIN_EXE_varve"].into_iter().find_map(std::env::var_os);
    path.expect("cargo says where it is").into()
}
