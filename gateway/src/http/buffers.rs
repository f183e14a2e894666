//! The buffers of requests, used again and again: a steady write allocates its frames and nothing
//! else.

use std::ops::{Deref, DerefMut};

use model::Failure;
use model::failure::FailureCause;
use parking_lot::Mutex;

use super::body::Lease;
use super::decompression::Codec;
use crate::distribute::sharder::PartitionBuffers;
use crate::remote_write::v2::BuffersV2;
use crate::remote_write::{DecodeError, decoded_len, decompress};

/// Buffers that wait for their next request. More requests than this at once are rare, and theirs
/// are simply freed.
const IDLE_MAX: usize = 8;

/// Buffers larger than this are freed after use: what one huge request needed is not kept.
const KEPT_BYTES_MAX: usize = 8 << 20;

/// How a zstd frame begins. No valid Snappy block does: it would begin with a reference to earlier output.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The buffers of one request.
#[derive(Debug, Default)]
pub(super) struct RequestBuffers {
    pub(super) compressed: Vec<u8>,
    pub(super) decoded: Vec<u8>,
    /// Bytes of the decompressed body, by its own word.
    decoded_bytes: usize,
    /// They are in `decoded`.
    is_decompressed: bool,
    v2: BuffersV2,
    pub(super) partitions: PartitionBuffers,
}

/// Idle buffers.
#[derive(Debug, Default)]
pub(super) struct BufferPool {
    idle: Mutex<Vec<RequestBuffers>>,
}

/// Buffers on loan; they return when this is dropped, however the request ends.
#[derive(Debug)]
pub(super) struct Loan<'a> {
    pool: &'a BufferPool,
    buffers: RequestBuffers,
}

impl BufferPool {
    /// The buffers that were used last, which are the likeliest to be in the CPU's caches.
    pub(super) fn borrow(&self) -> Loan<'_> {
        let buffers = self.idle.lock().pop().unwrap_or_default();
        Loan { pool: self, buffers: RequestBuffers { is_decompressed: false, ..buffers } }
    }
}

impl RequestBuffers {
    /// Reserves the memory for a decompressed remote write body of at most `bytes_max`, and returns its size. A zstd body has
    /// to be decompressed for that.
    ///
    /// The body tells its compression, because vmagent can send queued blocks with the header of the other one.
    pub(super) async fn measure(
        &mut self,
        bytes_max: usize,
        lease: &mut Lease<'_>,
    ) -> Result<usize, Failure> {
        if !self.compressed.starts_with(&ZSTD_MAGIC) {
            self.decoded_bytes = decoded_len(&self.compressed, bytes_max)?;
            lease.extend(self.decoded_bytes)?;
            return Ok(self.decoded_bytes);
        }
        let result = Codec::Zstd.decompress(&self.compressed, bytes_max, lease, &mut self.decoded);
        result.await.map_err(|failure| match failure.is(FailureCause::BodyTooLarge) {
            // vmagent would retry a 413 forever.
            true => DecodeError::DecodedTooLarge { limit: bytes_max }.into(),
            false => failure,
        })?;
        (self.decoded_bytes, self.is_decompressed) = (self.decoded.len(), true);
        Ok(self.decoded_bytes)
    }

    /// The body, which has been measured, and the buffers for what becomes of it.
    pub(super) fn decompressed(
        &mut self,
    ) -> Result<(&[u8], &mut BuffersV2, &mut PartitionBuffers), DecodeError> {
        if !self.is_decompressed {
            decompress(&self.compressed, self.decoded_bytes, &mut self.decoded)?;
            self.is_decompressed = true;
        }
        Ok((&self.decoded[..self.decoded_bytes], &mut self.v2, &mut self.partitions))
    }

    fn kept_bytes(&self) -> usize {
        self.compressed.capacity()
            + self.decoded.capacity()
            + self.v2.kept_bytes()
            + self.partitions.kept_bytes()
    }
}

impl Deref for Loan<'_> {
    type Target = RequestBuffers;

    fn deref(&self) -> &RequestBuffers {
        &self.buffers
    }
}

impl DerefMut for Loan<'_> {
    fn deref_mut(&mut self) -> &mut RequestBuffers {
        &mut self.buffers
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let buffers = std::mem::take(&mut self.buffers);
        if buffers.kept_bytes() <= KEPT_BYTES_MAX {
            let mut idle = self.pool.idle.lock();
            if idle.len() < IDLE_MAX {
                idle.push(buffers);
            }
        }
    }
}
