//! Instructions of a write's stages inside the gateway, counted under valgrind: the same on any
//! machine. One request of 2,000 samples, all series known.

#![expect(missing_docs, reason = "the macros write public modules")]

use std::hint::black_box;

use gateway::bench::Stages;
use gungraun::{library_benchmark, library_benchmark_group, main};
use prost::Message;
use testkit::remote_write::{self, fleet, v2};

/// A gateway that has seen the request before, and the request.
type Prepared = (Stages, Vec<u8>);

fn warm(timestamp_ms: i64) -> Prepared {
    let requests = fleet::scrape(timestamp_ms);
    let body = remote_write::body(requests.first().expect("a scrape has requests"));
    prepare(Stages::new(4), body)
}

/// The same request in remote write 2.0.
fn warm_v2(timestamp_ms: i64) -> Prepared {
    let requests = fleet::scrape(timestamp_ms);
    let request = v2::request_v2(requests.first().expect("a scrape has requests"));
    prepare(Stages::new_v2(4), remote_write::snappy(&request.encode_to_vec()))
}

fn prepare(mut stages: Stages, body: Vec<u8>) -> Prepared {
    for _ in 0..2 {
        stages.decompress(&body);
        stages.shard();
        stages.learn();
    }
    (stages, body)
}

// What is counted without a stage. It has to be next to nothing: otherwise the others count their
// preparation, too.
#[library_benchmark]
#[bench::known(args = (1_700_000_000_000), setup = warm)]
fn nothing(prepared: Prepared) -> Prepared {
    black_box(prepared)
}

// Each gives back what it was given, so that nobody counts how it is dropped.

#[library_benchmark]
#[bench::known(args = (1_700_000_000_000), setup = warm)]
fn decompress((mut stages, body): Prepared) -> (usize, Prepared) {
    let bytes = stages.decompress(black_box(&body));
    (bytes, (stages, body))
}

#[library_benchmark]
#[bench::known(args = (1_700_000_000_000), setup = warm)]
fn walk_and_hash((mut stages, body): Prepared) -> (usize, Prepared) {
    let samples = stages.walk();
    (samples, (stages, body))
}

#[library_benchmark]
#[bench::known(args = (1_700_000_000_000), setup = warm)]
fn walk_probe_and_shard((mut stages, body): Prepared) -> (u64, Prepared) {
    let samples = stages.shard();
    (samples, (stages, body))
}

#[library_benchmark]
#[bench::known(args = (1_700_000_000_000), setup = warm_v2)]
fn decompress_v2((mut stages, body): Prepared) -> (usize, Prepared) {
    let bytes = stages.decompress(black_box(&body));
    (bytes, (stages, body))
}

#[library_benchmark]
#[bench::known(args = (1_700_000_000_000), setup = warm_v2)]
fn walk_probe_and_shard_v2((mut stages, body): Prepared) -> (u64, Prepared) {
    let samples = stages.shard();
    (samples, (stages, body))
}

library_benchmark_group!(
    name = write,
    benchmarks = [
        nothing,
        decompress,
        walk_and_hash,
        walk_probe_and_shard,
        decompress_v2,
        walk_probe_and_shard_v2
    ]
);
main!(library_benchmark_groups = write);
