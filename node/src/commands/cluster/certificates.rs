//! `varve cluster certificates`: an authority for one cluster, and certificates that it has signed.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use chassis::grpc::authority::{Authority, Signed};
use chassis::grpc::certificates::{AUTHORITY_FILE, CERTIFICATE_FILE, KEY_FILE};
use clap::Args;

use crate::commands::output::print;
use crate::config::target::Target;

/// The authority's private key, which can sign certificates for new nodes.
pub(crate) const AUTHORITY_KEY_FILE: &str = "ca.key";

/// What to make.
#[derive(Debug, Args)]
pub(crate) struct Certificates {
    /// Output directory; created if it does not exist. Copy it to each node, without `ca.key`.
    #[arg(value_name = "DIR")]
    folder: PathBuf,

    /// Roles that the certificate allows, as for `varve run`.
    #[arg(long, default_value = "all", value_name = "ROLES")]
    target: Target,

    /// Directory with the `ca.pem` and `ca.key` of an existing cluster. If omitted, a certificate authority for a new
    /// cluster is created.
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
}

impl Certificates {
    /// Makes them. What is there already is not touched.
    pub(super) fn make(&self) -> anyhow::Result<()> {
        let authority = match &self.authority {
            Some(folder) => restore(folder)?,
            None => Authority::create(uuid::Uuid::new_v4().to_string())?,
        };
        let Signed { certificate, key } =
            authority.sign(&self.target.names(), self.target.serves_nodes())?;
        std::fs::create_dir_all(&self.folder)
            .with_context(|| format!("cannot create directory {}", self.folder.display()))?;
        if self.authority.is_none() {
            self.write(AUTHORITY_KEY_FILE, &authority.key())?;
        }
        self.write(AUTHORITY_FILE, authority.certificate())?;
        self.write(CERTIFICATE_FILE, &certificate)?;
        self.write(KEY_FILE, &key)?;
        let keep = match &self.authority {
            Some(_) => String::new(),
            None => format!("; keep {AUTHORITY_KEY_FILE} elsewhere"),
        };
        let folder = self.folder.display();
        print(&format!(
            "copy {AUTHORITY_FILE}, {CERTIFICATE_FILE} and {KEY_FILE} from {folder} to each node, and start \
             it with --cluster.certificates{keep}"
        ))
    }

    fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.folder.join(name);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn restore(folder: &Path) -> anyhow::Result<Authority> {
    let read = |name| {
        let path = folder.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let (certificate, key) = (read(AUTHORITY_FILE)?, read(AUTHORITY_KEY_FILE)?);
    Authority::restore(certificate, &key)
        .with_context(|| format!("cannot sign with the CA in {}", folder.display()))
}
