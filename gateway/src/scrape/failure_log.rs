//! `scrape_failure_log_file`: one line of JSON for each failed scrape, as Prometheus writes them.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::TimestampMs;
use model::calendar::rfc3339;
use parking_lot::Mutex;
use serde::Serialize;

/// The files that jobs name, as far as they are open.
#[derive(Debug, Default)]
pub(super) struct FailureLogs(Mutex<HashMap<PathBuf, Arc<File>>>);

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    level: &'static str,
    msg: &'a str,
    job_name: &'a str,
    target: &'a str,
}

impl FailureLogs {
    /// Opens all files anew when they are needed next. Each reload does that, so that they can be rotated.
    pub(super) fn reopen(&self) {
        self.0.lock().clear();
    }

    /// Adds a line to a file, where that may block.
    pub(super) fn write(&self, path: &Path, at_ms: TimestampMs, [job, target, error]: [&str; 3]) {
        let time = rfc3339(at_ms);
        let line = Line { time, level: "ERROR", msg: error, job_name: job, target };
        let mut line = serde_json::to_vec(&line).expect("texts are always JSON");
        line.push(b'\n');
        match self.open(path) {
            Ok(file) => chassis::blocking::start(move || {
                if let Err(error) = (&*file).write_all(&line) {
                    tracing::warn!(%error, "scrape_failure_log_file cannot be written");
                }
            }),
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "scrape_failure_log_file cannot be opened");
            }
        }
    }

    fn open(&self, path: &Path) -> io::Result<Arc<File>> {
        let mut files = self.0.lock();
        if let Some(file) = files.get(path) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(OpenOptions::new().create(true).append(true).open(path)?);
        files.insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }
}
