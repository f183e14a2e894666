//! Reads the Prometheus Operator's resources, and translates them into scrape jobs and rule groups.
//!
//! ```text
//!  API server ─► watches ─► catalog ─► monitors ─► jobs ─► gateway
//!             └► secrets ───┘ │     └► rules ─► groups ─► ruler
//!                             └► status, metrics, problem
//! ```
//!
//! - Every gateway and ruler reads the objects of its role by itself. Nothing is written to Kubernetes.
//! - Only a deletion or a complete list removes an object. While the API server fails, everything stays as it was.
//! - An invalid object costs only itself. It keeps its last valid version, unless the policy has come to forbid that.
//! - An object reads Secrets only in its own namespace. Their values stay in memory, and appear in no message.

mod catalog;
mod manifests;
mod metrics;
mod monitors;
mod object;
mod output;
mod policy;
mod reader;
mod rules;
mod secrets;
mod status;
mod watches;

pub use manifests::{ManifestFinding, check_manifests};
pub use object::{Kind, ObjectId};
pub use reader::{KubernetesReader, KubernetesSnapshot, ReaderRoles};
pub use status::KubernetesStatus;
