//! A stand-in for the kubelets, the cluster's DNS and a volume provisioner. It runs the commands of pods as real processes.
//!
//! It ignores users, resource limits, liveness probes and network policies. The name of a Service resolves to its ready pods.

#[path = "kubelet/container.rs"]
mod container;
#[path = "kubelet/metrics.rs"]
mod metrics;
#[path = "kubelet/pod.rs"]
mod pod;
#[path = "kubelet/volumes.rs"]
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};

use self::pod::Pod;
use crate::control_plane::Api;
use crate::network::PodNetwork;
use crate::{list, text};

/// The nodes on which pods run, with their zones. A test sets the status of pods on any other node itself.
pub(crate) const NODES: [(&str, &str); 5] =
    [("node-1", "a"), ("node-2", "b"), ("node-3", "c"), ("node-4", "a"), ("node-5", "b")];

const INTERVAL: Duration = Duration::from_millis(500);

/// A fault of the pod with this name.
pub(crate) enum Fault {
    /// Its containers are killed, and do not start until the repair. This also applies to a new pod of that name.
    Outage(&'static str),
    Repair(&'static str),
    /// Its containers are killed, and start again.
    Crash(String),
}

pub(crate) struct Kubelet {
    faults: SyncSender<Fault>,
    thread: JoinHandle<()>,
}

impl Kubelet {
    /// Registers the nodes and a default storage class. The pods end when it is dropped.
    pub(crate) fn start(api: &Api) -> Self {
        for (name, zone) in NODES {
            api.add_node(name, zone);
        }
        api.create(
            "/apis/storage.k8s.io/v1/storageclasses",
            "{metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: 'true'}},
              provisioner: example.org/local, allowVolumeExpansion: true}",
        );
        for name in ["hosts", "logs", "pods", "volumes"] {
            fs::create_dir(api.directory.join(name)).unwrap();
        }
        metrics::serve(api);
        let (faults, receiver) = mpsc::sync_channel(0);
        let mut state = State {
            api: api.clone(),
            objects: Objects::default(),
            pods: BTreeMap::new(),
            pods_started: 0,
            outages: BTreeSet::new(),
        };
        let thread = thread::spawn(move || {
            loop {
                match receiver.recv_timeout(INTERVAL) {
                    Ok(fault) => state.inject(fault),
                    Err(RecvTimeoutError::Timeout) => state.sync(),
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        });
        Self { faults, thread }
    }

    pub(crate) fn inject(&self, fault: Fault) {
        self.faults.send(fault).unwrap();
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.thread.is_finished()
    }
}

/// The objects of all namespaces.
#[derive(Default)]
struct Objects {
    pods: Vec<Value>,
    slices: Vec<Value>,
    claims: Vec<Value>,
    config_maps: Vec<Value>,
    secrets: Vec<Value>,
}

impl Objects {
    fn read(api: &Api) -> Result<Self, String> {
        let paths = [
            "/api/v1/pods",
            "/apis/discovery.k8s.io/v1/endpointslices",
            "/api/v1/persistentvolumeclaims",
            // Dashboards are large, and no pod mounts them.
            "/api/v1/configmaps?labelSelector=!grafana_dashboard",
            "/api/v1/secrets?fieldSelector=type!=helm.sh/release.v1",
        ];
        let responses = api.curl(&[], &paths)?;
        let mut lists = serde_json::Deserializer::from_str(&responses).into_iter::<Value>();
        let [pods, slices, claims, config_maps, secrets] = paths.map(|_| {
            std::mem::take(lists.next().unwrap().unwrap()["items"].as_array_mut().unwrap())
        });
        Ok(Self { pods, slices, claims, config_maps, secrets })
    }
}

/// The object with this name in the namespace of `pod`.
fn find<'a>(objects: &'a [Value], pod: &Value, name: &Value) -> Result<&'a Value, String> {
    let namespace = &pod["metadata"]["namespace"];
    let is_it =
        |it: &&Value| it["metadata"]["name"] == *name && it["metadata"]["namespace"] == *namespace;
    objects.iter().find(is_it).ok_or_else(|| format!("{name} was not found"))
}

struct State {
    api: Api,
    objects: Objects,
    /// By UID.
    pods: BTreeMap<String, Pod>,
    pods_started: u16,
    outages: BTreeSet<&'static str>,
}

impl State {
    fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Outage(name) => {
                self.outages.insert(name);
                self.inject(Fault::Crash(name.to_owned()));
            }
            Fault::Repair(name) => assert!(self.outages.remove(name)),
            Fault::Crash(name) => self.pods.values_mut().find(|it| it.name == name).unwrap().kill(),
        }
    }

    /// While the API server is down, containers still run and restart. A failed write is repeated by the next call.
    fn sync(&mut self) {
        if let Ok(objects) = Objects::read(&self.api) {
            self.objects = objects;
            self.provision();
            self.write_hosts();
        }
        let objects = &self.objects;
        self.pods.retain(|uid, _| objects.pods.iter().any(|it| it["metadata"]["uid"] == **uid));
        let is_ours = |it: &&Value| NODES.iter().any(|(name, _)| it["spec"]["nodeName"] == *name);
        for object in objects.pods.iter().filter(is_ours) {
            let uid = text(&object["metadata"]["uid"]).to_owned();
            let pod = self.pods.entry(uid).or_insert_with(|| {
                self.pods_started += 1;
                Pod::new(&self.api, object, PodNetwork::new(self.pods_started))
            });
            pod.sync(object, objects, !self.outages.contains(&*pod.name));
        }
    }

    fn provision(&self) {
        for claim in self.objects.claims.iter().filter(|it| it["spec"]["volumeName"].is_null()) {
            let Value::Object(mut reference) = claim["metadata"].clone() else { continue };
            reference.retain(|key, _| ["namespace", "name", "uid"].contains(&&**key));
            let spec = &claim["spec"];
            let volume = json!({"metadata": {"name": reference["uid"]}, "spec": {
                "claimRef": reference, "storageClassName": spec["storageClassName"], "accessModes": spec["accessModes"],
                "capacity": spec["resources"]["requests"], "hostPath": {"path": "/unused"},
            }});
            self.api.request("POST", "/api/v1/persistentvolumes", &volume).ok();
        }
    }

    /// Writes a hosts file for each namespace that has pods.
    fn write_hosts(&self) {
        let namespaces = self.objects.pods.iter().map(|it| text(&it["metadata"]["namespace"]));
        for namespace in BTreeSet::from_iter(namespaces) {
            let lines = self.objects.slices.iter().map(|slice| hosts(slice, namespace));
            let content = format!("127.0.0.1 localhost\n{}", String::from_iter(lines));
            let path = self.api.directory.join("hosts").join(namespace);
            volumes::replace(&self.api, &path, content.as_bytes());
        }
    }
}

/// The lines of a hosts file for an EndpointSlice, with the names that a pod in the namespace `client` can use.
fn hosts(slice: &Value, client: &str) -> String {
    let namespace = text(&slice["metadata"]["namespace"]);
    let service = text(&slice["metadata"]["labels"]["kubernetes.io/service-name"]);
    let mut lines = String::new();
    for endpoint in list(&slice["endpoints"]).iter().filter(|it| it["conditions"]["ready"] == true)
    {
        let address = text(&endpoint["addresses"][0]);
        let pod = endpoint["hostname"].as_str().map(|name| format!("{name}.{service}"));
        for name in pod.as_deref().into_iter().chain([service]) {
            let short = if namespace == client { name } else { "" };
            let long = format!("{name}.{namespace}");
            lines += &format!("{address} {long}.svc.cluster.local {long}.svc {long} {short}\n");
        }
    }
    lines
}
