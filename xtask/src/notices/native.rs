//! The C and C++ libraries that crates bundle, and where their notices are.
//!
//! No manifest says which bundled files are compiled, and they include tools under the GPL. So a crate that may have
//! native code is an error until it has an entry here, taken from its build script and the headers of its sources.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::document::Notice;
use super::linked::Crate;

/// The extensions of C, C++ and assembly sources and of compiled code.
const EXTENSIONS: &[&str] = &["S", "a", "asm", "c", "cc", "cpp", "cxx", "h", "o", "s"];

/// A library's name, and the path of its notice in the crate: a license file, or a source file with the notice in a comment.
pub(super) type Library = (&'static str, &'static str);

/// The libraries that each crate compiles on Linux, with the features that the workspace enables.
const REVIEWED: &[(&str, &[Library])] = &[
    // It only passes on the headers of aws-lc-sys.
    ("aws-lc-rs", &[]),
    (
        "aws-lc-sys",
        &[
            // It includes the notices of BoringSSL, OpenSSL, s2n-bignum, Jitter Entropy and the other parts.
            ("AWS-LC", "aws-lc/LICENSE"),
            ("Fiat Cryptography", "aws-lc/third_party/fiat/LICENSE"),
        ],
    ),
    // Its C file is for Android.
    ("findshlibs", &[]),
    (
        // `rocksdb-unity` compiles the files in `rocksdb_lib_sources.txt`, which has neither Snappy nor PerconaFT.
        "librocksdb-sys",
        &[
            ("RocksDB, under the Apache license", "rocksdb/LICENSE.Apache"),
            ("LevelDB", "rocksdb/LICENSE.leveldb"),
            ("CRC32C", "rocksdb/util/crc32c.cc"),
            ("xxHash", "rocksdb/util/xxhash.h"),
            ("xxHash", "rocksdb/util/xxph3.h"),
        ],
    ),
    ("lz4-sys", &[("LZ4", "liblz4/lib/LICENSE"), ("xxHash", "liblz4/lib/xxhash.c")]),
    // Its assembly is its own.
    ("psm", &[]),
    // Its C file is for Windows.
    ("stacker", &[]),
    // Only the feature `swift` compiles the bundled demangler.
    ("symbolic-demangle", &[]),
    ("tikv-jemalloc-sys", &[("jemalloc", "jemalloc/COPYING")]),
    (
        "zstd-sys",
        &[
            ("Zstandard, under the BSD license", "zstd/LICENSE"),
            ("libdivsufsort", "zstd/lib/dictBuilder/divsufsort.c"),
        ],
    ),
];

/// The libraries of a crate, or `None` if it has no native code. `paths` are those of its files.
pub(super) fn libraries(package: &Crate, paths: &[String]) -> Result<Option<&'static [Library]>> {
    let can_compile = package.has_build_script() && paths.iter().any(|path| is_native(path));
    if package.links.is_none() && !can_compile {
        return Ok(None);
    }
    let (_, libraries) = REVIEWED.iter().find(|(name, _)| *name == package.name).context(
        "it may link native code; list the libraries that it compiles in xtask/src/notices/native.rs",
    )?;
    Ok(Some(libraries))
}

/// Reads the notice of a library in the folder of its crate.
pub(super) fn notice(package: &Crate, folder: &Path, (name, path): Library) -> Result<Notice> {
    let file = fs::read_to_string(folder.join(path));
    let file = file.with_context(|| format!("cannot read {path}"))?;
    let text = if is_native(path) { copyright_comment(&file) } else { Some(file.as_str()) };
    let text = text.with_context(|| format!("{path} has no comment with a copyright"))?;
    Ok(Notice { subject: format!("{name}, in {package}: {path}"), text: text.to_owned() })
}

fn is_native(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension))
}

/// The contents of the first block comment that has a copyright.
fn copyright_comment(source: &str) -> Option<&str> {
    let mut comments = source.split("/*").skip(1).filter_map(|rest| Some(rest.split_once("*/")?.0));
    comments.find(|comment| comment.contains("Copyright"))
}

#[cfg(test)]
mod tests {
    use super::super::linked::Target;
    use super::*;

    fn package(name: &str, kind: &str) -> Crate {
        let targets = vec![Target { kind: vec![kind.into()] }];
        Crate { name: name.into(), targets, ..Crate::default() }
    }

    #[test]
    fn native_code_needs_a_review() {
        let sources = ["vendor/a.cc".to_owned()];
        let error = libraries(&package("new", "custom-build"), &sources).unwrap_err();
        assert!(error.to_string().contains("xtask/src/notices/native.rs"), "{error}");
        let linking = Crate { links: Some("z".into()), ..package("new", "custom-build") };
        assert_eq!(libraries(&linking, &[]).unwrap_err().to_string(), error.to_string());
        let reviewed = libraries(&package("tikv-jemalloc-sys", "custom-build"), &sources);
        assert_eq!(reviewed.unwrap().unwrap(), [("jemalloc", "jemalloc/COPYING")]);
    }

    #[test]
    fn a_build_script_or_a_c_file_alone_needs_no_review() {
        assert_eq!(libraries(&package("new", "lib"), &["a.c".into()]).unwrap(), None);
        assert_eq!(libraries(&package("new", "custom-build"), &["a.rs".into()]).unwrap(), None);
    }

    #[test]
    fn the_notice_of_a_source_file_is_its_first_block_comment_with_a_copyright() {
        let source = "// Copyright A\n/* b */ int c; /* Copyright D\n * E */ /* Copyright F */";
        assert_eq!(copyright_comment(source), Some(" Copyright D\n * E "));
        assert_eq!(copyright_comment("/* a */ // Copyright B"), None);
    }
}
