//! Text files as a source: OpenMetrics, Prometheus' text format, and VictoriaMetrics' JSON lines.
//!
//! A file is read once, in bounded memory, so it may be a pipe. Every error in it names the line.

mod grouped;
mod input;
mod samples;
mod vm_json;

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use exposition::Syntax;
use model::labels::LABEL_BYTES_MAX;
use model::{Labels, Tier, TimestampMs};

use self::input::Input;
use crate::source::{
    ImportSource, InputError, SeriesSink, SourceFilter, SourceListing, SourceUnit,
};

/// The years 2000 to 9999. A current timestamp in the wrong unit is outside.
const PLAUSIBLE_MS: std::ops::Range<TimestampMs> = 946_684_800_000..253_402_300_800_000;

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileFormat {
    /// Timestamps in seconds, and `# EOF` at the end.
    OpenMetrics,
    /// Timestamps in milliseconds.
    Text,
    /// The output of VictoriaMetrics' `/api/v1/export`.
    VmJson,
}

/// Files of one format, each of which is a unit.
#[derive(Debug)]
pub struct FileSource {
    format: FileFormat,
    paths: Vec<PathBuf>,
}

impl FileSource {
    /// The path `-` is standard input.
    #[must_use]
    pub const fn new(format: FileFormat, paths: Vec<PathBuf>) -> Self {
        Self { format, paths }
    }
}

impl ImportSource for FileSource {
    fn list(&self) -> Result<SourceListing, InputError> {
        if self.paths.iter().filter(|path| is_stdin(path)).count() > 1 {
            return Err(InputError::Failed("standard input (-) can be read only once".into()));
        }
        let mut units = Vec::new();
        for (index, path) in self.paths.iter().enumerate() {
            let name =
                if is_stdin(path) { "standard input".into() } else { path.display().to_string() };
            if !is_stdin(path)
                && path.metadata().map_err(|error| unreadable(&name, &error))?.is_dir()
            {
                return Err(InputError::Failed(format!(
                    "{name} is a directory; name the files in it, or use `varve import blocks`"
                )));
            }
            units.push(SourceUnit {
                id: index.to_string(),
                name,
                range: None,
                tier: Tier::Raw,
                labels: Labels::empty(),
            });
        }
        let summary = format!("{} file{}", units.len(), if units.len() == 1 { "" } else { "s" });
        Ok(SourceListing { summary, units, ..SourceListing::default() })
    }

    fn read(
        &self,
        unit: &SourceUnit,
        _: &SourceFilter,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError> {
        let path = &self.paths[unit.id.parse::<usize>().expect("the unit is from the listing")];
        let reader: Box<dyn Read> = match is_stdin(path) {
            true => Box::new(io::stdin().lock()),
            false => {
                Box::new(config::open_file(path).map_err(|error| unreadable(&unit.name, &error))?)
            }
        };
        self.format.read(Input::open(&unit.name, reader, input::READ_BYTES)?, sink)
    }
}

impl FileFormat {
    fn read(self, mut input: Input<'_>, sink: &mut dyn SeriesSink) -> Result<(), InputError> {
        match self {
            Self::OpenMetrics => samples::read(&mut input, Syntax::OpenMetrics, sink),
            Self::Text => samples::read(&mut input, Syntax::Text, sink),
            Self::VmJson => vm_json::read(&mut input, sink),
        }
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn unreadable(name: &str, error: &io::Error) -> InputError {
    InputError::Failed(format!("failed to read {name}: {error}"))
}

#[cold]
fn implausible(timestamp_ms: TimestampMs, unit: &str) -> String {
    let when = if timestamp_ms < PLAUSIBLE_MS.start {
        "before the year 2000"
    } else {
        "after the year 9999"
    };
    format!("the timestamp is {when}, or truncated; this format has Unix timestamps in {unit}")
}

/// The labels of a line.
fn checked_labels<T: AsRef<str>>(pairs: &mut [(T, T)]) -> Result<Labels, String> {
    pairs.sort_unstable_by(|a, b| a.0.as_ref().cmp(b.0.as_ref()));
    if let Some(pair) = pairs.windows(2).find(|pair| pair[0].0.as_ref() == pair[1].0.as_ref()) {
        return Err(format!("duplicate label {:?}", pair[0].0.as_ref()));
    }
    let pairs = pairs.iter().map(|(name, value)| (name.as_ref(), value.as_ref()));
    if pairs
        .clone()
        .any(|(name, value)| name.is_empty() || name.len().max(value.len()) > LABEL_BYTES_MAX)
    {
        return Err(format!("a label has an empty name, or more than {LABEL_BYTES_MAX} bytes"));
    }
    Ok(Labels::from_sorted(
        pairs.filter(|(_, value)| !value.is_empty()),
        &mut Vec::with_capacity(256),
    ))
}

#[cfg(test)]
mod tests;
