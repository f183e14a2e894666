//! What can go wrong between a ruler and its records: bugs that tests have to find, and moments in which these show.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::clock::ClockVerdict;
use cluster::records::{
    MemoryRecords, RecordEvent, RecordSet, RecordWrite, RecordWriteError, Records, RulerLease,
    beyond_limit,
};
use futures::StreamExt;
use futures::stream::BoxStream;
use model::Failure;
use model::records::limits::RecordLimit;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use crate::records::contended;
use crate::role::Ruler;

/// How late late news are.
const LATE_BY: Duration = Duration::from_millis(500);

/// One thing that goes wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Records whose keys begin so are lost as soon as they are written.
    Forgets(&'static str),
    /// Whoever reads finds no records whose keys begin so.
    Overlooks(&'static str),
    /// There is room for only this many records whose keys begin so.
    HasRoomFor(usize, &'static str),
    /// This ruler hears half a second late of what is written.
    LateNews,
    /// What was told of alerts does not say when these began: Alertmanager's notification log.
    NoStarts,
    /// Whoever has lost a unit may write for it all the same.
    NoFences,
    /// This ruler does not hear that a unit has another owner: it has stood still.
    DeafToLosses,
    /// Without a fresh lease, writes fail after five seconds, as they do without a quorum.
    NeedsLease,
    /// Writes of records whose keys begin so never complete, although the lease is fresh.
    Hangs(&'static str),
    /// Writes of records with this key prefix are committed, but report a failure.
    Unacknowledged(&'static str),
    /// The cluster does not confirm the clock of this ruler.
    DoubtfulClock,
    /// This ruler owns nothing.
    OwnsNothing,
    /// A receiver is notified once the one before it has answered.
    OneAtATime,
}

/// Units with their terms.
type Units = BTreeMap<Arc<str>, u64>;

/// Records with flaws.
#[derive(Debug)]
pub(crate) struct FlawedRecords {
    records: MemoryRecords,
    flaws: Vec<Flaw>,
    /// All that this ruler has ever owned.
    units: watch::Sender<Arc<Units>>,
    /// The other running rulers, by name.
    pub(crate) others: Mutex<BTreeMap<String, Ruler>>,
}

impl FlawedRecords {
    pub(crate) fn new(records: &MemoryRecords, flaws: &[Flaw]) -> Arc<Self> {
        let (records, flaws) = (records.clone(), flaws.to_vec());
        Arc::new(Self { records, flaws, units: watch::Sender::default(), others: Mutex::default() })
    }

    fn has(&self, flaw: Flaw) -> bool {
        self.flaws.contains(&flaw)
    }

    async fn check_room(
        &self,
        write: &RecordWrite,
        records_max: usize,
        kind: &str,
    ) -> Result<(), Failure> {
        let known = self.records.read(kind).await?.records;
        let known = known.iter().map(|record| &*record.key);
        let put = write.puts.iter().map(|(key, _)| &**key).filter(|key| key.starts_with(kind));
        let records = known.chain(put).collect::<BTreeSet<&str>>().len();
        match records > records_max {
            true => Err(beyond_limit(&RecordLimit::Room { records, bytes: 0 })),
            false => Ok(()),
        }
    }

    fn note_units(&self) {
        let owned = self.records.units();
        self.units.send_if_modified(|known| {
            let mut units = Units::clone(known);
            units.extend(owned.borrow().iter().map(|(unit, term)| (Arc::clone(unit), *term)));
            let has_changed = units != **known;
            *known = Arc::new(units);
            has_changed
        });
    }
}

#[async_trait]
impl Records for FlawedRecords {
    async fn read(&self, prefix: &str) -> Result<RecordSet, Failure> {
        let is_overlooked =
            |flaw: &Flaw| matches!(flaw, Flaw::Overlooks(kind) if prefix.starts_with(kind));
        match self.flaws.iter().any(is_overlooked) {
            true => Ok(RecordSet::default()),
            false => self.records.read(prefix).await,
        }
    }

    async fn write(&self, mut write: RecordWrite) -> Result<u64, RecordWriteError> {
        for flaw in &self.flaws {
            match flaw {
                Flaw::Forgets(kind) => write.puts.retain(|(key, _)| !key.starts_with(kind)),
                Flaw::HasRoomFor(max, kind) => self.check_room(&write, *max, kind).await?,
                Flaw::NeedsLease if !self.records.is_fresh() => {
                    tokio::time::sleep(Duration::from_secs(5)).await;
                    return Err(RecordWriteError::Failed(contended("a record")));
                }
                Flaw::Hangs(kind) if write.puts.iter().any(|(key, _)| key.starts_with(kind)) => {
                    std::future::pending::<()>().await;
                }
                Flaw::Unacknowledged(kind)
                    if write.puts.iter().any(|(key, _)| key.starts_with(kind)) =>
                {
                    self.records.write(write).await?;
                    return Err(RecordWriteError::Failed(contended("a record")));
                }
                Flaw::NoFences => write.fence = None,
                Flaw::NoStarts => {
                    let notices =
                        write.puts.iter_mut().filter(|(key, _)| key.starts_with("notice/"));
                    notices.for_each(|(_, notice)| *notice = without_starts(notice));
                }
                _ => {}
            }
        }
        let written = self.records.write(write).await;
        self.note_units();
        written
    }

    fn follow(&self, prefix: &str) -> BoxStream<'static, RecordEvent> {
        let events = self.records.follow(prefix);
        if !self.has(Flaw::LateNews) {
            return events;
        }
        let late = events.then(|event| async move {
            tokio::time::sleep(LATE_BY).await;
            event
        });
        late.boxed()
    }
}

#[async_trait]
impl RulerLease for FlawedRecords {
    fn units(&self) -> watch::Receiver<Arc<Units>> {
        if self.has(Flaw::OwnsNothing) {
            watch::Sender::default().subscribe()
        } else if self.has(Flaw::DeafToLosses) {
            self.units.subscribe()
        } else {
            self.records.units()
        }
    }

    fn is_fresh(&self) -> bool {
        self.records.is_fresh()
    }

    fn clock(&self) -> ClockVerdict {
        if self.has(Flaw::DoubtfulClock) { ClockVerdict::Unknown } else { ClockVerdict::Right }
    }

    async fn ask(&self, question: Bytes) -> Vec<(String, Result<Bytes, Failure>)> {
        let others = self.others.lock().clone();
        let mut answers = Vec::new();
        for (name, ruler) in others {
            answers.push((name, ruler.answer(question.clone()).await));
        }
        answers
    }
}

/// A notice by which each alert is known, whenever it begins.
fn without_starts(notice: &[u8]) -> Bytes {
    let mut notice: Value = serde_json::from_slice(notice).expect("a short notice is plain JSON");
    let firing = notice["firing"].as_object_mut().expect("alerts by fingerprint");
    firing.values_mut().for_each(|starts_at| *starts_at = i64::MAX.into());
    notice.to_string().into()
}
