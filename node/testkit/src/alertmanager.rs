//! Debian's Alertmanager, which listens on this machine alone.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::ports::free_address;
use crate::query::QueryClient;
use crate::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(60);

/// An Alertmanager that runs until this is dropped.
#[derive(Debug)]
pub struct AlertmanagerProcess {
    /// `127.0.0.1:<port>`
    pub address: String,
    child: Child,
}

impl AlertmanagerProcess {
    /// Starts one with this `alertmanager.yml`, and all that it writes below `folder`; waits until it is ready.
    pub fn start(folder: &Path, config: &str, external_url: &str) -> Self {
        let folder = folder.join("alertmanager");
        fs::create_dir(&folder).expect("there is room");
        let path = folder.join("alertmanager.yml");
        fs::write(&path, config).expect("the folder is writable");
        let log = File::create(folder.join("log")).expect("the folder is writable");
        let address = free_address();
        let child = Command::new("/usr/bin/prometheus-alertmanager")
            .arg(format!("--config.file={}", path.display()))
            .arg(format!("--storage.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .arg(format!("--web.external-url={external_url}"))
            // Without peers.
            .arg("--cluster.listen-address=")
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file can be shared"))
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("{error}; install prometheus-alertmanager"));
        let client = QueryClient::new(&format!("http://{address}"));
        let is_ready = || client.get("/-/ready", &[]).is_ok_and(|(status, _)| status == 200);
        let ready = await_for("the Alertmanager", TIMEOUT, || is_ready().then_some(()));
        let log = || fs::read_to_string(folder.join("log")).unwrap_or_default();
        assert!(ready.is_some(), "it is not ready:\n{}", log());
        Self { address, child }
    }

    /// Its base URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for AlertmanagerProcess {
    fn drop(&mut self) {
        self.child.kill().expect("the child is ours");
        self.child.wait().expect("the child is ours");
    }
}
