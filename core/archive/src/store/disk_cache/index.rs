//! Which block each slot has, and which slot the next block gets.

use std::collections::HashMap;
use std::mem::take;

use super::super::block_cache::BLOCK_LENGTH;

/// What an [`Entry`] takes in the file.
pub(super) const ENTRY_LENGTH: usize = 24;

/// The block in a slot. Its length is 0 where there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Entry {
    /// Which block of which object it is.
    key: u64,
    /// How many blocks had been written with it.
    written: u64,
    pub(super) checksum: u32,
    length: u32,
}

/// The slots as a ring, around which a hand goes: it takes the next one whose block nobody has read since it last came
/// by. So what dashboards look at all day outlives a query that has looked at a whole year once.
#[derive(Debug)]
pub(super) struct Index {
    slots: Vec<Slot>,
    by_key: HashMap<u64, usize>,
    hand: usize,
    written: u64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    entry: Entry,
    is_used: bool,
}

impl Entry {
    pub(super) fn length(&self) -> usize {
        usize::try_from(self.length).unwrap_or(usize::MAX)
    }

    pub(super) fn encode(&self) -> [u8; ENTRY_LENGTH] {
        let mut bytes = [0; ENTRY_LENGTH];
        bytes[..8].copy_from_slice(&self.key.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.written.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.checksum.to_le_bytes());
        bytes[20..].copy_from_slice(&self.length.to_le_bytes());
        bytes
    }

    /// `None` if the bytes are no entry with a block.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (key, rest) = bytes.split_first_chunk()?;
        let (written, rest) = rest.split_first_chunk()?;
        let (checksum, length) = rest.split_first_chunk()?;
        let entry = Self {
            key: u64::from_le_bytes(*key),
            written: u64::from_le_bytes(*written),
            checksum: u32::from_le_bytes(*checksum),
            length: u32::from_le_bytes(*length.first_chunk()?),
        };
        (1..=BLOCK_LENGTH).contains(&entry.length()).then_some(entry)
    }
}

impl Index {
    /// So many slots, at least one, with what the entries of an earlier start say. Whether that is true shows when a
    /// block is read.
    pub(super) fn load(slots: usize, entries: &[u8]) -> Self {
        let mut index = Self {
            slots: vec![Slot::default(); slots],
            by_key: HashMap::new(),
            hand: 0,
            written: 0,
        };
        for (slot, bytes) in entries.chunks(ENTRY_LENGTH).take(slots).enumerate() {
            let Some(entry) = Entry::decode(bytes) else { continue };
            if entry.written >= index.written {
                (index.written, index.hand) = (entry.written, (slot + 1) % slots);
            }
            // The older of two was forgotten, and the power cut before the file said so.
            let other = index.find(entry.key).map(|(_, other)| other.written);
            if other.is_none_or(|written| written < entry.written) {
                index.fill(slot, entry);
            }
        }
        index
    }

    /// Forgets all blocks.
    pub(super) fn reset(&mut self) {
        *self = Self::load(self.slots.len(), &[]);
    }

    /// The slot with this block.
    pub(super) fn find(&self, key: u64) -> Option<(usize, Entry)> {
        let slot = *self.by_key.get(&key)?;
        Some((slot, self.slots[slot].entry))
    }

    /// As [`Index::find`], for somebody who reads the block.
    pub(super) fn find_to_read(&mut self, key: u64) -> Option<(usize, Entry)> {
        let found = self.find(key)?;
        self.slots[found.0].is_used = true;
        Some(found)
    }

    /// Takes a slot for the next block.
    pub(super) fn evict(&mut self) -> usize {
        loop {
            let slot = self.hand;
            self.hand = (slot + 1) % self.slots.len();
            if !take(&mut self.slots[slot].is_used) {
                self.clear(slot);
                return slot;
            }
        }
    }

    /// Notes the block that was written into a slot.
    pub(super) fn put(&mut self, slot: usize, key: u64, checksum: u32, length: usize) -> Entry {
        self.written = self.written.saturating_add(1);
        let length = u32::try_from(length).unwrap_or(0);
        let entry = Entry { key, written: self.written, checksum, length };
        self.fill(slot, entry);
        entry
    }

    /// Forgets a block, and returns the slot that had it.
    pub(super) fn remove(&mut self, key: u64) -> Option<usize> {
        let (slot, _) = self.find(key)?;
        self.clear(slot);
        Some(slot)
    }

    fn fill(&mut self, slot: usize, entry: Entry) {
        if let Some(other) = self.by_key.insert(entry.key, slot) {
            self.slots[other] = Slot::default();
        }
        self.slots[slot] = Slot { entry, is_used: false };
    }

    fn clear(&mut self, slot: usize) {
        let Slot { entry, .. } = take(&mut self.slots[slot]);
        if entry.length > 0 {
            self.by_key.remove(&entry.key);
        }
    }
}
