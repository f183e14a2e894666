//! The series to which `extra_label` and `extra_filters[]` restrict a request, as in VictoriaMetrics: those that have all
//! the labels, and match any of the filters. The matchers of a login apply in addition, so no parameter can widen them.
//!
//! A selector cannot express alternatives, so they are divided into *parts* that share no series:
//!
//! ```text
//!  {team="a"} or {env="dev"}   ─►   {team="a"}, {env="dev", team!="a"}
//! ```
//!
//! A fragment runs once for each part, and the results are merged like those of partitions. Caches, the archive and
//! sources see only ordinary matchers.

use std::hash::{Hash, Hasher};

use chassis::blocking::regex_budget;
use chassis::form::{Form, bad_data, bad_parameter};
use model::labels::METRIC_NAME;
use model::matcher::satisfies;
use model::{Failure, Labels, MatchOp, Matcher};
use promql::check::selects_all;
use promql::parse::parse_selector_within;

const EXTRA_FILTERS: &str = "extra_filters[]";

/// The most parts. Each multiplies the fragments of a query.
const PARTS_MAX: usize = 64;

/// The most matchers in all parameters together.
const MATCHERS_MAX: usize = 256;

/// The most text in all parameters together. A list of 10,000 names fits.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The most memory for the copies of the matchers that the selectors of one request get.
const COPIES_BYTES_MAX: usize = 16 << 20;

/// The series that a request may read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SeriesFilter {
    /// Empty without a restriction. No series matches two of them.
    parts: Vec<Vec<Matcher>>,
}

impl SeriesFilter {
    /// No restriction.
    pub(crate) const NONE: Self = Self { parts: Vec::new() };

    pub(crate) fn parts(&self) -> &[Vec<Matcher>] {
        &self.parts
    }

    /// Allows the series that satisfy all `matchers`.
    pub(crate) fn of(matchers: &[Matcher]) -> Self {
        if matchers.is_empty() { Self::NONE } else { Self { parts: vec![matchers.to_vec()] } }
    }

    /// Reads the parameters and the login's matchers. An empty value is an error, since it may be a proxy's unset variable.
    ///
    /// # Errors
    /// When a parameter is invalid, or they exceed a limit.
    pub(crate) fn read(form: &Form) -> Result<Self, Failure> {
        let login = form.login_matchers();
        let (labels, filters) = (form.extra_labels()?, form.extra_filters()?);
        if labels.is_empty() && filters.is_empty() {
            return Ok(Self::of(login));
        }
        let bytes: usize = labels.iter().chain(&filters).map(|text| text.len()).sum();
        if bytes > TEXT_BYTES_MAX || filters.len() > PARTS_MAX {
            return Err(too_complex());
        }
        let labels = labels.into_iter().map(label).collect::<Result<Vec<_>, _>>()?;
        let mut budget = regex_budget();
        let filters = filters.into_iter().map(|text| parse_selector_within(text, &mut budget));
        let filters = filters.collect::<Result<Vec<_>, _>>();
        let filters = filters.map_err(|errors| bad_parameter(EXTRA_FILTERS, errors))?;
        if labels.len() + filters.iter().map(Vec::len).sum::<usize>() > MATCHERS_MAX {
            return Err(too_complex());
        }
        let parts = if filters.is_empty() { vec![vec![]] } else { disjoint(&filters)? };
        let required = both(&labels, login);
        Ok(Self { parts: parts.iter().map(|part| both(part, &required)).collect() })
    }

    /// Replaces the matchers of each part. `rewrite` returns `None` for a part that allows no series.
    pub(crate) fn rewritten(self, rewrite: impl Fn(&[Matcher]) -> Option<Vec<Matcher>>) -> Self {
        let parts: Vec<_> = self.parts.iter().filter_map(|part| rewrite(part)).collect();
        if self.restricts() && parts.is_empty() {
            // No parts would allow everything, so this is a contradiction.
            let unnamed = Matcher::equal(METRIC_NAME, "");
            return Self::of(&[unnamed.negated(), unnamed]);
        }
        Self { parts }
    }

    /// Whether there is any restriction.
    pub(crate) const fn restricts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Whether the request may read a series.
    pub(crate) fn allows(&self, labels: &Labels) -> bool {
        !self.restricts() || self.parts.iter().any(|part| satisfies(labels, part))
    }

    /// The matchers that every allowed series satisfies.
    pub(crate) fn required(&self) -> Vec<Matcher> {
        let first = self.parts.first().into_iter().flatten();
        first.filter(|it| self.parts.iter().all(|part| part.contains(it))).cloned().collect()
    }

    /// Selectors that share no series, and together select the allowed series of `selector`.
    pub(crate) fn narrow(&self, selector: &[Matcher]) -> Vec<Vec<Matcher>> {
        if !self.restricts() {
            return vec![selector.to_vec()];
        }
        let narrow = |part: &Vec<Matcher>| {
            let mut matchers = both(selector, part);
            // A source that has Prometheus' API rejects a selector whose matchers all match the empty value.
            if selects_all(&matchers) {
                matchers.extend(Matcher::new(METRIC_NAME, MatchOp::NotEqual, "").ok());
            }
            matchers
        };
        self.parts.iter().map(narrow).collect()
    }

    /// The same for the `match[]` selectors of a list, where none stands for all series.
    ///
    /// # Errors
    /// As [`Self::check_selectors`].
    pub(crate) fn narrow_all(&self, sets: Vec<Vec<Matcher>>) -> Result<Vec<Vec<Matcher>>, Failure> {
        self.check_selectors(sets.len())?;
        Ok(if !self.restricts() {
            sets
        } else if sets.is_empty() {
            self.narrow(&[])
        } else {
            sets.iter().flat_map(|set| self.narrow(set)).collect()
        })
    }

    /// Checks that `count` selectors can be narrowed.
    ///
    /// # Errors
    /// When that would take too much memory.
    pub(crate) fn check_selectors(&self, count: usize) -> Result<(), Failure> {
        let bytes = |it: &Matcher| size_of::<Matcher>() + it.name().len() + it.value().len();
        let bytes: usize = self.parts.iter().flatten().map(bytes).sum();
        if bytes.saturating_mul(count) > COPIES_BYTES_MAX {
            let text = format!(
                "extra_label, extra_filters[] and the login's matchers are too large for {count} selectors"
            );
            return Err(bad_data(text));
        }
        Ok(())
    }
}

impl Hash for SeriesFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for matcher in self.parts.iter().flatten() {
            (matcher.name(), matcher.op(), matcher.value()).hash(state);
        }
    }
}

fn label(text: &str) -> Result<Matcher, Failure> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok(Matcher::equal(name, value)),
        _ => Err(bad_parameter("extra_label", format!("expected NAME=VALUE, got {text:?}"))),
    }
}

/// The matchers of both, without repeating those of `first`.
pub(crate) fn both(first: &[Matcher], second: &[Matcher]) -> Vec<Matcher> {
    first.iter().chain(second.iter().filter(|it| !first.contains(it))).cloned().collect()
}

/// Each alternative without the series of those before it.
fn disjoint(alternatives: &[Vec<Matcher>]) -> Result<Vec<Vec<Matcher>>, Failure> {
    let mut parts = vec![];
    for (position, alternative) in alternatives.iter().enumerate() {
        let mut pieces = vec![alternative.clone()];
        for earlier in &alternatives[..position] {
            let rest = pieces.into_iter().flat_map(|piece| without(piece, earlier));
            pieces = rest.take(PARTS_MAX + 1).collect();
            if parts.len() + pieces.len() > PARTS_MAX {
                return Err(too_complex());
            }
        }
        parts.extend(pieces);
    }
    Ok(parts)
}

/// Divides the series of `piece` that do not match `other` by the first matcher that they fail.
fn without(mut piece: Vec<Matcher>, other: &[Matcher]) -> Vec<Vec<Matcher>> {
    let contradict = |a: &Matcher, b: &Matcher| {
        a.op() == MatchOp::Equal && a.name() == b.name() && !b.matches(a.value())
    };
    if piece.iter().any(|a| other.iter().any(|b| contradict(a, b) || contradict(b, a))) {
        return vec![piece];
    }
    let mut pieces = vec![];
    for matcher in other {
        if !piece.contains(matcher) {
            pieces.push(both(&piece, &[matcher.negated()]));
            piece.push(matcher.clone());
        }
    }
    pieces
}

fn too_complex() -> Failure {
    bad_data(format!(
        "extra_label and extra_filters[] are limited to {TEXT_BYTES_MAX} bytes, {MATCHERS_MAX} matchers and {PARTS_MAX} \
         alternatives, and overlapping alternatives count several times; combine them with a regular expression"
    ))
}

#[cfg(test)]
mod tests {
    use promql::parse::parse_selector;
    use proptest::prelude::{Strategy, prop, prop_assert_eq, proptest};

    use super::*;
    use crate::federation::external_labels::ExternalLabels;

    const NAMES: [&str; 3] = ["a", "b", "c"];
    const VALUES: [&str; 3] = ["", "1", "2"];

    fn matcher() -> impl Strategy<Value = Matcher> {
        let (name, value) = (0..NAMES.len(), 0..VALUES.len());
        (name, 0..MatchOp::ALL.len(), value).prop_map(|(name, op, value)| {
            Matcher::new(NAMES[name], MatchOp::ALL[op], VALUES[value]).unwrap()
        })
    }

    proptest! {
        #[test]
        fn a_series_of_any_alternative_is_in_exactly_one_part(
            alternatives in prop::collection::vec(prop::collection::vec(matcher(), 0..4), 1..5),
            values in prop::collection::vec(0..VALUES.len(), 3),
        ) {
            let value = |name: &str| VALUES[values[NAMES.iter().position(|it| *it == name).unwrap()]];
            let matching = |sets: &[Vec<Matcher>]| {
                sets.iter().filter(|set| set.iter().all(|it| it.matches(value(it.name())))).count()
            };
            let parts = disjoint(&alternatives).unwrap();
            prop_assert_eq!(matching(&parts), matching(&alternatives).min(1));
        }
    }

    #[test]
    fn a_matcher_on_an_added_label_sees_its_configured_value() {
        let series = Labels::from_pairs([("__name__", "up"), ("team", "a")]);
        let added = ExternalLabels::new(Labels::from_pairs([("region", "eu")]));
        for (alternatives, is_allowed) in [
            (vec![], true),
            (vec![r#"{region="eu"}"#], true),
            (vec![r#"{region="eu", team="b"}"#], false),
            (vec![r#"{region!="eu", team="a"}"#], false),
            (vec![r#"{region="us"}"#, r#"{team="a"}"#], true),
            (vec![r#"{region!="eu", team="a"}"#, r#"{team="b"}"#], false),
        ] {
            let sets: Vec<_> = alternatives.iter().map(|it| parse_selector(it).unwrap()).collect();
            let filter = SeriesFilter { parts: disjoint(&sets).unwrap() };
            let stored = filter.rewritten(|part| added.matchers(part));
            assert_eq!(stored.allows(&series), is_allowed, "{alternatives:?}");
        }
    }

    #[test]
    fn only_overlapping_alternatives_multiply() {
        let alternatives = |count: usize, name: fn(usize) -> String| {
            let one = |i: usize| {
                let equal =
                    |prefix| Matcher::equal(&format!("{prefix}{}", name(i)), &i.to_string());
                vec![equal("a"), equal("b")]
            };
            disjoint(&(0..count).map(one).collect::<Vec<_>>()).map(|parts| parts.len()).ok()
        };
        assert_eq!(alternatives(64, |_| String::new()), Some(64));
        assert_eq!(alternatives(6, |i| i.to_string()), Some(63));
        assert_eq!(alternatives(7, |i| i.to_string()), None);
    }
}
