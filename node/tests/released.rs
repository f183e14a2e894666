//! Compatibility with released versions: their data gives the same answers, and their commands, flags, routes, metrics
//! and error ids still exist. `docs/internals/formats/released.md` describes the files.
//!
//! Invariant: each file of each version is read by a test. One list declares the tests and the files that they cover.

#[path = "released/archive.rs"]
mod archive;
#[path = "released/cluster.rs"]
mod cluster;
#[path = "released/flags.rs"]
mod flags;
#[path = "released/interfaces.rs"]
mod interfaces;
#[path = "released/lifecycle.rs"]
mod lifecycle;
#[path = "released/names.rs"]
mod names;
#[path = "released/scaling.rs"]
mod scaling;
#[path = "released/single.rs"]
mod single;
#[path = "released/splits.rs"]
mod splits;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use testkit::answers::{self, Answers, differences};
use testkit::earlier;

/// Declares a module of tests for each version, and `COVERED`. A test names a module with `check` and `FILES`.
macro_rules! versions {
    ($($module:ident: $version:ident { $($(#[$attribute:meta])* $test:ident: $kind:ident,)+ })+) => {
        $(mod $module {
            $(
                #[test]
                $(#[$attribute])*
                fn $test() {
                    crate::$kind::check(testkit::earlier::$version);
                }
            )+
        })+

        /// The version and the files of each test.
        const COVERED: &[(&str, &[&str])] = &[$($((earlier::$version, &$kind::FILES),)+)+];
    };
}

versions! {
    v0_1_0: V0_1_0 {
        #[ignore = "needs zstd"]
        a_single_node_answers_as_before: single,
        #[ignore = "needs zstd"]
        a_cluster_answers_as_before: cluster,
        commands_and_flags_still_exist: flags,
    }
    v0_2_0: V0_2_0 {
        #[ignore = "needs zstd"]
        a_single_node_answers_as_before: single,
        #[ignore = "needs zstd"]
        a_cluster_answers_as_before: cluster,
        commands_and_flags_still_exist: flags,
        #[ignore = "needs zstd"]
        a_node_with_an_archive_answers_as_before: archive,
        #[ignore = "needs zstd"]
        routes_metrics_and_error_ids_still_exist: names,
    }
    v0_3_0: V0_3_0 {
        #[ignore = "needs zstd"]
        a_single_node_answers_as_before: single,
        #[ignore = "needs zstd"]
        a_cluster_answers_as_before: cluster,
        commands_and_flags_still_exist: flags,
        #[ignore = "needs zstd"]
        a_node_with_an_archive_answers_as_before: archive,
        #[ignore = "needs zstd"]
        routes_metrics_and_error_ids_still_exist: names,
        #[ignore = "needs zstd"]
        a_node_with_imports_and_deletes_and_its_backup_answer_as_before: lifecycle,
    }
    v0_4_0: V0_4_0 {
        #[ignore = "needs zstd"]
        a_single_node_answers_as_before: single,
        #[ignore = "needs zstd"]
        a_cluster_answers_as_before: cluster,
        commands_and_flags_still_exist: flags,
        #[ignore = "needs zstd"]
        a_node_with_an_archive_answers_as_before: archive,
        #[ignore = "needs zstd"]
        routes_metrics_and_error_ids_still_exist: names,
        #[ignore = "needs zstd"]
        a_node_with_imports_and_deletes_and_its_backup_answer_as_before: lifecycle,
        #[ignore = "needs zstd"]
        partitions_split_by_key_and_their_backups_answer_as_before: splits,
    }
    v0_5_0: V0_5_0 {
        #[ignore = "needs zstd"]
        a_single_node_answers_as_before: single,
        #[ignore = "needs zstd"]
        a_cluster_answers_as_before: cluster,
        commands_and_flags_still_exist: flags,
        #[ignore = "needs zstd"]
        a_node_with_an_archive_answers_as_before: archive,
        #[ignore = "needs zstd"]
        routes_metrics_and_error_ids_still_exist: names,
        #[ignore = "needs zstd"]
        a_node_with_imports_and_deletes_and_its_backup_answer_as_before: lifecycle,
        #[ignore = "needs zstd"]
        partitions_split_by_key_and_their_backups_answer_as_before: splits,
    }
}

/// All files below `folder`, and all empty folders.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the folder is readable");
    let paths = entries.map(|entry| entry.expect("the folder is readable").path());
    let files = paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] });
    let files: Vec<_> = files.collect();
    if files.is_empty() { vec![folder.to_owned()] } else { files }
}

#[test]
fn each_file_of_each_version_has_a_test() {
    let folder = Path::new(earlier::FOLDER);
    let is_source = |path: &PathBuf| {
        path.parent() == Some(folder) && path.extension().is_some_and(|extension| extension == "rs")
    };
    let stored: BTreeSet<_> = files_below(folder).into_iter().filter(|it| !is_source(it)).collect();
    let covered = COVERED
        .iter()
        .flat_map(|(version, names)| names.iter().map(|name| earlier::file(version, name)));
    let covered: BTreeSet<_> = covered.collect();
    let unmatched: Vec<_> = stored.symmetric_difference(&covered).collect();
    assert!(unmatched.is_empty(), "missing, or without a test in `versions!`: {unmatched:?}");
}

#[test]
fn a_planted_difference_is_found() {
    const QUESTION: &str = "range temperature";
    let expected: Answers = answers::read(earlier::V0_1_0, "single.json");
    let changed_by = |pointer: &str, change: &dyn Fn(&mut Json)| {
        let mut found = expected.clone();
        let part = found.get_mut(QUESTION).and_then(|answer| answer.pointer_mut(pointer));
        change(part.expect("the answer has that part"));
        differences(&expected, |question| found[question].clone()).len()
    };
    // The value is 23.142857142857142.
    let value = "/data/result/0/values/0/1";
    for (pointer, planted, count) in [
        (value, json!("23.142857142857146"), 0),
        (value, json!("23.142857143"), 1),
        (value, json!("NaN"), 1),
        (value, json!("+Inf"), 1),
        (value, Json::Null, 1),
        ("/data/result/0/values/0/0", json!(1_798_016_501), 1),
        ("/data/result/0/metric/room", json!("r00"), 1),
        ("/status", json!("error"), 1),
    ] {
        let found = changed_by(pointer, &|part| *part = planted.clone());
        assert_eq!(found, count, "{planted} at {pointer}");
    }
    let reverse = |part: &mut Json| part.as_array_mut().expect("it is a list").reverse();
    assert_eq!(changed_by("/data/result", &reverse), 0, "series have no order");
    assert_eq!(changed_by("/data/result/0/values", &reverse), 1, "samples have one");
    let shorten = |part: &mut Json| drop(part.as_array_mut().expect("it is a list").pop());
    assert_eq!(changed_by("/data/result", &shorten), 1, "a series is missing");
    assert_eq!(changed_by("/data/result/11/values", &shorten), 1, "a sample is missing");
    assert_eq!(changed_by("", &|answer| answer["warnings"] = json!(["planted"])), 1);
    assert_eq!(differences(&expected, |_| Json::Null).len(), expected.len(), "all are compared");
}
