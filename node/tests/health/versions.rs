//! Every process reports its version.

use super::{only_ingester, standalone};

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
#[ignore = "slow"]
fn the_version_is_in_the_metrics_and_in_the_list_of_nodes() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = only_ingester(folder.path()).started();
    let gateway = standalone(&node, folder.path(), "gateway");
    for process in [&node, &gateway] {
        let metrics = process.get("/metrics").1;
        let series = format!("\nvarve_build_info{{version=\"{VERSION}\",");
        assert!(metrics.contains(&series), "{metrics}");
        let table = process.await_text(VERSION, || process.command_output(&["cluster", "nodes"]));
        let column: Vec<_> = table.lines().filter_map(|it| it.split_whitespace().nth(7)).collect();
        assert_eq!(column, ["VERSION", VERSION], "{table}");
        let json = process
            .await_text(VERSION, || process.command_output(&["cluster", "nodes", "-o", "json"]));
        assert!(json.contains(&format!("\"version\":\"{VERSION}\"")), "{json}");
    }
}
