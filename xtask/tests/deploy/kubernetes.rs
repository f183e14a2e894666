//! The chart in a real control plane, with real processes as pods. Run these with `cargo xtask test --kubernetes`.

#[path = "kubernetes/backup.rs"]
mod backup;
#[path = "kubernetes/cluster.rs"]
pub(crate) mod cluster;
#[path = "kubernetes/jwt.rs"]
mod jwt;
#[path = "kubernetes/parent.rs"]
mod parent;
#[path = "kubernetes/resources.rs"]
mod resources;
#[path = "kubernetes/rollout.rs"]
mod rollout;
#[path = "kubernetes/scaling.rs"]
mod scaling;
#[path = "kubernetes/scheduling.rs"]
mod scheduling;
#[path = "kubernetes/trial.rs"]
mod trial;
