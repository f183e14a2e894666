//! Records in the memory of one process. Nothing is replicated, and nobody else is there: what is written here ends with the
//! process, so it is for tools and tests that run what rulers run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use model::Failure;
use model::records::{OWNER_PREFIX, RecordMap, UNIT_PREFIX, owner_key};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{
    RecordEvent, RecordSet, RecordWrite, RecordWriteError, Records, RulerLease, beyond_limit,
};

/// The value of the records that say that a unit is this process'.
const OWN: &[u8] = b"here";
/// The same for units that are not.
const ELSEWHERE: &[u8] = b"elsewhere";

/// Records whose units all belong to this process. Clones are the same.
#[derive(Debug, Clone)]
pub struct MemoryRecords(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    records: Mutex<RecordMap>,
    /// That of the last write.
    revision: watch::Sender<u64>,
    units: watch::Sender<Arc<BTreeMap<Arc<str>, u64>>>,
    is_fresh: AtomicBool,
}

/// Somebody who follows the records below a prefix.
struct Follower {
    shared: Arc<Shared>,
    prefix: String,
    revision: watch::Receiver<u64>,
    known: Option<u64>,
}

impl Default for MemoryRecords {
    fn default() -> Self {
        Self(Arc::new(Shared {
            records: Mutex::default(),
            revision: watch::Sender::new(0),
            units: watch::Sender::default(),
            is_fresh: AtomicBool::new(true),
        }))
    }
}

impl MemoryRecords {
    /// Has a unit belong to somebody else from now on, as if another ruler had taken it over.
    pub fn give_away(&self, unit: &str) {
        self.set_owner(unit, ELSEWHERE);
    }

    /// Has a unit belong to this process again, in a new term.
    pub fn take_back(&self, unit: &str) {
        self.set_owner(unit, OWN);
    }

    /// Says from now on whether the lease is fresh.
    pub fn set_fresh(&self, is_fresh: bool) {
        self.0.is_fresh.store(is_fresh, Ordering::Relaxed);
    }

    /// Loses the records below `prefix`, as a recovery can. Followers reload the remaining records.
    pub fn lose(&self, prefix: &str) {
        let mut records = self.0.records.lock();
        let before = std::mem::take(&mut *records);
        for record in before.below("").filter(|record| !record.key.starts_with(prefix)) {
            records.restore(record);
        }
        records.begin_after(*self.0.revision.borrow() + 1);
        drop(records);
        self.apply(RecordWrite::default()).expect("an empty write is never refused");
    }

    fn set_owner(&self, unit: &str, owner: &'static [u8]) {
        let puts = vec![(owner_key(unit), Bytes::from_static(owner))];
        let write = RecordWrite { puts, ..RecordWrite::default() };
        self.apply(write).expect("a write without fence and conditions is never refused");
    }

    fn apply(&self, write: RecordWrite) -> Result<u64, RecordWriteError> {
        let Shared { records, revision, units, .. } = &*self.0;
        let mut records = records.lock();
        let written = *revision.borrow() + 1;
        records.apply(written, write)?;
        let has_no_owner = |unit: &Arc<str>| records.term(unit).is_none();
        let new = records.below(UNIT_PREFIX).map(|unit| unit.key).filter(has_no_owner);
        let puts: Vec<_> = new.map(|unit| (owner_key(&unit), Bytes::from_static(OWN))).collect();
        // The owners of new units come with a revision of their own, as they do in a cluster.
        let newest = written + u64::from(!puts.is_empty());
        records.apply(newest, RecordWrite { puts, ..RecordWrite::default() })?;
        let owned = records.below(OWNER_PREFIX).filter(|owner| owner.value == OWN);
        let owned = owned.filter_map(|owner| {
            Some((owner.key.strip_prefix(OWNER_PREFIX)?.into(), owner.revision))
        });
        let owned: BTreeMap<Arc<str>, u64> = owned.collect();
        if **units.borrow() != owned {
            units.send_replace(Arc::new(owned));
        }
        revision.send_replace(newest);
        Ok(newest)
    }
}

#[async_trait]
impl Records for MemoryRecords {
    async fn read(&self, prefix: &str) -> Result<RecordSet, Failure> {
        let records = self.0.records.lock();
        let revision = *self.0.revision.borrow();
        Ok(RecordSet { records: records.below(prefix).collect(), revision })
    }

    async fn write(&self, write: RecordWrite) -> Result<u64, RecordWriteError> {
        write.check_size().map_err(|limit| beyond_limit(&limit))?;
        self.0.records.lock().check_room(&write).map_err(|limit| beyond_limit(&limit))?;
        self.apply(write)
    }

    fn follow(&self, prefix: &str) -> BoxStream<'static, RecordEvent> {
        let (shared, revision) = (Arc::clone(&self.0), self.0.revision.subscribe());
        let follower = Follower { shared, prefix: prefix.to_owned(), revision, known: None };
        stream::unfold(follower, Follower::next).boxed()
    }
}

#[async_trait]
impl RulerLease for MemoryRecords {
    fn units(&self) -> watch::Receiver<Arc<BTreeMap<Arc<str>, u64>>> {
        self.0.units.subscribe()
    }

    fn is_fresh(&self) -> bool {
        self.0.is_fresh.load(Ordering::Relaxed)
    }

    async fn ask(&self, _question: Bytes) -> Vec<(String, Result<Bytes, Failure>)> {
        Vec::new()
    }
}

impl Follower {
    async fn next(mut self) -> Option<(RecordEvent, Self)> {
        loop {
            let event = {
                let records = self.shared.records.lock();
                let newest = *self.revision.borrow_and_update();
                records.news(&self.prefix, self.known.replace(newest), newest)
            };
            if let Some(event) = event {
                return Some((event, self));
            }
            // It never fails: `shared` has the sender.
            self.revision.changed().await.ok()?;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::records::{Fence, RecordRefusal};

    const UNIT: &str = "unit/rules/a";

    fn put(key: &str, term: Option<u64>) -> RecordWrite {
        let fence = term.map(|term| Fence { unit: UNIT.into(), term });
        let puts = vec![(key.to_owned(), Bytes::from_static(b"v"))];
        RecordWrite { fence, puts, ..RecordWrite::default() }
    }

    #[tokio::test]
    async fn every_unit_belongs_to_the_process_until_it_is_given_away() {
        let records = MemoryRecords::default();
        let units = records.units();
        records.write(put(UNIT, None)).await.unwrap();
        let term = units.borrow()[UNIT];
        records.write(put("alert/1", Some(term))).await.unwrap();
        records.give_away(UNIT);
        assert!(units.borrow().is_empty());
        let fenced = records.write(put("alert/2", Some(term))).await;
        assert_eq!(fenced, Err(RecordRefusal::Fenced { unit: UNIT.into() }.into()));
        records.take_back(UNIT);
        assert!(units.borrow()[UNIT] > term);
    }

    #[tokio::test]
    async fn followers_hear_of_their_records_alone() {
        let records = MemoryRecords::default();
        records.write(put("alert/1", None)).await.unwrap();
        let mut events = records.follow("alert/");
        let Some(RecordEvent::All(all)) = events.next().await else { panic!("all comes first") };
        assert_eq!(all, records.read("alert/").await.unwrap());
        records.write(put("silence/1", None)).await.unwrap();
        assert_eq!(events.next().now_or_never(), None);
        let revision = records.write(put("alert/2", None)).await.unwrap();
        let Some(RecordEvent::Changed { puts, deletes, revision: told }) = events.next().await
        else {
            panic!("one has changed")
        };
        assert_eq!((&*puts[0].key, puts.len(), deletes.len(), told), ("alert/2", 1, 0, revision));
    }
}
