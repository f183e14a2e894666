//! Compiles `protos/` with protox, which needs no `protoc` on the machine.

use std::error::Error;

// These are dependencies only for their features, as Cargo.toml explains.
use derive_more as _;
use num_traits as _;

/// Fields that share the buffer in which their message came, instead of copying it.
const SHARED: [&str; 8] = [
    ".varve.archive.v1",
    ".varve.ha_pairs.v1",
    ".varve.ingester.v1",
    ".varve.meta.v1",
    ".varve.questions.v1",
    ".varve.raft.v1",
    ".varve.records.v1",
    ".varve.scrapers.v1",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=protos");
    let compile = |names: &[&str]| {
        protox::compile(names.iter().map(|name| format!("protos/{name}.proto")), ["protos"])
    };
    let generator = || {
        let generator = tonic_prost_build::configure().build_transport(false);
        SHARED.into_iter().fold(generator, |generator, package| generator.bytes(package))
    };
    // Messages that several services speak.
    generator().compile_fds(compile(&["questions"])?)?;
    let names = [
        "archive",
        "exposition",
        "ha_pairs",
        "ingester",
        "meta",
        "pushdown",
        "querier",
        "raft",
        "records",
        "remote_write",
        "remote_write_v2",
        "scrapers",
    ];
    generator()
        .extern_path(".varve.questions.v1", "crate::questions")
        .compile_fds(compile(&names)?)?;
    // Its answers consist of what is written.
    tonic_prost_build::configure()
        .extern_path(".varve.remote_write.v1", "crate::remote_write")
        .compile_fds(compile(&["remote_read"])?)?;
    // The client decodes messages itself, to charge their memory first. Tests use the servers.
    let thanos = generator().bytes(".thanos").build_client(false);
    thanos.compile_fds(compile(&["thanos", "thanos_info", "thanos_rules"])?)?;
    Ok(())
}
