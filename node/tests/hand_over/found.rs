//! What a node and its archive have, as users see it.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::time::Duration;

use archive::hand_over::closed_before;
use model::Day;
use prost::Message;
use proto::remote_read::{LabelMatcher, Query, ReadRequest, ReadResponse};
use proto::remote_write::TimeSeries;
use proto::remote_write::histogram::Count;
use serde_json::Value as Json;
use testkit::clock::pause;
use testkit::command::program;
use testkit::samples::snappy;
use testkit::varve::Varve;
use testkit::wait::await_for;

use crate::sent::{HOUR_MS, Samples, Stored, text_of};

/// The default of `--archive.late`.
const LATE_MS: i64 = 12 * HOUR_MS;
/// How much the partitions keep beside an archive in the data directory.
const LOCAL_KEPT_MS: i64 = 26 * HOUR_MS;
/// Longest wait for samples to get to the archive.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Matches regular expressions in remote read.
const MATCHES: i32 = 2;
/// An answer of remote read may be as large.
const ANSWER_BYTES_MAX: u64 = 256 << 20;

const LISTING_INTERVAL: Duration = Duration::from_millis(500);

/// An archive that is looked at from outside.
#[derive(Debug, Clone)]
pub(crate) struct ArchivePlace {
    /// As `--archive.url` has it.
    pub(crate) url: String,
    /// Credentials.
    pub(crate) variables: Vec<(&'static str, &'static str)>,
}

impl ArchivePlace {
    /// What `varve archive ls` says. None while it says nothing, as when there is no archive yet.
    pub(crate) fn ls(&self) -> Option<Json> {
        let mut ls = Command::new(program());
        ls.args(["archive", "ls", "-o", "json", "--archive.url", &self.url]);
        let said = ls.envs(self.variables.iter().copied()).stderr(Stdio::null()).output();
        serde_json::from_slice(&said.expect("the binary was built").stdout).ok()
    }

    /// What of `sent` is in the archive.
    pub(crate) fn archived(&self, sent: &Stored) -> Stored {
        let newest = self.ls().and_then(|ls| Day::parse(ls["archived"].as_str()?));
        let newest = newest.expect("some days are archived");
        let mut archived = sent.clone();
        archived.values_mut().for_each(|all| all.retain(|(t, _)| Day::of(*t) <= newest));
        archived.retain(|_, samples| !samples.is_empty());
        archived
    }

    /// Waits until each day that can be archived is, with as many samples as were sent, and has left the partitions.
    pub(crate) fn await_samples(&self, node: &Varve, sent: &Stored) {
        self.await_more_samples(node, sent, i64::MIN);
    }

    /// The same, if the days before `gone_ms` have already left for an earlier archive. Returns that time for the next one.
    pub(crate) fn await_more_samples(&self, node: &Varve, sent: &Stored, gone_ms: i64) -> i64 {
        let newest_ms = sent.values().flatten().map(|(t, _)| *t).max().expect("there are samples");
        let archived = Day::of(closed_before(newest_ms, LATE_MS)).previous();
        let mut days = BTreeMap::<Day, u64>::new();
        for (t, _) in sent.values().flatten() {
            *days.entry(Day::of(*t)).or_default() += 1;
        }
        let days = days.into_iter().filter(|(day, _)| *day <= archived);
        let days: Vec<_> = days.map(|(day, samples)| (day.to_string(), samples)).collect();
        assert!(days.len() > 2, "some days can be archived: {days:?}");
        let is_local = node.data.join("archive").as_os_str() == self.url.as_str();
        let leaves_early = is_local && archived.end_ms() + LOCAL_KEPT_MS <= newest_ms;
        let left_ms = if leaves_early { archived } else { archived.previous() }.end_ms();
        let left_ms = left_ms.max(gone_ms);
        // A listing takes dozens of requests, and moto is slow: constant listings would keep the node from archiving.
        let is_listed = || {
            pause(LISTING_INTERVAL);
            self.ls()
                .is_some_and(|ls| ls["archived"] == archived.to_string() && days_of(&ls) == days)
        };
        let seen = await_for("samples to get to the archive", TIMEOUT, || {
            (node.has_left(left_ms) && is_listed()).then_some(())
        });
        assert!(seen.is_some(), "expected {days:?}, found {:?}\n{}", self.ls(), node.log());
        left_ms
    }
}

/// Days and how many samples each has.
fn days_of(ls: &Json) -> Vec<(String, u64)> {
    let days = ls["days"].as_array().into_iter().flatten();
    days.filter_map(|day| Some((day["day"].as_str()?.to_owned(), day["samples"].as_u64()?)))
        .collect()
}

/// Reads everything that a node has, by remote read, which leaves no bit out.
pub(crate) fn read(url: &str) -> Stored {
    let mut stored = Stored::new();
    for tenant in ["a", "b"] {
        for series in read_tenant(url, tenant) {
            let labels = series.labels.iter().map(|label| (&*label.name, &*label.value));
            let known = stored.insert((tenant.to_owned(), text_of(labels)), samples_of(&series));
            assert!(known.is_none(), "a series comes twice: {:?}", series.labels);
        }
    }
    stored
}

fn read_tenant(url: &str, tenant: &str) -> Vec<TimeSeries> {
    let matcher =
        LabelMatcher { r#type: MATCHES, name: "__name__".to_owned(), value: ".+".to_owned() };
    let (start_timestamp_ms, end_timestamp_ms) = (0, i64::MAX / 2);
    let query = Query { start_timestamp_ms, end_timestamp_ms, matchers: vec![matcher] };
    let request = ReadRequest { queries: vec![query], ..ReadRequest::default() };
    let answer = ureq::post(format!("{url}/api/v1/read"))
        .content_type("application/x-protobuf")
        .header("X-Scope-OrgID", tenant)
        .send(&snappy(&request.encode_to_vec())[..]);
    let mut answer = answer.expect("the node answers");
    let body = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    let body = snap::raw::Decoder::new().decompress_vec(&body.expect("an answer has an end"));
    let response = ReadResponse::decode(&*body.expect("a snappy block")).expect("a response");
    response.results.into_iter().flat_map(|result| result.timeseries).collect()
}

/// Numbers and histograms, in the order of time. Two at one time stay two.
fn samples_of(series: &TimeSeries) -> Samples {
    let numbers = series.samples.iter().map(|s| (s.timestamp, vec![s.value.to_bits()]));
    let histograms = series.histograms.iter().map(|histogram| {
        // Whole counts are shown as integers, and buckets as differences then.
        let (count, buckets) = match histogram.count {
            Some(Count::CountInt(count)) => {
                let deltas = histogram.positive_deltas.iter();
                let buckets = deltas.scan(0, |bucket, delta| {
                    *bucket += delta;
                    Some(*bucket as f64)
                });
                (count as f64, buckets.collect())
            }
            Some(Count::CountFloat(count)) => (count, histogram.positive_counts.clone()),
            None => (f64::NAN, vec![]),
        };
        let numbers = [count, histogram.sum].into_iter().chain(buckets);
        (histogram.timestamp, numbers.map(f64::to_bits).collect())
    });
    let mut samples: Samples = numbers.chain(histograms).collect();
    samples.sort();
    samples
}

/// The first difference in each series that is not the same.
pub(crate) fn differences(sent: &Stored, found: &Stored) -> Vec<String> {
    let keys = sent.keys().chain(found.keys().filter(|key| !sent.contains_key(*key)));
    let difference = |key| {
        let [sent, found] = [sent, found].map(|all| all.get(key).map_or(&[][..], Vec::as_slice));
        if sent == found {
            return None;
        }
        let same = sent.iter().zip(found).take_while(|(sent, found)| sent == found).count();
        let (lengths, next) = ([sent.len(), found.len()], [sent.get(same), found.get(same)]);
        Some(format!("{key:?}: samples sent and found: {lengths:?}, the first others: {next:x?}"))
    };
    keys.filter_map(difference).collect()
}
