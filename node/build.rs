//! Records the optimization level, so that the program can say whether it is the shipped build, and embeds `docs/`.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Relative to this crate.
const DOCS: &str = "../docs";

/// The extensions of the files that `src/wiring/pages/manual.rs` serves.
const EXTENSIONS: [&str; 4] = ["md", "png", "svg", "yaml"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed={DOCS}");
    let level = env::var_os("OPT_LEVEL").expect("cargo sets it for build scripts");
    println!("cargo::rustc-env=OPT_LEVEL={}", level.display());
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it for build scripts"));
    fs::write(output.join("manual.rs"), manual()?)
}

/// A slice expression with the path and contents of each file. It has literals instead of `include_bytes!`, because
/// checkouts share build output, and an absolute path could point into another checkout.
fn manual() -> io::Result<String> {
    let mut paths = Vec::new();
    list_files(Path::new(DOCS), &mut paths)?;
    paths.sort();
    let mut source = String::from("&[\n");
    for path in paths {
        let name = path.strip_prefix(DOCS).expect("the file is in this directory");
        let (name, contents) = (name.to_string_lossy(), fs::read(&path)?);
        writeln!(source, "({name:?}, b\"{}\"),", contents.escape_ascii())
            .expect("writing to a string cannot fail");
    }
    source.push_str("]\n");
    Ok(source)
}

fn list_files(directory: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            list_files(&path, paths)?;
        } else if EXTENSIONS.iter().any(|known| path.extension().is_some_and(|it| it == *known)) {
            paths.push(path);
        }
    }
    Ok(())
}
