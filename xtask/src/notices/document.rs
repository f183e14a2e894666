//! Lays out the notices: each distinct text once, below the libraries to which it applies.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};

const INTRODUCTION: &str = "\
Third-party notices for Varve

Varve is licensed under the Apache License, Version 2.0. The program contains the libraries below:
Rust's standard library, Rust crates, the C and C++ libraries in them, and the web UI's libraries.

Each section lists libraries with their declared licenses, and then a text that they share. If a
library comes without the text of its license, the license's standard text is given with the
library's authors. A placeholder for the copyright holders in such a text stands for these authors.

`cargo xtask fix` generates this file.
";

/// A text that has to accompany a library.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Notice {
    /// The library, and where the text comes from.
    pub(super) subject: String,
    pub(super) text: String,
}

/// The whole file. Texts are in the order of their first appearance.
pub(super) fn render(notices: &[Notice]) -> String {
    let mut sections: Vec<Vec<&Notice>> = Vec::new();
    let mut positions = HashMap::new();
    for notice in notices {
        let position = *positions.entry(words(&notice.text)).or_insert(sections.len());
        match sections.get_mut(position) {
            Some(section) => section.push(notice),
            None => sections.push(vec![notice]),
        }
    }
    // Some texts have their own lines of `=` and `-`.
    let rule = "#".repeat(100);
    let mut document = INTRODUCTION.to_owned();
    for section in sections {
        let subjects: Vec<_> = section.iter().map(|notice| notice.subject.as_str()).collect();
        let text = normalize_lines(&section[0].text);
        document += &format!("\n{rule}\n{}\n{rule}\n\n{text}\n", subjects.join("\n"));
    }
    document
}

/// The notices in the file that `ui/scripts/bundle.mjs` writes.
pub(super) fn web_ui(licenses: &str) -> Result<Vec<Notice>> {
    let mut notices = Vec::new();
    for section in licenses.split(&format!("\n{}\n\n", "=".repeat(80))).skip(1) {
        let (packages, text) = section.split_once("\n\n").context("a section has no text")?;
        let notice =
            |package| Notice { subject: format!("{package}, in the web UI"), text: text.into() };
        notices.extend(packages.lines().map(notice));
    }
    ensure!(!notices.is_empty(), "it names no library");
    Ok(notices)
}

/// A text with single spaces between its words, so that layout does not matter in comparisons.
pub(super) fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A text with LF line endings, and without trailing whitespace or empty lines around it.
fn normalize_lines(text: &str) -> String {
    let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim_end);
    lines.collect::<Vec<_>>().join("\n").trim_matches('\n').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(subject: &str, text: &str) -> Notice {
        Notice { subject: subject.into(), text: text.into() }
    }

    #[test]
    fn texts_that_differ_only_in_whitespace_appear_once() {
        let notices = [
            notice("a", "\r\n  Copyright Ann \r\nUse it.\rFreely.\r\n\r\n"),
            notice("b", "Copyright Bo\nUse it. Freely."),
            notice("c", "Copyright\tAnn Use  it. Freely."),
        ];
        let expected = "\n#\na\nc\n#\n\n  Copyright Ann\nUse it.\nFreely.\n\
                        \n#\nb\n#\n\nCopyright Bo\nUse it. Freely.\n";
        let document = render(&notices).replace(&"#".repeat(100), "#");
        assert_eq!(document.strip_prefix(INTRODUCTION), Some(expected));
    }

    #[test]
    fn each_package_of_the_web_ui_has_its_text() {
        let licenses =
            "Title\n\n=\n\na 1 (MIT)\nb 2 (MIT)\n\nOne\n\nTwo\n\n=\n\nc 3 (ISC)\n\nThree\n";
        let expected = [
            notice("a 1 (MIT), in the web UI", "One\n\nTwo\n"),
            notice("b 2 (MIT), in the web UI", "One\n\nTwo\n"),
            notice("c 3 (ISC), in the web UI", "Three\n"),
        ];
        assert_eq!(web_ui(&licenses.replace('=', &"=".repeat(80))).unwrap(), expected);
        assert_eq!(web_ui(licenses).unwrap_err().to_string(), "it names no library");
    }
}
