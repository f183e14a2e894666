//! A node serves its manual under a route prefix: every link, image and runbook URL opens, and finds its anchor.

use std::collections::BTreeMap;
use std::fs;

use axum::http::Method;
use chassis::Context;
use url::Url;

use super::prefixed::PrefixedNode;

const RULES: &str = "../deploy/rules";

/// The values of all attributes called `name`.
fn attributes(html: &str, name: &str) -> Vec<String> {
    let start = format!(" {name}=\"");
    let tags = html.split('<').filter_map(|rest| rest.split('>').next());
    let values = tags.filter_map(|tag| tag.split_once(start.as_str())?.1.split('"').next());
    values.map(str::to_owned).collect()
}

/// Opens `urls` and everything that they link to on the node. Returns the anchors of each file, by URL.
async fn crawl(node: &PrefixedNode, urls: &[String]) -> BTreeMap<String, Vec<String>> {
    let parse = |url: &String| (Url::parse(url).expect("it is a URL"), "the test".to_owned());
    let mut links: Vec<(Url, String)> = urls.iter().map(parse).collect();
    let mut anchors: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut broken: Vec<String> = Vec::new();
    while let Some((link, source)) = links.pop() {
        let url = link.as_str().split('#').next().unwrap_or_default();
        if !anchors.contains_key(url) {
            let reply = node.send(Method::GET, url).await;
            assert_eq!(reply.status, 200, "{source} links to {link}");
            assert!(reply.header("content-security-policy").starts_with("default-src 'self'"));
            let is_html = reply.header("content-type").starts_with("text/html");
            let html = if is_html && url.contains("/docs/") { reply.body.as_str() } else { "" };
            let targets = [attributes(html, "href"), attributes(html, "src")].concat();
            let targets = targets.iter().map(|to| link.join(to).expect("it is a relative URL"));
            let on_node = targets.filter(|to| to.origin() == link.origin());
            links.extend(on_node.map(|to| (to, url.to_owned())));
            anchors.insert(url.to_owned(), attributes(html, "id"));
        }
        if link.fragment().is_some_and(|anchor| !anchors[url].iter().any(|id| id == anchor)) {
            broken.push(format!("{source} links to {link}"));
        }
    }
    assert!(broken.is_empty(), "these anchors do not exist: {broken:#?}");
    anchors
}

#[tokio::test(flavor = "multi_thread")]
async fn every_link_of_the_manual_opens() {
    let node = PrefixedNode::start(Context::system()).await;
    let docs = format!("{}/docs", node.url());
    let opened = crawl(&node, &[format!("{docs}/")]).await;
    for path in ["errors.md", "internals/formats/head.md", "manual.css", "reference/openapi.yaml"] {
        assert!(opened.contains_key(&format!("{docs}/{path}")), "no page links to {path}");
    }
    let index = node.send(Method::GET, &docs).await;
    assert!(index.body.contains("<h1 id=\"documentation\">"), "{}", index.body);
    let search = format!("{docs}/?search=ERR-varve-no-such-path");
    let results = node.send(Method::GET, &search).await.body;
    assert!(results.contains("<li><a href=\"errors.md#"), "{results}");
    let missing = node.send(Method::GET, &format!("{docs}/missing.md")).await;
    assert_eq!((missing.status, missing.header("x-varve-error")), (404, "err-varve-no-such-path"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sidebar_and_the_search_leave_out_internals_except_for_the_archive_format() {
    let node = PrefixedNode::start(Context::system()).await;
    let search = format!("{}/docs/?search=checkpoint", node.url());
    let html = node.send(Method::GET, &search).await.body;
    let (results, sidebar) = html.split_once("<nav ").expect("the page has a sidebar");
    for part in [results, sidebar] {
        let links = attributes(part, "href");
        let internals: Vec<&String> = links.iter().filter(|it| it.contains("internals")).collect();
        assert!(!internals.is_empty(), "{part}");
        let is_archive_format = internals.iter().all(|it| it.contains("formats/archive.md"));
        assert!(is_archive_format, "{internals:?}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_runbook_url_opens() {
    let node = PrefixedNode::start(Context::system()).await;
    let mut urls: Vec<String> = Vec::new();
    for entry in fs::read_dir(RULES).expect("the rules are in the repository") {
        let path = entry.expect("the directory is readable").path();
        if path.is_file() {
            let rules = fs::read_to_string(path).expect("the file is readable");
            let templates = rules.lines().filter_map(|it| it.trim().strip_prefix("runbook_url: "));
            let expand = |it: &str| it.trim_matches('"').replace("{{ $externalURL }}", &node.url());
            urls.extend(templates.map(expand));
        }
    }
    assert!(urls.len() > 30, "{urls:?}");
    // The ruler's tests check that the built-in alerts have exactly these URLs.
    let page = "docs/operations/runbooks.md";
    let runbooks = fs::read_to_string(format!("../{page}")).expect("the page exists");
    let (_, builtin) = runbooks.split_once("\n## Built-in alerts\n").expect("it has the section");
    let names = builtin.lines().filter_map(|line| line.strip_prefix("### "));
    urls.extend(names.map(|name| format!("{}/{page}#{}", node.url(), name.to_lowercase())));
    crawl(&node, &urls).await;
    node.stop().await;
}
