//! Expressions that only list values: `a|b|c`, `web-(1|2)\.example`, `(a|b):.*`.
//!
//! Dashboards send *All* as the names of all machines, and an autoscaler makes thousands of them. Such a list becomes a
//! sorted set instead of an automaton: it is read in one pass, searched by bisection, and an index can look up each
//! member instead of testing every value that it has.
//!
//! People also list names without escaping their dots: `web-1.example|web-2.example`. Each such dot may be any character,
//! so these members are found by a value with dots in the same places.

use std::collections::BTreeMap;

use super::dialect;

/// Bytes that the members of an expression may take beyond those of a plain list of its length. `(a|b)(a|b)(a|b)…`
/// doubles them with each group.
const PRODUCT_BYTES_MAX: usize = 1 << 20;

/// How deep groups may be nested. Nobody nests a list deeper.
const NESTING_MAX: u32 = 16;

/// In how many ways the dots of members may lie. Names of one kind need a few, IP addresses 27.
const LAYOUTS_MAX: usize = 64;

/// The characters that do not stand for themselves.
pub(super) const SPECIAL: [char; 14] =
    ['\\', '.', '+', '*', '?', '(', ')', '|', '[', ']', '{', '}', '^', '$'];

/// The values that match an expression.
#[derive(Debug, Default)]
pub(super) struct ValueSet {
    /// Members in full: sorted, each once.
    exact: Vec<Box<str>>,
    /// Whatever begins with one of these and is longer is a member, too. Sorted; none begins with another.
    beginnings: Vec<Box<str>>,
    /// Members of which some characters may be any.
    dotted: Vec<DottedMembers>,
    /// The approximate memory of the members.
    pub(super) bytes: usize,
}

/// Members with unescaped dots in the same places.
#[derive(Debug)]
struct DottedMembers {
    /// The places, as numbers of characters. They ascend.
    dots: Vec<usize>,
    /// Sorted, each once.
    texts: Vec<Box<str>>,
}

/// A member in the making.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Member {
    text: String,
    /// Where in the text dots stand for any character. They ascend.
    dots: Vec<usize>,
    /// Whether at least one more character has to follow, whichever.
    goes_on: bool,
}

/// Reads an expression from left to right.
struct Reader<'a> {
    /// What has not been read yet.
    rest: &'a str,
    /// Bytes that members may still take.
    room: usize,
}

impl ValueSet {
    /// The set that `expression` lists, in Go's dialect and matching whole values; `None` when it is no list, or not
    /// valid.
    pub(super) fn read(expression: &str) -> Option<Self> {
        // No plain list has more members than characters.
        let room = expression.len().saturating_mul(size_of::<Member>());
        let room = room.saturating_add(PRODUCT_BYTES_MAX);
        let mut reader = Reader { rest: expression, room };
        let members = reader.alternatives(0)?;
        let bytes = members.iter().map(|it| size_of::<Box<str>>() + it.text.len()).sum();
        let (mut beginnings, mut exact) = (Vec::new(), Vec::new());
        let mut dotted = BTreeMap::<Vec<usize>, Vec<Box<str>>>::new();
        for Member { text, dots, goes_on } in members {
            let kind = match (goes_on, dots.is_empty()) {
                (false, true) => &mut exact,
                (true, true) => &mut beginnings,
                (false, false) => {
                    let characters = dots.iter().map(|dot| text[..*dot].chars().count());
                    dotted.entry(characters.collect()).or_default()
                }
                (true, false) => return None,
            };
            kind.push(text.into_boxed_str());
        }
        if dotted.len() > LAYOUTS_MAX {
            return None;
        }
        exact.sort_unstable();
        exact.dedup();
        beginnings.sort_unstable();
        beginnings.dedup_by(|next, kept| next.starts_with(&**kept));
        let dotted = dotted.into_iter().map(|(dots, mut texts)| {
            texts.sort_unstable();
            texts.dedup();
            DottedMembers { dots, texts }
        });
        Some(Self { exact, beginnings, dotted: dotted.collect(), bytes })
    }

    pub(super) fn contains(&self, value: &str) -> bool {
        let is_exact = || self.exact.binary_search_by(|member| (**member).cmp(value)).is_ok();
        // Texts that sort between a beginning and `value` share that beginning, so only the last one before can match.
        let before = self.beginnings.partition_point(|beginning| **beginning < *value);
        let has_begun = || before > 0 && value.starts_with(&*self.beginnings[before - 1]);
        is_exact() || has_begun() || self.dotted.iter().any(|members| members.contain(value))
    }

    /// Whether every value that is not empty is a member.
    pub(super) fn has_all_nonempty(&self) -> bool {
        self.beginnings.first().is_some_and(|beginning| beginning.is_empty())
    }

    /// All members; `None` when there is more than can be listed.
    pub(super) fn members(&self) -> Option<&[Box<str>]> {
        (self.beginnings.is_empty() && self.dotted.is_empty()).then_some(&self.exact)
    }
}

impl DottedMembers {
    fn contain(&self, value: &str) -> bool {
        let mut dots = self.dots.iter().peekable();
        let dot = |(i, c)| if dots.next_if(|dot| **dot == i).is_some() { '.' } else { c };
        let mut text = String::with_capacity(value.len());
        text.extend(value.chars().enumerate().map(dot));
        // A value that ends before the last dot is no text of theirs: they are all longer.
        self.texts.binary_search_by(|member| (**member).cmp(&text)).is_ok()
    }
}

impl Reader<'_> {
    /// What stands between two parentheses, or the whole expression.
    fn alternatives(&mut self, nesting: u32) -> Option<Vec<Member>> {
        let mut members = vec![Member::default()];
        // Where the members of the current alternative begin.
        let mut start = 0;
        loop {
            let plain = self.rest.find(SPECIAL).unwrap_or(self.rest.len());
            let (text, rest) = self.rest.split_at(plain);
            self.append(&mut members[start..], text)?;
            let mut after = rest.chars();
            let Some(special) = after.next() else { return (nesting == 0).then_some(members) };
            self.rest = after.as_str();
            match special {
                '|' => {
                    self.take_room(size_of::<Member>())?;
                    start = members.len();
                    members.push(Member::default());
                }
                '(' => {
                    let inside = self.group(nesting)?;
                    self.combine(&mut members, start, &inside)?;
                }
                '.' => {
                    let any = self.any()?;
                    self.combine(&mut members, start, &any)?;
                }
                '\\' if !self.rest.is_empty() => {
                    let (c, length) = dialect::escaped(self.rest).ok()?;
                    self.rest = &self.rest[length..];
                    self.append(&mut members[start..], c.encode_utf8(&mut [0; 4]))?;
                }
                ')' => return (nesting > 0).then_some(members),
                // The whole value has to match anyway.
                '^' if nesting == 0 && members[start..] == [Member::default()] => {}
                '$' if nesting == 0 && (self.rest.is_empty() || self.rest.starts_with('|')) => {}
                // Repetitions, character classes, and what is not valid.
                _ => return None,
            }
        }
    }

    /// A group whose parenthesis has been read.
    fn group(&mut self, nesting: u32) -> Option<Vec<Member>> {
        if let Some(flags) = self.rest.strip_prefix('?') {
            self.rest = flags.strip_prefix(':')?;
        }
        if nesting == NESTING_MAX { None } else { self.alternatives(nesting + 1) }
    }

    /// `.`, `.*` or `.+`, whose dot has been read.
    fn any(&mut self) -> Option<Vec<Member>> {
        let something = Member { goes_on: true, ..Member::default() };
        let mut after = self.rest.chars();
        let all = match after.next() {
            Some('+') => vec![something],
            Some('*') => vec![Member::default(), something],
            Some('?' | '{') => return None,
            _ => return Some(vec![Member { text: ".".into(), dots: vec![0], goes_on: false }]),
        };
        self.rest = after.as_str();
        Some(all)
    }

    /// Puts `text` behind each of `members`.
    fn append(&mut self, members: &mut [Member], text: &str) -> Option<()> {
        if text.is_empty() {
            return Some(());
        }
        self.take_room(members.len().checked_mul(text.len())?)?;
        for member in members {
            if member.goes_on {
                return None;
            }
            member.text.push_str(text);
        }
        Some(())
    }

    /// Puts each of `ends` behind each of the `members` from `start` on.
    fn combine(&mut self, members: &mut Vec<Member>, start: usize, ends: &[Member]) -> Option<()> {
        for Member { text, dots, goes_on } in members.split_off(start) {
            for end in ends {
                if goes_on && *end != Member::default() {
                    return None;
                }
                let dots_bytes = (dots.len() + end.dots.len()) * size_of::<usize>();
                self.take_room(size_of::<Member>() + text.len() + end.text.len() + dots_bytes)?;
                let end_dots = end.dots.iter().map(|dot| text.len() + dot);
                members.push(Member {
                    dots: dots.iter().copied().chain(end_dots).collect(),
                    text: [text.as_str(), &end.text].concat(),
                    goes_on: goes_on || end.goes_on,
                });
            }
        }
        Some(())
    }

    fn take_room(&mut self, bytes: usize) -> Option<()> {
        self.room = self.room.checked_sub(bytes)?;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};
    use regex::Regex;

    use super::*;

    /// The members, and the beginnings with an ellipsis.
    fn read(expression: &str) -> Option<String> {
        let set = ValueSet::read(expression)?;
        let beginnings = set.beginnings.iter().map(|text| format!("{text}…"));
        let all: Vec<String> =
            set.exact.iter().map(ToString::to_string).chain(beginnings).collect();
        Some(all.join(" "))
    }

    #[test]
    fn lists_are_read_as_dashboards_and_people_write_them() {
        for (expression, expected) in [
            ("b|a|b", "a b"),
            ("(a|b)", "a b"),
            ("(?:a|b)", "a b"),
            ("^(a|b)$", "a b"),
            ("^a$|^b$", "a b"),
            ("((a)|(b|c))", "a b c"),
            ("web-(a|b)-eu", "web-a-eu web-b-eu"),
            ("(a|b)(1|2)", "a1 a2 b1 b2"),
            (r"10\.0\.0\.1:9100|a\-b", "10.0.0.1:9100 a-b"),
            (r"a\|b|\x41\(\\", r"A(\ a|b"),
            ("é|日本", "é 日本"),
            ("(a|b):.*", "a: b: a:… b:…"),
            ("a.+|ab.+|b", "b a…"),
            ("(a|b.*)", "a b b…"),
        ] {
            assert_eq!(read(expression).as_deref(), Some(expected), "{expression}");
        }
        assert_eq!(ValueSet::read("|a").unwrap().members().unwrap(), ["".into(), "a".into()]);
    }

    #[test]
    fn a_dot_that_is_not_escaped_is_any_character() {
        let names = |i| format!("node-{i}.example.net");
        let list: Vec<String> = (0..20_000).map(names).collect();
        let set = ValueSet::read(&list.join("|")).unwrap();
        for (value, expected) in [
            ("node-19999.example.net", true),
            ("node-7-example.net", true),
            ("node-7é日net", false),
            ("node-7éexample日net", true),
            ("node-20000.example.net", false),
            ("node-7.example", false),
        ] {
            assert_eq!(set.contains(value), expected, "{value}");
        }
        assert_eq!(set.members(), None);
    }

    proptest! {
        #[test]
        fn a_set_has_what_its_expression_matches(
            expression in r"[ab|]?([ab.|]|\\\.|\.\*|\(a\|\.\)){0,8}",
            values in prop::collection::vec("[ab.é]{0,5}", 20),
        ) {
            let Some(set) = ValueSet::read(&expression) else { return Ok(()) };
            let regex = Regex::new(&format!("^(?s:{expression})$")).unwrap();
            for value in values {
                prop_assert_eq!(set.contains(&value), regex.is_match(&value), "{} {}", expression, value);
            }
        }
    }

    #[test]
    fn what_is_no_list_is_left_to_the_automaton() {
        for expression in [
            "a+", "a|b*", "(a|b)?", "a.?b", "[ab]", "(?i)a", "(?P<x>a)", r"\d", r"\ba", "a{2}",
            "a.*b", "(a.+)b", "a.*?", "a$b", "b^a", "(^a)", "(a", "a)", "a\\", "*", "|*", r"\Qa\E",
        ] {
            assert_eq!(read(expression), None, "{expression}");
        }
        assert_eq!(read(&"(".repeat(1 << 20)), None);
        assert_eq!(read(&"(a|b)".repeat(1 << 10)), None);
        assert_eq!(read(&format!("({}){}", "a|".repeat(1 << 10), "b".repeat(1 << 20))), None);
    }
}
