//! The directory, the progress and the violations of a run, which all its threads share.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::breaches::Breaches;
use crate::report::Report;

/// Further violations of one check are only counted.
const PRINTED_MAX: u64 = 10;

#[derive(Debug)]
pub(super) struct Journal {
    pub(super) folder: PathBuf,
    progress: Report,
    violations: Mutex<Breaches>,
}

impl Journal {
    /// Runs a campaign in a new directory, and returns whether it has passed. The logs are always kept, and the data after a failure.
    pub(super) fn run<W: Write>(
        name: &str,
        out: &mut W,
        campaign: impl FnOnce(&Self, &mut W) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        let folder = tempfile::Builder::new().prefix(&format!("varve-{name}-")).tempdir()?.keep();
        writeln!(out, "logs are in {}", folder.display())?;
        let journal = Self { folder, progress: Report::default(), violations: Mutex::default() };
        journal.check("the run ended early", campaign(&journal, out));
        let violations = lock(&journal.violations);
        if !violations.is_empty() {
            writeln!(out, "{name} FAILED:{violations}")?;
            writeln!(out, "data and logs are in {}", journal.folder.display())?;
            return Ok(false);
        }
        for entry in fs::read_dir(&journal.folder)? {
            let data = entry?.path().join("data");
            if data.is_dir() {
                fs::remove_dir_all(data)?;
            }
        }
        writeln!(out, "{name} passed")?;
        Ok(true)
    }

    pub(super) fn tell(&self, event: &str) {
        // A closed standard error does not change the verdict.
        drop(self.progress.tell(event));
    }

    pub(super) fn violation(&self, kind: &'static str, detail: &str) {
        let mut violations = lock(&self.violations);
        violations.note(kind, || detail.to_owned());
        if violations.count(kind) <= PRINTED_MAX {
            self.tell(&format!("VIOLATION: {kind}: {detail}"));
        }
    }

    /// Records an error as a violation.
    pub(super) fn check<T>(&self, kind: &'static str, outcome: anyhow::Result<T>) -> Option<T> {
        outcome.inspect_err(|error| self.violation(kind, &format!("{error:#}"))).ok()
    }
}

/// Ignores poisoning, because the panic is reported when its thread is joined.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
