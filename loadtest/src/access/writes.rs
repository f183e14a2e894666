//! What a sample costs a node that asks for a password, encrypts, or drops duplicates, beside one that does none of that.
//!
//! The differences are smaller than what a machine drifts in a minute. So all nodes run at once and take the same samples
//! in turn, half a million at a time. Two of them are open: what differs between these is noise.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;

use anyhow::{Context, ensure};
use testkit::clock::now_ms;
use testkit::process;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::start_node;
use crate::blast::join;
use crate::fleet::{Fleet, Shape};
use crate::http::{HttpConnection, PostTarget};
use crate::identity::Cadence;
use crate::report::Report;
use crate::server::{Product, ServerProcess};
use crate::template::RequestTemplate;

const HOSTS: u32 = 100;
const SAMPLES_PER_REQUEST: u32 = 2_000;
const CONNECTIONS: usize = 4;
const TICKS_PER_ROUND: u32 = 5;
const STEP_MS: i64 = 1_000;

/// The user is called the same.
const PASSWORD: &str = "bench";
const LOGIN: &str = "Authorization: Basic YmVuY2g6YmVuY2g=\r\n";

/// A node that is measured, and a sender's connections to it.
struct MeasuredNode {
    node: ServerProcess,
    endpoint: PostTarget,
    connections: Vec<HttpConnection>,
}

pub(super) fn measure(
    varve: &Path,
    folder: &Path,
    rounds: u32,
    report: &mut Report,
) -> anyhow::Result<()> {
    report.tell("writing the same samples to five nodes in turn")?;
    let open = |name: &str| MeasuredNode::plain(start_node(varve, folder.join(name), &[])?, "");
    let (password, tls) = (with_password(varve, folder)?, with_tls(varve, folder)?);
    let mut storing = [open("open")?, open("twin")?, password, tls];
    let dropping = start_node(varve, folder.join("pair"), &["--ha-tracker.enable"])?;
    let mut dropping = MeasuredNode::plain(dropping, "")?;
    let fleet =
        Fleet { hosts: HOSTS, series_per_host: 1_000, run: "a".to_owned(), shape: Shape::Node };
    let (mut elected, mut other) = (requests(&fleet, "a"), requests(&fleet, "b"));
    let span_ms = i64::from((rounds + 1) * TICKS_PER_ROUND) * STEP_MS;
    let cadence = Cadence { start_ms: now_ms() - span_ms, step_ms: STEP_MS };
    let mut before = Vec::new();
    for round in 0..=rounds {
        for turn in 0..storing.len() {
            // Nobody is always the first.
            let node = (turn + round as usize) % storing.len();
            storing[node].send(&mut elected, cadence, round)?;
        }
        // The elected replica sends only so much that it stays elected.
        dropping.send(&mut elected[..1], cadence, round)?;
        dropping.send(&mut other, cadence, round)?;
        if round == 0 {
            // Series are new only once.
            before = cpu_seconds(storing.iter().chain([&dropping]))?;
        }
    }
    let after = cpu_seconds(storing.iter().chain([&dropping]))?;
    let samples = f64::from(rounds * TICKS_PER_ROUND) * f64::from(fleet.n_series());
    let used_s: Vec<f64> = after.iter().zip(before).map(|(after, before)| after - before).collect();
    let open_s = f64::midpoint(used_s[0], used_s[1]);
    let more = |node: usize| format!("{:+.1} %", (used_s[node] / open_s - 1.0) * 100.0);
    report.add(
        "CPU without authentication, µs a sample",
        "",
        format!("{:.3}", open_s * 1e6 / samples),
    );
    report.add("… noise: one of two equal nodes", "", more(0));
    report.add("… with a password", "≤ +2 %", more(2));
    report.add("… with TLS", "≤ +10 %", more(3));
    let stored_s = open_s / elected.len() as f64;
    let share = (used_s[4] - stored_s) / open_s * 100.0;
    report.add("a dropped duplicate, of a stored sample", "≤ 30 %", format!("{share:.0} %"));
    Ok(())
}

/// All series of the fleet, as this replica of a pair sends them.
fn requests(fleet: &Fleet, replica: &str) -> Vec<RequestTemplate> {
    let starts = (0..fleet.n_series()).step_by(SAMPLES_PER_REQUEST as usize);
    let request =
        |from| RequestTemplate::of_replica(fleet, from..from + SAMPLES_PER_REQUEST, replica);
    starts.map(request).collect()
}

fn cpu_seconds<'a>(nodes: impl Iterator<Item = &'a MeasuredNode>) -> anyhow::Result<Vec<f64>> {
    nodes.map(|measured| process::cpu_seconds(measured.node.pid()?)).collect()
}

fn with_password(varve: &Path, folder: &Path) -> anyhow::Result<MeasuredNode> {
    let mut hashing = Command::new(varve);
    hashing.arg("hash-password").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut hashing = hashing.spawn().context("hash a password")?;
    hashing.stdin.take().context("it has no input")?.write_all(PASSWORD.as_bytes())?;
    let hash = String::from_utf8(hashing.wait_with_output()?.stdout)?;
    let path = folder.join("password.yml");
    fs::write(&path, format!("basic_auth_users:\n  {PASSWORD}: {hash}"))?;
    let flag = format!("--web.config.file={}", path.display());
    MeasuredNode::plain(start_node(varve, folder.join("password"), &[&flag])?, LOGIN)
}

fn with_tls(varve: &Path, folder: &Path) -> anyhow::Result<MeasuredNode> {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(folder.join("tls.crt"), made.cert.pem())?;
    fs::write(folder.join("tls.key"), made.signing_key.serialize_pem())?;
    let path = folder.join("tls.yml");
    fs::write(&path, "tls_server_config: {cert_file: tls.crt, key_file: tls.key}")?;
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone())?;
    let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let tls = tls.with_safe_default_protocol_versions()?.with_root_certificates(roots);
    let tls = tls.with_no_client_auth();
    let node = ServerProcess::new(Product::Varve, varve.to_owned(), folder.join("tls"))?;
    let mut node = node.with_arguments(&[&format!("--web.config.file={}", path.display())]);
    let endpoint = PostTarget::new(&node.url, "/api/v1/write")?;
    let endpoint = PostTarget { tls: Some(Arc::new(tls)), ..endpoint };
    // A node that is not ready refuses every write with 503.
    let write = || HttpConnection::open(&endpoint)?.post(&endpoint, &[]);
    node.start_until(|| write().is_ok_and(|answer| answer.status != 503))?;
    MeasuredNode::connect(node, endpoint)
}

impl MeasuredNode {
    fn plain(node: ServerProcess, headers: &'static str) -> anyhow::Result<Self> {
        let endpoint = PostTarget { headers, ..PostTarget::new(&node.url, "/api/v1/write")? };
        Self::connect(node, endpoint)
    }

    fn connect(node: ServerProcess, endpoint: PostTarget) -> anyhow::Result<Self> {
        let connections = (0..CONNECTIONS).map(|_| HttpConnection::open(&endpoint));
        Ok(Self { connections: connections.collect::<anyhow::Result<_>>()?, node, endpoint })
    }

    /// Sends the ticks of a round. Each connection has its share of the series.
    fn send(
        &mut self,
        requests: &mut [RequestTemplate],
        cadence: Cadence,
        round: u32,
    ) -> anyhow::Result<()> {
        let endpoint = &self.endpoint;
        let send = |share: &mut [RequestTemplate], connection: &mut HttpConnection| {
            for tick in round * TICKS_PER_ROUND..(round + 1) * TICKS_PER_ROUND {
                for request in &mut *share {
                    let answer = connection.post(endpoint, request.at(cadence, tick)?)?;
                    ensure!(answer.status / 100 == 2, "a write gets {answer:?}");
                }
            }
            Ok(())
        };
        let shares = requests.chunks_mut(requests.len().div_ceil(CONNECTIONS));
        thread::scope(|scope| {
            let shares = shares.zip(&mut self.connections);
            let senders = shares.map(|(share, connection)| scope.spawn(|| send(share, connection)));
            senders.collect::<Vec<_>>().into_iter().try_for_each(join)
        })
    }
}
