//! The data that released versions have stored: one folder for each, named after its commit.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::succeed;

/// `docs/internals/formats/released.md` describes what it holds.
pub const FOLDER: &str = "tests/released";

/// Feature levels 1 and 2: it predates the archive, scraping and forwarding.
pub const V0_1_0: &str = "e3e442c";
/// Feature levels up to 9.
pub const V0_2_0: &str = "97ff368c";
/// Feature levels up to 15.
pub const V0_3_0: &str = "20dc5296";
/// Feature levels up to 16.
pub const V0_4_0: &str = "19bd02df";
/// Feature levels up to 17.
pub const V0_5_0: &str = "55c3acd8";

/// The path of one of a version's files.
pub fn file(version: &str, name: &str) -> PathBuf {
    Path::new(FOLDER).join(version).join(name)
}

/// Unpacks one of a version's tar files into `folder`, and returns the data folder of its first node.
pub fn unpack(version: &str, name: &str, folder: &Path) -> PathBuf {
    let mut tar = Command::new("tar");
    tar.args(["--use-compress-program=zstd", "--extract", "--file"]).arg(file(version, name));
    succeed(tar.arg("--directory").arg(folder));
    folder.join("n0")
}
