//! Certificates and servers from the `openssl` program, which shares no code with this client.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;
use tokio::process::Child;

use super::*;

/// A directory with `NAME.pem` and `NAME.key` for each certificate, and the servers that use them.
pub(super) struct OpenSsl {
    directory: TempDir,
    servers: Vec<Child>,
}

impl OpenSsl {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("metrics"), PAGE).unwrap();
        Self { directory, servers: Vec::new() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace()).current_dir(&self.directory).kill_on_drop(true);
        command
    }

    pub(super) fn run(&self, arguments: &str) {
        let output = self.command(arguments).as_std_mut().output().unwrap();
        assert!(
            output.status.success(),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    /// `recipe` has extensions (`name=value`), options (`-name=value`), and a key type if it is not P-256.
    /// Without extensions, the certificate has version 1.
    pub(super) fn issue(&self, name: &str, issuer: Option<&str>, recipe: &str) {
        let (options, rest): (Vec<_>, Vec<_>) =
            recipe.split_whitespace().partition(|word| word.starts_with('-'));
        let (extensions, key): (Vec<_>, Vec<_>) =
            rest.into_iter().partition(|word| word.contains('='));
        if let [key] = key[..] {
            self.run(&match key.strip_prefix("rsa") {
                Some(bits) => format!("genrsa -out {name}.key {bits}"),
                None if key == "ed25519" => format!("genpkey -algorithm {key} -out {name}.key"),
                // This also writes a block `EC PARAMETERS`.
                None => format!("ecparam -genkey -name {key} -out {name}.key"),
            });
            self.run(&format!("pkey -in {name}.key -pubout -out public"));
        } else {
            let key = rcgen::KeyPair::generate().unwrap();
            fs::write(self.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
            fs::write(self.path("public"), key.public_key_pem()).unwrap();
        }
        fs::write(self.path("extensions"), extensions.join("\n")).unwrap();
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        let signer = match issuer {
            Some(issuer) => format!("-CA {issuer}.pem -CAkey {issuer}.key -force_pubkey public"),
            None => format!("-key {name}.key"),
        };
        self.run(&format!(
            "x509 -new -subj /CN={name} -out {name}.pem {signer} {extensions} {}",
            options.join(" ")
        ));
    }

    /// Serves the page with a certificate, and returns the address.
    pub(super) async fn serve(&mut self, name: &str, options: &str) -> String {
        let arguments = format!(
            "s_server -WWW -accept 127.0.0.1:0 -cert {name}.pem -key {name}.key -no-CAfile -no-CApath -no-CAstore \
             -cipher ALL:@SECLEVEL=0 {options}"
        );
        let mut server =
            self.command(&arguments).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut lines = BufReader::new(server.stdout.as_mut().unwrap()).lines();
        loop {
            let line = lines.next_line().await.unwrap().expect(&arguments);
            if let Some(address) = line.strip_prefix("ACCEPT ") {
                self.servers.push(server);
                return address.to_owned();
            }
        }
    }
}
