//! The number of results with a `String` as their error must not grow, because callers can only match on its text.

use super::TextFile;
use super::errors::is_product;
use super::sources::production;

/// The number in the product, without tests. Lower it after removing some.
const COUNT_MAX: usize = 627;

pub(super) fn check(files: &[TextFile]) -> Option<String> {
    let total: usize = files.iter().filter(|file| is_product(&file.path)).map(count).sum();
    (total > COUNT_MAX).then(|| format!(
            "xtask/src/tidy/string_errors.rs:1: the product has {total} `Result<_, String>`, but at most {COUNT_MAX} are \
             allowed; return an error enum or a `Failure`"
    ))
}

fn count(file: &TextFile) -> usize {
    let code =
        production(file).flat_map(str::split_whitespace).collect::<String>().replace("->", "");
    let results =
        code.match_indices("Result<").filter_map(|(at, _)| up_to_closing_bracket(&code[at..]));
    results.filter(|result| result.trim_end_matches(',').ends_with(",String")).count()
}

/// The generic type at the start of `code`, without its last `>`.
fn up_to_closing_bracket(code: &str) -> Option<&str> {
    let mut depth = 0;
    for (at, character) in code.char_indices() {
        match character {
            '<' => depth += 1,
            '>' if depth == 1 => return Some(&code[..at]),
            '>' => depth -= 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> TextFile {
        TextFile { path: "gateway/src/a.rs".to_owned(), text: text.to_owned() }
    }

    #[test]
    fn only_string_errors_outside_tests_count() {
        for (text, expected) in [
            ("Result<Vec<u8>, String>", 1),
            ("Result<\n    fn() -> u8,\n    String,\n>", 1),
            ("Result<Result<u8, String>, String>", 2),
            ("Result<BTreeMap<u8, String>>", 0),
            ("Result<String, Failure>", 0),
            ("mod tests {\nResult<(), String>", 0),
        ] {
            assert_eq!(count(&file(text)), expected, "{text}");
        }
    }

    #[test]
    fn an_increase_is_rejected() {
        let is_rejected =
            |times: usize| check(&[file(&"Result<(), String>".repeat(times))]).is_some();
        assert_eq!([COUNT_MAX, COUNT_MAX + 1].map(is_rejected), [false, true]);
    }
}
