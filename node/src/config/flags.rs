//! What each flag of a running node says, by its name: for `/api/v1/status/flags`.

use std::collections::{BTreeMap, BTreeSet};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use super::Config;
use super::prometheus::{ALIASES, is_unused, parse_switch};

/// The value of every flag: as given, as its variable has it, or the default; empty for none.
///
/// Stands first in [`Config`], since the fields take their values away from the others.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flags {
    /// By name; a flag that Prometheus calls otherwise has both.
    pub(crate) values: BTreeMap<String, String>,
    /// Names of Prometheus' flags that were given and have no effect.
    unused: Vec<String>,
    /// Names of those that were given on the command line or as variables.
    given: BTreeSet<String>,
}

impl Flags {
    /// Whether a flag was given, even if with its default value.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.given.contains(name)
    }

    /// Omits a flag from [`Self::unused`].
    pub(crate) fn set_used(&mut self, name: &str) {
        self.unused.retain(|unused| unused != name);
    }

    /// Whether one of Prometheus' switches was explicitly turned off.
    pub(crate) fn is_off(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|value| parse_switch(value) == Ok(false))
    }

    /// Prometheus' flags that were given and have no effect, as they were given.
    pub(crate) fn unused(&self) -> Option<String> {
        let given = self.unused.iter().map(|name| format!("--{name}={}", self.values[name]));
        (!self.unused.is_empty()).then(|| given.collect::<Vec<_>>().join(", "))
    }

    /// Logs which flags have no effect.
    pub(crate) fn report(&self) {
        if let Some(flags) = self.unused() {
            tracing::warn!(flags, "ignoring Prometheus flags that have no effect here");
        }
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let command = Config::augment_args(Command::new("run"));
        let mut flags = Self::default();
        for flag in command.get_arguments() {
            let (id, Some(name)) = (flag.get_id().as_str(), flag.get_long()) else { continue };
            let values = matches.get_raw(id).into_iter().flatten();
            let mut values: Vec<_> = values.map(|value| value.to_string_lossy()).collect();
            if flag.is_hide_set() && values.is_empty() {
                continue;
            }
            if matches.value_source(id).is_some_and(|source| source != ValueSource::DefaultValue) {
                flags.given.insert(name.to_owned());
            }
            let alias = ALIASES.iter().find(|(ours, _)| *ours == name);
            if let Some((_, theirs)) = alias {
                values.dedup();
                if values.len() > 1 {
                    let text = format!(
                        "--{name} is {}; --{theirs} is an alias for it, so set only one of them",
                        values.join(" and ")
                    );
                    return Err(clap::Error::raw(ErrorKind::ArgumentConflict, text));
                }
                flags.values.insert((*theirs).to_owned(), values.join(","));
            }
            let value = values.join(",");
            if is_unused(name, &value) {
                flags.unused.push(name.to_owned());
            }
            flags.values.insert(name.to_owned(), value);
        }
        flags.unused.sort_unstable();
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Adds no flag of its own.
impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_flags_are_one() {
        let command = Config::augment_args(Command::new("run"));
        let mut ids = std::collections::HashSet::new();
        // Fields of different roles with the same name would take each other's values.
        let twice = command.get_arguments().filter(|flag| !ids.insert(flag.get_id().clone()));
        assert_eq!(twice.filter_map(clap::Arg::get_long).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn every_flag_is_there_with_its_value() {
        let args = [
            "--query.timeout=90s",
            "--tenancy.enabled",
            "--enable-feature=a,b",
            "--storage.tsdb.retention.size=10GB",
            "--web.enable-lifecycle",
        ];
        let flags = Config::from_args(args).unwrap().flags.values;
        for (flag, value) in [
            ("query.timeout", "90s"),
            ("tenancy.enabled", "true"),
            ("enable-feature", "a,b"),
            ("web.listen-address", "127.0.0.1:9009"),
            ("storage.path", "./data"),
            ("storage.tsdb.path", "./data"),
            ("storage.retention.size", "10GB"),
            ("storage.tsdb.retention.size", "10GB"),
            ("web.enable-lifecycle", "true"),
            ("config.file", ""),
        ] {
            assert_eq!(flags.get(flag).map(String::as_str), Some(value), "{flag}");
        }
        assert!(!flags.contains_key("web.page-title"), "it has no effect and was not given");
    }
}
