//! Which refs of a page have a series.

use crate::dirty_pages::PAGE_LEN;

/// A bit for each ref of a page. A *slot* is a ref's number within its page.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LiveRefs([u64; 4]);

impl LiveRefs {
    /// How many live.
    pub(crate) fn count(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    /// How many live before a slot.
    #[inline]
    pub(crate) fn count_before(&self, slot: u32) -> u32 {
        let (word, bit) = ((slot / 64) as usize, slot % 64);
        let before: u32 = self.0[..word].iter().map(|word| word.count_ones()).sum();
        before + (self.0[word] & ((1 << bit) - 1)).count_ones()
    }

    #[inline]
    pub(crate) const fn has(&self, slot: u32) -> bool {
        self.0[(slot / 64) as usize] >> (slot % 64) & 1 == 1
    }

    /// The slots that live, ascending.
    pub(crate) fn slots(&self) -> impl Iterator<Item = u32> {
        (0..PAGE_LEN).filter(|slot| self.has(*slot))
    }

    pub(crate) const fn insert(&mut self, slot: u32) {
        self.0[(slot / 64) as usize] |= 1 << (slot % 64);
    }
}
