//! Real servers on bad days: requests fail, arrive late, or are done without an answer. Whoever is first decides all the
//! same, and nobody takes a failure for a success, or the reverse.

use std::fmt::Display;
use std::sync::Arc;

use futures::future::join_all;
use model::Day;
use model::clock::ManualClock;
use object_store::PutMode;
use object_store::path::Path;
use uuid::Uuid;

use super::proxy::{Fault, Proxy};
use super::{azure, s3};
use crate::delta::DeltaTable;
use crate::delta::tests::writers::{fault, write};
use crate::hand_over::{ArchiveStep, FinishedMerge};
use crate::inbox::Inbox;
use crate::inbox::tests::{self as shipments, row, shipment};
use crate::merges::{DayPlan, MergePlan, Merges};
use crate::store::{ArchiveStore, Error};

/// How often a node calls again, as it does until something is done.
const CALLS_MAX: usize = 50;
/// Nodes that want the same at a time.
const NODES: i64 = 3;

/// A bucket of S3, and a container of Azure.
struct Bucket {
    /// As it is.
    sound: ArchiveStore,
    /// As nodes reach it.
    faulty: ArchiveStore,
    _proxy: Proxy,
}

/// New ones called `name`, whose requests fail as `seed` says.
async fn buckets(name: &str, seed: u64) -> [Bucket; 2] {
    s3::make(name).await;
    azure::make(name).await;
    let [s3, azure] = [s3::MOTO.address, azure::AZURITE.address].map(|server| {
        let proxy = Proxy::start(server, None, None);
        proxy.set_seed(seed);
        proxy
    });
    [
        Bucket {
            sound: s3::open(name, s3::MOTO.address),
            faulty: s3::open(name, s3.address),
            _proxy: s3,
        },
        Bucket {
            sound: azure::open(name, azure::AZURITE.address),
            faulty: azure::open(name, azure.address),
            _proxy: azure,
        },
    ]
}

/// Calls until there is an answer.
async fn persist<T, E: Display>(mut call: impl AsyncFnMut() -> Result<T, E>) -> T {
    let mut said = String::new();
    for _ in 0..CALLS_MAX {
        match call().await {
            Ok(answer) => return answer,
            Err(error) => said = error.to_string(),
        }
    }
    panic!("{CALLS_MAX} calls, and the last one says: {said}")
}

#[tokio::test]
#[ignore = "needs moto"]
async fn one_of_several_clusters_gets_a_store() {
    for Bucket { sound, faulty, _proxy } in buckets("claimed", 1).await {
        let believed = join_all((1..=4).map(async |cluster| {
            let owner = Uuid::from_u128(cluster);
            let claim = async || match faulty.claim(owner).await {
                Ok(()) => Ok(owner),
                Err(Error::OtherOwner { found, .. }) => Ok(found),
                Err(error) => Err(error),
            };
            persist(claim).await
        }));
        let believed = believed.await;
        assert_eq!(believed, [sound.owner().await.unwrap().unwrap(); 4], "{sound}");
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_conflict_is_retried_and_not_taken_for_an_existing_object() {
    for Bucket { sound, faulty, _proxy: proxy } in buckets("conflicting", 0).await {
        let path = Path::from("object");
        let create = || faulty.objects().put_opts(&path, "1".into(), PutMode::Create.into());
        proxy.next(&[Fault::CONFLICT, Fault::CONFLICT]);
        create().await.unwrap();
        assert_eq!(sound.read_if_there(&path).await.unwrap().unwrap(), "1");
        assert!(matches!(create().await, Err(object_store::Error::AlreadyExists { .. })));
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn no_fault_makes_a_safe_store_look_unsafe() {
    for Bucket { faulty, _proxy, .. } in buckets("probed", 2).await {
        for _ in 0..4 {
            let probed = faulty.probe().await;
            assert!(probed.as_ref().err().is_none_or(Error::is_retryable), "{faulty}: {probed:?}");
        }
        _proxy.set_seed(0);
        faulty.probe().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn each_commit_is_made_once() {
    for Bucket { sound, faulty, _proxy } in buckets("committed", 3).await {
        let table = |store: &ArchiveStore| {
            let clock = Arc::new(ManualClock::new(1_795_000_000_000));
            DeltaTable::new(Arc::clone(store.objects()), Path::from("raw"), clock)
        };
        let through = table(&faulty);
        let writers = (0..2).map(|writer| write(faulty.objects(), &through, writer));
        assert_eq!(join_all(writers).await, [Ok(()), Ok(())], "{sound}");
        assert_eq!(fault(&table(&sound), 2).await, None, "{sound}");
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn all_nodes_agree_on_a_merge() {
    for Bucket { sound, faulty, _proxy } in buckets("merged", 4).await {
        let believed = join_all((0..NODES).map(async |node| {
            let merges = Merges::new(faulty.clone());
            let day = Day(node);
            let mut believed = Vec::new();
            for number in 1..=4 {
                let plan = MergePlan::Day(DayPlan::new(number, day));
                let plan = persist(async || merges.begin(plan.clone()).await).await;
                let newest = FinishedMerge { number: number - 1, ..<_>::default() };
                let end = newest.apply(ArchiveStep::AbandonDay(day));
                let end = persist(async || merges.put(end.clone()).await).await;
                believed.push((plan, end));
            }
            believed
        }));
        let believed = believed.await;
        let merges = Merges::new(sound.clone());
        let mut there = Vec::new();
        for end in merges.finished_after(0).await.unwrap() {
            there.push((merges.open(end.number).await.unwrap().unwrap(), end));
        }
        assert_eq!(there.len(), 4);
        assert!(believed.iter().all(|believed| *believed == there), "{sound}: {believed:?}");
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn what_is_shipped_is_there_whole() {
    // More than a part, so that it is sent in several.
    let rows: Vec<_> =
        (0..12).map(|i| row("a", i, vec![vec![i.to_le_bytes()[0]; 1 << 20]])).collect();
    for Bucket { sound, faulty, _proxy } in buckets("shipped", 5).await {
        let (inbox, through) = (Inbox::new(sound.clone()), Inbox::new(faulty));
        let mut acknowledged = Vec::new();
        for entry in 1..=3 {
            let ship = async || shipments::write(&through, shipment(5, entry), &rows).await;
            acknowledged.push(persist(ship).await.path);
        }
        let mut there = Vec::new();
        // Some may be there that nobody knows of: they are as good.
        for object in inbox.list().await.unwrap() {
            assert!(shipments::read(&inbox, &object).await.unwrap() == rows, "{sound}: {object:?}");
            there.push(object.path);
        }
        assert!(acknowledged.iter().all(|path| there.contains(path)), "{sound}: {there:?}");
    }
}
