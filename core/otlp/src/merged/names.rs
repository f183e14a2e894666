//! Detects metrics of one resource whose different names have the same translation.

use std::collections::HashMap;

use exposition::protobuf::MessageReader;

use crate::error::shown;
use crate::messages::{self, Metric, Repeated};
use crate::{Options, names};

/// The metrics of a request that are compared.
const METRICS_MAX: usize = 16_384;

/// The message for the sender about the first two such metrics. This reads the request again, but not its points.
pub fn merged_names(body: &[u8], options: &Options) -> Option<String> {
    let resources = items(Repeated::new(MessageReader::new(body, 0), 1));
    let metrics = resources.enumerate().flat_map(|(position, resource)| {
        let scopes = items(messages::scopes(resource).unwrap_or(Repeated::NONE));
        scopes.flat_map(|scope| items(Repeated::new(scope, 2))).map(move |it| (position, it))
    });
    let mut sent_names: HashMap<(usize, String), &[u8]> = HashMap::new();
    for (resource, message) in metrics.take(METRICS_MAX) {
        let (metric, points) = Metric::read(message).ok()?;
        if metric.check().is_err() || items(points).next().is_none() {
            continue;
        }
        let Ok(family) = names::metric(&metric, options) else { continue };
        let first = *sent_names.entry((resource, family)).or_insert(metric.name);
        if first != metric.name {
            let (one, other) = (shown(first), shown(metric.name));
            return Some(format!(
                "the metrics {one:?} and {other:?} translate to the same name, so their points can be merged; rename one, or \
                 set otlp.translation_strategy to NoTranslation in prometheus.yml"
            ));
        }
    }
    None
}

/// The messages before the first malformed one.
fn items(mut list: Repeated<'_>) -> impl Iterator<Item = MessageReader<'_>> {
    std::iter::from_fn(move || list.read().ok().flatten())
}
