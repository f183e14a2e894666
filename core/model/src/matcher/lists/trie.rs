//! The names of a list, as a tree of their characters.

use std::collections::VecDeque;

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

/// Finds the names with which a text starts.
#[derive(Debug)]
pub(super) struct Trie {
    /// In breadth-first order, so the children of a node end where those of the next node start. Siblings are sorted.
    nodes: Box<[Node]>,
    /// The characters of the shortest name.
    shortest: usize,
    ignores_case: bool,
}

#[derive(Debug)]
struct Node {
    /// `None` for a dot, which matches any character.
    character: Option<char>,
    first_child: u32,
    ends_name: bool,
}

impl Trie {
    /// Each name has literal characters, which may be escaped with a backslash, and dots.
    pub(super) fn new<'a>(names: impl Iterator<Item = &'a str>, ignores_case: bool) -> Self {
        let mut names: Vec<_> = names.map(|name| read_name(name, ignores_case)).collect();
        names.sort_unstable();
        names.dedup();
        let mut nodes = Vec::new();
        // Each future node with its depth and the names that pass through it.
        let mut queue = VecDeque::from([(None, 0, &names[..])]);
        while let Some((character, depth, names)) = queue.pop_front() {
            let ends_name = names.first().is_some_and(|name| name.len() == depth);
            let first_child = u32::try_from(nodes.len() + 1 + queue.len());
            let first_child = first_child.expect("a request is far shorter than 4 GiB");
            nodes.push(Node { character, first_child, ends_name });
            let children = names[usize::from(ends_name)..].chunk_by(|a, b| a[depth] == b[depth]);
            queue.extend(children.map(|names| (names[0][depth], depth + 1, names)));
        }
        let shortest = names.iter().map(Vec::len).min().unwrap_or_default();
        Self { nodes: nodes.into(), shortest, ignores_case }
    }

    /// The memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.nodes)
    }

    /// Calls `found` with the length in bytes of each prefix of `text` that is a name.
    pub(super) fn find_prefixes(&self, text: &str, mut found: impl FnMut(usize)) {
        if text.len() < self.shortest {
            return;
        }
        let mut next = Some((0, 0));
        let mut dots = Vec::new();
        while let Some((index, length)) = next.take().or_else(|| dots.pop()) {
            if self.nodes[index].ends_name {
                found(length);
            }
            let Some(character) = text[length..].chars().next() else { continue };
            let length = length + character.len_utf8();
            let first = self.nodes[index].first_child as usize;
            let end = self.nodes.get(index + 1).map_or(first, |it| it.first_child as usize);
            let children = &self.nodes[first..end];
            if children.first().is_some_and(|child| child.character.is_none()) {
                dots.push((first, length));
            }
            let wanted = Some(if self.ignores_case { fold(character) } else { character });
            let child = children.binary_search_by_key(&wanted, |child| child.character);
            next = child.ok().map(|child| (first + child, length));
        }
    }
}

fn read_name(name: &str, ignores_case: bool) -> Vec<Option<char>> {
    let mut characters = name.chars();
    let mut read = Vec::with_capacity(name.len());
    while let Some(character) = characters.next() {
        let literal = match character {
            '.' => None,
            '\\' => characters.next(),
            _ => Some(character),
        };
        read.push(if ignores_case { literal.map(fold) } else { literal });
    }
    read
}

/// The lowest of the characters that equal `character` under `(?i)`.
fn fold(character: char) -> char {
    if character.is_ascii() {
        return character.to_ascii_uppercase();
    }
    let mut class = ClassUnicode::new([ClassUnicodeRange::new(character, character)]);
    class.case_fold_simple();
    class.ranges()[0].start()
}
