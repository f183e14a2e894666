//! Real processes and their ports: who may change the cluster, certificates that expire, and many connections.

#[path = "access/admin.rs"]
mod admin;
#[path = "access/certificates.rs"]
mod certificates;
#[path = "access/clients.rs"]
mod clients;
#[path = "access/connections.rs"]
mod connections;
#[path = "access/jwt.rs"]
mod jwt;
#[path = "access/matchers.rs"]
mod matchers;
#[path = "access/requests.rs"]
mod requests;
