//! `varve test rules`: runs unit tests for rules, and says what promtool says. The rules run as on a node, over series in
//! memory.

mod junit;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use alerting::group::RuleGroup;
use alerting::rule_file::{RuleFile, RuleFileOptions};
use alerting::unit_test::UnitTestFile;
use anyhow::Context;
use chassis::SystemClock;
use clap::{Args, Subcommand};
use config::glob;
use model::{Clock, GoSearch};

use crate::commands::check::rules::{options, read};
use crate::commands::output::ExitWith;
use junit::{Case, Report, Suite};

/// The exit code when a test fails.
const FAILED: u8 = 1;

/// What to try.
#[derive(Debug, Subcommand)]
pub(crate) enum Test {
    /// Run unit tests for rules, as `promtool test rules` does.
    Rules(RuleTests),
}

/// Files with tests, and which of these are run.
#[derive(Debug, Default, Args)]
pub(crate) struct RuleTests {
    /// Files in promtool's format.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Run only the tests whose names match this regular expression. Can be repeated.
    #[arg(long, value_name = "REGEX")]
    run: Vec<String>,
    /// Also write the results to this file, in JUnit format.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Ignore fields that Prometheus does not define, including in rule files.
    #[arg(long)]
    ignore_unknown_fields: bool,
    #[command(flatten)]
    shown: Shown,
}

/// What is printed besides failures.
#[derive(Debug, Default, Args)]
struct Shown {
    /// Show a diff between expected and actual results, instead of both in full.
    #[arg(long)]
    diff: bool,
    /// Print all series at the end of each test.
    #[arg(long)]
    debug: bool,
}

impl Test {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let Self::Rules(tests) = self;
        match tests.run(&mut io::stdout(), &mut io::stderr())? {
            true => Ok(()),
            false => Err(ExitWith(FAILED).into()),
        }
    }
}

impl RuleTests {
    /// Runs the tests of every file. Returns whether all have passed.
    fn run(&self, out: &mut impl Write, errors: &mut impl Write) -> anyhow::Result<bool> {
        let wanted = (!self.run.is_empty()).then(|| GoSearch::new(&self.run.join("|")));
        let wanted = wanted.transpose().context("--run")?;
        let mut suites = vec![];
        for path in &self.files {
            writeln!(out, "Unit Testing:  {}", path.display())?;
            let suite = self.run_file(path, wanted.as_ref(), errors)?;
            if suite.has_passed() {
                writeln!(out, "  SUCCESS")?;
            } else {
                writeln!(errors, "  FAILED:")?;
            }
            for failure in suite.failures() {
                writeln!(errors, "{failure}")?;
                writeln!(out)?;
            }
            writeln!(out)?;
            suites.push(suite);
        }
        if suites.iter().all(Suite::is_empty) {
            let reason =
                if wanted.is_some() { "no test matches --run" } else { "the files have no tests" };
            writeln!(errors, "WARNING: nothing to check: {reason}")?;
        }
        let has_passed = suites.iter().all(Suite::has_passed);
        if let Some(path) = &self.junit {
            let report = Report { suites }.to_xml()?;
            fs::write(path, report).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(has_passed)
    }

    fn run_file(
        &self,
        path: &Path,
        wanted: Option<&GoSearch>,
        errors: &mut impl Write,
    ) -> io::Result<Suite> {
        let name = path.display().to_string();
        let mut suite = Suite::new(&name, SystemClock.now_ms());
        let options = options(self.ignore_unknown_fields);
        let file =
            config::open_file(path).and_then(read).map_err(|error| format!("{name}: {error}"));
        let file = file.and_then(|text| {
            UnitTestFile::read(&name, &text, &options).map_err(|mistakes| lines(&mistakes))
        });
        let file = match file {
            Ok(file) => file.with_local_zone(&ruler::local_zone()),
            Err(reason) => return Ok(suite.aborted(reason)),
        };
        let groups = match rule_groups(path, &file, &options, errors)? {
            Ok(groups) => groups,
            Err(reason) => return Ok(suite.aborted(reason)),
        };
        for (i, test) in file.tests.iter().enumerate() {
            if wanted.is_some_and(|wanted| !wanted.is_match(&test.name)) {
                continue;
            }
            let name =
                if test.name.is_empty() { format!("unnamed#{i}") } else { test.name.clone() };
            let outcome = file.run(test, &groups, self.shown.diff);
            if self.shown.debug {
                writeln!(errors, "DEBUG: all series at the end of test {name}:")?;
                writeln!(errors, "{}", outcome.series())?;
            }
            suite.push(Case::new(name, outcome.failures));
        }
        Ok(suite)
    }
}

/// The groups of all files with rules that `file` at `path` names, or what is wrong in these.
fn rule_groups(
    path: &Path,
    file: &UnitTestFile,
    options: &RuleFileOptions,
    errors: &mut impl Write,
) -> io::Result<Result<Vec<RuleGroup>, String>> {
    let folder = path.parent().unwrap_or_else(|| Path::new(""));
    let (mut groups, mut mistakes) = (vec![], vec![]);
    for pattern in &file.rule_files {
        let pattern = folder.join(pattern);
        let found = glob(&pattern);
        mistakes.extend(found.malformed);
        let files = found.files.into_iter().filter(|path| path.exists());
        let files: Vec<PathBuf> = files.collect();
        if files.is_empty() {
            writeln!(errors, "  WARNING: no file match pattern {}", pattern.display())?;
        }
        for path in files {
            match read_rules(&path, options) {
                Ok(file) => groups.extend(file.groups),
                Err(reason) => mistakes.push(reason),
            }
        }
    }
    Ok(if mistakes.is_empty() { Ok(groups) } else { Err(mistakes.join("\n")) })
}

/// Reads a file with rules. Fails with a line for each mistake.
pub(crate) fn read_rules(path: &Path, options: &RuleFileOptions) -> Result<RuleFile, String> {
    let name = path.display().to_string();
    let text =
        config::open_file(path).and_then(read).map_err(|error| format!("{name}: {error}"))?;
    RuleFile::read(&name, &text, options).map_err(|mistakes| lines(&mistakes))
}

fn lines(mistakes: &[impl ToString]) -> String {
    mistakes.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = "groups: [{name: g, rules: [{record: r, expr: a * 2}]}]";

    const TESTS: &str = "
rule_files: ['r*.yml', missing.yml]
tests:
- name: right
  input_series: [{series: a, values: 1}]
  promql_expr_test: [{expr: r, eval_time: 0, exp_samples: [{labels: r, value: 2}]}]
- promql_expr_test: [{expr: r, eval_time: 0, exp_samples: [{labels: r, value: 2}]}]
";

    /// Whether the tests pass, and what is printed where.
    fn tested(tests: &str, rules: &str, flags: RuleTests) -> (bool, String, String) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tests.yml");
        fs::write(&path, tests).unwrap();
        fs::write(folder.path().join("rules.yml"), rules).unwrap();
        let (mut out, mut errors) = (vec![], vec![]);
        let flags = RuleTests { files: vec![path], ..flags };
        let has_passed = flags.run(&mut out, &mut errors).unwrap();
        let shown = |bytes| {
            let text = String::from_utf8(bytes).unwrap();
            text.replace(folder.path().to_str().unwrap(), "F")
        };
        (has_passed, shown(out), shown(errors))
    }

    #[test]
    fn failures_are_printed_as_by_promtool() {
        let (has_passed, out, errors) = tested(TESTS, RULES, RuleTests::default());
        assert!(!has_passed);
        assert_eq!(out, "Unit Testing:  F/tests.yml\n\n\n");
        let expected = "  WARNING: no file match pattern F/missing.yml\n  FAILED:\n    expr: \"r\", time: 0s,\n        \
            exp: {__name__=\"r\"} 2E+00\n        got: nil\n";
        assert_eq!(errors, expected);
    }

    #[test]
    fn only_tests_with_the_wanted_names_run() {
        let flags =
            RuleTests { run: vec!["^x".to_owned(), "igh".to_owned()], ..RuleTests::default() };
        let (has_passed, out, _) = tested(TESTS, RULES, flags);
        assert!(has_passed && out.ends_with("  SUCCESS\n\n"), "{out}");
    }

    #[test]
    fn wrong_rules_fail_once() {
        let rules = "groups: [{name: g, rules: [{record: r}]}]";
        let (has_passed, _, errors) = tested(TESTS, rules, RuleTests::default());
        let expected =
            "F/rules.yml: 1:28: group \"g\", rule 1, \"r\": field 'expr' must be set in rule\n";
        assert!(!has_passed && errors.ends_with(expected), "{errors}");
    }

    #[test]
    fn results_are_written_for_other_programs() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("report.xml");
        let shown = Shown { debug: true, diff: false };
        let flags = RuleTests { junit: Some(path.clone()), shown, ..RuleTests::default() };
        let (_, _, errors) = tested(TESTS, RULES, flags);
        assert!(errors.contains("{__name__=\"r\"} =>\n2 @[0]\n"), "{errors}");
        let report = fs::read_to_string(path).unwrap();
        let cases = "<testcase name=\"right\"/><testcase name=\"unnamed#1\"><failure>    expr: ";
        assert!(report.contains(" tests=\"2\" failures=\"1\" errors=\"0\" "), "{report}");
        assert!(report.contains(cases), "{report}");
    }
}
