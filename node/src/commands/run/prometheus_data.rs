//! The hint for a data directory that a Prometheus has used, whose history would otherwise seem to be lost.
//!
//! The two share no file name, so the node starts beside that data, and Prometheus can still use it.

use std::path::Path;

/// How to load the samples that a Prometheus has left in `directory` into the node at `url`, if there are any.
pub(super) fn import_hint(directory: &Path, url: &str, has_tenants: bool) -> Option<String> {
    let is_block = |path: &Path| path.join("meta.json").is_file() && path.join("index").is_file();
    let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let has_blocks = entries.any(|entry| is_block(&entry.path()));
    // An agent has only `wal`, and no history.
    let has_head = ["wal", "chunks_head"].iter().all(|name| directory.join(name).is_dir());
    let tenant = if has_tenants { " --tenant=TENANT" } else { "" };
    let command = |path: &Path| {
        format!(
            "`varve import blocks {} --url={}{tenant}`",
            quoted(&path.to_string_lossy()),
            quoted(url)
        )
    };
    // With its default retention, Prometheus would delete the blocks that are older than 15 days.
    let snapshot = "start Prometheus on the directory with its previous retention flags and --web.enable-admin-api, take a snapshot";
    let steps = match (has_blocks, has_head) {
        (false, false) => return None,
        (true, false) => format!("run {}", command(directory)),
        (true, true) => format!(
            "run {}; the last hours are only in wal/, so to include them, {snapshot}, and import that instead",
            command(directory)
        ),
        (false, true) => {
            format!("{snapshot}, and run {}", command(&directory.join("snapshots/NAME")))
        }
    };
    Some(format!(
        "the data directory contains Prometheus data, which Varve neither reads nor deletes; to load it, {steps}. The import \
         needs --web.enable-admin-api on this node. If the only job scraped Prometheus itself, the old series do not \
         continue, so the import also needs --yes. Afterwards, move the blocks, wal/ and chunks_head/ away"
    ))
}

/// `text` as one word for a shell.
fn quoted(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_hint_depends_on_what_prometheus_has_left() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("my data");
        let hint = |has_tenants| import_hint(&directory, "http://a:1", has_tenants);
        assert_eq!(hint(false), None);
        fs::create_dir_all(directory.join("wal")).unwrap();
        assert_eq!(hint(false), None);
        fs::create_dir(directory.join("chunks_head")).unwrap();
        assert!(hint(false).unwrap().contains("/my data/snapshots/NAME' --url=http://a:1`"));
        fs::create_dir(directory.join("block")).unwrap();
        for name in ["block/meta.json", "block/index"] {
            fs::write(directory.join(name), "").unwrap();
        }
        let expected = "/my data' --url=http://a:1 --tenant=TENANT`; the last hours";
        assert!(hint(true).unwrap().contains(expected), "{:?}", hint(true));
        assert!(hint(true).unwrap().contains("also needs --yes"));
        assert!(hint(true).unwrap().contains("its previous retention flags"));
    }
}
