//! Who may perform operations that affect all tenants.

use std::fs;

use testkit::varve::Varve;

use crate::clients::post;

/// The token of each login is its name.
const LOGINS: &str = "logins:
- {name: tenant, token_sha256: e9da86d351cf9a7642d8c50195c3f466220911a15c177809bd1161a51e8c5f24, tenants: [a], rights: [admin, read, cluster]}
- {name: operator, token_sha256: 06e55b633481f7bb072957eabcf110c972e86691c3cfedabe088024bffe42f23, all_tenants: true, rights: [admin]}
";

const MOVE: &str = "/api/v1/cluster/move-archive";
const PROXIED: &str = "X-Forwarded-For: 192.0.2.1\r\n";

#[test]
fn the_administrator_of_a_tenant_cannot_change_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let logins = folder.path().join("logins.yml");
    fs::write(&logins, LOGINS).unwrap();
    let mut node = Varve::new(folder.path())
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
