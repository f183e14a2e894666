//! Who gets an answer, who is refused and in which form, and what the audit log has of it.

use axum::body::Body;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Router, middleware};
use tower::ServiceExt;

use super::*;
use crate::form::bad_data;
use crate::routes::Routes;

fn login(rights: &[Right]) -> Arc<Login> {
    Arc::new(Login { name: Arc::from("alice"), rights: rights.to_vec(), ..Login::anybody() })
}

/// One route of each kind, at the root and behind prefixes, as a server has them.
fn router(prefix: &str) -> Router {
    let ok = || async { "done" };
    let routes = Routes::new()
        .route("/", RouteAccess::ANY_LOGIN, get(ok))
        .route("/-/ready", RouteAccess::EVERYBODY, get(ok))
        .route("/-/reload", Right::Admin, post(ok))
        .route("/delete", AdminScope::Tenant, post(ok))
        .route("/move", AdminScope::AllData, post(ok))
        .route("/api/v1/query", Right::Read, get(ok))
        .route("/filtered", RouteAccess::from(Right::Read).with_series_filters(), get(ok))
        .route(
            "/restricted",
            RouteAccess::by_method(Right::Read, Right::Rules).with_login_matchers(),
            get(ok).post(ok),
        )
        .route("/api/v1/write", Right::Write, post(ok))
        .route(
            "/api/v2/silences",
            RouteAccess::by_method(Right::Read, Right::Rules),
            get(ok).post(ok),
        );
    let (routes, table) = routes.into_parts();
    let reach =
        Reach { prefix: prefix.to_owned(), origins: ".*".parse().unwrap(), has_admin_api: false };
    let served = Arc::new(ServedRoutes::new(table, &reach));
    let routes = routes.layer(middleware::from_fn_with_state(served, authorize));
    let below = Router::new().nest(COMPATIBLE, routes.clone());
    match prefix {
        "" | COMPATIBLE => below.merge(routes),
        _ => below.nest(prefix, routes),
    }
}

/// Status and body of the answer to a login with these rights, or to anybody where nobody logs in.
async fn ask(router: &Router, rights: Option<&[Right]>, call: &str) -> (u16, String) {
    let (method, path) = call.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    if let Some(rights) = rights {
        request.extensions_mut().insert(login(rights));
    }
    let response = router.clone().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), 10_000).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn a_login_gets_what_its_rights_allow_and_nothing_else() {
    let router = router("");
    for (call, needed) in [
        ("GET /", None),
        ("GET /-/ready", None),
        ("POST /-/reload", Some(Right::Admin)),
        ("GET /api/v1/query", Some(Right::Read)),
        ("POST /api/v1/write", Some(Right::Write)),
        ("GET /api/v2/silences", Some(Right::Read)),
        ("POST /api/v2/silences", Some(Right::Rules)),
    ] {
        assert_eq!(ask(&router, None, call).await.0, 200, "{call}: nobody has to log in");
        assert_eq!(ask(&router, Some(&Right::ALL), call).await.0, 200, "{call}");
        for right in Right::ALL {
            let expected = if needed.is_none_or(|needed| needed == right) { 200 } else { 403 };
            let (status, body) = ask(&router, Some(&[right]), call).await;
            assert_eq!(status, expected, "{call} with the right {right:?}: {body}");
        }
    }
    assert_eq!(ask(&router, Some(&[]), "GET /nothing").await.0, 404);
}

#[tokio::test]
async fn the_administrator_of_a_tenant_changes_only_that_tenant() {
    let tenant = Scope::Listed(vec![model::TenantId::new("a").unwrap()]);
    for (scope, expected) in [(tenant, [200, 403, 403]), (Scope::All, [200; 3])] {
        for (path, expected) in ["/delete", "/-/reload", "/move"].into_iter().zip(expected) {
            let login = Arc::new(Login { scope: scope.clone(), ..Login::anybody() });
            let request = Request::post(path).extension(login).body(Body::empty()).unwrap();
            let response = router("").oneshot(request).await.unwrap();
            assert_eq!(response.status(), expected, "{path} with {scope:?}");
        }
    }
}

#[tokio::test]
async fn a_login_with_matchers_only_reads_and_only_where_they_apply() {
    let matchers = Some(r#"{team="a"}"#.parse().unwrap());
    let login = Arc::new(Login { matchers, ..Login::anybody() });
    for (method, path, expected) in [
        ("GET", "/", 200),
        ("GET", "/filtered?extra_label=a=b", 200),
        ("GET", "/restricted", 200),
        ("GET", "/restricted?extra_label=a=b", 400),
        ("POST", "/restricted", 403),
        ("GET", "/api/v1/query", 403),
        ("POST", "/api/v1/write", 403),
        ("POST", "/delete", 403),
    ] {
        let request = Request::builder().method(method).uri(path).extension(Arc::clone(&login));
        let response = router("").oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), expected, "{method} {path}");
    }
}

#[tokio::test]
async fn without_logins_only_a_direct_local_client_reaches_all_data() {
    for (caller, header, expected) in [
        ("127.0.0.1:1", "accept", 200),
        ("[::1]:1", "accept", 200),
        ("[::ffff:127.0.0.1]:1", "accept", 200),
        ("[::ffff:192.0.2.1]:1", "accept", 403),
        ("192.0.2.1:1", "accept", 403),
        ("unknown", "accept", 403),
        ("127.0.0.1:1", "Forwarded", 403),
        ("127.0.0.1:1", "X-Forwarded-For", 403),
        ("127.0.0.1:1", "X-Forwarded-Proto", 403),
        ("127.0.0.1:1", "X-Real-IP", 403),
        ("127.0.0.1:1", "Via", 403),
    ] {
        for (path, expected) in [("/move", expected), ("/-/reload", 200)] {
            let mut request = Request::post(path).header(header, "").body(Body::empty()).unwrap();
            if let Ok(caller) = caller.parse::<SocketAddr>() {
                request.extensions_mut().insert(ConnectInfo(caller));
            }
            let response = router("").oneshot(request).await.unwrap();
            assert_eq!(response.status(), expected, "{path} from {caller} with {header}");
        }
    }
}

#[tokio::test]
async fn rights_hold_behind_every_prefix() {
    // The last one looks like a route of the compatible prefix.
    for prefix in ["", "/prometheus", "/varve", "/prometheus/x", "/api", "/prometheus/api"] {
        let router = router(prefix);
        for before in [prefix, COMPATIBLE] {
            let call = format!("GET {before}/api/v1/query");
            assert_eq!(ask(&router, Some(&[Right::Read]), &call).await.0, 200, "{call}");
            assert_eq!(ask(&router, Some(&[Right::Write]), &call).await.0, 403, "{call}");
        }
    }
}

#[tokio::test]
async fn a_refusal_has_the_form_of_the_routes_other_errors() {
    let router = router("");
    let refusal = |right: &str| {
        format!(
            "login \"alice\" is not authorized: it lacks the permission \"{right}\"; grant it in --web.logins.file"
        )
    };
    let json = |right| serde_json::to_string(&refusal(right)).unwrap();
    for (call, expected) in [
        ("POST /api/v1/write", format!("{}\n", refusal("write"))),
        ("POST /-/reload", format!("{}\n", refusal("admin"))),
        ("POST /api/v2/silences", json("rules")),
        (
            "GET /api/v1/query",
            format!(r#"{{"status":"error","errorType":"forbidden","error":{}}}"#, json("read")),
        ),
    ] {
        assert_eq!(ask(&router, Some(&[]), call).await, (403, expected), "{call}");
    }
}

#[tokio::test]
async fn no_page_of_another_site_gives_orders_with_the_login_of_who_looks_at_it() {
    let router = router("");
    for (call, expected) in [
        ("POST /-/reload", 400),
        ("POST /api/v2/silences", 400),
        ("GET /api/v2/silences", 200),
        ("GET /api/v1/query", 200),
    ] {
        let (method, path) = call.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = request.header("host", "varve:9009").header("origin", "https://elsewhere");
        let response = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), expected, "{call}");
    }
}

#[test]
fn the_audit_log_says_who_did_what_from_where_and_how_it_went() {
    let request = Request::builder().method("POST").uri("/-/x?token=secret");
    let mut request = request.body(Body::empty()).unwrap();
    let from: SocketAddr = "10.0.0.7:51622".parse().unwrap();
    request.extensions_mut().insert(ConnectInfo(from));
    let expected = |who: &str, action: &str, result: &str| AuditRecord {
        who: who.to_owned(),
        from: Some(from),
        action: action.to_owned(),
        result: result.to_owned(),
    };
    let record = |request: &Request, response: Option<Response>| {
        let mut audited = AuditedRequest::new(request);
        response.iter().for_each(|response| audited.note(response));
        audited.0.clone()
    };
    let done = || Some(AuditDetail::of("node 3", Response::default()));
    assert_eq!(record(&request, done()), expected("10.0.0.7", "POST /-/x: node 3", "success"));
    request.extensions_mut().insert(Arc::new(Login::anybody()));
    assert_eq!(record(&request, done()).who, "10.0.0.7");
    request.extensions_mut().insert(login(&[]));
    assert_eq!(record(&request, None), expected("alice", "POST /-/x", "unanswered"));
    let refused = Some(status::text(&bad_data("no")));
    let expected = expected("alice", "POST /-/x", "err-varve-bad-parameter");
    assert_eq!(record(&request, refused), expected);
    let mut odd = Response::default();
    *odd.status_mut() = StatusCode::GONE;
    assert_eq!(record(&request, Some(odd)).result, "410");
}

#[test]
fn queued_queries_leave_room_for_the_bodies_of_alerts() {
    let origins = ".*".parse().unwrap();
    let reach = Reach { prefix: String::new(), origins, has_admin_api: false };
    let routes = ServedRoutes::new(RouteTable::default(), &reach);
    let take = |right| routes.body_permits(Requirement::Right(right)).try_acquire().ok();
    let queries: Vec<_> = std::iter::from_fn(|| take(Right::Read)).collect();
    assert_eq!(queries.len(), LARGE_REQUESTS_MAX);
    assert!(take(Right::Rules).is_some());
}
