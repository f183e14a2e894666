//! Docker and containerd in namespaces and a cgroup of their own, without a route out. They change nothing else on the machine.
//!
//! Unlike the [network](crate::network) of the Kubernetes tests, this needs root: in a user namespace, the engine could not
//! create devices or use the image's user.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use testkit::command::{outcome, succeed};
use testkit::installed::installed;
use testkit::process::Process;
use testkit::wait::{TIMEOUT, await_true};

use crate::isolation;

/// The variables that the namespaces inherit. Others, such as `DOCKER_HOST`, could select another engine.
const INHERITED: [&str; 4] = ["PATH", "VARVE_COMPOSE", "VARVE_ENGINE", "VARVE_WEED"];

/// Runs `prepare` with an empty directory and the machine's network. Then starts the calling test again beside an engine,
/// where it runs `test` with that directory.
pub(super) fn with_engine(prepare: impl FnOnce(&Path), test: impl FnOnce(&Path)) {
    if let Some(directory) = isolation::directory() {
        let mut containerd = Command::new("containerd");
        let _containerd = start(&mut containerd, "ctr", &directory.join("containerd.log"));
        let mut dockerd = Command::new("dockerd");
        dockerd.args(["--containerd=/run/containerd/containerd.sock", "--bridge=none"]);
        let _dockerd = start(&mut dockerd, "docker", &directory.join("dockerd.log"));
        test(&directory);
        return isolation::pass(&directory);
    }
    let is_root = fs::metadata("/proc/self").unwrap().uid() == 0;
    assert!(is_root, "this test starts a container engine, which needs root; run it as root");
    let directory = tempfile::tempdir().unwrap();
    prepare(directory.path());

    let cgroup = Cgroup::create();
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig=KILL", "sh", "-ec", r#"echo $$ > "$0/cgroup.procs"; exec "$@""#]);
    command.arg(&cgroup.0).args(["unshare", "--cgroup", "--ipc", "--net", "--pid", "--uts"]);
    command.args([
        "--mount-proc",
        "--kill-child",
        "sh",
        "-ec",
        include_str!("namespaces.sh"),
        "sh",
    ]);
    command.env_clear().envs(INHERITED.map(|name| (name, installed(name))));
    isolation::run_again(&mut command, directory);
}

/// Starts a daemon, and waits until its client reaches it.
fn start(daemon: &mut Command, client: &str, log: &Path) -> Process {
    let mut process = Process::start(daemon, log).unwrap();
    let answers = || outcome(Command::new(client).arg("version")).0 == Some(0);
    process.await_ready(TIMEOUT, &answers).unwrap();
    process
}

/// A child of this process' cgroup of version 2, which machines with version 1 also mount. The containers need no controller.
struct Cgroup(PathBuf);

impl Cgroup {
    fn create() -> Self {
        let mut findmnt = Command::new("findmnt");
        findmnt.args(["--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET"]);
        let (code, mount) = outcome(&mut findmnt);
        assert_eq!(code, Some(0), "this test needs a mounted cgroup2 file system: {mount}");
        let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap();
        let own = cgroups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap();
        let path = Path::new(mount.trim()).join(own).join(format!("varve-{}", std::process::id()));
        fs::create_dir(&path).unwrap();
        Self(path)
    }
}

impl Drop for Cgroup {
    /// A cgroup is busy until the kernel has ended its last process.
    fn drop(&mut self) {
        let mut remove = Command::new("find");
        remove.arg(&self.0).args(["-type", "d", "-delete"]);
        if !await_true(TIMEOUT, || outcome(&mut remove).0 == Some(0)) && !std::thread::panicking() {
            succeed(&mut remove);
        }
    }
}
