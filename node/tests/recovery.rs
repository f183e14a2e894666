//! Recoveries, planned stops and restores, with real processes: nothing that the store has is lost, and a drill stays muted.

#[path = "recovery/lost_nodes.rs"]
mod lost_nodes;
#[path = "recovery/older_data.rs"]
mod older_data;
#[path = "recovery/other_directories.rs"]
mod other_directories;
#[path = "recovery/restores.rs"]
mod restores;

use std::ops::Range;
use std::path::Path;

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use testkit::api::{get, write};
use testkit::clock::this_second_ms;
use testkit::command::ask;
use testkit::trio;
use testkit::varve::Varve;
use testkit::wait::{await_eq, eventually};

const HOUR_MS: i64 = 3_600_000;

const CONFIGURATION_PATH: &str = "/alerting/api/v1/alerts";
const KEY_VARIABLE: &str = "VARVE_ARCHIVE_SECRETS_KEY_FILE";

/// Enough for every partition to have some.
const SERIES: i64 = 12;

/// The directory of a test, and the time from which its samples are dated.
struct Site {
    folder: TempDir,
    now_ms: i64,
}

impl Site {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().expect("there is room"), now_ms: this_second_ms() }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// A node in the directory `name`, which does not run yet.
    fn node(&self, name: &str, variables: &[(&str, &str)]) -> Varve {
        Varve::new(Path::new(&self.path(name))).with_variables(&COMMON).with_variables(variables)
    }

    /// Three running nodes below the directory `name`.
    fn cluster(&self, name: &str, variables: &[(&str, &str)]) -> Vec<Varve> {
        trio::form(Path::new(&self.path(name)), &[&COMMON[..], variables].concat())
    }

    /// Writes a sample of each series of `metric` for each of these hours before now.
    fn write(&self, node: &Varve, metric: &str, hours: Range<i64>) {
        let samples: Vec<_> =
            hours.rev().map(|hour| format!("1@{}", self.now_ms - hour * HOUR_MS)).collect();
        let series =
            (0..SERIES).map(|id| format!("__name__={metric} id={id} {}", samples.join(" ")));
        let response = write(&node.url(), &series.collect::<Vec<_>>());
        assert_eq!(response.status, 204, "{}", response.text());
    }

    /// Runs `varve archive restore` for the data directory below `name`.
    fn restore(&self, name: &str, flags: &[&str]) -> Result<Json, String> {
        let data = self.path(&format!("{name}/data"));
        let printed =
            ask(&[&["archive", "restore", "-o", "json", "--storage.path", &data], flags].concat())?;
        Ok(serde_json::from_str(&printed).expect("it is JSON"))
    }

    /// Waits until the archive has copies of all that was acknowledged so far, and of so many silences.
    fn await_copies(&self, silences: usize) {
        let since_ms = testkit::clock::now_ms();
        await_eq("recovery copies", &(true, json!(silences)), || {
            let report = self
                .restore("unused", &["--archive.url", &self.path("archive")])
                .unwrap_or_default();
            (report["copied_until_ms"].as_i64() > Some(since_ms), report["silences"].clone())
        });
    }
}

const COMMON: [(&str, &str); 2] =
    [("VARVE_WEB_ENABLE_ADMIN_API", "true"), ("VARVE_INGESTER_PARTITIONS", "3")];

/// The value of a query with one result; 0 without any.
fn value(node: &Varve, query: &str) -> i64 {
    let data = get(&node.url(), "/api/v1/query", &[("query", query)]);
    data["result"][0]["value"][1].as_str().map_or(0, |text| text.parse().expect("it is an integer"))
}

fn count(node: &Varve, metric: &str) -> i64 {
    value(node, &format!("sum(count_over_time({metric}[2d]))"))
}

fn has_problem(node: &Varve, kind: &str) -> bool {
    let (_, page) = node.get("/metrics");
    page.contains(&format!("varve_problem{{kind=\"{kind}\"}} 1"))
}

/// Uploads an Alertmanager configuration with one receiver.
fn upload_configuration(node: &Varve, receiver: &str) {
    let url = format!("{}{CONFIGURATION_PATH}", node.url());
    let config = format!("{{route: {{receiver: {receiver}}}, receivers: [{{name: {receiver}}}]}}");
    let body = format!("alertmanager_config: '{config}'");
    eventually("the upload", || ureq::post(&url).send(&body).map_err(|error| error.to_string()));
}

fn silence(node: &Varve, comment: &str) {
    let silence = json!({
        "matchers": [{"name": "job", "value": "db", "isRegex": false}],
        "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2200-01-01T00:00:00Z", "createdBy": "a", "comment": comment,
    });
    await_eq("a silence", &Some(200), || {
        node.client().post_json("/api/v2/silences", &silence).ok().map(|it| it.0)
    });
}

/// The comments of the silences, sorted.
fn silences(node: &Varve) -> Vec<String> {
    let (_, text) = node.get("/api/v2/silences");
    let all: Vec<Json> = serde_json::from_str(&text).unwrap_or_default();
    let mut comments: Vec<_> =
        all.iter().filter_map(|it| Some(it["comment"].as_str()?.to_owned())).collect();
    comments.sort();
    comments
}
