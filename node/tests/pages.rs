//! The commands that the README and the pages for operators show are run as they stand there.
//!
//! A block marked `console` is a session: a line after `$ ` is typed, with those after `> ` that go on with it; what
//! follows is what it must answer, with `…` for whatever else there is. Two things differ from a terminal: a node that starts
//! goes to the background until the page starts another or shows `^C`, and `127.0.0.1:9009` is a
//! free port. A command `# exits with 1` must do so; one that ends in `--watch` must answer twice
//! before its `^C`. The page about archives needs samples that are days old, and is typed by [`storage`].
//! Each page starts in an empty folder, and [`sessions`] adds commands to some. [`examples`] runs the pages with several servers.
//!
//! Needs `amtool` of the package `prometheus-alertmanager`.

#![expect(clippy::print_stdout, reason = "the commands belong into the test's output")]

#[path = "pages/examples.rs"]
mod examples;
#[path = "pages/sessions.rs"]
mod sessions;
#[path = "pages/storage.rs"]
mod storage;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use testkit::terminal::{Terminal, lacking};
use testkit::wait::await_for;

/// The address that the pages use, which is the default.
const DEFAULT: &str = "127.0.0.1:9009";
/// What Ctrl-C looks like on a terminal.
const INTERRUPT: &str = "^C";
/// Longest wait for an answer to be that of the page.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How a command ends that shows something anew until it is interrupted.
const WATCH: &str = " --watch";
/// The pages for operators.
const OPERATIONS: &str = "../docs/operations";

/// One command of a page, and what must come of it.
#[derive(Debug, Default, PartialEq, Eq)]
struct Step {
    command: String,
    answer: String,
}

/// Types one command of a page, and looks at what comes of it.
fn take(terminal: &mut Terminal, step: &Step) {
    let (command, status) = match step.command.split_once("# exits with ") {
        Some((command, status)) => (command.trim(), status.trim().parse().expect("a number")),
        None => (step.command.as_str(), 0),
    };
    match command {
        "cargo xtask dev" => start(terminal, &format!("varve run --web.listen-address={DEFAULT}")),
        // This is a part of it.
        "cargo xtask test" => {}
        INTERRUPT => terminal.stop(),
        _ if command.ends_with(WATCH) => watch(terminal, command, &step.answer),
        _ if is_start(command) && status == 0 => start(terminal, command),
        _ => run(terminal, command, status, &step.answer),
    }
}

fn start(terminal: &mut Terminal, command: &str) {
    let sign = if command.starts_with("varve dev") { "nodes are ready" } else { "msg=ready" };
    let command = command.replace(DEFAULT, &terminal.address);
    terminal.start(&command);
    terminal.await_answer(sign);
}

/// Has another terminal show the answer, and show it anew.
fn watch(terminal: &Terminal, command: &str, answer: &str) {
    let answer = answer.trim_end().strip_suffix(INTERRUPT).expect("the page interrupts it");
    let mut other = Terminal::new();
    other.address.clone_from(&terminal.address);
    other.start(command);
    other.await_answer(&[answer; 2].join("…"));
}

fn run(terminal: &Terminal, command: &str, status: i32, answer: &str) {
    let typed = command.replace(DEFAULT, &terminal.address);
    // In place of amtool's file in the reader's home directory.
    let typed = typed.replace("amtool ", "amtool --alertmanager.url=$VARVE_URL ");
    let is_curl = command.starts_with("curl");
    let is_told = !is_curl || !answer.is_empty();
    assert!(is_told, "{command}: curl succeeds with any answer; the page must show which");
    let (mut ended, mut said) = terminal.run(&typed);
    let is_repeatable = is_curl || command.starts_with("varve query ");
    if is_repeatable && lacking(&said, answer).is_some() {
        // A node finds its targets a moment after it is ready.
        await_for(answer, TIMEOUT, || {
            (ended, said) = terminal.run(&typed);
            lacking(&said, answer).is_none().then_some(())
        });
    }
    assert_eq!(ended, Some(status), "{command}\n{said}");
    assert_eq!(lacking(&said, answer), None, "{command}\n{said}");
}

/// Whether the command goes on until it is told to stop.
fn is_start(command: &str) -> bool {
    let starts = ["varve run", "varve dev", "varve --config.file"];
    let starts = starts.iter().any(|start| command.starts_with(start));
    starts && !command.ends_with("--help")
}

/// The sessions of a page, one after the other.
fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut is_session = false;
    for line in page.lines() {
        if line.starts_with("```") {
            is_session = line == "```console";
            continue;
        }
        if !is_session {
            continue;
        }
        // What a command shows until then is a part of its answer.
        let is_watched = steps.last().is_some_and(|step| step.command.ends_with(WATCH));
        let is_command = line == INTERRUPT && !is_watched;
        let command = line.strip_prefix("$ ").or(is_command.then_some(line));
        let is_asked = steps.last().is_some_and(|step| step.answer.is_empty());
        let rest = line.strip_prefix("> ").filter(|_| is_asked);
        if let Some(command) = command {
            steps.push(Step { command: command.to_owned(), answer: String::new() });
        } else if let Some(step) = steps.last_mut() {
            let (text, line) = match rest {
                Some(rest) => (&mut step.command, format!("\n{rest}")),
                None => (&mut step.answer, format!("{line}\n")),
            };
            *text += &line;
        }
    }
    steps
}

/// What a `# …` at the end of a command says is for people.
fn without_remark(step: Step) -> Step {
    match step.command.split_once("    # ") {
        Some((command, remark)) if !remark.starts_with("exits with") => {
            Step { command: command.trim_end().to_owned(), ..step }
        }
        _ => step,
    }
}

/// The text of a page, with the commands that [`sessions`] adds to it.
fn session(path: &Path) -> String {
    let name = path.file_name().and_then(OsStr::to_str).expect("a page has a name");
    sessions::surround(name, &fs::read_to_string(path).expect("a page is text"))
}

fn pages() -> BTreeMap<PathBuf, String> {
    let root = Path::new("..");
    let operations = fs::read_dir(OPERATIONS).expect("the folder is there");
    let pages = operations.map(|entry| entry.expect("the folder is readable").path());
    let pages = pages.filter(|path| !path.ends_with(storage::PAGE));
    let others =
        ["README.md", "docs/sql.md", "docs/reference/limits.md", "node/tests/pages/commands.md"];
    let pages = pages.chain(others.map(|path| root.join(path)));
    pages.map(|path| (path.clone(), session(&path))).collect()
}

#[test]
#[ignore = "slow"]
fn what_the_pages_show_is_what_happens() {
    let mut n_commands = 0;
    for (path, page) in pages() {
        let mut terminal = Terminal::new();
        for step in steps(&page).into_iter().map(without_remark) {
            println!("{}: {}", path.display(), step.command);
            n_commands += 1;
            take(&mut terminal, &step);
        }
        terminal.stop();
    }
    assert!(n_commands >= 15, "the pages show {n_commands} commands; has their form changed?");
}

#[test]
fn an_answer_has_what_the_page_shows_in_the_same_order() {
    assert_eq!(lacking("one two three", "one …three"), None);
    assert_eq!(lacking("three two one", "one …three"), Some("three"));
}

#[test]
fn a_session_is_read_as_commands_and_answers() {
    let page = "```console\n$ a b    # why\nx…\ny\n> z\n$ c    # exits with 1\n^C\n$ e\n> f\n\
                $ d --watch\nz\n^C\n```\n```sh\n$ e\n```\n";
    let steps: Vec<Step> = steps(page).into_iter().map(without_remark).collect();
    let step = |command: &str, answer: &str| Step {
        command: command.to_owned(),
        answer: answer.to_owned(),
    };
    let (exits, watches) = (step("c    # exits with 1", ""), step("d --watch", "z\n^C\n"));
    let (first, goes_on) = (step("a b", "x…\ny\n> z\n"), step("e\nf", ""));
    assert_eq!(steps, [first, exits, step("^C", ""), goes_on, watches]);
}
