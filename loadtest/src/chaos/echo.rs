//! Sends requests a second time, by way of any node, as senders do that have heard nothing: copies arrive late and beside
//! others of the same. Some have other values, which nobody may take for what was acked.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use testkit::clock::pause;

use super::below;
use crate::acks::Acks;
use crate::blast::Blast;
use crate::breaches::Breaches;
use crate::http::{HttpConnection, PostTarget};
use crate::identity::{Cadence, mix};
use crate::ledger::{LoadPlan, RequestSpan};
use crate::template::{Compression, RequestTemplate};

/// Between two copies.
const PAUSE: Duration = Duration::from_millis(100);

/// Sends copies of what these loads have sent until `stop` is set. What failed comes first, then some of the newest that
/// are acked.
pub(super) fn echo(loads: &[Blast], seed: u64, stop: &AtomicBool) -> anyhow::Result<Breaches> {
    let ledgers = loads.iter().filter_map(|load| load.ledger.as_deref());
    let mut acks: Vec<Acks> = ledgers.map(Acks::new).collect();
    let gateways = loads.iter().map(|load| PostTarget::new(&load.url, &load.path));
    let gateways: Vec<PostTarget> = gateways.collect::<anyhow::Result<_>>()?;
    let mut breaches = Breaches::default();
    let mut random = seed;
    while !stop.load(Ordering::Relaxed) {
        pause(PAUSE);
        if loads.iter().any(Blast::is_paused) {
            continue;
        }
        random = mix(random);
        let (load, node) = (below(random, loads.len()), below(random >> 16, loads.len()));
        acks[load].look()?;
        let failed = acks[load].take_failed();
        // An even number picks one of the newest: the timestamps of a load soon leave the out-of-order window.
        let Some(span) = failed.or_else(|| acks[load].pick(random << 1)) else { continue };
        let differs = failed.is_none() && (random >> 32).is_multiple_of(4);
        let Some(status) = send(&loads[load].load, span, differs, &gateways[node])? else {
            continue;
        };
        if let Some(what) = breach(differs, status) {
            breaches.note(what, || format!("{span:?} of load {load}, by node {node}: {status}"));
        }
    }
    Ok(breaches)
}

/// What is wrong with the answer to a copy that `differs` from what is stored, or does not.
const fn breach(differs: bool, status: u16) -> Option<&'static str> {
    match status {
        200..=299 if differs => Some("conflicting values that were acked"),
        // Later it may be taken.
        429 => None,
        400..=499 if !differs => Some("duplicates that were rejected"),
        _ => None,
    }
}

/// Sends one request. Returns the status, if there is one.
fn send(
    load: &LoadPlan,
    span: RequestSpan,
    differs: bool,
    to: &PostTarget,
) -> anyhow::Result<Option<u16>> {
    let series = span.series_from..span.series_to;
    let mut template = RequestTemplate::new(&load.fleet, series, Compression::Patched);
    let body = body(&mut template, load.cadence, span.q, differs)?;
    // Whatever becomes of a copy that nobody has answered, the samples are in the ledger.
    let answer = HttpConnection::open(to).and_then(|mut gateway| gateway.post(to, body));
    Ok(answer.ok().map(|answer| answer.status))
}

/// The request with sample `q` of each series. If it `differs`, it has the time of that and the values of the next.
fn body(
    template: &mut RequestTemplate,
    cadence: Cadence,
    q: u32,
    differs: bool,
) -> anyhow::Result<&[u8]> {
    if !differs {
        return template.at(cadence, q);
    }
    let Cadence { start_ms, step_ms } = cadence;
    template.at(Cadence { start_ms: start_ms - step_ms, step_ms }, q + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::{Fleet, Shape};

    #[test]
    fn copies_are_to_be_taken_and_other_values_refused() {
        let breaches =
            |differs| [204, 400, 429, 503].map(|status| breach(differs, status).is_some());
        assert_eq!(breaches(false), [false, true, false, false]);
        assert_eq!(breaches(true), [true, false, false, false]);
    }

    #[test]
    fn a_copy_that_differs_has_other_values_at_the_same_time() {
        let (run, shape) = ("a".to_owned(), Shape::Counters);
        let fleet = Fleet { hosts: 1, series_per_host: 10, run, shape };
        let cadence = Cadence { start_ms: 1_700_000_000_000, step_ms: 1000 };
        let mut template = RequestTemplate::new(&fleet, 0..10, Compression::Patched);
        // The last sample: eight bytes of its value, a tag, six of its timestamp.
        let mut last = |differs| {
            let body = body(&mut template, cadence, 7, differs).unwrap();
            let message = snap::raw::Decoder::new().decompress_vec(body).unwrap();
            let (value, time) = message[message.len() - 15..].split_at(8);
            (value.to_vec(), time.to_vec())
        };
        let ((value, time), (other, other_time)) = (last(false), last(true));
        assert_eq!(time, other_time);
        assert_ne!(value, other);
    }
}
