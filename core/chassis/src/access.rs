//! Who calls, and what they may do.
//!
//! The server finds out who calls, and puts a [`Login`] into each request's extensions. Each route says which [`Right`]
//! it needs, and each handler asks [`crate::tenant`] whose data the request is about.

mod matchers;

use std::sync::Arc;

use model::TenantId;
use serde::Deserialize;

pub use matchers::{LoginMatchers, SelectorError};

/// What a login may be allowed to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Right {
    /// Store samples.
    Write,
    /// Ask for series, samples, rules, alerts and silences.
    Read,
    /// Change rules, silences and alerts.
    Rules,
    /// Change a node or the cluster: reload, drain, delete, stop.
    Admin,
    /// See what belongs to no tenant: nodes, partitions, metrics, settings, profiles.
    Cluster,
}

/// Whose data a login may reach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// That of every tenant.
    All,
    /// That of these. Never empty; the first one is meant if a request names none.
    Listed(Vec<TenantId>),
}

/// Somebody who has proved who they are; or anybody, where nobody has to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// As the log and the audit call it. Empty where nobody has to log in.
    pub name: Arc<str>,
    /// What it may do.
    pub rights: Vec<Right>,
    /// For whom.
    pub scope: Scope,
    /// Restricts it to some series, and so to the routes that apply this or show no data.
    pub matchers: Option<LoginMatchers>,
}

impl Right {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Write, Self::Read, Self::Rules, Self::Admin, Self::Cluster];

    /// As configurations and errors call it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Rules => "rules",
            Self::Admin => "admin",
            Self::Cluster => "cluster",
        }
    }
}

impl Scope {
    /// Whether it has the data of `tenant`.
    #[must_use]
    pub fn contains(&self, tenant: &TenantId) -> bool {
        match self {
            Self::All => true,
            Self::Listed(tenants) => tenants.contains(tenant),
        }
    }
}

impl Login {
    /// Who calls where nobody has to log in: they may do everything.
    #[must_use]
    pub fn anybody() -> Self {
        Self { name: Arc::from(""), rights: Right::ALL.to_vec(), scope: Scope::All, matchers: None }
    }

    /// Whether it may do what needs `right`.
    #[must_use]
    pub fn may(&self, right: Right) -> bool {
        self.rights.contains(&right)
    }
}
