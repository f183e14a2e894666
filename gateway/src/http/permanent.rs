//! The refusals that no retry can cure. Only these, and 429, are answered with 4xx.
//!
//! Prometheus drops a request that gets 4xx, and retries one that gets 5xx. So every failure that is not in this table
//! becomes 503, wherever it arose: in another node, on a full disk, in a bug.

use model::FailureKind;
use model::FailureKind::{Forbidden, Invalid, TooLarge, Unsupported};

use super::rate::TOO_FAST;
use crate::rejections::Reason;

const PROXY: &str = "look for a proxy that changes request bodies";
const LABELS: &str = "drop the label at its source, or raise the limit";

/// Id, kind (which decides on the status) and remedy of each. `docs/errors.md` has the same ids and statuses.
const PERMANENT_ERRORS: &[(&str, FailureKind, &str)] = &[
    ("err-varve-unsupported-media-type", Unsupported, "use the path for the sender's protocol"),
    (
        "err-varve-unsupported-encoding",
        Unsupported,
        "use snappy for remote write, and gzip otherwise",
    ),
    (
        "err-varve-body-too-large",
        TooLarge,
        "lower the sender's batch size (max_samples_per_send), or raise --gateway.request-bytes-max and --gateway.decoded-bytes-max",
    ),
    (
        "err-varve-decoded-too-large",
        Invalid,
        "lower the sender's max_samples_per_send, or raise --gateway.decoded-bytes-max",
    ),
    (
        "err-varve-too-many-samples",
        Invalid,
        "lower the sender's max_samples_per_send, or raise --gateway.request-samples-max",
    ),
    ("err-varve-not-snappy", Invalid, PROXY),
    ("err-varve-not-gzip", Invalid, PROXY),
    ("err-varve-not-zstd", Invalid, PROXY),
    ("err-varve-not-otlp", Invalid, "send OTLP metrics in the encoding that Content-Type names"),
    ("err-varve-not-a-write-request", Invalid, PROXY),
    ("err-varve-body-malformed", Invalid, PROXY),
    (
        "err-varve-foreign-web-page",
        Invalid,
        "add the page's origin to --web.cors.origin to allow it to write",
    ),
    (
        "err-varve-forwarded-to-itself",
        Invalid,
        "remove this cluster's own URL from remote_write in its configuration file",
    ),
    (
        "err-varve-invalid-tenant",
        Invalid,
        "specify one tenant in the sender's X-Scope-OrgID header",
    ),
    (
        "err-varve-foreign-tenant",
        Forbidden,
        "set the sender's X-Scope-OrgID header to a tenant that its login can access",
    ),
    (
        "err-varve-too-many-ha-clusters",
        Invalid,
        "raise --ha-tracker.clusters-max, or remove the replica label from senders without a second replica",
    ),
    ("err-varve-invalid-push-parameter", Invalid, "fix the URL in the sender's configuration"),
    ("err-varve-invalid-line", Invalid, "fix the program that writes the line"),
    ("err-varve-same-millisecond", Invalid, "add a tag, or aggregate the points in the sender"),
    ("err-varve-invalid-labels", Invalid, "fix the exporter, or drop the series there"),
    ("err-varve-duplicate-label", Invalid, "look for a relabelling rule that copies a label"),
    ("err-varve-too-many-labels", Invalid, LABELS),
    ("err-varve-label-name-too-long", Invalid, LABELS),
    ("err-varve-label-value-too-long", Invalid, LABELS),
    ("err-varve-series-too-large", Invalid, "drop the label at its source"),
    ("err-varve-no-samples", Invalid, "send a sample or histogram with each series"),
    ("err-varve-invalid-histogram", Invalid, "update the client library"),
    ("err-varve-invalid-delta", Invalid, "fix the instrument that the message names"),
    ("err-varve-too-many-buckets", Invalid, "lower the histogram's resolution"),
    ("err-varve-duplicate-timestamp", Invalid, "give each sender distinct external_labels"),
    (
        "err-varve-sample-too-old",
        Invalid,
        "raise the window or the retention that the message names",
    ),
    ("err-varve-sample-deleted", Invalid, "wait until the delete has ended, or undo it"),
    ("err-varve-sample-too-far-in-future", Invalid, "synchronize the clocks of both machines"),
    ("err-varve-series-limit", Invalid, "find the label that keeps creating new series"),
];

/// The kind to answer with, whatever the failure's own kind is: unavailable unless no retry can help.
pub(super) fn kind(id: &str) -> FailureKind {
    find(id).map_or(FailureKind::Unavailable, |(_, kind, _)| *kind)
}

/// What whoever runs the sender can do about a refusal.
pub(super) fn remedy(id: &str) -> &'static str {
    match find(id) {
        Some((_, _, remedy)) => remedy,
        None if id == Reason::InvalidPoint.id() => "correct the instrumentation",
        None if id == TOO_FAST => {
            "set retry_on_http_429 in the sender's queue_config, or raise the limit"
        }
        None => "no action needed if temporary: the sender keeps its samples and retries",
    }
}

fn find(id: &str) -> Option<&'static (&'static str, FailureKind, &'static str)> {
    PERMANENT_ERRORS.iter().find(|row| row.0 == id)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Id and status of each error in a part of `docs/errors.md`.
    fn documented(part: &str) -> BTreeMap<&str, &str> {
        let sections = part.split("\n### `").skip(1);
        let read = sections.map(|section| {
            let (id, text) = section.split_once("`\n").expect("an id stands in backquotes");
            (id, text.split('.').next().unwrap_or_default())
        });
        read.collect()
    }

    #[test]
    fn a_write_gets_4xx_only_where_it_is_documented_to_be_permanent() {
        let errors = include_str!("../../../docs/errors.md");
        let (requests, others) = errors.split_once("\n## Write failures").unwrap();
        let mut permanent = documented(requests);
        // A retry later helps against 429; the rest of this part is 503, or fails no request.
        permanent.retain(|_, status| status.starts_with('4') && *status != "429");
        let status = |kind| chassis::status::http_status(kind).as_u16().to_string();
        let table: BTreeMap<_, _> =
            PERMANENT_ERRORS.iter().map(|(id, kind, _)| (*id, status(*kind))).collect();
        let documented_statuses: BTreeMap<_, _> =
            permanent.iter().map(|(id, status)| (*id, (*status).to_owned())).collect();
        assert_eq!(table, documented_statuses);
        for id in documented(others).keys() {
            assert_eq!(kind(id), FailureKind::Unavailable, "{id} is not the sender's fault");
        }
    }
}
