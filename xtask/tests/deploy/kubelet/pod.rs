//! The life of a pod: init containers, restarts, readiness probes, graceful termination, and the status that reports them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use testkit::clock::Stopwatch;
use testkit::command::succeed;
use testkit::process::{Process, signal};
use testkit::query::QueryClient;

use super::container::Sandbox;
use super::{Objects, volumes};
use crate::control_plane::Api;
use crate::network::{HOST, PodNetwork};
use crate::{list, text};

const RESTART_DELAY: Duration = Duration::from_secs(2);

pub(super) struct Pod {
    pub(super) name: String,
    api: Api,
    sandbox: Sandbox,
    /// The init containers come first.
    containers: Vec<Container>,
    terminating: Option<Stopwatch>,
    /// The last status that the API server has accepted.
    reported: Value,
}

#[derive(Default)]
struct Container {
    spec: Value,
    is_init: bool,
    process: Option<Process>,
    /// The exit code, and the time since the exit.
    exit: Option<(i32, Stopwatch)>,
    /// Why it has not started.
    obstacle: String,
    starts: u32,
    /// Counts down the probes that may fail before it is unready.
    readiness: u64,
    probed: Option<Stopwatch>,
    is_signaled: bool,
}

impl Pod {
    pub(super) fn new(api: &Api, object: &Value, network: PodNetwork) -> Self {
        let directory = api.directory.join("pods").join(text(&object["metadata"]["uid"]));
        let hosts = api.directory.join("hosts");
        let containers = |key: &str| {
            let is_init = key == "initContainers";
            let new = move |spec: &Value| Container {
                spec: spec.clone(),
                is_init,
                ..Container::default()
            };
            list(&object["spec"][key]).iter().map(new)
        };
        Self {
            name: text(&object["metadata"]["name"]).to_owned(),
            api: api.clone(),
            sandbox: Sandbox { network, directory, hosts, volumes: BTreeMap::new() },
            containers: containers("initContainers").chain(containers("containers")).collect(),
            terminating: None,
            reported: Value::Null,
        }
    }

    pub(super) fn kill(&mut self) {
        self.containers.iter_mut().filter_map(|it| it.process.as_mut()).for_each(Process::kill);
    }

    pub(super) fn sync(&mut self, object: &Value, objects: &Objects, may_start: bool) {
        let metadata = &object["metadata"];
        let path =
            format!("/api/v1/namespaces/{}/pods/{}", text(&metadata["namespace"]), self.name);
        for container in &mut self.containers {
            container.observe(self.sandbox.network.address);
        }
        if let Some(grace_seconds) = metadata["deletionGracePeriodSeconds"].as_u64() {
            self.terminate(grace_seconds);
        } else if may_start {
            self.start(object, objects);
        }
        let status = self.status(object);
        if status != self.reported {
            let mut patch = json!({"metadata": {"uid": metadata["uid"]}, "status": status});
            if status["conditions"] != self.reported["conditions"] {
                // Controllers count `minReadySeconds` from this time.
                let now = succeed(Command::new("date").args(["-u", "+%FT%TZ"]));
                patch["status"]["conditions"][0]["lastTransitionTime"] = now.trim().into();
            }
            if self.api.request("PATCH", &format!("{path}/status"), &patch).is_ok() {
                self.reported = status;
            }
        } else if self.terminating.is_some() && self.is_stopped() {
            let options =
                json!({"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}});
            self.api.request("DELETE", &path, &options).ok();
        }
    }

    /// Updates the volumes, and starts the containers that are due.
    fn start(&mut self, object: &Value, objects: &Objects) {
        let mut object = object.clone();
        object["status"]["podIP"] = json!(self.sandbox.network.address);
        object["status"]["hostIP"] = json!(HOST);
        let mut mounted = Ok(());
        for volume in list(&object["spec"]["volumes"]) {
            let name = text(&volume["name"]);
            match volumes::sync(&self.api, objects, &object, volume, &self.sandbox.directory) {
                Ok(path) => drop(self.sandbox.volumes.insert(name.to_owned(), path)),
                Err(_) if self.sandbox.volumes.contains_key(name) => {}
                Err(error) => mounted = Err(format!("volume {name}: {error}")),
            }
        }
        for container in &mut self.containers {
            let is_due = container.process.is_none()
                && !container.is_finished(&object)
                && container.exit.is_none_or(|(_, since)| since.elapsed() > RESTART_DELAY);
            if is_due {
                let command = mounted.clone();
                match command.and_then(|()| self.sandbox.command(objects, &object, &container.spec))
                {
                    Ok(command) => container.start(command, &self.api, &self.name),
                    Err(error) => container.obstacle = error,
                }
            }
            if container.is_init && container.exit_code() != Some(0) {
                break;
            }
        }
    }

    fn terminate(&mut self, grace_seconds: u64) {
        let seconds = self.terminating.get_or_insert_with(Stopwatch::start).elapsed().as_secs();
        for container in self.containers.iter_mut().filter(|it| !it.is_signaled) {
            let delay = container.spec["lifecycle"]["preStop"]["sleep"]["seconds"].as_u64();
            if let Some(process) = container.process.as_ref().filter(|_| Some(seconds) >= delay) {
                signal(process.id(), "-TERM").unwrap();
                container.is_signaled = true;
            }
        }
        if seconds >= grace_seconds {
            self.kill();
        }
    }

    fn is_stopped(&self) -> bool {
        self.containers.iter().all(|it| it.process.is_none())
    }

    fn status(&self, object: &Value) -> Value {
        let all = &self.containers;
        let (init, main): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.is_init);
        let has_failed = |it: &Container| it.is_finished(object) && it.exit_code() != Some(0);
        let is_over = self.is_stopped()
            && (self.terminating.is_some()
                || all.iter().any(has_failed)
                || all.iter().all(|it| it.is_finished(object)));
        let phase = match is_over {
            true if all.iter().all(|it| it.exit_code() == Some(0)) => "Succeeded",
            true => "Failed",
            false if main.iter().all(|it| it.starts > 0) => "Running",
            false => "Pending",
        };
        let ready = if main.iter().all(|it| it.readiness > 0) { "True" } else { "False" };
        let statuses = |containers: Vec<&Container>| {
            Value::from_iter(containers.into_iter().map(Container::status))
        };
        let address = self.sandbox.network.address;
        json!({
            "phase": phase, "hostIP": HOST, "podIP": address, "podIPs": [{"ip": address}],
            "conditions": [{"type": "Ready", "status": ready}],
            "initContainerStatuses": statuses(init), "containerStatuses": statuses(main),
        })
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.sandbox.network.disconnect();
    }
}

impl Container {
    /// All pods with the same name append to one log.
    fn start(&mut self, mut command: Command, api: &Api, pod: &str) {
        let log = api.directory.join(format!("logs/{pod}.{}", text(&self.spec["name"])));
        self.process = Some(Process::start(&mut command, &log).unwrap());
        self.exit = None;
        self.starts += 1;
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit.map(|(code, _)| code)
    }

    /// Whether it has exited, and will not be restarted.
    fn is_finished(&self, pod: &Value) -> bool {
        match (self.exit_code(), text(&pod["spec"]["restartPolicy"])) {
            (None, _) => false,
            (Some(0), policy) => self.is_init || policy != "Always",
            (Some(_), policy) => policy == "Never",
        }
    }

    /// Notes an exit, or probes its readiness.
    fn observe(&mut self, address: Ipv4Addr) {
        let Some(process) = &mut self.process else { return };
        let probe = &self.spec["readinessProbe"];
        let number = |key: &str| probe[key].as_u64().unwrap();
        if let Some(status) = process.exit_status() {
            let code = status.code().or(status.signal().map(|it| 128 + it)).unwrap();
            self.exit = Some((code, Stopwatch::start()));
            (self.process, self.readiness) = (None, 0);
        } else if probe.is_null() {
            self.readiness = 1;
        } else if self.readiness == 0
            || self.probed.is_none_or(|it| it.elapsed().as_secs() >= number("periodSeconds"))
        {
            let request = &probe["httpGet"];
            assert_eq!(request["scheme"], "HTTP", "only HTTP probes are supported");
            let named = list(&self.spec["ports"]).iter().find(|it| it["name"] == request["port"]);
            let port = named.map_or(&request["port"], |it| &it["containerPort"]);
            let timeout = Duration::from_secs(number("timeoutSeconds"));
            let client = QueryClient::with_timeout(&format!("http://{address}:{port}"), timeout);
            self.readiness = match client.is_ok(text(&request["path"])) {
                true => number("failureThreshold"),
                false => self.readiness.saturating_sub(1),
            };
            self.probed = Some(Stopwatch::start());
        }
    }

    fn status(&self) -> Value {
        let state = match (&self.process, self.exit_code()) {
            (Some(_), _) => json!({"running": {}}),
            (None, Some(code)) => json!({"terminated": {"exitCode": code}}),
            (None, None) => json!({"waiting": {"message": self.obstacle}}),
        };
        json!({
            "name": self.spec["name"], "image": self.spec["image"], "imageID": "", "state": state,
            "ready": self.readiness > 0, "restartCount": self.starts.saturating_sub(1),
        })
    }
}
