//! Tests that have the product's roles in their own process: one program, because each that holds them all
//! takes minutes to compile.

#[path = "inside/cache.rs"]
mod cache;
#[path = "inside/configuration.rs"]
mod configuration;
#[path = "inside/dashboards.rs"]
mod dashboards;
#[path = "inside/manual.rs"]
mod manual;
#[path = "inside/openapi.rs"]
mod openapi;
#[path = "inside/prefixed.rs"]
mod prefixed;
#[path = "inside/pushdown.rs"]
mod pushdown;
#[path = "inside/recorded.rs"]
mod recorded;
#[path = "inside/reference.rs"]
mod reference;
#[path = "inside/remote.rs"]
mod remote;
#[path = "inside/rights.rs"]
mod rights;
#[path = "inside/route_table.rs"]
mod route_table;
#[path = "inside/scripts.rs"]
mod scripts;
#[path = "inside/tenants.rs"]
mod tenants;
