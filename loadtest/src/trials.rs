//! Runs the trials of a campaign, several at a time.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

/// Prints a line with the `title` and the result of each trial as it ends. Returns whether all have passed.
pub(crate) fn run_all<T: Sync, Figures: Display + Send>(
    trials: &[T],
    jobs: u8,
    out: &mut impl Write,
    title: impl Fn(&T) -> String,
    run: impl Fn(&T) -> anyhow::Result<Figures> + Sync,
) -> io::Result<bool> {
    let width = trials.iter().map(|trial| title(trial).len()).max().unwrap_or_default();
    let next = AtomicUsize::new(0);
    let run_remaining = |outcomes: mpsc::SyncSender<_>| {
        while let Some(trial) = trials.get(next.fetch_add(1, Ordering::Relaxed))
            && outcomes.send((trial, run(trial))).is_ok()
        {}
    };
    let mut failed = 0;
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::sync_channel(trials.len());
        for sender in vec![sender; jobs.into()] {
            scope.spawn(|| run_remaining(sender));
        }
        outcomes.into_iter().try_for_each(|(trial, outcome)| match outcome {
            Ok(figures) => writeln!(out, "{:<width$} {figures}", title(trial)),
            Err(error) => {
                failed += 1;
                writeln!(out, "{:<width$} FAILED: {error:#}", title(trial))
            }
        })
    })?;
    writeln!(out, "{} trials, {failed} failed", trials.len())?;
    Ok(failed == 0)
}

/// The name of a value on the command line.
pub(crate) fn name(value: &impl clap::ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}
