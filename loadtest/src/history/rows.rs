//! The rows of each data set, and their targets: the highest acceptable ratio to `VictoriaMetrics`.

use super::dataset::Scenario;

/// The time by which variables may exceed their target.
const VARIABLES_ALLOWANCE_MS: f64 = 1.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    /// The panels of one host.
    One,
    /// The sum of each panel over all hosts.
    All,
    /// The queries of the dashboard's variables.
    Variables,
    /// All metric names, as a query editor lists them.
    Names,
    /// The first view of another host, after that of [`Self::One`] has read the same files.
    Another,
    /// The panels of one host, after a start with empty caches.
    Cold,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    pub(super) subject: Subject,
    pub(super) days: u32,
    pub(super) target: Option<f64>,
    pub(super) cpu_target: Option<f64>,
}

impl Row {
    /// The row that is also compared between data sets.
    pub(super) const HOST_MONTH: Self = row(Subject::One, 30, None);

    pub(super) fn id(self) -> String {
        format!("{:?}-{}d", self.subject, self.days).to_lowercase()
    }

    /// The highest acceptable ratio to the peer's time, including the allowance of variables.
    pub(super) fn time_target(self, peer_ms: Option<f64>) -> Option<f64> {
        let allowance = match (self.subject, peer_ms) {
            (Subject::Variables, Some(peer_ms)) => VARIABLES_ALLOWANCE_MS / peer_ms,
            _ => 0.0,
        };
        self.target.map(|target| target + allowance)
    }
}

const fn row(subject: Subject, days: u32, target: Option<f64>) -> Row {
    Row { subject, days, target, cpu_target: None }
}

/// The rows that restart the servers are last, because they empty the caches.
pub(super) fn of(scenario: Scenario) -> Vec<Row> {
    use Subject::{All, Another, Cold, Names, One, Variables};
    match scenario {
        Scenario::Month => vec![
            Row { cpu_target: Some(1.0), ..row(One, 7, Some(1.0)) },
            Row { cpu_target: Some(1.0), ..row(One, 30, Some(1.0)) },
            row(All, 7, Some(0.5)),
            row(All, 30, Some(0.5)),
            row(Variables, 30, Some(1.5)),
            row(Names, 30, None),
            row(Another, 7, Some(1.0)),
            row(Another, 30, Some(1.0)),
            row(Cold, 7, None),
            row(Cold, 30, Some(3.0)),
        ],
        Scenario::Year => {
            vec![row(One, 365, Some(0.5)), row(Variables, 365, None), row(Cold, 365, None)]
        }
        Scenario::Churn => vec![
            row(One, 7, None),
            Row::HOST_MONTH,
            row(All, 7, Some(1.0)),
            row(All, 30, Some(1.0)),
            row(Variables, 30, Some(1.5)),
            row(Names, 30, None),
            row(Cold, 30, None),
        ],
        Scenario::Wide => vec![row(One, 7, None), Row::HOST_MONTH, row(Variables, 30, None)],
        Scenario::Smoke => [One, All, Variables, Another, Cold].map(|it| row(it, 7, None)).to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_have_an_allowance() {
        assert_eq!(row(Subject::Variables, 30, Some(1.5)).time_target(Some(2.0)), Some(2.0));
        assert_eq!(row(Subject::One, 30, Some(1.5)).time_target(Some(2.0)), Some(1.5));
    }
}
