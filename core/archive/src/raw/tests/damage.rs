//! Files that are not as they were written: an error that says so, and never another number.

use object_store::ObjectStoreExt as _;
use testkit::mix;

use super::*;

fn file() -> (Vec<u8>, FileTail, Vec<Series<f64>>) {
    let series = |i: u64| {
        let times = mix::times(i, 1).into_iter();
        (mix::labels(i), day(times.zip(mix::values(i, 5, 1)).take(700)))
    };
    let mut series: Vec<_> = (0..100).map(series).collect();
    series.sort_by(|(a, _), (b, _)| compare_series(a, b));
    let (bytes, contents) = write::<Floats>(columns(&["instance", "job"]), &series);
    (bytes.to_vec(), contents.tail, series)
}

fn read_all(bytes: Vec<u8>, tail: FileTail) -> Result<Vec<Series<f64>>, FileError> {
    read::<Floats>(&open(bytes.into(), tail)?)
}

#[test]
fn a_flipped_bit_anywhere_is_an_error() {
    let (bytes, tail, series) = file();
    assert_eq!(bits(read_all(bytes.clone(), tail).unwrap()), bits(series));
    for i in 0..1_000 {
        let at = bytes.len() * i / 1_000;
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << (i % 8);
        let error = read_all(damaged, tail).unwrap_err();
        let FileError::Damaged { start, end, .. } = &error else { panic!("byte {at}: {error}") };
        assert!((*start..*end).contains(&(at as u64)), "byte {at}: {error}");
    }
}

#[test]
fn a_file_that_is_cut_short_is_an_error() {
    let (bytes, tail, _) = file();
    for length in [0, 1, bytes.len() / 2, bytes.len() - 1] {
        let error = read_all(bytes[..length].to_vec(), tail).unwrap_err();
        assert!(matches!(error, FileError::Damaged { .. }), "{length}: {error}");
    }
}

/// What a reader says of a file with sound checksums whose tail has other words.
fn changed(from: &str, to: &str) -> FileError {
    let (mut bytes, tail, _) = file();
    let (_, changed) = bytes.split_at_mut(usize::try_from(tail.data_bytes()).unwrap());
    let at = changed.windows(from.len()).position(|bytes| bytes == from.as_bytes()).unwrap();
    changed[at..at + to.len()].copy_from_slice(to.as_bytes());
    let crc32c = crc32c::crc32c(changed);
    read_all(bytes, FileTail { crc32c, ..tail }).unwrap_err()
}

#[test]
fn files_of_other_versions_and_programs_are_refused_by_name() {
    let newer = changed("format_version\u{18}\u{1}1", "format_version\u{18}\u{1}2");
    let text = "a file of the archive has format 2, but this version supports 1; upgrade Varve";
    assert_eq!(newer.to_string(), text);
    for (from, to) in
        [("varve.format_version", "other.format_version"), ("step_ms", "step_xx"), ("PAR1", "PAR2")]
    {
        let error = changed(from, to);
        assert!(matches!(error, FileError::Foreign { .. }), "{from}: {error}");
    }
}

#[test]
fn bytes_from_a_store_are_read_in_ranges_and_its_errors_are_told() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let (bytes, tail, series) = file();
        let store: Arc<dyn object_store::ObjectStore> =
            Arc::new(object_store::memory::InMemory::new());
        let [path, missing] =
            ["raw/a.parquet", "raw/b.parquet"].map(object_store::path::Path::from);
        store.put(&path, bytes.into()).await.unwrap();
        let file =
            TableFile::open(FileBytes::Object(Arc::clone(&store), path), tail).await.unwrap();
        let mut samples = DayBuffer::default();
        let mut reader = file.samples_of::<Floats>(0, std::iter::once(99..100), &[]).unwrap();
        assert_eq!(reader.next(&mut samples).await.unwrap(), Some(99));
        assert_eq!(
            bits(vec![(labels(&[]), samples)]),
            bits(vec![(labels(&[]), series[99].1.clone())])
        );
        let error = TableFile::open(FileBytes::Object(store, missing), tail).await.unwrap_err();
        let failure = model::Failure::from(error);
        assert_eq!(failure.id, "err-varve-archive-file-missing");
        assert!(failure.message.starts_with("the archive's store failed to read raw/b.parquet: "));
    });
}

#[test]
fn a_file_in_a_store_is_verified_to_its_last_byte() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let (bytes, tail, series) = file();
        let store: Arc<dyn object_store::ObjectStore> =
            Arc::new(object_store::memory::InMemory::new());
        let path = object_store::path::Path::from("raw/a.parquet");
        let verified = async |bytes: Vec<u8>| {
            store.put(&path, bytes.into()).await.unwrap();
            verify(FileBytes::Object(Arc::clone(&store), path.clone()), tail).await
        };
        assert_eq!(verified(bytes.clone()).await.unwrap(), i64::try_from(series.len()).unwrap());
        for i in 0..100 {
            let mut damaged = bytes.clone();
            damaged[bytes.len() * i / 100] ^= 1;
            assert!(matches!(verified(damaged).await, Err(FileError::Damaged { .. })), "{i}");
        }
        let said = verified(bytes[1..].to_vec()).await.unwrap_err().to_string();
        let expected =
            format!("it has {} bytes, but {} were written", bytes.len() - 1, bytes.len());
        assert!(said.contains(&expected), "{said}");
    });
}
