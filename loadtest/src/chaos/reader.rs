//! Asks for samples while nodes and links fail. Whoever answers has to have what was acked before, and what somebody has
//! shown before, acked or not. They may refuse.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use testkit::clock::{Stopwatch, pause};
use testkit::query::{QueryClient, milliseconds};

use super::below;
use crate::acks::Acks;
use crate::blast::Blast;
use crate::breaches::Breaches;
use crate::identity::{is_visible, mix, shows_as, value_bits};

/// Between two questions.
const PAUSE: Duration = Duration::from_millis(20);
/// A node that says nothing for so long counts as one that refuses.
const TIMEOUT: Duration = Duration::from_secs(5);
/// So many samples before and behind the one that is asked for are looked at, too: some are not acked yet.
const AROUND: u32 = 8;
/// Answers that are remembered; then one makes room for the next.
const SIGHTS_MAX: usize = 300;
/// For how long these are asked for again in the end, when all nodes are well.
const LAST_LOOK: Duration = Duration::from_secs(10);

/// What nodes answered.
#[derive(Debug, Default)]
pub(super) struct Readings {
    /// Acked samples that were shown as they were sent.
    pub(super) shown: u64,
    /// What they did not show.
    pub(super) breaches: Breaches,
}

/// Whom to ask, and for what.
struct Reader<'a> {
    loads: &'a [Blast],
    clients: Vec<QueryClient>,
    sights: Vec<Sight>,
    readings: Readings,
}

/// What some node has shown of a series.
#[derive(Debug)]
struct Sight {
    /// Whose series it is, by its place among the loads.
    load: usize,
    s: u32,
    /// Which samples were asked for.
    asked: Range<u32>,
    shown: Vec<u32>,
}

/// Asks random nodes for random samples of these loads until `stop` is set, and then once more for what was shown.
pub(super) fn read(loads: &[Blast], seed: u64, stop: &AtomicBool) -> anyhow::Result<Readings> {
    let ledgers = loads.iter().filter_map(|load| load.ledger.as_deref());
    let mut acks: Vec<Acks> = ledgers.map(Acks::new).collect();
    let clients = loads.iter().map(|load| QueryClient::with_timeout(&load.url, TIMEOUT));
    let clients = clients.collect();
    let mut reader = Reader { loads, clients, sights: Vec::new(), readings: Readings::default() };
    let mut random = seed;
    while !stop.load(Ordering::Relaxed) {
        pause(PAUSE);
        if loads.iter().any(Blast::is_paused) {
            continue;
        }
        random = mix(random);
        let (load, node) = (below(random, loads.len()), below(random >> 16, loads.len()));
        if (random >> 60).is_multiple_of(2) && !reader.sights.is_empty() {
            reader.ask_again(below(random >> 24, reader.sights.len()), node);
            continue;
        }
        acks[load].look()?;
        let Some(span) = acks[load].pick(random >> 32) else { continue };
        let width = u64::from(span.series_to - span.series_from);
        let s = span.series_from + u32::try_from((random >> 8) % width)?;
        reader.ask(load, s, span.q, node, random);
    }
    let watch = Stopwatch::start();
    for at in 0..reader.sights.len() {
        if watch.elapsed() < LAST_LOOK {
            reader.ask_again(at, at % loads.len());
        }
    }
    Ok(reader.readings)
}

impl Reader<'_> {
    /// Asks a node for sample `q` of a series, which is acked.
    fn ask(&mut self, load: usize, s: u32, q: u32, node: usize, random: u64) {
        let fleet = &self.loads[load].load.fleet;
        if !is_visible(value_bits(fleet.lane(s), s, q)) {
            return;
        }
        let asked = q.saturating_sub(AROUND)..q + AROUND;
        let Some(shown) = self.shown(load, s, asked.clone(), node) else { return };
        if shown.contains(&q) {
            self.readings.shown += 1;
        } else {
            let run = &fleet.run;
            let example = || format!("{q} of series {s} of {run}, by node {node}");
            self.readings.breaches.note("acked samples that were not returned", example);
        }
        let sight = Sight { load, s, asked, shown };
        if self.sights.len() < SIGHTS_MAX {
            self.sights.push(sight);
        } else {
            self.sights[below(random >> 40, SIGHTS_MAX)] = sight;
        }
    }

    /// Asks a node for what another one has shown, or it itself.
    fn ask_again(&mut self, at: usize, node: usize) {
        let Sight { load, s, ref asked, .. } = self.sights[at];
        let Some(shown) = self.shown(load, s, asked.clone(), node) else { return };
        let before = std::mem::replace(&mut self.sights[at].shown, shown);
        let sight = &self.sights[at];
        if before.iter().any(|q| !sight.shown.contains(q)) {
            let example = || format!("{before:?}, then by node {node} {sight:?}");
            self.readings
                .breaches
                .note("samples that were returned once and then missing", example);
        }
    }

    /// Which of these samples of a series a node shows as they were sent; none if it does not answer.
    fn shown(&self, load: usize, s: u32, asked: Range<u32>, node: usize) -> Option<Vec<u32>> {
        let load = &self.loads[load].load;
        let labels = load.fleet.labels(s);
        let matchers = labels.iter().map(|(name, value)| format!("{name}={value:?}"));
        let matchers = matchers.collect::<Vec<_>>().join(",");
        let (cadence, lane) = (load.cadence, load.fleet.lane(s));
        // The window ends between two samples, so that it does not matter which of its edges is open.
        let end_ms = cadence.at(asked.end) - cadence.step_ms / 2;
        let range_ms = i64::from(asked.end - asked.start) * cadence.step_ms;
        let query = format!("{{{matchers}}}[{range_ms}ms]");
        let series = self.clients[node].matrix(&query, end_ms).ok()?;
        let sent = |(at, shown): &(f64, String)| {
            let q = cadence.q_of(milliseconds(*at))?;
            let bits = value_bits(lane, s, q);
            shown.parse().is_ok_and(|shown| shows_as(bits, shown)).then_some(q)
        };
        Some(series.iter().flat_map(|series| &series.values).filter_map(sent).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;
    use crate::fleet::{Fleet, Shape};
    use crate::identity::Cadence;
    use crate::ledger::LoadPlan;
    use testkit::query::seconds;

    fn load(url: String) -> Blast {
        let (run, shape) = ("a".to_owned(), Shape::Counters);
        let fleet = Fleet { hosts: 1, series_per_host: 10, run, shape };
        let cadence = Cadence { start_ms: 1_700_000_000_000, step_ms: 1000 };
        Blast::new(url, LoadPlan { fleet, cadence, samples_per_request: 10 }, 100)
    }

    /// A node that shows these samples of series 0, one list after the other. Returns its URL.
    fn node(shows: Vec<Vec<u32>>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let LoadPlan { fleet, cadence, .. } = load(url.clone()).load;
        let sample = move |q: &u32| {
            let value = f64::from_bits(value_bits(fleet.lane(0), 0, *q));
            format!("[{},\"{value}\"]", seconds(cadence.at(*q)))
        };
        thread::spawn(move || {
            for (stream, shown) in listener.incoming().zip(shows) {
                let mut stream = stream.unwrap();
                let request = BufReader::new(&stream).lines().map_while(Result::ok);
                request.take_while(|line| !line.is_empty()).for_each(drop);
                let values = shown.iter().map(&sample).collect::<Vec<_>>().join(",");
                let body =
                    format!(r#"{{"data":{{"result":[{{"metric":{{}},"values":[{values}]}}]}}}}"#);
                let length = body.len();
                let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length:";
                write!(stream, "{head} {length}\r\n\r\n{body}").unwrap();
            }
        });
        url
    }

    /// What is found when a node that shows these samples is asked for sample 20 and then for all of them again.
    fn breaches(first: &[u32], then: &[u32]) -> String {
        let loads = [load(node(vec![first.to_vec(), then.to_vec()]))];
        let clients = vec![QueryClient::new(&loads[0].url)];
        let readings = Readings::default();
        let mut reader = Reader { loads: &loads, clients, sights: Vec::new(), readings };
        reader.ask(0, 0, 20, 0, 0);
        reader.ask_again(0, 0);
        reader.readings.breaches.to_string()
    }

    #[test]
    fn what_was_acked_or_shown_has_to_be_shown() {
        assert_eq!(breaches(&[19, 20], &[19, 20, 21]), "");
        let missing = breaches(&[19], &[19, 20]);
        assert!(missing.contains("1 × acked samples that were not returned"), "{missing}");
        let gone = breaches(&[20, 21], &[20]);
        assert!(gone.contains("1 × samples that were returned once and then missing"), "{gone}");
    }
}
