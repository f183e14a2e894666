//! What is said while it runs, and the table at the end.

use std::io::{Write, stderr};

use testkit::clock::Stopwatch;

/// Figures in their order.
#[derive(Debug)]
pub(crate) struct Report {
    watch: Stopwatch,
    /// Name, how it must be, how it is.
    figures: Vec<[String; 3]>,
}

impl Default for Report {
    fn default() -> Self {
        Self { watch: Stopwatch::start(), figures: Vec::new() }
    }
}

impl Report {
    /// Says what goes on.
    pub(crate) fn tell(&self, what: &str) -> anyhow::Result<()> {
        Ok(writeln!(stderr(), "{:.0} s: {what}", self.watch.seconds())?)
    }

    /// Adds a figure. `bar` is empty for one that is only of interest.
    pub(crate) fn add(&mut self, name: &str, bar: &str, measured: String) {
        self.figures.push([name.to_owned(), bar.to_owned(), measured]);
    }

    pub(crate) fn print(&self, out: &mut impl Write) -> anyhow::Result<()> {
        writeln!(out, "| | must be | measured |\n|---|---|---|")?;
        for [name, bar, measured] in &self.figures {
            writeln!(out, "| {name} | {bar} | {measured} |")?;
        }
        Ok(())
    }
}

/// The value in the middle, or the greater of two; NaN of none.
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
