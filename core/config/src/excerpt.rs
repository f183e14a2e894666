//! The lines around a mistake, without the secrets that may be in them.
//!
//! A file with a mistake cannot be trusted to say which of its values are secrets: the key may be the mistyped word, and a
//! secret may continue on the next line or be in a comment. So an excerpt shows keys, and only those values that are known
//! to be harmless.

use crate::yaml::Place;

/// The most characters of a line that are shown.
const WIDTH_MAX: usize = 160;

/// What stands for the rest of a line.
const OMITTED: &str = "…";

/// Numbered `lines`, with `reason` under the place `at`. `None` if that is not in one of them.
pub(crate) fn render(
    name: &str,
    at: Place,
    reason: &str,
    lines: &[(u32, String)],
) -> Option<String> {
    let marked = lines.iter().position(|(number, _)| *number == at.line)?;
    let width = lines.last()?.0.to_string().len();
    let gutter = " ".repeat(width);
    let mut shown = vec![format!("{gutter}--> {name}:{at}"), format!("{gutter} |")];
    for (number, source) in lines {
        shown.push(format!("{number:>width$} | {source:.WIDTH_MAX$}").trim_end().to_owned());
        if *number == at.line {
            let mut column = usize::try_from(at.column).ok()?.min(WIDTH_MAX);
            if source.ends_with(OMITTED) {
                column = column.min(source.chars().count());
            }
            shown.push(format!("{gutter} | {:>column$} {reason}", '^'));
        }
    }
    shown.extend((marked + 1 < lines.len()).then(|| format!("{gutter} |")));
    Some(shown.join("\n"))
}

/// Whether the lines have `word`, but nowhere as a key. Then it is probably the rest of a value with a comma in it.
pub(crate) fn is_no_key<'a>(sources: impl Iterator<Item = &'a str>, word: &str) -> bool {
    let mut rests = sources.flat_map(|source| source.split(word).skip(1)).peekable();
    rests.peek().is_some()
        && !rests.any(|rest| rest.trim_start_matches(['"', '\'', ' ']).starts_with(':'))
}

/// `text` with the password covered in each word like `user:password@host`.
#[must_use]
pub fn without_passwords(text: &str) -> String {
    let covered = |word: &str| {
        let (before, host) = word.rsplit_once('@')?;
        let login = before.split_once("://").map_or(before, |(_, login)| login);
        let (_, password) = login.split_once(':')?;
        Some(format!("{}xxxxx@{host}", before.strip_suffix(password)?))
    };
    let words = text.split(' ').map(|word| covered(word).unwrap_or_else(|| word.to_owned()));
    words.collect::<Vec<_>>().join(" ")
}

/// The beginning of `text` that can be a key.
pub(crate) fn leading_key(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_-.".contains(c));
    &text[..end.unwrap_or(text.len())]
}

/// A line of a file without its values and comments.
pub(crate) fn masked(source: &str) -> String {
    let mut entry = source.trim_start();
    while let Some(item) = entry.strip_prefix("- ") {
        entry = item.trim_start();
    }
    let indent = &source[..source.len() - entry.len()];
    let key = Some(leading_key(entry)).filter(|key| key.starts_with(char::is_alphabetic));
    let value = key.and_then(|key| entry[key.len()..].strip_prefix(':'));
    match key.zip(value.filter(|value| value.is_empty() || value.starts_with(' '))) {
        Some((key, value)) if is_harmless(key, value.trim()) => source.to_owned(),
        Some((key, _)) => format!("{indent}{key}: {OMITTED}"),
        None if entry.is_empty() => source.to_owned(),
        None => format!("{indent}{OMITTED}"),
    }
}

fn is_harmless(key: &str, value: &str) -> bool {
    let is_public = key == "job_name" || key.starts_with("scrape_");
    ["", "{}", "[]", "{", "["].contains(&value) || is_public && leading_key(value) == value
}

#[cfg(test)]
mod tests {
    use crate::ConfigFile;

    /// Everything that a node would log or answer about a job with these settings.
    fn said(settings: &str) -> String {
        let text =
            format!("scrape_configs:\n- job_name: a\n  {}\n", settings.replace('\n', "\n  "));
        let mistakes = match ConfigFile::parse("prometheus.yml", &text, str::to_owned) {
            Ok(file) => file.scrape_mistakes,
            Err(mistake) => vec![mistake],
        };
        assert!(!mistakes.is_empty(), "{text}");
        mistakes.iter().map(|mistake| format!("{}\n{mistake}\n", mistake.line)).collect()
    }

    #[test]
    fn no_mistake_shows_a_secret() {
        let long = format!("basic_auth: {{password: {}canary: x, usrname: a}}", "x".repeat(300));
        for settings in [
            "basic_auth:\n  usrname: a\n  password: canary",
            "basic_auth:\n  pasword: canary",
            "basic_auth:\n  password:canary",
            "basic_auth:\n  password canary: x",
            "basic_auth: {usrname: a, password: canary}",
            "basic_auth: {password:canary}",
            "basic_auth: {password: a,canary}",
            "basic_auth: canary",
            "basic_auth:\n  password: 'canary",
            "basic_auth:\n  password: *canary",
            "basic_auth:\n  password: !canary",
            "basic_auth:\n  password: canary\n  password: canary",
            "bearer_token: |\n  canary\n  canary\nschme: http",
            "bearer_token: &token canary\nbasic_auth: *token",
            "# password: canary\nscrape_interval: 1m # canary\nschme: http",
            "params:\n  token:\n  - canary\nschme: http",
            "proxy_url: user:canary@proxy",
            "proxy_url: http://user:canary/x@proxy",
            "proxy_url: proxy/?token=canary",
            "static_configs: [{targets: ['http://user:canary@a/metrics']}]",
            long.as_str(),
        ] {
            // A tag alone is no mistake.
            let said = said(&format!("{settings}\nunknown: x"));
            assert!(!said.contains("canary"), "{said}");
        }
    }

    #[test]
    fn an_excerpt_keeps_its_keys() {
        let said = said("basic_auth:\n  usrname: a\n  password: canary");
        assert!(said.contains("4 |     usrname: …\n"), "{said}");
        assert!(said.contains("^ unknown key `usrname`; did you mean `username`?"), "{said}");
    }

    #[test]
    fn a_mistake_in_hidden_text_is_marked_at_the_ellipsis() {
        let said = said("basic_auth: {password: a, usrname: b}");
        assert!(said.contains("3 |   basic_auth: …\n  |               ^ unknown key"), "{said}");
    }
}
