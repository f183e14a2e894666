//! Responses: frames with a result or a list, then a trailer. Nothing is returned to the caller before the trailer is read.

use arrow_array::RecordBatch;
use bytes::{Bytes, BytesMut};
use model::{Failure, PartitionId, TenantId};
use promql::account::Account;
use promql::fragment::Fragment;
use promql::observe::StepMapping;
use prost::Message;
use proto::ingester as pb;
use proto::ingester::run_reply::Part;

use super::frame_memory::decoded_bytes;
use super::frames::{encode_frame, take_frame};
use super::result_checks::{ResultChecker, check_list};
use super::{FragmentResult, PushdownError, ResponseCharge, Served, ServedBy, ensure};
use crate::client::FragmentMessage;
use crate::client::node::IndexAnswer;
use crate::wire::{
    MessageError, RunReplyDecoder, encode_answer, encode_message, take_answer, wrong,
};

/// The partition that a cluster responds as.
const PARTITION: PartitionId = PartitionId(0);

/// The memory of a series or another entry of a list, without its text.
const ENTRY_BYTES: usize = 48;

/// The memory of a frame's arrays, without their contents.
const FRAME_OVERHEAD_BYTES: usize = 512;

/// The longest cluster id; a UUID has 36 characters.
const CLUSTER_ID_BYTES_MAX: usize = 64;

/// The most warnings about a list that are passed on.
const WARNINGS_MAX: usize = 10;

/// Decodes and validates a response as it arrives, and charges the query for it.
#[derive(Debug)]
pub struct PushdownDecoder<'a> {
    /// The beginning of the next frame.
    received: BytesMut,
    response_bytes: u64,
    frames: u64,
    trailer: Option<pb::PushdownTrailer>,
    /// `None` if a list is expected.
    run: Option<(RunReplyDecoder, ResultChecker<'a>)>,
    /// The size of the decompressed messages of the tile that is arriving, which are charged.
    tile_message_bytes: usize,
    result: FragmentResult,
    list: IndexAnswer,
}

/// The frames of the response to a fragment. They are encoded on demand, so only one tile is dense at a time.
pub fn encode_fragment_response(
    by: ServedBy,
    result: FragmentResult,
) -> impl Iterator<Item = Result<Vec<u8>, Failure>> + Send {
    let mut messages = result.into_messages(PARTITION.into());
    let mut replies: Box<dyn Iterator<Item = pb::RunReply> + Send> = Box::new(std::iter::empty());
    let mut by = Some(by);
    let mut frames = 0;
    std::iter::from_fn(move || {
        loop {
            if let run @ Some(_) = replies.next() {
                frames += 1;
                return Some(encode_frame(&pb::PushdownFrame { run, list: None, trailer: None }));
            }
            match messages.next().map(encode_message) {
                Some(Ok(next)) => replies = next,
                Some(Err(error)) => return by.take().map(|_| Err(error.failure)),
                None => return by.take().map(|by| encode_trailer(&by, vec![], frames)),
            }
        }
    })
}

/// Passes the frames of a list to `send`.
///
/// # Errors
/// Those of `send`.
pub fn encode_index_response(
    by: &ServedBy,
    list: IndexAnswer,
    warnings: Vec<String>,
    mut send: impl FnMut(Vec<u8>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut frames = 0;
    for reply in encode_answer(list) {
        send(encode_frame(&pb::PushdownFrame { run: None, list: Some(reply), trailer: None })?)?;
        frames += 1;
    }
    send(encode_trailer(by, warnings, frames)?)
}

fn encode_trailer(by: &ServedBy, warnings: Vec<String>, frames: u64) -> Result<Vec<u8>, Failure> {
    let (cluster, tenant) = (by.cluster.clone(), by.tenant.to_string());
    let trailer = Some(pb::PushdownTrailer { cluster, tenant, warnings, frames });
    encode_frame(&pb::PushdownFrame { run: None, list: None, trailer })
}

impl<'a> PushdownDecoder<'a> {
    /// A decoder for a list.
    #[must_use]
    pub fn for_list(account: &Account) -> Self {
        Self {
            received: BytesMut::new(),
            response_bytes: 0,
            frames: 0,
            trailer: None,
            run: None,
            tile_message_bytes: 0,
            result: FragmentResult {
                charge: ResponseCharge::new(account),
                ..FragmentResult::default()
            },
            list: IndexAnswer::default(),
        }
    }

    /// A decoder for the result of `fragment`.
    ///
    /// # Errors
    /// When the fragment has no tiles that can be sent.
    pub fn for_fragment(fragment: &'a Fragment) -> Result<Self, PushdownError> {
        // The server has already mapped its counts to the steps of the query.
        let counted = fragment.counted.map(|counted| StepMapping::of_query(counted.query));
        let replies =
            RunReplyDecoder::new(&Fragment { counted, ..fragment.clone() }, None, &[PARTITION])?;
        let run = Some((replies, ResultChecker::new(fragment)));
        Ok(Self { run, ..Self::for_list(&fragment.account) })
    }

    /// Decodes the next part of the body.
    ///
    /// # Errors
    /// When the response is invalid, or the query may not continue.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), PushdownError> {
        self.result.charge.reserve(chunk.len())?;
        self.response_bytes += chunk.len() as u64;
        self.received.extend_from_slice(chunk);
        let buffered = self.received.len();
        while self.trailer.is_none() {
            let Some(message) = take_frame(&mut self.received, &mut self.result.charge)? else {
                break;
            };
            self.add_frame(message)?;
        }
        self.result.charge.release(buffered - self.received.len());
        Ok(ensure(
            self.trailer.is_none() || self.received.is_empty(),
            "there is data after the last frame",
        )?)
    }

    /// The result, after the body has ended. It stays charged until it is dropped.
    ///
    /// # Errors
    /// When the response is incomplete.
    pub fn into_result(mut self) -> Result<Served<FragmentResult>, PushdownError> {
        let is_complete = self.run.as_ref().is_some_and(|(replies, _)| replies.is_complete());
        ensure(is_complete, "the body ends before the last frame")?;
        let result = std::mem::take(&mut self.result);
        self.finish(result)
    }

    /// The list, after the body has ended. The caller charges for it from now on.
    ///
    /// # Errors
    /// When the response is incomplete or not sorted.
    pub fn into_list(mut self) -> Result<Served<IndexAnswer>, PushdownError> {
        let list = std::mem::take(&mut self.list);
        check_list(&list)?;
        self.finish(list)
    }

    fn finish<T>(self, value: T) -> Result<Served<T>, PushdownError> {
        let trailer = self.trailer.ok_or_else(|| wrong("the body ends before the last frame"))?;
        let pb::PushdownTrailer { cluster, tenant, mut warnings, frames } = trailer;
        ensure(frames == self.frames, "a frame is missing or repeated")?;
        ensure(cluster.len() <= CLUSTER_ID_BYTES_MAX, "the cluster id is too long")?;
        let tenant = TenantId::new(&tenant).map_err(|_| wrong("the tenant is invalid"))?;
        warnings.truncate(WARNINGS_MAX);
        let by = ServedBy { cluster, tenant };
        Ok(Served { by, value, warnings, response_bytes: self.response_bytes })
    }

    fn add_frame(&mut self, message: Bytes) -> Result<(), PushdownError> {
        let mut decoding = ResponseCharge::new(&self.result.charge.account);
        decoding.reserve(decoded_bytes(&message)?)?;
        let message_bytes = message.len();
        let frame = pb::PushdownFrame::decode(message).map_err(|error| wrong(error.to_string()))?;
        self.result.charge.reserve(FRAME_OVERHEAD_BYTES + entries(&frame) * ENTRY_BYTES)?;
        self.frames += u64::from(frame.trailer.is_none());
        match (frame.run, frame.list, frame.trailer, &mut self.run) {
            (Some(reply), None, None, Some((replies, checker))) => {
                if matches!(reply.part, Some(Part::Tile(_))) {
                    self.tile_message_bytes += message_bytes;
                }
                if let Some(message) = replies.take(reply)? {
                    checker.check(&message)?;
                    self.add_message(message);
                }
            }
            (None, Some(reply), None, None) => {
                take_answer(&mut self.list, pb::AskReply { census: None, ..reply })?;
            }
            (None, None, Some(trailer), _) => self.trailer = Some(trailer),
            (None, None, None, _) => return Err(MessageError::newer("a kind of frame").into()),
            _ => return Err(wrong("a frame does not belong to this request").into()),
        }
        Ok(())
    }

    fn add_message(&mut self, message: FragmentMessage) {
        let result = &mut self.result;
        match message {
            FragmentMessage::Roster { roster, .. } => result.roster = roster,
            FragmentMessage::Tile { tile, .. } => self.add_tile(tile),
            FragmentMessage::End { samples_read, counts, took, annotations, .. } => {
                (result.samples_read, result.counts) = (samples_read, counts);
                (result.took, result.annotations) = (took, annotations);
            }
        }
    }

    fn add_tile(&mut self, tile: RecordBatch) {
        // The tile is a copy, so its messages have been freed.
        let message_bytes = std::mem::take(&mut self.tile_message_bytes);
        self.result.charge.release(message_bytes.saturating_sub(tile.get_array_memory_size()));
        self.result.tiles.push(tile);
    }
}

/// The number of entries in a frame. An empty one takes two bytes there, but far more in memory.
fn entries(frame: &pb::PushdownFrame) -> usize {
    let of_result = match frame.run.as_ref().and_then(|reply| reply.part.as_ref()) {
        Some(Part::Roster(roster)) => roster.series.len() + roster.refs.len(),
        Some(Part::End(end)) => end.annotations.len(),
        _ => 0,
    };
    let of_list = frame.list.as_ref().map_or(0, |list| {
        let exemplars: usize = list.exemplars.iter().map(|of| 1 + of.exemplars.len()).sum();
        list.series.len() + list.texts.len() + 2 * list.families.len() + exemplars
    });
    of_result + of_list + frame.trailer.as_ref().map_or(0, |trailer| trailer.warnings.len())
}
