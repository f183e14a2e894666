//! The Compose file. Its commands for the bucket run against a real SeaweedFS on free ports of loopback.

use std::fs;
use std::process::Command;

use serde_json::json;
use testkit::command::succeed;
use testkit::installed::installed;
use testkit::process::Process;

use crate::{free_port, list, text, yaml};

#[test]
#[ignore = "slow"]
fn the_bucket_is_created_while_the_server_starts_and_only_once() {
    let file = yaml(&fs::read_to_string("../deploy/compose/compose.yml").unwrap());
    let (directory, weed) = (tempfile::tempdir().unwrap(), installed("VARVE_WEED"));
    let ports = ["master", "volume", "filer", "s3"].map(|part| (part, [free_port(), free_port()]));
    let (_, [http, grpc]) = ports[0];
    let local = |argument: &str| {
        let argument = argument.replace(":9333", &format!(":{http}.{grpc}"));
        argument.replace("=s3", "=127.0.0.1").replace("=0.0.0.0", "=127.0.0.1")
    };
    let shell = |script: &str| {
        let mut shell = Command::new("timeout");
        shell.env("PATH", format!("{}:/usr/bin:/bin", weed.parent().unwrap().display()));
        succeed(shell.env("TMPDIR", directory.path()).args(["180", "sh", "-c", &local(script)]))
    };
    let mut server = Command::new(&weed);
    server.args(list(&file["services"]["s3"]["command"]).iter().map(|it| local(text(it))));
    server.args(["-dir=.", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    server.arg("-s3.port.iceberg=0").env("TMPDIR", directory.path());
    let _sockets = ports.map(|(part, [http, grpc])| {
        server.args([format!("-{part}.port={http}"), format!("-{part}.port.grpc={grpc}")]);
        // SeaweedFS leaves these behind, and has no flag to move them.
        let socket = std::env::temp_dir().join(format!("seaweedfs-{part}-grpc-{grpc}.sock"));
        tempfile::TempPath::try_from_path(socket).unwrap()
    });
    let _server =
        Process::start(server.current_dir(&directory), &directory.path().join("log")).unwrap();

    let create = text(&file["services"]["bucket"]["command"][0]);
    shell(create);
    let buckets = shell("echo s3.bucket.list | weed shell -master=s3:9333");
    assert!(buckets.contains("varve\tsize:"), "{buckets}");
    let repeated = shell(create);
    assert!(!repeated.contains("create"), "{repeated}");
}

/// The container test runs the one in the file.
#[test]
fn the_manual_shows_the_health_check_of_the_file() {
    let file = yaml(&fs::read_to_string("../deploy/compose/compose.yml").unwrap());
    let page = fs::read_to_string("../docs/operations/install.md").unwrap();
    let shown = page.split("```").find_map(|block| block.strip_prefix("yaml")).unwrap();
    assert_eq!(yaml(shown), json!({"healthcheck": file["services"]["varve"]["healthcheck"]}));
}

#[test]
fn nobody_is_notified_by_default() {
    let read =
        |name: &str| yaml(&fs::read_to_string(format!("../deploy/compose/config/{name}")).unwrap());
    assert_eq!(read("alertmanager.yml")["receivers"], yaml("[{name: nobody}]"));
    assert_eq!(read("prometheus.yml").get("alerting"), None);
}

/// Grafana reads the files that end in `.yml` or `.yaml`.
#[test]
fn loki_is_a_data_source_only_on_request() {
    let folder = "../deploy/grafana/provisioning/datasources";
    let example = yaml(&fs::read_to_string(format!("{folder}/loki.yml.example")).unwrap());
    let loki = "{name: Loki, uid: loki, type: loki, access: proxy, url: 'http://loki:3100'}";
    assert_eq!(example, yaml(&format!("{{apiVersion: 1, datasources: [{loki}]}}")));
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let file = yaml(&fs::read_to_string(&path).unwrap());
        let has_loki = list(&file["datasources"]).iter().any(|it| it["type"] == "loki");
        assert_eq!(has_loki, path.ends_with("loki.yml.example"), "{}", path.display());
    }
}

#[test]
fn backups_run_on_request_and_their_variables_are_in_the_example() {
    let file = yaml(&fs::read_to_string("../deploy/compose/compose.yml").unwrap());
    let (backup, varve) = (&file["services"]["backup"], &file["services"]["varve"]);
    assert_eq!(backup["profiles"], yaml("[backup]"));
    let (source, target) = text(&backup["volumes"][0]).rsplit_once(':').unwrap();
    assert_eq!(backup["command"][1], target);
    assert!(file["volumes"].get("backups").is_some());
    let example = fs::read_to_string("../deploy/compose/example.env").unwrap();
    for setting in [source, text(&varve["environment"]["VARVE_WEB_ENABLE_ADMIN_API"])] {
        let (variable, _) = setting.strip_prefix("${").unwrap().split_once(":-").unwrap();
        assert!(example.contains(&format!("\n{variable}=")), "{variable}");
    }
}
