//! Every ignored test has a reason, and a command that runs the tests with that reason.
//!
//! Test runners cannot select by reason, so `suite.rs` selects by location. This rule keeps both in agreement.

use super::TextFile;

/// `cargo xtask test --full` runs the tests with this reason, and those that need one of [`PROGRAMS`].
const SLOW: &str = "slow";

/// The programs that `cargo xtask test --full` provides, as a reason names them after "needs".
const PROGRAMS: &[&str] = &[
    "alertmanager",
    "amtool",
    "azurite",
    "consul",
    "curl",
    "fakeroot",
    "flask",
    "git",
    "helm",
    "k6",
    "moto",
    "nextest",
    "node_exporter",
    "nodejs",
    "openssl",
    "prometheus",
    "promtool",
    "python",
    "sccache",
    "seaweedfs",
    "systemd",
    "tzdata",
    "victoria-metrics",
    "zstd",
];

/// The reasons that other commands select, each with a part of the path of its tests.
const OTHER_SUITES: &[(&str, &str)] = &[
    ("needs the PromQL scripts", "/conformance"),
    ("needs the shipped build", "xtask/tests/up.rs"),
    ("needs Kubernetes", "xtask/tests/deploy/kubernetes"),
    ("needs a container engine and root", "xtask/tests/deploy/containers"),
    ("needs kube-prometheus-stack", "xtask/tests/deploy/measurements/migration"),
    ("needs the Prometheus Operator", "xtask/tests/deploy/measurements"),
];

pub(super) fn check(files: &[TextFile]) -> Vec<String> {
    let mut breaches = Vec::new();
    for TextFile { path, text } in files.iter().filter(|file| file.path.ends_with(".rs")) {
        let mut location = path.clone();
        for (number, line) in (1..).zip(text.lines()) {
            match line {
                "mod conformance {" => location.push_str("/conformance"),
                "}" => location.clone_from(path),
                _ => {}
            }
            if let Some(problem) = problem(line.trim(), &location) {
                breaches.push(format!("{path}:{number}: {problem}"));
            }
        }
    }
    breaches
}

fn problem(line: &str, location: &str) -> Option<String> {
    if line.starts_with("#[cfg_attr(") && line.contains(", ignore") {
        return Some("a test is ignored conditionally; use a plain attribute".to_owned());
    }
    let reason = line.strip_prefix("#[ignore")?.split('"').nth(1).unwrap_or_default();
    let remedy = match OTHER_SUITES.iter().find(|(_, part)| location.contains(part)) {
        Some((expected, _)) if reason == *expected => return None,
        Some((expected, _)) => format!("{expected:?}"),
        None if is_in_full_suite(reason) => return None,
        None => format!("{SLOW:?}, or \"needs\" and programs from xtask/src/tidy/ignored.rs"),
    };
    Some(format!("no command runs a test here that is ignored as {reason:?}; write {remedy}"))
}

fn is_in_full_suite(reason: &str) -> bool {
    match reason.strip_prefix("needs ") {
        Some(programs) => programs.split(", ").all(|program| PROGRAMS.contains(&program)),
        None => reason == SLOW,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_accepted_only_where_a_command_selects_it() {
        let scripts = r#"#[ignore = "needs the PromQL scripts"]"#;
        for (path, text, is_accepted) in [
            ("a/src/b.rs", r#"    #[ignore = "slow"]"#, true),
            ("a/src/b.rs", r#"#[ignore = "needs curl, promtool"]"#, true),
            ("a/src/b.rs", concat!("#[", "ignore]"), false),
            ("a/src/b.rs", r#"#[ignore = "flaky"]"#, false),
            ("a/src/b.rs", r#"#[ignore = "needs curl, oracle"]"#, false),
            ("a/src/b.rs", r#"#[cfg_attr(unix, ignore = "slow")]"#, false),
            ("a/src/b.rs", scripts, false),
            ("a/tests/b/conformance.rs", scripts, true),
            ("a/tests/b.rs", &format!("mod conformance {{\n    {scripts}\n}}"), true),
            ("a/tests/b.rs", &format!("mod conformance {{\n}}\n{scripts}"), false),
            ("xtask/tests/deploy/kubernetes/a.rs", r#"#[ignore = "slow"]"#, false),
        ] {
            let breaches = check(&[TextFile { path: path.to_owned(), text: text.to_owned() }]);
            assert_eq!(breaches.is_empty(), is_accepted, "{path}: {text}: {breaches:?}");
        }
    }
}
