//! Searches the manual for the sections that contain all words of a query.
//!
//! The manual has about a megabyte of text, so a search reads all of it instead of keeping an index. Only the case of
//! ASCII letters is ignored, which keeps positions in a text valid in its lowercase form.

use std::cmp::Reverse;
use std::fmt::Write as _;

use quick_xml::escape::escape;

use crate::wiring::pages::markdown::{Page, Section};

/// Further words are ignored. It suffices to identify a pasted error message.
const WORDS_MAX: usize = 12;
const RESULTS_MAX: usize = 30;
const EXCERPT_BYTES: usize = 240;
const BYTES_BEFORE_MATCH: usize = 60;

/// The page with the results for `query`, best first. It is served from the manual's root.
pub(super) fn results(pages: &[Page], query: &str) -> Page {
    let query = query.to_ascii_lowercase();
    let words: Vec<&str> = query.split_whitespace().take(WORDS_MAX).collect();
    let sections = pages.iter().flat_map(|page| page.sections.iter().map(move |it| (page, it)));
    let mut found: Vec<(usize, &Page, &Section)> = sections
        .filter_map(|(page, section)| Some((score(page, section, &words)?, page, section)))
        .collect();
    found.sort_by_key(|(points, ..)| Reverse(*points));
    let summary = match found.len() {
        0 => "No section contains all of these words. Try fewer or shorter words.".to_owned(),
        1 => "1 section matches.".to_owned(),
        count @ 2..=RESULTS_MAX => format!("{count} sections match."),
        count => format!("{count} sections match. The best {RESULTS_MAX} are shown."),
    };
    let items: String =
        found.iter().take(RESULTS_MAX).map(|(_, page, it)| item(page, it, &words)).collect();
    let mut results = Page::render("search", &format!("# Search results\n\n{summary}\n"));
    writeln!(results.html, "<ol class=\"results\">\n{items}</ol>")
        .expect("writing to a string cannot fail");
    results
}

/// `None` unless the section or the title of its page has each word. Headings and whole phrases count most.
fn score(page: &Page, section: &Section, words: &[&str]) -> Option<usize> {
    let [title, heading, text] = [page.title(), section.heading.as_str(), section.text.as_str()]
        .map(str::to_ascii_lowercase);
    let points_for = |term: &str| {
        10 * usize::from(heading.contains(term))
            + 4 * usize::from(title.contains(term))
            + text.matches(term).take(5).count()
    };
    let mut points = 0;
    for &word in words {
        points += Some(points_for(word)).filter(|points| *points > 0)?;
    }
    points += 2 * points_for(&words.join(" "));
    // Most readers operate Varve rather than develop it.
    Some(if page.path.starts_with("internals/") { points / 3 } else { points })
}

fn item(page: &Page, section: &Section, words: &[&str]) -> String {
    let (title, heading) = (escape(page.title()), escape(section.heading.as_str()));
    let name = if title == heading { title.into_owned() } else { format!("{title} › {heading}") };
    let excerpt = excerpt(&section.text, words);
    format!("<li><a href=\"{}#{}\">{name}</a><p>{excerpt}</p></li>\n", page.path, section.anchor)
}

/// The HTML of `text` around the phrase, or else around its longest word, with all words marked.
fn excerpt(text: &str, words: &[&str]) -> String {
    let lowercase = text.to_ascii_lowercase();
    let longest =
        || words.iter().filter_map(|&word| Some((word.len(), lowercase.find(word)?))).max();
    let position =
        lowercase.find(words.join(" ").as_str()).or_else(|| Some(longest()?.1)).unwrap_or(0);
    let mut at = text.floor_char_boundary(position.saturating_sub(BYTES_BEFORE_MATCH));
    if at > 0 {
        at += text[at..position].find(' ').map_or(0, |space| space + 1);
    }
    let end = text.floor_char_boundary(at + EXCERPT_BYTES);
    let mut html = String::from(if at > 0 { "… " } else { "" });
    while let Some((offset, length)) = first_match(&lowercase[at..end], words) {
        let (plain, marked) = text[at..at + offset + length].split_at(offset);
        write!(html, "{}<mark>{}</mark>", escape(plain), escape(marked))
            .expect("writing to a string cannot fail");
        at += offset + length;
    }
    format!("{html}{}{}", escape(&text[at..end]), if end < text.len() { " …" } else { "" })
}

/// The offset and length of the word that occurs first.
fn first_match(text: &str, words: &[&str]) -> Option<(usize, usize)> {
    words.iter().filter_map(|&word| Some((text.find(word)?, word.len()))).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_with_all_words_are_found_and_headings_rank_first() {
        let pages = [
            Page::render("a.md", "# A\nA bucket has a `<b>` Cache.\n## Other\nOnly a bucket.\n"),
            Page::render("internals/b.md", "# B\n## Bucket cache\nText.\n"),
            Page::render("c.md", "# Bucket\n## Cache\nText.\n## Bucket cache\nText.\n"),
        ];
        let html = results(&pages, "BUCKET  cache").html;
        let links = html.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next());
        let expected = ["c.md#bucket-cache", "c.md#cache", "internals/b.md#bucket-cache", "a.md#a"];
        assert_eq!(links.collect::<Vec<_>>(), expected);
        assert!(
            html.contains("A <mark>bucket</mark> has a &lt;b&gt; <mark>Cache</mark>."),
            "{html}"
        );
        assert!(results(&pages, "bucket missing").html.contains("No section contains"));
    }

    #[test]
    fn results_are_limited_and_say_so() {
        let html = results(&[Page::render("a.md", &"## Word\n".repeat(100))], "word").html;
        assert_eq!(html.matches("<li>").count(), RESULTS_MAX);
        assert!(html.contains("100 sections match. The best 30 are shown."), "{html}");
    }

    #[test]
    fn an_excerpt_is_cut_between_characters() {
        for padding in ["", "a", "aa"] {
            let text = format!("{0}{padding}wörd{padding}{0}", "€".repeat(200));
            let html = excerpt(&text, &["wörd"]);
            assert!(html.starts_with("… €") && html.ends_with("€ …"), "{html}");
            assert!(html.contains("<mark>wörd</mark>"), "{html}");
        }
    }
}
