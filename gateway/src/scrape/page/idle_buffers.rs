//! Buffers of pages that were stored, for those that come next: of any target, so a target that is not scraped holds
//! none.

use parking_lot::Mutex;

use super::samples::SampleRow;

/// Bytes of all buffers that wait.
const BYTES_MAX: usize = 8 << 20;

/// See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct IdleBuffers(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    buffers: Vec<PageBuffers>,
    bytes: usize,
}

/// What a page is unpacked into, and what is read of it.
#[derive(Debug, Default)]
pub(super) struct PageBuffers {
    pub(super) body: Vec<u8>,
    pub(super) rows: Vec<SampleRow>,
}

impl IdleBuffers {
    /// The buffers that were used last, or new ones.
    pub(super) fn take(&self) -> PageBuffers {
        let mut waiting = self.0.lock();
        let taken = waiting.buffers.pop().unwrap_or_default();
        waiting.bytes -= taken.bytes();
        taken
    }

    /// Keeps buffers for another page, if there is room.
    pub(super) fn put(&self, mut buffers: PageBuffers) {
        buffers.body.clear();
        buffers.rows.clear();
        let (bytes, mut waiting) = (buffers.bytes(), self.0.lock());
        if bytes > 0 && waiting.bytes + bytes <= BYTES_MAX {
            waiting.bytes += bytes;
            waiting.buffers.push(buffers);
        }
    }
}

impl PageBuffers {
    fn bytes(&self) -> usize {
        self.body.capacity() + self.rows.capacity() * size_of::<SampleRow>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_wait_than_there_is_room_for() {
        let idle = IdleBuffers::default();
        let buffers = |bytes| PageBuffers { body: Vec::with_capacity(bytes), rows: Vec::new() };
        idle.put(buffers(0));
        idle.put(buffers(BYTES_MAX / 2));
        idle.put(buffers(BYTES_MAX / 2 + 1));
        idle.put(buffers(BYTES_MAX / 2));
        let taken = [(); 3].map(|()| idle.take().body.capacity());
        assert_eq!(taken, [BYTES_MAX / 2, BYTES_MAX / 2, 0]);
    }
}
