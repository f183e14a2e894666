//! Problems on their way to the cluster status.
//!
//! Nodes cannot call a process without an ingester, and do not call a node that was forgotten. Those call them every few
//! seconds instead, and the node that is called keeps their problems for a little longer than that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::problems::{ProblemKind, Problems};
use parking_lot::Mutex;
use proto::meta::Problem;
use tokio::time::Instant;

/// How long a report counts. A process that has stopped has no problems.
const KEPT_FOR: Duration = Duration::from_secs(15);
/// With the two limits below, this keeps a node's report below the 4 MiB that its caller accepts.
const PROCESSES_MAX: usize = 128;
/// Problems of one process.
const PROBLEMS_MAX: usize = 16;
/// Bytes of a message.
const MESSAGE_BYTES_MAX: usize = 1_024;
/// Bytes at the end of a longer message that are kept, because they have the next step.
const ENDING_BYTES: usize = 256;
/// Bytes of the name of a process or of a kind.
const NAME_BYTES_MAX: usize = 320;
/// The most partitions that a message names.
const NAMED_MAX: usize = 8;

/// The problems of other processes, by their names. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReportedProblems(Arc<Mutex<BTreeMap<String, Report>>>);

#[derive(Debug)]
struct Report {
    at: Instant,
    problems: Vec<Problem>,
}

/// The current `problems` of this process, whose name is `process`.
pub(crate) fn of(process: &str, problems: &Problems) -> Vec<Problem> {
    let current = problems.current();
    current.iter().map(|(kind, message)| bounded(process, kind.name(), message)).collect()
}

/// Names partitions in the message of a problem.
pub(crate) fn partitions(ids: &[u32]) -> String {
    let named = ids.iter().take(NAMED_MAX).map(u32::to_string).collect::<Vec<_>>().join(", ");
    match ids.len() {
        1 => format!("partition {named}"),
        count if count > NAMED_MAX => format!("partitions {named} and {} more", count - NAMED_MAX),
        _ => format!("partitions {named}"),
    }
}

impl ReportedProblems {
    /// Replaces what is known of `process`.
    pub(crate) fn note(&self, process: &str, problems: &[Problem]) {
        let (name, mut reports) = (one_line(process, NAME_BYTES_MAX), self.0.lock());
        reports.retain(|_, report| report.at.elapsed() < KEPT_FOR);
        // Two processes report under such a name, and the one that is not refused must not clear the problem.
        let has_clash =
            |all: &[Problem]| all.iter().any(|it| it.kind == ProblemKind::NameTaken.name());
        if !has_clash(problems) && reports.get(&name).is_some_and(|it| has_clash(&it.problems)) {
            return;
        }
        reports.remove(&name);
        if problems.is_empty() || reports.len() >= PROCESSES_MAX {
            return;
        }
        let problems = problems.iter().take(PROBLEMS_MAX);
        let problems = problems.map(|it| bounded(process, &it.kind, &it.message)).collect();
        reports.insert(name, Report { at: Instant::now(), problems });
    }

    /// Those that were reported recently.
    pub(crate) fn current(&self) -> Vec<Problem> {
        let reports = self.0.lock();
        let recent = reports.values().filter(|report| report.at.elapsed() < KEPT_FOR);
        recent.flat_map(|report| &report.problems).cloned().collect()
    }
}

fn bounded(process: &str, kind: &str, message: &str) -> Problem {
    Problem {
        process: one_line(process, NAME_BYTES_MAX),
        kind: one_line(kind, NAME_BYTES_MAX),
        message: abridged(message),
    }
}

/// `message` in one line, without its middle if it is too long.
fn abridged(message: &str) -> String {
    if message.len() <= MESSAGE_BYTES_MAX {
        return one_line(message, MESSAGE_BYTES_MAX);
    }
    let ending = (message.len() - ENDING_BYTES..message.len()).find_map(|at| message.get(at..));
    let ending = format!("… {}", one_line(ending.unwrap_or_default(), ENDING_BYTES));
    one_line(message, MESSAGE_BYTES_MAX - ending.len()) + &ending
}

/// The text ends up on a terminal, and may quote a store's or a receiver's answer.
fn one_line(text: &str, bytes_max: usize) -> String {
    let fitting = text.char_indices().take_while(|(at, c)| at + c.len_utf8() <= bytes_max);
    fitting.map(|(_, c)| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_its_cause_and_its_next_step() {
        let message = abridged(&format!("it fails: {}; repair it", "é".repeat(MESSAGE_BYTES_MAX)));
        assert!(
            message.starts_with("it fails: é") && message.ends_with("é; repair it"),
            "{message}"
        );
        assert!(message.len() <= MESSAGE_BYTES_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_counts_until_it_is_replaced_or_old() {
        let reported = ReportedProblems::default();
        let problem = [bounded("", "retention_stuck", "deletes\nare refused")];
        let processes = || reported.current().into_iter().map(|it| it.process).collect::<Vec<_>>();
        reported.note("a", &problem);
        reported.note("b", &problem);
        assert_eq!(processes(), ["a", "b"]);
        assert_eq!(reported.current()[0].message, "deletes are refused");
        reported.note("a", &[]);
        assert_eq!(processes(), ["b"]);
        tokio::time::advance(KEPT_FOR).await;
        assert!(processes().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_of_the_same_name_does_not_hide_the_clash() {
        let reported = ReportedProblems::default();
        reported.note("a", &[bounded("", ProblemKind::NameTaken.name(), "taken")]);
        reported.note("a", &[]);
        assert_eq!(reported.current().len(), 1);
        tokio::time::advance(KEPT_FOR).await;
        assert!(reported.current().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn what_others_report_is_bounded() {
        let reported = ReportedProblems::default();
        let long = Problem { message: "é".repeat(MESSAGE_BYTES_MAX), ..Problem::default() };
        let problems = vec![long; PROBLEMS_MAX + 1];
        (0..=PROCESSES_MAX).for_each(|process| reported.note(&process.to_string(), &problems));
        let current = reported.current();
        assert_eq!(current.len(), PROCESSES_MAX * PROBLEMS_MAX);
        assert_eq!(current[0].message.len(), MESSAGE_BYTES_MAX);
    }
}
