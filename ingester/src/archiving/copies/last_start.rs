//! When the node was last started, kept in the data directory.
//!
//! A node on an older copy of its directory reuses log entries that count as copied. After one start, they follow the loaded
//! checkpoint. After a second start without a copy in between, they may precede it, so everything is copied again.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tracing::warn;

const FILE: &str = "last-start.json";
const FORMAT: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct LastStart {
    format: u32,
    started_ms: i64,
}

/// Records this start, and returns the time of the previous one: the minimum if there was none, and `now_ms` if it is unknown.
pub(crate) fn replace(directory: &Path, now_ms: i64) -> i64 {
    let previous_ms = match fs::read(directory.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => i64::MIN,
        read => {
            let last = read.ok().and_then(|bytes| serde_json::from_slice::<LastStart>(&bytes).ok());
            last.filter(|it| it.format == FORMAT).map_or(now_ms, |it| it.started_ms)
        }
    };
    if let Err(error) = store(directory, now_ms) {
        warn!(%error, "cannot write {FILE}");
    }
    previous_ms
}

/// Writes in place: on a full disk, that leaves an unknown time instead of an outdated one.
fn store(directory: &Path, started_ms: i64) -> io::Result<()> {
    let mut file = File::create(directory.join(FILE))?;
    file.write_all(&serde_json::to_vec(&LastStart { format: FORMAT, started_ms })?)?;
    file.sync_all()?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_returns_the_previous_one_or_itself_if_the_file_is_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let (start, path) =
            (|now_ms| replace(directory.path(), now_ms), directory.path().join(FILE));
        assert_eq!([1, 2].map(start), [i64::MIN, 1]);
        assert_eq!(fs::read_to_string(&path).unwrap(), r#"{"format":1,"started_ms":2}"#);
        fs::write(&path, "").unwrap();
        assert_eq!(start(3), 3);
    }
}
