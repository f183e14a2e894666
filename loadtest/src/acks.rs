//! What of a load has been acked so far: its ledger, read while the sender writes it.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use crate::ledger::{Line, RequestOutcome, RequestSpan};

/// As many of the last acks are the newest ones.
const NEWEST: u64 = 50;

/// The acked requests of one ledger, in the order of their acks.
#[derive(Debug)]
pub(crate) struct Acks {
    ledger: PathBuf,
    read_bytes: u64,
    /// The line that is not whole yet.
    rest: String,
    /// What was sent and has no outcome, by request.
    sent: HashMap<u64, RequestSpan>,
    acked: Vec<RequestSpan>,
    /// The newest that may be stored or not, until somebody takes it.
    failed: Option<RequestSpan>,
}

impl Acks {
    /// Those of a ledger that need not be there yet.
    pub(crate) fn new(ledger: &Path) -> Self {
        Self {
            ledger: ledger.to_owned(),
            read_bytes: 0,
            rest: String::new(),
            sent: HashMap::new(),
            acked: Vec::new(),
            failed: None,
        }
    }

    /// Takes in what is new, and returns how many requests have been acked.
    pub(crate) fn look(&mut self) -> anyhow::Result<usize> {
        // The sender makes the file when it begins.
        if let Ok(mut file) = File::open(&self.ledger) {
            file.seek(SeekFrom::Start(self.read_bytes))?;
            self.read_bytes += file.read_to_string(&mut self.rest)? as u64;
        }
        let end = self.rest.rfind('\n').map_or(0, |at| at + 1);
        let lines: String = self.rest.drain(..end).collect();
        lines.lines().try_for_each(|line| self.take(line))?;
        Ok(self.acked.len())
    }

    /// One of them; every other time one of the newest.
    pub(crate) fn pick(&self, random: u64) -> Option<RequestSpan> {
        let count = self.acked.len() as u64;
        let among = if random.is_multiple_of(2) { count.min(NEWEST) } else { count };
        let back = (random >> 1).checked_rem(among)?;
        self.acked.get(usize::try_from(count - 1 - back).ok()?).copied()
    }

    /// What was sent last without an ack, unless it was taken before.
    pub(crate) fn take_failed(&mut self) -> Option<RequestSpan> {
        self.failed.take()
    }

    fn take(&mut self, line: &str) -> anyhow::Result<()> {
        // The first line describes the load.
        if line.starts_with('{') {
            return Ok(());
        }
        match Line::read(line)? {
            Line::Sent(request, span) => {
                self.sent.insert(request, span);
            }
            Line::Settled { request, outcome, .. } => {
                let span = self.sent.remove(&request);
                match outcome {
                    RequestOutcome::Acked => self.acked.extend(span),
                    RequestOutcome::Unknown => self.failed = span,
                    RequestOutcome::Refused => {}
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::{Fleet, Shape};
    use crate::identity::Cadence;
    use crate::ledger::{LedgerWriter, LoadPlan};

    #[test]
    fn acks_are_seen_while_the_ledger_grows() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ledger");
        let mut acks = Acks::new(&path);
        assert_eq!((acks.look().unwrap(), acks.pick(1)), (0, None), "nobody has begun");

        let run = "a".to_owned();
        let fleet = Fleet { hosts: 1, series_per_host: 100, run, shape: Shape::Node };
        let cadence = Cadence { start_ms: 1_700_000_000_000, step_ms: 1000 };
        let load = LoadPlan { fleet, cadence, samples_per_request: 10 };
        let ledger = LedgerWriter::create(&path, &load).unwrap();
        let span = |q| RequestSpan { series_from: 10, series_to: 20, q };
        let [first, second, third] = [0, 1, 2].map(|q| ledger.send(span(q)).unwrap());
        ledger.settle(second, Some(204)).unwrap();
        assert_eq!((acks.look().unwrap(), acks.pick(1)), (1, Some(span(1))));

        ledger.settle(first, Some(503)).unwrap();
        ledger.settle(third, Some(204)).unwrap();
        assert_eq!(acks.look().unwrap(), 2);
        assert_eq!([acks.take_failed(), acks.take_failed()], [Some(span(0)), None]);
        assert_eq!([0, 2].map(|random| acks.pick(random)), [Some(span(2)), Some(span(1))]);
    }
}
