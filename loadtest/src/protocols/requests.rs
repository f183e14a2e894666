//! The same samples in each protocol.
//!
//! All series are counters, so that they can be sent as deltas too: some idle, some integers, some with decimals. Each has
//! eight labels besides its name. Each host has its own offset, and its timestamps have jitter.

use std::io::Write;
use std::ops::Range;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::identity::mix;
use crate::otlp_request::{self, SentKind, SentMetric, SentPoint};
use crate::server::Product;
use crate::write_request::{put_bytes, put_double, put_integer};

pub(super) const STEP_MS: i64 = 10_000;
pub(super) const DEVICES: u32 = 25;
/// [`MEASUREMENTS`] × [`FIELDS`] × [`DEVICES`].
pub(super) const SERIES_PER_HOST: u32 = 1_000;
pub(super) const CHECKED_METRIC: &str = "message_queue_wait_seconds_total";

const MEASUREMENTS: [&str; 8] = [
    "disk",
    "network",
    "http_server",
    "http_client",
    "rpc_server",
    "database",
    "cache",
    "message_queue",
];
const FIELDS: [&str; 5] = [
    "errors_total",
    "operations_total",
    "received_bytes_total",
    "busy_seconds_total",
    "wait_seconds_total",
];
/// The mean increase of each field in a step, and its divisor.
const INCREASES: [(u64, f64); 5] =
    [(0, 1.0), (300, 1.0), (2_000_000, 1.0), (400, 100.0), (90_000, 1e6)];
const INFLUX_SUFFIXES: [&str; 5] = ["i", "i", "i", "", ""];
const JOB: &str = "checkout";

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Row {
    /// Remote write 1.0.
    RemoteWrite,
    /// OTLP protobuf with cumulative sums.
    Otlp,
    /// OTLP protobuf with delta sums.
    OtlpDeltas,
    /// Influx lines with five fields.
    Influx,
    /// Influx lines with one field.
    InfluxSingle,
}

/// Generates the bodies of a row.
#[derive(Debug)]
pub(super) struct Requests {
    pub(super) row: Row,
    pub(super) start_ms: i64,
    pub(super) is_gzipped: bool,
}

/// One sample of each series of a host.
struct Collection<'a> {
    host: u32,
    /// From 1.
    tick: u32,
    start_ms: i64,
    instance: &'a str,
    /// Measurement by measurement.
    names: &'a [String],
    /// Sorted, and before `instance`.
    devices: Vec<[(&'a str, &'a str); 6]>,
}

impl Row {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::RemoteWrite => "Remote write",
            Self::Otlp => "OTLP protobuf",
            Self::OtlpDeltas => "OTLP deltas",
            Self::Influx => "Influx lines, five fields",
            Self::InfluxSingle => "Influx lines, one field",
        }
    }

    pub(super) const fn target(self) -> &'static str {
        match self {
            Self::RemoteWrite => "",
            Self::Otlp => "≤ 0.33; ≤ 2 × remote write",
            Self::OtlpDeltas => "≤ 4 × remote write",
            Self::Influx | Self::InfluxSingle => "≤ 0.5",
        }
    }

    /// Path and content type.
    pub(super) const fn endpoint(self, product: Product) -> (&'static str, &'static str) {
        const PROTOBUF: &str = "application/x-protobuf";
        match self {
            Self::RemoteWrite => ("/api/v1/write", PROTOBUF),
            Self::Otlp | Self::OtlpDeltas if product.is_peer() => {
                ("/opentelemetry/v1/metrics", PROTOBUF)
            }
            Self::Otlp | Self::OtlpDeltas => ("/v1/metrics", PROTOBUF),
            Self::Influx | Self::InfluxSingle => ("/write", "text/plain"),
        }
    }
}

impl Requests {
    pub(super) fn encoding(&self) -> Option<&'static str> {
        if self.row == Row::RemoteWrite {
            Some("snappy")
        } else {
            self.is_gzipped.then_some("gzip")
        }
    }

    pub(super) fn body(&self, hosts: Range<u32>, tick: u32) -> anyhow::Result<Vec<u8>> {
        let names =
            MEASUREMENTS.map(|measurement| FIELDS.map(|field| format!("{measurement}_{field}")));
        let devices: Vec<_> = (0..DEVICES).map(|device| format!("device-{device}")).collect();
        let mut body = Vec::new();
        for host in hosts {
            let instance = format!("10.2.{}.{}:8080", host / 250, host % 250);
            let name = format!("{JOB}-{:x}", mix(host.into()) >> 24);
            let collection = Collection {
                host,
                tick: tick + 1,
                start_ms: self.start_ms,
                instance: &instance,
                names: names.as_flattened(),
                devices: devices.iter().map(|device| attributes(device, &name)).collect(),
            };
            match self.row {
                Row::RemoteWrite => collection.put_remote_write(&mut body),
                Row::Otlp => body.extend(collection.otlp(SentKind::Cumulative)),
                Row::OtlpDeltas => body.extend(collection.otlp(SentKind::Delta)),
                Row::Influx => collection.put_influx(FIELDS.len(), &mut body)?,
                Row::InfluxSingle => collection.put_influx(1, &mut body)?,
            }
        }
        Ok(match self.encoding() {
            Some("snappy") => snap::raw::Encoder::new().compress_vec(&body)?,
            Some(_) => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(&body)?;
                encoder.finish()?
            }
            None => body,
        })
    }
}

const fn attributes<'a>(device: &'a str, host: &'a str) -> [(&'a str, &'a str); 6] {
    [
        ("az", "eu-west-1a"),
        ("cluster", "shop-1"),
        ("container", "server"),
        ("device", device),
        ("env", "production"),
        ("host", host),
    ]
}

impl Collection<'_> {
    fn timestamp_ms(&self, tick: u32) -> i64 {
        let host = mix(self.host.into());
        let offset_ms = host % STEP_MS.cast_unsigned() + mix(host ^ u64::from(tick)) % 8;
        self.start_ms + i64::from(tick) * STEP_MS + offset_ms.cast_signed()
    }

    fn value(&self, metric: usize, device: usize, tick: u32) -> f64 {
        let series = mix((u64::from(self.host) << 32) | ((metric << 16) | device) as u64);
        let (increase, divisor) = INCREASES[metric % FIELDS.len()];
        let noise = mix(series ^ u64::from(tick)) % (increase + 1);
        ((series % 10_000 + u64::from(tick)) * increase + noise) as f64 / divisor
    }

    fn put_remote_write(&self, out: &mut Vec<u8>) {
        let (mut series, mut message) = (Vec::new(), Vec::new());
        for (metric, name) in self.names.iter().enumerate() {
            for (device, attributes) in self.devices.iter().enumerate() {
                series.clear();
                let labels = [("__name__", name.as_str())].into_iter().chain(*attributes);
                for (name, value) in labels.chain([("instance", self.instance), ("job", JOB)]) {
                    message.clear();
                    put_bytes(&mut message, 1, name.as_bytes());
                    put_bytes(&mut message, 2, value.as_bytes());
                    put_bytes(&mut series, 1, &message);
                }
                message.clear();
                put_double(&mut message, 1, self.value(metric, device, self.tick));
                put_integer(&mut message, 2, self.timestamp_ms(self.tick));
                put_bytes(&mut series, 2, &message);
                put_bytes(out, 1, &series);
            }
        }
    }

    fn otlp(&self, kind: SentKind) -> Vec<u8> {
        let previous = (kind == SentKind::Delta).then_some(self.tick - 1);
        let metrics = self.names.iter().enumerate().map(|(metric, name)| {
            let points = self.devices.iter().enumerate().map(|(device, attributes)| SentPoint {
                attributes,
                start_ms: self.timestamp_ms(previous.unwrap_or(0)),
                timestamp_ms: self.timestamp_ms(self.tick),
                value: self.value(metric, device, self.tick)
                    - previous.map_or(0.0, |tick| self.value(metric, device, tick)),
            });
            SentMetric { name, kind, points: points.collect() }
        });
        let resource = [("service.name", JOB), ("service.instance.id", self.instance)];
        otlp_request::encode(&resource, &metrics.collect::<Vec<_>>())
    }

    fn put_influx(&self, fields_per_line: usize, out: &mut Vec<u8>) -> std::io::Result<()> {
        for (device, attributes) in self.devices.iter().enumerate() {
            let tags = attributes.map(|(name, value)| format!(",{name}={value}")).concat();
            for first in (0..self.names.len()).step_by(fields_per_line) {
                let measurement = MEASUREMENTS[first / FIELDS.len()];
                write!(out, "{measurement}{tags},instance={},job={JOB} ", self.instance)?;
                for metric in first..first + fields_per_line {
                    let (field, value) =
                        (FIELDS[metric % FIELDS.len()], self.value(metric, device, self.tick));
                    let suffix = INFLUX_SUFFIXES[metric % FIELDS.len()];
                    write!(out, "{field}={value}{suffix},")?;
                }
                out.pop();
                writeln!(out, " {}000000", self.timestamp_ms(self.tick))?;
            }
        }
        Ok(())
    }
}
