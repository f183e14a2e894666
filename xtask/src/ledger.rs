//! `loadtest/reliability/LEDGER.tsv`: a line for each campaign, and the commit that it tried.
//!
//! A campaign writes its line anew whenever another part of it has ended, so that one that is interrupted counts
//! for what it has done. Several may write at a time.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::{build, checkout};

/// One campaign's line.
#[derive(Debug)]
pub(crate) struct Entry {
    ledger: PathBuf,
    commit: String,
    /// As it stands there; empty before anything has ended.
    line: String,
}

impl Entry {
    /// That of a campaign that tries what is checked out now.
    pub(crate) fn begin() -> Self {
        let ledger = build::root().join("loadtest/reliability/LEDGER.tsv");
        Self { ledger, commit: checkout::commit(), line: String::new() }
    }

    /// Writes all fields but the commit.
    ///
    /// # Errors
    /// When there is no ledger, or the disk refuses.
    pub(crate) fn write(&mut self, fields: &str) -> Result<()> {
        let line = format!("{fields}\t{}\n", self.commit);
        let written = self.replace(&line);
        written.with_context(|| format!("cannot write {}", self.ledger.display()))?;
        self.line = line;
        Ok(())
    }

    fn replace(&self, line: &str) -> io::Result<()> {
        let mut file = File::options().read(true).write(true).open(&self.ledger)?;
        file.lock()?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        let text = text.replacen(&self.line, "", 1) + line;
        file.rewind()?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_campaign_has_one_line_whoever_writes_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let ledger = folder.path().join("ledger");
        std::fs::write(&ledger, "seed\tcommit\n7\tunknown\n").unwrap();
        let entry = |commit: &str| {
            let (ledger, commit) = (ledger.clone(), commit.to_owned());
            Entry { ledger, commit, line: String::new() }
        };
        let (mut one, mut other) = (entry("abc"), entry("abd+"));
        one.write("8 of ten").unwrap();
        other.write("1").unwrap();
        one.write("9").unwrap();
        other.write("2").unwrap();
        let text = std::fs::read_to_string(&ledger).unwrap();
        assert_eq!(text, "seed\tcommit\n7\tunknown\n9\tabc\n2\tabd+\n");
    }
}
