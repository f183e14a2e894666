//! Which series a source can have, as far as its labels and its selector prove it.

use model::{Labels, MatchOp, Matcher};

/// Conditions that every series of a source satisfies. The default allows any series.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SeriesScope(Vec<Matcher>);

impl SeriesScope {
    /// The series that satisfy `matchers` where they are stored, and then get `labels`.
    #[must_use]
    pub fn new(labels: &Labels, matchers: &[Matcher]) -> Self {
        let added = labels.iter().map(|(name, value)| Matcher::equal(name, value));
        let stored = matchers.iter().filter(|matcher| labels.get(matcher.name()).is_none());
        Self(added.chain(stored.cloned()).collect())
    }

    /// Whether it is proven that no series is in both, even after the `ignored` labels are removed.
    #[must_use]
    pub fn is_disjoint(&self, other: &Self, ignored: &[String]) -> bool {
        let mut kept = self.0.iter().filter(|own| !ignored.iter().any(|name| name == own.name()));
        kept.any(|own| other.0.iter().any(|other| contradict(own, other)))
    }

    /// Whether it is proven that `matchers` select none of the series.
    #[must_use]
    pub fn excludes(&self, matchers: &[Matcher]) -> bool {
        self.0.iter().any(|own| matchers.iter().any(|other| contradict(own, other)))
    }
}

/// Whether no value satisfies both. Two different open-ended expressions are never proven to.
fn contradict(a: &Matcher, b: &Matcher) -> bool {
    let rejects_all = |allowing: &Matcher, other: &Matcher| {
        allowing.is_positive()
            && match allowing.listed() {
                Some(values) => !values.iter().any(|value| other.matches(value)),
                None => other.op() == MatchOp::NotRegex && other.value() == allowing.value(),
            }
    };
    a.name() == b.name() && (rejects_all(a, b) || rejects_all(b, a))
}

#[cfg(test)]
mod tests {
    use promql::parse::parse_selector;

    use super::*;

    fn scope(selector: &str) -> SeriesScope {
        SeriesScope::new(&Labels::empty(), &parse_selector(selector).unwrap())
    }

    #[test]
    fn scopes_are_disjoint_if_they_contradict_in_a_label_that_is_kept() {
        for (a, b, expected) in [
            ("{r='a'}", "{r='b'}", true),
            ("{r='a'}", "{r!='a'}", true),
            ("{r=~'a|b'}", "{r=~'c.*'}", true),
            ("{r=~'a.*'}", "{r!~'a.*'}", true),
            ("{r=~'a|b'}", "{r=~'b|c'}", false),
            ("{r='a'}", "{s='b'}", false),
            ("{r!='a'}", "{r!='b'}", false),
        ] {
            assert_eq!(scope(a).is_disjoint(&scope(b), &[]), expected, "{a} {b}");
            assert_eq!(scope(b).excludes(&scope(a).0), expected, "{b} {a}");
            assert!(!scope(a).is_disjoint(&scope(b), &["r".to_owned()]));
        }
    }

    #[test]
    fn no_value_satisfies_matchers_that_contradict() {
        let texts = ["", "a", "A", "b", "ab", "a|b", "a|", "a.*", ".+", ".*", "(?i)a", "[ab]"];
        let of_text = |text| MatchOp::ALL.map(|op| Matcher::new("r", op, text).unwrap());
        let matchers: Vec<_> = texts.into_iter().flat_map(of_text).collect();
        for a in &matchers {
            for b in matchers.iter().filter(|b| contradict(a, b)) {
                assert!(!texts.iter().any(|it| a.matches(it) && b.matches(it)), "{a} {b}");
            }
        }
    }

    #[test]
    fn an_added_label_replaces_conditions_on_the_stored_one() {
        let labels = Labels::from_pairs([("r", "a")]);
        assert_eq!(SeriesScope::new(&labels, &scope("{r='b'}").0), scope("{r='a'}"));
    }
}
