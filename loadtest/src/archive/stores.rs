//! Which object stores an archive can have: those that let one of several writers win keep five days of samples, and a
//! node refuses the others.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value as Json;
use testkit::query::QueryClient;
use testkit::wait::await_some;

use super::object_store::{ObjectStore, StoreProduct};
use super::{ArchiveArgs, read_back, report};
use crate::blast::run_all;
use crate::server::{Product, ServerProcess};

/// Longest wait for a node to know. `SeaweedFS` takes a quarter of a minute for an object that eight writers want.
const TIMEOUT: Duration = Duration::from_secs(400);

/// What to run. Each program is one of conda-forge's.
#[derive(Debug, clap::Args)]
pub struct StoresArgs {
    /// The varve binary.
    #[arg(long)]
    pub varve: PathBuf,
    /// `SeaweedFS` 4.18, which is safe.
    #[arg(long)]
    pub weed: PathBuf,
    /// `MinIO`, which is safe.
    #[arg(long)]
    pub minio: PathBuf,
    /// `SeaweedFS` 4.09, whose conditional writes are not atomic.
    #[arg(long)]
    pub old_weed: PathBuf,
    /// Garage 2.2, which ignores conditions.
    #[arg(long)]
    pub garage: PathBuf,
    /// Folder for data, logs and ledgers. It is removed if the run passes.
    #[arg(long, default_value = "stores")]
    pub folder: PathBuf,
}

impl StoresArgs {
    /// Tries all of them. Says whether every acked sample was there once.
    ///
    /// # Errors
    /// When a safe store is refused, or the reverse.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let mut is_clean = true;
        for (name, product, program, is_safe) in [
            ("seaweedfs-4.18", StoreProduct::SeaweedFs, &self.weed, true),
            ("minio", StoreProduct::Minio, &self.minio, true),
            ("seaweedfs-4.09", StoreProduct::SeaweedFs, &self.old_weed, false),
            ("garage-2.2", StoreProduct::Garage, &self.garage, false),
        ] {
            let folder = self.folder.join(name);
            fs::create_dir_all(&folder)?;
            let mut store = ObjectStore::new(product, program, &folder.join("store"))?;
            store.start()?;
            let [url, credentials] = store.flags();
            let node =
                ServerProcess::new(Product::Varve, self.varve.clone(), folder.join("varve"))?;
            let mut node = node.with_arguments(&[&url, &credentials]);
            node.start()?;
            let answer = verdict(&node.url).with_context(|| name.to_owned())?;
            let expected = if is_safe { "used" } else { "refused" };
            ensure!(answer["state"] == expected, "{name} should be {expected}: {answer}");
            if is_safe {
                is_clean &= self.keep_samples(name, &node, &folder, out)?;
            } else {
                writeln!(out, "{name}: {}", answer["error"].as_str().unwrap_or_default())?;
            }
        }
        if is_clean {
            fs::remove_dir_all(&self.folder)?;
        }
        Ok(is_clean)
    }

    /// Has samples leave for the store, and reads them back.
    fn keep_samples(
        &self,
        name: &str,
        node: &ServerProcess,
        folder: &Path,
        out: &mut impl Write,
    ) -> anyhow::Result<bool> {
        let load = ArchiveArgs {
            varve: self.varve.clone(),
            weed: self.weed.clone(),
            folder: folder.to_owned(),
            hosts: 1,
            step_s: 600,
            length_s: 0,
            seed: None,
        };
        let loads = load.loads(&node.url, folder);
        let sent = run_all(&loads, &AtomicBool::new(false))?;
        report(name, &read_back(&node.url, &loads, sent)?, out)
    }
}

/// What a node says of its archive, once it knows.
pub(crate) fn verdict(url: &str) -> anyhow::Result<Json> {
    let client = QueryClient::new(url);
    let known = await_some(TIMEOUT, || {
        let answer: Json = client.data("/api/v1/status/archive", &[])?;
        anyhow::Ok((answer["state"] != "joining").then_some(answer))
    })?;
    known.with_context(|| format!("a node has not joined its archive after {TIMEOUT:?}"))
}
