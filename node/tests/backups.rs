//! Generations of backups, their destinations, and imports from them, with real processes.

#[path = "backups/bucket_faults.rs"]
mod bucket_faults;
#[path = "backups/destinations.rs"]
mod destinations;
#[path = "backups/downsampled.rs"]
mod downsampled;
#[path = "backups/fixture.rs"]
mod fixture;
#[path = "backups/generations.rs"]
mod generations;
#[path = "backups/imports.rs"]
mod imports;
