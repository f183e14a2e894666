//! A running node. `roles` starts, connects and stops its roles. Below it, `reload` gives them their configuration, and
//! `status` and `pages` serve the routes that belong to no role.

mod pages;
pub(crate) mod reload;
pub(crate) mod roles;
mod status;
