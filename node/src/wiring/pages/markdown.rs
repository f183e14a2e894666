//! Renders a page of the manual as HTML, with GitHub's tables and heading anchors, so that links work in both places.

use std::collections::BTreeMap;

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};

/// A rendered page.
#[derive(Debug)]
pub(super) struct Page {
    /// Relative to `docs/`.
    pub(super) path: &'static str,
    pub(super) html: String,
    pub(super) sections: Vec<Section>,
}

/// A heading, and the plain text up to the next one.
#[derive(Debug)]
pub(super) struct Section {
    pub(super) level: HeadingLevel,
    pub(super) anchor: String,
    pub(super) heading: String,
    pub(super) text: String,
}

impl Page {
    pub(super) fn render(path: &'static str, markdown: &str) -> Self {
        let mut events = parse(markdown);
        add_anchors(&mut events);
        unlink_repository_files(path, &mut events);
        let sections = sections(&events);
        let mut body = String::new();
        html::push_html(&mut body, events.into_iter());
        Self { path, html: body, sections }
    }

    /// The first heading, as plain text.
    pub(super) fn title(&self) -> &str {
        self.sections.first().map_or(self.path, |section| section.heading.as_str())
    }
}

pub(super) fn parse(markdown: &str) -> Vec<Event<'_>> {
    Parser::new_ext(markdown, Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH).collect()
}

/// The plain text of `events` before the first `end`.
pub(super) fn text_before(events: &[Event<'_>], end: TagEnd) -> String {
    plain_text(events.iter().take_while(|it| !matches!(it, Event::End(tag) if *tag == end)))
}

/// The words of `events`, separated by single spaces.
fn plain_text<'a, 'text: 'a>(events: impl Iterator<Item = &'a Event<'text>>) -> String {
    let texts = events.map(|event| match event {
        Event::Text(text) | Event::Code(text) => &**text,
        Event::SoftBreak
        | Event::HardBreak
        | Event::Start(Tag::Paragraph | Tag::Item | Tag::TableCell | Tag::CodeBlock(_)) => " ",
        _ => "",
    });
    texts.collect::<String>().split_whitespace().collect::<Vec<_>>().join(" ")
}

fn sections(events: &[Event<'_>]) -> Vec<Section> {
    let parts = events.chunk_by(|_, next| !matches!(next, Event::Start(Tag::Heading { .. })));
    let sections = parts.filter_map(|part| {
        let Event::Start(Tag::Heading { level, id, .. }) = part.first()? else { return None };
        let body = part.iter().skip_while(|it| !matches!(it, Event::End(TagEnd::Heading(_))));
        Some(Section {
            level: *level,
            anchor: id.as_deref()?.to_owned(),
            heading: text_before(part, TagEnd::Heading(*level)),
            text: plain_text(body),
        })
    });
    sections.collect()
}

/// Gives each heading the id that GitHub gives it. Repeated ids get a number.
fn add_anchors(events: &mut [Event<'_>]) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut rest = events;
    while let [event, following @ ..] = rest {
        if let Event::Start(Tag::Heading { level, id, .. }) = event {
            let heading = text_before(following, TagEnd::Heading(*level));
            let mut anchor = heading.to_lowercase().replace(' ', "-");
            anchor.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
            let count = counts.entry(anchor.clone()).or_default();
            *id = Some(if *count == 0 { anchor } else { format!("{anchor}-{count}") }.into());
            *count += 1;
        }
        rest = following;
    }
}

/// A node has no files from outside `docs/`, so a link to one becomes text that says where the file is.
fn unlink_repository_files(path: &str, events: &mut [Event<'_>]) {
    let repository = "../".repeat(path.split('/').count());
    let mut target: Option<String> = None;
    for event in events {
        match event {
            Event::Start(Tag::Link { dest_url, .. }) => {
                let file = dest_url.strip_prefix(repository.as_str());
                target = file.and_then(|file| file.split('#').next()).map(str::to_owned);
                if target.is_some() {
                    *event = Event::Text("".into());
                }
            }
            // The link's text is already the path.
            Event::Code(code) if target.as_deref() == Some(&**code) => target = Some(String::new()),
            Event::End(TagEnd::Link) => match target.take().as_deref() {
                Some("") => *event = Event::Text(" (in the repository)".into()),
                Some(file) => *event = Event::Text(format!(" ({file} in the repository)").into()),
                None => {}
            },
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_renders(markdown: &str, expected: &[&str]) {
        let page = Page::render("operations/a.md", markdown).html;
        for part in expected {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }

    #[test]
    fn headings_have_githubs_anchors() {
        let markdown = "# A & b\n## `err-x_y`: What's `--a.b`?\n## Twice\n### Twice\n";
        let expected = [
            r#"<h1 id="a--b">"#,
            r#"<h2 id="err-x_y-whats---ab">"#,
            r#"<h2 id="twice">"#,
            r#"<h3 id="twice-1">"#,
        ];
        assert_renders(markdown, &expected);
    }

    #[test]
    fn tables_are_rendered() {
        assert_renders("| A |\n|---|\n| `a\\|b` |\n", &["<td><code>a|b</code></td>"]);
    }

    #[test]
    fn sections_have_the_plain_text_up_to_the_next_heading() {
        let markdown = "# A `b`\nOne *t*wo\nthree.\n\n## C\n\n| D | E |\n|---|---|\n| f | g |\n";
        let page = Page::render("a.md", markdown);
        let sections = page.sections.iter().map(|it| [&*it.anchor, &*it.heading, &*it.text]);
        let expected = [["a-b", "A b", "One two three."], ["c", "C", "D E f g"]];
        assert_eq!(sections.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_links_that_leave_the_manual_become_text() {
        let markdown = "[A](../api.md#b), [B](../../README.md#c), [`deploy`](../../deploy)";
        let expected = "<p><a href=\"../api.md#b\">A</a>, B (README.md in the repository), \
                        <code>deploy</code> (in the repository)</p>";
        assert_renders(markdown, &[expected]);
    }
}
