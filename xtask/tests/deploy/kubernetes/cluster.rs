//! A Kubernetes cluster that runs the chart's pods, and what a user does with it.
//!
//! When a test fails, it prints the state of the pods, the warning events, and the end of each container's log.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::thread;

use serde_json::{Value, json};
use testkit::api::write;
use testkit::clock::now_ms;
use testkit::query::{NO_CACHE, QueryClient};
use testkit::wait::eventually;

use crate::control_plane::{Api, ControlPlane};
use crate::kubelet::Kubelet;
use crate::network::isolated;
use crate::{CHART, list, text};

const PODS: &str = "/api/v1/namespaces/monitoring/pods";
pub(super) const SECRETS: &str = "/api/v1/namespaces/monitoring/secrets";
pub(super) const CLAIMS: &str = "/api/v1/namespaces/monitoring/persistentvolumeclaims";
pub(super) const JOBS: &str = "/apis/batch/v1/namespaces/monitoring/jobs";
pub(super) const APPS: &str = "/apis/apps/v1/namespaces/monitoring";

/// Values for one pod of each stateless role.
pub(super) const SMALL: &str =
    "{gateway: {replicas: 1}, querier: {replicas: 1}, ruler: {replicas: 1}}";

/// Enough to put some into every partition.
const SERIES_PER_BATCH: usize = 200;
const LOG_TAIL_LINES: usize = 15;

pub(crate) struct Cluster {
    pub(crate) api: Api,
    pub(super) kubelet: Kubelet,
    pub(super) plane: ControlPlane,
    /// The release that all methods refer to. It must contain `varve`, to be the prefix of its objects' names.
    pub(super) release: &'static str,
    batches: usize,
}

/// Runs the calling test with a new cluster, in which nothing is installed.
pub(crate) fn with_cluster(test: impl FnOnce(&mut Cluster)) {
    isolated(|directory| {
        let plane = ControlPlane::start(directory);
        let (api, kubelet) = (plane.api.clone(), Kubelet::start(&plane.api));
        test(&mut Cluster { api, kubelet, plane, release: "varve", batches: 0 });
    });
}

impl Cluster {
    /// Installs or upgrades the chart. Later values override earlier ones.
    #[track_caller]
    pub(crate) fn deploy(&self, values: &[&str]) {
        self.upgrade(CHART, &[], values).expect("Helm succeeds");
    }

    pub(crate) fn upgrade(
        &self,
        chart: &str,
        flags: &[&str],
        values: &[&str],
    ) -> Result<String, String> {
        self.helm("upgrade", &[&[chart, "--install", "--reset-values"], flags].concat(), values)
    }

    pub(super) fn helm(
        &self,
        command: &str,
        arguments: &[&str],
        values: &[&str],
    ) -> Result<String, String> {
        let arguments = [&[command, self.release, "--timeout=8m"], arguments].concat();
        self.api.helm(&arguments, values)
    }

    /// Waits until `read` returns `expected`.
    #[track_caller]
    pub(super) fn await_eq<T: PartialEq + Debug>(
        &self,
        what: &str,
        expected: T,
        mut read: impl FnMut() -> T,
    ) {
        testkit::wait::await_eq(what, &expected, || {
            assert!(self.kubelet.is_running());
            read()
        });
    }

    /// The pods of a component by their names.
    pub(super) fn pods(&self, component: &str) -> BTreeMap<String, Value> {
        let pods = self.api.items(&self.selecting(PODS, component));
        pods.into_iter().map(|it| (text(&it["metadata"]["name"]).to_owned(), it)).collect()
    }

    /// The UIDs of the ingesters that are ready and not terminating, by ordinal.
    pub(super) fn ready_ingesters(&self) -> Vec<String> {
        let ready = self.pods("ingester").into_values().filter(is_ready);
        ready.map(|it| text(&it["metadata"]["uid"]).to_owned()).collect()
    }

    /// Waits until there are this many ingesters, all of them ready, and returns their UIDs.
    #[track_caller]
    pub(super) fn await_ingesters(&self, count: usize) -> Vec<String> {
        self.await_eq("the readiness of the ingesters", vec![true; count], || {
            self.pods("ingester").values().map(is_ready).collect()
        });
        self.ready_ingesters()
    }

    pub(super) fn stateful_set(&self) -> String {
        format!("{APPS}/statefulsets/{}-ingester", self.release)
    }

    /// Waits until this many ingesters are ready and current. Returns the fewest that were ready meanwhile.
    #[track_caller]
    pub(super) fn await_rollout(&self, count: usize) -> usize {
        let mut fewest = count;
        // Each pod has its own timeout, because it adds `minReadySeconds`.
        for step in 1..=count {
            self.await_eq("the number of updated ingesters", step, || {
                let set = self.api.get(&self.stateful_set());
                let is_current = |pod: &&Value| {
                    set["status"]["observedGeneration"] == set["metadata"]["generation"]
                        && pod["metadata"]["labels"]["controller-revision-hash"]
                            == set["status"]["updateRevision"]
                };
                let ready: Vec<_> = self.pods("ingester").into_values().filter(is_ready).collect();
                fewest = fewest.min(ready.len());
                ready.iter().filter(is_current).count().min(step)
            });
        }
        fewest
    }

    /// Waits until the only Job of a component has succeeded.
    #[track_caller]
    pub(super) fn await_job(&self, component: &str) {
        self.await_eq(&format!("the success of the job {component}"), vec![true], || {
            let jobs = self.api.items(&self.selecting(JOBS, component));
            jobs.iter().map(|it| it["status"]["succeeded"] == 1).collect()
        });
    }

    fn selecting(&self, path: &str, component: &str) -> String {
        let release = self.release;
        format!(
            "{path}?labelSelector=app.kubernetes.io/instance={release},app.kubernetes.io/component={component}"
        )
    }

    /// The UID and data of each Secret, except Helm's own.
    pub(crate) fn secrets(&self) -> BTreeMap<String, Value> {
        let secrets = self.api.items(&format!("{SECRETS}?fieldSelector=type=Opaque"));
        let entry = |it: &Value| {
            (
                text(&it["metadata"]["name"]).to_owned(),
                json!({"uid": it["metadata"]["uid"], "data": it["data"]}),
            )
        };
        secrets.iter().map(entry).collect()
    }

    /// Waits until the Service of a component has a ready pod, and returns the URL of that.
    #[track_caller]
    pub(crate) fn url(&self, component: &str) -> String {
        let service = format!("{}-{component}", self.release);
        let path = format!(
            "/apis/discovery.k8s.io/v1/endpointslices?labelSelector=kubernetes.io/service-name={service}"
        );
        eventually(&service, || {
            assert!(self.kubelet.is_running());
            let slices = self.api.items(&path);
            let mut endpoints = slices.iter().flat_map(|it| list(&it["endpoints"]));
            let ready = endpoints.find(|it| it["conditions"]["ready"] == true);
            Ok(format!("http://{}:9009", text(&ready.ok_or("no pod is ready")?["addresses"][0])))
        })
    }

    /// Writes one sample each of new series.
    #[track_caller]
    pub(super) fn write_samples(&mut self) {
        let (first, now) = (self.batches * SERIES_PER_BATCH, now_ms());
        let series =
            (first..first + SERIES_PER_BATCH).map(|n| format!("__name__=written n={n} {n}@{now}"));
        let response = write(&self.url("gateway"), &Vec::from_iter(series));
        assert_eq!(response.status, 204, "{}", response.text());
        self.batches += 1;
    }

    /// Waits until a query returns all samples that were written.
    #[track_caller]
    pub(super) fn await_samples(&self) {
        let count = self.batches * SERIES_PER_BATCH;
        self.await_value("count(last_over_time(written[1h]))", count);
        self.await_value("sum(last_over_time(written[1h]))", (0..count).sum());
    }

    /// Waits until a query returns one series with this value.
    #[track_caller]
    pub(super) fn await_value(&self, query: &str, expected: usize) {
        self.await_eq(query, Ok(vec![json!(expected.to_string())]), || {
            let result =
                data(&self.url("querier"), "/api/v1/query", &[("query", query), NO_CACHE])?;
            Ok::<_, String>(
                list(&result["result"]).iter().map(|it| it["value"][1].clone()).collect(),
            )
        });
    }

    /// The members of Varve's cluster, according to the first ingester.
    #[track_caller]
    pub(super) fn members(&self) -> Vec<Value> {
        let (_, first) = self.pods("ingester").pop_first().unwrap();
        let url = format!("http://{}:9009", text(&first["status"]["podIP"]));
        let status = testkit::api::get(&url, "/api/v1/status/cluster", &[]);
        list(&status["nodes"]).to_vec()
    }

    fn report(&self) -> String {
        let items =
            |path| self.api.request("GET", path, &Value::Null).unwrap_or_default()["items"].take();
        let mut report = String::new();
        for pod in list(&items("/api/v1/pods")) {
            let (name, status) = (text(&pod["metadata"]["name"]), &pod["status"]);
            let containers = ["initContainerStatuses", "containerStatuses"]
                .map(|key| list(&status[key]))
                .concat();
            let states = containers
                .iter()
                .map(|it| json!([it["name"], it["state"], {"restarts": it["restartCount"]}]));
            let summary = json!([status["phase"], {"ready": is_ready(pod)}, status["podIP"], pod["metadata"]["deletionTimestamp"]]);
            report += &format!("pod {name}: {summary} {}\n", Value::from_iter(states));
        }
        for event in list(&items("/api/v1/events?fieldSelector=type=Warning")) {
            report += &format!(
                "event of {}: {}\n",
                event["involvedObject"]["name"],
                text(&event["message"])
            );
        }
        for file in fs::read_dir(self.api.directory.join("logs")).unwrap().flatten() {
            let log = fs::read_to_string(file.path()).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
            report += &format!("\n{}:\n{tail}\n", file.path().display());
        }
        report
    }
}

impl Drop for Cluster {
    #[expect(clippy::print_stderr, reason = "a failure is reported to the test")]
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.report());
        }
    }
}

/// The data of a response of Varve's API.
pub(crate) fn data(url: &str, path: &str, params: &[(&str, &str)]) -> Result<Value, String> {
    QueryClient::new(url).data(path, params).map_err(|it| format!("{it:#}"))
}

fn is_ready(pod: &Value) -> bool {
    let conditions = list(&pod["status"]["conditions"]);
    pod["metadata"]["deletionTimestamp"].is_null()
        && conditions.iter().any(|it| it["type"] == "Ready" && it["status"] == "True")
}
