//! The web pages of `ui/` and the manual, which are built into the program.
//!
//! Every page of `ui/` is the same file, and its script looks at the path. A browser asks for each file every time, by its hash,
//! so that it never mixes the files of two versions.

mod dashboards;
mod manual;
mod markdown;
mod redirects;

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use axum::extract::Request;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    IF_NONE_MATCH, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use bytes::Bytes;
use chassis::routes::RouteAccess;
use chassis::server::WebUi;
use flate2::Compression;
use flate2::write::GzEncoder;
use gateway::influx_query;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) use self::dashboards::ServedDashboards;

/// The paths of the pages other than `/query`. `/graph` is where Prometheus 2 had that.
const PAGES: &[&str] = &[
    "/graph",
    "/dashboards",
    "/explore",
    "/cardinality",
    "/queries",
    "/alerts",
    "/silences",
    "/rules",
    "/targets",
    "/kubernetes",
    "/cluster",
    "/sources",
    "/archive",
    "/status",
];

const PAGE: &[u8] = include_bytes!("../../../ui/dist/index.html");
const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SVG: &str = "image/svg+xml";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";

/// What the pages load or link to: path, media type and contents.
const ASSETS: [(&str, &str, &[u8]); 10] = [
    ("/assets/app.js", SCRIPT, include_bytes!("../../../ui/dist/assets/app.js")),
    ("/assets/shared.js", SCRIPT, include_bytes!("../../../ui/dist/assets/shared.js")),
    ("/assets/dashboards.js", SCRIPT, include_bytes!("../../../ui/dist/assets/dashboards.js")),
    ("/assets/explore.js", SCRIPT, include_bytes!("../../../ui/dist/assets/explore.js")),
    ("/assets/editor.js", SCRIPT, include_bytes!("../../../ui/dist/assets/editor.js")),
    ("/assets/plot.js", SCRIPT, include_bytes!("../../../ui/dist/assets/plot.js")),
    ("/assets/app.css", CSS, include_bytes!("../../../ui/dist/assets/app.css")),
    ("/assets/icon.svg", SVG, include_bytes!("../../../ui/dist/assets/icon.svg")),
    ("/assets/licenses.txt", TEXT, include_bytes!("../../../ui/dist/assets/licenses.txt")),
    ("/assets/notices.txt", TEXT, include_bytes!("../../../deploy/NOTICES.txt")),
];

/// A page runs nothing but these files and talks to nobody but its node, whatever a label says.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'";

/// A file that is served.
#[derive(Debug)]
struct Asset {
    media_type: &'static str,
    contents: Bytes,
    /// Weak, since it is the same with and without compression.
    etag: String,
    /// Made when it is first asked for: most nodes never show a page.
    gzipped: OnceLock<Bytes>,
}

/// The pages and their files. They say nothing of anybody's data, so every login gets them.
pub(crate) fn web_ui(dashboards_path: Option<PathBuf>) -> WebUi {
    let page = Asset::new(HTML, PAGE);
    let pages = PAGES.iter().map(|path| (*path, Arc::clone(&page)));
    let assets = ASSETS.map(|(path, media_type, bytes)| (path, Asset::new(media_type, bytes)));
    let routes = manual::routes().merge(dashboards::routes(dashboards_path));
    let routes = routes.merge(redirects::routes());
    let routes = pages.chain(assets).fold(routes, |routes, (path, asset)| {
        let answer = async move |headers: HeaderMap| asset.answer(&headers);
        routes.route(path, RouteAccess::ANY_LOGIN, get(answer))
    });
    WebUi { routes: routes.route("/query", RouteAccess::ANY_LOGIN, query(page)), home: "query" }
}

/// `/query` is also where Influx clients send statements, in the parameter `q`, which the page does not use. Every node
/// responds to them, because a proxy that routes by path sends this one to the nodes that serve the web UI.
fn query(page: Arc<Asset>) -> MethodRouter {
    let page_or_statement = async move |request: Request| {
        let mut parameters = request.uri().query().unwrap_or_default().split('&');
        let has_statement = parameters.any(|parameter| parameter.starts_with("q="));
        if has_statement { influx_query(request).await } else { page.answer(request.headers()) }
    };
    get(page_or_statement).post(influx_query)
}

impl Asset {
    fn new(media_type: &'static str, contents: impl Into<Bytes>) -> Arc<Self> {
        let contents: Bytes = contents.into();
        let etag = format!("W/\"{:016x}\"", xxh3_64(&contents));
        Arc::new(Self { media_type, contents, etag, gzipped: OnceLock::new() })
    }

    fn answer(&self, request: &HeaderMap) -> Response {
        let lists = |name, wanted: &str| {
            let values = request.get_all(name).iter().filter_map(|value| value.to_str().ok());
            values.flat_map(|value| value.split(',')).any(|listed| listed.trim() == wanted)
        };
        let headers = [
            (CONTENT_TYPE, self.media_type),
            (ETAG, &self.etag),
            (CACHE_CONTROL, "no-cache"),
            (VARY, "accept-encoding"),
            (CONTENT_SECURITY_POLICY, POLICY),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // The URL of a page has its query.
            (REFERRER_POLICY, "same-origin"),
        ];
        if lists(IF_NONE_MATCH, &self.etag) {
            (StatusCode::NOT_MODIFIED, headers).into_response()
        } else if lists(ACCEPT_ENCODING, "gzip") {
            let gzipped = self.gzipped.get_or_init(|| gzip(&self.contents)).clone();
            (headers, [(CONTENT_ENCODING, "gzip")], gzipped).into_response()
        } else {
            (headers, self.contents.clone()).into_response()
        }
    }
}

/// As small as gzip gets. The server's own compression is made for speed, and leaves a third more.
fn gzip(contents: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    let gzipped = encoder.write_all(contents).and_then(|()| encoder.finish());
    gzipped.expect("memory can be written to").into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::Read as _;

    use axum::http::{HeaderName, HeaderValue};
    use flate2::read::GzDecoder;

    use super::*;

    async fn ask(asset: &Asset, header: Option<(HeaderName, &str)>) -> (u16, Bytes) {
        let header = header.map(|(name, value)| (name, HeaderValue::from_str(value).unwrap()));
        let response = asset.answer(&header.into_iter().collect());
        assert_eq!(response.headers()[CONTENT_SECURITY_POLICY], POLICY);
        let status = response.status().as_u16();
        (status, axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap())
    }

    #[tokio::test]
    async fn a_file_comes_plain_or_gzipped_and_not_again() {
        let asset = Asset::new(HTML, "<p>");
        for header in [None, Some((ACCEPT_ENCODING, "gzip;q=0")), Some((IF_NONE_MATCH, "\"0\""))] {
            assert_eq!(ask(&asset, header).await, (200, "<p>".into()));
        }
        let (_, gzipped) = ask(&asset, Some((ACCEPT_ENCODING, "br, gzip"))).await;
        let mut text = String::new();
        GzDecoder::new(&*gzipped).read_to_string(&mut text).unwrap();
        assert_eq!(text, "<p>");
        assert_eq!(ask(&asset, Some((IF_NONE_MATCH, &asset.etag))).await, (304, Bytes::new()));
    }

    #[test]
    fn every_file_that_is_built_and_the_notices_are_served() {
        let built = std::fs::read_dir("../ui/dist/assets").unwrap();
        let built = built.map(|file| format!("/assets/{}", file.unwrap().file_name().display()));
        let built = built.chain(["/assets/notices.txt".to_owned()]);
        let served = ASSETS.map(|(path, ..)| path.to_owned());
        assert_eq!(built.collect::<BTreeSet<_>>(), served.into());
    }
}
