//! Finds seeds among the string literals of our tests, so that a new test case is also a new seed.

use std::fs;
use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};

/// The strings that contain `mark`, in all Rust files below `directory`.
pub(crate) fn containing(directory: &str, mark: &str) -> Vec<String> {
    let mut found = Vec::new();
    search(Path::new(directory), &mut found);
    found.retain(|text| text.contains(mark));
    found.sort();
    found.dedup();
    found
}

fn search(path: &Path, found: &mut Vec<String>) {
    if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).expect("a readable source file");
        collect(source.parse().expect("valid Rust"), found);
    }
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        search(&entry.path(), found);
    }
}

fn collect(tokens: TokenStream, found: &mut Vec<String>) {
    for token in tokens {
        match token {
            // Attributes, which doc comments are too.
            TokenTree::Group(group) if group.to_string().starts_with("[doc") => {}
            TokenTree::Group(group) => collect(group.stream(), found),
            TokenTree::Literal(literal) => found.extend(value(&literal.to_string())),
            TokenTree::Ident(_) | TokenTree::Punct(_) => {}
        }
    }
}

/// `None` for other literals, and for strings with an escape that JSON does not have.
fn value(literal: &str) -> Option<String> {
    if let Some(raw) = literal.strip_prefix('r') {
        return Some(raw.trim_matches('#').strip_prefix('"')?.strip_suffix('"')?.to_owned());
    }
    let joined: String =
        literal.trim_start_matches('b').split("\\\n").map(str::trim_start).collect();
    serde_json::from_str(&joined.replace('\n', "\\n")).ok()
}
