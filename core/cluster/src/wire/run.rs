//! Splits the answer to a fragment into replies, and joins them again.
//!
//! Tiles are dense on the wire. Each is expanded when it is sent and trimmed when it arrives.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use model::{FailureKind, Labels, PartitionId, SeriesRef, TimeRange, TimestampMs};
use promql::annotation::{Annotation, Downsampling, Level};
use promql::fragment::Fragment;
use promql::observe::{StepCounts, StepMapping};
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster};
use promql::tile::{TileLayout, has_histograms, to_dense, trimmed};
use proto::ingester as pb;
use proto::ingester::run_reply::Part;

use super::fragment::{decode_span, encode_span};
use super::resume_point::{decode_basis, encode_basis};
use super::tile::{EncodedTile, decode_tile, encode_tile};
use super::{MessageError, PIECE_BYTES, decode_labels, encode_labels, wrong};
use crate::client::{CachedSteps, CatalogVersion, FragmentMessage, ResumePoint, SourceId};

/// The most bytes of a roster, or of one tile, that are put together.
const WHOLE_BYTES_MAX: usize = 1 << 30;

/// Decodes the replies of one node to a fragment: joins their pieces, and checks everything.
#[derive(Debug)]
pub(crate) struct RunReplyDecoder {
    expected: Expected,
    partitions: Vec<PartitionReply>,
}

/// What follows from the fragment about its answers.
#[derive(Debug)]
struct Expected {
    steps: usize,
    layout: TileLayout,
    counted: Option<StepMapping>,
    has_groups: bool,
}

/// The reply of one partition, as far as it has arrived.
#[derive(Debug)]
struct PartitionReply {
    id: PartitionId,
    /// How many of the first steps the caller has already; `None` when it caches nothing.
    known: Option<usize>,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Its roster is arriving.
    Roster(RosterPart),
    /// Its tiles are arriving, which have so many series. One of them may be incomplete.
    Tiles { layout: TileLayout, series: usize, part: Option<TilePart> },
    /// It has ended.
    Ended,
}

#[derive(Debug, Default)]
struct RosterPart {
    roster: Roster,
    refs: Vec<SeriesRef>,
    basis: Option<pb::Basis>,
    complete_from_ms: Option<TimestampMs>,
    complete_until_ms: Option<TimestampMs>,
    catalog: Option<CatalogVersion>,
    bytes: usize,
}

#[derive(Debug)]
struct TilePart {
    header: Bytes,
    body: Vec<u8>,
    has_histograms: bool,
}

/// Cuts a message into as many as its size needs.
pub(crate) fn encode_message(
    message: FragmentMessage,
) -> Result<Box<dyn Iterator<Item = pb::RunReply> + Send>, OpError> {
    let (FragmentMessage::Roster { source, .. }
    | FragmentMessage::Tile { source, .. }
    | FragmentMessage::End { source, .. }) = &message;
    let partition = source.partition().ok_or_else(|| {
        let text = format!("the {source} can only be read in its own process");
        OpError::new(FailureKind::Internal, "err-varve-internal", text)
    })?;
    let reply = move |part| pb::RunReply { partition: partition.0, part: Some(part) };
    Ok(match message {
        FragmentMessage::Roster { roster, complete, resume_point: basis, catalog, .. } => {
            let rosters = encode_roster(roster, complete, basis, catalog);
            Box::new(rosters.map(move |roster| reply(Part::Roster(roster))))
        }
        FragmentMessage::Tile { tile, .. } => {
            let tile = to_dense(&tile)?;
            let has_histograms = has_histograms(&tile);
            let EncodedTile { mut header, body } =
                encode_tile(&tile).map_err(|error| promql::tile::malformed(&error))?;
            let pieces = pieces(body.len().div_ceil(PIECE_BYTES), |_| PIECE_BYTES);
            Box::new(pieces.map(move |(range, has_more)| {
                let end = (range.end * PIECE_BYTES).min(body.len());
                let body = body.slice(range.start * PIECE_BYTES..end);
                let header = std::mem::take(&mut header);
                reply(Part::Tile(pb::Tile { header, body, has_histograms, has_more }))
            }))
        }
        FragmentMessage::End { samples_read, counts, took, annotations, .. } => {
            let (looked_at, first_read) =
                counts.map(|counts| (counts.looked_at, counts.read)).unwrap_or_default();
            let end = pb::End {
                samples_read,
                annotations: annotations.into_iter().map(encode_annotation).collect(),
                took_ns: u64::try_from(took.as_nanos()).unwrap_or(u64::MAX),
                looked_at,
                first_read,
            };
            Box::new(std::iter::once(reply(Part::End(end))))
        }
    })
}

fn encode_roster(
    roster: SharedRoster,
    complete: TimeRange,
    basis: Option<ResumePoint>,
    mut catalog: Option<CatalogVersion>,
) -> impl Iterator<Item = pb::Roster> + Send {
    let (mut basis, refs) = basis.map(encode_basis).unzip();
    let refs = refs.unwrap_or_default();
    let mut from_ms =
        Some(complete.start_ms).filter(|start_ms| *start_ms > TimeRange::ALL.start_ms);
    let mut until_ms = Some(complete.end_ms).filter(|end_ms| *end_ms < TimeRange::ALL.end_ms);
    let pieces = pieces(roster.len(), {
        let roster = SharedRoster::clone(&roster);
        move |i| roster.series[i].encoded().len()
    });
    pieces.map(move |(range, has_more)| pb::Roster {
        leaving: roster.leaving.get(range.clone()).unwrap_or_default().to_vec(),
        refs: refs.get(range.clone()).unwrap_or_default().iter().map(|series| series.0).collect(),
        series: roster.series[range].iter().map(encode_labels).collect(),
        basis: basis.take(),
        has_more,
        complete_from_ms: from_ms.take(),
        complete_until_ms: until_ms.take(),
        catalog: catalog.take().map(encode_catalog),
    })
}

pub(super) const fn encode_catalog(version: CatalogVersion) -> pb::CatalogVersion {
    pb::CatalogVersion { merge: version.merge, deletes: version.deletes }
}

pub(super) const fn decode_catalog(version: pb::CatalogVersion) -> CatalogVersion {
    CatalogVersion { merge: version.merge, deletes: version.deletes }
}

/// Cuts `count` things into ranges of about [`PIECE_BYTES`], at least one, each with whether more follow.
pub(super) fn pieces(
    count: usize,
    bytes_of: impl Fn(usize) -> usize,
) -> impl Iterator<Item = (Range<usize>, bool)> {
    let mut next = Some(0);
    std::iter::from_fn(move || {
        let start = next?;
        let (mut end, mut bytes) = (start, 0);
        while end < count && bytes < PIECE_BYTES {
            bytes += bytes_of(end);
            end += 1;
        }
        next = Some(end).filter(|end| *end < count);
        Some((start..end, next.is_some()))
    })
}

impl RunReplyDecoder {
    /// A decoder for `partitions`, which run `fragment` for a caller that has `known`, if it caches answers.
    ///
    /// # Errors
    /// When the fragment has no tiles that can be sent.
    pub(crate) fn new(
        fragment: &Fragment,
        known: Option<&[CachedSteps]>,
        partitions: &[PartitionId],
    ) -> Result<Self, OpError> {
        let steps = fragment.grid.steps;
        let expected = Expected {
            steps,
            layout: TileLayout::of(fragment)?,
            counted: fragment.counted,
            has_groups: fragment.aggregate.is_some(),
        };
        let steps_of = |id: PartitionId, known: &[CachedSteps]| {
            known
                .iter()
                .find(|known| known.source == id.into())
                .map_or(0, |known| known.steps.min(steps))
        };
        let partitions = partitions.iter().map(|id| PartitionReply {
            id: *id,
            known: known.map(|known| steps_of(*id, known)),
            state: State::Roster(RosterPart::default()),
        });
        Ok(Self { expected, partitions: partitions.collect() })
    }

    /// Decodes the next reply. Returns a message when it is complete.
    pub(crate) fn take(
        &mut self,
        reply: pb::RunReply,
    ) -> Result<Option<FragmentMessage>, MessageError> {
        let id = PartitionId(reply.partition);
        let partition = self.partitions.iter_mut().find(|partition| partition.id == id);
        let partition =
            partition.ok_or_else(|| wrong(format!("partition {} was not asked", id.0)))?;
        let part = reply.part.ok_or_else(|| MessageError::newer("a part of a response"))?;
        partition.take(part, &self.expected)
    }

    /// Whether every partition has ended.
    pub(crate) fn is_complete(&self) -> bool {
        self.partitions.iter().all(|partition| matches!(partition.state, State::Ended))
    }
}

impl PartitionReply {
    fn take(
        &mut self,
        part: Part,
        expected: &Expected,
    ) -> Result<Option<FragmentMessage>, MessageError> {
        let source = SourceId::Partition(self.id);
        match (&mut self.state, part) {
            (State::Roster(part), Part::Roster(piece)) => {
                let has_more = piece.has_more;
                part.add(piece)?;
                if has_more {
                    return Ok(None);
                }
                let part = std::mem::take(part);
                let complete = part.complete();
                let catalog = part.catalog;
                let (roster, basis) = part.finish(self.known, expected)?;
                let skipped = basis.as_ref().map_or(0, |basis| basis.skipped);
                let (layout, series) = (expected.layout.after(skipped), roster.len());
                self.state = State::Tiles { layout, series, part: None };
                Ok(Some(FragmentMessage::Roster {
                    source,
                    roster,
                    complete,
                    resume_point: basis,
                    catalog,
                }))
            }
            (State::Tiles { layout, series: series @ 1.., part }, Part::Tile(piece)) => {
                let Some((tile, has_histograms)) = add_piece(part, piece)? else { return Ok(None) };
                let tile = decode_tile(tile, layout.schema(has_histograms))?;
                layout.check(&tile, *series).map_err(|error| wrong(error.to_string()))?;
                let tile = trimmed(tile).map_err(|error| wrong(error.to_string()))?;
                Ok(Some(FragmentMessage::Tile { source, tile }))
            }
            (State::Tiles { part: None, .. }, Part::End(end)) => {
                self.state = State::Ended;
                let pb::End { samples_read, annotations, took_ns, looked_at, first_read } = end;
                // A partition that has read nothing has counted nothing.
                let counted = expected.counted.filter(|_| !looked_at.is_empty());
                let counts = counted.map(|of| decode_counts(of, looked_at, first_read));
                let (counts, took) = (counts.transpose()?, Duration::from_nanos(took_ns));
                let annotations = annotations.into_iter().map(decode_annotation).collect();
                Ok(Some(FragmentMessage::End {
                    source,
                    samples_read,
                    counts,
                    took,
                    annotations,
                    store_reads: None,
                }))
            }
            _ => Err(wrong(format!("{source} sent a message out of order"))),
        }
    }
}

impl RosterPart {
    fn add(&mut self, piece: pb::Roster) -> Result<(), MessageError> {
        let Self { roster, refs, basis, bytes, .. } = self;
        let pb::Roster { series, leaving, has_more: _, basis: told, refs: more, .. } = piece;
        self.complete_from_ms = self.complete_from_ms.or(piece.complete_from_ms);
        self.complete_until_ms = self.complete_until_ms.or(piece.complete_until_ms);
        self.catalog = self.catalog.or(piece.catalog.map(decode_catalog));
        *bytes += series.iter().map(Bytes::len).sum::<usize>();
        let is_known = !leaving.is_empty() && leaving.len() == series.len();
        let is_empty = leaving.is_empty() && roster.leaving.is_empty();
        if *bytes > WHOLE_BYTES_MAX
            || !(is_empty || is_known && roster.leaving.len() == roster.len())
        {
            return Err(wrong("a roster is too large, or has leaving flags for only some series"));
        }
        let decoded = series.iter().map(|encoded| decode_labels(encoded));
        let decoded: Vec<Labels> = decoded.collect::<Result<_, _>>()?;
        roster.series.extend(decoded);
        roster.leaving.extend(leaving);
        refs.extend(more.into_iter().map(SeriesRef));
        *basis = basis.take().or(told);
        Ok(())
    }

    /// The times at which the partition has every sample. Older versions do not send them, and have all.
    fn complete(&self) -> TimeRange {
        let all = TimeRange::ALL;
        TimeRange::new(
            self.complete_from_ms.unwrap_or(all.start_ms),
            self.complete_until_ms.unwrap_or(all.end_ms),
        )
    }

    /// The roster, and what the answer rests on if the caller has `known` steps of it and wants to know.
    fn finish(
        self,
        known: Option<usize>,
        expected: &Expected,
    ) -> Result<(SharedRoster, Option<ResumePoint>), MessageError> {
        let Self { roster, refs, basis, .. } = self;
        let numbered = if expected.has_groups { 0 } else { roster.len() };
        let basis = match (known, basis) {
            (Some(known), Some(basis)) => Some(decode_basis(basis, known, refs, numbered)?),
            (None, Some(_)) => return Err(wrong("a resume point was not requested")),
            (_, None) => None,
        };
        if basis.as_ref().is_some_and(|it| it.skipped == expected.steps) && !roster.is_empty() {
            return Err(wrong("there are series but no steps"));
        }
        Ok((SharedRoster::new(roster), basis))
    }
}

/// The whole tile, when `piece` was the last one of it.
fn add_piece(
    part: &mut Option<TilePart>,
    piece: pb::Tile,
) -> Result<Option<(EncodedTile, bool)>, MessageError> {
    let pb::Tile { header, body, has_histograms, has_more } = piece;
    if part.is_none() && !has_more {
        return Ok(Some((EncodedTile { header, body }, has_histograms)));
    }
    let held = part.get_or_insert_with(|| TilePart { header, body: Vec::new(), has_histograms });
    if held.body.len() + body.len() > WHOLE_BYTES_MAX {
        return Err(wrong("a tile is too large"));
    }
    held.body.extend_from_slice(&body);
    if has_more {
        return Ok(None);
    }
    let whole = part.take().map(|TilePart { header, body, has_histograms }| {
        (EncodedTile { header, body: body.into() }, has_histograms)
    });
    Ok(whole)
}

fn decode_counts(
    of: StepMapping,
    looked_at: Vec<u64>,
    read: Vec<u64>,
) -> Result<StepCounts, MessageError> {
    let mut counts = StepCounts::new(of);
    if looked_at.len() != counts.looked_at.len() || read.len() != counts.read.len() {
        return Err(wrong("sample counts do not match the query's steps"));
    }
    (counts.looked_at, counts.read) = (looked_at, read);
    Ok(counts)
}

fn encode_annotation(annotation: Annotation) -> pb::Annotation {
    let Annotation { level, text, span, downsampling: _ } = annotation;
    pb::Annotation { is_warning: level == Level::Warning, text, span: span.map(encode_span) }
}

fn decode_annotation(annotation: pb::Annotation) -> Annotation {
    let pb::Annotation { is_warning, text, span } = annotation;
    let level = if is_warning { Level::Warning } else { Level::Info };
    let downsampling = Downsampling::decode(&text).filter(|_| !is_warning);
    Annotation { level, text, span: span.map(|span| decode_span(Some(span))), downsampling }
}
