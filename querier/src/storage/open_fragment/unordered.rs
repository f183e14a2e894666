//! Reads the tiles of a fragment as they arrive, so that no source is buffered while another one is read.

use arrow_array::RecordBatch;
use model::Failure;
use promql::op::OperatorRuntime;
use promql::roster::SharedRoster;
use promql::tile::release;

use super::{OpenFragment, cut_off};

/// For a query that keeps nothing of the answer: all that it was charged for is released.
pub(crate) struct UnorderedTiles(pub(crate) OpenFragment);

impl UnorderedTiles {
    /// The next tile of any source, with the roster of that source.
    pub(crate) async fn next(&mut self) -> Result<Option<(SharedRoster, RecordBatch)>, Failure> {
        self.0.limiter.check()?;
        loop {
            if let Some((roster, tile)) = self.pop() {
                return Ok(Some((roster.ok_or_else(cut_off)?, tile)));
            }
            if self.0.sources.iter().all(|source| source.has_ended) {
                return Ok(None);
            }
            self.0.receive().await?;
        }
    }

    fn pop(&mut self) -> Option<(Option<SharedRoster>, RecordBatch)> {
        let source = self.0.sources.iter_mut().find(|source| !source.queued.is_empty())?;
        let tile = source.queued.pop_front()?;
        release(&tile, &*self.0.limiter);
        Some((source.roster.clone(), tile))
    }
}

impl Drop for UnorderedTiles {
    fn drop(&mut self) {
        self.0.limiter.release(self.0.rosters().map(|roster| roster.bytes()).sum());
    }
}
