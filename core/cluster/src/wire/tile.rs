//! Tiles as record batches of Arrow's IPC format.
//!
//! The schema is not sent: it follows from the fragment, which both sides have. So the reader here knows
//! what has to come, and looks only for that. Arrow's own reader trusts offsets and lengths of the
//! message, and panics over wrong ones.

use arrow_array::{ArrayRef, RecordBatch, make_array};
use arrow_buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow_data::ArrayData;
use arrow_ipc::writer::{DictionaryTracker, IpcDataGenerator, IpcWriteContext, IpcWriteOptions};
use arrow_schema::{ArrowError, DataType, Field, SchemaRef};
use bytes::Bytes;

use super::{MessageError, wrong};

/// A record batch as it travels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct EncodedTile {
    /// Arrow's `Message`, a flatbuffer.
    pub(super) header: Bytes,
    /// The buffers that the header points into.
    pub(super) body: Bytes,
}

/// The parts of a record batch that were not read yet.
struct Parts {
    /// For each array, its length and how many of it are null.
    nodes: std::vec::IntoIter<(i64, i64)>,
    /// Offset and length of each buffer in the body.
    buffers: std::vec::IntoIter<(i64, i64)>,
    body: Buffer,
}

/// Writes `tile`.
pub(super) fn encode_tile(tile: &RecordBatch) -> Result<EncodedTile, ArrowError> {
    let mut dictionaries = DictionaryTracker::new(false);
    let (options, mut context) = (IpcWriteOptions::default(), IpcWriteContext::default());
    let generator = IpcDataGenerator::default();
    let (_, encoded) = generator.encode(tile, &mut dictionaries, &options, &mut context)?;
    Ok(EncodedTile { header: encoded.ipc_message.into(), body: encoded.arrow_data.into() })
}

/// Reads a tile whose columns are those of `schema`.
pub(super) fn decode_tile(
    tile: EncodedTile,
    schema: &SchemaRef,
) -> Result<RecordBatch, MessageError> {
    let message = arrow_ipc::root_as_message(&tile.header).map_err(|e| damaged(&e))?;
    let batch =
        message.header_as_record_batch().ok_or_else(|| wrong("a tile is not a record batch"))?;
    let (Some(nodes), Some(buffers)) = (batch.nodes(), batch.buffers()) else {
        return Err(wrong("a tile has no arrays"));
    };
    if batch.compression().is_some() {
        return Err(MessageError::newer("a compressed tile"));
    }
    let nodes: Vec<_> = nodes.iter().map(|node| (node.length(), node.null_count())).collect();
    let buffers: Vec<_> = buffers.iter().map(|at| (at.offset(), at.length())).collect();
    let mut parts = Parts {
        nodes: nodes.into_iter(),
        buffers: buffers.into_iter(),
        body: Buffer::from(tile.body),
    };
    let columns = schema.fields().iter().map(|field| Ok(make_array(parts.array(field)?)));
    let columns = columns.collect::<Result<Vec<ArrayRef>, MessageError>>()?;
    RecordBatch::try_new(SchemaRef::clone(schema), columns).map_err(|e| damaged(&e))
}

impl Parts {
    /// The next array, with those inside it; they lie one behind the other in that order.
    fn array(&mut self, field: &Field) -> Result<ArrayData, MessageError> {
        let (length, null_count) = self.nodes.next().ok_or_else(|| wrong("an array is missing"))?;
        let length = to_size(length)?;
        // Whatever is in a tile takes a byte at least. Arrow multiplies before it compares.
        if length > self.body.len() {
            return Err(wrong("an array is longer than its tile"));
        }
        let validity = self.buffer()?;
        let nulls = match null_count {
            0 => None,
            _ if validity.len() < length.div_ceil(8) => {
                return Err(wrong("a bitmap is shorter than its array"));
            }
            _ => Some(NullBuffer::new(BooleanBuffer::new(validity, 0, length))),
        };
        let offsets = Some(length.saturating_add(1).saturating_mul(size_of::<i32>()));
        let (sizes, children): (Vec<Option<usize>>, &[_]) = match field.data_type() {
            DataType::Binary => (vec![offsets, None], &[]),
            DataType::List(item) => (vec![offsets], std::slice::from_ref(item)),
            DataType::FixedSizeList(item, _) => (vec![], std::slice::from_ref(item)),
            DataType::Struct(fields) => (vec![], fields),
            other => (vec![other.primitive_width().map(|width| length.saturating_mul(width))], &[]),
        };
        let buffers = sizes.into_iter().map(|size| self.sized_buffer(size));
        let buffers = buffers.collect::<Result<_, _>>()?;
        let children = children.iter().map(|child| self.array(child)).collect::<Result<_, _>>()?;
        let array = ArrayData::builder(field.data_type().clone())
            .len(length)
            .nulls(nulls)
            .buffers(buffers)
            .child_data(children)
            .align_buffers(true);
        array.build().map_err(|e| damaged(&e))
    }

    /// The next buffer without what lies behind `size`: Arrow panics over a part of an element there. One
    /// that is empty may belong to an array without elements, which is checked with the array.
    fn sized_buffer(&mut self, size: Option<usize>) -> Result<Buffer, MessageError> {
        let buffer = self.buffer()?;
        match size {
            Some(size) if buffer.len() >= size => Ok(buffer.slice_with_length(0, size)),
            Some(_) if !buffer.is_empty() => Err(wrong("a buffer is shorter than its array")),
            _ => Ok(buffer),
        }
    }

    /// A copy of the next buffer. Arrow reports the size of the whole body for each slice of it, so with slices, queries and
    /// caches would be charged for a tile once per buffer. A slice would also keep the connection's receive buffer alive.
    fn buffer(&mut self) -> Result<Buffer, MessageError> {
        let (offset, length) = self.buffers.next().ok_or_else(|| wrong("a buffer is missing"))?;
        let (offset, length) = (to_size(offset)?, to_size(length)?);
        let end = offset.checked_add(length).filter(|end| *end <= self.body.len());
        let end = end.ok_or_else(|| wrong("a buffer extends past its tile"))?;
        Ok(Buffer::from_slice_ref(&self.body.as_slice()[offset..end]))
    }
}

fn to_size(number: i64) -> Result<usize, MessageError> {
    usize::try_from(number).map_err(|_| wrong("a size is negative"))
}

fn damaged(error: &dyn std::fmt::Display) -> MessageError {
    wrong(format!("a tile is damaged: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::rollup::{CutGrid, RolledSeries};
    use promql::source::SeriesSamples;
    use promql::tile::{RollupsBuilder, SamplesBuilder};

    use super::*;

    #[test]
    fn a_received_tile_reports_its_memory_once() {
        let timestamps_ms: Vec<i64> = (0..8_000).collect();
        let values = vec![1.0; timestamps_ms.len()];
        let series = SeriesSamples {
            timestamps_ms: &timestamps_ms,
            values: &values,
            ..SeriesSamples::default()
        };
        let mut samples = SamplesBuilder::new(false);
        samples.push(0, series);
        let cuts = CutGrid { first_ms: 4, step_ms: 4, steps: 2_000, width_ms: 4 };
        let mut rolled = RolledSeries::default();
        rolled.roll_up(&timestamps_ms, &values, &cuts);
        let mut rollups = RollupsBuilder::default();
        rollups.push(0, &rolled);

        for sent in [samples.take().unwrap(), rollups.take().unwrap()] {
            let encoded = encode_tile(&sent).unwrap();
            let body_bytes = encoded.body.len();
            let received = decode_tile(encoded, sent.schema_ref()).unwrap();
            assert_eq!(received, sent);
            let bytes = received.get_array_memory_size();
            assert!(bytes.abs_diff(body_bytes) < body_bytes / 10, "{bytes} for {body_bytes} bytes");
        }
    }

    #[test]
    fn buffers_of_any_length_are_cut_or_refused() {
        let item = Arc::new(Field::new("item", DataType::Int64, false));
        let list = Field::new("t", DataType::List(item), false);
        let mut lengths = vec![];
        for offsets in 0..=12 {
            let mut parts = Parts {
                nodes: vec![(1, 0), (0, 0)].into_iter(),
                buffers: vec![(0, 0), (0, offsets), (0, 0), (0, 3)].into_iter(),
                body: Buffer::from(vec![0_u8; 12]),
            };
            lengths.push(parts.array(&list).map(|array| array.len()).ok());
        }
        let expected = [vec![None; 8], vec![Some(1); 5]].concat();
        assert_eq!(lengths, expected, "two offsets have eight bytes");
    }

    #[test]
    fn an_array_fits_into_its_tile() {
        let cells =
            DataType::FixedSizeList(Arc::new(Field::new("item", DataType::Float64, true)), 10);
        let mut parts = Parts {
            nodes: vec![(i64::MAX, 0), (10, 0)].into_iter(),
            buffers: vec![(0, 0), (0, 0), (0, 80)].into_iter(),
            body: Buffer::from(vec![0_u8; 80]),
        };
        let error = parts.array(&Field::new("f", cells, false)).unwrap_err().to_string();
        assert!(error.ends_with("an array is longer than its tile"), "{error}");
    }
}
