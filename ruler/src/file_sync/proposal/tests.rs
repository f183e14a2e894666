//! Which files hold, whoever proposes them.

use cluster::records::MemoryRecords;

use super::*;

const KEY: &str = "unit/rules/anonymous/a.yml";

fn proposer(node: &str, records: &MemoryRecords) -> Proposer {
    Proposer {
        kind: "rules",
        node: node.into(),
        records: Arc::new(records.clone()),
        metrics: Arc::default(),
    }
}

/// A file with one group for each text.
fn file(texts: &[&str]) -> ProposedFile {
    let records = texts.iter().enumerate();
    let records = records.map(|(i, text)| (format!("{KEY}/{i}"), Bytes::from((*text).to_owned())));
    ProposedFile { name: "a.yml".to_owned(), key: KEY.to_owned(), records: records.collect() }
}

/// Has a node propose what it has. Returns the files for which something else holds.
async fn propose(node: &Proposer, files: &[ProposedFile], is_requested: bool) -> usize {
    node.propose(files, is_requested).await.unwrap().len()
}

async fn held(records: &MemoryRecords) -> Vec<String> {
    let held = records.read("unit/").await.unwrap().records;
    held.iter().map(|record| String::from_utf8(record.value.to_vec()).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_node_with_yesterdays_file_takes_nothing_back() {
    let records = MemoryRecords::default();
    let (one, two) = (proposer("one", &records), proposer("two", &records));
    let (old, new) = ([file(&["old", "gone"])], [file(&["new"])]);
    for node in [&one, &two] {
        assert_eq!(propose(node, &old, false).await, 0);
    }
    assert_eq!(propose(&one, &new, false).await, 0);
    assert_eq!(held(&records).await, ["new"]);
    // It starts again, and has no new file yet.
    let two = proposer("two", &records);
    assert_eq!(propose(&two, &old, false).await, 1);
    assert_eq!(held(&records).await, ["new"]);
    assert_eq!(propose(&two, &new, false).await, 0);
    assert_eq!(propose(&one, &old, true).await, 0, "somebody wants it");
    assert_eq!(held(&records).await, ["old", "gone"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_its_file_ends_nothing_and_takes_nothing_back_when_it_returns() {
    let records = MemoryRecords::default();
    let (one, two) = (proposer("one", &records), proposer("two", &records));
    propose(&one, &[file(&["a"])], false).await;
    propose(&one, &[], true).await;
    assert_eq!(held(&records).await, ["a"]);
    propose(&two, &[file(&["b"])], false).await;
    assert_eq!(propose(&one, &[file(&["a"])], false).await, 1);
    assert_eq!(held(&records).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn an_ended_file_returns_with_a_node_that_has_it_but_an_emptied_one_does_not() {
    let records = MemoryRecords::default();
    let (one, two) = (proposer("one", &records), proposer("two", &records));
    propose(&one, &[file(&["a"])], false).await;
    propose(&two, &[file(&["a"])], false).await;
    let deletes = vec![format!("{KEY}/0")];
    records.write(RecordWrite { deletes, ..RecordWrite::default() }).await.unwrap();
    propose(&two, &[], false).await;
    assert_eq!(records.read("proposed/rules/two/").await.unwrap().records, []);
    assert_eq!(propose(&one, &[file(&["a"])], false).await, 0);
    assert_eq!(held(&records).await, ["a"]);
    propose(&two, &[file(&[])], false).await;
    assert_eq!(propose(&one, &[file(&["a"])], false).await, 1);
    assert_eq!(held(&records).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_as_long_as_nothing_changes() {
    let records = MemoryRecords::default();
    let one = proposer("one", &records);
    propose(&one, &[file(&["a"])], false).await;
    let before = records.read("").await.unwrap();
    propose(&one, &[file(&["a"])], false).await;
    assert_eq!(records.read("").await.unwrap(), before);
}

#[tokio::test(start_paused = true)]
async fn the_nodes_that_proposed_last_are_remembered() {
    let records = MemoryRecords::default();
    for node in 0..NODES_MAX + 5 {
        propose(&proposer(&format!("node-{node}"), &records), &[file(&["a"])], false).await;
    }
    let known = records.read("proposed/").await.unwrap().records;
    assert_eq!(known.len(), NODES_MAX);
    assert!(known.iter().all(|record| !record.key.contains("node-3/")), "the oldest are forgotten");
}
