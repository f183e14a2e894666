//! `varve kubernetes`: the commands that the Helm chart runs in hooks and init containers.
//!
//! Each repeats one step that reads the current state and acts on it. None keeps state, so any can be interrupted and run again.

mod certificates;
mod prepare;
mod restore;
mod roll;
mod zone;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use chassis::Context;
use clap::{Args, Subcommand};
use discovery::{KubernetesApi, KubernetesError};
use model::time::{format_duration, millis};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::output::{printable, report};
use super::server::runtime;

/// The pause between two steps.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// What the chart needs from the API server.
#[derive(Debug, Subcommand)]
pub(crate) enum Kubernetes {
    /// Create the missing Secrets with certificates for the nodes. Never replaces a Secret.
    Certificates(certificates::CertificateSecrets),
    /// Drain the ingesters that a StatefulSet is about to lose, and let it change to the `OnDelete` strategy.
    Prepare(Box<prepare::PendingChange>),
    /// Run `varve archive restore` in the first pod of a StatefulSet, unless its volume or a peer has data.
    Restore(Box<restore::PodRestore>),
    /// Replace the outdated pods of a StatefulSet with the `OnDelete` strategy, without losing the quorum.
    Roll(roll::Roll),
    /// Write the zone of a Kubernetes node to a file, for `--cluster.zone-file`.
    Zone(zone::NodeZone),
}

impl Kubernetes {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Certificates(certificates) => certificates.run(),
            Self::Prepare(change) => change.run(),
            Self::Restore(restore) => restore.run(),
            Self::Roll(roll) => roll.run(),
            Self::Zone(zone) => zone.run(),
        }
    }
}

/// Which API server and namespace to use.
#[derive(Debug, Args)]
struct ConnectionFlags {
    /// Kubeconfig file. Defaults to the pod's service account.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Namespace of the objects. Defaults to that of the pod.
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
}

impl ConnectionFlags {
    fn connect(&self) -> anyhow::Result<Connection> {
        let (runtime, context) = (runtime()?, Context::system());
        let api = runtime.block_on(async {
            match &self.kubeconfig {
                Some(path) => KubernetesApi::from_kubeconfig(path, &context),
                None => KubernetesApi::in_pod(&context)
                    .map_err(|reason| format!("{reason}; outside a pod, set --kubeconfig")),
            }
        });
        Ok(Connection { api: api.map_err(anyhow::Error::msg)?, runtime })
    }

    fn namespace(&self) -> anyhow::Result<String> {
        let namespace = self.namespace.clone().map_or_else(KubernetesApi::own_namespace, Ok);
        namespace.map_err(anyhow::Error::msg).context("no namespace is known; set --namespace")
    }
}

/// A client, and the runtime for its requests.
struct Connection {
    api: KubernetesApi,
    runtime: Runtime,
}

/// The result of one step.
enum Progress {
    Done,
    /// Another step is needed. `remedy` is shown only after the timeout.
    Waiting {
        reason: String,
        remedy: String,
    },
}

impl Connection {
    fn repeat(
        &self,
        timeout: Duration,
        step: impl FnMut() -> anyhow::Result<Progress>,
    ) -> anyhow::Result<()> {
        repeat(&self.runtime, timeout, step)
    }
}

/// Runs `step` until it is done. Retries a [`KubernetesError`] until the timeout, and returns any other error at once.
fn repeat(
    runtime: &Runtime,
    timeout: Duration,
    mut step: impl FnMut() -> anyhow::Result<Progress>,
) -> anyhow::Result<()> {
    let (started, mut reported) = (Instant::now(), String::new());
    loop {
        let (reason, remedy) = match step() {
            Ok(Progress::Done) => return Ok(()),
            Ok(Progress::Waiting { reason, remedy }) => (reason, remedy),
            Err(error) => match error.downcast_ref().and_then(remedy_if_transient) {
                Some(remedy) => (printable(&format!("{error:#}")), remedy.to_owned()),
                None => return Err(error),
            },
        };
        if started.elapsed() >= timeout {
            bail!("timed out after {}: {reason}; {remedy}", format_duration(millis(timeout)));
        }
        if reason != reported {
            report(&reason);
            reported = reason;
        }
        runtime.block_on(async { tokio::time::sleep(STEP_INTERVAL).await });
    }
}

/// What to do if `error` lasts, or `None` if the same request can never succeed.
fn remedy_if_transient(error: &KubernetesError) -> Option<&'static str> {
    match error.status {
        Some(400 | 422) => None,
        // A role that was just created takes effect with a delay.
        Some(401 | 403) => Some("check the service account and its role"),
        Some(404) => Some("check the name and the namespace"),
        _ => Some("check that the API server is reachable and healthy, and run the command again"),
    }
}
