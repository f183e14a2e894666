//! A temporary file with sorted runs of series. It has no name, so not even a crash leaves it behind.
//!
//! ```text
//!  series:  length u32 │ CRC-32C u32 │ ref u32 │ length of the tenant u32 │ tenant │ labels
//! ```
//!
//! The first two fields describe the rest. Without the checksum, a flipped bit could archive samples under other labels.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use head::ClosedSeries;
use model::codec::FieldReader;
use model::{Labels, SeriesRef, TenantId};

/// The size of a stored series without its tenant and labels.
const FIXED_BYTES: usize = 16;
/// The least memory for reading a run. It limits the number of runs.
const READER_BYTES_MIN: usize = 1 << 10;
/// The most bytes that are read or written at a time.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// The file, which is created with its first run.
#[derive(Debug)]
pub(super) struct RunFile {
    directory: PathBuf,
    file: Option<Arc<File>>,
    runs: Vec<Range<u64>>,
    /// The disk space that further runs may take.
    free_bytes: u64,
    /// The memory of the readers of all runs.
    readers_bytes: usize,
}

/// Reads the series of one run.
#[derive(Debug)]
pub(super) struct RunReader(BufReader<FileRange>);

/// The unread part of a run.
#[derive(Debug)]
struct FileRange {
    file: Arc<File>,
    range: Range<u64>,
}

impl RunFile {
    pub(super) const fn new(directory: PathBuf, free_bytes: u64, readers_bytes: usize) -> Self {
        Self { directory, file: None, runs: Vec::new(), free_bytes, readers_bytes }
    }

    /// Whether there is disk space for `run`, and memory to read it beside the others.
    pub(super) fn has_room_for(&self, run: &[ClosedSeries]) -> bool {
        self.runs.len() < self.readers_bytes / READER_BYTES_MIN
            && stored_bytes(run) <= self.free_bytes
    }

    /// Adds a run.
    ///
    /// # Errors
    /// When the file cannot be written. It has no room from then on, and earlier runs can still be read.
    pub(super) fn append(&mut self, run: &[ClosedSeries]) -> io::Result<()> {
        let free_bytes = std::mem::take(&mut self.free_bytes);
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(Arc::new(tempfile::tempfile_in(&self.directory)?)),
        };
        let mut out = BufWriter::with_capacity(BUFFER_BYTES_MAX, file.as_ref());
        let mut record = Vec::new();
        for series in run {
            encode(series, &mut record)?;
            out.write_all(&length_of(&record)?)?;
            out.write_all(&crc32c::crc32c(&record).to_le_bytes())?;
            out.write_all(&record)?;
        }
        out.flush()?;
        let start = self.runs.last().map_or(0, |last| last.end);
        let bytes = stored_bytes(run);
        self.runs.push(start..start + bytes);
        self.free_bytes = free_bytes.saturating_sub(bytes);
        Ok(())
    }

    /// A reader for each run. The file is deleted with the last one.
    pub(super) fn into_readers(self) -> impl Iterator<Item = RunReader> {
        // The other half is for the series that was read last.
        let buffer_bytes = (self.readers_bytes / self.runs.len().max(1) / 2).min(BUFFER_BYTES_MAX);
        self.runs.into_iter().filter_map(move |range| {
            let file = Arc::clone(self.file.as_ref()?);
            Some(RunReader(BufReader::with_capacity(buffer_bytes, FileRange { file, range })))
        })
    }
}

impl RunReader {
    /// The next series, or `None` after the last one.
    ///
    /// # Errors
    /// When the file cannot be read, or is damaged.
    pub(super) fn next(&mut self) -> io::Result<Option<ClosedSeries>> {
        let left_bytes = self.0.get_ref().left_bytes() + self.0.buffer().len();
        if left_bytes == 0 {
            return Ok(None);
        }
        let length = self.read_u32()? as usize;
        let checksum = self.read_u32()?;
        let mut record = vec![0; length.min(left_bytes)];
        self.0.read_exact(&mut record)?;
        let is_intact = crc32c::crc32c(&record) == checksum;
        let series = is_intact.then(|| decode(&record)).flatten();
        series.map(Some).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "it is damaged"))
    }

    fn read_u32(&mut self) -> io::Result<u32> {
        let mut bytes = [0; 4];
        self.0.read_exact(&mut bytes)?;
        Ok(u32::from_le_bytes(bytes))
    }
}

impl FileRange {
    fn left_bytes(&self) -> usize {
        usize::try_from(self.range.end - self.range.start).unwrap_or(usize::MAX)
    }
}

impl Read for FileRange {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(self.left_bytes());
        let read = self.file.read_at(&mut buffer[..length], self.range.start)?;
        self.range.start += read as u64;
        Ok(read)
    }
}

fn stored_bytes(run: &[ClosedSeries]) -> u64 {
    let texts = run.iter().map(|it| it.tenant.as_str().len() + it.labels.encoded().len());
    texts.map(|bytes| (FIXED_BYTES + bytes) as u64).sum()
}

fn length_of(bytes: &[u8]) -> io::Result<[u8; 4]> {
    u32::try_from(bytes.len()).map(u32::to_le_bytes).map_err(io::Error::other)
}

fn encode(series: &ClosedSeries, record: &mut Vec<u8>) -> io::Result<()> {
    let tenant = series.tenant.as_str().as_bytes();
    record.clear();
    record.extend_from_slice(&series.series.0.to_le_bytes());
    record.extend_from_slice(&length_of(tenant)?);
    record.extend_from_slice(tenant);
    record.extend_from_slice(series.labels.encoded());
    Ok(())
}

fn decode(record: &[u8]) -> Option<ClosedSeries> {
    let mut fields = FieldReader(record);
    let series = SeriesRef(fields.u32().ok()?);
    let tenant_bytes = fields.u32().ok()? as usize;
    let tenant = TenantId::new(fields.text(tenant_bytes).ok()?).ok()?;
    Some(ClosedSeries { tenant, labels: Labels::from_encoded(fields.0).ok()?, series })
}

#[cfg(test)]
mod tests {
    use head::testing::labels;

    use super::*;

    fn run() -> Vec<ClosedSeries> {
        let tenants = [TenantId::anonymous(), TenantId::new("other").unwrap()];
        let labels = labels(&[("__name__", "up"), ("job", "größe")]);
        let series = |(tenant, number)| ClosedSeries {
            tenant,
            labels: labels.clone(),
            series: SeriesRef(number),
        };
        tenants.into_iter().zip(7..).map(series).collect()
    }

    /// Stores [`run`], lets `change` alter the file, and reads it.
    fn read_after(change: impl FnOnce(&File)) -> io::Result<Vec<ClosedSeries>> {
        let directory = tempfile::tempdir().unwrap();
        let mut file = RunFile::new(directory.path().to_owned(), u64::MAX, 1 << 20);
        file.append(&run()).unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        change(file.file.as_ref().unwrap());
        let mut reader = file.into_readers().next().unwrap();
        std::iter::from_fn(|| reader.next().transpose()).collect()
    }

    #[test]
    fn a_run_is_read_as_it_was_written_or_not_at_all() {
        assert_eq!(read_after(|_| ()).unwrap(), run());
        for at in 0..stored_bytes(&run()) {
            let flip = |file: &File| {
                let mut byte = [0];
                file.read_exact_at(&mut byte, at).unwrap();
                file.write_all_at(&[byte[0] ^ 1], at).unwrap();
            };
            assert!(read_after(flip).is_err(), "a flipped bit in byte {at}");
            assert!(read_after(|file| file.set_len(at).unwrap()).is_err(), "cut at byte {at}");
        }
    }

    #[test]
    fn runs_are_limited_by_disk_space_and_by_the_memory_to_read_them() {
        let directory = tempfile::tempdir().unwrap();
        let run_bytes = stored_bytes(&run());
        for (free_bytes, readers, expected) in [(3 * run_bytes + 1, 9, 3), (u64::MAX, 5, 5)] {
            let readers_bytes = readers * READER_BYTES_MIN;
            let mut file = RunFile::new(directory.path().to_owned(), free_bytes, readers_bytes);
            while file.has_room_for(&run()) {
                file.append(&run()).unwrap();
            }
            assert_eq!(file.into_readers().count(), expected);
        }
    }
}
