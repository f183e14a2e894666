//! Writes a block. It gets its final name only when all its files are on disk, so a crash leaves no partial block.

mod index;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use model::chunk::prometheus::EncodedChunk;
use model::varint::put_uvarint;
use model::{Labels, TimeRange};

use crate::{
    BlockLineage, BlockMeta, BlockStats, IndexedChunk, ThanosMeta, Ulid, segments, tombstones,
};

/// The size at which the next segment starts, as in Prometheus.
const SEGMENT_BYTES: u64 = 512 << 20;

/// Writes one block. Chunks go to disk at once; the labels and about 10 bytes a chunk stay in memory.
#[derive(Debug)]
pub struct TsdbWriter {
    parent: PathBuf,
    directory: PathBuf,
    meta: BlockMeta,
    segment: OutputFile,
    segment_number: u64,
    pub(crate) segment_bytes: u64,
    /// The chunks of each call of `add`, encoded as in the index.
    series: BTreeMap<Labels, Vec<u8>>,
}

#[derive(Debug)]
struct OutputFile {
    path: PathBuf,
    file: BufWriter<File>,
    position: u64,
}

impl TsdbWriter {
    /// Starts a block in `parent`, in a directory that Prometheus ignores. Dropping the writer removes it.
    ///
    /// # Errors
    /// When the directory cannot be created.
    pub fn create(parent: &Path, ulid: Ulid) -> io::Result<Self> {
        let directory = parent.join(format!("{ulid}.tmp-for-creation"));
        if directory.exists() {
            fs::remove_dir_all(&directory).map_err(at(&directory))?;
        }
        fs::create_dir_all(directory.join(segments::DIRECTORY)).map_err(at(&directory))?;
        let meta = BlockMeta {
            ulid,
            min_time: i64::MAX,
            max_time: i64::MIN,
            stats: BlockStats::default(),
            compaction: BlockLineage { level: 1, sources: vec![ulid], ..BlockLineage::default() },
            version: 1,
            thanos: ThanosMeta::default(),
        };
        Ok(Self {
            parent: parent.to_owned(),
            segment: create_segment(&directory, 0)?,
            directory,
            meta,
            segment_number: 0,
            segment_bytes: SEGMENT_BYTES,
            series: BTreeMap::new(),
        })
    }

    /// Adds chunks. Series may come in any order, and again with other time ranges.
    ///
    /// # Errors
    /// When the disk fails or is full.
    pub fn add(&mut self, labels: &Labels, chunks: &[EncodedChunk]) -> io::Result<()> {
        let (mut indexed, mut header) = (Vec::with_capacity(chunks.len()), Vec::new());
        for chunk in chunks {
            if self.segment.position >= self.segment_bytes {
                self.segment.sync()?;
                self.segment_number += 1;
                self.segment = create_segment(&self.directory, self.segment_number)?;
            }
            let reference = self.segment_number << 32 | self.segment.position;
            indexed.push(IndexedChunk {
                range: TimeRange::new(chunk.first_ms, chunk.last_ms),
                reference,
            });
            header.clear();
            put_uvarint(&mut header, chunk.bytes.len() as u64);
            self.segment.record(&header, &[&[chunk.encoding as u8], &chunk.bytes])?;
            let samples = chunk.bytes.first_chunk().map_or(0, |it| u16::from_be_bytes(*it));
            self.meta.stats.num_samples += u64::from(samples);
            self.meta.stats.num_chunks += 1;
            self.meta.min_time = self.meta.min_time.min(chunk.first_ms);
            self.meta.max_time = self.meta.max_time.max(chunk.last_ms.saturating_add(1));
        }
        if !indexed.is_empty() {
            index::put_chunks(self.series.entry(labels.clone()).or_default(), &indexed);
        }
        Ok(())
    }

    /// Completes the block. Without samples, it returns `None` and leaves no directory.
    ///
    /// # Errors
    /// When the disk fails or is full, the block exists, or chunks of a series overlap.
    pub fn finish(mut self) -> io::Result<Option<BlockMeta>> {
        if self.series.is_empty() {
            return Ok(None);
        }
        self.segment.sync()?;
        self.meta.stats.num_series = self.series.len() as u64;
        let create = |name: &str| OutputFile::create(self.directory.join(name));
        index::write(&mut create(crate::index::FILE)?, &self.series)?;
        let mut file = create(tombstones::FILE)?;
        file.write(&tombstones::MAGIC.to_be_bytes())?;
        file.record(&[1], &[])?;
        file.sync()?;
        let mut file = create(BlockMeta::FILE)?;
        file.write(&serde_json::to_vec_pretty(&self.meta)?)?;
        file.sync()?;
        sync_directory(&self.directory.join(segments::DIRECTORY))?;
        sync_directory(&self.directory)?;
        let block = self.parent.join(self.meta.ulid.to_string());
        fs::rename(&self.directory, &block).map_err(at(&block))?;
        sync_directory(&self.parent)?;
        Ok(Some(self.meta.clone()))
    }
}

impl Drop for TsdbWriter {
    fn drop(&mut self) {
        // It is gone after `finish`, and Prometheus removes it at startup if this fails.
        let _ = fs::remove_dir_all(&self.directory);
    }
}

impl OutputFile {
    fn create(path: PathBuf) -> io::Result<Self> {
        let file = BufWriter::with_capacity(256 << 10, File::create(&path).map_err(at(&path))?);
        Ok(Self { path, file, position: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.position += bytes.len() as u64;
        self.file.write_all(bytes).map_err(at(&self.path))
    }

    /// Writes a header, a body and the checksum of the body.
    fn record(&mut self, header: &[u8], body: &[&[u8]]) -> io::Result<()> {
        self.write(header)?;
        body.iter().try_for_each(|part| self.write(part))?;
        let checksum = body.iter().fold(0, |sum, part| crc32c::crc32c_append(sum, part));
        self.write(&checksum.to_be_bytes())
    }

    fn align(&mut self, alignment: u64) -> io::Result<()> {
        (self.position..self.position.next_multiple_of(alignment))
            .try_for_each(|_| self.write(&[0]))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.flush().and_then(|()| self.file.get_ref().sync_all()).map_err(at(&self.path))
    }
}

fn create_segment(directory: &Path, number: u64) -> io::Result<OutputFile> {
    let mut file = OutputFile::create(directory.join(segments::file_name(number)))?;
    file.write(&segments::MAGIC.to_be_bytes())?;
    file.write(&[1, 0, 0, 0])?;
    Ok(file)
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(at(path))
}

fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
