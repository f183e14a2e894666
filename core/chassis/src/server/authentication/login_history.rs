//! What earlier versions of `--web.logins.file` have restricted, kept in the data folder.
//!
//! Without it, a restart would accept the cut-off file that a reload has rejected.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::atomic_file;
use crate::server::web_config::WebFileError;

/// In the data folder.
const FILE: &str = "restricted-logins.json";

const FORMAT: u32 = 1;

/// The names of the logins that would grant more if a part of the file were missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LoginHistory {
    /// Those that have had tenants. Also those that are gone: a file that is written slowly lacks a login first, and then
    /// its tenants.
    pub(super) with_tenants: BTreeSet<String>,
    /// Those that have had matchers, also if they are gone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) with_matchers: BTreeSet<String>,
    /// Those that restrict a user of `basic_auth_users`.
    pub(super) of_users: BTreeSet<String>,
}

/// The file, and what it has.
#[derive(Debug)]
pub(super) struct HistoryFile {
    path: PathBuf,
    pub(super) saved: LoginHistory,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    #[serde(flatten)]
    history: LoginHistory,
}

impl HistoryFile {
    /// Reads the file in `folder`, if there is one.
    pub(super) fn open(folder: &Path) -> Result<Self, WebFileError> {
        let path = folder.join(FILE);
        if !path.exists() {
            return Ok(Self { path, saved: LoginHistory::default() });
        }
        let read = || -> io::Result<Stored> { Ok(serde_json::from_slice(&fs::read(&path)?)?) };
        let reason = match read() {
            Ok(Stored { format: FORMAT, history }) => return Ok(Self { path, saved: history }),
            Ok(Stored { format, .. }) => {
                format!("this version does not support its format {format}")
            }
            Err(error) => error.to_string(),
        };
        let remedy = "check the logins with `varve check logins`, and then delete this file";
        Err(WebFileError::new(&path, format!("{reason}; {remedy}")))
    }

    /// For a start without a logins file, which would lift every restriction.
    pub(super) fn check_unrestricted(&self) -> Result<(), WebFileError> {
        if self.saved == LoginHistory::default() {
            return Ok(());
        }
        let reason = "this data directory was used with restricted logins, and --web.logins.file is not set or empty; \
                      set it, or delete this file to run without these logins";
        Err(WebFileError::new(&self.path, reason.to_owned()))
    }

    /// Stores `history` if it has changed. A process without a writable data folder runs all the same.
    pub(super) fn save(&mut self, history: LoginHistory) {
        if history == self.saved {
            return;
        }
        let stored = Stored { format: FORMAT, history };
        match self.write(&stored) {
            Ok(()) => self.saved = stored.history,
            Err(error) => warn!(
                file = %self.path.display(),
                %error,
                "cannot record which logins are restricted, so a restart will not detect a truncated logins file; \
                 make --storage.path writable"
            ),
        }
    }

    fn write(&self, stored: &Stored) -> io::Result<()> {
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        atomic_file::write(&self.path, &serde_json::to_vec(stored)?, atomic_file::DEFAULT_MODE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = r#"{"format":1,"with_tenants":["grafana"],"of_users":["anna"]}"#;

    #[test]
    fn the_file_is_as_documented_and_is_written_only_if_something_is_restricted() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("data");
        let mut file = HistoryFile::open(&folder).unwrap();
        file.save(LoginHistory::default());
        assert!(!folder.exists());
        let [with_tenants, of_users] = ["grafana", "anna"].map(|name| [name.to_owned()].into());
        let history = LoginHistory { with_tenants, of_users, ..LoginHistory::default() };
        file.save(history.clone());
        assert_eq!(fs::read_to_string(folder.join(FILE)).unwrap(), GOLDEN);
        assert_eq!(HistoryFile::open(&folder).unwrap().saved, history);
    }

    #[test]
    fn a_file_that_cannot_be_read_lifts_no_restriction() {
        let folder = tempfile::tempdir().unwrap();
        for text in ["", &GOLDEN[..30], &GOLDEN.replace('1', "2")] {
            fs::write(folder.path().join(FILE), text).unwrap();
            let said = HistoryFile::open(folder.path()).unwrap_err().to_string();
            assert!(said.contains(FILE) && said.ends_with("delete this file"), "{said}");
        }
    }
}
