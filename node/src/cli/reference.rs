//! The command line as a page of Markdown, from the same definitions that parse it.

use std::collections::BTreeMap;
use std::fmt::Write;

use clap::{Arg, Command};

use crate::config::prometheus::HONORED;

const HEAD: &str = "\
# Command line

A flag can also be given as an environment variable: `--web.listen-address` is `VARVE_WEB_LISTEN_ADDRESS`. That applies to all
flags in the table of `varve run`. For other commands, it applies to flags that take a value or have a dot in their name.

Flags for bytes and milliseconds also accept a unit, as in `10MB` and `5m`. Units of size are powers of 1,024.

Written by `cargo xtask fix`.
";

/// The first command that has each row.
type Described = BTreeMap<String, String>;

/// One section for each command. A flag that several commands share has a row under the first of them.
pub(super) fn page(command: &Command) -> String {
    let mut page = HEAD.to_owned();
    sections(command, "", &mut Described::new(), &mut page);
    page
}

fn sections(command: &Command, parents: &str, described: &mut Described, page: &mut String) {
    let name = format!("{parents}{}", command.get_name());
    let flags: Vec<&Arg> = command.get_arguments().filter(|arg| is_ours(arg)).collect();
    if !command.has_subcommands() || !flags.is_empty() {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let end = if about.ends_with('?') { "" } else { "." };
        write!(page, "\n## `{name}`\n\n{about}{end}\n").expect("a String takes any text");
    }
    describe(&name, &flags, described, page);
    let hidden = command.get_arguments().filter(|arg| arg.is_hide_set());
    let (honored, unused): (Vec<_>, Vec<_>) =
        hidden.filter_map(Arg::get_long).partition(|name| HONORED.contains(name));
    for (mut names, what) in
        [(honored, "have their effect"), (unused, "are accepted but have no effect")]
    {
        if !names.is_empty() {
            names.sort_unstable();
            let names = names.join("`, `--");
            write!(page, "\nFlags of Prometheus that {what}: `--{names}`.\n")
                .expect("a String takes any text");
        }
    }
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        sections(child, &format!("{name} "), described, page);
    }
}

/// A table of the flags that no earlier command has, and links to the others.
fn describe(command: &str, flags: &[&Arg], described: &mut Described, page: &mut String) {
    let mut rows = String::new();
    let mut shared: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for flag in flags {
        let row = row(flag);
        if let Some(first) = described.get(&row) {
            shared.entry(first.clone()).or_default().extend(flag.get_long());
        } else {
            rows.push_str(&row);
            described.insert(row, command.to_owned());
        }
    }
    if !rows.is_empty() {
        page.push_str("\n| flag | default | meaning |\n|---|---|---|\n");
        page.push_str(&rows);
    }
    if !shared.is_empty() {
        page.push('\n');
    }
    for (first, names) in shared {
        let (anchor, names) = (first.replace(' ', "-"), names.join("`, `--"));
        writeln!(page, "- As for [`{first}`](#{anchor}): `--{names}`")
            .expect("a String takes any text");
    }
}

fn is_ours(arg: &Arg) -> bool {
    arg.get_long().is_some_and(|long| !matches!(long, "help" | "version")) && !arg.is_hide_set()
}

fn row(flag: &Arg) -> String {
    let long = flag.get_long().unwrap_or_default();
    let default: Vec<_> =
        flag.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    let default =
        if default.is_empty() { String::new() } else { format!("`{}`", default.join(",")) };
    let help = flag.get_long_help().or_else(|| flag.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    let mut help = help.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    for alias in flag.get_aliases().unwrap_or_default() {
        help += &format!(". Also `--{alias}`, as in Prometheus");
    }
    format!("| `--{long}` | {default} | {help} |\n")
}
