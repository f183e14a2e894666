//! Whatever nodes have, and wherever their answers end: the sum is that of one node with everything.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// Series by label pair.
type Pairs = BTreeMap<(String, String), u64>;

/// The answer of a node that counts `pairs_max` pairs in a pass.
fn partial(pairs: &Pairs, after: Option<&PairPosition>, pairs_max: usize) -> PartialCardinality {
    let mut partial = PartialCardinality::default();
    if after.is_none() {
        partial.series = pairs.values().sum();
        partial.range = Some(TimeRange::new(-(pairs.len() as i64), 5));
    }
    let mut rest = BTreeMap::new();
    for ((name, value), series) in pairs {
        let position = PairPosition { name: name.clone(), hash: value_hash(value) };
        if Some(&position) > after {
            rest.insert(position, Count { name: value.clone(), count: *series });
        }
    }
    partial.upto = rest.keys().nth(pairs_max - 1).cloned();
    for (PairPosition { name, .. }, count) in rest.into_iter().take(pairs_max) {
        if partial.labels.last().is_none_or(|last| last.name != name) {
            let is_begun = after.is_some_and(|after| after.name == name);
            let values = pairs.keys().filter(|(own, _)| *own == name && !is_begun).count();
            partial.labels.push(LabelCardinality {
                name,
                bytes: 10 * values as u64,
                values: vec![],
            });
        }
        partial.labels.last_mut().unwrap().values.push(count);
    }
    partial
}

/// Asks until nobody has more to say.
fn ask(nodes: &[(Pairs, usize)], top: usize) -> Cardinality {
    let mut merger = CardinalityMerger::new(top);
    loop {
        let after = merger.counted();
        let answers = nodes.iter().map(|(pairs, max)| partial(pairs, after, *max)).collect();
        if !merger.add(answers) {
            return merger.finish();
        }
    }
}

/// As [`Cardinality`] has it, from everything at once.
fn naive(nodes: &[(Pairs, usize)], top: usize) -> Cardinality {
    let mut all = Pairs::new();
    let [mut values, mut bytes] = [BTreeMap::<String, u64>::new(), BTreeMap::new()];
    for ((name, value), series) in nodes.iter().flat_map(|(pairs, _)| pairs) {
        *all.entry((name.clone(), value.clone())).or_default() += series;
        *bytes.entry(name.clone()).or_default() += 10;
    }
    for (name, _) in all.keys() {
        *values.entry(name.clone()).or_default() += 1;
    }
    let largest = |counts: BTreeMap<String, u64>| {
        let mut counts: Vec<Count> =
            counts.into_iter().map(|(name, count)| Count { name, count }).collect();
        counts.sort_by_key(|count| Reverse(count.count));
        counts.truncate(top);
        counts
    };
    let metrics = all.iter().filter(|((name, _), _)| name == METRIC_NAME);
    let longest = nodes.iter().map(|(pairs, _)| pairs.len() as i64).max().unwrap();
    Cardinality {
        series: all.values().sum(),
        label_pairs: all.len() as u64,
        open_chunks: 0,
        range: Some(TimeRange::new(-longest, 5)),
        series_by_metric: largest(
            metrics.map(|((_, value), series)| (value.clone(), *series)).collect(),
        ),
        values_by_name: largest(values),
        bytes_by_name: largest(bytes),
        series_by_pair: largest(
            all.iter().map(|((name, value), n)| (format!("{name}={value}"), *n)).collect(),
        ),
    }
}

proptest! {
    #[test]
    fn nodes_together_count_as_one_would(
        nodes in prop::collection::vec(
            (
                prop::collection::btree_map(("(__name__|[a-e])", "[v-z]{1,2}"), 1..9_u64, 0..40),
                1..12_usize,
            ),
            1..4,
        ),
        top in 1..6_usize,
    ) {
        prop_assert_eq!(ask(&nodes, top), naive(&nodes, top));
    }
}

proptest! {
    #[test]
    fn the_labels_of_chosen_series_are_counted_as_by_one_node(
        nodes in prop::collection::vec(
            (
                prop::collection::btree_map(("[a-e]", "[v-z]{1,2}"), 1..9_u64, 0..40),
                1..12_usize,
            ),
            1..4,
        ),
        top in 0..4_usize,
    ) {
        let mut merger = LabelCardinalityMerger::new(top);
        loop {
            let after = merger.counted();
            let answers = nodes.iter().map(|(pairs, max)| partial(pairs, after, *max)).collect();
            if !merger.add(answers) {
                break;
            }
        }
        let mut all = BTreeMap::<String, BTreeMap<String, u64>>::new();
        for ((name, value), series) in nodes.iter().flat_map(|(pairs, _)| pairs) {
            *all.entry(name.clone()).or_default().entry(value.clone()).or_default() += series;
        }
        let expected = all.into_iter().map(|(name, values)| {
            let (count, series) = (values.len() as u64, values.values().sum());
            let mut largest: Vec<_> =
                values.into_iter().map(|(name, count)| Count { name, count }).collect();
            largest.sort_by_key(|count| Reverse(count.count));
            largest.truncate(top);
            CountedLabel { name, values: count, series, largest }
        });
        let found = merger.finish();
        prop_assert_eq!(found.labels, expected.collect::<Vec<_>>());
        prop_assert_eq!(found.series, nodes.iter().flat_map(|(pairs, _)| pairs.values()).sum::<u64>());
    }
}
