//! `varve check rules`: finds what is wrong in files with rules, and says it in promtool's form, which scripts and
//! editors read.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use alerting::lint::DuplicateRules;
use alerting::rule_file::{RULE_FILE_BYTES_MAX, RuleFile, RuleFileOptions};
use clap::{Args, ValueEnum};
use promql::parse::ParseOptions;

use super::LINT_EXIT_CODE;
use crate::commands::output::ExitWith;

/// The exit code when a file is wrong.
const MISTAKES: u8 = 1;

/// Files with rules, and how strictly they are checked.
#[derive(Debug, Default, Args)]
pub(crate) struct Rules {
    /// Rule files in Prometheus' format. Reads standard input if the file is `-` or none is given.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Lint checks to apply: duplicate-rules (rules with the same name and labels), all, or none.
    #[arg(long, value_delimiter = ',', default_value = "duplicate-rules", value_name = "NAMES")]
    lint: Vec<Lint>,
    /// Exit with 3 instead of 0 if --lint finds problems in otherwise valid files.
    #[arg(long)]
    lint_fatal: bool,
    #[command(flatten)]
    syntax: RuleSyntax,
}

/// What rule files may contain.
#[derive(Debug, Default, Args)]
pub(super) struct RuleSyntax {
    /// Ignore fields in rule files that Prometheus does not define. A node rejects them.
    #[arg(long)]
    ignore_unknown_fields: bool,
    /// Experimental PromQL features that are enabled on the nodes, separated by commas.
    #[arg(long = "enable-feature", value_name = "NAMES")]
    features: Vec<String>,
}

/// What is valid, and most likely a mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Lint {
    All,
    DuplicateRules,
    None,
}

/// What came of one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Right,
    Dubious,
    Wrong,
}

impl RuleSyntax {
    pub(super) fn options(&self) -> RuleFileOptions {
        let querier = querier::Config { features: self.features.clone(), ..Default::default() };
        RuleFileOptions { promql: querier.parse_options(), ..options(self.ignore_unknown_fields) }
    }
}

/// Rules may use whatever the language has.
pub(crate) const fn options(ignores_unknown_keys: bool) -> RuleFileOptions {
    RuleFileOptions { promql: ParseOptions::all(), ignores_unknown_keys }
}

impl Rules {
    pub(super) fn run(self) -> anyhow::Result<()> {
        match self.check(&mut io::stdout(), &mut io::stderr())? {
            0 => Ok(()),
            code => Err(ExitWith(code).into()),
        }
    }

    /// Checks every file, and returns the exit code.
    fn check(&self, out: &mut impl Write, errors: &mut impl Write) -> io::Result<u8> {
        let standard_input = [PathBuf::from("-")];
        let files = if self.files.is_empty() { &standard_input } else { self.files.as_slice() };
        let mut worst = Verdict::Right;
        for path in files {
            worst = worst.max(self.check_file(path, out, errors)?);
            writeln!(out)?;
        }
        Ok(match worst {
            Verdict::Wrong => MISTAKES,
            Verdict::Dubious if self.lint_fatal => LINT_EXIT_CODE,
            Verdict::Dubious | Verdict::Right => 0,
        })
    }

    fn check_file(
        &self,
        path: &Path,
        out: &mut impl Write,
        errors: &mut impl Write,
    ) -> io::Result<Verdict> {
        let is_input = path == Path::new("-");
        let name = if is_input { String::new() } else { path.display().to_string() };
        writeln!(out, "Checking {}", if is_input { "standard input" } else { &name })?;
        let text = if is_input {
            read(io::stdin().lock())
        } else {
            config::open_file(path).and_then(read)
        };
        let text = match text {
            Ok(text) => text,
            Err(error) => {
                writeln!(errors, "  FAILED: {error}")?;
                return Ok(Verdict::Wrong);
            }
        };
        if is_input && text.is_empty() {
            writeln!(errors, "  WARNING: nothing to check: standard input is empty")?;
        }
        match RuleFile::read(&name, &text, &self.syntax.options()) {
            Ok(file) => self.check_groups(&file, out, errors),
            Err(mistakes) => {
                writeln!(errors, "  FAILED:")?;
                mistakes.iter().try_for_each(|mistake| writeln!(errors, "{mistake}"))?;
                Ok(Verdict::Wrong)
            }
        }
    }

    fn check_groups(
        &self,
        file: &RuleFile,
        out: &mut impl Write,
        errors: &mut impl Write,
    ) -> io::Result<Verdict> {
        file.warnings.iter().try_for_each(|warning| writeln!(out, "  WARNING: {warning}"))?;
        let finds_duplicates =
            self.lint.iter().any(|lint| matches!(lint, Lint::All | Lint::DuplicateRules));
        let duplicates = finds_duplicates.then(|| DuplicateRules::find(&file.groups)).flatten();
        if let Some(duplicates) = duplicates {
            writeln!(errors, "  FAILED:\nlint error {duplicates}")?;
            return Ok(Verdict::Dubious);
        }
        let count: usize = file.groups.iter().map(|group| group.rules.len()).sum();
        writeln!(out, "  SUCCESS: {count} rules found")?;
        Ok(Verdict::Right)
    }
}

/// Reads and decodes a file with rules or tests.
pub(crate) fn read(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    let bytes_max = u64::try_from(RULE_FILE_BYTES_MAX).unwrap_or(u64::MAX);
    if file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)? > RULE_FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "rule file size exceeds the limit of {bytes_max} bytes"
        )));
    }
    config::decode_text(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exit code for a file with this text, and what is printed where.
    fn checked(text: &str, rules: Rules) -> (u8, String, String) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rules.yml");
        std::fs::write(&path, text).unwrap();
        let (mut out, mut errors) = (vec![], vec![]);
        let code = Rules { files: vec![path], ..rules }.check(&mut out, &mut errors).unwrap();
        let shown = |bytes| {
            let text = String::from_utf8(bytes).unwrap();
            text.replace(folder.path().to_str().unwrap(), "F")
        };
        (code, shown(out), shown(errors))
    }

    const TWICE: &str = "groups: [{name: a, rules: [{record: b, expr: c}, {record: b, expr: d}]}]";

    #[test]
    fn a_file_is_checked_as_promtool_does() {
        let lint = || Rules { lint: vec![Lint::DuplicateRules], ..Rules::default() };
        let (code, out, errors) =
            checked("groups: [{name: a, rules: [{record: b, expr: c}]}]", lint());
        let success = "Checking F/rules.yml\n  SUCCESS: 1 rules found\n\n";
        assert_eq!((code, out.as_str(), errors.as_str()), (0, success, ""));

        let (code, out, errors) = checked("groups: [{name: a, rules: [{record: b}]}]", lint());
        let failed = "  FAILED:\nF/rules.yml: 1:28: group \"a\", rule 1, \"b\": field 'expr' must be set in rule\n";
        assert_eq!((code, out.as_str(), errors.as_str()), (1, "Checking F/rules.yml\n\n", failed));
    }

    #[test]
    fn what_is_only_dubious_fails_on_request() {
        for (lint, lint_fatal, expected) in [
            (Lint::DuplicateRules, false, 0),
            (Lint::DuplicateRules, true, 3),
            (Lint::All, true, 3),
            (Lint::None, true, 0),
        ] {
            let rules = Rules { lint: vec![lint], lint_fatal, ..Rules::default() };
            let (code, _, errors) = checked(TWICE, rules);
            assert_eq!(code, expected, "{lint:?} {lint_fatal}");
            let is_told = errors.starts_with("  FAILED:\nlint error 1 duplicate rule(s) found.\n");
            assert_eq!(is_told, lint != Lint::None, "{errors}");
        }
    }

    #[test]
    fn unknown_keys_pass_on_request() {
        let text = "groups: [{name: a, owner: b}]";
        assert_eq!(checked(text, Rules::default()).0, 1);
        let syntax = RuleSyntax { ignore_unknown_fields: true, ..RuleSyntax::default() };
        let rules = Rules { syntax, ..Rules::default() };
        assert_eq!(checked(text, rules).0, 0);
    }

    #[test]
    fn a_file_that_is_not_there_is_wrong() {
        let rules = Rules { files: vec![PathBuf::from("/nowhere/rules.yml")], ..Rules::default() };
        let (mut out, mut errors) = (vec![], vec![]);
        assert_eq!(rules.check(&mut out, &mut errors).unwrap(), 1);
        assert!(errors.starts_with(b"  FAILED: "));
    }
}
