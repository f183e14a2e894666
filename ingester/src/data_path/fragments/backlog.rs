//! The tiles of one fragment that nobody has taken yet: how far its workers are ahead of whoever reads them.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use promql::tile::TILE_CELLS;

/// Bytes from which workers wait: eight full tiles. One that comes just before may go beyond.
pub(super) const BYTES_MAX: usize = 8 * TILE_CELLS * size_of::<f64>();

/// Counts the bytes of tiles on their way.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    state: Mutex<State>,
    has_changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    bytes: usize,
    /// Whether nobody takes tiles any more.
    is_over: bool,
}

impl Backlog {
    /// Adds a tile of so many bytes if there is room; whether there was.
    pub(super) fn put(&self, bytes: usize) -> bool {
        self.state.lock().put(bytes)
    }

    /// Adds a tile of so many bytes even if there is no room.
    pub(super) fn put_anyway(&self, bytes: usize) {
        self.state.lock().bytes += bytes;
    }

    /// As [`Backlog::put`], but waits for room on this thread, for as long as `timeout` lasts.
    pub(super) fn put_within(&self, bytes: usize, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        self.has_changed.wait_while_for(&mut state, |state| state.is_full(), timeout);
        let is_put = state.put(bytes);
        if !state.is_full() {
            // A tile that is taken wakes one worker, and may leave room for more than one.
            self.has_changed.notify_one();
        }
        is_put
    }

    /// Somebody has taken a tile of so many bytes.
    pub(super) fn take(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.bytes -= bytes;
        if !state.is_full() {
            self.has_changed.notify_one();
        }
    }

    /// Nobody takes tiles any more: whoever waits need not.
    pub(super) fn end(&self) {
        self.state.lock().is_over = true;
        self.has_changed.notify_all();
    }
}

impl State {
    const fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX && !self.is_over
    }

    const fn put(&mut self, bytes: usize) -> bool {
        let is_put = self.bytes < BYTES_MAX && !self.is_over;
        if is_put {
            self.bytes += bytes;
        }
        is_put
    }
}
