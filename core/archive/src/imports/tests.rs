//! The rule for overlaps, and the objects of an upload.

use std::time::Duration;

use futures::stream;
use model::{Day, Labels, Rollup, TenantId, Tier};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use proptest::prelude::*;

use super::*;
use crate::claims::Claims;
use crate::raw::{DayBuffer, DaySamples};
use crate::testing::TestStore;

const DAY: Day = Day(20_779);

/// The candidates that are added. All times are in seconds.
fn added(overlap: Overlap, preferred: &[i64], candidates: &[i64]) -> Vec<i64> {
    let ms = |times: &[i64]| times.iter().map(|t| t * 1_000).collect::<Vec<_>>();
    let mut taken = Vec::new();
    overlap.select(&ms(preferred), &ms(candidates), &mut taken);
    taken.into_iter().map(|at| candidates[at]).collect()
}

fn rolled(times_s: &[i64]) -> DayBuffer<Rollup> {
    let timestamps_ms: Vec<_> = times_s.iter().map(|t| t * 1_000).collect();
    let values: Vec<_> = times_s.iter().map(|t| (t % 7) as f64).collect();
    let samples = DayBuffer { timestamps_ms, values, starts_ms: Vec::new() };
    let mut rolled = DayBuffer::default();
    roll_up(samples.samples(), Rollup::of_samples, Tier::FiveMinutes, &mut rolled);
    rolled
}

#[test]
fn only_gaps_are_filled() {
    for (preferred, candidates, expected) in [
        (&[][..], &[1, 2][..], &[1, 2][..]),
        (&[30, 45], &[0, 15, 30, 45, 60], &[0, 15, 60]),
        (&[30, 45], &[9, 24, 39, 54], &[9, 54]),
        (&[0, 300], &[60, 120, 180, 240], &[]),
        (&[0, 301], &[30, 90, 150, 210, 271], &[90, 150, 210]),
        (&[30, 45], &[50], &[]),
        (&[1_000], &[0, 40_000], &[0, 40_000]),
    ] {
        assert_eq!(added(Overlap::Fill, preferred, candidates), expected, "{candidates:?}");
    }
    assert_eq!(added(Overlap::Union, &[30, 45], &[29, 30, 39, 45]), [29, 39]);
}

#[test]
fn rollups_are_added_unless_they_overlap() {
    let mut preferred = rolled(&[100, 200, 400, 500, 1_000]);
    let candidates = rolled(&[150, 250, 310, 390, 700, 1_010]);
    assert_eq!(Overlap::Fill.add_rollups(&mut preferred, candidates.samples()), 3);
    assert_eq!(preferred, rolled(&[100, 200, 310, 390, 400, 500, 700, 1_000]));
}

proptest! {
    #[test]
    fn adding_again_changes_nothing(
        sides in prop::array::uniform2(prop::collection::btree_set(0_i64..3_000, 0..20)),
        overlap in prop::sample::select(vec![Overlap::Fill, Overlap::Union]),
    ) {
        let [mut preferred, candidates] = sides.map(Vec::from_iter);
        let (mut rollups, more) = (rolled(&preferred), rolled(&candidates));
        overlap.add_rollups(&mut rollups, more.samples());
        prop_assert_eq!(overlap.add_rollups(&mut rollups, more.samples()), 0);
        preferred.extend(added(overlap, &preferred, &candidates));
        preferred.sort_unstable();
        prop_assert!(preferred.is_sorted_by(|one, next| one < next));
        prop_assert!(added(overlap, &preferred, &candidates).is_empty());
    }
}

/// Stores the file of a small piece, but not its manifest.
async fn upload(imports: &Imports) -> (PieceName, PieceManifest) {
    let directory = tempfile::tempdir().unwrap();
    let (overlap, distributions, columns) = Default::default();
    let options = PieceOptions { day: DAY, tier: Tier::Raw, overlap, distributions, columns };
    let mut writer = PieceWriter::new(directory.path(), options);
    let samples = DaySamples { timestamps_ms: &[DAY.end_ms()], values: &[1.0], starts_ms: &[] };
    writer.push_numbers(&Labels::from_pairs([("__name__", "up")]), samples).unwrap();
    let (manifest, tenant) = (writer.finish().unwrap(), TenantId::new("a*_b").unwrap());
    let name = &manifest.numbers.files[0].name;
    let bytes = std::fs::read(directory.path().join(name)).unwrap();
    imports.put_file(&tenant, name, stream::iter([Ok(bytes.into())])).await.unwrap();
    (PieceName { day: DAY, tenant, id: PieceId(1), upload: manifest.upload }, manifest)
}

#[tokio::test]
async fn a_manifest_has_the_documented_form_and_digest() {
    let store = TestStore::default().open();
    let imports = Imports::new(store.clone());
    let (mut name, written) = upload(&imports).await;
    name.upload = PieceId(2);
    let path = Path::from(format!("imports/waiting/a*_b/{DAY}/{}_{}", name.id, name.upload));
    store.objects().put(&path, include_str!("golden/manifest.json").into()).await.unwrap();
    assert_eq!(imports.waiting().await.unwrap(), [name.clone()].into());
    let mut golden = imports.manifest(&name).await.unwrap();
    golden.check(DAY, DAY.end_ms()).unwrap();
    golden.numbers.files.clone_from(&written.numbers.files);
    assert_eq!(PieceManifest { upload: written.upload, ..golden }, written);
}

#[tokio::test]
async fn only_abandoned_uploads_are_deleted() {
    let store = TestStore::default();
    let imports = Imports::new(store.open());
    let (queued, abandoned) = (upload(&imports).await, upload(&imports).await);
    imports.submit(&queued.0, &queued.1).await.unwrap();
    store.advance(Duration::from_hours(25));
    let recent = upload(&imports).await;
    imports.delete_abandoned(Claims::new(store.open()).now_ms().await.unwrap()).await.unwrap();
    for ((name, manifest), is_kept) in [(queued, true), (abandoned, false), (recent, true)] {
        assert_eq!(imports.submit(&name, &manifest).await.is_ok(), is_kept);
    }
}
