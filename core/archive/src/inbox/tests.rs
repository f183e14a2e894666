//! What is shipped arrives as it was, or not at all.

use std::sync::Arc;

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, Labels, PartitionId, Region, SeriesRef, TenantId};
use object_store::memory::InMemory;
use object_store::{ObjectStore, PutPayload};
use proptest::prelude::*;

use super::*;
use crate::hand_over::PartitionLog;
use crate::raw::{CheckedFile, FileBytes, compare_series};

/// A tenant's series with its chunks.
pub(crate) type Row = (TenantId, Labels, SeriesRef, Vec<Vec<u8>>);

fn inbox() -> (Inbox, Arc<dyn ObjectStore>) {
    let objects: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    (Inbox::new(ArchiveStore::new("memory:", Arc::clone(&objects))), objects)
}

pub(crate) fn shipment(day: i64, entry: u64) -> Shipment {
    Shipment {
        log: PartitionLog { partition: PartitionId(3), generation: 2 },
        day: Day(day),
        span: ClosedSpan { from: Closing::NONE, to: Closing { entry, before_ms: 7_200_000 } },
        nothing_since: Day::NONE,
        region: Region::all(),
    }
}

pub(crate) fn row(tenant: &str, instance: u32, chunks: Vec<Vec<u8>>) -> Row {
    let labels = [("__name__", "up".to_owned()), ("instance", format!("{instance:05}"))];
    (TenantId::new(tenant).unwrap(), Labels::from_pairs(labels), SeriesRef(instance + 7), chunks)
}

pub(crate) async fn write(
    inbox: &Inbox,
    shipment: Shipment,
    rows: &[Row],
) -> Result<ShipmentObject, ArchiveError> {
    let mut writer = inbox.write(shipment)?;
    for (tenant, labels, series, chunks) in rows {
        let chunks: Vec<&[u8]> = chunks.iter().map(Vec::as_slice).collect();
        writer.push(ShippedSeries {
            tenant,
            labels,
            series: *series,
            chunks: &chunks,
            has_blocks: false,
        })?;
        writer.upload().await?;
    }
    writer.finish().await
}

pub(crate) async fn read(inbox: &Inbox, object: &ShipmentObject) -> Result<Vec<Row>, ArchiveError> {
    let file = inbox.open(object).await?;
    let mut rows = Vec::new();
    for tenant in file.tenants() {
        let mut series = file.series(tenant)?;
        while let Some(ShippedRow { labels, series, chunks }) = series.next().await? {
            let chunks = chunks.iter().map(|chunk| chunk.to_vec()).collect();
            rows.push((tenant.clone(), labels, series, chunks));
        }
    }
    Ok(rows)
}

/// Some tenants, one of them with several row groups.
fn rows() -> Vec<Row> {
    let chunk = |of: u32, bytes: usize| -> Vec<u8> {
        (0_u32..).map(|i| (i.wrapping_mul(of + 1) >> 3).to_le_bytes()[0]).take(bytes).collect()
    };
    let few = (0..3).map(|i| row("a", i, vec![chunk(i, 9)]));
    let many = (0..400).map(|i| row("b", i, (0..30).map(|of| chunk(i + of, 250)).collect()));
    few.chain(many).chain([row("c'*", 0, vec![Vec::new(), chunk(0, 1)])]).collect()
}

#[tokio::test]
async fn series_arrive_as_they_were_shipped() {
    let (inbox, _) = inbox();
    let object = write(&inbox, shipment(5, 90), &rows()).await.unwrap();
    assert_eq!(inbox.list().await.unwrap(), std::slice::from_ref(&object));
    assert_eq!(read(&inbox, &object).await.unwrap(), rows());
    let file = inbox.open(&object).await.unwrap();
    let tenants: Vec<&str> = file.tenants().iter().map(TenantId::as_str).collect();
    assert_eq!(tenants, ["a", "b", "c'*"]);
    let names = |tenant| {
        let (file, tenant) = (file.clone(), TenantId::new(tenant).unwrap());
        async move {
            file.label_names(&tenant, |_, _| {}).await.unwrap().into_iter().collect::<Vec<_>>()
        }
    };
    assert_eq!(names("b").await, [("__name__".to_owned(), 400), ("instance".to_owned(), 400)]);
    assert_eq!(names("nobody").await, []);
    let mut nobody = file.series(&TenantId::new("nobody").unwrap()).unwrap();
    assert_eq!(nobody.next().await.unwrap(), None);
}

#[tokio::test]
async fn a_range_of_metrics_is_found_across_row_groups() {
    let (inbox, _) = inbox();
    // Four series fill a row group, and each metric has three.
    let series = |i: u32| {
        let (tenant, _, series, chunks) = row("a", i, vec![vec![0; 1 << 18]]);
        let (metric, instance) = (format!("m{}", i / 3), (i % 3).to_string());
        let labels = Labels::from_pairs([("__name__", &*metric), ("instance", &*instance)]);
        (tenant, labels, series, chunks)
    };
    let rows: Vec<Row> = (0..30).map(series).collect();
    let object = write(&inbox, shipment(5, 90), &rows).await.unwrap();
    let day = object.shipment.day;
    assert_eq!(inbox.list_day(day).await.unwrap(), std::slice::from_ref(&object));
    assert_eq!(inbox.list_day(day.previous()).await.unwrap(), []);
    let file = inbox.open(&object).await.unwrap();
    for first in 0..10 {
        let (start, end) = (format!("m{first}"), Some(format!("m{first}z")));
        let metrics = crate::day_files::MetricRange { start, end };
        let mut reader = file.series_in(&rows[0].0, &metrics).await.unwrap();
        for expected in &rows[3 * first..][..3] {
            assert_eq!(reader.next().await.unwrap().unwrap().labels, expected.1);
        }
        assert_eq!(reader.next().await.unwrap(), None);
    }
}

/// What the golden object has.
fn few_rows() -> Vec<Row> {
    let rows = [row("a", 0, vec![vec![1, 2, 3], vec![4]]), row("a", 1, vec![vec![5; 300]])];
    rows.into_iter().chain([row("b", 0, vec![Vec::new()])]).collect()
}

/// Written from [`few_rows`] by the first build of this format, under this name.
const VERSION_1: (&str, &[u8]) = (
    "inbox/2026-11-22/3_2_0_none_90_7200000_none_0-65535_00000000-0000-0000-0000-000000000000.parquet",
    include_bytes!("golden/version_1.parquet"),
);

#[tokio::test]
async fn objects_of_version_1_are_read() {
    let (inbox, objects) = inbox();
    let (path, bytes) = VERSION_1;
    objects.put(&Path::from(path), bytes.into()).await.unwrap();
    let object = inbox.list().await.unwrap().remove(0);
    assert_eq!(object.shipment, shipment(20_779, 90));
    assert_eq!(read(&inbox, &object).await.unwrap(), few_rows());
}

#[tokio::test]
async fn a_reader_of_version_1_waits_for_an_upgrade_only_if_an_object_has_blocks() {
    let (inbox, objects) = inbox();
    let rows = [row("a", 0, vec![vec![1]]), row("a", 1, vec![vec![2]])];
    for (blocks, expected) in
        [([false, false], None), ([true, false], Some("err-varve-archive-newer"))]
    {
        let mut writer = inbox.write(shipment(5, 90)).unwrap();
        for ((tenant, labels, series, chunks), has_blocks) in rows.iter().zip(blocks) {
            let (series, chunks) = (*series, &[&chunks[0][..]]);
            writer.push(ShippedSeries { tenant, labels, series, chunks, has_blocks }).unwrap();
        }
        let object = writer.finish().await.unwrap();
        assert_eq!(read(&inbox, &object).await.unwrap(), rows);
        let bytes = FileBytes::Object(Arc::clone(&objects), object.path.clone());
        let error = CheckedFile::open_sealed(bytes, object.bytes, CHUNKS_VERSION).await.err();
        let error = error.map(|error| ArchiveError::of_file(&object.path, error));
        assert_eq!(error.map(|error| model::Failure::from(error).id), expected);
    }
}

#[tokio::test]
async fn a_day_without_samples_is_an_object_without_tenants() {
    let (inbox, _) = inbox();
    let rows = [row("a", 0, Vec::new())];
    let object = write(&inbox, shipment(5, 90), &rows).await.unwrap();
    assert_eq!(inbox.open(&object).await.unwrap().tenants(), []);
}

#[tokio::test]
async fn a_large_object_is_sent_in_parts() {
    let folder = tempfile::tempdir().unwrap();
    let url = folder.path().to_str().unwrap().to_owned();
    let store = ArchiveStore::open(&url, &crate::store::Config::default(), |_| None).unwrap();
    let inbox = Inbox::new(store);
    let rows: Vec<Row> =
        (0..20).map(|i| row("a", i, vec![vec![i.to_le_bytes()[0]; 1 << 20]])).collect();
    let mut writer = inbox.write(shipment(5, 90)).unwrap();
    for (tenant, labels, series, chunks) in &rows[..9] {
        writer
            .push(ShippedSeries {
                tenant,
                labels,
                series: *series,
                chunks: &[&chunks[0]],
                has_blocks: false,
            })
            .unwrap();
    }
    writer.upload().await.unwrap();
    writer.abandon().await;
    assert_eq!(inbox.list().await.unwrap(), []);
    let object = write(&inbox, shipment(5, 90), &rows).await.unwrap();
    assert_eq!(read(&inbox, &object).await.unwrap(), rows);
}

#[tokio::test]
async fn series_that_are_out_of_order_are_refused() {
    let (inbox, _) = inbox();
    let [one, two] = [1, 2].map(|instance| row("b", instance, vec![vec![1]]));
    for second in [&one, &row("b", 0, vec![vec![1]]), &row("a", 9, vec![vec![1]])] {
        let error =
            write(&inbox, shipment(5, 90), &[two.clone(), second.clone()]).await.unwrap_err();
        assert!(error.to_string().contains("is out of order"), "{error}");
    }
    write(&inbox, shipment(5, 90), &[one, two, row("c", 0, vec![vec![1]])]).await.unwrap();
}

#[tokio::test]
async fn a_flipped_bit_anywhere_is_an_error() {
    let (inbox, objects) = inbox();
    let rows = rows();
    let object = write(&inbox, shipment(5, 90), &rows[..60]).await.unwrap();
    let whole = objects.get(&object.path).await.unwrap().bytes().await.unwrap();
    // The tail is short, and the part that could mislead most.
    let tail = whole.len() - 2_000;
    let places =
        (0..700).map(|i| whole.len() * i / 700).chain((0..300).map(|i| tail + 2_000 * i / 300));
    for (i, at) in places.enumerate() {
        let mut damaged = whole.to_vec();
        damaged[at] ^= 1 << (i % 8);
        objects.put(&object.path, PutPayload::from(damaged)).await.unwrap();
        let error = read(&inbox, &object).await.unwrap_err();
        assert!(error.is_damage(), "byte {at}: {error}");
    }
    for length in [0, 1, whole.len() / 2, whole.len() - 1] {
        objects.put(&object.path, whole.slice(..length).into()).await.unwrap();
        let listed = inbox.list().await.unwrap().remove(0);
        assert!(read(&inbox, &listed).await.unwrap_err().is_damage(), "{length}");
    }
}

#[tokio::test]
async fn an_object_under_another_name_is_damaged() {
    let (inbox, objects) = inbox();
    let object = write(&inbox, shipment(5, 90), &rows()[..2]).await.unwrap();
    let other = inbox.write(shipment(5, 91)).unwrap().finish().await.unwrap();
    objects.copy(&object.path, &other.path).await.unwrap();
    let other = ShipmentObject { bytes: object.bytes, ..other };
    assert!(inbox.open(&other).await.unwrap_err().is_damage());
}

#[tokio::test]
async fn objects_are_listed_by_day_and_leave_when_told() {
    let (inbox, objects) = inbox();
    let mut written = Vec::new();
    for day in [4, -800_000, 5, 3_000_000, 4] {
        written.push(write(&inbox, shipment(day, 9), &[]).await.unwrap());
    }
    objects.put(&Path::from("inbox/notes.txt"), "mine".into()).await.unwrap();
    let days = async || {
        let listed = inbox.list().await.unwrap();
        listed.iter().map(|object| object.shipment.day.0).collect::<Vec<_>>()
    };
    assert_eq!(days().await, [-800_000, 4, 4, 5, 3_000_000]);
    for _ in 0..2 {
        inbox.delete(&written[0]).await.unwrap();
        inbox.put_aside(&written[2]).await.unwrap();
    }
    assert_eq!(days().await, [-800_000, 4, 3_000_000]);
    let aside = written[2].path.as_ref().replace("inbox/", "damaged/");
    objects.rename(&Path::from(aside), &written[2].path).await.unwrap();
    assert_eq!(read(&inbox, &written[2]).await.unwrap(), []);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn any_series_arrive(
        series in prop::collection::btree_map(
            ("[a-c]", ".{0,9}", ".{0,9}"),
            prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 1..5),
            0..40,
        ),
    ) {
        let mut rows: Vec<Row> = Vec::new();
        for (i, ((tenant, metric, label), chunks)) in series.into_iter().enumerate() {
            let labels = Labels::from_pairs([("__name__", metric), ("job", label)]);
            rows.push((TenantId::new(&tenant).unwrap(), labels, SeriesRef(u32::try_from(i).unwrap()), chunks));
        }
        rows.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| compare_series(&a.1, &b.1)));
        rows.dedup_by(|a, b| (&a.0, &a.1) == (&b.0, &b.1));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let read = runtime.block_on(async {
            let (inbox, _) = inbox();
            let object = write(&inbox, shipment(5, 90), &rows).await.unwrap();
            read(&inbox, &object).await.unwrap()
        });
        prop_assert_eq!(read, rows);
    }
}
