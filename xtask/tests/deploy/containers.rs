//! The image of `cargo xtask dist` and `compose.yml` in a real engine, with the commands of the manual. Run this as root with
//! `cargo xtask test containers`.
//!
//! No registry can be reached. So Grafana is omitted, SeaweedFS' image is made from its program, and the Dockerfile is only parsed.

#[path = "containers/engine.rs"]
mod engine;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use testkit::command::{outcome, program, succeed};
use testkit::http::{request_bytes, send};
use testkit::installed::installed;
use testkit::wait::{await_eq, eventually};

use self::engine::with_engine;
use crate::{text, yaml};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Where `compose.yml` publishes Varve's port.
const ADDRESS: &str = "127.0.0.1:9090";

#[test]
#[ignore = "needs a container engine and root"]
fn the_image_and_the_compose_file_work_as_the_manual_says() {
    with_engine(build_archive, |directory| {
        the_dockerfile_is_parsed(directory);
        containerd_names_the_image_as_the_chart_does(directory);
        shell(directory, &documented("docker load "));
        shell(directory, &documented("docker tag "));
        the_image_has_the_notices(directory);
        the_image_finds_its_archive(directory);
        import_seaweedfs(directory);

        let stack = Stack::configure(directory);
        stack.up();
        stack.await_bucket();
        stack.await_good_status();
        // An import stops unless it continues a live series.
        let lines = b"written value=42\nimported value=0";
        let write = send(ADDRESS, &request_bytes("POST /write", "", lines));
        assert_eq!(write.status, 204, "{}", write.text());
        assert_eq!(query("written"), "42");
        stack.import_history();
        assert_eq!(query("sum_over_time(imported[3d])"), "7");

        stack.shell("docker compose down");
        assert_eq!(stack.shell("docker ps --all --quiet"), "");
        stack.up();
        assert_eq!(query("last_over_time(written[1h])"), "42");
        await_eq("the imported sample", &"7".to_owned(), || query("sum_over_time(imported[3d])"));
    });
}

/// The archive has the name that the manual gives it, on every architecture.
fn build_archive(directory: &Path) {
    let archive = directory.join(format!("varve-{VERSION}-linux-x86_64.oci.tar"));
    succeed(Command::new("../deploy/docker/archive").arg(program()).arg(archive));
}

/// The builder parses all stages, but builds only the added one, which needs no base image.
fn the_dockerfile_is_parsed(directory: &Path) {
    let dockerfile = fs::read_to_string("../deploy/docker/Dockerfile").unwrap();
    let dockerfile = format!("FROM scratch AS parsed\nLABEL parsed=true\n{dockerfile}");
    fs::write(directory.join("Dockerfile"), dockerfile).unwrap();
    shell(directory, "DOCKER_BUILDKIT=0 docker build --target parsed - < Dockerfile");
}

fn containerd_names_the_image_as_the_chart_does(directory: &Path) {
    shell(directory, &documented("ctr "));
    let manifests = fs::read_to_string("../deploy/kubernetes/varve.yaml").unwrap();
    let image = manifests.lines().find_map(|line| line.trim().strip_prefix("image: ")).unwrap();
    // The kubelet asks for the full name.
    let expected = format!("docker.io/library/{}", text(&yaml(image)));
    let names = shell(directory, "ctr --namespace k8s.io images list --quiet");
    assert!(names.lines().any(|name| name == expected), "{expected} is not among {names}");
}

fn the_image_has_the_notices(directory: &Path) {
    let copy = "docker cp $(docker create --name notices varve):/usr/share/doc/varve/NOTICES.txt .";
    shell(directory, &format!("{copy}; docker rm --volumes notices"));
    succeed(Command::new("cmp").arg("../deploy/NOTICES.txt").arg(directory.join("NOTICES.txt")));
}

/// The image sets only `VARVE_STORAGE_PATH`, and a node archives below that by default.
fn the_image_finds_its_archive(directory: &Path) {
    shell(directory, "docker run --detach --name plain --network none --read-only varve");
    eventually("a ready node", || attempt(directory, "docker exec plain varve check ready"));
    shell(directory, "docker exec plain varve archive ls; docker rm --force --volumes plain");
}

/// As in the published image, the entry point gives a server its directory and volume sizes.
fn import_seaweedfs(directory: &Path) {
    let file = yaml(&fs::read_to_string("../deploy/compose/compose.yml").unwrap());
    let image = text(&file["services"]["s3"]["image"]);
    let script = format!(
        r#"mkdir -p seaweedfs/bin seaweedfs/tmp; cp '{weed}' seaweedfs/bin/weed
        loader=$(readelf --program-headers '{weed}' | sed -n 's/.*interpreter: \(.*\)]/\1/p')
        [ -z "$loader" ] || install -D "$loader" "seaweedfs$loader"
        cp "$(find '{engine}' -type f -path '*/bin/busybox')" seaweedfs/bin
        for name in grep sh sleep; do ln -s busybox seaweedfs/bin/$name; done
        echo 'exec weed "$@" -dir=/data -volume.max=0 -master.volumeSizeLimitMB=1024' > seaweedfs/start
        tar --create --directory seaweedfs . |
          docker import --change 'ENTRYPOINT ["sh", "/start"]' --change 'WORKDIR /data' - {image}"#,
        weed = installed("VARVE_WEED").display(),
        engine = installed("VARVE_ENGINE").display(),
    );
    shell(directory, &script);
}

/// A copy of `deploy/compose`, with its `.env`.
struct Stack {
    directory: PathBuf,
}

impl Stack {
    fn configure(directory: &Path) -> Self {
        let sources = ["../deploy/compose", "../deploy/rules"];
        succeed(Command::new("cp").args(["-R", "--no-preserve=mode"]).args(sources).arg(directory));
        let stack = Self { directory: directory.join("compose") };
        stack.shell(&documented("cp example.env "));
        stack.shell("sed -i 's/_PASSWORD=$/&secret/; s/^ADMIN_API=.*/ADMIN_API=true/' .env");
        stack
    }

    fn shell(&self, script: &str) -> String {
        shell(&self.directory, script)
    }

    /// Starts all services but Grafana, and waits until Docker reports Varve as healthy.
    fn up(&self) {
        let up = documented("docker compose up ");
        self.shell(&format!("{up} --pull=never --no-build varve s3 bucket"));
        await_eq("the health check", &"healthy".to_owned(), || {
            self.inspect("varve", "{{.State.Health.Status}}")
        });
    }

    fn inspect(&self, service: &str, format: &str) -> String {
        let container = format!("$(docker compose ps --all --quiet {service})");
        self.shell(&format!("docker inspect --format '{format}' {container}")).trim().to_owned()
    }

    fn await_bucket(&self) {
        await_eq("the end of the service `bucket`", &"exited 0".to_owned(), || {
            self.inspect("bucket", "{{.State.Status}} {{.State.ExitCode}}")
        });
        let list = "echo s3.bucket.list | docker compose exec -T s3 weed shell -master=s3:9333";
        let buckets = self.shell(list);
        assert!(buckets.contains("varve\tsize:"), "{buckets}");
    }

    /// `Watchdog` always fires, and the default configuration notifies nobody.
    fn await_good_status(&self) {
        await_eq("Watchdog", &"1".to_owned(), || query("ALERTS{alertname='Watchdog'}"));
        eventually("a good status", || {
            let status =
                attempt(&self.directory, "docker compose exec varve varve cluster status")?;
            if status.contains("all is well") { Ok(()) } else { Err(status) }
        });
    }

    /// Imports the sample `imported 7`, which is two days old.
    fn import_history(&self) {
        assert_eq!(self.inspect("varve", "{{.HostConfig.ReadonlyRootfs}}"), "true");
        let lines = "'imported 7 %s\\n# EOF\\n' $(date --date='2 days ago' +%s)";
        self.shell(&format!("mkdir history; printf {lines} > history/2026.om"));
        self.shell(&documented("docker compose run --rm --volume \"$PWD/history"));
    }
}

impl Drop for Stack {
    /// The directory is kept if the test fails.
    fn drop(&mut self) {
        attempt(&self.directory, "docker compose logs > ../compose.log").ok();
    }
}

/// The first line of the installation guide that begins with `start`, without its comment.
fn documented(start: &str) -> String {
    let page = fs::read_to_string("../docs/operations/install.md").unwrap();
    let line = page.lines().find(|line| line.starts_with(start));
    let line = line.unwrap_or_else(|| panic!("the manual has no command `{start}`"));
    line.split(" #").next().unwrap().replace("VERSION", VERSION)
}

/// The value of the first series, or an empty text.
fn query(expression: &str) -> String {
    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let body = format!("query={expression}");
    let response = send(ADDRESS, &request_bytes("POST /api/v1/query", form, body.as_bytes()));
    text(&yaml(&response.text())["data"]["result"][0]["value"][1]).to_owned()
}

#[track_caller]
fn shell(directory: &Path, script: &str) -> String {
    succeed(Command::new("sh").args(["-ec", script]).current_dir(directory))
}

fn attempt(directory: &Path, script: &str) -> Result<String, String> {
    match outcome(Command::new("sh").args(["-ec", script]).current_dir(directory)) {
        (Some(0), output) => Ok(output),
        (_, output) => Err(output),
    }
}
