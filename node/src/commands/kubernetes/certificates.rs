//! `varve kubernetes certificates`: creates the Secrets with the certificates of the nodes.
//!
//! The authority has a Secret of its own, which is created first. Only one of several runs can create it, and certificates are
//! signed only by the authority that was read back. So interrupted and concurrent runs end with one authority.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chassis::grpc::authority::{Authority, AuthorityError, Signed};
use chassis::grpc::certificates::{AUTHORITY_FILE, CERTIFICATE_FILE, KEY_FILE};
use clap::Args;
use config::parse_duration;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::{Connection, ConnectionFlags, Progress};
use crate::commands::cluster::certificates::AUTHORITY_KEY_FILE;
use crate::commands::output::report;
use crate::config::target::Target;

/// The contents of a Secret, by key.
type Files = BTreeMap<String, String>;

#[derive(Debug, Args)]
pub(crate) struct CertificateSecrets {
    /// Secret with the certificate authority and its key. It is created only if none of the other Secrets exists.
    #[arg(long, value_name = "NAME")]
    authority_secret: String,
    /// Secret to create, and the roles that its certificate allows, as for `varve run`. Can be repeated.
    #[arg(long = "secret", required = true, value_name = "NAME=ROLES", value_parser = parse_secret)]
    secrets: Vec<(String, Target)>,
    /// Label for the Secrets that are created. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
    labels: Vec<(String, String)>,
    /// Maximum time to retry failed requests.
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Why the missing Secrets cannot be created.
#[derive(Debug, thiserror::Error)]
enum SecretError {
    #[error(
        "Secret {missing} is missing, and the certificate authority of Secret {existing} is not in Secret {authority}; create \
         {missing} with `varve cluster certificates --authority`, or store that authority's {AUTHORITY_FILE} and \
         {AUTHORITY_KEY_FILE} in {authority}"
    )]
    OtherAuthority { missing: String, existing: String, authority: String },
    #[error("Secret {0} must contain {AUTHORITY_FILE} and {AUTHORITY_KEY_FILE}")]
    IncompleteAuthority(String),
    #[error("cannot sign with the certificate authority in Secret {0}")]
    Signing(String, #[source] AuthorityError),
}

impl CertificateSecrets {
    pub(super) fn run(&self) -> anyhow::Result<()> {
        let (connection, namespace) = (self.connection.connect()?, self.connection.namespace()?);
        connection.repeat(self.timeout, || self.step(&connection, &namespace))?;
        report("all Secrets with certificates exist");
        Ok(())
    }

    fn step(&self, connection: &Connection, namespace: &str) -> anyhow::Result<Progress> {
        let mut existing = BTreeMap::new();
        for name in self.read_order() {
            if let Some(files) = read(connection, namespace, name)? {
                existing.insert(name.to_owned(), files);
            }
        }
        let planned = self.plan(&existing)?;
        if planned.is_empty() {
            return Ok(Progress::Done);
        }
        let labels: BTreeMap<_, _> = self.labels.iter().cloned().collect();
        let path = ["api", "v1", "namespaces", namespace, "secrets"];
        for (name, files) in planned {
            let secret = json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": {"name": name, "labels": labels},
                "stringData": files,
            });
            // If another run was faster, this fails, and the next step reads what that run created.
            let created = connection.api.post::<IgnoredAny>(&path, &secret);
            let created = connection.runtime.block_on(created);
            created.with_context(|| format!("cannot create Secret {name}"))?;
            report(&format!("created Secret {name}"));
        }
        Ok(Progress::Waiting {
            reason: "checking the Secrets".to_owned(),
            remedy: "run the command again".to_owned(),
        })
    }

    /// The authority comes last: if a concurrent run has created one of the others, its authority is then seen too.
    fn read_order(&self) -> impl Iterator<Item = &str> {
        let names = self.secrets.iter().map(|(name, _)| name.as_str());
        names.chain([self.authority_secret.as_str()])
    }

    /// The Secrets to create next: either the authority, or the missing certificates.
    fn plan(
        &self,
        existing: &BTreeMap<String, Files>,
    ) -> Result<Vec<(String, Files)>, SecretError> {
        let (present, missing): (Vec<_>, Vec<_>) =
            self.secrets.iter().partition(|(name, _)| existing.contains_key(name));
        let Some((first_missing, _)) = missing.first() else { return Ok(Vec::new()) };
        let own = &self.authority_secret;
        let file = |name: &str, key: &str| Some(existing.get(name)?.get(key)?.trim());
        let certificate = file(own, AUTHORITY_FILE);
        let is_foreign =
            |name: &str| certificate.is_none() || file(name, AUTHORITY_FILE) != certificate;
        if let Some((name, _)) = present.iter().find(|(name, _)| is_foreign(name)) {
            return Err(SecretError::OtherAuthority {
                missing: first_missing.clone(),
                existing: name.clone(),
                authority: own.clone(),
            });
        }
        let failed = |error| SecretError::Signing(own.clone(), error);
        if !existing.contains_key(own) {
            let authority = Authority::create(uuid::Uuid::new_v4().to_string()).map_err(failed)?;
            let files = files_with(&authority, [(AUTHORITY_KEY_FILE, authority.key())]);
            return Ok(vec![(own.clone(), files)]);
        }
        let pair = certificate.zip(file(own, AUTHORITY_KEY_FILE));
        let (certificate, key) =
            pair.ok_or_else(|| SecretError::IncompleteAuthority(own.clone()))?;
        let authority = Authority::restore(format!("{certificate}\n"), key).map_err(failed)?;
        let mut planned = Vec::new();
        for (name, target) in missing {
            let Signed { certificate, key } =
                authority.sign(&target.names(), target.serves_nodes()).map_err(failed)?;
            let files = files_with(&authority, [(CERTIFICATE_FILE, certificate), (KEY_FILE, key)]);
            planned.push((name.clone(), files));
        }
        Ok(planned)
    }
}

/// The certificate of `authority`, and `others`.
fn files_with<const N: usize>(authority: &Authority, others: [(&str, String); N]) -> Files {
    let all = others.into_iter().chain([(AUTHORITY_FILE, authority.certificate().to_owned())]);
    all.map(|(key, text)| (key.to_owned(), text)).collect()
}

/// The text files of a Secret, or `None` if it does not exist.
fn read(connection: &Connection, namespace: &str, name: &str) -> anyhow::Result<Option<Files>> {
    let path = ["api", "v1", "namespaces", namespace, "secrets", name];
    let secret = match connection.runtime.block_on(connection.api.get::<Value>(&path, &[])) {
        Err(error) if error.status == Some(404) => return Ok(None),
        secret => secret.with_context(|| format!("cannot read Secret {name}"))?,
    };
    let entries = secret["data"].as_object().into_iter().flatten();
    let files = entries.filter_map(|(key, encoded)| {
        let bytes = STANDARD.decode(encoded.as_str()?).ok()?;
        Some((key.clone(), String::from_utf8(bytes).ok()?))
    });
    Ok(Some(files.collect()))
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected a name, `=` and a value")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_secret(text: &str) -> Result<(String, Target), String> {
    let (name, roles) = parse_pair(text)?;
    Ok((name, roles.parse()?))
}

#[cfg(test)]
mod tests {
    use chassis::grpc::Certificates;
    use proptest::prelude::*;

    use super::*;

    type Secrets = BTreeMap<String, Files>;

    fn command() -> CertificateSecrets {
        CertificateSecrets {
            authority_secret: "authority".to_owned(),
            secrets: ["ingester=all", "querier=querier"].map(|it| parse_secret(it).unwrap()).into(),
            labels: Vec::new(),
            timeout: Duration::ZERO,
            connection: ConnectionFlags { kubeconfig: None, namespace: None },
        }
    }

    fn complete(mut secrets: Secrets) -> Secrets {
        for _ in 0..2 {
            for (name, files) in command().plan(&secrets).unwrap() {
                assert!(secrets.insert(name, files).is_none(), "a Secret was replaced");
            }
        }
        assert!(command().plan(&secrets).unwrap().is_empty());
        secrets
    }

    /// A run that makes one request at a time.
    #[derive(Default)]
    struct Run {
        reads: usize,
        seen: Secrets,
        planned: Vec<(String, Files)>,
    }

    impl Run {
        fn request(&mut self, secrets: &mut Secrets) {
            let command = command();
            if let Some(name) = command.read_order().nth(self.reads) {
                self.seen.extend(secrets.get(name).map(|files| (name.to_owned(), files.clone())));
                self.reads += 1;
                if self.reads == command.read_order().count() {
                    self.planned = command.plan(&self.seen).unwrap();
                }
                return;
            }
            match self.planned.pop().filter(|(name, _)| !secrets.contains_key(name)) {
                Some((name, files)) => drop(secrets.insert(name, files)),
                None => *self = Self::default(),
            }
        }
    }

    #[test]
    fn nodes_can_load_the_certificates_which_have_the_names_of_their_roles() {
        let secrets = complete(Secrets::new());
        for (name, role) in [("ingester", None), ("querier", Some("querier"))] {
            let directory = tempfile::tempdir().unwrap();
            assert!(secrets[name].keys().eq([AUTHORITY_FILE, KEY_FILE, CERTIFICATE_FILE]));
            for (key, text) in &secrets[name] {
                std::fs::write(directory.path().join(key), text).unwrap();
            }
            assert!(Certificates::load(directory.path()).unwrap().has_server_name(role), "{name}");
        }
    }

    #[test]
    fn secrets_of_another_authority_are_kept_and_never_completed() {
        let mut secrets = complete(Secrets::new());
        let authority = secrets.remove("authority").unwrap();
        assert!(command().plan(&secrets).unwrap().is_empty());
        secrets.remove("querier");
        for other in [None, complete(Secrets::new()).remove("authority")] {
            secrets.extend(other.map(|files| ("authority".to_owned(), files)));
            let error = command().plan(&secrets).unwrap_err().to_string();
            assert!(error.starts_with("Secret querier is missing, and the certificate"), "{error}");
        }
        secrets.insert("authority".to_owned(), authority.clone());
        assert_eq!(complete(secrets)["querier"][AUTHORITY_FILE], authority[AUTHORITY_FILE]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn concurrent_and_interrupted_runs_end_with_one_authority(
            schedule in prop::collection::vec(0..3_usize, 0..40),
        ) {
            let (mut secrets, mut runs) = (Secrets::new(), <[Run; 3]>::default());
            for index in schedule {
                runs[index].request(&mut secrets);
            }
            let secrets = complete(secrets);
            let authority = &secrets["authority"][AUTHORITY_FILE];
            prop_assert!(secrets.values().all(|files| files[AUTHORITY_FILE] == *authority));
        }
    }
}
