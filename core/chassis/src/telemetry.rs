//! What a node says about itself while it runs: one line an event, for people or for machines.

use std::io;
use std::panic::PanicHookInfo;

use tracing::error;
use tracing_subscriber::fmt;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

mod json;
mod level;
mod logfmt;

pub use level::{LevelError, LogLevel};

/// How a node logs.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "log")]
pub struct Config {
    /// Log level: error, warn, info, debug or trace; or levels per component, such as
    /// `info,ingester=debug`.
    #[arg(long = "log.level", default_value = "info", value_name = "LEVEL")]
    pub log_level: String,

    /// Format of the log lines.
    #[arg(
        long = "log.format",
        value_enum,
        default_value_t = Format::Logfmt,
        value_name = "FORMAT"
    )]
    pub log_format: Format,
}

/// The form of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// `ts=… level=info msg="…" key=value`
    Logfmt,
    /// One JSON object.
    Json,
}

/// Why logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Not a level and not directives.
    #[error("--log.level={text}: {source}")]
    Level {
        /// What was given.
        text: String,
        /// Where it goes wrong.
        source: tracing_subscriber::filter::ParseError,
    },
    /// A process has one log; setting it up twice is a bug of the caller.
    #[error("logging is already initialized: {0}")]
    Twice(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Starts logging to standard error, with panics as log lines. `quiet` are directives for libraries
/// (`hyper=warn`) that hold unless the level is given as directives. What comes back changes the level.
///
/// # Errors
/// When the level cannot be read or logging was set up before.
pub fn init(config: &Config, quiet: &'static [&'static str]) -> Result<LogLevel, Error> {
    let in_error = |source| Error::Level { text: config.log_level.clone(), source };
    let filter = level::parse(&config.log_level, quiet).map_err(in_error)?;
    let (filter, level) = LogLevel::new(filter, quiet);
    let lines = fmt::layer().with_writer(io::stderr).with_ansi(false);
    // It would tell standard error that standard error is gone, and panic: a node outlives its terminal.
    let lines = lines.log_internal_errors(false);
    let lines = match config.log_format {
        Format::Logfmt => lines.event_format(logfmt::Logfmt).boxed(),
        Format::Json => lines.json().event_format(json::JsonLines).boxed(),
    };
    let log = tracing_subscriber::registry().with(filter).with(lines);
    log.try_init().map_err(|error| Error::Twice(error.into()))?;
    std::panic::set_hook(Box::new(log_panic));
    Ok(level)
}

/// Several values as one field of a log line: `1,2,3`.
pub fn list(values: impl IntoIterator<Item = impl ToString>) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(",")
}

fn log_panic(panic: &PanicHookInfo<'_>) {
    let at = panic.location().map(ToString::to_string).unwrap_or_default();
    let said = panic.payload_as_str().unwrap_or("panic without a message");
    let thread = std::thread::current();
    let backtrace = std::backtrace::Backtrace::capture();
    error!(thread = thread.name().unwrap_or("unnamed"), at, %backtrace, "panicked: {said}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_a_word_or_directives() {
        let filter = |level, quiet: &[&str]| level::parse(level, quiet).map(|it| it.to_string());
        assert_eq!(filter("info", &["openraft=warn"]).unwrap(), "openraft=warn,info");
        assert_eq!(filter("warn,a=debug", &["b=warn"]).unwrap(), "a=debug,warn");
        let error =
            Error::Level { text: "loud".to_owned(), source: filter("loud", &[]).unwrap_err() };
        assert!(error.to_string().starts_with("--log.level=loud: "), "{error}");
    }
}
