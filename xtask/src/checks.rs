//! A series of checks that goes on after a failure, so that one run shows all that is wrong.

use anyhow::{Result, ensure};

/// The names of the checks that have failed so far.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    failed: Vec<&'static str>,
}

impl Checks {
    /// Records how a check has ended.
    pub(crate) fn record(&mut self, name: &'static str, outcome: Result<()>) {
        match outcome {
            Ok(()) => println!("{name}: passed"),
            Err(error) => {
                println!("{name}: {error:#}");
                self.failed.push(name);
            }
        }
    }

    /// # Errors
    /// When a check has failed.
    pub(crate) fn finish(self) -> Result<()> {
        ensure!(self.failed.is_empty(), "failed: {}", self.failed.join(", "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_later_success_hides_no_failure() {
        let mut checks = Checks::default();
        checks.record("a", Err(anyhow!("broken")));
        checks.record("b", Err(anyhow!("broken")));
        checks.record("c", Ok(()));
        assert_eq!(checks.finish().unwrap_err().to_string(), "failed: a, b");
    }
}
