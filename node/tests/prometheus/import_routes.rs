//! The import routes with one process for each role, as the Helm chart deploys them, and with tenants.

use std::fs;

use testkit::clock::this_second_ms;
use testkit::command::varve;
use testkit::ports::free_address;
use testkit::varve::Varve;

use crate::history::{DAY_MS, fail, import, result};

/// The status, error id and body of a response.
fn call(node: &Varve, tenant: &str, request: &str, body: &str) -> String {
    let response = node.request(request, &format!("X-Scope-OrgID: {tenant}\r\n"), body.as_bytes());
    let id = response.header("x-varve-error").unwrap_or_default();
    format!("{} {id} {}", response.status, response.text())
}

#[test]
#[ignore = "slow"]
fn a_querier_accepts_a_tenants_import_for_a_separate_compactor() {
    let directory = tempfile::tempdir().expect("there is room");
    let path = |name| directory.path().join(name).display().to_string();
    varve(&["cluster", "certificates", &path("certificates")]);
    let address = free_address();
    let settings = Varve::new(directory.path())
        .with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", &address)
        .with_variable("VARVE_CLUSTER_PEERS", &address)
        .with_variable("VARVE_ARCHIVE_URL", &path("archive"))
        .with_variable("VARVE_TENANCY_ENABLED", "true");
    let [ingester, compactor, querier, gateway] = ["ingester", "compactor", "querier", "gateway"]
        .map(|role| {
            let own = format!("{}-certificates", path(role));
            let authority = format!("--authority={}", path("certificates"));
            varve(&["cluster", "certificates", &own, "--target", role, &authority]);
            let process = settings.beside(path(role).as_ref(), role);
            let process = process.with_variable("VARVE_CLUSTER_CERTIFICATES", &own);
            let is_enabled = matches!(role, "querier" | "gateway").to_string();
            process.with_variable("VARVE_WEB_ENABLE_ADMIN_API", &is_enabled).started()
        });
    let (file, now_ms) = (directory.path().join("history.txt"), this_second_ms());
    let lines: Vec<_> = (3..15).map(|age| format!("up 1 {}\n", now_ms - age * DAY_MS)).collect();
    fs::write(&file, lines.concat()).expect("there is room");
    for (process, remedy) in
        [(&ingester, "--web.enable-admin-api"), (&gateway, "set --url to a querier")]
    {
        let error = fail(import(process, "text", &file).arg("--tenant=a"));
        assert!(error.contains(remedy), "{error}");
    }
    assert_eq!(
        result(import(&querier, "text", &file).args(["--tenant=a", "--yes"]))["imported_days"],
        12
    );
    assert_eq!(compactor.own_metric("varve_compactor_imported_samples_total"), 12);

    let (imports, id) = ("/api/v1/admin/imports", "0".repeat(32));
    let query = "GET /api/v1/query?query=count_over_time(up%5B20d%5D)";
    for (tenant, request, expected) in [
        ("a", query.to_owned(), r#","12"]"#),
        ("b", query.to_owned(), r#""result":[]"#),
        ("b", format!("GET {imports}"), r#""stored":{},"imported":{}"#),
        ("b", format!("GET {imports}"), r#""hasTenants":true"#),
        ("a|b", format!("GET {imports}"), r#""errorType":"bad_data""#),
        ("a", format!("GET {imports}/2026-01-01/{id}"), r#""state":"unknown""#),
        ("a", format!("GET {imports}/yesterday/{id}"), "expected a day"),
        ("a", format!("PUT {imports}/2026-01-01/{id}"), "400 err-varve-import-invalid"),
        ("a", format!("PUT {imports}/2026-01-01/{id}/notes.txt"), "400 err-varve-import-invalid"),
    ] {
        let response =
            call(&querier, tenant, &request, if request.starts_with("PUT") { "{}" } else { "" });
        assert!(response.contains(expected), "{request}: {response}");
    }
}

#[test]
fn a_recent_write_that_conflicts_with_an_imported_sample_is_rejected() {
    let directory = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(directory.path()).with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true");
    node.start();
    let (file, at_ms) = (directory.path().join("history.txt"), this_second_ms() - 600_000);
    fs::write(&file, format!("level 1 {at_ms}\n")).expect("there is room");
    assert_eq!(result(import(&node, "text", &file).arg("--yes"))["imported_days"], 1);
    for (value, offset_ms, expected) in [
        (2, 0, "400 err-varve-duplicate-timestamp"),
        (1, 0, "204"),
        (4, -1_000, "204"),
        (8, 1_000, "204"),
    ] {
        let line = format!("level {value} {}\n", at_ms + offset_ms);
        let response = call(&node, "anonymous", "POST /api/v1/import/prometheus", &line);
        assert!(response.starts_with(expected), "{line}{response}");
    }
    let sum = call(&node, "anonymous", "GET /api/v1/query?query=sum_over_time(level%5B1h%5D)", "");
    assert!(sum.contains(r#","13"]"#), "{sum}");
}
