//! A map that forgets its oldest entries, a whole generation at a time.

use std::collections::HashMap;

/// A map whose keys are hashes. It has at most two generations of about `BYTES_MAX` each.
#[derive(Debug)]
pub struct RecentMap<V, const BYTES_MAX: usize> {
    current: HashMap<u64, V>,
    previous: HashMap<u64, V>,
    current_bytes: usize,
}

impl<V, const BYTES_MAX: usize> RecentMap<V, BYTES_MAX> {
    /// The value of `key`, unless it is forgotten.
    #[must_use]
    pub fn get(&self, key: u64) -> Option<&V> {
        self.current.get(&key).or_else(|| self.previous.get(&key))
    }

    /// Returns the value that it replaces.
    pub fn insert(&mut self, key: u64, value: V, heap_bytes: usize) -> Option<V> {
        if let Some(known) = self.current.get_mut(&key) {
            return Some(std::mem::replace(known, value));
        }
        let before = self.previous.remove(&key);
        if self.current_bytes >= BYTES_MAX {
            (self.previous, self.current_bytes) = (std::mem::take(&mut self.current), 0);
        }
        self.current_bytes += size_of::<(u64, V)>() + heap_bytes;
        self.current.insert(key, value);
        before
    }

    /// Moves an entry to the current generation. Returns whether it exists.
    pub fn refresh(&mut self, key: u64, heap_bytes: impl FnOnce(&V) -> usize) -> bool {
        if let Some(value) = self.previous.remove(&key) {
            let bytes = heap_bytes(&value);
            self.insert(key, value, bytes);
        }
        self.current.contains_key(&key)
    }
}

impl<V, const BYTES_MAX: usize> Default for RecentMap<V, BYTES_MAX> {
    fn default() -> Self {
        Self { current: HashMap::new(), previous: HashMap::new(), current_bytes: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_are_in_use_survive() {
        let mut map = RecentMap::<u64, 64>::default();
        for key in 0..100 {
            assert_eq!(map.insert(key, key, 0), None);
            assert!(map.refresh(0, |_| 0));
            assert!(map.current.len() + map.previous.len() <= 8);
        }
        assert_eq!([0, 1, 99].map(|key| map.get(key).copied()), [Some(0), None, Some(99)]);
    }
}
