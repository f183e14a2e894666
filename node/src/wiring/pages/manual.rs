//! The manual and the OpenAPI description: the files of `docs/`, which `build.rs` embeds.
//!
//! A file has the same path on a node as in the repository, so relative links work unchanged under any route prefix.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, LazyLock};

use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::{Redirect, Response};
use axum::routing::get;
use chassis::routes::RouteAccess;
use chassis::{Routes, status};
use model::{Failure, FailureKind};

use super::markdown::render;
use super::{Asset, CSS, HTML, SVG};

/// The path of each file below `docs/`, and its contents.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/manual.rs"));

const INDEX: &str = "README.md";
const OPENAPI: &str = "reference/openapi.yaml";

/// What is served, by path below `/docs/`.
type Assets = BTreeMap<&'static str, Arc<Asset>>;

/// Rendered on the first request, because most nodes never get one.
type Manual = State<Arc<LazyLock<Assets>>>;

/// The routes. `/api/v1/openapi.yaml` is the path that Prometheus uses.
pub(super) fn routes() -> Routes {
    let manual: LazyLock<Assets> = LazyLock::new(assets);
    let fixed = |path: &'static str| {
        get(async move |State(manual): Manual, headers: HeaderMap| serve(&manual, path, &headers))
    };
    Routes::new()
        // Relative, because a proxy may have removed a prefix.
        .route("/docs", RouteAccess::ANY_LOGIN, get(async || Redirect::temporary("docs/")))
        .route("/docs/", RouteAccess::ANY_LOGIN, fixed(INDEX))
        .route("/docs/{*path}", RouteAccess::ANY_LOGIN, get(file))
        .route("/api/v1/openapi.yaml", RouteAccess::ANY_LOGIN, fixed(OPENAPI))
        .with_state(Arc::new(manual))
}

async fn file(State(manual): Manual, Path(path): Path<String>, headers: HeaderMap) -> Response {
    serve(&manual, &path, &headers)
}

fn serve(assets: &Assets, path: &str, headers: &HeaderMap) -> Response {
    let Some(asset) = assets.get(path) else {
        let text = format!("the manual has no page {path:?}; /docs/ lists all pages");
        return status::text(&Failure::new(FailureKind::NotFound, "err-varve-no-such-path", text));
    };
    asset.answer(headers)
}

/// All files, a list of pages for each directory, and the style sheet.
fn assets() -> Assets {
    let mut assets = Assets::from([("manual.css", Asset::new(CSS, include_str!("manual.css")))]);
    let mut lists: BTreeMap<&str, String> = BTreeMap::new();
    for &(path, contents) in FILES {
        let asset = match path.rsplit('.').next() {
            Some("png") => Asset::new("image/png", contents),
            Some("svg") => Asset::new(SVG, contents),
            Some("yaml") => Asset::new("application/yaml; charset=utf-8", contents),
            _ => {
                let markdown = String::from_utf8_lossy(contents);
                add_to_list(&mut lists, path, &markdown);
                Asset::new(HTML, render(path, &markdown))
            }
        };
        assets.insert(path, asset);
    }
    for (directory, list) in lists {
        assets.insert(directory, Asset::new(HTML, render(directory, &list)));
    }
    assets
}

/// Adds a page to the Markdown list of its directory, which is served without a trailing slash.
fn add_to_list(lists: &mut BTreeMap<&'static str, String>, path: &'static str, markdown: &str) {
    let Some((directory, file)) = path.rsplit_once('/') else { return };
    let name = directory.rsplit('/').next().unwrap_or(directory);
    let title = markdown.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or(file);
    let list = lists.entry(directory).or_insert_with(|| format!("# docs/{directory}\n\n"));
    writeln!(list, "- [{title}]({name}/{file})").expect("writing to a string cannot fail");
}
