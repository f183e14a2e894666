//! The chunks and blocks of one series as one sequence. None of them crosses the end of a window.

use std::iter::Peekable;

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
    Merged { chunks: chunks.peekable(), blocks: blocks.peekable() }
}

struct Merged<C: Iterator, B: Iterator> {
    chunks: Peekable<C>,
    blocks: Peekable<B>,
}

impl<'a, C, B> Iterator for Merged<C, B>
where
    C: Iterator<Item = Piece<'a>>,
    B: Iterator<Item = Piece<'a>>,
{
    type Item = Piece<'a>;

    fn next(&mut self) -> Option<Piece<'a>> {
        let start_ms = self.blocks.peek().map_or(TimestampMs::MAX, |block| block.range().start_ms);
        let chunk = self.chunks.next_if(|chunk| chunk.range().start_ms <= start_ms);
        chunk.or_else(|| self.blocks.next())
    }

    /// Unlike `next`, this compiles to plain loops that do not copy each piece several times.
    #[inline]
    fn fold<T, F: FnMut(T, Piece<'a>) -> T>(self, init: T, mut visit: F) -> T {
        let Self { mut chunks, blocks } = self;
        let folded = blocks.fold(init, |mut folded, block| {
            let start_ms = block.range().start_ms;
            while chunks.peek().is_some_and(|chunk| chunk.range().start_ms <= start_ms)
                && let Some(chunk) = chunks.next()
            {
                folded = visit(folded, chunk);
            }
            visit(folded, block)
        });
        chunks.fold(folded, visit)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    fn piece(first_ms: TimestampMs, last_ms: TimestampMs) -> Piece<'static> {
        let content = ChunkContent::Floats;
        let chunk = EncodedChunk { first_ms, is_late: false, content, bytes: &[] };
        Piece::Chunk { chunk, last_ms }
    }

    proptest! {
        #[test]
        fn pieces_ascend_and_a_chunk_precedes_a_block_that_starts_with_it(
            chunks in prop::collection::btree_set(0..9_i64, 0..6),
            blocks in prop::collection::btree_set(0..9_i64, 0..6),
        ) {
            let chunks = || chunks.iter().map(|t| piece(*t, 10));
            let blocks = || blocks.iter().map(|t| piece(*t, 11));
            let mut expected: Vec<_> = chunks().chain(blocks()).map(|it| it.range()).collect();
            expected.sort_by_key(|range| range.start_ms);
            let (mut stepped, mut folded) = (Vec::new(), Vec::new());
            for piece in merge(chunks(), blocks()) {
                stepped.push(piece.range());
            }
            merge(chunks(), blocks()).for_each(|piece| folded.push(piece.range()));
            prop_assert_eq!(&stepped, &expected);
            prop_assert_eq!(&folded, &expected);
        }
    }
}
