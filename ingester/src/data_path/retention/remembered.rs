//! The last `--storage.retention.time` that was given, kept in the data directory.
//!
//! Without an archive nothing else stores it, and a start without the flag would delete samples by the default.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use crate::config::Config;

/// In the data directory.
const FILE: &str = "retention.json";

/// The version that is written and read.
const FORMAT: u32 = 1;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Remembered {
    format: u32,
    retention_ms: u64,
}

/// Stores the retention of `config` if it was given. Otherwise replaces the default by a longer stored one.
pub(crate) fn apply(config: &mut Config, folder: &Path) {
    let Some(is_given) = config.is_retention_given else { return };
    let stored = read(folder);
    let retention_ms = u64::try_from(config.retention_time.as_millis()).unwrap_or(u64::MAX);
    let own = Remembered { format: FORMAT, retention_ms };
    if is_given {
        if stored.as_ref() != Some(&own)
            && let Err(error) = store(&own, folder)
        {
            warn!(%error, "cannot write {FILE}; keep --storage.retention.time set");
        }
    } else if let Some(stored) = stored.filter(|it| it.retention_ms > retention_ms) {
        config.retention_time = Duration::from_millis(stored.retention_ms);
        info!(
            retention_ms = stored.retention_ms,
            "--storage.retention.time is not set, so its last value applies unless an archive stores one"
        );
    }
}

/// The last `--storage.retention.time` that a node with this data directory was given.
#[must_use]
pub fn last_given_retention(folder: &Path) -> Option<Duration> {
    read(folder).map(|stored| Duration::from_millis(stored.retention_ms))
}

fn read(folder: &Path) -> Option<Remembered> {
    serde_json::from_slice(&fs::read(folder.join(FILE)).ok()?).ok()
}

fn store(remembered: &Remembered, folder: &Path) -> io::Result<()> {
    let unfinished = folder.join(FILE).with_extension("new");
    let mut file = File::create(&unfinished)?;
    file.write_all(&serde_json::to_vec(remembered)?)?;
    file.sync_all()?;
    fs::rename(unfinished, folder.join(FILE))?;
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_without_the_flag_keeps_a_longer_retention_until_the_flag_is_given() {
        let folder = tempfile::tempdir().unwrap();
        let start = |days: Option<u64>| {
            let retention_time = Duration::from_hours(24 * days.unwrap_or(15));
            let is_retention_given = Some(days.is_some());
            let mut config = Config { retention_time, is_retention_given, ..Config::default() };
            apply(&mut config, folder.path());
            config.retention_time.as_secs() / 86_400
        };
        let flags = [None, Some(90), None, None, Some(30), None, Some(1), None];
        assert_eq!(flags.map(start), [15, 90, 90, 90, 30, 30, 1, 15]);
        let file = fs::read_to_string(folder.path().join(FILE)).unwrap();
        assert_eq!(file, r#"{"format":1,"retention_ms":86400000}"#);
    }
}
