//! The command line as people type it.

use super::*;

fn parsed(args: &[&str]) -> Result<Cli, String> {
    let args = std::iter::once(&"varve").chain(args);
    Cli::try_parse_from(args).map_err(|error| error.to_string())
}

#[test]
fn no_two_roles_claim_the_same_flag() {
    Cli::command().debug_assert();
}

#[test]
fn every_flag_has_help_and_a_variable_of_the_same_name() {
    let mut command = Cli::command_with_variables();
    command.build();
    let run = command.find_subcommand("run").unwrap();
    for arg in run.get_arguments().filter(|arg| arg.get_id() != "help" && !arg.is_hide_set()) {
        let long = arg.get_long().unwrap();
        assert!(arg.get_help().is_some(), "--{long} has no help");
        assert!(arg.get_env().is_some(), "--{long} has no variable");
        let is_general = long.starts_with("config.")
            || ["limits.file", "target", "tenancy.enabled"].contains(&long);
        assert_eq!(arg.get_help_heading().is_none(), is_general, "--{long} has a heading");
        let value = arg.get_value_names().unwrap_or_default().first().map(ToString::to_string);
        let value = value.unwrap_or_default();
        assert!(value.len() <= 12, "--{long} says nothing about its value: {value}");
    }
    assert_eq!(variable("web.listen-address"), "VARVE_WEB_LISTEN_ADDRESS");
}

#[test]
fn a_value_that_is_called_a_count_has_a_number_as_its_default() {
    let root = Cli::command_with_variables();
    let mut commands = vec![&root];
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands());
        for arg in command.get_arguments() {
            let is_count =
                arg.get_value_names().unwrap_or_default().iter().any(|it| it.as_str() == "COUNT");
            let mut defaults = arg.get_default_values().iter();
            let is_number = defaults.all(|it| it.to_string_lossy().parse::<u64>().is_ok());
            assert!(is_number || !is_count, "{:?} takes no count", arg.get_long());
        }
    }
}

#[test]
fn a_node_needs_no_configuration() {
    let Command::Run(config) = parsed(&["run"]).unwrap().command else { unreachable!() };
    assert_eq!(config.storage.storage_path, PathBuf::from("./data"));
    assert_eq!(config.web.web_listen_address.to_string(), "127.0.0.1:9009");
}

#[test]
fn only_a_flag_of_a_node_implies_run() {
    let command = Cli::command_with_variables();
    for (given, expected) in [
        ("varve --config.file=a", "varve run --config.file=a"),
        ("varve --storage.tsdb.path a", "varve run --storage.tsdb.path a"),
        ("varve --web.console.libraries=a", "varve run --web.console.libraries=a"),
        ("varve --no-tenancy.enabled", "varve run --tenancy.enabled=false"),
        ("varve run --no-tenancy.enabled", "varve run --tenancy.enabled=false"),
        ("varve", "varve"),
        ("varve --help", "varve --help"),
        ("varve --version", "varve --version"),
        ("varve --config.fil=a", "varve --config.fil=a"),
        ("varve rnu --config.file=a", "varve rnu --config.file=a"),
    ] {
        let args = normalized(&command, given.split(' ').map(OsString::from).collect());
        assert_eq!(args, expected.split(' ').map(OsString::from).collect::<Vec<_>>());
    }
}

#[test]
fn the_commands_of_the_chart_are_accepted_but_not_listed() {
    for args in [
        "kubernetes roll --statefulset=a --timeout=30m",
        "kubernetes zone --node=a --output=zone",
        "kubernetes certificates --authority-secret=a --secret=b=all --secret=c=ruler --label=d=e",
    ] {
        parsed(&args.split(' ').collect::<Vec<_>>()).unwrap();
    }
    assert!(!parsed(&["-h"]).unwrap_err().contains("kubernetes"));
}

#[test]
fn a_check_without_a_file_is_about_the_one_that_a_node_reads() {
    let mut command = Cli::command_with_variables();
    command.build();
    let check = command.find_subcommand("check").unwrap().find_subcommand("config").unwrap();
    let files = check.get_positionals().next().unwrap();
    let name = files.get_env().and_then(|name| name.to_str());
    assert_eq!(name, Some(&*variable("config.file")));
    assert!(parsed(&["check", "config"]).is_ok(), "a node needs no file");
}

#[test]
fn a_split_takes_either_a_partition_or_a_count() {
    for (args, is_valid) in [
        (&["0"][..], true),
        (&["0", "--undo"], true),
        (&["0", "--no-wait"], true),
        (&["--to=8", "--watch"], true),
        (&[], false),
        (&["0", "--to=8"], false),
        (&["--to=8", "--undo"], false),
        (&["--to=8", "--no-wait"], false),
    ] {
        let parsed = parsed(&[&["cluster", "split"][..], args].concat());
        assert_eq!(parsed.is_ok(), is_valid, "{args:?}");
    }
}

#[test]
fn a_delete_needs_a_selector_that_is_no_misplaced_subcommand() {
    for (args, is_valid) in [
        (&["up", "ls{}", "--start=2026-03-01"][..], true),
        (&["tenant", "a", "--yes"], true),
        (&["ls"], true),
        (&["up", "--start=0", "--end=1798428312"], true),
        (&["up", "--start=20261225"], false),
        (&["up", "--end=2026"], false),
        (&["--yes"], false),
        (&["tenant"], false),
        (&["--yes", "tenant", "a"], false),
        (&["up", "--dry-run", "--no-preview"], false),
    ] {
        assert_eq!(parsed(&[&["delete"][..], args].concat()).is_ok(), is_valid, "{args:?}");
    }
}

#[test]
fn a_role_that_there_is_not_is_named() {
    let error = parsed(&["run", "--target=gateway,scraper"]).unwrap_err();
    let text = "unknown role \"scraper\"; expected all, or any of gateway, ingester, querier, compactor, ruler";
    assert!(error.contains(text), "{error}");
}

#[test]
fn all_roles_by_name_are_all() {
    for target in ["all", "gateway,ingester,querier,compactor,ruler", "ruler, all"] {
        let Command::Run(config) = parsed(&["run", "--target", target]).unwrap().command else {
            unreachable!()
        };
        assert_eq!(Ok(config.target), "all".parse(), "{target}");
    }
}

#[test]
fn a_mistyped_flag_is_answered_with_the_right_one() {
    let error = parsed(&["run", "--web.listen-adress=:1"]).unwrap_err();
    assert!(error.contains("--web.listen-address"), "{error}");
}

#[test]
fn shells_complete_flags() {
    for shell in [Shell::Bash, Shell::Fish, Shell::Zsh] {
        let script = completions::script(shell, Cli::command_with_variables());
        assert!(script.contains("storage.path"), "{shell}: {script}");
    }
}

#[test]
fn each_command_has_a_manual_page() {
    let folder = tempfile::tempdir().unwrap();
    manual::write(Cli::command_with_variables(), &folder.path().join("man1")).unwrap();
    for (name, text) in
        [("varve", "recover"), ("varve-run", "storage.path"), ("varve-cluster-drain", "node")]
    {
        let page = folder.path().join(format!("man1/{name}.1"));
        assert!(std::fs::read_to_string(&page).unwrap().contains(text), "{}", page.display());
    }
}

#[test]
fn a_cause_is_not_said_twice() {
    let cause = io::Error::other("disk full");
    let error = anyhow::Error::new(cause).context("cannot write: disk full").context("no node");
    assert_eq!(explained(&error), "no node: cannot write: disk full");
}
