//! The top-level modules of each role and of `node` form layers: they import each other in no cycle.
//!
//! Test code is exempt. A name that `lib.rs` re-exports counts as the module that it comes from.

use std::collections::{BTreeMap, VecDeque};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::TextFile;
use super::tree::ROLES;

/// A path from the root of the crate.
type ItemPath = Vec<String>;

/// For each top-level module, the modules that it imports, each with one file that does so.
type Imports = BTreeMap<String, BTreeMap<String, String>>;

pub(super) fn check(files: &[TextFile]) -> Vec<String> {
    let mut breaches = Vec::new();
    for name in ROLES.iter().chain(&["node"]) {
        let mut sources = Sources { files, folder: format!("{name}/src"), uses: Vec::new() };
        sources.read_file(&[]);
        let imports = sources.imports();
        let mut cycles: Vec<_> =
            imports.keys().filter_map(|module| shortest_cycle(&imports, module)).collect();
        // Each member of a cycle finds it.
        cycles.iter_mut().for_each(|cycle| {
            let first = (0..cycle.len()).min_by_key(|at| cycle[*at]).unwrap_or(0);
            cycle.rotate_left(first);
        });
        cycles.sort();
        cycles.dedup();
        breaches.extend(cycles.iter().map(|cycle| describe(&imports, cycle)));
    }
    breaches
}

/// The paths that the files of one crate use.
struct Sources<'a> {
    files: &'a [TextFile],
    folder: String,
    uses: Vec<Use<'a>>,
}

struct Use<'a> {
    file: &'a str,
    /// The top-level module that has the file. `None` for `lib.rs`.
    from: Option<String>,
    path: ItemPath,
    /// The name after `as`.
    alias: Option<String>,
}

impl<'a> Sources<'a> {
    /// A file that is missing or not Rust is left to the compiler.
    fn read_file(&mut self, module: &[String]) {
        let name = if module.is_empty() { "lib".to_owned() } else { module.join("/") };
        let path = format!("{}/{name}.rs", self.folder);
        if let Some(file) = self.files.iter().find(|file| file.path == path) {
            self.read(&file.path, module, file.text.parse().unwrap_or_default());
        }
    }

    fn read(&mut self, file: &'a str, module: &[String], tokens: TokenStream) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let mut rest = tokens.as_slice();
        while let [first, after @ ..] = rest {
            rest = match (word(first).as_str(), after) {
                ("#", [attribute, item @ ..]) if is_test_only(attribute) => after_item(item),
                ("mod", [name, body, after @ ..]) => {
                    let child = [module, &[word(name)]].concat();
                    match body {
                        TokenTree::Group(body) => self.read(file, &child, body.stream()),
                        _ => self.read_file(&child),
                    }
                    after
                }
                ("crate" | "super", _) => self.read_path(file, module, module.to_vec(), rest),
                ("use", _) if module.is_empty() => self.read_path(file, module, Vec::new(), after),
                _ => {
                    if let TokenTree::Group(group) = first {
                        self.read(file, module, group.stream());
                    }
                    after
                }
            };
        }
    }

    /// Reads the path or `use` tree that continues `path`, and returns the tokens after it.
    fn read_path<'t>(
        &mut self,
        file: &'a str,
        module: &[String],
        mut path: ItemPath,
        mut rest: &'t [TokenTree],
    ) -> &'t [TokenTree] {
        while let [segment, after @ ..] = rest {
            rest = after;
            if let TokenTree::Group(group) = segment {
                let branches: Vec<TokenTree> = group.stream().into_iter().collect();
                for branch in branches.split(|token| word(token) == ",") {
                    self.read_path(file, module, path.clone(), branch);
                }
                return rest;
            }
            match word(segment).as_str() {
                "crate" => path.clear(),
                "super" => drop(path.pop()),
                "self" => {}
                name => path.push(name.to_owned()),
            }
            match rest {
                [a, b, after @ ..] if word(a) == ":" && word(b) == ":" => rest = after,
                _ => break,
            }
        }
        let alias = match rest {
            [keyword, name, ..] if word(keyword) == "as" => Some(word(name)),
            _ => None,
        };
        self.uses.push(Use { file, from: module.first().cloned(), path, alias });
        rest
    }

    fn imports(&self) -> Imports {
        let exported = self.uses.iter().filter(|used| used.from.is_none()).filter_map(|used| {
            Some((used.alias.as_ref().or(used.path.last())?, used.path.first()?))
        });
        let exported: BTreeMap<&String, &String> = exported.collect();
        let mut imports = Imports::new();
        for used in &self.uses {
            let (Some(from), Some(name)) = (&used.from, used.path.first()) else { continue };
            let to = exported.get(name).copied().unwrap_or(name);
            if to != from {
                let of_module = imports.entry(from.clone()).or_default();
                of_module.entry(to.clone()).or_insert_with(|| used.file.to_owned());
            }
        }
        imports
    }
}

/// The text of a token that is not a group.
fn word(token: &TokenTree) -> String {
    match token {
        TokenTree::Group(_) => String::new(),
        other => other.to_string(),
    }
}

fn is_test_only(attribute: &TokenTree) -> bool {
    matches!(attribute, TokenTree::Group(_))
        && attribute.to_string().replace(' ', "") == "[cfg(test)]"
}

/// The tokens after an item, a field or a statement.
fn after_item(tokens: &[TokenTree]) -> &[TokenTree] {
    let is_function = tokens.iter().take(6).any(|token| word(token) == "fn");
    let end = tokens.iter().position(|token| match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        other => word(other) == ";" || (word(other) == "," && !is_function),
    });
    end.map_or(&[], |end| &tokens[end + 1..])
}

/// The modules on a shortest way from `start` back to it, beginning with `start`.
fn shortest_cycle<'a>(imports: &'a Imports, start: &'a String) -> Option<Vec<&'a String>> {
    let mut ways = VecDeque::from([vec![start]]);
    let mut seen = vec![start];
    while let Some(way) = ways.pop_front() {
        for next in imports.get(*way.last()?).into_iter().flat_map(BTreeMap::keys) {
            if next == start {
                return Some(way);
            }
            if !seen.contains(&next) {
                seen.push(next);
                ways.push_back([way.as_slice(), &[next]].concat());
            }
        }
    }
    None
}

fn describe(imports: &Imports, cycle: &[&String]) -> String {
    let steps = cycle.iter().zip(cycle.iter().cycle().skip(1));
    let steps: Vec<(&String, &String)> =
        steps.map(|(from, to)| (&imports[*from][*to], *to)).collect();
    let others = steps[1..].iter().map(|(file, to)| format!(", {file} imports {to}"));
    format!(
        "{}:1: imports {}{}, which is a cycle; move what they share into a lower module",
        steps[0].0,
        steps[0].1,
        others.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three layers, with `state` in the lowest file.
    fn ruler(state: &str) -> Vec<String> {
        let files = [
            (
                "lib.rs",
                "mod role; mod send; mod store; pub use self::role::{Ruler, Part as Piece};",
            ),
            ("role.rs", "use crate::{send, store::{self, state::State}};"),
            ("send.rs", "fn send() { super::store::open(); }"),
            ("store.rs", "pub(crate) mod state; #[cfg(test)] mod tests;"),
            ("store/tests.rs", "use crate::role::Ruler;"),
            ("store/state.rs", state),
        ];
        check(&files.map(|(path, text)| TextFile {
            path: format!("ruler/src/{path}"),
            text: text.to_owned(),
        }))
    }

    #[test]
    fn a_planted_cycle_is_named() {
        let expected = [
            "ruler/src/role.rs:1: imports store, ruler/src/store/state.rs imports role, which is a cycle; move what \
             they share into a lower module",
            "ruler/src/role.rs:1: imports send, ruler/src/send.rs imports store, ruler/src/store/state.rs imports \
             role, which is a cycle; move what they share into a lower module",
        ];
        for planted in [
            "use crate::role::Ruler;",
            "use crate::{store::open, Ruler};",
            "use crate::Piece;",
            "use super::{super::role};",
            "mod inner { fn new() { format!(\"{}\", super::super::super::role::NAME); } }",
            "#[cfg(test)] use a::{b, c}; use crate::role;",
            "struct State { #[cfg(test)] planted: u8, ruler: crate::Ruler }",
        ] {
            assert_eq!(ruler(planted), [expected[1], expected[0]], "{planted}");
        }
    }

    #[test]
    fn layers_tests_and_comments_pass() {
        for allowed in [
            "use super::open;",
            "pub(super) fn role() {} pub(crate) fn send() {}",
            "/// See [`crate::role`].\nconst NAME: &str = \"crate::role\";",
            "#[cfg(test)] mod tests { use crate::role::Ruler; }",
            "#[cfg(test)] fn pair<A, B>(ruler: crate::Ruler) {}",
        ] {
            assert_eq!(ruler(allowed), [""; 0], "{allowed}");
        }
    }
}
