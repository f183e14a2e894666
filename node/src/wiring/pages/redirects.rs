//! Redirects from the page URLs of Prometheus and Grafana to the matching pages of the web UI.
//!
//! Locations are relative, because a proxy may have removed a prefix.

use axum::extract::{Path, RawQuery};
use axum::response::Redirect;
use axum::routing::get;
use chassis::Routes;
use chassis::routes::RouteAccess;
use serde::Deserialize;
use url::form_urlencoded;

/// Each path of Prometheus, and the page with the same information.
const PROMETHEUS_PAGES: [(&str, &str); 4] = [
    ("/config", "status"),
    ("/flags", "status"),
    ("/tsdb-status", "cardinality"),
    ("/service-discovery", "targets"),
];

/// Each form of a dashboard's path in Grafana, and the Dashboards page relative to it.
const GRAFANA_PAGES: [(&str, &str); 3] = [
    ("/d/{uid}", "../dashboards"),
    ("/d/{uid}/", "../../dashboards"),
    ("/d/{uid}/{title}", "../../dashboards"),
];

#[derive(Debug, Deserialize)]
struct DashboardPath {
    uid: String,
}

pub(super) fn routes() -> Routes {
    let mut routes = Routes::new();
    for (path, page) in PROMETHEUS_PAGES {
        let handler = async move |RawQuery(query): RawQuery| redirect(page, None, query.as_deref());
        routes = routes.route(path, RouteAccess::ANY_LOGIN, get(handler));
    }
    for (path, page) in GRAFANA_PAGES {
        let handler = async move |Path(named): Path<DashboardPath>, RawQuery(query): RawQuery| {
            redirect(page, Some(named.uid.as_str()), query.as_deref())
        };
        routes = routes.route(path, RouteAccess::ANY_LOGIN, get(handler));
    }
    routes
}

/// Keeps the parameters, because the pages use the same names for the time range, variables and searches.
fn redirect(page: &str, uid: Option<&str>, query: Option<&str>) -> Redirect {
    let given = form_urlencoded::parse(query.unwrap_or_default().as_bytes());
    let mut parameters = form_urlencoded::Serializer::new(String::new());
    if let Some(uid) = uid {
        parameters.append_pair("uid", uid);
    }
    parameters.extend_pairs(given.filter(|(name, _)| name != "uid"));
    let parameters = parameters.finish();
    let separator = if parameters.is_empty() { "" } else { "?" };
    Redirect::temporary(&format!("{page}{separator}{parameters}"))
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::http::Request;
    use axum::http::header::LOCATION;
    use tower::Service as _;
    use url::Url;

    use super::*;

    #[tokio::test]
    async fn urls_of_prometheus_and_grafana_lead_to_the_matching_page_under_any_prefix() {
        let pages: Router = routes().into();
        let mut router: Router = Router::new().nest("/a/b", pages.clone()).merge(pages);
        for (path, expected) in [
            ("/config", "/status"),
            ("/flags", "/status"),
            ("/tsdb-status", "/cardinality"),
            ("/service-discovery?search=node", "/targets?search=node"),
            ("/d/hosts", "/dashboards?uid=hosts"),
            ("/d/hosts/?uid=other", "/dashboards?uid=hosts"),
            ("/d/a%26b%0A/title", "/dashboards?uid=a%26b%0A"),
            (
                "/d/hosts/all-hosts?from=now-1h&to=now&var-job=a%20b&var-job=c",
                "/dashboards?uid=hosts&from=now-1h&to=now&var-job=a+b&var-job=c",
            ),
        ] {
            for prefix in ["", "/a/b"] {
                let request = Request::get(format!("{prefix}{path}")).body(Body::empty()).unwrap();
                let response = router.call(request).await.unwrap();
                assert_eq!(response.status().as_u16(), 307, "{prefix}{path}");
                let location = response.headers()[LOCATION].to_str().unwrap();
                let requested = Url::parse(&format!("http://node{prefix}{path}")).unwrap();
                let opened = requested.join(location).unwrap();
                assert_eq!(opened.as_str(), format!("http://node{prefix}{expected}"));
            }
        }
    }
}
