//! Searches the manual for the sections that contain all words of a query. A query of a few words also finds the pages
//! that have them in different sections.
//!
//! The manual has about a megabyte of text, so a search reads all of it instead of keeping an index. Only the case of
//! ASCII letters is ignored, which keeps positions in a text valid in its lowercase form.

use std::cmp::Reverse;
use std::fmt::Write as _;

use quick_xml::escape::escape;

use crate::wiring::pages::markdown::{Page, Section};

/// Further words are ignored. It suffices to identify a pasted error message.
const WORDS_MAX: usize = 12;
/// A longer query is a quotation rather than a topic, and most long pages would have all of its words somewhere.
const TOPIC_WORDS_MAX: usize = 3;
const RESULTS_MAX: usize = 30;
const EXCERPT_BYTES: usize = 240;
const BYTES_BEFORE_MATCH: usize = 60;

/// Common names for the subject of a page that its title lacks. They count as part of its first heading.
const KEYWORDS: &[(&str, &str)] = &[
    ("operations/backup.md", "disaster recovery"),
    (
        "operations/cluster.md",
        "high availability, highly available, failover, redundancy, horizontal scaling, sharding, production",
    ),
    ("operations/recover.md", "disaster recovery, node failure, outage, corruption"),
    ("operations/reduce.md", "high cardinality, unused metrics, drop rules, delete series"),
    ("operations/security.md", "tls, authentication, single sign-on, sso, oidc, jwt"),
    ("operations/sizing.md", "capacity planning, requirements, scalability"),
    ("operations/storage.md", "s3, object storage, retention, downsampling"),
];

/// The only page of `internals/` that is searched, because users read the archive's tables with other tools.
const ARCHIVE_FORMAT: &str = "internals/formats/archive.md";

/// A section that has some or all words of a query.
#[derive(Debug)]
struct SectionMatch<'a> {
    page: &'a Page,
    section: &'a Section,
    points: usize,
    /// For each word, whether the section or the title of its page has it.
    has_word: Vec<bool>,
}

/// The page with the results for `query`, best first. It is served from the manual's root.
pub(super) fn results(pages: &[Page], query: &str) -> Page {
    let query = query.to_ascii_lowercase();
    let words: Vec<&str> = query.split_whitespace().take(WORDS_MAX).collect();
    let searched = pages.iter().filter(|page| is_searched(page.path));
    let mut found: Vec<_> = searched.flat_map(|page| page_matches(page, &words)).collect();
    found.sort_by_key(|it| Reverse(it.points));
    let summary = match found.len() {
        0 => "No section contains all of these words. Try fewer or shorter words.".to_owned(),
        1 => "1 section matches.".to_owned(),
        count @ 2..=RESULTS_MAX => format!("{count} sections match."),
        count => format!("{count} sections match. The best {RESULTS_MAX} are shown."),
    };
    let items: String =
        found.iter().take(RESULTS_MAX).map(|it| item(it.page, it.section, &words)).collect();
    let mut results = Page::render("search", &format!("# Search results\n\n{summary}\n"));
    writeln!(results.html, "<ol class=\"results\">\n{items}</ol>")
        .expect("writing to a string cannot fail");
    results
}

/// The pages of `internals/` are for contributors, and would bury an operator's results.
fn is_searched(path: &str) -> bool {
    path == ARCHIVE_FORMAT || !path.starts_with("internals/")
}

/// The sections of `page` that have all words. For a topic, its best section matches too if the page has all words.
fn page_matches<'a>(page: &'a Page, words: &[&str]) -> Vec<SectionMatch<'a>> {
    let mut sections: Vec<_> = page.sections.iter().map(|it| score(page, it, words)).collect();
    sections.sort_by_key(|it| Reverse(it.points));
    let covers_topic = words.len() <= TOPIC_WORDS_MAX
        && (0..words.len()).all(|word| sections.iter().any(|it| it.has_word[word]));
    let ranked = sections.into_iter().enumerate();
    ranked
        .filter(|(rank, it)| !it.has_word.contains(&false) || (covers_topic && *rank == 0))
        .map(|(_, it)| it)
        .collect()
}

/// Headings and whole phrases count most.
fn score<'a>(page: &'a Page, section: &'a Section, words: &[&str]) -> SectionMatch<'a> {
    let [title, mut heading, text] =
        [page.title(), section.heading.as_str(), section.text.as_str()]
            .map(str::to_ascii_lowercase);
    if heading == title
        && let Some((_, keywords)) = KEYWORDS.iter().find(|(path, _)| page.path == *path)
    {
        heading.extend([", ", *keywords]);
    }
    let points_for = |term: &str| {
        10 * usize::from(heading.contains(term))
            + 4 * usize::from(title.contains(term))
            + text.matches(term).take(5).count()
    };
    let word_points: Vec<usize> = words.iter().map(|word| points_for(word)).collect();
    let has_word = word_points.iter().map(|points| *points > 0).collect();
    let points = word_points.iter().sum::<usize>() + 2 * points_for(&words.join(" "));
    // The format shares headings such as "Retention" with the task pages, which most readers are looking for.
    let points = if page.path == ARCHIVE_FORMAT { points / 3 } else { points };
    SectionMatch { page, section, points, has_word }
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

    fn links(html: &str) -> Vec<&str> {
        html.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn sections_with_all_words_are_found_and_headings_rank_first() {
        let pages = [
            Page::render("a.md", "# A\nA bucket has a `<b>` Cache.\n## Other\nOnly a bucket.\n"),
            Page::render("c.md", "# Bucket\n## Cache\nText.\n## Bucket cache\nText.\n"),
        ];
        let html = results(&pages, "BUCKET  cache").html;
        assert_eq!(links(&html), ["c.md#bucket-cache", "c.md#cache", "a.md#a"]);
        assert!(
            html.contains("A <mark>bucket</mark> has a &lt;b&gt; <mark>Cache</mark>."),
            "{html}"
        );
        assert!(results(&pages, "bucket missing").html.contains("No section contains"));
    }

    #[test]
    fn a_topic_finds_the_best_section_of_a_page_that_has_its_words_apart() {
        let pages = [Page::render("a.md", "# A\nUse S3.\n## Retention\nTwo weeks.\n")];
        let html = results(&pages, "s3 retention").html;
        assert!(html.contains("1 section matches") && html.contains("a.md#retention"), "{html}");
        assert!(results(&pages, "use s3 two weeks").html.contains("No section contains"));
    }

    #[test]
    fn internals_are_left_out_except_for_the_archive_format_which_ranks_lower() {
        let paths = ["internals/formats/head.md", ARCHIVE_FORMAT, "a.md"];
        let pages = paths.map(|path| Page::render(path, "# Retention\nText.\n"));
        let html = results(&pages, "retention").html;
        assert_eq!(links(&html), ["a.md#retention", "internals/formats/archive.md#retention"]);
    }

    #[test]
    fn keywords_find_the_first_section_of_their_page() {
        let pages = [Page::render("operations/cluster.md", "# A\nText.\n## B\nText.\n")];
        for query in ["failover", "sharding"] {
            let html = results(&pages, query).html;
            assert_eq!(links(&html), ["operations/cluster.md#a"], "{query}");
        }
    }

    #[test]
    fn keywords_belong_to_existing_pages() {
        for &(path, _) in KEYWORDS {
            assert!(std::path::Path::new("../docs").join(path).is_file(), "{path}");
        }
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
