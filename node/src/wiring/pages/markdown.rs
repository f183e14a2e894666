//! Renders a page of the manual as HTML, with GitHub's tables and heading anchors, so that links work in both places.

use std::collections::BTreeMap;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

const TEMPLATE: &str = include_str!("manual.html");

/// The HTML document for the page at `path`, which is relative to `docs/`.
pub(super) fn render(path: &str, markdown: &str) -> String {
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH;
    let mut events: Vec<Event<'_>> = Parser::new_ext(markdown, options).collect();
    let mut title = String::new();
    let first_heading =
        events.iter().position(|it| matches!(it, Event::Start(Tag::Heading { .. })));
    let text = first_heading.map(|at| heading_text(&events[at..])).unwrap_or_default();
    html::push_html(&mut title, std::iter::once(Event::Text(text.into())));
    add_anchors(&mut events);
    unlink_repository_files(path, &mut events);
    let mut body = String::new();
    html::push_html(&mut body, events.into_iter());
    let root = "../".repeat(path.split('/').count());
    TEMPLATE.replace("{root}", &root).replace("{title}", &title).replace("{body}", &body)
}

/// The plain text of the heading with which `events` begin.
fn heading_text(events: &[Event<'_>]) -> String {
    let inside = events.iter().take_while(|it| !matches!(it, Event::End(TagEnd::Heading(_))));
    let texts = inside.filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(&**text),
        _ => None,
    });
    texts.collect()
}

/// Gives each heading the id that GitHub gives it. Repeated ids get a number.
fn add_anchors(events: &mut [Event<'_>]) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut rest = events;
    while let [event, following @ ..] = rest {
        if let Event::Start(Tag::Heading { id, .. }) = event {
            let mut anchor = heading_text(following).to_lowercase().replace(' ', "-");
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
        let page = render("operations/a.md", markdown);
        for part in expected {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }

    #[test]
    fn headings_have_githubs_anchors() {
        let markdown = "# A & b\n## `err-x_y`: What's `--a.b`?\n## Twice\n### Twice\n";
        let expected = [
            "<title>A &amp; b · Varve</title>",
            r#"<h1 id="a--b">"#,
            r#"<h2 id="err-x_y-whats---ab">"#,
            r#"<h2 id="twice">"#,
            r#"<h3 id="twice-1">"#,
        ];
        assert_renders(markdown, &expected);
    }

    #[test]
    fn tables_are_rendered_and_styles_are_found_from_a_subdirectory() {
        let expected = ["<td><code>a|b</code></td>", r#"href="../../assets/app.css""#];
        assert_renders("| A |\n|---|\n| `a\\|b` |\n", &expected);
    }

    #[test]
    fn only_links_that_leave_the_manual_become_text() {
        let markdown = "[A](../api.md#b), [B](../../README.md#c), [`deploy`](../../deploy)";
        let expected = "<p><a href=\"../api.md#b\">A</a>, B (README.md in the repository), \
                        <code>deploy</code> (in the repository)</p>";
        assert_renders(markdown, &[expected]);
    }
}
