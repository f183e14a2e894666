//! For how long nobody took writes: the longest silence between two acks after something had happened.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::Context;

use crate::ledger::{Line, RequestOutcome};

/// How long after a fault a silence counts as its doing, unless another one happens before.
const WINDOW_MS: i64 = 15_000;
/// The last ack before a fault is at most so old; a silence that begins then is that fault's.
const BETWEEN_ACKS_MS: i64 = 100;

/// When each ack of a ledger came, ascending.
pub(crate) fn acks_ms(ledger: &Path) -> anyhow::Result<Vec<i64>> {
    let text = fs::read_to_string(ledger).with_context(|| format!("read {}", ledger.display()))?;
    let acked_ms = |line: &str| match Line::read(line) {
        Ok(Line::Settled { at_ms, outcome: RequestOutcome::Acked, .. }) => Some(at_ms),
        _ => None,
    };
    let mut acks: Vec<i64> = text.lines().filter_map(acked_ms).collect();
    acks.sort_unstable();
    Ok(acks)
}

/// The longest silence after a fault at `at_ms`, and before the `next` one.
pub(super) fn longest_ms(acks: &[i64], at_ms: i64, next_ms: Option<i64>) -> u64 {
    let end_ms = next_ms.map_or(i64::MAX, |next_ms| next_ms - BETWEEN_ACKS_MS);
    let end_ms = end_ms.min(at_ms + WINDOW_MS);
    let silences = acks.windows(2).filter(|pair| pair[1] > at_ms && pair[0] < end_ms);
    silences.map(|pair| pair[1].abs_diff(pair[0])).max().unwrap_or_default()
}

/// The longest silence since `at_ms`, however long it had been silent by then.
pub(super) fn longest_since_ms(acks: &[i64], at_ms: i64, next_ms: Option<i64>) -> u64 {
    let later = acks.iter().copied().filter(|ack_ms| *ack_ms > at_ms);
    longest_ms(&[at_ms].into_iter().chain(later).collect::<Vec<_>>(), at_ms, next_ms)
}

/// The value that `percent` of the ascending values do not exceed.
fn percentile(sorted: &[u64], percent: usize) -> u64 {
    let rank = (sorted.len() * percent / 100).min(sorted.len().saturating_sub(1));
    sorted.get(rank).copied().unwrap_or_default()
}

/// A table of outages by kind of fault.
pub(super) fn table(outages_ms: BTreeMap<&str, Vec<u64>>) -> String {
    let mut table =
        "| fault | trials | p50, ms | p99, ms | max, ms |\n|---|---|---|---|---|\n".to_owned();
    for (name, mut outages_ms) in outages_ms {
        outages_ms.sort_unstable();
        let [p50, p99, max] = [50, 99, 100].map(|percent| percentile(&outages_ms, percent));
        // Writing to a string cannot fail.
        writeln!(table, "| {name} | {} | {p50} | {p99} | {max} |", outages_ms.len()).ok();
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_silence_after_a_fault_counts() {
        let acks = [0, 5_000, 5_010, 6_200, 19_000, 30_000, 90_000];
        assert_eq!(longest_ms(&acks[..4], 5_005, None), 1_190);
        assert_eq!(longest_ms(&acks, 5_005, None), 12_800, "the next one begins too late");
        assert_eq!(longest_ms(&acks, 5_005, Some(6_205)), 1_190, "another fault's");
        assert_eq!(longest_ms(&acks, 95_000, None), 0);
        assert_eq!(longest_since_ms(&acks, 6_000, Some(19_000)), 12_800);
        assert_eq!(longest_since_ms(&acks[..4], 6_000, None), 200, "not what was before");
    }

    #[test]
    fn outages_are_told_by_kind() {
        let outages_ms = [("kill", (1..=200).rev().collect()), ("isolate", vec![7])];
        let expected = "\
            | fault | trials | p50, ms | p99, ms | max, ms |\n\
            |---|---|---|---|---|\n\
            | isolate | 1 | 7 | 7 | 7 |\n\
            | kill | 200 | 101 | 199 | 200 |\n";
        assert_eq!(table(BTreeMap::from(outages_ms)), expected);
        assert_eq!(percentile(&[], 99), 0);
    }
}
