//! The same steps on every store, and what each does beyond them.

mod azure;
mod contract;
mod faults;
mod folder;
mod gcs;
mod proxy;
mod s3;
