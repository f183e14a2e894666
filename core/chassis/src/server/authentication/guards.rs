//! The settings of `--web.config.file` that keep callers out.
//!
//! A file that was cut off while it was written is often valid, and only lacks its last keys. So none of these settings
//! ends because its key is gone: the file has to say that it ends, or the node has to restart.

use crate::server::web_config::{ClientAuthentication, TlsServerConfig, WebConfig};

/// What a file says of each such setting.
#[derive(Debug, Default)]
pub(super) struct Guards(Vec<Guard>);

#[derive(Debug)]
struct Guard {
    key: &'static str,
    /// Whether it keeps anybody out; `None` if the file lacks the key.
    is_on: Option<bool>,
    /// How to end it on purpose.
    remedy: &'static str,
}

impl Guards {
    pub(super) fn of(config: &WebConfig) -> Self {
        let policy = config.tls().and_then(|tls| tls.client_auth_type);
        let is_required = policy.map(ClientAuthentication::is_required);
        let has_names = config.tls().is_some_and(|tls| tls.client_allowed_sans.is_some());
        let has_authority = config.tls().is_some_and(TlsServerConfig::has_authority);
        let is_asked = policy.map(|policy| policy != ClientAuthentication::NoClientCert);
        Self(vec![
            Guard {
                key: "basic_auth_users",
                is_on: config.basic_auth_users.as_ref().map(|users| !users.is_empty()),
                remedy: "write `basic_auth_users: {}`",
            },
            Guard {
                key: "client_auth_type",
                is_on: is_required,
                remedy: "write `client_auth_type: NoClientCert`",
            },
            Guard {
                key: "client_ca_file",
                // Without it, the system's authorities are trusted. Where no certificate is asked for, there can be none.
                is_on: if has_authority { Some(true) } else { is_asked.filter(|is| !is) },
                remedy: "restart the node, which then accepts certificates of any authority that the system trusts",
            },
            Guard {
                key: "client_allowed_sans",
                // Where no certificate is required, there can be no names.
                is_on: if has_names { Some(true) } else { is_required.filter(|is| !is) },
                remedy: "restart the node",
            },
        ])
    }

    /// Refuses a file that would let more callers in only because it lacks a key that it had `before`.
    pub(super) fn check_kept(&self, before: &Self) -> Result<(), String> {
        let mut pairs = before.0.iter().zip(&self.0);
        match pairs.find(|(before, now)| before.is_on == Some(true) && now.is_on.is_none()) {
            None => Ok(()),
            Some((_, Guard { key, remedy, .. })) => Err(format!(
                "it no longer has {key} and may be truncated; if this is intended, {remedy}"
            )),
        }
    }
}
