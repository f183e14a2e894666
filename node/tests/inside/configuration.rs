//! The configuration reference in `docs/reference` is written by hand. These tests compare its tables with the code that
//! reads the files: keys and types in both directions, defaults, and which keys have no effect.

#[path = "configuration/defaults.rs"]
mod defaults;
#[path = "configuration/effects.rs"]
mod effects;
#[path = "configuration/keys.rs"]
mod keys;
#[path = "configuration/schema.rs"]
mod schema;
#[path = "configuration/tables.rs"]
mod tables;

use config::ConfigFile;

/// Loads the text of a `prometheus.yml` as a starting node does.
fn load(text: &str) -> ConfigFile {
    let dir = tempfile::tempdir().expect("there is room for a directory");
    let path = dir.path().join("prometheus.yml");
    std::fs::write(&path, text).expect("there is room for a file");
    ConfigFile::load(&path).expect(text)
}
