//! Generations of backups, their destinations, and imports from them, with real processes.

#[expect(dead_code, reason = "these tests need only some requests")]
#[path = "deletes/calls.rs"]
mod calls;
#[path = "backups/destinations.rs"]
mod destinations;
#[expect(dead_code, reason = "only one version has a backup")]
#[path = "cluster/earlier.rs"]
mod earlier;
#[path = "backups/fixture.rs"]
mod fixture;
#[path = "backups/generations.rs"]
mod generations;
#[path = "cluster/http.rs"]
mod http;
#[path = "backups/imports.rs"]
mod imports;
#[expect(dead_code, reason = "these tests have their own samples")]
#[path = "cluster/samples.rs"]
mod samples;
#[expect(dead_code, reason = "one node is enough")]
#[path = "cluster/trio.rs"]
mod trio;
#[path = "cluster/varve.rs"]
mod varve;
