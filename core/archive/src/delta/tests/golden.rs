//! Objects that other code has made from `docs/internals/formats/archive.md`.

use super::*;
use crate::checksum;
use crate::delta::checkpoint;
use crate::delta::commit::Commit;
use crate::delta::snapshot::Metadata;

const COMMITS: [&[u8]; 2] = [
    include_bytes!("../golden/00000000000000000000.json"),
    include_bytes!("../golden/00000000000000000001.json"),
];
const CHECKPOINT: &[u8] = include_bytes!("../golden/00000000000000000001.checkpoint.parquet");

fn metadata(labels: &[&str]) -> Option<Metadata> {
    Some(Metadata {
        id: "5f0c2d0e-8a53-4a5f-9d6e-0c1a3c1b7e11".to_owned(),
        schema: columns(labels),
        partition_columns: vec!["day".to_owned()],
        created_ms: NOW_MS,
    })
}

/// What the page's commits say.
fn commits() -> [Commit; 2] {
    let first = DataFile {
        bytes: 1_003,
        written_ms: NOW_MS - 5,
        statistics: FileStatistics::new(3, "go_goroutines", "up"),
        tags: BTreeMap::from([("crc".to_owned(), "1".to_owned())]),
        ..file("a")
    };
    let second = DataFile {
        path: Path::parse("day=2026-11-22/b %é.parquet").unwrap(),
        bytes: 1_004,
        written_ms: NOW_MS - 4,
        statistics: FileStatistics::new(4, "a\"\\", &"é".repeat(300)),
        tags: BTreeMap::new(),
        ..file("b")
    };
    let id = |version: u64| format!("00000000-0000-4000-8000-{version:012}");
    let commit = |version: u64, operation: TableOperation| Commit {
        version,
        id: id(version),
        previous: version.checked_sub(1).map(id),
        engine: "varve/0.1.0".to_owned(),
        operation: operation.name().to_owned(),
        written_ms: NOW_MS + version.cast_signed(),
        ..Commit::default()
    };
    let days = |version| BTreeMap::from([("days".to_owned(), version)]);
    [
        Commit {
            metadata: metadata(&["__name__"]),
            transactions: days(20_779),
            added: vec![Arc::new(first.clone())],
            ..commit(0, TableOperation::Write)
        },
        Commit {
            metadata: metadata(&["__name__", "job"]),
            transactions: days(20_780),
            removed: vec![first.path],
            added: vec![Arc::new(second)],
            ..commit(1, TableOperation::Optimize)
        },
    ]
}

#[test]
fn commits_are_what_the_page_says() {
    for (version, (commit, golden)) in (0..).zip(commits().into_iter().zip(COMMITS)) {
        assert_eq!(Commit::decode(version, golden).as_ref(), Ok(&commit));
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        assert_eq!(text(&commit.encode()), text(golden));
    }
}

#[tokio::test]
async fn a_checkpoint_is_what_the_page_says() {
    let [first, second] = commits();
    let table = TableSnapshot::after(None, &first, NOW_MS).unwrap();
    let table = TableSnapshot::after(Some(table), &second, NOW_MS + 2).unwrap();
    assert_eq!(checkpoint::decode(1, CHECKPOINT.into()).await.as_ref(), Ok(&table));
    let encoded = checkpoint::encode(&table).await.unwrap();
    assert_eq!(checkpoint::decode(1, encoded.into()).await, Ok(table));
}

#[test]
fn an_object_in_the_place_of_another_is_damaged() {
    let error = checksum::verify("00000000000000000001.json", COMMITS[0]).unwrap_err();
    let text = error.to_string();
    assert!(text.starts_with("its checksum is ") && text.ends_with(" was written"), "{text}");
}
