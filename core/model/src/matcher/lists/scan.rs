//! Finds the long lists in an expression that [`translate`](crate::matcher::dialect::translate) has returned.
//!
//! A list consists of those alternatives of one group that are names: literal characters and dots, but not empty. The
//! other alternatives stay where they are. Their order does not affect whether a value matches.

use std::cmp::Reverse;
use std::ops::Range;

use super::MARKERS;
use super::trie::Trie;

/// Shorter lists stay in the expression.
const LIST_BYTES_MIN: usize = 1 << 10;

/// The compiler rejects deeper groups.
const NESTING_MAX: usize = 250;

/// The flags that change the meaning of a name.
#[derive(Clone, Copy)]
struct Flags {
    ignores_case: bool,
    /// Whether a dot also matches a line break.
    dot_is_any: bool,
}

/// Names of one group that have the same flags.
struct List {
    names: Vec<Range<usize>>,
    flags: Flags,
}

/// A group that is being read.
struct Group {
    list: List,
    /// Where the current alternative starts, as long as it can be a name.
    name_start: Option<usize>,
}

/// Returns the expression with markers in the place of its long lists, and the list of each marker.
pub(super) fn extract(text: &str) -> (String, Vec<Trie>) {
    let mut lists = find_lists(text).unwrap_or_default();
    lists.sort_by_cached_key(|list| Reverse(list.bytes()));
    lists.truncate(MARKERS.len());
    let mut cuts = Vec::new();
    for (list, marker) in lists.iter().zip(MARKERS) {
        cuts.push((list.names[0].clone(), Some(marker)));
        // The other names are removed with the `|` before them.
        cuts.extend(list.names[1..].iter().map(|name| (name.start - 1..name.end, None)));
    }
    cuts.sort_unstable_by_key(|(cut, _)| cut.start);
    let mut remainder = String::new();
    let mut copied = 0;
    for (cut, marker) in cuts {
        remainder.push_str(&text[copied..cut.start]);
        remainder.extend(marker.map(|marker| format!(r"(?-u:\x{marker:X})")));
        copied = cut.end;
    }
    remainder.push_str(&text[copied..]);
    let trie = |list: &List| {
        Trie::new(list.names.iter().map(|name| &text[name.clone()]), list.flags.ignores_case)
    };
    (remainder, lists.iter().map(trie).collect())
}

/// `None` if the expression is invalid.
fn find_lists(text: &str) -> Option<Vec<List>> {
    let mut group = Group::new(Flags { ignores_case: false, dot_is_any: true }, 0);
    let mut outer = Vec::new();
    let mut lists = Vec::new();
    let mut class_depth = 0_usize;
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => {
                // Letters are classes and assertions, since translating has resolved the other escapes.
                let (_, escaped) = bytes.next()?;
                group.name_start = group.name_start.filter(|_| !escaped.is_ascii_alphabetic());
            }
            b'[' => (class_depth, group.name_start) = (class_depth + 1, None),
            b']' if class_depth > 0 => class_depth -= 1,
            _ if class_depth > 0 => {}
            b'|' => group.end_alternative(at),
            b'(' if outer.len() == NESTING_MAX => return None,
            b'(' => {
                let (opening, flags) = read_opening(&text[at..], group.list.flags)?;
                bytes.by_ref().take(opening.len() - 1).for_each(drop);
                let inner = Group::new(flags, at + opening.len());
                let previous = std::mem::replace(&mut group, inner);
                if opening.ends_with(')') {
                    // The flags apply to the rest of the same group.
                    lists.extend(previous.list.if_long());
                    group.name_start = None;
                } else {
                    outer.push(Group { name_start: None, ..previous });
                }
            }
            b')' => {
                group.end_alternative(at);
                lists.extend(std::mem::replace(&mut group, outer.pop()?).list.if_long());
            }
            b'.' if group.list.flags.dot_is_any => {}
            b'.' | b'*' | b'+' | b'?' | b'{' | b'^' | b'$' => group.name_start = None,
            _ => {}
        }
    }
    group.end_alternative(text.len());
    lists.extend(group.list.if_long());
    Some(lists)
}

/// Reads `(`, `(?P<name>`, `(?flags:` or `(?flags)` at the start of `text`. Returns it with the flags that apply after it.
fn read_opening(text: &str, mut flags: Flags) -> Option<(&str, Flags)> {
    if !text.starts_with("(?") {
        return Some((&text[..1], flags));
    }
    let opening = &text[..=text.find([':', ')', '>'])?];
    let mut is_on = true;
    for letter in opening.chars().filter(|_| !opening.ends_with('>')) {
        match letter {
            '-' => is_on = false,
            'i' => flags.ignores_case = is_on,
            's' => flags.dot_is_any = is_on,
            _ => {}
        }
    }
    Some((opening, flags))
}

impl Group {
    const fn new(flags: Flags, start: usize) -> Self {
        Self { list: List { names: Vec::new(), flags }, name_start: Some(start) }
    }

    fn end_alternative(&mut self, end: usize) {
        let start = self.name_start.replace(end + 1).filter(|start| *start < end);
        self.list.names.extend(start.map(|start| start..end));
    }
}

impl List {
    fn bytes(&self) -> usize {
        self.names.iter().map(Range::len).sum()
    }

    fn if_long(self) -> Option<Self> {
        (self.bytes() >= LIST_BYTES_MIN).then_some(self)
    }
}
