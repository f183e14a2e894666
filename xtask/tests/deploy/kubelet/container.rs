//! The command that starts a container.
//!
//! As in Varve's image, its root has only the program under test, as `/usr/bin/varve`, and libraries. There is no shell.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use serde_json::Value;
use testkit::command::{program, succeed};

use super::Objects;
use super::volumes::{entries, field};
use crate::network::{HOST, PodNetwork};
use crate::{list, text};

const ENTRYPOINT: &str = "/usr/bin/varve";

/// The directories from which the program loads libraries.
static LIBRARIES: LazyLock<BTreeSet<PathBuf>> = LazyLock::new(|| {
    let libraries = succeed(Command::new("ldd").arg(program()));
    let paths = libraries.split_whitespace().filter(|word| word.starts_with('/'));
    paths.map(|path| Path::new(path).parent().unwrap().to_owned()).collect()
});

/// What the containers of a pod share.
pub(super) struct Sandbox {
    pub(super) network: PodNetwork,
    pub(super) directory: PathBuf,
    /// The directory with the hosts file of each namespace.
    pub(super) hosts: PathBuf,
    pub(super) volumes: BTreeMap<String, PathBuf>,
}

impl Sandbox {
    /// The error says why the container cannot start. Only the repository `varve` has images.
    pub(super) fn command(
        &self,
        objects: &Objects,
        pod: &Value,
        container: &Value,
    ) -> Result<Command, String> {
        if !text(&container["image"]).starts_with("varve:") {
            return Err(format!("cannot pull {}", container["image"]));
        }
        let variables = environment(objects, pod, container)?;
        let mut words: Vec<_> = list(&container["command"]).iter().map(text).collect();
        if words.is_empty() {
            words.push(ENTRYPOINT);
        }
        words.extend(list(&container["args"]).iter().map(text));
        let mut command = Command::new("nsenter");
        command.arg(self.network.enter()).args(["unshare", "--mount", "--uts", "sh", "-ec"]);
        command.args([&self.script(pod, container), "sh"]);
        command.args(words.iter().map(|word| expand(word, &variables)));
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        command.env("LD_LIBRARY_PATH", std::env::join_paths(&*LIBRARIES).unwrap());
        command.env("AWS_EC2_METADATA_DISABLED", "true").envs(variables);
        Ok(command)
    }

    /// A script that mounts the root of the container, and executes its arguments there.
    fn script(&self, pod: &Value, container: &Value) -> String {
        let root = self.directory.join("roots").join(text(&container["name"]));
        if !root.exists() {
            fs::create_dir_all(root.join("etc")).unwrap();
            fs::write(root.join("etc/nsswitch.conf"), "hosts: files\n").unwrap();
            fs::write(root.join("etc/host.conf"), "multi on\n").unwrap();
            let hosts = Path::new("/hosts").join(text(&pod["metadata"]["namespace"]));
            symlink(hosts, root.join("etc/hosts")).unwrap();
        }
        let mut mounts = BTreeMap::from([
            (PathBuf::from("/"), root.clone()),
            (ENTRYPOINT.into(), program()),
            ("/hosts".into(), self.hosts.clone()),
        ]);
        let shared = LIBRARIES.iter().cloned().chain(["/proc", "/dev"].map(PathBuf::from));
        mounts.extend(shared.map(|path| (path.clone(), path)));
        let mut read_only = Vec::new();
        for mount in list(&container["volumeMounts"]) {
            let mut source = self.volumes[text(&mount["name"])].clone();
            source.extend(mount["subPath"].as_str());
            mounts.insert(text(&mount["mountPath"]).into(), source);
            read_only.extend(mount["mountPath"].as_str().filter(|_| mount["readOnly"] == true));
        }
        if container["securityContext"]["readOnlyRootFilesystem"] == true {
            read_only.push("/");
        }
        let root = root.display();
        let mut script = format!("hostname {}\n", text(&pod["metadata"]["name"]));
        for (target, source) in mounts {
            let target = format!("'{root}{}'", target.display());
            if source.is_file() {
                script += &format!("mkdir -p \"$(dirname {target})\"; touch {target}\n");
            }
            let source = source.display();
            script += &format!(
                "test -e {target} || mkdir -p {target}; mount --rbind '{source}' {target}\n"
            );
        }
        for target in read_only {
            script += &format!("mount -o remount,bind,ro '{root}{target}'\n");
        }
        script + &format!("exec unshare --root='{root}' \"$@\"")
    }
}

fn environment(
    objects: &Objects,
    pod: &Value,
    container: &Value,
) -> Result<BTreeMap<String, String>, String> {
    let image = [("VARVE_STORAGE_PATH", "/data"), ("VARVE_WEB_LISTEN_ADDRESS", ":9009")];
    let host = HOST.to_string();
    let kubelet = [
        ("KUBERNETES_SERVICE_HOST", &*host),
        ("KUBERNETES_SERVICE_PORT", "443"),
        ("HOSTNAME", text(&pod["metadata"]["name"])),
    ];
    let given = image.into_iter().chain(kubelet);
    let mut variables: BTreeMap<_, _> = given.map(|(a, b)| (a.to_owned(), b.to_owned())).collect();
    let read = |secret: Option<&Value>, config_map: &Value| {
        let entries = entries(objects, pod, secret.unwrap_or(config_map), secret.is_some())?;
        let texts = entries.into_iter().map(|(key, it)| (key, String::from_utf8(it).unwrap()));
        Ok::<_, String>(BTreeMap::from_iter(texts))
    };
    for source in list(&container["envFrom"]) {
        variables.extend(read(source.get("secretRef"), &source["configMapRef"])?);
    }
    for variable in list(&container["env"]) {
        let source = &variable["valueFrom"];
        let value = if source.is_null() {
            expand(text(&variable["value"]), &variables)
        } else if let Some(reference) = source.get("fieldRef") {
            field(pod, reference)
        } else {
            let (secret, config_map) = (source.get("secretKeyRef"), &source["configMapKeyRef"]);
            let key = text(&secret.unwrap_or(config_map)["key"]);
            read(secret, config_map)?.remove(key).ok_or_else(|| format!("{source} has no value"))?
        };
        variables.insert(text(&variable["name"]).to_owned(), value);
    }
    Ok(variables)
}

/// Replaces `$(NAME)`. As in Kubernetes, a reference to an unknown variable stays.
fn expand(text: &str, variables: &BTreeMap<String, String>) -> String {
    let replace =
        |text: String, (name, value): (_, &String)| text.replace(&format!("$({name})"), value);
    variables.iter().fold(text.to_owned(), replace)
}
