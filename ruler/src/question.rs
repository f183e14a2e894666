//! The messages by which other processes ask rulers.

use serde::{Deserialize, Serialize};

/// What one ruler asks all others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum RulerQuestion {
    /// How the groups of a tenant are.
    Groups(String),
    /// What a user of another process wants to see. One ruler answers.
    Show(RemoteRequest),
    /// Which rule files and `alertmanager.yml` it has.
    Files,
    /// Which alerts it cannot send itself, because it has no Alertmanagers.
    Alerts,
}

/// A request of somebody who reads rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemoteRequest {
    /// The path with its parameters.
    pub(crate) uri: String,
    /// Whose rules it asks for.
    pub(crate) tenant: Option<String>,
}
