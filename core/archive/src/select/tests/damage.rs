//! Bits that flip in any object of an archive: nobody reads another sample, or misses one without being told.

use futures::TryStreamExt as _;
use model::{Day, Failure, FailureKind, Labels, TimeRange};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use std::iter;

use super::super::ReadCost;
use super::world::{Random, Value, World, values};
use super::{CACHE_BYTES, START_MS, labels};
use crate::inbox::Inbox;
use crate::inbox::tests::{self as shipments, row, shipment};
use crate::merges::{DayPlan, MergePlan, Merges};

const FLIPS: usize = 1_000;
/// So many that the log has a checkpoint, and commits behind it.
const MERGES: u64 = 13;

/// An archive with something of everything.
async fn world() -> World {
    let mut world = World::new(2);
    let inbox = Inbox::new(world.store().clone());
    for merge in 1..=MERGES {
        let plan = MergePlan::Day(DayPlan { archived: Day::NONE, ..DayPlan::new(merge, Day(5)) });
        Merges::new(world.store().clone()).begin(plan).await.unwrap();
        let sample = |at: i64| {
            let labels = labels(&[("job", "a"), ("at", &(at % 4).to_string())]);
            (labels, START_MS + at * 1_000 + merge.cast_signed(), Value::Number(merge))
        };
        world.merge((1..9).map(sample)).await;
        if merge % 5 == 0 {
            let rows = [row("a", 0, vec![vec![7; 90]]), row("b", 1, vec![vec![8; 900]])];
            shipments::write(&inbox, shipment(5, merge), &rows).await.unwrap();
        }
    }
    world
}

/// Everything in a folder of the archive, as text.
async fn read(world: &World, folder: &str) -> Result<String, Failure> {
    let mut found = String::new();
    match folder {
        "tenants" => {
            let snapshot = world.reader(CACHE_BYTES).snapshot().await?;
            let selected = snapshot.select(&world.tenant, &[], TimeRange::ALL).await?;
            let series: &[Labels] = selected.series();
            let mut reader = selected.reader(iter::once(0..series.len()));
            let samples = reader.next(series.len(), &mut ReadCost::default()).await?;
            for (labels, samples) in series.iter().zip(samples) {
                found += &format!("{labels:?} {:?}", values(samples));
            }
        }
        "inbox" => {
            let inbox = Inbox::new(world.store().clone());
            for object in inbox.list().await? {
                found += &format!("{:?}", shipments::read(&inbox, &object).await?);
            }
        }
        _ => {
            let merges = Merges::new(world.store().clone());
            found += &format!("{:?}", merges.finished_after(0).await?);
            for merge in 1..=MERGES {
                found += &format!("{:?}", merges.open(merge).await?);
            }
        }
    }
    Ok(found)
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flipped_bit_in_any_object_is_told_by_its_name_or_changes_nothing() {
    let (world, mut random) = (world().await, Random(1));
    let objects: Vec<_> = world.objects().list(None).try_collect().await.unwrap();
    let mut objects: Vec<Path> = objects.into_iter().map(|object| object.location).collect();
    // Of another owner the archive is refused before anything is read.
    objects.retain(|path| path.as_ref() != "varve.json");
    objects.sort();
    let live = world.files().await;
    let mut told = 0;
    for flip in 0..FLIPS {
        let path = &objects[flip % objects.len()];
        let folder = path.parts().next().unwrap().as_ref().to_owned();
        let sound = world.objects().get(path).await.unwrap().bytes().await.unwrap();
        let expected = read(&world, &folder).await.unwrap();
        let mut damaged = sound.to_vec();
        let bit = usize::try_from(random.below(sound.len() as u64 * 8)).unwrap();
        damaged[bit / 8] ^= 1 << (bit % 8);
        world.objects().put(path, damaged.into()).await.unwrap();
        match read(&world, &folder).await {
            Ok(found) => {
                assert_eq!(found, expected, "bit {bit} of {path}");
                // Nobody needs a commit before a checkpoint, a checkpoint before another, or a file that was replaced.
                let is_needed = live.contains(path) || folder != "tenants";
                assert!(!is_needed, "nobody tells bit {bit} of {path}");
            }
            Err(failure) => {
                assert!(failure.message.contains(path.as_ref()), "bit {bit} of {path}: {failure}");
                told += 1;
            }
        }
        world.objects().put(path, sound.into()).await.unwrap();
    }
    assert!(told > FLIPS / 4, "{told} of {FLIPS}");
}

/// Somebody has copied other things into the bucket, or a server has cut objects short.
#[tokio::test]
async fn an_object_that_is_something_else_is_told_by_its_name() {
    let world = world().await;
    let table = "tenants/anonymous/raw/_delta_log";
    let mut paths = vec![
        Path::from("merges/00000000000000000007.json"),
        Path::from("merges/00000000000000000007.done"),
        // The newest one.
        Path::from(format!("{table}/{:020}.json", MERGES - 1)),
    ];
    paths.extend(world.files().await);
    let inbox = Inbox::new(world.store().clone()).list().await.unwrap();
    paths.extend(inbox.into_iter().map(|object| object.path));
    for path in paths {
        let folder = path.parts().next().unwrap().as_ref().to_owned();
        let sound = world.objects().get(&path).await.unwrap().bytes().await.unwrap();
        for other in ["", "{}", "PAR1 begins and ends like Parquet PAR1"] {
            world.objects().put(&path, other.into()).await.unwrap();
            let failure = read(&world, &folder).await.unwrap_err();
            assert!(failure.message.contains(path.as_ref()), "{path} is {other:?}: {failure}");
            assert_eq!(failure.kind, FailureKind::Corrupt, "{path} is {other:?}: {failure}");
        }
        world.objects().put(&path, sound.into()).await.unwrap();
    }
}
