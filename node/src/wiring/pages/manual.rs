//! The manual and the OpenAPI description: the files of `docs/`, which `build.rs` embeds.
//!
//! A file has the same path on a node as in the repository, so relative links work unchanged under any route prefix.
//! The node renders the sidebar and the search results too, so the manual needs no script.

mod search;
mod sidebar;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, LazyLock};

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use chassis::routes::RouteAccess;
use chassis::{Routes, status};
use model::{Failure, FailureKind};
use quick_xml::escape::escape;
use url::form_urlencoded;

use self::sidebar::Sidebar;
use super::markdown::Page;
use super::{Asset, CSS, HTML, SVG};

/// The path of each file below `docs/`, and its contents.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/manual.rs"));

/// One line for each path that a released version served and this one lacks: the old path, a space, and the new one.
const MOVED: &str = include_str!("manual/moved.txt");

const INDEX: &str = "README.md";
const OPENAPI: &str = "reference/openapi.yaml";

#[derive(Debug)]
struct Manual {
    /// What is served, by path below `/docs/`.
    assets: BTreeMap<&'static str, Arc<Asset>>,
    /// What is searched.
    pages: Vec<Page>,
    sidebar: Sidebar,
}

/// Rendered on the first request, because most nodes never get one.
type ManualState = State<Arc<LazyLock<Manual>>>;

/// The routes. `/api/v1/openapi.yaml` is the path that Prometheus uses.
pub(super) fn routes() -> Routes {
    let manual: LazyLock<Manual> = LazyLock::new(Manual::render);
    Routes::new()
        // Relative, because a proxy may have removed a prefix.
        .route("/docs", RouteAccess::ANY_LOGIN, get(async || Redirect::temporary("docs/")))
        .route("/docs/", RouteAccess::ANY_LOGIN, get(index_or_search))
        .route("/docs/{*path}", RouteAccess::ANY_LOGIN, get(file))
        .route("/api/v1/openapi.yaml", RouteAccess::ANY_LOGIN, get(openapi))
        .with_state(Arc::new(manual))
}

async fn index_or_search(
    State(manual): ManualState,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let query = query.unwrap_or_default();
    let search = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "search");
    let words = search.map(|(_, value)| value.trim().to_owned()).unwrap_or_default();
    if words.is_empty() {
        return manual.serve(INDEX, &headers);
    }
    let results = search::results(&manual.pages, &words);
    Asset::new(HTML, document(&results, &manual.sidebar, &words)).answer(&headers)
}

async fn file(
    State(manual): ManualState,
    Path(path): Path<String>,
    headers: HeaderMap,
) -> Response {
    manual.serve(&path, &headers)
}

async fn openapi(State(manual): ManualState, headers: HeaderMap) -> Response {
    manual.serve(OPENAPI, &headers)
}

impl Manual {
    /// All files, a list of pages for each directory, and the style sheet.
    fn render() -> Self {
        let mut assets =
            BTreeMap::from([("manual.css", Asset::new(CSS, include_str!("manual.css")))]);
        let mut lists: BTreeMap<&str, String> = BTreeMap::new();
        let mut pages = Vec::new();
        let mut sidebar = Sidebar::default();
        for &(path, contents) in FILES {
            let media_type = match path.rsplit('.').next() {
                Some("png") => "image/png",
                Some("svg") => SVG,
                Some("yaml") => "application/yaml; charset=utf-8",
                _ => {
                    let markdown = String::from_utf8_lossy(contents);
                    if path == INDEX {
                        sidebar = Sidebar::from_index(&markdown);
                    }
                    add_to_list(&mut lists, path, &markdown);
                    pages.push(Page::render(path, &markdown));
                    continue;
                }
            };
            assets.insert(path, Asset::new(media_type, contents));
        }
        let lists: Vec<Page> =
            lists.into_iter().map(|(path, list)| Page::render(path, &list)).collect();
        for page in pages.iter().chain(&lists) {
            assets.insert(page.path, Asset::new(HTML, document(page, &sidebar, "")));
        }
        Self { assets, pages, sidebar }
    }

    fn serve(&self, path: &str, headers: &HeaderMap) -> Response {
        let Some(asset) = self.assets.get(path) else {
            if let Some(location) = new_location(path) {
                return Redirect::permanent(&location).into_response();
            }
            let text = format!("the manual has no page {path:?}; /docs/ lists all pages");
            return status::text(&Failure::new(
                FailureKind::NotFound,
                "err-varve-no-such-path",
                text,
            ));
        };
        asset.answer(headers)
    }
}

/// The URL of a page that has moved. It is relative to `path`, because a proxy may have removed a prefix.
fn new_location(path: &str) -> Option<String> {
    let mut moves = MOVED.lines().filter_map(|line| line.split_once(' '));
    let (_, new) = moves.find(|(old, _)| *old == path)?;
    Some("../".repeat(path.matches('/').count()) + new)
}

/// The HTML document around `page`, with `words` in its search field.
fn document(page: &Page, sidebar: &Sidebar, words: &str) -> String {
    let root = "../".repeat(page.path.split('/').count());
    format!(
        include_str!("manual.html"),
        root = root,
        title = escape(page.title()),
        words = escape(words),
        sidebar = sidebar.render(page, &root),
        body = page.html,
    )
}

/// Adds a page to the Markdown list of its directory, which is served without a trailing slash.
fn add_to_list(lists: &mut BTreeMap<&'static str, String>, path: &'static str, markdown: &str) {
    let Some((directory, file)) = path.rsplit_once('/') else { return };
    let name = directory.rsplit('/').next().unwrap_or(directory);
    let title = markdown.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or(file);
    let list = lists.entry(directory).or_insert_with(|| format!("# docs/{directory}\n\n"));
    writeln!(list, "- [{title}]({name}/{file})").expect("writing to a string cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_redirect_leads_to_a_page_and_its_section() {
        let manual = Manual::render();
        for line in MOVED.lines() {
            let (old, new) = line.split_once(' ').unwrap();
            assert!(!manual.assets.contains_key(old), "{line}");
            if let Some((path, anchor)) = new.split_once('#') {
                let page = manual.pages.iter().find(|page| page.path == path).expect(line);
                assert!(page.html.contains(&format!("id=\"{anchor}\"")), "{line}");
            } else {
                assert!(manual.assets.contains_key(new), "{line}");
            }
        }
    }

    #[test]
    fn a_document_finds_its_styles_and_keeps_text_as_text() {
        let page = Page::render("operations/a.md", "# A & b");
        let html = document(&page, &Sidebar::default(), "\"><u>{body}");
        for part in [
            "<title>A &amp; b · Varve</title>",
            r#"href="../../assets/app.css""#,
            r#"value="&quot;&gt;&lt;u&gt;{body}""#,
        ] {
            assert!(html.contains(part), "{part} is not in {html}");
        }
    }
}
