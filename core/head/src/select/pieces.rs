//! The chunks and blocks of one series as one sequence. None of them crosses the end of a window.

use model::chunk::xor;
use model::{TimeRange, TimestampMs};

use crate::blocks::Block;
use crate::sealed_chunks::ChunkContent;
use crate::select::decode::EncodedChunk;

/// Encoded samples of one series.
#[derive(Debug, Clone, Copy)]
pub(super) enum Piece<'a> {
    Chunk { chunk: EncodedChunk<'a>, last_ms: TimestampMs },
    Block(Block<'a>),
}

impl Piece<'_> {
    /// From its first sample to its last one.
    pub(super) const fn range(&self) -> TimeRange {
        match self {
            Self::Chunk { chunk, last_ms } => TimeRange::new(chunk.first_ms, *last_ms),
            Self::Block(block) => TimeRange::new(block.first_ms, block.last_ms),
        }
    }

    /// About how many floats it has; `None` if it has histograms, or is damaged.
    pub(super) fn floats(&self) -> Option<usize> {
        match self {
            Self::Chunk { chunk, .. } => match chunk.content {
                ChunkContent::Floats => {
                    Some(u16::from_be_bytes(*chunk.bytes.first_chunk()?).into())
                }
                ChunkContent::StartedFloats => Some(xor::SAMPLES_MAX),
                ChunkContent::Histograms => None,
            },
            Self::Block(block) => Some(block.parse()?.0.count()),
        }
    }
}

/// Merges two sequences that ascend by first timestamp.
pub(super) fn merge<'a>(
    chunks: impl Iterator<Item = Piece<'a>>,
    blocks: impl Iterator<Item = Piece<'a>>,
) -> impl Iterator<Item = Piece<'a>> {
    let (mut chunks, mut blocks) = (chunks.peekable(), blocks.peekable());
    std::iter::from_fn(move || match (chunks.peek(), blocks.peek()) {
        (Some(chunk), Some(block)) if block.range().start_ms < chunk.range().start_ms => {
            blocks.next()
        }
        (Some(_), _) => chunks.next(),
        (None, _) => blocks.next(),
    })
}
