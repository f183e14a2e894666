//! What is logged, and how that is changed while the process runs.

use tracing::info;
use tracing_subscriber::Registry;
use tracing_subscriber::filter::{EnvFilter, LevelFilter, ParseError};
use tracing_subscriber::reload::{Handle, Layer};

/// The longest text of directives. Each one is compared with every place that logs.
const DIRECTIVES_BYTES_MAX: usize = 4096;

/// The level of a process' log, `--log.level`, while it runs. All clones are the same log's.
#[derive(Debug, Clone)]
pub struct LogLevel {
    filter: Handle<EnvFilter, Registry>,
    quiet: &'static [&'static str],
}

/// Why a level was not taken. What is logged stays as it was.
#[derive(Debug, thiserror::Error)]
pub enum LevelError {
    /// Neither a level nor directives.
    #[error(transparent)]
    Directives(#[from] ParseError),
    /// Many modules have a level of their own already.
    #[error(
        "the per-component levels are longer than {DIRECTIVES_BYTES_MAX} bytes in total; set a global level, \
         such as info, to replace them"
    )]
    TooLong,
}

impl LogLevel {
    /// The filter to log through, and what changes it.
    pub(crate) fn new(
        filter: EnvFilter,
        quiet: &'static [&'static str],
    ) -> (Layer<EnvFilter, Registry>, Self) {
        let (filter, handle) = Layer::new(filter);
        (filter, Self { filter: handle, quiet })
    }

    /// The directives that hold, such as `ingester=debug,info`.
    #[must_use]
    pub fn current(&self) -> String {
        self.filter.with_current(ToString::to_string).unwrap_or_default()
    }

    /// Logs as `level` says from now on. A level for all targets, alone or among directives, replaces what held; without
    /// one, as in `ingester=debug`, the other targets stay as they are.
    ///
    /// # Errors
    /// When it is neither a level nor directives.
    pub fn change(&self, level: &str) -> Result<(), LevelError> {
        let before = self.current();
        let mut outcome = Ok(());
        let found = self.filter.modify(|filter| match changed(filter, level, self.quiet) {
            Ok(new) => *filter = new,
            Err(error) => outcome = Err(error),
        });
        found.expect("the log lives as long as its process");
        outcome?;
        info!(before, now = self.current(), "the log level was changed");
        Ok(())
    }
}

fn changed(current: &EnvFilter, level: &str, quiet: &[&str]) -> Result<EnvFilter, LevelError> {
    let is_level = |part: &str| !part.is_empty() && part.parse::<LevelFilter>().is_ok();
    let is_for_all = !level.contains('=') || level.split(',').any(is_level);
    let filter = if is_for_all {
        parse(level, quiet)?
    } else {
        // Of two directives for a target, the later one holds.
        parse(&format!("{current},{level}"), quiet)?
    };
    if filter.to_string().len() > DIRECTIVES_BYTES_MAX {
        return Err(LevelError::TooLong);
    }
    Ok(filter)
}

/// Reads a level or directives. `quiet` are directives for libraries that hold beside a mere level.
pub(super) fn parse(level: &str, quiet: &[&str]) -> Result<EnvFilter, ParseError> {
    let is_directives = level.contains([',', '=']);
    let mut directives = level.to_owned();
    if !is_directives && !matches!(level, "trace" | "error" | "off") {
        for library in quiet {
            directives += &format!(",{library}");
        }
    }
    // A bare word that is no level would be taken as a target's name, and silence everything else.
    if !is_directives && level.parse::<LevelFilter>().is_err() {
        directives = format!("all={level}");
    }
    EnvFilter::builder().parse(directives)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(current: &str, level: &str, expected: &str) {
        let current = parse(current, &["lib=warn"]).unwrap();
        let said = match changed(&current, level, &["lib=warn"]) {
            Ok(filter) => filter.to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(said, expected, "{level}");
    }

    #[test]
    fn a_level_for_all_replaces_what_held_and_one_for_a_module_joins_it() {
        check("info", "debug", "lib=warn,debug");
        check("ingester=debug,warn", "info", "lib=warn,info");
        check("info", "ingester=debug", "ingester=debug,lib=warn,info");
        check("ingester=debug,warn", "ingester=trace", "ingester=trace,warn");
        check("ingester=debug,warn", "info,gateway=debug", "gateway=debug,info");
        check("info", "off", "off");
    }

    #[test]
    fn what_is_no_level_is_refused_with_those_that_there_are() {
        let levels = "error parsing level filter: expected one of \"off\", \"error\", \"warn\", \"info\", \"debug\", \
                      \"trace\", or a number 0-5";
        check("info", "loud", levels);
        check("info", "ingester=loud", levels);
        check("info", "a=b=c", levels);
        let long = format!("{}=debug", "a".repeat(DIRECTIVES_BYTES_MAX));
        check("info", &long, &LevelError::TooLong.to_string());
    }

    #[test]
    fn a_change_holds_for_whoever_logs() {
        let (layer, level) = LogLevel::new(parse("info", &[]).unwrap(), &[]);
        level.change("chassis=debug").unwrap();
        assert_eq!(level.current(), "chassis=debug,info");
        level.change("chassis=loud").unwrap_err();
        assert_eq!(level.current(), "chassis=debug,info");
        drop(layer);
    }
}
