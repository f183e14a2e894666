//! The formats of `/metrics`: Prometheus' text format, and OpenMetrics for clients that ask for it.
//!
//! Samples have the same names in both, families do not: the counter `a_total` belongs to the family `a` in
//! OpenMetrics and to `a_total` in the text format, whose readers would take it for untyped otherwise.

use axum::http::HeaderMap;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

use crate::accept::Accepted;

/// A format in which metrics can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpositionFormat {
    /// Prometheus' text format 0.0.4, which every client reads.
    Text,
    /// The first version of OpenMetrics. Nothing that a node shows differs between the two.
    OpenMetrics0,
    OpenMetrics1,
}

impl ExpositionFormat {
    /// The format that the client prefers, chosen as Prometheus' client library does (`expfmt`).
    pub(super) fn negotiate(headers: &HeaderMap) -> Self {
        let known = Accepted::all(headers).into_iter().find_map(|accepted| {
            match (accepted.media_type, accepted.parameter("version")) {
                ("text/plain", "" | "0.0.4") => Some(Self::Text),
                ("application/openmetrics-text", "1.0.0") => Some(Self::OpenMetrics1),
                ("application/openmetrics-text", "" | "0.0.1") => Some(Self::OpenMetrics0),
                _ => None,
            }
        });
        known.unwrap_or(Self::Text)
    }

    pub(super) const fn media_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics0 => "application/openmetrics-text; version=0.0.1; charset=utf-8",
            Self::OpenMetrics1 => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    pub(super) fn encode(self, registry: &Registry) -> String {
        let mut openmetrics = String::new();
        text::encode(&mut openmetrics, registry).expect("a String takes any text");
        if self == Self::Text { plain(&openmetrics) } else { openmetrics }
    }
}

/// Rewrites OpenMetrics as the text format.
fn plain(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len());
    let mut help = "";
    for line in openmetrics.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            text.extend([line, "\n"]);
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        match (words.next(), words.next(), words.next()) {
            (Some("HELP"), Some(_), words) => help = words.unwrap_or_default(),
            (Some("TYPE"), Some(family), Some(kind)) => {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", "counter"),
                    "info" => ("_info", "gauge"),
                    "unknown" => ("", "untyped"),
                    kind => ("", kind),
                };
                text.extend(["# HELP ", family, suffix, " ", help, "\n"]);
                text.extend(["# TYPE ", family, suffix, " ", kind, "\n"]);
            }
            // The text format has neither units nor an end.
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderValue, header};
    use expect_test::expect;
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::metrics::histogram::Histogram;
    use prometheus_client::metrics::info::Info;
    use prometheus_client::registry::Unit;

    use super::*;

    #[test]
    fn a_client_gets_the_format_that_it_likes_best() {
        for (accept, format) in [
            ("", ExpositionFormat::Text),
            ("*/*", ExpositionFormat::Text),
            ("text/html", ExpositionFormat::Text),
            ("application/json, text/plain;q=0.5", ExpositionFormat::Text),
            ("text/plain;version=1.0.0", ExpositionFormat::Text),
            ("application/openmetrics-text", ExpositionFormat::OpenMetrics0),
            ("application/openmetrics-text; version=\"1.0.0\"", ExpositionFormat::OpenMetrics1),
            ("application/openmetrics-text;version=2.0.0,text/plain;q=0.1", ExpositionFormat::Text),
            (
                "text/plain;version=0.0.4,application/openmetrics-text;version=1.0.0;q=0.9",
                ExpositionFormat::Text,
            ),
            // Prometheus 3, Prometheus 2.42 and Telegraf.
            (
                "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                 application/openmetrics-text;version=0.0.1;q=0.5,\
                 text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,text/plain;version=0.0.4;q=0.3,\
                 */*;q=0.2",
                ExpositionFormat::OpenMetrics1,
            ),
            (
                "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,\
                 text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
                ExpositionFormat::OpenMetrics1,
            ),
            (
                "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.7,\
                 text/plain;version=0.0.4;q=0.3",
                ExpositionFormat::Text,
            ),
        ] {
            let headers = [(header::ACCEPT, HeaderValue::from_static(accept))];
            assert_eq!(
                ExpositionFormat::negotiate(&headers.into_iter().collect()),
                format,
                "{accept}"
            );
        }
        assert_eq!(ExpositionFormat::negotiate(&HeaderMap::new()), ExpositionFormat::Text);
    }

    #[test]
    fn the_text_format_has_the_names_of_samples_as_those_of_families() {
        let mut registry = Registry::default();
        let counter: Counter = Counter::default();
        registry.register("requests", "Requests", counter);
        registry.register("build", "Version", Info::new([("version", "1")]));
        registry.register_with_unit("size", "Size", Unit::Bytes, Gauge::<i64>::default());
        let histogram = Histogram::new([1.0]);
        histogram.observe(0.5);
        registry.register_with_unit("time", "Time # UNIT", Unit::Seconds, histogram);
        expect![[r#"
            # HELP requests_total Requests.
            # TYPE requests_total counter
            requests_total 0
            # HELP build_info Version.
            # TYPE build_info gauge
            build_info{version="1"} 1
            # HELP size_bytes Size.
            # TYPE size_bytes gauge
            size_bytes 0
            # HELP time_seconds Time # UNIT.
            # TYPE time_seconds histogram
            time_seconds_sum 0.5
            time_seconds_count 1
            time_seconds_bucket{le="1.0"} 1
            time_seconds_bucket{le="+Inf"} 1
        "#]]
        .assert_eq(&ExpositionFormat::Text.encode(&registry));
        assert!(ExpositionFormat::OpenMetrics1.encode(&registry).ends_with("\n# EOF\n"));
    }
}
