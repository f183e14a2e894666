//! Buffers that are reused across partitions and queries, because growing a new one costs more than filling it.
//!
//! A pool is a static, like the allocator in front of which it stands, and no result depends on it. One for each thread
//! would grow with the number of blocking threads.

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Idle buffers in one pool.
const IDLE_BUFFERS_MAX: usize = 16;
/// The memory of these together.
const IDLE_BYTES_MAX: usize = 8 << 20;

/// What a [`BufferPool`] keeps.
pub trait ReusableBuffer: Default + 'static {
    /// Drops what the next user must not see, and returns about how many bytes stay allocated.
    fn recycle(&mut self) -> usize;
}

/// Idle buffers with their sizes. The most recently used one is taken first: it may still be in the CPU's cache.
#[derive(Debug)]
pub struct BufferPool<T>(Mutex<Vec<(T, usize)>>);

/// A buffer that returns to its pool when it is dropped.
#[derive(Debug)]
pub struct PooledBuffer<T: ReusableBuffer> {
    buffer: T,
    pool: &'static BufferPool<T>,
}

impl<T: ReusableBuffer> BufferPool<T> {
    /// A pool without buffers.
    #[must_use]
    pub const fn empty() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// An idle buffer, or a new one.
    pub fn take(&'static self) -> PooledBuffer<T> {
        let idle = self.idle().pop();
        PooledBuffer { buffer: idle.map_or_else(T::default, |(buffer, _)| buffer), pool: self }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(T, usize)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: ReusableBuffer> Deref for PooledBuffer<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.buffer
    }
}

impl<T: ReusableBuffer> DerefMut for PooledBuffer<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.buffer
    }
}

impl<T: ReusableBuffer> Drop for PooledBuffer<T> {
    fn drop(&mut self) {
        let bytes = self.buffer.recycle();
        let mut idle = self.pool.idle();
        let idle_bytes: usize = idle.iter().map(|(_, bytes)| bytes).sum();
        if idle.len() < IDLE_BUFFERS_MAX && idle_bytes + bytes <= IDLE_BYTES_MAX {
            idle.push((std::mem::take(&mut self.buffer), bytes));
        }
    }
}

/// The bytes that `buffer` has allocated.
#[must_use]
pub const fn capacity_bytes<T>(buffer: &Vec<T>) -> usize {
    buffer.capacity() * size_of::<T>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SampleBlock;

    #[test]
    fn buffers_return_empty_and_within_the_limits() {
        static POOL: BufferPool<SampleBlock> = BufferPool::empty();
        POOL.take().values = vec![1.0; 100];
        let mut reused = POOL.take();
        assert_eq!((reused.values.len(), reused.values.capacity()), (0, 100));
        reused.values.reserve(IDLE_BYTES_MAX);
        drop(reused);
        assert_eq!(POOL.idle().len(), 0);
        drop((0..2 * IDLE_BUFFERS_MAX).map(|_| POOL.take()).collect::<Vec<_>>());
        assert_eq!(POOL.idle().len(), IDLE_BUFFERS_MAX);
    }
}
