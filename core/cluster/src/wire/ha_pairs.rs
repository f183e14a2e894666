//! HA pairs, as messages and back.

use std::time::Duration;

use bytes::Bytes;
use model::TenantId;
use proto::ha_pairs as pb;

use super::{ClusterId, MessageError, present, wrong};
use crate::ha_pairs::{HaElection, HaPair, HaPairStatus, HaReplica, HaReport, HaSighting};

pub(crate) fn encode_report(cluster: ClusterId, report: &HaReport) -> pb::ReportRequest {
    let sightings = report.sightings.iter().map(|HaSighting { pair, replicas, newest_ms }| {
        let replicas = replicas.iter().map(|HaReplica { name, ago }| pb::Replica {
            name: name.to_string(),
            ago_ms: millis(*ago),
        });
        let (pair, replicas) = (Some(encode_pair(pair)), replicas.collect());
        pb::Sighting { pair, replicas, newest_ms: *newest_ms }
    });
    pb::ReportRequest {
        cluster: Bytes::copy_from_slice(&cluster),
        sightings: sightings.collect(),
        failover_ms: millis(report.failover),
        pairs_max: report.pairs_max,
    }
}

/// Undoes [`encode_report`]; whose cluster it is has been looked at before.
pub(crate) fn decode_report(request: pb::ReportRequest) -> Result<HaReport, MessageError> {
    let pb::ReportRequest { cluster: _, sightings, failover_ms, pairs_max } = request;
    let sightings = sightings.into_iter().map(|pb::Sighting { pair, replicas, newest_ms }| {
        let replicas = replicas.into_iter().map(|pb::Replica { name, ago_ms }| HaReplica {
            name: name.into(),
            ago: Duration::from_millis(ago_ms),
        });
        let pair = decode_pair(present(pair, "pair")?)?;
        Ok(HaSighting { pair, replicas: replicas.collect(), newest_ms })
    });
    let failover = Duration::from_millis(failover_ms);
    Ok(HaReport { sightings: sightings.collect::<Result<_, _>>()?, failover, pairs_max })
}

/// What became of each sighting; `None` if the tenant has too many pairs.
pub(crate) fn encode_elections(elections: Vec<Option<HaPairStatus>>) -> pb::ReportReply {
    let elections = elections.into_iter().map(|status| status.map(encode_status));
    pb::ReportReply { elections: elections.map(Option::unwrap_or_default).collect() }
}

/// Undoes [`encode_elections`], for somebody who has told of `count` pairs.
pub(crate) fn decode_elections(
    reply: pb::ReportReply,
    count: usize,
) -> Result<Vec<Option<HaPairStatus>>, MessageError> {
    if reply.elections.len() != count {
        let answers = reply.elections.len();
        return Err(wrong(format!("got {answers} elections for {count} sightings")));
    }
    let status = |election: pb::Election| {
        let is_there = !election.replica.is_empty();
        is_there.then(|| decode_status(election))
    };
    Ok(reply.elections.into_iter().map(status).collect())
}

pub(crate) fn encode_pairs(pairs: Vec<(HaPair, HaPairStatus)>) -> pb::ListReply {
    let pairs = pairs.into_iter().map(|(pair, status)| pb::ElectedPair {
        pair: Some(encode_pair(&pair)),
        election: Some(encode_status(status)),
    });
    pb::ListReply { pairs: pairs.collect() }
}

pub(crate) fn decode_pairs(
    reply: pb::ListReply,
) -> Result<Vec<(HaPair, HaPairStatus)>, MessageError> {
    let pairs = reply.pairs.into_iter().map(|pb::ElectedPair { pair, election }| {
        let pair = decode_pair(present(pair, "pair")?)?;
        Ok((pair, decode_status(present(election, "election")?)))
    });
    pairs.collect()
}

fn encode_pair(HaPair { tenant, cluster }: &HaPair) -> pb::Pair {
    pb::Pair { tenant: tenant.as_str().to_owned(), cluster: cluster.to_string() }
}

fn decode_pair(pb::Pair { tenant, cluster }: pb::Pair) -> Result<HaPair, MessageError> {
    let tenant = TenantId::new(&tenant).map_err(|error| wrong(error.to_string()))?;
    Ok(HaPair { tenant, cluster: cluster.into() })
}

fn encode_status(HaPairStatus { election, silence, newest_ms }: HaPairStatus) -> pb::Election {
    let HaElection { replica, term, since_ms, covered_ms } = election;
    let (replica, silent_ms) = (replica.to_string(), millis(silence));
    pb::Election { replica, term, since_ms, covered_ms, silent_ms, newest_ms }
}

fn decode_status(election: pb::Election) -> HaPairStatus {
    let pb::Election { replica, term, since_ms, covered_ms, silent_ms, newest_ms } = election;
    let election = HaElection { replica: replica.into(), term, since_ms, covered_ms };
    HaPairStatus { election, silence: Duration::from_millis(silent_ms), newest_ms }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
