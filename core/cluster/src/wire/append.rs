//! Where a frame goes, and what became of it. The frame itself travels as it is.

use bytes::Bytes;
use chassis::grpc::ERROR_ID;
use model::{PartitionId, SeriesRef};
use proto::ingester as pb;
use tonic::{Code, Status};

use super::MessageError;
use crate::client::{AppendAck, Destination, RejectReason, Written};
use crate::service::{EPOCH, LEADER, TERM};

/// Without the cluster's id.
pub(crate) fn encode_frame(to: Destination, frame: Bytes) -> pb::AppendRequest {
    let Destination { partition, generation, epoch, newest_ms, covered_ms, uses_reserve, .. } = to;
    pb::AppendRequest {
        cluster: Bytes::new(),
        route_epoch: epoch,
        partition: partition.0,
        generation,
        frame,
        newest_ms,
        covered_ms,
        uses_reserve,
        round_ms: to.round_ms.unwrap_or(0),
    }
}

pub(crate) fn decode_frame(request: pb::AppendRequest) -> (Destination, Bytes) {
    let (partition, epoch) = (PartitionId(request.partition), request.route_epoch);
    let pb::AppendRequest {
        generation, frame, newest_ms, covered_ms, uses_reserve, round_ms, ..
    } = request;
    let to = Destination {
        partition,
        generation,
        epoch,
        newest_ms,
        covered_ms,
        round_ms: Some(round_ms).filter(|ms| *ms > 0),
        uses_reserve,
        is_own: false,
    };
    (to, frame)
}

pub(crate) fn encode_refusal(status: &Status) -> pb::FrameRefusal {
    let header = |name: &str| status.metadata().get(name)?.to_str().ok();
    let number = |name: &str| header(name)?.parse().ok();
    pb::FrameRefusal {
        code: status.code().into(),
        message: status.message().to_owned(),
        error_id: header(ERROR_ID).unwrap_or_default().to_owned(),
        leader: number(LEADER),
        term: number(TERM),
        route_epoch: number(EPOCH),
    }
}

pub(crate) fn decode_refusal(refusal: pb::FrameRefusal) -> Status {
    let pb::FrameRefusal { code, message, error_id, leader, term, route_epoch } = refusal;
    let mut status = Status::new(Code::from_i32(code), message);
    if !error_id.is_empty()
        && let Ok(id) = error_id.parse()
    {
        status.metadata_mut().insert(ERROR_ID, id);
    }
    for (name, number) in [(LEADER, leader), (TERM, term), (EPOCH, route_epoch)] {
        if let Some(number) = number {
            status.metadata_mut().insert(name, number.into());
        }
    }
    status
}

pub(crate) fn encode_ack(ack: AppendAck) -> pb::AppendReply {
    let AppendAck { accepted, duplicates, rejected, first_rejection, new_refs, written } = ack;
    let rejected = rejected
        .into_iter()
        .map(|(reason, samples)| pb::Rejected { reason: reason.id().to_owned(), samples });
    pb::AppendReply {
        accepted,
        duplicates,
        rejected: rejected.collect(),
        first_rejection: first_rejection.unwrap_or_default(),
        new_refs: new_refs.into_iter().map(|series| series.0).collect(),
        written: written.map(|Written { samples, histograms, exemplars }| pb::Written {
            samples,
            histograms,
            exemplars,
        }),
    }
}

pub(crate) fn decode_ack(reply: pb::AppendReply) -> Result<AppendAck, MessageError> {
    let pb::AppendReply { accepted, duplicates, rejected, first_rejection, new_refs, written } =
        reply;
    let rejected = rejected.into_iter().map(|pb::Rejected { reason, samples }| {
        let known = RejectReason::with_id(&reason);
        known.map(|reason| (reason, samples)).ok_or_else(|| MessageError::newer(reason))
    });
    Ok(AppendAck {
        accepted,
        duplicates,
        rejected: rejected.collect::<Result<_, _>>()?,
        first_rejection: Some(first_rejection).filter(|text| !text.is_empty()),
        new_refs: new_refs.into_iter().map(SeriesRef).collect(),
        written: written.map(|pb::Written { samples, histograms, exemplars }| Written {
            samples,
            histograms,
            exemplars,
        }),
    })
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn a_frame_has_a_round_only_if_its_sender_says_so() {
        for (bytes, round_ms) in [(&[0x18, 1][..], None), (&[0x18, 1, 0x48, 80][..], Some(80))] {
            let (to, frame) = decode_frame(pb::AppendRequest::decode(bytes).unwrap());
            assert_eq!(to.round_ms, round_ms);
            assert_eq!(encode_frame(to, frame).encode_to_vec(), bytes);
        }
    }
}
