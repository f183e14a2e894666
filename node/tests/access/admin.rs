//! Who may perform operations that affect all tenants, and who may change silences through a querier.

use std::fs;

use serde_json::{Value, json};
use testkit::ports::free_address;
use testkit::varve::Varve;

use crate::clients::post;
use crate::requests::JSON;

/// The token of each login is its name.
const LOGINS: &str = "logins:
- {name: tenant, token_sha256: e9da86d351cf9a7642d8c50195c3f466220911a15c177809bd1161a51e8c5f24, tenants: [a], rights: [admin, read, cluster]}
- {name: operator, token_sha256: 06e55b633481f7bb072957eabcf110c972e86691c3cfedabe088024bffe42f23, all_tenants: true, rights: [admin]}
- {name: editor, token_sha256: 1553cc62ff246044c683a61e203e65541990e7fcd4af9443d22b9557ecc9ac54, tenants: [a, b], rights: [read, rules]}
";

const MOVE: &str = "/api/v1/cluster/move-archive";
const PROXIED: &str = "X-Forwarded-For: 192.0.2.1\r\n";

#[test]
fn the_administrator_of_a_tenant_cannot_change_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let logins = folder.path().join("logins.yml");
    fs::write(&logins, LOGINS).unwrap();
    let peer = free_address();
    let mut node = Varve::new(folder.path())
        .listening(&peer)
        .with_variable("VARVE_CLUSTER_PEERS", &peer)
        .with_variable("VARVE_CLUSTER_REPLICATION_FACTOR", "1")
        .with_variable("VARVE_WEB_LOGINS_FILE", logins.to_str().unwrap())
        .with_variable("VARVE_TENANCY_ENABLED", "true")
        .with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true")
        .with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true");
    node.start();
    let status = |login: &str, path: &str| {
        post(&node, path, &format!("Authorization: Bearer {login}\r\n{PROXIED}"), b"").status
    };
    for path in [
        &*format!("{MOVE}?url={}/moved", folder.path().display()),
        "/prometheus/api/v1/cluster/move-archive",
        "/api/v1/cluster/set-replication?factor=1",
        "/api/v1/cluster/drain?node=1",
        "/api/v1/cluster/split?partition=0",
        "/api/v1/cluster/compare",
        "/api/v1/cluster/end-drill",
        "/api/v1/cluster/apply-retention",
        "/api/v1/cluster/release-archive",
        "/api/v1/admin/tsdb/snapshot",
        "/-/log-level?level=off",
        "/-/reload",
        "/-/quit",
    ] {
        assert_eq!(status("tenant", path), 403, "{path}");
    }
    assert_eq!(status("tenant", "/api/v1/admin/tsdb/delete_series?match[]=up&dry_run=true"), 200);
    assert_eq!(status("operator", "/api/v1/cluster/compare"), 200);
    assert_ne!(status("operator", MOVE), 403);
    silences_through_a_querier_need_the_permission_and_the_tenant(&node);
}

fn silences_through_a_querier_need_the_permission_and_the_tenant(node: &Varve) {
    const SET: &str = "POST /api/v2/silences";
    const LIST: &str = "GET /api/v2/silences";
    let querier = node.beside(&node.folder.join("querier"), "querier");
    let mut querier = querier.without_variable("VARVE_CLUSTER_LISTEN_ADDRESS");
    querier.start();
    let silence = json!({
        "comment": "c", "createdBy": "m", "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z",
        "matchers": [{"name": "a", "value": "b", "isRegex": false}],
    })
    .to_string();
    let call = |process: &Varve, login: &str, tenant: &str, start: &str| {
        let headers = format!("Authorization: Bearer {login}\r\nX-Scope-OrgID: {tenant}\r\n{JSON}");
        process.request(start, &headers, if start == SET { silence.as_bytes() } else { &[] })
    };
    querier.await_that("the ruler", || call(&querier, "editor", "a", LIST).status == 200);
    let created = call(&querier, "editor", "a", SET).text();
    let answer: Value = serde_json::from_str(&created).expect("it is JSON");
    let id = answer["silenceID"].as_str().expect(&created);
    let expire = format!("DELETE /api/v2/silence/{id}");
    for (login, tenant, start, status, error) in [
        ("tenant", "a", SET, 403, "err-varve-not-allowed"),
        ("tenant", "a", expire.as_str(), 403, "err-varve-not-allowed"),
        ("operator", "a", LIST, 403, "err-varve-not-allowed"),
        ("tenant", "b", LIST, 403, "err-varve-foreign-tenant"),
        ("editor", "c", SET, 403, "err-varve-foreign-tenant"),
        ("editor", "b", expire.as_str(), 404, "err-varve-no-such-silence"),
        ("editor", "a\r\nSec-Fetch-Site: cross-site", SET, 400, "err-varve-foreign-web-page"),
        ("editor", "a", "POST /api/v2/alerts", 404, "err-varve-no-such-path"),
    ] {
        let response = call(&querier, login, tenant, start);
        let refusal = (response.status, response.header("x-varve-error"));
        assert_eq!(refusal, (status, Some(error)), "{login} {tenant} {start}");
    }
    let count = |process: &Varve, tenant: &str, state: &str| {
        call(process, "editor", tenant, LIST).text().matches(state).count()
    };
    for process in [&querier, node] {
        assert_eq!(["a", "b"].map(|tenant| count(process, tenant, "active")), [1, 0]);
    }
    assert_eq!(call(&querier, "tenant", "a", "GET /api/v2/alerts/groups").status, 200);
    assert_eq!(call(&querier, "editor", "a", &expire).status, 200);
    assert_eq!(count(&querier, "a", "expired"), 1);
    querier.await_log(&format!("{SET}: silence {id} of tenant a\" result=success"));
}

#[test]
fn without_logins_a_move_needs_a_local_client_or_the_admin_api() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Varve::new(folder.path());
    node.start();
    let destination = folder.path().join("moved").display().to_string();
    let path = format!("{MOVE}?url={destination}");
    for header in [PROXIED, "Forwarded: for=a\r\n", "X-Real-IP: 192.0.2.1\r\n", "Via: 1.1 a\r\n"] {
        let response = post(&node, &path, header, b"");
        let error = response.header("x-varve-error");
        assert_eq!((response.status, error), (403, Some("err-varve-admin-disabled")), "{header}");
    }
    assert_eq!(post(&node, &path.replace("move-", "move%2D"), PROXIED, b"").status, 404);
    for path in ["/api/v1/cluster/apply-retention", "/api/v1/cluster/release-archive"] {
        assert_eq!(post(&node, path, PROXIED, b"").status, 403, "{path}");
    }
    assert_eq!(post(&node, "/api/v1/cluster/compare", PROXIED, b"").status, 200);
    assert_ne!(post(&node, &format!("{MOVE}?url=s3://a:canary@b"), "", b"").status, 200);
    node.await_that("the archive", || post(&node, &path, "", b"").status == 200);
    let log = node.stop().log;
    let line = format!("action=\"POST {MOVE}: to {destination}\" result=success");
    assert!(log.contains(&line) && !log.contains("canary"), "{log}");

    let mut node = node.with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true");
    node.start();
    assert_ne!(post(&node, &path, PROXIED, b"").status, 403);
}
