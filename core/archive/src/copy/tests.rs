//! A copy is whole at any moment, wherever it was broken off, and equal in the end.

use std::collections::BTreeMap;

use proptest::prelude::{prop, prop_assert, prop_assert_eq, proptest};

use super::*;
use crate::merges::Merges;
use crate::testing::TestStore;

/// What a merge leaves: a file, a commit that names it, and a record that names the commit.
fn names(number: u64) -> [Path; 3] {
    [
        format!("tenants/a/raw/day=2026-06-09/{number}.parquet"),
        format!("tenants/a/raw/_delta_log/{number:020}.json"),
        format!("merges/{number:020}.done"),
    ]
    .map(Path::from)
}

async fn merge(store: &TestStore, number: u64) {
    for name in names(number) {
        store.put(&name, "some bytes").await;
    }
    store.put(&Path::from("tenants/a/raw/_delta_log/_last_checkpoint"), "{}").await;
}

async fn contents(store: &TestStore) -> BTreeMap<Path, Vec<u8>> {
    let (store, mut contents) = (store.open(), BTreeMap::new());
    let listed: Vec<ObjectMeta> = store.objects().list(None).try_collect().await.unwrap();
    for object in listed {
        let bytes = store.objects().get(&object.location).await.unwrap().bytes().await.unwrap();
        contents.insert(object.location, bytes.to_vec());
    }
    contents
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(64))]
    #[test]
    fn a_copy_that_is_broken_off_is_whole_and_goes_on(
        rounds in prop::collection::vec((1..4_u64, 0..40_u64), 1..8),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (from, to) = (TestStore::default(), TestStore::default());
            from.put(&Path::from("varve.json"), "ours").await;
            from.put(&Path::from("nodes/1"), "{}").await;
            let copy = ArchiveCopy::new(from.open(), to.open());
            let mut newest = 0;
            for (merges, requests) in rounds {
                for _ in 0..merges {
                    newest += 1;
                    merge(&from, newest).await;
                }
                to.cut_off_after(requests);
                _ = copy.copy_new().await;
                to.reconnect();
                let there = contents(&to).await;
                for number in 1..=newest {
                    let [file, commit, record] = names(number).map(|name| there.contains_key(&name));
                    prop_assert!(file >= commit && commit >= record, "{number}");
                }
            }
            copy.copy_new().await.unwrap();
            let mut expected = contents(&from).await;
            expected.retain(|path, _| Stage::of(path).is_some());
            prop_assert_eq!(contents(&to).await, expected);
            let CopyProgress { done_bytes, total_bytes } = copy.progress();
            prop_assert_eq!(done_bytes, total_bytes);
            Ok(())
        })?;
    }
}

#[tokio::test]
async fn large_objects_are_copied_in_parts_and_the_merge_that_is_held_is_not() {
    let (from, to) = (TestStore::default(), TestStore::default());
    let large = Path::from("tenants/a/raw/large.parquet");
    let length = usize::try_from(2 * PART_BYTES + 5).unwrap();
    let bytes: Vec<u8> = (0..=250).cycle().take(length).collect();
    from.open().objects().put(&large, bytes.clone().into()).await.unwrap();
    from.put(&names(1)[2], "1").await;
    let merges = Merges::new(from.open());
    merges.hold("memory:", 5).await.unwrap().unwrap();
    let copy = ArchiveCopy::new(from.open(), to.open());
    copy.copy_new().await.unwrap();
    let there = contents(&to).await;
    assert_eq!(there.keys().collect::<Vec<_>>(), [&names(1)[2], &large]);
    assert!(there[&large] == bytes);
}
