//! Coordination for other roles. Gateways and rulers have no Raft group, so ingesters keep what they must agree on.
//!
//! | module | for | job |
//! |---|---|---|
//! | [`scrapers`] | gateways | which of them share the scrape targets |
//! | [`ha_pairs`] | gateways | which replica of each HA pair is stored |
//! | [`records`] | rulers | rule groups, alerts and silences, and which ruler owns each group |
//! | [`questions`] | both | relays a request from one process to all others of its role |

pub(crate) mod ha_pairs;
pub(crate) mod questions;
pub(crate) mod records;
pub(crate) mod scrapers;
