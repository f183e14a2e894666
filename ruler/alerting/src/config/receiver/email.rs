//! `email_configs`: mail, by way of a server that takes it.

use std::collections::BTreeMap;

use config::inline::{Check, Checked};
use config::sections::client::TlsConfig;
use config::values::{Secret, Text, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HostPort, inherit, inherit_secret};
use crate::config::global::Global;

/// Who gets mail, and the server that passes it on.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Email {
    /// False unless given.
    pub send_resolved: Option<bool>,
    pub to: Option<String>,
    pub from: Option<String>,
    pub hello: Option<String>,
    pub smarthost: Option<HostPort>,
    pub auth_username: Option<String>,
    pub auth_password: Option<Secret>,
    pub auth_password_file: Option<String>,
    pub auth_secret: Option<Secret>,
    pub auth_secret_file: Option<String>,
    pub auth_identity: Option<String>,
    /// Templates, by name.
    pub headers: Option<BTreeMap<String, Text>>,
    pub html: Option<String>,
    /// None unless given.
    pub text: Option<String>,
    pub require_tls: Option<bool>,
    pub tls_config: Option<Checked<TlsConfig>>,
    /// Whether encryption begins at once; unless given, if the port is 465.
    pub force_implicit_tls: Option<bool>,
    pub threading: Option<Threading>,
}

/// Whether mail programs show the messages about one group of alerts as one conversation.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Threading {
    pub enabled: Option<bool>,
    /// `none`, or `daily` for a conversation a day.
    pub thread_by_date: Option<String>,
}

/// The port on which servers expect encryption at once.
const SMTPS_PORT: u16 = 465;

/// `message-id` → `Message-Id`, as Go spells the names of headers.
pub(crate) fn canonical_name(name: &str) -> String {
    let mut is_first = true;
    let spelled = name.chars().map(|c| {
        let spelled = if is_first { c.to_ascii_uppercase() } else { c.to_ascii_lowercase() };
        is_first = c == '-';
        spelled
    });
    spelled.collect()
}

impl Email {
    /// Whether encryption begins at once, and not by `STARTTLS`.
    #[must_use]
    pub fn is_tls_implicit(&self) -> bool {
        let port = self.smarthost.as_ref().map(|server| server.port);
        self.force_implicit_tls.unwrap_or(port == Some(SMTPS_PORT))
    }

    /// Whether the messages about one group belong together.
    #[must_use]
    pub fn is_threaded(&self) -> bool {
        self.threading.as_ref().is_some_and(|threading| threading.enabled == Some(true))
    }

    fn check_threading(&self, names: &[String]) -> Result<(), String> {
        if !self.is_threaded() {
            return Ok(());
        }
        for own in ["References", "In-Reply-To"] {
            if names.iter().any(|name| name == own) {
                return Err(format!(
                    "conflicting configuration: threading.enabled conflicts with custom {own} header"
                ));
            }
        }
        let by_date =
            self.threading.as_ref().and_then(|threading| threading.thread_by_date.as_deref());
        match by_date {
            Some("none" | "daily") => Ok(()),
            _ => Err("threading.thread_by_date must be either 'none' or 'daily'".to_owned()),
        }
    }
}

impl Check for Email {
    fn check(&self, (): &()) -> Result<(), String> {
        if !is_given(self.to.as_ref()) {
            return Err("missing to address in email config".to_owned());
        }
        let mut names: Vec<String> = Vec::new();
        for name in self.headers.iter().flat_map(BTreeMap::keys) {
            let name = canonical_name(name);
            if names.contains(&name) {
                return Err(format!("duplicate header {name:?} in email config"));
            }
            names.push(name);
        }
        self.check_threading(&names)
    }
}

impl Settings for Email {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        let mut files = vec![&mut self.auth_password_file, &mut self.auth_secret_file];
        if let Some(Checked(tls)) = &mut self.tls_config {
            files.extend(tls.files());
        }
        files
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if self.tls_config.is_none() {
            self.tls_config.clone_from(&global.smtp_tls_config);
        }
        inherit(&mut self.smarthost, global.smtp_smarthost.as_ref());
        if !is_given(self.smarthost.as_ref()) {
            return Err("no global SMTP smarthost set".to_owned());
        }
        inherit(&mut self.from, global.smtp_from.as_ref());
        if !is_given(self.from.as_ref()) {
            return Err("no global SMTP from set".to_owned());
        }
        inherit(&mut self.hello, global.smtp_hello.as_ref());
        inherit(&mut self.auth_username, global.smtp_auth_username.as_ref());
        inherit(&mut self.auth_identity, global.smtp_auth_identity.as_ref());
        inherit_secret(
            (&mut self.auth_password, &mut self.auth_password_file),
            (global.smtp_auth_password.as_ref(), global.smtp_auth_password_file.as_ref()),
        );
        inherit_secret(
            (&mut self.auth_secret, &mut self.auth_secret_file),
            (global.smtp_auth_secret.as_ref(), global.smtp_auth_secret_file.as_ref()),
        );
        self.require_tls = self.require_tls.or(global.smtp_require_tls);
        self.force_implicit_tls = self.force_implicit_tls.or(global.smtp_force_implicit_tls);
        Ok(())
    }
}
