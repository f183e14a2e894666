//! A regular expression that takes texts apart, and templates that put the parts together, as `label_replace`
//! and relabeling need them.
//!
//! `(.*)` and long lists of names are what people write most. These need no automaton, not even for their groups.

mod search;

use std::sync::{Arc, LazyLock};

use regex::{Captures, Regex};
pub use search::GoSearch;

use super::automaton::Automaton;
use super::value_set::ValueSet;
use super::{MatcherError, REGEX_BYTES_MAX};

/// An expression of Go's dialect, which has to match a whole text.
#[derive(Debug, Clone)]
pub struct GoRegex {
    /// What the expression matches, if it only lists that.
    set: Option<Arc<ValueSet>>,
    groups: Groups,
}

/// The groups of an expression, the whole match among them.
#[derive(Debug, Clone)]
enum Groups {
    /// So many, each of which takes the whole text.
    Whole(usize),
    /// The expression says what each takes.
    Parts(Arc<Regex>),
}

/// What the groups of an expression took of a text.
#[derive(Debug)]
pub struct GoCaptures<'t> {
    text: &'t str,
    /// `None` if each took all.
    parts: Option<Captures<'t>>,
}

/// A template in which `$1`, `${name}` and the like stand for what the groups of an expression match, and `$$` for a
/// dollar.
#[derive(Debug, Clone)]
pub struct GoTemplate {
    pieces: Vec<Piece>,
}

#[derive(Debug, Clone)]
enum Piece {
    Text(Box<str>),
    Group(usize),
}

/// What Go takes for a reference (`regexp.Regexp.Expand`): as many letters, digits and underscores as there are. A
/// dollar before anything else is a dollar.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$(?:\$|\{([\pL\p{Nd}_]+)\}|([\pL\p{Nd}_]+))").expect("it is a constant")
});

impl GoRegex {
    /// Compiles `text`.
    ///
    /// # Errors
    /// When it is no regular expression, or one of absurd size.
    pub fn new(text: &str) -> Result<Self, MatcherError> {
        Self::with_size_limit(text, REGEX_BYTES_MAX)
    }

    /// The same with a limit of its own for the automaton, in bytes.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_size_limit(text: &str, bytes_max: usize) -> Result<Self, MatcherError> {
        let set = ValueSet::read(text).map(Arc::new);
        let groups = match set.as_ref().and_then(|_| whole_groups(text)) {
            Some(groups) => Groups::Whole(groups),
            None => Groups::Parts(Automaton::new(text, bytes_max)?.regex),
        };
        Ok(Self { set, groups })
    }

    /// Reads a template for what this expression matches. Groups that it does not have are empty.
    #[must_use]
    pub fn template(&self, text: &str) -> GoTemplate {
        let mut pieces = vec![];
        let mut end = 0;
        for reference in REFERENCE.captures_iter(text) {
            let [whole, braced, bare] = [0, 1, 2].map(|part| reference.get(part));
            let Some(whole) = whole else { continue };
            pieces.push(Piece::Text(text[end..whole.start()].into()));
            end = whole.end();
            match braced.or(bare) {
                Some(name) => pieces.extend(self.group(name.as_str()).map(Piece::Group)),
                None => pieces.push(Piece::Text("$".into())),
            }
        }
        pieces.push(Piece::Text(text[end..].into()));
        GoTemplate { pieces }
    }

    /// Takes `text` apart; `None` when the expression does not match.
    #[must_use]
    pub fn captures<'t>(&self, text: &'t str) -> Option<GoCaptures<'t>> {
        if self.set.as_ref().is_some_and(|set| !set.contains(text)) {
            return None;
        }
        let parts = match &self.groups {
            Groups::Whole(_) => None,
            Groups::Parts(regex) => Some(regex.captures(text)?),
        };
        Some(GoCaptures { text, parts })
    }

    /// `template` with the parts of `text`; `None` when the expression does not match.
    #[must_use]
    pub fn expand(&self, text: &str, template: &GoTemplate) -> Option<String> {
        self.captures(text).map(|captures| captures.expand(template))
    }

    /// The group of a number or a name. A number with a leading zero is a name.
    fn group(&self, name: &str) -> Option<usize> {
        let is_number =
            name == "0" || !name.starts_with('0') && name.bytes().all(|b| b.is_ascii_digit());
        let number = || name.parse().ok();
        match &self.groups {
            Groups::Whole(groups) if is_number => number().filter(|group| group < groups),
            Groups::Whole(_) => None,
            Groups::Parts(regex) if is_number => {
                number().filter(|group| *group < regex.captures_len())
            }
            Groups::Parts(regex) => regex.capture_names().position(|group| group == Some(name)),
        }
    }
}

impl GoCaptures<'_> {
    /// A template of the same expression with these parts.
    #[must_use]
    pub fn expand(&self, template: &GoTemplate) -> String {
        let part = |group: usize| match &self.parts {
            Some(parts) => parts.get(group).map_or("", |found| found.as_str()),
            None => self.text,
        };
        let pieces = template.pieces.iter().map(|piece| match piece {
            Piece::Text(text) => text,
            Piece::Group(group) => part(*group),
        });
        pieces.collect()
    }
}

/// How many groups a list has, the whole match among them, if each takes the whole text: `a|b`, `(a|b)`, `(.*)`.
fn whole_groups(list: &str) -> Option<usize> {
    if !list.contains('(') {
        return Some(1);
    }
    let inside = list.strip_prefix('(')?.strip_suffix(')')?;
    (!inside.contains('(') && ValueSet::read(inside).is_some()).then_some(2)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn templates_are_those_of_go() {
        let regex = GoRegex::new("(?P<first>a+)-(b*)(?P<_1>c)?").unwrap();
        for (template, expected) in [
            ("$2.${first}.$none$$", "b.aa.$"),
            ("$0 $1x ${1}x", "aa-b  aax"),
            ("$01|$00|$3|$4|$99999999999999999999", "||||"),
            ("${first-x}|${}|${1|$-|$", "${first-x}|${}|${1|$-|$"),
            ("$é|$éa|${é}a|$_1", "||a|"),
            ("$$1$$$1", "$1$aa"),
            ("$1-$2", "aa-b"),
            ("$1$2", "aab"),
            ("$1²", "aa²"),
        ] {
            let expanded = regex.expand("aa-b", &regex.template(template));
            assert_eq!(expanded.as_deref(), Some(expected), "{template}");
        }
        assert_eq!(regex.expand("aa-bd", &regex.template("$1")), None);
        assert!(GoRegex::new("a)(b").is_err());
    }
    #[test]
    fn a_list_of_machines_may_be_long_and_have_a_group() {
        let names: Vec<_> = (0..20_000).map(|i| format!("web-{i}.example.org")).collect();
        let regex = GoRegex::new(&format!("({})", names.join("|"))).unwrap();
        let template = regex.template("$1:$0");
        let expanded = |text| regex.expand(text, &template);
        assert_eq!(expanded(&names[7]).as_deref(), Some("web-7.example.org:web-7.example.org"));
        assert_eq!(expanded("web-20000.example.org"), None);
    }

    proptest! {
        #[test]
        fn lists_have_the_groups_of_their_automaton(
            expression in r"\(?[ab|]?([ab.|]|\\\.|\.\*|\(a\|\.\)){0,5}\)?", value in "[ab.]{0,3}",
        ) {
            let Ok(regex) = GoRegex::new(&expression) else { return Ok(()) };
            let parts = GoRegex {
                set: None,
                groups: Groups::Parts(Automaton::new(&expression, REGEX_BYTES_MAX).unwrap().regex),
            };
            let expand = |regex: &GoRegex| regex.expand(&value, &regex.template("$0|$1|$2|$3|$name"));
            prop_assert_eq!(expand(&regex), expand(&parts), "{}", expression);
        }
    }
}
