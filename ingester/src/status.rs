//! What this node reports of itself, and what it learns from the reports of others.

pub(crate) mod announcement;
pub(crate) mod feature;
pub(crate) mod health;
pub(crate) mod overview;
pub(crate) mod reported;
