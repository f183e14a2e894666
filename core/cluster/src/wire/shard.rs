//! Shards of archive queries. Their rows travel as the answer of one partition, and are checked like it.

use std::time::Duration;

use bytes::Bytes;
use model::rollup::CutGrid;
use model::{Day, PartitionId, Tier, TimestampMs};
use promql::fragment::{Fragment, Selector, StoredPart, Window};
use promql::grid::Grid;
use promql::op::{OpError, RemainingLimits};
use promql::roster::SharedRoster;
use proto::ingester as pb;

use super::run::{decode_catalog, encode_catalog};
use super::{
    ClusterId, MessageError, RunReplyDecoder, decode_fragment, decode_labels, encode_fragment,
    encode_labels, encode_message, present, wrong,
};
use crate::client::reads::{ResolutionMode, SourceResolution};
use crate::client::{FragmentMessage, SourceId, StoreReads};
use crate::shards::{ShardRequest, ShardRows};

/// The partition that stands for the shard.
const PARTITION: PartitionId = PartitionId(0);

const MODES: [ResolutionMode; 3] =
    [ResolutionMode::Exact, ResolutionMode::Fast, ResolutionMode::Strict];

/// Decodes the replies for one shard into the messages of the archive.
#[derive(Debug)]
pub(crate) struct ShardReplyDecoder(RunReplyDecoder);

pub(crate) fn encode_request(
    cluster: ClusterId,
    request: &ShardRequest,
    limits: RemainingLimits,
) -> Result<pb::RunShardRequest, OpError> {
    Ok(pb::RunShardRequest {
        cluster: Bytes::copy_from_slice(&cluster),
        fragment: Some(encode_fragment(&request.fragment)),
        from_series: request.from.as_ref().map(encode_labels),
        until_series: request.until.as_ref().map(encode_labels),
        samples: encode_rows(&request.samples)?,
        rollups: request.rollups.as_ref().map(encode_rows).transpose()?.unwrap_or_default(),
        since_ms: request.since_ms,
        late_days: request.late_days.iter().map(|day| day.0).collect(),
        archived_day: request.archived.0,
        catalog: request.catalog.map(encode_catalog),
        coarsest_tier: request.resolution.coarsest.name().to_owned(),
        resolution_mode: mode_name(request.resolution.mode).to_owned(),
        timeout_ms: u64::try_from(limits.time.as_millis()).unwrap_or(u64::MAX),
        memory_bytes_max: limits.memory_bytes_max as u64,
    })
}

pub(crate) fn decode_request(
    request: pb::RunShardRequest,
) -> Result<(ShardRequest, RemainingLimits), MessageError> {
    let fragment = decode_fragment(present(request.fragment, "fragment")?)?;
    if fragment.window.sends_samples() || request.since_ms == TimestampMs::MIN {
        return Err(wrong("a shard computes nothing from the archive"));
    }
    let coarsest = Tier::ALL.into_iter().find(|tier| tier.name() == request.coarsest_tier);
    let mode = MODES.into_iter().find(|mode| mode_name(*mode) == request.resolution_mode);
    let (coarsest, mode) = coarsest.zip(mode).ok_or_else(|| MessageError::newer("a resolution"))?;
    // Only the kind of these windows matters: it determines the columns of the tiles.
    let stored = Window::Stored { range_ms: 1, part: StoredPart::Newest };
    let cuts = CutGrid { first_ms: 0, step_ms: 1, steps: 1, width_ms: 0 };
    let rolled_up = Window::Rollups { range_ms: 1, cuts };
    let rollups = Some(request.rollups).filter(|replies| !replies.is_empty());
    let shard = ShardRequest {
        from: request.from_series.as_deref().map(decode_labels).transpose()?,
        until: request.until_series.as_deref().map(decode_labels).transpose()?,
        samples: decode_rows(request.samples, &fragment, stored)?,
        rollups: rollups.map(|replies| decode_rows(replies, &fragment, rolled_up)).transpose()?,
        since_ms: request.since_ms,
        late_days: request.late_days.into_iter().map(Day).collect(),
        archived: Day(request.archived_day),
        catalog: request.catalog.map(decode_catalog),
        resolution: SourceResolution { coarsest, mode },
        fragment,
    };
    let time = Duration::from_millis(request.timeout_ms);
    let memory_bytes_max = usize::try_from(request.memory_bytes_max).unwrap_or(usize::MAX);
    Ok((shard, RemainingLimits { time, memory_bytes_max }))
}

/// Cuts a message of the archive into as many replies as its size needs.
pub(crate) fn encode_reply(
    mut message: FragmentMessage,
) -> Result<Vec<pb::RunShardReply>, OpError> {
    let StoreReads { files, requests, bytes } = match &message {
        FragmentMessage::End { store_reads: Some(reads), .. } => *reads,
        _ => StoreReads::default(),
    };
    set_source(&mut message, PARTITION.into());
    let reply = |reply| pb::RunShardReply { reply: Some(reply), files, requests, bytes };
    Ok(encode_message(message)?.map(reply).collect())
}

impl ShardReplyDecoder {
    pub(crate) fn new(fragment: &Fragment) -> Result<Self, OpError> {
        RunReplyDecoder::new(fragment, None, &[PARTITION]).map(Self)
    }

    /// Decodes the next reply. Returns a message when it is complete.
    pub(crate) fn take(
        &mut self,
        reply: pb::RunShardReply,
    ) -> Result<Option<FragmentMessage>, MessageError> {
        let pb::RunShardReply { reply, files, requests, bytes } = reply;
        let Some(mut message) = self.0.take(present(reply, "reply")?)? else { return Ok(None) };
        set_source(&mut message, SourceId::Archive);
        if let FragmentMessage::End { store_reads, .. } = &mut message {
            *store_reads = Some(StoreReads { files, requests, bytes });
        }
        Ok(Some(message))
    }
}

fn set_source(message: &mut FragmentMessage, to: SourceId) {
    let (FragmentMessage::Roster { source, .. }
    | FragmentMessage::Tile { source, .. }
    | FragmentMessage::End { source, .. }) = message;
    *source = to;
}

const fn mode_name(mode: ResolutionMode) -> &'static str {
    match mode {
        ResolutionMode::Exact => "exact",
        ResolutionMode::Fast => "fast",
        ResolutionMode::Strict => "strict",
    }
}

fn encode_rows(rows: &ShardRows) -> Result<Vec<pb::RunReply>, OpError> {
    let source = SourceId::from(PARTITION);
    let roster = FragmentMessage::complete_roster(source, SharedRoster::clone(&rows.roster));
    let mut replies: Vec<pb::RunReply> = encode_message(roster)?.collect();
    for tile in &rows.tiles {
        replies.extend(encode_message(FragmentMessage::Tile { source, tile: tile.clone() })?);
    }
    let end = Some(pb::run_reply::Part::End(pb::End::default()));
    replies.push(pb::RunReply { partition: PARTITION.0, part: end });
    Ok(replies)
}

/// What the partitions have sent for the series of `fragment` when they were asked for `window`.
fn decode_rows(
    replies: Vec<pb::RunReply>,
    fragment: &Fragment,
    window: Window,
) -> Result<ShardRows, MessageError> {
    let selector = Selector { uses_starts: fragment.selector.uses_starts, ..Selector::new(vec![]) };
    let asked = Fragment::new(fragment.tenant.clone(), Grid::instant(0), selector, window);
    let decoder = RunReplyDecoder::new(&asked, None, &[PARTITION]);
    let mut decoder = decoder.map_err(|error| wrong(error.to_string()))?;
    let mut rows = ShardRows::default();
    for reply in replies {
        match decoder.take(reply)? {
            Some(FragmentMessage::Roster { roster, .. }) => rows.roster = roster,
            Some(FragmentMessage::Tile { tile, .. }) => rows.tiles.push(tile),
            Some(FragmentMessage::End { .. }) | None => {}
        }
    }
    if decoder.is_complete() { Ok(rows) } else { Err(wrong("the rows of a shard have no end")) }
}
