//! Tests of the requests that the audit selects, and of the results that cause a warning.

use std::convert::Infallible;

use bytes::Bytes;

use super::*;
use crate::Config;
use crate::labels::SentLabels;
use crate::remote_write::Version;
use Presence::{Absent, Stopped, Stored};

fn sender(replica: &str, job_hash: u64) -> HaSender {
    let pair = HaPair { tenant: TenantId::anonymous(), cluster: "k8s".into() };
    HaSender { pair, replica: replica.into(), timestamp_ms: None, job_hash, address: None }
}

/// Runs a round with one request of each sender, and returns the sender that is decoded.
fn round(audit: &mut Audit, senders: &[HaSender]) -> HaSender {
    for sender in senders {
        let request = HeldRequest {
            replica: Arc::clone(&sender.replica),
            version: Version::V1,
            body: Bytes::new(),
            timestamp_ms: None,
            came_at: Instant::now(),
        };
        audit.offer(sender, &request);
    }
    audit.take(Instant::now()).unwrap().0
}

/// A request with series such as `job=a,instance=b`, which are separated by spaces.
fn request(series: &str, second: i64) -> RequestSeries {
    let tenant = TenantId::anonymous();
    let limits = Config::default().limits();
    let mut request = RequestSeries::default();
    for text in series.split_whitespace() {
        let pairs = text.split(',').filter_map(|it| it.split_once('=')).chain([(METRIC_NAME, "m")]);
        let pairs =
            pairs.map(|(name, value)| Ok::<_, Infallible>((name.as_bytes(), value.as_bytes())));
        let labels = SentLabels::gather(pairs).unwrap();
        request.add(labels, second * 1_000, &tenant, &limits.of(&tenant));
    }
    request
}

/// The positions of the results that cause a warning.
fn warned(results: &[(&str, Presence)]) -> Vec<usize> {
    let mut audit = Audit::default();
    let standby = round(&mut audit, &[sender("b", 0)]);
    let warned = results.iter().enumerate().filter(|(_, (series, presence))| {
        let comparison = Comparison { series: request(series, 0).select(), distance_ms: 0 };
        audit.record(&standby, &comparison, *presence)
    });
    warned.map(|(position, _)| position).collect()
}

#[test]
fn standbys_and_their_jobs_take_turns() {
    let mut audit = Audit::default();
    let mut senders = vec![sender("b", 1); 100];
    senders.extend([sender("b", 2), sender("c", 1)]);
    let decoded: Vec<_> = (0..4).map(|_| round(&mut audit, &senders)).collect();
    assert!(senders.iter().all(|sender| decoded.contains(sender)), "{decoded:?}");
}

#[test]
fn a_comparison_waits_until_the_elected_replica_has_had_a_scrape_interval() {
    let mut audit = Audit::default();
    let standby = round(&mut audit, &[sender("b", 0)]);
    let mut due = |series: &str, second: i64, stored_s: i64| -> Vec<i64> {
        let stored_ms = Some(stored_s * 1_000);
        let due = audit.add(&standby, &request(series, second), stored_ms, Instant::now());
        due.iter().map(|it| it.distance_ms).collect()
    };
    assert!(due("job=a", 0, 0).is_empty());
    assert!(due("job=a", 60, 59).is_empty(), "the elected replica lags");
    assert_eq!(due("", 0, 60), [60_000]);
    assert!(due("", 0, 239).is_empty(), "no later sample has shown the interval");
    assert_eq!(due("", 0, 240), [DISTANCE_MS_MAX]);
}

#[test]
fn a_rate_limit_suspends_comparisons() {
    let mut audit = Audit::default();
    let standby = round(&mut audit, &[sender("b", 0)]);
    let start = Instant::now();
    audit.note_limited(&TenantId::anonymous(), start);
    let due = [start, start, start + LIMITED_FOR, start + LIMITED_FOR]
        .map(|now| audit.add(&standby, &request("job=a", 0), Some(i64::MAX), now).len());
    assert_eq!(due, [0, 0, 0, 1]);
}

#[test]
fn a_shard_gets_warnings_until_its_series_are_stored() {
    let rules = ("job=a", Stored);
    let lost = ("instance=x", Absent);
    assert_eq!(warned(&[rules, lost, lost, lost, lost, ("instance=x", Stored)]), [3, 4]);
}

#[test]
fn a_second_cluster_with_the_same_name_gets_warnings() {
    let first = ("region=eu,instance=x", Stored);
    for second in [("region=us,instance=x", Absent), ("region=eu,instance=y", Stopped)] {
        assert_eq!(warned(&[first, second].repeat(3)), [5]);
    }
}

#[test]
fn a_standby_may_have_targets_of_its_own() {
    let own = ("region=eu,job=self,instance=b", Absent);
    let shared = ("region=eu,job=node,instance=x", Stored);
    assert!(warned(&[own, own, shared, own].repeat(10)).is_empty());
}

#[test]
fn the_selection_has_small_targets_but_no_aggregates_or_invalid_series() {
    let large: Vec<_> = (0..500).map(|n| format!("instance=large,n={n}")).collect();
    let series = large.join(" ") + " instance=small job=sum instance=invalid,n=1,n=2";
    let selected = request(&series, 0).select();
    let targets: BTreeSet<_> = selected.iter().map(|it| it.label("instance")).collect();
    assert_eq!(targets, BTreeSet::from(["large", "small"]));
}
