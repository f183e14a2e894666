//! How commands show things: to people as columns, to programs as JSON.

use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use model::size::short;

/// Returns to the start of the line, and erases it.
pub(crate) const CLEAR_LINE: &str = "\r\x1b[K";

/// For whom something is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

/// Columns as wide as what is in them, two spaces apart.
pub(crate) fn table(heads: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let heads = heads.iter().map(|head| (*head).to_owned()).collect();
    let lines: Vec<Vec<String>> = std::iter::once(heads).chain(rows).collect();
    let width = |column: usize| {
        let cells = lines.iter().filter_map(|line| line.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    };
    let padded = |line: &Vec<String>| {
        let cells = line.iter().enumerate().map(|(at, cell)| format!("{cell:0$}", width(at)));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    lines.iter().map(padded).collect::<Vec<_>>().join("\n")
}

/// Escapes control characters: text from other users must not control the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escaped =
        |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(escaped).collect()
}

/// Writes a message to standard error.
pub(crate) fn report(text: &str) {
    // A closed standard error is no reason to stop.
    let _ = writeln!(io::stderr(), "{text}");
}

/// As [`report`], in place of a terminal's progress line.
pub(crate) fn report_over_progress(text: &str) {
    let clear = if io::stderr().is_terminal() { CLEAR_LINE } else { "" };
    report(&format!("{clear}{text}"));
}

/// Writes one answer to standard output. A reader that has seen enough, such as `head`, is no failure.
pub(crate) fn print(text: &str) -> anyhow::Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

/// Ends the process with this code. The reason has already been printed.
#[derive(Debug, thiserror::Error)]
#[error("exit code {0}")]
pub(crate) struct ExitWith(pub(crate) u8);

/// A line on a terminal that says how much is done, and is overwritten.
pub(crate) struct ProgressLine {
    /// What is done to the bytes.
    verb: &'static str,
    total: u64,
    done: u64,
    shown_percent: Option<u64>,
}

impl ProgressLine {
    pub(crate) const fn new(verb: &'static str, total: u64) -> Self {
        Self { verb, total, done: 0, shown_percent: None }
    }

    pub(crate) fn add(&mut self, bytes: u64) {
        self.set(self.done + bytes, self.total);
    }

    pub(crate) fn set(&mut self, done: u64, total: u64) {
        (self.done, self.total) = (done, total);
        let percent = self.done.saturating_mul(100) / self.total.max(1);
        if self.shown_percent != Some(percent) {
            self.shown_percent = Some(percent);
            let (done, total) = (short(self.done), short(self.total));
            self.draw(&format!("{percent} % {}, {done}B of {total}B", self.verb));
        }
    }

    pub(crate) fn clear(&self) {
        self.draw("");
    }

    /// Only for people: standard error may be a file.
    fn draw(&self, text: &str) {
        let mut out = io::stderr().lock();
        if out.is_terminal() {
            // The reader has closed it, so the output is not needed.
            let _ = write!(out, "\r\x1b[K{text}");
        }
    }
}
