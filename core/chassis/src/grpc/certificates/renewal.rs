//! Loads the certificate files again when they change.
//!
//! The files are replaced one after the other, and sometimes written in pieces. So a change counts only when two checks
//! see the same contents. Invalid files change nothing, and are reported until they are corrected.

use std::sync::Arc;
use std::time::Duration;

use tracing::{error, info};

use super::loaded::{Loaded, PemFiles};
use super::{CertificateError, Certificates};
use crate::blocking;
use crate::certificates::CertificateSource;
use crate::context::Context;

/// Between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// Follows the files of one process.
struct Renewal {
    certificates: Certificates,
    /// What the last check has read, if it differs from what is in use.
    changed: Option<Result<PemFiles, String>>,
    /// Why the files are not used.
    rejected: Option<String>,
}

impl Certificates {
    /// Applies renewals to all clones, and reports expiry, until the process stops.
    pub(in crate::grpc) fn watch(&self, context: &Context) {
        let mut renewal = Renewal { certificates: self.clone(), changed: None, rejected: None };
        let (tasks, context) = (&context.tasks, context.clone());
        tasks.spawn_until_stopping("watch-cluster-certificates", async move {
            loop {
                let loaded = renewal.certificates.current.load_full();
                CertificateSource::Cluster.report(
                    &loaded.in_use,
                    renewal.rejected.clone(),
                    &context,
                );
                context.tasks.ticker().next(INTERVAL).await;
                let Ok(checked) = blocking::run(move || renewal.check()).await else { return };
                renewal = checked;
            }
        });
    }
}

impl Renewal {
    fn check(mut self) -> Self {
        let Certificates { folder, current, .. } = &self.certificates;
        let files = PemFiles::read(folder).map_err(|error| error.to_string());
        if files.as_ref() == Ok(&current.load().files) {
            return Self { changed: None, rejected: None, ..self };
        }
        if self.changed.replace(files.clone()).as_ref() != Some(&files) {
            return self;
        }
        // Rejected files are tried again: a certificate may not have been valid yet.
        let rejected = files.and_then(|files| self.apply(files).map_err(|it| it.to_string())).err();
        match &rejected {
            None => info!(directory = %folder.display(), "reloaded the cluster certificates"),
            Some(error) if self.rejected.is_none() => {
                error!(%error, "changed cluster certificates are invalid; keeping the previous ones");
            }
            Some(_) => {}
        }
        Self { rejected, ..self }
    }

    fn apply(&self, files: PemFiles) -> Result<(), CertificateError> {
        let Certificates { folder, current, .. } = &self.certificates;
        let unusable = |reason| CertificateError::Unusable { folder: folder.to_path_buf(), reason };
        let loaded = Loaded::new(files).map_err(unusable)?;
        loaded.check_renews(&current.load()).map_err(unusable)?;
        current.store(Arc::new(loaded));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AUTHORITY_FILE, CERTIFICATE_FILE, KEY_FILE};
    use super::*;
    use crate::grpc::authority::{Authority, Signed};

    #[test]
    fn only_a_complete_renewal_for_the_same_process_is_applied() {
        let folder = tempfile::tempdir().unwrap();
        let write = |authority: &str, signed: &Signed| {
            let Signed { certificate, key } = signed;
            for (name, text) in
                [(AUTHORITY_FILE, authority), (CERTIFICATE_FILE, certificate), (KEY_FILE, key)]
            {
                std::fs::write(folder.path().join(name), text).unwrap();
            }
        };
        let [old, new, foreign] =
            ["a", "a", "b"].map(|name| Authority::create(name.into()).unwrap());
        let node = |authority: &Authority| authority.sign(&["all"], true).unwrap();
        write(old.certificate(), &node(&old));
        let certificates = Certificates::load(folder.path()).unwrap();
        let mut renewal =
            Renewal { certificates: certificates.clone(), changed: None, rejected: None };
        let both = [old.certificate(), new.certificate()].concat();
        for (authority, signed, expected) in [
            (
                old.certificate(),
                Signed { key: node(&old).key, ..node(&old) },
                Some("does not match"),
            ),
            (
                old.certificate(),
                Signed { certificate: String::new(), ..node(&old) },
                Some("no certificate"),
            ),
            (&both[..both.len() - 100], node(&old), Some("ca.pem is incomplete")),
            (old.certificate(), node(&new), Some("not valid under ca.pem")),
            (foreign.certificate(), node(&foreign), Some("another cluster")),
            (old.certificate(), old.sign(&["gateway"], true).unwrap(), Some("fewer roles")),
            (old.certificate(), old.sign(&["all"], false).unwrap(), Some("for the server a")),
            (&both[..], node(&old), None),
            (&both[..], node(&new), None),
            (new.certificate(), node(&new), None),
        ] {
            let before = certificates.current.load_full();
            let is_kept = || Arc::ptr_eq(&before, &certificates.current.load());
            write(authority, &signed);
            renewal = renewal.check();
            assert!(is_kept(), "the files may still be changing");
            renewal = renewal.check();
            assert_eq!(is_kept(), expected.is_some(), "{expected:?}: {:?}", renewal.rejected);
            let rejected = renewal.rejected.clone().unwrap_or_default();
            assert!(rejected.contains(expected.unwrap_or_default()), "{expected:?}: {rejected}");
            assert_eq!(rejected.is_empty(), expected.is_none(), "{rejected}");
        }
    }
}
