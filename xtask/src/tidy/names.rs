//! One name, one thing: no two public types of the workspace are called the same, in whatever crates, and none goes by
//! a second name.

use std::collections::BTreeMap;

use super::TextFile;
use super::sources::{declared, production};

/// What every role or service has one of. They are written with their module, as `io::Error` is.
const ONE_PER_MODULE: &[&str] = &["Config", "Error"];

/// Settings and protocol messages have the names that Prometheus gives them, and are written with their module.
const PROMETHEUS_NAMES: [&str; 3] =
    ["core/config/src/sections/", "core/config/src/values.rs", "node/testkit/src/remote_write.rs"];

/// Names that still stand for several things. Give one of them another name and take the line away;
/// none is added.
const TO_BE_RENAMED: &[&str] = &[];

pub(super) fn check(files: &[TextFile]) -> Vec<String> {
    let mut places: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut breaches = Vec::new();
    let is_exempt = |path: &str| PROMETHEUS_NAMES.iter().any(|prefix| path.starts_with(prefix));
    let sources = files.iter().filter(|file| file.path.contains("/src/"));
    for file in sources.filter(|file| !is_exempt(&file.path)) {
        for (at, line) in production(file).enumerate().filter(|(_, line)| line.starts_with("pub "))
        {
            if let Some(name) = declared(line) {
                places.entry(name).or_default().push(format!("{}:{}", file.path, at + 1));
            }
        }
        breaches.extend(second_names(file));
    }
    for (name, places) in &places {
        let is_excused = ONE_PER_MODULE.contains(name) || TO_BE_RENAMED.contains(name);
        match &places[..] {
            [first, others @ ..] if !others.is_empty() && !is_excused => {
                let others = others.join(", ");
                breaches.push(format!(
                    "{first}: {name} is also the public type at {others}; give them distinct names"
                ));
            }
            [only] if TO_BE_RENAMED.contains(name) => {
                breaches
                    .push(format!("{only}: {name} is unique now; remove it from TO_BE_RENAMED"));
            }
            _ => {}
        }
    }
    breaches
}

/// Public types that `file` passes on under another name, which may be taken elsewhere.
fn second_names(file: &TextFile) -> Vec<String> {
    let (mut is_passed_on, mut breaches) = (false, Vec::new());
    for (at, line) in production(file).enumerate() {
        is_passed_on |= line.starts_with("pub use ");
        for (before, after) in line.split(" as ").zip(line.split(" as ").skip(1)) {
            let [old, new] = [before.rsplit(is_no_letter).next(), after.split(is_no_letter).next()];
            let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
            if is_passed_on && new.starts_with(char::is_uppercase) {
                let place = format!("{}:{}", file.path, at + 1);
                breaches
                    .push(format!("{place}: {old} is also called {new}; keep one of the names"));
            }
        }
        is_passed_on &= !line.ends_with(';');
    }
    breaches
}

const fn is_no_letter(character: char) -> bool {
    !character.is_ascii_alphanumeric() && character != '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str) -> TextFile {
        TextFile { path: path.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn a_name_for_two_things_is_told_with_its_places() {
        let files = [
            file("a/src/lib.rs", "//! A.\npub struct Span<'a>(&'a str);\npub enum Error {\n"),
            file("core/config/src/sections/a.rs", "pub struct Span;\n"),
            file("a/src/b.rs", "pub(crate) struct Point;\nstruct Line;\n    pub trait Inner {\n"),
            file("core/c/src/d.rs", "pub type Span = u8;\npub struct Point;\npub trait Inner {}\n"),
            file("core/c/src/d/tests.rs", "pub struct Point;\n"),
            file("core/c/tests/e.rs", "pub struct Point;\n"),
            file("core/c/src/f.rs", "pub enum Error {\nmod tests {\npub struct Point;\n"),
        ];
        let expected = "a/src/lib.rs:2: Span is also the public type at core/c/src/d.rs:1; give them distinct names";
        assert_eq!(check(&files), [expected]);
    }

    #[test]
    fn a_second_name_for_a_thing_is_told() {
        let text = "pub use b::{\n    Line, Point as Span,\n};\npub use b::c as d;\nuse b::Point as Dot;\n";
        let expected = "a/src/lib.rs:2: Point is also called Span; keep one of the names";
        assert_eq!(check(&[file("a/src/lib.rs", text)]), [expected]);
    }
}
