//! The results of checking one configuration file, by their effect on the exit code.

/// One message for each problem.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Fail the check.
    pub(super) errors: Vec<String>,
    /// Fail it only with `--lint-fatal`.
    pub(super) lints: Vec<String>,
    /// Never fail it.
    pub(super) warnings: Vec<String>,
}
