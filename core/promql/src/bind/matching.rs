//! Which series of one operand meet which of the other, and what the results are called.
//!
//! ```text
//!  group_left(zone)      many side            one side, by what is copied
//!  match group {a="1"}   {a="1", b="x"} ──┬── variant zone="eu": {a="1", zone="eu", pod="p"}
//!                        {a="1", b="y"} ──┘                      {a="1", zone="eu", pod="q"}
//!                                           variant zone="us": {a="1", zone="us", pod="r"}
//! ```
//!
//! At a step at most one series of the one side may have a value in a group; over time several
//! may. Those from which the same labels are copied are one variant: they have the same results.
//! One-to-one matching is the same with the left operand as the many side and nothing copied.

use model::{FailureKind, Labels, LabelsBuilder};
use smallvec::SmallVec;

use super::{DuplicateMap, KeyIndex, describes_metric, is_matched, put_labels};
use crate::ast::{BinaryOp, MatchCardinality, Matching};
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{NameRemoval, Roster, SharedRoster, labels_bytes, series_index};

/// Series of both sides whose matching labels agree.
#[derive(Debug, Default, Clone)]
pub(crate) struct MatchGroup {
    /// Series of the many side.
    pub(crate) many: SmallVec<[u32; 1]>,
    /// Series of the one side.
    pub(crate) variants: SmallVec<[Variant; 1]>,
    /// The variant that stands in where the one side is missing.
    pub(crate) filling: Option<u32>,
    /// The result of the first of the many with the second variant; others follow.
    further: u32,
    /// The result of a missing many side with the first variant; others follow.
    missing: u32,
}

/// Series of the one side from which the same labels are copied.
#[derive(Debug, Default, Clone)]
pub(crate) struct Variant {
    /// The series; none for labels that only a missing one side has.
    pub(crate) ones: SmallVec<[u32; 1]>,
}

/// The match groups of a binary operation.
#[derive(Debug)]
pub(crate) struct MatchTable {
    /// All groups.
    pub(crate) groups: Vec<MatchGroup>,
    /// The group of each series of the many side.
    pub(crate) many: Vec<u32>,
    /// The group of each series of the one side.
    pub(crate) one: Vec<u32>,
    /// Result labels. Those with the first variant are numbered as the many side.
    pub(crate) roster: SharedRoster,
    /// Whether some group has several series on its one side.
    pub(crate) has_several_ones: bool,
    /// Whether some results have equal labels.
    pub(crate) has_equal_results: bool,
    /// How they are matched.
    pub(crate) matching: Matching,
    ones: SharedRoster,
}

/// What a binary operation makes of labels.
#[derive(Clone, Copy)]
struct Naming<'a> {
    matching: &'a Matching,
    drops_name: bool,
}

impl MatchGroup {
    /// Whether each side has exactly one series, so that nothing can be ambiguous.
    pub(crate) fn is_simple(&self) -> bool {
        self.many.len() == 1 && self.filling.is_none() && self.has_one_series()
    }

    /// Whether the one side has several series.
    pub(crate) fn has_several_ones(&self) -> bool {
        self.variants.iter().map(|variant| variant.ones.len()).sum::<usize>() > 1
    }

    /// Whether the one side has exactly one series.
    fn has_one_series(&self) -> bool {
        matches!(&self.variants[..], [variant] if variant.ones.len() == 1)
    }

    /// The result of the `i`-th of the many with a variant.
    pub(crate) fn result(&self, i: usize, variant: usize) -> u32 {
        match variant.checked_sub(1) {
            None => self.many[i],
            Some(further) => self.further + series_index(further * self.many.len() + i),
        }
    }

    /// The result of a variant whose many side is missing.
    pub(crate) fn result_of_missing(&self, variant: usize) -> u32 {
        self.missing + series_index(variant)
    }
}

impl MatchTable {
    /// Matches the series of two rosters.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn bind(
        op: BinaryOp,
        is_bool: bool,
        matching: &Matching,
        removal: NameRemoval,
        operands: [&SharedRoster; 2],
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let [left, right] = operands;
        let (many, ones) = if is_swapped(matching) { (right, left) } else { (left, right) };
        let (mut index, mut key) = (KeyIndex::default(), vec![]);
        let mut group_of = |labels: &Labels| {
            key.clear();
            put_labels(&mut key, labels, |name| is_matched(matching, name));
            meter.series(size_of::<MatchGroup>() + key.len())?;
            Ok(index.get_or_insert(&key))
        };
        let many_groups = many.series.iter().map(&mut group_of);
        let many_groups = many_groups.collect::<Result<Vec<u32>, OpError>>()?;
        let one_groups = ones.series.iter().map(&mut group_of);
        let one_groups = one_groups.collect::<Result<Vec<u32>, OpError>>()?;
        let mut groups = vec![MatchGroup::default(); index.len()];
        for (series, group) in (0..).zip(&many_groups) {
            groups[*group as usize].many.push(series);
        }
        let drops_name = op.makes_metric() || (is_bool && removal == NameRemoval::Immediate);
        let naming = Naming { matching, drops_name };
        let copied = naming.add_ones(&mut groups, &one_groups, many, ones, meter)?;
        let roster = naming.results(&mut groups, &copied, many, ones, meter)?;
        let has_equal_results = DuplicateMap::find(&roster, meter)?.is_some();
        let leaving = if is_bool && removal == NameRemoval::Delayed {
            vec![true; roster.len()]
        } else {
            vec![]
        };
        Ok(Self {
            has_several_ones: groups.iter().any(MatchGroup::has_several_ones),
            has_equal_results,
            groups,
            many: many_groups,
            one: one_groups,
            roster: SharedRoster::new(Roster { series: roster.series, leaving }),
            matching: matching.clone(),
            ones: SharedRoster::clone(ones),
        })
    }

    /// Whether the many side is the right operand.
    pub(crate) fn is_swapped(&self) -> bool {
        is_swapped(&self.matching)
    }

    /// The order of two series of the one side by their labels.
    pub(crate) fn compare_ones(&self, a: u32, b: u32) -> std::cmp::Ordering {
        let labels = |series: u32| &self.ones.series[series as usize];
        labels(a).cmp(labels(b))
    }

    /// Two series of the one side are equal in the matching labels and have values at the same
    /// step. Text of Prometheus (`VectorBinop`).
    pub(crate) fn duplicate_on_one_side(&self, duplicates: [u32; 2]) -> OpError {
        let labels = duplicates.map(|series| &self.ones.series[series as usize]);
        let group = labels[0].retain_raw(|name| is_matched(&self.matching, name));
        // Sorted, so that the text does not depend on the order in which they came.
        let mut texts = labels.map(ToString::to_string);
        texts.sort_unstable();
        let side = if self.is_swapped() { "left" } else { "right" };
        let message = format!(
            "found duplicate series for the match group {group} on the {side} hand-side of the \
             operation: [{}];many-to-many matching not allowed: matching labels must be unique on \
             one side",
            texts.join(", "),
        );
        OpError::new(FailureKind::Execution, "err-varve-many-to-many", message)
    }

    /// Two series of the many side would give results with the same labels at the same step.
    /// Texts of Prometheus.
    pub(crate) fn several_matches(&self) -> OpError {
        let why = match self.matching.cardinality {
            MatchCardinality::OneToOne => {
                "many-to-one matching must be explicit (group_left/group_right)"
            }
            _ => "grouping labels must ensure unique matches",
        };
        let message = format!("multiple matches for labels: {why}");
        OpError::new(FailureKind::Execution, "err-varve-many-to-one", message)
    }
}

fn is_swapped(matching: &Matching) -> bool {
    matching.cardinality == MatchCardinality::OneToMany
}

/// For each variant of each group, what is copied from it.
type Copied = Vec<SmallVec<[Vec<String>; 1]>>;

impl Naming<'_> {
    /// Gives the groups their variants.
    fn add_ones(
        self,
        groups: &mut [MatchGroup],
        one_groups: &[u32],
        many: &Roster,
        ones: &Roster,
        meter: &mut Meter<'_>,
    ) -> Result<Copied, OpError> {
        let mut copied: Copied = vec![SmallVec::new(); groups.len()];
        for (series, group) in (0..).zip(one_groups) {
            let group = *group as usize;
            let labels = &ones.series[series as usize];
            meter.values(copied[group].len())?;
            meter.series(if self.matching.include.is_empty() {
                0
            } else {
                labels_bytes(labels)
            })?;
            let values = self.copied(labels);
            let variant = variant_of(&mut groups[group], &mut copied[group], values);
            groups[group].variants[variant].ones.push(series);
        }
        if self.matching.fill_right.is_some() {
            for (group, copied) in groups.iter_mut().zip(&mut copied) {
                let Some(first) = group.many.first() else { continue };
                let values = self.copied(&self.matched(&many.series[*first as usize]));
                group.filling = Some(series_index(variant_of(group, copied, values)));
            }
        }
        Ok(copied)
    }

    /// The labels of all results; numbers those that are no series of the many side.
    fn results(
        self,
        groups: &mut [MatchGroup],
        copied: &Copied,
        many: &Roster,
        ones: &Roster,
        meter: &mut Meter<'_>,
    ) -> Result<Roster, OpError> {
        let mut series = Vec::with_capacity(many.len());
        if self.matching.include.is_empty() {
            for labels in &many.series {
                series.push(self.kept(labels));
                meter.series(series.last().map_or(0, labels_bytes))?;
            }
        } else {
            series.resize(many.len(), Labels::empty());
        }
        for (group, copied) in groups.iter_mut().zip(copied) {
            group.further = series_index(series.len());
            for (variant, values) in copied.iter().enumerate().filter(|(_, it)| !it.is_empty()) {
                for i in group.many.iter().map(|i| *i as usize) {
                    let labels = self.named(&many.series[i], values);
                    meter.series(labels_bytes(&labels))?;
                    match variant {
                        0 => series[i] = labels,
                        _ => series.push(labels),
                    }
                }
            }
            group.missing = series_index(series.len());
            let any = group.variants.iter().find_map(|variant| variant.ones.first());
            if let (true, Some(one)) = (self.matching.fill_left.is_some(), any) {
                let matched = self.matched(&ones.series[*one as usize]);
                series.extend(copied.iter().map(|values| self.named(&matched, values)));
            }
        }
        Ok(Roster { series, leaving: vec![] })
    }

    /// What is copied from a series of the one side.
    fn copied(self, one: &Labels) -> Vec<String> {
        let value = |name: &String| one.get(name).unwrap_or_default().to_owned();
        self.matching.include.iter().map(value).collect()
    }

    /// The labels that take part in the match, which are those of what is filled in.
    fn matched(self, labels: &Labels) -> Labels {
        labels.retain_raw(|name| is_matched(self.matching, name))
    }

    /// What a result keeps of the many side.
    fn kept(self, many: &Labels) -> Labels {
        let is_one_to_one = self.matching.cardinality == MatchCardinality::OneToOne;
        many.retain_raw(|name| {
            let is_listed = self.matching.labels.iter().any(|label| label.as_bytes() == name);
            let is_kept = !is_one_to_one || is_listed == self.matching.is_on;
            is_kept && !(self.drops_name && describes_metric(name))
        })
    }

    /// The labels of a result.
    fn named(self, many: &Labels, copied: &[String]) -> Labels {
        let kept = self.kept(many);
        if copied.is_empty() {
            return kept;
        }
        let mut builder = LabelsBuilder::from_labels(&kept);
        for (name, value) in self.matching.include.iter().zip(copied) {
            builder.set(name, value);
        }
        builder.build()
    }
}

/// The variant of a group from which `values` are copied; a new one if there is none.
fn variant_of(
    group: &mut MatchGroup,
    copied: &mut SmallVec<[Vec<String>; 1]>,
    values: Vec<String>,
) -> usize {
    if let Some(known) = copied.iter().position(|known| *known == values) {
        return known;
    }
    copied.push(values);
    group.variants.push(Variant::default());
    copied.len() - 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ledger;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        Labels::from_pairs(pairs.iter().copied())
    }

    fn matching(is_on: bool, names: &[&str]) -> Matching {
        let labels = names.iter().map(|name| (*name).to_owned()).collect();
        Matching { is_on, labels, ..Matching::default() }
    }

    fn bind(op: BinaryOp, m: &Matching, left: &[Labels], right: &[Labels]) -> MatchTable {
        bind_as(op, false, NameRemoval::Immediate, m, [left, right])
    }

    fn bind_as(
        op: BinaryOp,
        is_bool: bool,
        removal: NameRemoval,
        matching: &Matching,
        operands: [&[Labels]; 2],
    ) -> MatchTable {
        let [left, right] = operands.map(|series| Roster::shared(series.to_vec()));
        let ledger = Ledger::default();
        let mut meter = Meter::new(&ledger);
        MatchTable::bind(op, is_bool, matching, removal, [&left, &right], &mut meter).unwrap()
    }

    fn results(table: &MatchTable) -> Vec<String> {
        table.roster.series.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn results_keep_the_labels_that_prometheus_keeps() {
        let left = [labels(&[("__name__", "m"), ("a", "1"), ("b", "2")])];
        let result = |op, is_bool, removal, matching: &Matching| {
            let table = bind_as(op, is_bool, removal, matching, [&left, &left]);
            (results(&table).remove(0), table.roster.is_leaving(0))
        };
        let (all, now) = (matching(false, &[]), NameRemoval::Immediate);
        for (op, is_bool, matching, expected) in [
            (BinaryOp::Add, false, &all, r#"{a="1", b="2"}"#),
            (BinaryOp::Gtr, false, &all, r#"{__name__="m", a="1", b="2"}"#),
            (BinaryOp::Gtr, true, &all, r#"{a="1", b="2"}"#),
            (BinaryOp::Gtr, false, &matching(false, &["b"]), r#"{__name__="m", a="1"}"#),
            (BinaryOp::Gtr, false, &matching(true, &["a"]), r#"{a="1"}"#),
            (BinaryOp::Mul, false, &matching(true, &["a", "__name__"]), r#"{a="1"}"#),
        ] {
            assert_eq!(result(op, is_bool, now, matching), (expected.to_owned(), false));
        }
        let later = NameRemoval::Delayed;
        let named = r#"{__name__="m", a="1", b="2"}"#.to_owned();
        assert_eq!(result(BinaryOp::Gtr, true, later, &all), (named, true));
        assert!(!result(BinaryOp::Add, false, later, &all).1);
    }

    #[test]
    fn series_meet_by_their_matching_labels() {
        let left = [
            labels(&[("__name__", "m"), ("a", "1"), ("x", "l")]),
            labels(&[("__name__", "m"), ("a", "2"), ("x", "l")]),
        ];
        let right = [
            labels(&[("__name__", "n"), ("a", "2"), ("x", "r")]),
            labels(&[("__name__", "n"), ("a", "3"), ("x", "r")]),
        ];
        let bind = |m: &Matching| bind(BinaryOp::Add, m, &left, &right);
        let table = bind(&matching(true, &["a"]));
        assert_eq!((table.many, table.one), (vec![0, 1], vec![1, 2]));
        assert!(table.groups[1].is_simple() && !table.has_several_ones);
        let table = bind(&matching(false, &["x"]));
        assert_eq!((table.many, table.one), (vec![0, 1], vec![1, 2]));
        let table = bind(&matching(false, &[]));
        assert_eq!((table.many, table.one), (vec![0, 1], vec![2, 3]));
        let table = bind(&matching(true, &[]));
        assert!(table.has_several_ones && table.has_equal_results);
        assert_eq!(
            table.duplicate_on_one_side([1, 0]).to_string(),
            "found duplicate series for the match group {} on the right hand-side of the \
             operation: [{__name__=\"n\", a=\"2\", x=\"r\"}, {__name__=\"n\", a=\"3\", x=\"r\"}];\
             many-to-many matching not allowed: matching labels must be unique on one side"
        );
    }

    #[test]
    fn labels_are_copied_from_the_one_side() {
        let m = Matching {
            cardinality: MatchCardinality::OneToMany,
            include: vec!["zone".to_owned()],
            ..matching(true, &["a"])
        };
        let one = |zone: &str, pod: &str| labels(&[("a", "1"), ("zone", zone), ("pod", pod)]);
        let many = |b: &str| labels(&[("__name__", "m"), ("a", "1"), ("b", b)]);
        let ones = [one("eu", "p"), one("eu", "q"), one("us", "r")];
        let table = bind(BinaryOp::Mul, &m, &ones, &[many("x"), many("y")]);
        let group = &table.groups[0];
        assert_eq!((group.many.len(), group.variants.len()), (2, 2));
        assert_eq!(group.variants[0].ones[..], [0, 1]);
        let numbers = [group.result(0, 0), group.result(1, 0), group.result(0, 1)];
        assert_eq!(numbers, [0, 1, 2]);
        assert_eq!(
            results(&table),
            [
                r#"{a="1", b="x", zone="eu"}"#,
                r#"{a="1", b="y", zone="eu"}"#,
                r#"{a="1", b="x", zone="us"}"#,
                r#"{a="1", b="y", zone="us"}"#,
            ]
        );
    }

    #[test]
    fn missing_sides_have_results_with_the_matching_labels() {
        let m = Matching {
            fill_left: Some(0.0),
            fill_right: Some(1.0),
            cardinality: MatchCardinality::ManyToOne,
            include: vec!["z".to_owned()],
            ..matching(false, &["b", "z"])
        };
        let left = [labels(&[("a", "1"), ("b", "x")]), labels(&[("a", "2"), ("b", "x")])];
        let right = [labels(&[("a", "1"), ("z", "eu")]), labels(&[("a", "3"), ("z", "us")])];
        let table = bind(BinaryOp::Add, &m, &left, &right);
        assert_eq!(table.groups[0].filling, Some(1));
        assert_eq!((table.groups[1].filling, table.groups[2].filling), (Some(0), None));
        let name = |number: u32| results(&table)[number as usize].clone();
        let group = &table.groups[0];
        assert_eq!(name(group.result(0, 0)), r#"{a="1", b="x", z="eu"}"#);
        assert_eq!(name(group.result(0, 1)), r#"{a="1", b="x"}"#);
        assert_eq!(name(group.result_of_missing(0)), r#"{a="1", z="eu"}"#);
        assert_eq!(name(table.groups[1].result(0, 0)), r#"{a="2", b="x"}"#);
        assert_eq!(name(table.groups[2].result_of_missing(0)), r#"{a="3", z="us"}"#);
    }
}
