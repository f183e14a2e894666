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
    /// Its name, if it understands [`Self::Forward`]. Rulers before 0.4.0 answer with an error, and are not chosen.
    Name,
    /// What a user of another process wants to do with silences. Only the ruler that it names answers.
    Forward(ForwardedRequest),
    /// Which PrometheusRule objects it has listed. Rulers before 0.4.0 answer with an error.
    Kubernetes,
}

/// A request to Alertmanager's API, whose caller has the permission for it and for the tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ForwardedRequest {
    /// Random. A question is delivered again if the leader that relays it changes.
    pub(crate) id: u64,
    pub(crate) ruler: String,
    pub(crate) method: String,
    /// The path with its parameters.
    pub(crate) uri: String,
    pub(crate) tenant: String,
    pub(crate) content_type: String,
    pub(crate) body: String,
}

/// A request of somebody who reads rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemoteRequest {
    /// The path with its parameters.
    pub(crate) uri: String,
    /// Whose rules it asks for.
    pub(crate) tenant: Option<String>,
}
