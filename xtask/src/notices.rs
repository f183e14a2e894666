//! Generates `deploy/NOTICES.txt`, the license notices of the libraries in the program. Every artifact contains it.
//!
//! The file depends only on the checkout and the locked crates, so it is the same on every machine.

mod document;
mod linked;
mod native;
mod texts;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::build::Cargo;

const NOTICES: &str = "deploy/NOTICES.txt";
const UI_LICENSES: &str = "ui/dist/assets/licenses.txt";

/// The parts of Rust that every program links, with their licenses and authors. The toolchain's own list is not used,
/// because it differs between versions and installations.
const RUST: [[&str; 3]; 2] = [
    [
        "Rust's standard library",
        "(MIT OR Apache-2.0) AND Unicode-3.0",
        "The Rust Project Developers; Alex Crichton; The Crossbeam Project Developers; Unicode, Inc.; the authors of \
         addr2line, adler2, cfg-if, gimli, hashbrown, libc, memchr, miniz_oxide, object and rustc-demangle",
    ],
    [
        "Rust's compiler-builtins",
        "MIT AND Apache-2.0 WITH LLVM-exception",
        "The Rust Project Developers; Jorge Aparicio; the contributors to LLVM's compiler-rt and to musl",
    ],
];

/// Writes the file.
///
/// # Errors
/// When a crate cannot be downloaded or read, declares no license, or has native code that nobody has reviewed.
pub(crate) fn write(root: &Path) -> Result<()> {
    let notices = generate(root)?;
    let path = root.join(NOTICES);
    // The program embeds the file, and Cargo would compile it again for a newer modification time.
    if fs::read_to_string(&path).is_ok_and(|old| old == notices) {
        return Ok(());
    }
    fs::write(path, notices).context(NOTICES)
}

fn generate(root: &Path) -> Result<String> {
    let mut notices = Vec::new();
    for [name, license, authors] in RUST {
        notices.extend(texts::notices(name, license, authors, Vec::new())?);
    }
    for linked in linked::crates(&Cargo::in_checkout(root))? {
        let found = texts::of_crate(&linked);
        notices.extend(found.with_context(|| format!("cannot collect the notices of {linked}"))?);
    }
    let ui = fs::read_to_string(root.join(UI_LICENSES)).context(UI_LICENSES)?;
    notices.extend(document::web_ui(&ui).context(UI_LICENSES)?);
    Ok(document::render(&notices))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::root;

    #[test]
    #[ignore = "slow"]
    fn the_committed_notices_are_those_of_the_linked_libraries() {
        let committed = fs::read_to_string(root().join(NOTICES)).unwrap();
        let is_current = generate(&root()).unwrap() == committed;
        assert!(is_current, "{NOTICES} is outdated; run `cargo xtask fix`");
    }
}
