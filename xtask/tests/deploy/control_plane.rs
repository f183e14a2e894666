//! A real Kubernetes control plane: etcd, API server, scheduler and controller manager. It runs in the isolated network.
//!
//! Pods are created, admitted and scheduled, but run only with the stand-in kubelet.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use testkit::command::{outcome, succeed};
use testkit::installed::installed;
use testkit::process::Process;
use testkit::wait::eventually;

use crate::network::HOST;
use crate::{list, text, yaml};

/// The issuer of service account tokens, as kubeadm names it.
pub(crate) const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";

pub(crate) const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// The node lifecycle controller is left out, because it would taint nodes that send no heartbeats.
const CONTROLLERS: &str = "deployment,replicaset,statefulset,job,disruption,endpoint,endpointslice,garbagecollector,\
    serviceaccount,root-ca-cert-publisher,persistentvolume-binder,pvc-protection";

pub(crate) struct ControlPlane {
    pub(crate) api: Api,
    api_server: Option<Process>,
    servers: Vec<Process>,
}

impl ControlPlane {
    /// Starts it with the namespace `monitoring`, which admits only restricted pods.
    pub(crate) fn start(directory: &Path) -> Self {
        let token = succeed(Command::new("openssl").args(["rand", "-hex", "16"])).trim().to_owned();
        let api = Api { directory: directory.to_owned(), token };
        let mut plane = Self { api, api_server: None, servers: Vec::new() };
        plane.write_credentials();
        plane.servers.push(plane.run("etcd", "--data-dir=etcd"));
        plane.start_api_server();
        let flags = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0";
        // Unless an event requeues a pending pod, the scheduler would retry it only after five minutes.
        let scheduler = format!("{flags} --pod-max-in-unschedulable-pods-duration=1s");
        let controllers = format!(
            "{flags} --controllers={CONTROLLERS} --root-ca-file=ca.crt --pvclaimbinder-sync-period=1s"
        );
        plane.servers.push(plane.run("kube-scheduler", &scheduler));
        plane.servers.push(plane.run("kube-controller-manager", &controllers));
        plane.api.create(
            "/api/v1/namespaces",
            "metadata: {name: monitoring, labels: {pod-security.kubernetes.io/enforce: restricted}}",
        );
        plane
    }

    pub(crate) fn start_api_server(&mut self) {
        let flags = format!(
            "--etcd-servers=http://127.0.0.1:2379 --bind-address={HOST} --advertise-address={HOST} --secure-port=443 \
             --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens \
             --authorization-mode=RBAC --service-account-issuer={ISSUER} --service-account-key-file=accounts.key \
             --service-account-signing-key-file=accounts.key --service-cluster-ip-range=10.0.0.0/24 \
             --disable-admission-plugins=TaintNodesByCondition"
        );
        self.api_server = Some(self.run("kube-apiserver", &flags));
        eventually("the API server", || self.api.curl(&[], &["/readyz"]));
    }

    pub(crate) fn kill_api_server(&mut self) {
        self.api_server = None;
    }

    /// The API server and the kubelets share `server.crt`.
    fn write_credentials(&self) {
        let directory = &self.api.directory;
        let certificate = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";
        for arguments in [
            "genrsa -out accounts.key".to_owned(),
            format!("{certificate} -subj /CN=ca -keyout ca.key -out ca.crt"),
            format!(
                "{certificate} -subj /CN=server -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
                 -addext basicConstraints=CA:FALSE \
                 -addext subjectAltName=IP:{HOST},DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local"
            ),
        ] {
            succeed(Command::new("openssl").args(arguments.split(' ')).current_dir(directory));
        }
        let token = &self.api.token;
        fs::write(directory.join("tokens"), format!("{token},admin,admin,system:masters\n"))
            .unwrap();
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": format!("https://{HOST}"), "certificate-authority": "ca.crt"}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        });
        fs::write(directory.join("kubeconfig"), config.to_string()).unwrap();
    }

    fn run(&self, name: &str, flags: &str) -> Process {
        let mut command = Command::new(match name {
            "etcd" => installed("VARVE_ETCD"),
            _ => installed("VARVE_KUBERNETES").join(name),
        });
        command.args(flags.split(' ')).current_dir(&self.api.directory);
        Process::start(&mut command, &self.api.directory.join(format!("{name}.log"))).unwrap()
    }
}

/// An administrator's client of the API server.
#[derive(Clone)]
pub(crate) struct Api {
    /// Has the credentials and the logs.
    pub(crate) directory: PathBuf,
    token: String,
}

impl Api {
    /// Runs Helm in the namespace `monitoring`, with one values file for each text. Returns its output.
    pub(crate) fn helm(&self, arguments: &[&str], values: &[&str]) -> Result<String, String> {
        let files = tempfile::tempdir().unwrap();
        let mut helm = Command::new(installed("VARVE_HELM"));
        helm.args(arguments).arg("--namespace=monitoring");
        helm.env("KUBECONFIG", self.directory.join("kubeconfig"));
        helm.env("KUBECACHEDIR", files.path());
        for (number, text) in values.iter().enumerate() {
            let file = files.path().join(number.to_string());
            fs::write(&file, text).unwrap();
            helm.arg("--values").arg(file);
        }
        match outcome(&mut helm) {
            (Some(0), output) => Ok(output),
            (_, output) => Err(output),
        }
    }

    #[track_caller]
    pub(crate) fn get(&self, path: &str) -> Value {
        self.send("GET", path, &Value::Null)
    }

    #[track_caller]
    pub(crate) fn items(&self, path: &str) -> Vec<Value> {
        list(&self.get(path)["items"]).to_vec()
    }

    /// Creates an object that is given as YAML.
    #[track_caller]
    pub(crate) fn create(&self, path: &str, object: &str) -> Value {
        self.send("POST", path, &yaml(object))
    }

    /// Applies a manifest on the server's side, by default in the namespace `monitoring`. Returns the object's path.
    #[track_caller]
    pub(crate) fn apply(&self, object: &Value) -> String {
        let version = text(&object["apiVersion"]);
        let group = format!("/{}/{version}", if version == "v1" { "api" } else { "apis" });
        let kinds = self.get(&group);
        let kind =
            list(&kinds["resources"]).iter().find(|it| it["kind"] == object["kind"]).unwrap();
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or("monitoring");
        let scope = if kind["namespaced"] == true {
            format!("{group}/namespaces/{namespace}")
        } else {
            group
        };
        let path = format!("{scope}/{}/{}", text(&kind["name"]), text(&object["metadata"]["name"]));
        let header = "Content-Type: application/apply-patch+yaml";
        let arguments =
            ["--request", "PATCH", "--header", header, "--data-binary", &object.to_string()];
        // A pod is refused until its namespace has a service account.
        eventually(&path, || self.curl(&arguments, &[&format!("{path}?fieldManager=test")]));
        path
    }

    #[track_caller]
    pub(crate) fn delete(&self, path: &str) {
        self.send("DELETE", path, &Value::Null);
    }

    #[track_caller]
    pub(crate) fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        self.request(method, path, body).unwrap()
    }

    /// A `PATCH` is a JSON merge patch, except that of a status, which also merges the conditions.
    pub(crate) fn request(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let header = match method {
            "PATCH" if path.ends_with("/status") => "strategic-merge-patch+json",
            "PATCH" => "merge-patch+json",
            _ => "json",
        };
        let (header, text) = (format!("Content-Type: application/{header}"), body.to_string());
        let mut arguments = vec!["--request", method];
        if !body.is_null() {
            arguments.extend(["--header", &header, "--data-binary", &text]);
        }
        self.curl(&arguments, &[path]).map(|it| serde_json::from_str(&it).unwrap())
    }

    /// The responses to requests for all paths, which share a connection.
    pub(crate) fn curl(&self, arguments: &[&str], paths: &[&str]) -> Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--fail-early", "--max-time", "60"]);
        // The API server would indent its responses for curl.
        curl.args(["--user-agent", "test", "--cacert", "ca.crt", "--oauth2-bearer", &self.token]);
        curl.args(arguments).args(paths.iter().map(|path| format!("https://{HOST}{path}")));
        match outcome(curl.current_dir(&self.directory)) {
            (Some(0), output) => Ok(output),
            (_, output) => Err(format!("{paths:?}: {output}")),
        }
    }

    /// Adds a node whose kubelet listens on the port 10250.
    pub(crate) fn add_node(&self, name: &str, zone: &str) {
        let labels = json!({"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone});
        let status = json!({
            "capacity": {"cpu": "64", "memory": "256Gi", "ephemeral-storage": "100Gi", "pods": "110"},
            "addresses": [{"type": "InternalIP", "address": HOST}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        });
        let node = json!({"metadata": {"name": name, "labels": labels}, "status": status});
        self.send("POST", "/api/v1/nodes", &node);
    }

    /// Installs a definition of one of the operator's kinds that accepts any content.
    pub(crate) fn define(&self, kind: &str) {
        let plural = format!("{}s", kind.to_lowercase());
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let definition = json!({"metadata": {"name": format!("{plural}.monitoring.coreos.com")}, "spec": {
            "group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        }});
        self.send("POST", DEFINITIONS, &definition);
    }

    /// Whether RBAC allows a request with these resource attributes.
    pub(crate) fn allows(&self, user: &str, attributes: &Value) -> bool {
        let review = json!({"spec": {"user": user, "resourceAttributes": attributes}});
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        self.request("POST", path, &review).is_ok_and(|it| it["status"]["allowed"] == true)
    }
}
