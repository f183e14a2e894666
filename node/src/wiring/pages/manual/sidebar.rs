//! The manual's sidebar. It is derived from the index page, so that there is one list of pages to maintain.

use pulldown_cmark::{Event, HeadingLevel, Tag, TagEnd};
use quick_xml::escape::escape;

use crate::wiring::pages::markdown::{Page, parse, text_before};

#[derive(Debug, Default)]
pub(super) struct Sidebar {
    chapters: Vec<Chapter>,
}

#[derive(Debug)]
struct Chapter {
    title: String,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    title: String,
    /// A page or a directory, relative to `docs/`.
    path: String,
}

impl Sidebar {
    /// Each second-level heading starts a chapter. The first link of a table row or list item is an entry.
    /// Links in paragraphs are not, so the index can link to pages that the sidebar leaves out.
    pub(super) fn from_index(markdown: &str) -> Self {
        let events = parse(markdown);
        let mut chapters: Vec<Chapter> = Vec::new();
        let mut awaits_link = false;
        for (at, event) in events.iter().enumerate() {
            match event {
                Event::Start(Tag::Heading { level: HeadingLevel::H2, .. }) => {
                    let title = text_before(&events[at..], TagEnd::Heading(HeadingLevel::H2));
                    chapters.push(Chapter { title, entries: Vec::new() });
                }
                Event::Start(Tag::TableRow | Tag::Item) => awaits_link = true,
                Event::End(TagEnd::TableRow | TagEnd::Item) => awaits_link = false,
                Event::Start(Tag::Link { dest_url, .. }) if awaits_link => {
                    awaits_link = false;
                    let is_served = !dest_url.starts_with("../") && !dest_url.contains(':');
                    if is_served && let Some(chapter) = chapters.last_mut() {
                        let title = text_before(&events[at..], TagEnd::Link);
                        chapter.entries.push(Entry { title, path: dest_url.to_string() });
                    }
                }
                _ => {}
            }
        }
        chapters.retain(|chapter| !chapter.entries.is_empty());
        Self { chapters }
    }

    /// The HTML for `page`, from which `root` leads to the web UI. The page's chapter is open, or else the first.
    pub(super) fn render(&self, page: &Page, root: &str) -> String {
        let has_page = |chapter: &Chapter| {
            chapter.entries.iter().any(|it| page.path.starts_with(it.path.as_str()))
        };
        let current = self.chapters.iter().position(has_page).unwrap_or(0);
        let chapters = self.chapters.iter().enumerate().map(|(position, chapter)| {
            let open = if position == current { " open" } else { "" };
            let title = escape(chapter.title.as_str());
            let links: String = chapter.entries.iter().map(|it| it.render(page, root)).collect();
            format!("<details{open}><summary>{title}</summary>\n{links}</details>\n")
        });
        chapters.collect()
    }
}

impl Entry {
    /// A link. That of the current page is followed by links to its sections.
    fn render(&self, page: &Page, root: &str) -> String {
        let (path, title) = (escape(self.path.as_str()), escape(self.title.as_str()));
        if self.path != page.path {
            return format!("<a href=\"{root}docs/{path}\">{title}</a>\n");
        }
        let sections = page.sections.iter().filter(|section| section.level == HeadingLevel::H2);
        let links = sections.map(|section| {
            let heading = escape(section.heading.as_str());
            format!("<a class=\"section\" href=\"#{}\">{heading}</a>\n", section.anchor)
        });
        let links: String = links.collect();
        format!("<a href=\"{root}docs/{path}\" aria-current=\"page\">{title}</a>\n{links}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sidebar_follows_the_index_and_opens_the_current_page() {
        let index = "# Index\n## One\nSee [prose](p.md).\n\n| Page |\n|---|\n| [A & a](a.md), [second](s.md) |\n\n\
                     ## Outside\n- [Source](../README.md)\n- [Web](https://example.com)\n\n\
                     ## Two\n- [`B`](x/b.md)\n";
        let page = Page::render("x/b.md", "# B\n## First part\n### Detail\n");
        let expected = r##"<details><summary>One</summary>
<a href="../../docs/a.md">A &amp; a</a>
</details>
<details open><summary>Two</summary>
<a href="../../docs/x/b.md" aria-current="page">B</a>
<a class="section" href="#first-part">First part</a>
</details>
"##;
        assert_eq!(Sidebar::from_index(index).render(&page, "../../"), expected);
    }
}
