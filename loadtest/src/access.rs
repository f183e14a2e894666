//! What it costs to close a node: a password, TLS, the duplicates of an HA pair, and the limits of many tenants.

mod limits;
mod writes;

use std::io::Write;
use std::path::{Path, PathBuf};

use crate::report::Report;
use crate::server::{Product, ServerProcess};

/// What to run.
#[derive(Debug, clap::Args)]
pub struct AccessArgs {
    /// The varve binary.
    #[arg(long, value_parser = crate::shipped::program)]
    varve: PathBuf,
    /// Number of rounds of half a million samples per node. More rounds reduce noise.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
}

impl AccessArgs {
    /// Measures, says meanwhile what goes on, and prints a table.
    ///
    /// # Errors
    /// When a node does not start or answer. A figure that is not as it must be is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let (folder, mut report) = (tempfile::tempdir()?, Report::default());
        writes::measure(&self.varve, folder.path(), self.rounds, &mut report)?;
        limits::measure(&self.varve, folder.path(), &mut report)?;
        report.print(out)
    }
}

/// A node that runs with these flags.
fn start_node(varve: &Path, folder: PathBuf, flags: &[&str]) -> anyhow::Result<ServerProcess> {
    let node = ServerProcess::new(Product::Varve, varve.to_owned(), folder)?;
    let mut node = node.with_arguments(flags);
    node.start()?;
    Ok(node)
}
