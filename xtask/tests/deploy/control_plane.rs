//! A real Kubernetes control plane on loopback: etcd, API server, scheduler and controller manager.
//!
//! There is no kubelet, so pods are created, admitted and scheduled, but never run.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::command::succeed;
use testkit::installed::installed;
use testkit::process::Process;
use testkit::wait::await_eq;

use crate::{free_port, helm};

/// The node lifecycle controller is left out, because it would taint nodes without a kubelet.
const CONTROLLERS: &str = "deployment,replicaset,statefulset,persistentvolume-binder";

pub(crate) struct ControlPlane {
    servers: Vec<Process>,
    url: String,
    token: String,
    directory: TempDir,
}

impl ControlPlane {
    pub(crate) fn start() -> Self {
        let [etcd, peer, api] = [(); 3].map(|()| SocketAddr::from(([127, 0, 0, 1], free_port())));
        let token = succeed(Command::new("openssl").args(["rand", "-hex", "16"])).trim().to_owned();
        let directory = tempfile::tempdir().unwrap();
        let mut plane =
            Self { servers: Vec::new(), url: format!("https://{api}"), token, directory };
        plane.write_credentials();
        plane.run(
            "etcd",
            &format!("--listen-client-urls=http://{etcd} --advertise-client-urls=http://{etcd} --listen-peer-urls=http://{peer}"),
        );
        plane.run(
            "kube-apiserver",
            &format!(
                "--etcd-servers=http://{etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={} \
                 --endpoint-reconciler-type=none --cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC \
                 --service-account-issuer=test --service-account-key-file=key --service-account-signing-key-file=key \
                 --service-cluster-ip-range=10.0.0.0/24 --disable-admission-plugins=TaintNodesByCondition",
                api.port()
            ),
        );
        await_eq("the control plane", &true, || {
            plane.curl("/readyz").output().unwrap().status.success()
        });
        let flags = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0";
        // Unless an event requeues a pending pod, the scheduler would retry it only after five minutes.
        plane
            .run("kube-scheduler", &format!("{flags} --pod-max-in-unschedulable-pods-duration=1s"));
        plane.run("kube-controller-manager", &format!("{flags} --controllers={CONTROLLERS}"));
        plane
    }

    fn write_credentials(&self) {
        let path = self.directory.path();
        succeed(Command::new("openssl").args(["genrsa", "-out", "key"]).current_dir(path));
        fs::write(path.join("tokens"), format!("{},admin,admin,system:masters\n", self.token))
            .unwrap();
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": "apiserver.crt"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        });
        fs::write(path.join("kubeconfig"), config.to_string()).unwrap();
    }

    fn run(&mut self, name: &str, flags: &str) {
        let mut command = Command::new(match name {
            "etcd" => installed("VARVE_ETCD"),
            _ => installed("VARVE_KUBERNETES").join(name),
        });
        command.args(flags.split(' ')).current_dir(&self.directory);
        self.servers.push(Process::start(&mut command, &self.directory.path().join(name)).unwrap());
    }

    /// Installs or upgrades the chart.
    pub(crate) fn deploy(&self, values: &str) {
        let config = format!("--kubeconfig={}/kubeconfig", self.directory.path().display());
        helm(&["upgrade", "--install", "--reset-values", &config], values);
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        serde_json::from_str(&succeed(&mut self.curl(path))).unwrap()
    }

    pub(crate) fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        let response =
            succeed(self.curl(path).args(["--request", method, "--json", &body.to_string()]));
        serde_json::from_str(&response).unwrap()
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--fail-with-body",
            "--max-time",
            "60",
            "--noproxy",
            "*",
            "--cacert",
            "apiserver.crt",
        ]);
        curl.args(["--oauth2-bearer", &self.token])
            .arg(format!("{}{path}", self.url))
            .current_dir(&self.directory);
        curl
    }
}
