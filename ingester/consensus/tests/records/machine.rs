//! A machine of which the rest of Varve knows nothing: a map of records that can be watched.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use consensus::{Checkpointed, Machine};
use model::machine::PendingCheckpoint;
use model::storage::{Column, StateBatch, StateStore, StorageError};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Where machines keep small facts, and the first byte of their keys there.
const COLUMN: Column = Column::Meta;
const FIRST_KEY: u8 = 0x10;

type Map = BTreeMap<String, String>;

/// Texts by name.
#[derive(Debug)]
pub(crate) struct Records {
    store: Arc<dyn StateStore>,
    state_id: AtomicU64,
    map: watch::Sender<Map>,
    changes: Mutex<Changes>,
}

/// What a checkpoint has to write.
#[derive(Debug, Default)]
struct Changes {
    count: u64,
    /// The last change of each name that no completed checkpoint has.
    last: BTreeMap<String, u64>,
}

/// Has the machine set a record. The reply is what it was before.
pub(crate) fn set(name: &str, text: &str) -> Bytes {
    Bytes::from(format!("{name}={text}"))
}

impl Records {
    /// Those that stand under `state_id`.
    pub(crate) fn restore(state_id: u64, store: Arc<dyn StateStore>) -> Result<Self, StorageError> {
        let map = watch::Sender::new(read(state_id, &*store)?);
        Ok(Self { store, state_id: AtomicU64::new(state_id), map, changes: Mutex::default() })
    }

    /// The text of a record.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.map.borrow().get(name).cloned()
    }

    /// Waits until a record has this text.
    pub(crate) async fn becomes(&self, name: &str, text: &str) {
        let mut map = self.map.subscribe();
        let is_so = |map: &Map| map.get(name).is_some_and(|now| now == text);
        map.wait_for(is_so).await.expect("the map is there as long as its machine");
    }
}

impl Machine for Records {
    type Reply = Option<String>;

    fn apply(&self, _index: u64, command: &[u8]) -> Option<String> {
        let (name, text) = std::str::from_utf8(command).ok()?.split_once('=')?;
        let mut changes = self.changes.lock();
        changes.count += 1;
        let count = changes.count;
        changes.last.insert(name.to_owned(), count);
        let mut before = None;
        self.map.send_modify(|map| before = map.insert(name.to_owned(), text.to_owned()));
        before
    }

    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint {
        let (changes, map) = (self.changes.lock(), self.map.borrow());
        let state_id = self.state_id.load(Ordering::Relaxed);
        for name in changes.last.keys() {
            batch.put(COLUMN, &key(state_id, name), map[name].as_bytes());
        }
        Checkpointed(changes.count).into()
    }

    fn checkpoint_done(&self, Checkpointed(count): Checkpointed) {
        self.changes.lock().last.retain(|_, change| *change > count);
    }

    fn reload(&self, state_id: u64) -> Result<(), StorageError> {
        let map = read(state_id, &*self.store)?;
        self.state_id.store(state_id, Ordering::Relaxed);
        *self.changes.lock() = Changes::default();
        self.map.send_replace(map);
        Ok(())
    }
}

fn key(state_id: u64, name: &str) -> Vec<u8> {
    [&state_id.to_be_bytes()[..], &[FIRST_KEY], name.as_bytes()].concat()
}

fn read(state_id: u64, store: &dyn StateStore) -> Result<Map, StorageError> {
    let (from, to) = (key(state_id, ""), (state_id + 1).to_be_bytes());
    let mut map = Map::new();
    store.scan(COLUMN, &from, &to, &mut |key, value| {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        map.insert(text(&key[from.len()..]), text(value));
        ControlFlow::Continue(())
    })?;
    Ok(map)
}
