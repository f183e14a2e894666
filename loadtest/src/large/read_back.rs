//! Compares the stored samples of every hundredth host, and of its replacement, with those that were sent.

use std::collections::BTreeMap;

use testkit::query::{LabelMap, MatrixSeries, QueryClient, milliseconds};

use super::sender::Sender;
use super::workload::{HOST_SERIES, Scrape, Workload};
use crate::fleet::Fleet;
use crate::server::Product;

const HOST_STRIDE: usize = 100;
/// `VictoriaMetrics` stores values as decimals, with about twelve digits.
const PEER_DIFFERENCE_MAX: f64 = 1e-9;

/// Numbers of samples.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) correct: u32,
    /// Acknowledged, but not stored.
    pub(super) lost: u32,
    /// Changed, duplicated, or never sent.
    pub(super) wrong: u32,
}

/// The scrapes of one host that have values.
#[derive(Debug)]
struct SentHost<'a> {
    fleet: &'a Fleet,
    host: u32,
    /// In the order of time, each with whether it was acknowledged.
    scrapes: Vec<(Scrape, bool)>,
}

pub(super) fn check(
    client: &QueryClient,
    product: Product,
    workload: &Workload,
    sender: &Sender<'_>,
) -> anyhow::Result<Verdict> {
    let range_ms = workload.range_ms();
    let mut verdict = Verdict::default();
    for position in (0..workload.fleet.hosts).step_by(HOST_STRIDE) {
        let acknowledged = sender.acknowledged_scrapes(position);
        for sent in SentHost::at(workload, position, acknowledged, sender.scrapes()) {
            let instance = Fleet::instance(sent.host);
            let length_ms = range_ms.end - range_ms.start + 1;
            let selector = format!(r#"{{job="node",instance="{instance}"}}[{length_ms}ms]"#);
            sent.compare(&client.matrix(&selector, range_ms.end)?, product, &mut verdict)?;
        }
    }
    Ok(verdict)
}

impl<'a> SentHost<'a> {
    /// The hosts that have had `position` during the first `begun` scrapes.
    fn at(workload: &'a Workload, position: u32, acknowledged: u32, begun: u32) -> Vec<Self> {
        let scrapes: Vec<_> = (0..begun)
            .map(|number| (workload.scrape(position, number), number < acknowledged))
            .filter(|(scrape, _)| !scrape.is_stale)
            .collect();
        scrapes
            .chunk_by(|(scrape, _), (next, _)| scrape.host == next.host)
            .map(|it| Self { fleet: &workload.fleet, host: it[0].0.host, scrapes: it.to_vec() })
            .collect()
    }

    fn labels(&self, series: u32) -> LabelMap {
        self.fleet.labels(series).into_iter().map(|(name, value)| (name.into(), value)).collect()
    }

    fn compare(
        &self,
        stored: &[MatrixSeries],
        product: Product,
        verdict: &mut Verdict,
    ) -> anyhow::Result<()> {
        let mut unexplained: BTreeMap<&LabelMap, BTreeMap<i64, f64>> = BTreeMap::new();
        for series in stored {
            let samples = unexplained.entry(&series.metric).or_default();
            // The peer shows staleness markers.
            for (at_s, text) in
                series.values.iter().filter(|it| !product.is_peer() || it.1 != "NaN")
            {
                let is_duplicate = samples.insert(milliseconds(*at_s), text.parse()?).is_some();
                verdict.wrong += u32::from(is_duplicate);
            }
        }
        for series in self.host * HOST_SERIES..(self.host + 1) * HOST_SERIES {
            let mut samples = unexplained.remove(&self.labels(series)).unwrap_or_default();
            let lane = self.fleet.lane(series);
            for (scrape, is_acknowledged) in &self.scrapes {
                let sent = f64::from_bits(scrape.value_bits(series, lane));
                match samples.remove(&scrape.timestamp_ms) {
                    Some(value) if is_equal(sent, value, product) => verdict.correct += 1,
                    Some(_) => verdict.wrong += 1,
                    None => verdict.lost += u32::from(*is_acknowledged),
                }
            }
            verdict.wrong += u32::try_from(samples.len())?;
        }
        verdict.wrong += u32::try_from(unexplained.values().map(BTreeMap::len).sum::<usize>())?;
        Ok(())
    }
}

fn is_equal(sent: f64, stored: f64, product: Product) -> bool {
    sent.to_bits() == stored.to_bits()
        || product.is_peer() && (sent - stored).abs() <= PEER_DIFFERENCE_MAX * sent.abs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::large::workload::Profile;

    /// The verdict on a host with two acknowledged scrapes and one in flight, after `damage` to the stored samples.
    fn verdict(product: Product, damage: impl Fn(&mut Vec<MatrixSeries>)) -> [u32; 3] {
        let workload = Workload::new(Profile::STANDARD, 2_000, 1_800_000_000_000);
        let sent = SentHost::at(&workload, 0, 2, 3).remove(0);
        let series = |series: u32| {
            let sample = |(scrape, _): &(Scrape, bool)| {
                let bits = scrape.value_bits(series, workload.fleet.lane(series));
                (scrape.timestamp_ms as f64 / 1e3, f64::from_bits(bits).to_string())
            };
            let values = sent.scrapes.iter().map(sample).collect();
            MatrixSeries { metric: sent.labels(series), values, histograms: Vec::new() }
        };
        let mut stored = (0..HOST_SERIES).map(series).collect();
        damage(&mut stored);
        let mut verdict = Verdict::default();
        sent.compare(&stored, product, &mut verdict).unwrap();
        [verdict.correct, verdict.lost, verdict.wrong]
    }

    #[test]
    fn only_acknowledged_samples_can_be_lost() {
        assert_eq!(verdict(Product::Varve, |_| {}), [3_000, 0, 0]);
        assert_eq!(verdict(Product::Varve, |it| it[7].values.truncate(2)), [2_999, 0, 0]);
        assert_eq!(verdict(Product::Varve, |it| it.truncate(999)), [2_997, 2, 0]);
    }

    #[test]
    fn samples_that_were_not_sent_are_wrong() {
        let duplicate = |it: &mut Vec<MatrixSeries>| it[7].values.extend_from_within(..1);
        assert_eq!(verdict(Product::Varve, duplicate), [3_000, 0, 1]);
        assert_eq!(verdict(Product::Varve, |it| it[7].values[0].0 += 0.001), [2_999, 1, 1]);
        assert_eq!(verdict(Product::Varve, |it| it[7].metric.clear()), [2_997, 2, 3]);
    }

    #[test]
    fn only_the_peer_may_round_values() {
        let round = |it: &mut Vec<MatrixSeries>| {
            let text = &mut it[7].values[1].1;
            *text = text.parse::<f64>().unwrap().next_up().to_string();
        };
        assert_eq!(verdict(Product::Varve, round), [2_999, 0, 1]);
        assert_eq!(verdict(Product::VictoriaMetrics, round), [3_000, 0, 0]);
    }

    #[test]
    fn a_replacement_is_read_too() {
        let workload = Workload::new(Profile::STANDARD, 2_000, 0);
        let hosts = SentHost::at(&workload, 0, 8, 8);
        let scrapes: Vec<_> = hosts.iter().map(|it| (it.host, it.scrapes.len())).collect();
        assert_eq!(scrapes, [(0, 5), (2, 2)]);
    }
}
