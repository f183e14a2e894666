//! Real Thanos components on a filesystem bucket. Each listen address is set, because Thanos' defaults are not on loopback.

use std::fs;
use std::net::TcpStream;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use model::Labels;
use model::chunk::prometheus::EncodedChunk;
use serde_json::{Map, Value, json};
use testkit::clock::now_ms;
use testkit::ports::free_socket_address;
use testkit::process::Process;
use testkit::query::QueryClient;
use testkit::wait::await_true;
use tsdb::{BlockMeta, TsdbWriter, Ulid};

/// The longest wait for a component to start, or for the compactor to finish.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The Thanos program, and a directory for the bucket and for each component.
#[derive(Debug)]
pub(crate) struct Thanos {
    program: PathBuf,
    directory: PathBuf,
}

/// A Thanos process. It keeps its addresses across restarts, and is killed when dropped.
#[derive(Debug)]
pub(crate) struct Component {
    pub(crate) name: String,
    pub(crate) grpc_address: String,
    /// Of its HTTP server.
    pub(crate) url: String,
    pub(crate) client: QueryClient,
    /// The base URL for remote write, if it is a receiver.
    pub(crate) write_url: Option<String>,
    directory: PathBuf,
    command: Command,
    process: Option<Process>,
}

impl Thanos {
    pub(crate) fn new(program: &Path, directory: &Path) -> anyhow::Result<Self> {
        let thanos = Self { program: program.to_owned(), directory: directory.to_owned() };
        fs::create_dir_all(thanos.bucket())?;
        Ok(thanos)
    }

    pub(crate) fn bucket(&self) -> PathBuf {
        self.directory.join("bucket")
    }

    /// Adds a raw block to the bucket, as a sidecar would.
    pub(crate) fn write_block(
        &self,
        external_labels: &[(&str, &str)],
        range: Range<i64>,
        series: impl IntoIterator<Item = (Labels, Vec<EncodedChunk>)>,
    ) -> anyhow::Result<Ulid> {
        let ulid = write_block(&self.bucket(), range, series)?;
        let labels = external_labels.iter().map(|(name, value)| ((*name).to_owned(), json!(value)));
        let labels: Map<String, Value> = labels.collect();
        edit_meta(&self.bucket(), ulid, |meta| {
            meta["thanos"] =
                json!({"labels": labels, "downsample": {"resolution": 0}, "source": "sidecar"});
        })?;
        Ok(ulid)
    }

    /// Compacts and downsamples. Then deletes the raw and 5m blocks that ended longer ago than these days, unless 0.
    pub(crate) fn compact(&self, raw_days: u32, five_minute_days: u32) -> anyhow::Result<()> {
        let directory = self.directory.join("compactor");
        fs::create_dir_all(&directory)?;
        let mut command = Command::new(&self.program);
        command.args(["compact", "--consistency-delay=0s", "--delete-delay=0s"]).args([
            format!("--http-address={}", free_socket_address()?),
            format!("--data-dir={}", directory.join("data").display()),
            format!("--retention.resolution-raw={raw_days}d"),
            format!("--retention.resolution-5m={five_minute_days}d"),
            self.bucket_flag(),
        ]);
        // The first run only marks expired blocks, and gateways would serve them for another day.
        for _ in 0..2 {
            let mut process = Process::start(&mut command, &directory.join("log"))?;
            let status = process.await_exit(TIMEOUT)?;
            ensure!(status.success(), "thanos compact exited with {status}:\n{}", process.log());
        }
        Ok(())
    }

    /// A store gateway for the blocks that the bucket has now.
    pub(crate) fn gateway(&self, name: &str, flags: &[&str]) -> anyhow::Result<Component> {
        let mut gateway = self.component("store", name)?;
        let data = format!("--data-dir={}", gateway.directory.join("data").display());
        gateway.command.args([data, self.bucket_flag()]).args(flags);
        gateway.started()
    }

    /// A sidecar that uploads nothing. The server at `url` needs external labels.
    pub(crate) fn sidecar(&self, name: &str, url: &str) -> anyhow::Result<Component> {
        let mut sidecar = self.component("sidecar", name)?;
        sidecar.command.arg(format!("--prometheus.url={url}"));
        sidecar.started()
    }

    /// Receivers that store each series once. Their external labels are `cluster=NAME` and `replica=INDEX`.
    pub(crate) fn hashring(&self, name: &str, members: usize) -> anyhow::Result<Vec<Component>> {
        let receivers = (0..members).map(|i| self.component("receive", &format!("{name}-{i}")));
        let receivers = receivers.collect::<anyhow::Result<Vec<_>>>()?;
        let endpoints: Vec<_> = receivers.iter().map(|it| it.grpc_address.as_str()).collect();
        let hashrings = json!([{"endpoints": endpoints}]);
        let start = |(index, mut receiver): (usize, Component)| {
            let write_address = free_socket_address()?;
            receiver.write_url = Some(format!("http://{write_address}"));
            receiver.command.args([
                format!("--remote-write.address={write_address}"),
                format!("--receive.capnproto-address={}", free_socket_address()?),
                format!("--receive.local-endpoint={}", receiver.grpc_address),
                format!("--receive.hashrings={hashrings}"),
                format!("--tsdb.path={}", receiver.directory.join("data").display()),
                format!("--label=cluster=\"{name}\""),
                format!("--label=replica=\"{index}\""),
            ]);
            receiver.started()
        };
        receivers.into_iter().enumerate().map(start).collect()
    }

    /// A Thanos Query with the replica label `replica`. Its endpoints are strict, so it warns about one that is down.
    pub(crate) fn query(&self, name: &str, endpoints: &[&str]) -> anyhow::Result<Component> {
        let mut query = self.component("query", name)?;
        query.command.arg("--query.replica-label=replica");
        query.command.args(endpoints.iter().map(|address| format!("--endpoint-strict={address}")));
        let query = query.started()?;
        let knows_all = await_true(TIMEOUT, || {
            let by_type: Map<String, Value> =
                query.client.data("/api/v1/stores", &[]).unwrap_or_default();
            let stores = by_type.values().filter_map(Value::as_array).flatten();
            stores.filter(|store| store["lastError"].is_null()).count() == endpoints.len()
        });
        ensure!(knows_all, "{name} does not reach all of {endpoints:?}");
        Ok(query)
    }

    fn component(&self, subcommand: &str, name: &str) -> anyhow::Result<Component> {
        let directory = self.directory.join(name);
        fs::create_dir_all(&directory)?;
        let (grpc_address, http_address) = (free_socket_address()?, free_socket_address()?);
        let mut command = Command::new(&self.program);
        command.arg(subcommand).args([
            format!("--grpc-address={grpc_address}"),
            format!("--http-address={http_address}"),
        ]);
        let url = format!("http://{http_address}");
        Ok(Component {
            name: name.to_owned(),
            grpc_address: grpc_address.to_string(),
            client: QueryClient::new(&url),
            url,
            write_url: None,
            directory,
            command,
            process: None,
        })
    }

    fn bucket_flag(&self) -> String {
        let config = json!({"type": "FILESYSTEM", "config": {"directory": self.bucket()}});
        format!("--objstore.config={config}")
    }
}

impl Component {
    /// Starts it, and waits until it is ready.
    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        let mut process = Process::start(&mut self.command, &self.directory.join("log"))?;
        // It reports readiness shortly before it listens for gRPC.
        let is_ready =
            || self.client.is_ok("/-/ready") && TcpStream::connect(&self.grpc_address).is_ok();
        process.await_ready(TIMEOUT, &is_ready)?;
        self.process = Some(process);
        Ok(())
    }

    fn started(mut self) -> anyhow::Result<Self> {
        self.start()?;
        Ok(self)
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        self.process.as_ref().map(Process::id).with_context(|| format!("{} is down", self.name))
    }
}

/// Writes a block that covers `range` into `directory`.
pub(crate) fn write_block(
    directory: &Path,
    range: Range<i64>,
    series: impl IntoIterator<Item = (Labels, Vec<EncodedChunk>)>,
) -> anyhow::Result<Ulid> {
    fs::create_dir_all(directory)?;
    let ulid = Ulid::new(now_ms(), fs::read_dir(directory)?.count() as u128);
    let mut block = TsdbWriter::create(directory, ulid)?;
    for (labels, chunks) in series {
        block.add(&labels, &chunks)?;
    }
    block.finish()?.context("a block needs samples")?;
    // A gateway fills any gap between downsampled blocks with finer ones.
    edit_meta(directory, ulid, |meta| {
        meta["minTime"] = json!(range.start);
        meta["maxTime"] = json!(range.end);
    })?;
    Ok(ulid)
}

fn edit_meta(directory: &Path, ulid: Ulid, edit: impl FnOnce(&mut Value)) -> anyhow::Result<()> {
    let path = directory.join(ulid.to_string()).join(BlockMeta::FILE);
    let mut meta: Value = serde_json::from_slice(&fs::read(&path)?)?;
    edit(&mut meta);
    Ok(fs::write(&path, meta.to_string())?)
}
