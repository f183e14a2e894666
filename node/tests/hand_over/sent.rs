//! Five days of samples of every kind that there is, and how they are sent.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use loadtest::identity::{Lane, mix, value_bits};
use model::sample::stale_nan;
use prost::Message;
use proto::remote_write_v2::histogram::Count;
use proto::remote_write_v2::{BucketSpan, Histogram, Request, Sample, TimeSeries};
use testkit::samples::snappy;
use testkit::wait::await_for;

pub(crate) const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;
/// Samples of a series: one a minute.
const SAMPLES: i64 = 5 * 24 * 60;
/// How long nobody hears of the newest samples, so that some can be late for windows that are closed by then.
const HELD_BACK_MS: i64 = 4 * HOUR_MS;
/// What one request has of each series: no more than may come late. A request that was stored, but whose answer got lost
/// with the node, is sent again, and must not be refused for that.
const REQUEST_MS: i64 = 2 * HOUR_MS;
/// Longest wait for a request to be settled, whatever happens to the node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);

/// Series that get samples late, and by how many hours: some are new, the others have had none for eight hours by then. The
/// oldest samples are of a day before all others.
const LATE: [(&str, i64); 6] =
    [("new", 11), ("new", 13), ("new", 340), ("idle", 11), ("idle", 13), ("idle", 300)];

/// What came of a series: when, and the bits of each number of it.
pub(crate) type Samples = Vec<(i64, Vec<u64>)>;
/// All samples, by tenant and labels.
pub(crate) type Stored = BTreeMap<(String, String), Samples>;

#[derive(Debug, Clone, Copy)]
enum Value {
    Number(f64),
    /// The counts of two buckets.
    Histogram([f64; 2]),
}

#[derive(Debug, Clone, Copy)]
struct SentSample {
    timestamp_ms: i64,
    /// Since when the counter counts; 0 if nobody says.
    start_ms: i64,
    value: Value,
}

/// Some samples of a series, ascending.
#[derive(Debug, Clone)]
struct SentSeries {
    tenant: &'static str,
    /// Sorted by name.
    labels: Vec<(String, String)>,
    samples: Vec<SentSample>,
}

/// What a node is sent.
#[derive(Debug)]
pub(crate) struct FiveDays {
    /// When the last samples are.
    pub(crate) end_ms: i64,
    series: Vec<SentSeries>,
    /// Samples that come hours and days after others that are newer.
    late: Vec<SentSeries>,
}

/// The texts of a request, each once.
#[derive(Default)]
struct Symbols(Vec<String>, HashMap<String, u32>);

impl SentSample {
    const fn number(timestamp_ms: i64, value: f64) -> Self {
        Self { timestamp_ms, start_ms: 0, value: Value::Number(value) }
    }

    fn bits(&self) -> Vec<u64> {
        match self.value {
            // protobuf leaves out a number that equals 0, and so the sign of −0.
            Value::Number(0.0) => vec![0],
            Value::Number(number) => vec![number.to_bits()],
            Value::Histogram([first, second]) => {
                [first + second, first / 3.0, first, second].map(f64::to_bits).to_vec()
            }
        }
    }
}

impl SentSeries {
    fn new<'a>(
        tenant: &'static str,
        name: &'a str,
        labels: impl IntoIterator<Item = (&'a str, &'a str)>,
        samples: impl Iterator<Item = SentSample>,
    ) -> Self {
        let labels = labels.into_iter().chain([("__name__", name)]);
        let mut labels: Vec<_> = labels.map(|(n, v)| (n.to_owned(), v.to_owned())).collect();
        labels.sort();
        Self { tenant, labels, samples: samples.collect() }
    }

    /// Its samples after `from_ms`, up to `to_ms`.
    fn message(&self, from_ms: i64, to_ms: i64, symbols: &mut Symbols) -> Option<TimeSeries> {
        let end = |t| self.samples.partition_point(|sample| sample.timestamp_ms <= t);
        let sent = &self.samples[end(from_ms)..end(to_ms)];
        let mut series = TimeSeries::default();
        for SentSample { timestamp_ms, start_ms, value } in sent.iter().copied() {
            let (timestamp, start_timestamp) = (timestamp_ms, start_ms);
            match value {
                Value::Number(value) => {
                    series.samples.push(Sample { value, timestamp, start_timestamp });
                }
                Value::Histogram(buckets) => series.histograms.push(Histogram {
                    count: Some(Count::CountFloat(buckets[0] + buckets[1])),
                    sum: buckets[0] / 3.0,
                    schema: 2,
                    positive_spans: vec![BucketSpan { offset: -3, length: 2 }],
                    positive_counts: buckets.to_vec(),
                    timestamp,
                    start_timestamp,
                    ..Histogram::default()
                }),
            }
        }
        let texts = self.labels.iter().flat_map(|(name, value)| [name, value]);
        series.labels_refs = texts.map(|text| symbols.number(text)).collect();
        (!sent.is_empty()).then_some(series)
    }
}

impl Symbols {
    fn number(&mut self, text: &str) -> u32 {
        let next = u32::try_from(self.0.len()).expect("few texts");
        *self.1.entry(text.to_owned()).or_insert_with(|| {
            self.0.push(text.to_owned());
            next
        })
    }
}

impl FiveDays {
    /// Those that end at `end_ms`.
    pub(crate) fn until(end_ms: i64) -> Self {
        let at = |q: i64| end_ms - (SAMPLES - 1 - q) * MINUTE_MS;
        let instances = ["0", "1", "2", "3", "4", "5"];
        let mut series = Vec::new();
        // Counters that begin anew, and say when.
        for (i, instance) in (0..).zip(instances) {
            let counts = (0..SAMPLES).map(|q| {
                let since = q % (1_000 + 77 * i);
                let start_ms = at(q - since) - MINUTE_MS / 2;
                SentSample { start_ms, ..SentSample::number(at(q), (since * (i + 1)) as f64) }
            });
            series.push(SentSeries::new("a", "requests_total", [("instance", instance)], counts));
        }
        // NaNs, stale markers, infinities, the least and the greatest numbers.
        for (s, sensor) in (0..).zip(["x", "y"]) {
            let awkward = (0..SAMPLES).zip(0..).map(|(q, number)| {
                SentSample::number(at(q), f64::from_bits(value_bits(Lane::Awkward, s, number)))
            });
            series.push(SentSeries::new("a", "sensor_reading", [("sensor", sensor)], awkward));
        }
        let irregular = (0..SAMPLES).map(|q| {
            let random = i64::try_from(mix(q.cast_unsigned()) % 7_000).unwrap_or_default();
            SentSample::number(at(q) - random, random as f64 / 7.0)
        });
        series.push(SentSeries::new("a", "temperature", [("room", "küche")], irregular));
        let histogram = |q: i64| {
            let counts = (q % 900 + 1) as f64;
            SentSample {
                value: Value::Histogram([counts, 3.0 * counts]),
                ..SentSample::number(at(q), 0.0)
            }
        };
        series.push(SentSeries::new("a", "latency", [("path", "/")], (0..SAMPLES).map(histogram)));
        let changes = (0..SAMPLES).map(|q| match q < SAMPLES / 2 {
            true => SentSample::number(at(q), q as f64),
            false => histogram(q),
        });
        series.push(SentSeries::new("a", "becomes_native", [("path", "/")], changes));
        // Ends after two days, and is back on the fourth.
        let restarted = (0..SAMPLES)
            .filter(|q| !(2_881..4_500).contains(q))
            .map(|q| SentSample::number(at(q), if q == 2_880 { stale_nan() } else { q as f64 }));
        series.push(SentSeries::new("a", "restarted", [("instance", "0")], restarted));
        // Another tenant's samples of a series with the same labels, and labels that a table has to find a place for.
        let others = (0..SAMPLES).map(|q| SentSample::number(at(q), -q as f64));
        series.push(SentSeries::new("b", "requests_total", [("instance", "0")], others));
        for names in awkward_names() {
            let daily = (0..SAMPLES).step_by(1_440).map(|q| SentSample::number(at(q), q as f64));
            let labels = names.iter().map(|name| (&**name, "x"));
            series.push(SentSeries::new("b", "labelled", labels, daily));
        }
        let mut late = Vec::new();
        for (state, hours) in LATE {
            let ten = |last_ms: i64| {
                let first_ms = last_ms - 9 * MINUTE_MS;
                (0..10).map(move |q| SentSample::number(first_ms + q * MINUTE_MS, q as f64))
            };
            let last_ms = end_ms - HELD_BACK_MS - hours * HOUR_MS;
            let late_by = hours.to_string();
            let labels = [("state", state), ("late_by", &*late_by)];
            if state == "idle" {
                let before = ten(last_ms - 8 * HOUR_MS);
                series.push(SentSeries::new("a", "late_total", labels, before));
            }
            late.push(SentSeries::new("a", "late_total", labels, ten(last_ms)));
        }
        Self { end_ms, series, late }
    }

    /// When those are that it is sent last.
    pub(crate) const fn held_back_from_ms(&self) -> i64 {
        self.end_ms - HELD_BACK_MS
    }

    /// Sends all but the last hours, in the order of time.
    pub(crate) fn send_first(&self, url: &str) {
        send(url, &self.series, i64::MIN, self.held_back_from_ms());
    }

    /// Sends what is late, and then the last hours.
    pub(crate) fn send_rest(&self, url: &str) {
        send(url, &self.late, i64::MIN, self.end_ms);
        send(url, &self.series, self.held_back_from_ms(), self.end_ms);
    }

    /// Sends samples outside the out-of-order window of an active series, and asserts that they are rejected.
    pub(crate) fn send_too_late(&self, url: &str) {
        for hours in [27, 50, 300] {
            // Between two that are there.
            let late_ms = self.end_ms - hours * HOUR_MS - MINUTE_MS / 2;
            let late = std::iter::once(SentSample::number(late_ms, 1.0));
            let series = SentSeries::new("a", "requests_total", [("instance", "0")], late);
            let answer = post(url, "a", &request([&series].into_iter(), i64::MIN, self.end_ms));
            let (status, text) = &answer;
            assert!(*status == 400 && text.contains("behind the newest"), "{answer:?}");
        }
    }

    /// What a node has that was sent all of it.
    pub(crate) fn stored(&self) -> Stored {
        let mut stored = Stored::new();
        for SentSeries { tenant, labels, samples } in self.series.iter().chain(&self.late) {
            let samples = samples.iter().map(|sample| (sample.timestamp_ms, sample.bits()));
            let key = ((*tenant).to_owned(), text_of(labels.iter().map(|(n, v)| (&**n, &**v))));
            stored.entry(key).or_default().extend(samples);
        }
        stored.values_mut().for_each(|samples| samples.sort());
        stored
    }

    /// The same without the last hours, and without what is late.
    pub(crate) fn stored_first(&self) -> Stored {
        let mut first = Self { late: Vec::new(), series: self.series.clone(), ..*self };
        for series in &mut first.series {
            series.samples.retain(|sample| sample.timestamp_ms <= self.held_back_from_ms());
        }
        first.stored()
    }
}

/// Label names that equal columns of tables, differ in case alone, or are not ASCII; and 3,000 more.
fn awkward_names() -> Vec<Vec<String>> {
    let awkward = [
        &["series", "time", "times", "ints", "day", "n", "labels_rest"][..],
        &["job", "Job", "JOB"],
        &["größe", "a b", "🪨"],
    ];
    let awkward = awkward.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
    let many = (0..60).map(|series| (0..50).map(|i| format!("label_{series}_{i}")).collect());
    awkward.into_iter().chain(many).collect()
}

/// Labels as one text.
pub(crate) fn text_of<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let pairs: Vec<String> = labels.map(|(name, value)| format!("{name}={value:?}")).collect();
    pairs.join(",")
}

/// Sends the samples after `from_ms` up to `to_ms`, some hours at a time.
fn send(url: &str, series: &[SentSeries], from_ms: i64, to_ms: i64) {
    let times = series.iter().flat_map(|series| &series.samples).map(|sample| sample.timestamp_ms);
    let first_ms = times.filter(|t| *t > from_ms).min().unwrap_or(to_ms) - 1;
    let steps = (first_ms..to_ms).step_by(usize::try_from(REQUEST_MS).unwrap_or(1));
    for from_ms in steps {
        for tenant in ["a", "b"] {
            let of_tenant = series.iter().filter(|series| series.tenant == tenant);
            let request = request(of_tenant, from_ms, to_ms.min(from_ms + REQUEST_MS));
            if !request.timeseries.is_empty() {
                let (status, text) = post(url, tenant, &request);
                assert_eq!(status, 204, "{text}");
            }
        }
    }
}

/// The samples of these series after `from_ms` up to `to_ms`.
fn request<'a>(series: impl Iterator<Item = &'a SentSeries>, from_ms: i64, to_ms: i64) -> Request {
    let mut symbols = Symbols::default();
    symbols.number("");
    let messages = series.filter_map(|series| series.message(from_ms, to_ms, &mut symbols));
    let timeseries = messages.collect();
    Request { symbols: symbols.0, timeseries }
}

/// Sends a request again until it is settled, as senders do. Returns status and answer.
pub(crate) fn post(url: &str, tenant: &str, request: &Request) -> (u16, String) {
    let body = snappy(&request.encode_to_vec());
    let config = ureq::Agent::config_builder().http_status_as_error(false).build();
    let agent = ureq::Agent::from(config);
    let settled = await_for("an answer", ANSWER_TIMEOUT, || {
        let request = agent.post(format!("{url}/api/v1/write")).header("X-Scope-OrgID", tenant);
        let request = request
            .content_type("application/x-protobuf;proto=io.prometheus.write.v2.Request")
            .header("Content-Encoding", "snappy")
            .header("X-Prometheus-Remote-Write-Version", "2.0.0");
        let mut answer = request.send(&body[..]).ok()?;
        let status = answer.status().as_u16();
        let text = answer.body_mut().read_to_string().unwrap_or_default();
        (!matches!(status, 429 | 500..)).then_some((status, text))
    });
    settled.expect("the node takes samples, or refuses them")
}
