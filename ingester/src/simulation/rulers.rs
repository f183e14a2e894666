//! Rulers of a simulated cluster. Each counts for the units that it owns, from where the last owner has stopped: so a write that
//! is lost shows in the next count, and so does one of somebody who owns the unit no more.

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use cluster::client::{RecordsClient, RulerMembership};
use cluster::records::{Fence, RecordRefusal, RecordWrite, RecordWriteError, Records, RulerLease};
use model::Failure;

use super::clients::{Shared, Traffic, connect};
use super::history::History;
use super::site::SimulatedClock;

/// Units that they share.
pub(super) const UNITS: usize = 6;
/// Between two rounds over all units.
const PAUSE: Duration = Duration::from_millis(50);

/// How far each unit was counted, as its owners were told.
#[derive(Debug, Clone, Default)]
pub(super) struct Counts(Rc<RefCell<Counted>>);

/// The counts by unit.
pub(super) type Counted = BTreeMap<Arc<str>, Count>;

/// How far a unit was counted, and in which term.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Count {
    term: u64,
    count: u64,
}

struct Ruler {
    records: RecordsClient,
    counts: Counts,
    history: Rc<RefCell<History>>,
    /// The term in which a unit is owned, and how far it was counted by then.
    known: Counted,
}

/// Takes part until it is over.
pub(super) async fn count(name: &'static str, shared: Shared, counts: Counts) -> turmoil::Result {
    let (client, _) = connect(&shared.peers).await;
    let (records, history) = (client.records(), Rc::clone(&shared.history));
    let context = Context::new(Arc::new(SimulatedClock::default()));
    let membership = RulerMembership::start(&name.into(), &records, &context);
    let mut ruler = Ruler { records, counts, history, known: BTreeMap::new() };
    while ruler.put_units().await.is_err() {
        tokio::time::sleep(PAUSE).await;
    }
    while !shared.is_over.get() {
        tokio::time::sleep(PAUSE).await;
        if shared.traffic.get() == Traffic::Idle {
            continue;
        }
        let units = Arc::clone(&membership.units().borrow());
        for (unit, term) in &*units {
            if membership.is_fresh() {
                // Whatever fails is tried again.
                ruler.count(unit, *term).await.ok();
            }
        }
    }
    Ok(())
}

impl Counts {
    /// All counts of this moment.
    pub(super) fn all(&self) -> Counted {
        self.0.borrow().clone()
    }

    /// Whether each unit was counted at least twice since `before`.
    pub(super) fn go_on_from(&self, before: &Counted) -> bool {
        let counted = self.0.borrow();
        let has_gone_on = |(unit, now): (&Arc<str>, &Count)| {
            now.count >= before.get(unit).map_or(0, |before| before.count) + 2
        };
        counted.len() == UNITS && counted.iter().all(has_gone_on)
    }

    fn of(&self, unit: &Arc<str>) -> Count {
        self.0.borrow().get(unit).copied().unwrap_or_default()
    }

    /// Notes that `unit` was counted. Tells what is wrong with that.
    fn ack(&self, unit: &Arc<str>, now: Count) -> Result<(), String> {
        let last = self.of(unit);
        // The answer to a former owner may come late, and his count before that of the next one.
        let is_late = now.term < last.term;
        let is_right = if is_late { now.count <= last.count } else { now.count > last.count };
        if !is_right {
            return Err(format!("{unit} has {now:?} after {last:?}"));
        }
        if !is_late {
            self.0.borrow_mut().insert(Arc::clone(unit), now);
        }
        Ok(())
    }
}

impl Ruler {
    async fn put_units(&self) -> Result<u64, RecordWriteError> {
        let unit = |at: usize| (format!("unit/{at}"), Bytes::new());
        let puts = (0..UNITS).map(unit).collect();
        self.records.write(RecordWrite { puts, ..RecordWrite::default() }).await
    }

    async fn count(&mut self, unit: &Arc<str>, term: u64) -> Result<(), Failure> {
        let key = format!("count/{unit}");
        let known = self.known.get(unit).filter(|known| known.term == term);
        let count = match known {
            Some(known) => known.count,
            None => self.read(unit, &key).await?,
        };
        self.known.insert(Arc::clone(unit), Count { term, count });
        let next = count + 1;
        let write = RecordWrite {
            fence: Some(Fence { unit: Arc::clone(unit), term }),
            puts: vec![(key, next.to_string().into())],
            ..RecordWrite::default()
        };
        match self.records.write(write).await {
            Ok(_) => {
                let now = Count { term, count: next };
                self.known.insert(Arc::clone(unit), now);
                self.judge(self.counts.ack(unit, now));
            }
            Err(RecordWriteError::Refused(RecordRefusal::Fenced { .. })) => {
                self.known.remove(unit);
            }
            Err(RecordWriteError::Refused(RecordRefusal::Conflict { key })) => {
                self.judge(Err(format!("{key} is in conflict, and there was no condition")));
            }
            Err(RecordWriteError::Failed(failure)) => return Err(failure),
        }
        Ok(())
    }

    /// How far the last owner has counted.
    async fn read(&self, unit: &Arc<str>, key: &str) -> Result<u64, Failure> {
        let acked = self.counts.of(unit).count;
        let found = self.records.read(key).await?.records;
        let text = found.first().map(|record| String::from_utf8_lossy(&record.value).into_owned());
        let count = text.map_or(0, |text| text.parse().unwrap());
        if count < acked {
            self.judge(Err(format!("{key} is {count}, and {acked} was acked")));
        }
        Ok(count)
    }

    fn judge(&self, outcome: Result<(), String>) {
        if let Err(violation) = outcome {
            self.history.borrow_mut().violate(violation);
        }
    }
}
