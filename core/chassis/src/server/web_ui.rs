//! Pages for people. The server does not know them: it serves them from its first moment on, so that they can show how
//! far the start is, and sends browsers there.

use axum::http::header::VARY;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Redirect, Response};

use crate::accept::Accepted;
use crate::routes::Routes;

/// The pages of a node.
#[derive(Debug, Clone)]
pub struct WebUi {
    /// The pages, and the files that they load.
    pub routes: Routes,
    /// The page that a browser gets for `/`, without a slash.
    pub home: &'static str,
}

/// The answer to a request for the root, which was reached at `path`: `home` for a browser, and `index` for all others.
pub(super) fn root(
    home: Option<&str>,
    index: &'static str,
    path: &str,
    headers: &HeaderMap,
) -> Response {
    let is_browser =
        Accepted::all(headers).first().is_some_and(|best| best.media_type == "text/html");
    let mut response = match home.filter(|_| is_browser) {
        // Relative, since a proxy may have removed a prefix.
        Some(home) => match path.rsplit('/').next().unwrap_or_default() {
            "" => Redirect::temporary(home).into_response(),
            prefix => Redirect::temporary(&format!("{prefix}/{home}")).into_response(),
        },
        None => index.into_response(),
    };
    response.headers_mut().append(VARY, HeaderValue::from_static("accept"));
    response
}

#[cfg(test)]
mod tests {
    use axum::http::header::{ACCEPT, LOCATION};

    use super::*;

    const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

    #[test]
    fn only_a_browser_is_sent_on_and_it_keeps_its_prefix() {
        for (home, path, accept, expected) in [
            (Some("query"), "/", BROWSER, Some("query")),
            (Some("query"), "/a/b/", BROWSER, Some("query")),
            (Some("query"), "/a/b", BROWSER, Some("b/query")),
            (Some("query"), "/", "*/*", None),
            (None, "/", BROWSER, None),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(accept))]);
            let response = root(home, "index", path, &headers);
            let location = response.headers().get(LOCATION).map(|to| to.to_str().unwrap());
            assert_eq!(location, expected, "{path}, {accept}");
        }
    }
}
