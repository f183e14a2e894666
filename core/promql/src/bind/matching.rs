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

use std::ops::Range;
use std::sync::Arc;

use model::labels::NameFilter;
use model::{FailureKind, Labels};
use smallvec::SmallVec;

use super::{DuplicateMap, dropped_labels, match_groups, matched_labels, name_filter};
use crate::ast::{BinaryOp, MatchCardinality, Matching};
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{NameRemoval, Roster, SharedRoster, labels_bytes, series_index};
use crate::row::spanning;

/// A join needs the lives of its series if its variants after the first would give more results than this for each series.
const RESULTS_PER_SERIES_MAX: usize = 4;
/// Fewer results than this cost less than computing the operands first.
const FREE_RESULTS: usize = 1_000;

/// The series of one operand.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JoinSide<'a> {
    pub(crate) roster: &'a SharedRoster,
    /// For each series, the steps from its first value to its last one, if they are known.
    pub(crate) lives: Option<&'a [Range<usize>]>,
}

/// Series of both sides whose matching labels agree.
#[derive(Debug, Default, Clone)]
pub(crate) struct MatchGroup {
    /// Series of the many side, ascending.
    pub(crate) many: SmallVec<u32, 1>,
    /// Series of the one side.
    pub(crate) variants: SmallVec<Variant, 1>,
    /// The variant that stands in where the one side is missing.
    pub(crate) filling: Option<u32>,
    /// The result of a missing many side with the first variant; others follow.
    missing: u32,
}

/// Series of the one side from which the same labels are copied.
#[derive(Debug, Clone)]
pub(crate) struct Variant {
    /// The series; none for labels that only a missing one side has.
    pub(crate) ones: SmallVec<u32, 1>,
    copied: Labels,
    /// The results of a variant after the first, in the order of the many side.
    results: Range<u32>,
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
    /// Result labels. Those with the first variant come first, in the order of the many side. A series without a
    /// partner has no result, so the operators above do nothing for it.
    pub(crate) roster: SharedRoster,
    /// For each series of the many side that has a partner, its result with the first variant.
    first_results: Vec<u32>,
    /// For each result in [`Variant::results`], its series of the many side.
    many_of_results: Vec<u32>,
    /// Whether some group has several series on its one side.
    pub(crate) has_several_ones: bool,
    /// The results that have equal labels, if there are any.
    pub(crate) equal_results: Option<Arc<DuplicateMap>>,
    /// How they are matched.
    pub(crate) matching: Matching,
    ones: SharedRoster,
}

/// What a binary operation makes of labels.
struct Naming<'a> {
    matching: &'a Matching,
    /// The labels that take part in the match, which are those of what is filled in.
    matched: NameFilter<'a>,
    /// What a result keeps of the many side.
    kept: NameFilter<'a>,
    /// What it copies from the one side.
    copied: NameFilter<'a>,
    buffer: Vec<u8>,
}

impl JoinSide<'_> {
    /// The steps at which a series may have a value.
    fn life(self, series: u32) -> Range<usize> {
        self.lives.map_or(0..usize::MAX, |lives| lives[series as usize].clone())
    }
}

impl MatchGroup {
    /// The series of the one side.
    pub(crate) fn ones(&self) -> impl Iterator<Item = u32> {
        self.variants.iter().flat_map(|variant| variant.ones.iter().copied())
    }

    /// Whether the one side has several series.
    pub(crate) fn has_several_ones(&self) -> bool {
        self.ones().nth(1).is_some()
    }

    /// The result of a variant whose many side is missing.
    pub(crate) fn result_of_missing(&self, variant: usize) -> u32 {
        self.missing + series_index(variant)
    }
}

impl MatchTable {
    /// Matches the series of two operands. Returns `None` if there are too many results without their lives.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(crate) fn bind(
        op: BinaryOp,
        is_bool: bool,
        matching: &Matching,
        removal: NameRemoval,
        mut sides: [JoinSide<'_>; 2],
        meter: &mut Meter<'_>,
    ) -> Result<Option<Self>, OpError> {
        if is_swapped(matching) {
            sides.reverse();
        }
        let [many, ones] = sides.map(|side| side.roster);
        let ([many_groups, one_groups], groups) = match_groups(matching, many, ones, meter)?;
        meter.charge(groups * size_of::<MatchGroup>() + 2 * many.len() * size_of::<u32>())?;
        let mut groups = vec![MatchGroup::default(); groups];
        for (series, group) in (0..).zip(&many_groups) {
            groups[*group as usize].many.push(series);
        }
        let drops_name = op.makes_metric() || (is_bool && removal == NameRemoval::Immediate);
        let mut naming = Naming::new(matching, drops_name);
        naming.add_ones(&mut groups, &one_groups, many, ones, meter)?;
        if needs_lives(&groups, sides) {
            return Ok(None);
        }
        let (mut series, mut first_results) = (vec![], Vec::with_capacity(many.len()));
        for (labels, group) in many.series.iter().zip(&many_groups) {
            first_results.push(series_index(series.len()));
            if let Some(variant) = groups[*group as usize].variants.first() {
                series.push(naming.result(labels, variant, meter)?);
            }
        }
        let many_of_results = naming.add_further_results(&mut series, &mut groups, sides, meter)?;
        let is_leaving = is_bool && removal == NameRemoval::Delayed;
        let leaving = vec![true; if is_leaving { series.len() } else { 0 }];
        let roster = SharedRoster::new(Roster { series, leaving });
        Ok(Some(Self {
            has_several_ones: groups.iter().any(MatchGroup::has_several_ones),
            equal_results: DuplicateMap::find(&roster, meter)?.map(Arc::new),
            groups,
            many: many_groups,
            one: one_groups,
            roster,
            first_results,
            many_of_results,
            matching: matching.clone(),
            ones: SharedRoster::clone(ones),
        }))
    }

    /// The group of a series of the many side.
    pub(crate) fn group_of_many(&self, many: u32) -> &MatchGroup {
        &self.groups[self.many[many as usize] as usize]
    }

    /// The result of a series of the many side with a variant of its group; `None` if they never exist together.
    pub(crate) fn result(&self, many: u32, variant: usize) -> Option<u32> {
        if variant == 0 {
            return Some(self.first_results[many as usize]);
        }
        let Range { start, end } = self.group_of_many(many).variants[variant].results;
        let position = self.many_of_results[start as usize..end as usize].binary_search(&many);
        Some(start + series_index(position.ok()?))
    }

    /// A number that is equal for those results of `group` that must not have values at the same step; `None` if `result`
    /// conflicts with no other.
    pub(crate) fn conflict_key(&self, group: &MatchGroup, result: u32) -> Option<u32> {
        if group.many.len() < 2 {
            return None;
        }
        if self.matching.cardinality == MatchCardinality::OneToOne {
            return Some(0);
        }
        let equal = self.equal_results.as_ref()?;
        Some(equal.of[result as usize]).filter(|place| equal.sharers[*place as usize] > 1)
    }

    /// Whether the row of a series of the one side can affect a result, or cause an error.
    pub(crate) fn needs_one(&self, one: u32) -> bool {
        let group = &self.groups[self.one[one as usize] as usize];
        !group.many.is_empty() || group.has_several_ones() || self.matching.fill_left.is_some()
    }

    /// Whether missing values of either side are filled in.
    pub(crate) const fn has_filling(&self) -> bool {
        self.matching.fill_left.is_some() || self.matching.fill_right.is_some()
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
        let group = matched_labels(&self.matching).select(labels[0]).to_labels();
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

/// Whether `groups` have too many results, and the lives of the many side or the one side are still unknown.
fn needs_lives(groups: &[MatchGroup], sides: [JoinSide<'_>; 2]) -> bool {
    let [many, ones] = sides;
    let is_live = |variant: &&Variant| variant.ones.iter().any(|one| !ones.life(*one).is_empty());
    let further =
        |it: &MatchGroup| it.many.len() * it.variants.iter().skip(1).filter(is_live).count();
    let series = many.roster.len() + ones.roster.len();
    sides.iter().any(|side| side.lives.is_none())
        && groups.iter().map(further).sum::<usize>()
            > FREE_RESULTS + RESULTS_PER_SERIES_MAX * series
}

fn is_swapped(matching: &Matching) -> bool {
    matching.cardinality == MatchCardinality::OneToMany
}

impl<'a> Naming<'a> {
    fn new(matching: &'a Matching, drops_name: bool) -> Self {
        let names = |names: &'a [String]| names.iter().map(String::as_str);
        let dropped = dropped_labels(drops_name);
        let kept = match matching.cardinality {
            MatchCardinality::OneToOne => {
                name_filter(names(&matching.labels), matching.is_on, dropped)
            }
            _ => name_filter(names(&matching.include), false, dropped),
        };
        let copied = NameFilter::only(names(&matching.include));
        Self { matching, matched: matched_labels(matching), kept, copied, buffer: vec![] }
    }

    /// Gives the groups their variants.
    fn add_ones(
        &mut self,
        groups: &mut [MatchGroup],
        one_groups: &[u32],
        many: &Roster,
        ones: &Roster,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        for ((series, labels), group) in (0..).zip(&ones.series).zip(one_groups) {
            let group = &mut groups[*group as usize];
            let variant = self.variant_of(group, labels, meter)?;
            group.variants[variant].ones.push(series);
        }
        if self.matching.fill_right.is_some() {
            for group in groups {
                let Some(first) = group.many.first() else { continue };
                let filled = self.matched.select(&many.series[*first as usize]).to_labels();
                group.filling = Some(series_index(self.variant_of(group, &filled, meter)?));
            }
        }
        Ok(())
    }

    /// The variant of `group` for a series of the one side; a new one if there is none.
    fn variant_of(
        &mut self,
        group: &mut MatchGroup,
        one: &Labels,
        meter: &mut Meter<'_>,
    ) -> Result<usize, OpError> {
        meter.values(group.variants.len())?;
        let copied = self.copied.select(one);
        let is_equal = |known: &Variant| known.copied.encoded() == copied.encoded();
        if let Some(known) = group.variants.iter().position(is_equal) {
            return meter.series(size_of::<u32>()).map(|()| known);
        }
        let copied = copied.to_labels();
        meter.series(labels_bytes(&copied))?;
        group.variants.push(Variant { ones: SmallVec::new(), copied, results: 0..0 });
        Ok(group.variants.len() - 1)
    }

    /// Appends and numbers the results with variants after the first, and those of a missing many side. `sides` are
    /// the many side and the one side. Returns [`MatchTable::many_of_results`].
    fn add_further_results(
        &mut self,
        results: &mut Vec<Labels>,
        groups: &mut [MatchGroup],
        sides: [JoinSide<'_>; 2],
        meter: &mut Meter<'_>,
    ) -> Result<Vec<u32>, OpError> {
        let [many, ones] = sides;
        let mut many_of_results = vec![];
        for group in groups {
            for (number, variant) in (0..).zip(&mut group.variants).skip(1) {
                meter.values(group.many.len())?;
                let start = series_index(results.len());
                many_of_results.resize(results.len(), 0);
                let life = match group.filling == Some(number) {
                    true => 0..usize::MAX,
                    false => variant.ones.iter().map(|one| ones.life(*one)).fold(0..0, spanning),
                };
                let meets = |other: Range<usize>| other.start < life.end && life.start < other.end;
                for series in group.many.iter().filter(|series| meets(many.life(**series))) {
                    let labels = &many.roster.series[*series as usize];
                    results.push(self.result(labels, variant, meter)?);
                    many_of_results.push(*series);
                }
                variant.results = start..series_index(results.len());
            }
            group.missing = series_index(results.len());
            let Some(one) = self.matching.fill_left.and_then(|_| group.ones().next()) else {
                continue;
            };
            let filled = self.matched.select(&ones.roster.series[one as usize]).to_labels();
            for variant in &group.variants {
                results.push(self.result(&filled, variant, meter)?);
            }
        }
        meter.charge(size_of_val(many_of_results.as_slice()))?;
        Ok(many_of_results)
    }

    /// The labels of a result, which are charged.
    fn result(
        &mut self,
        many: &Labels,
        variant: &Variant,
        meter: &mut Meter<'_>,
    ) -> Result<Labels, OpError> {
        let labels = self.kept.select(many).union(&variant.copied, &mut self.buffer);
        meter.series(labels_bytes(&labels))?;
        Ok(labels)
    }
}

#[cfg(test)]
mod tests;
