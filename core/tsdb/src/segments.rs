//! Reads chunks from the segment files in `chunks/`.

use crate::files::BufferedFile;
use crate::{BlockFiles, FormatProblem, IndexedChunk, TsdbError};

pub(crate) const DIRECTORY: &str = "chunks";
pub(crate) const MAGIC: u32 = 0x85bd_40dd;

/// Reads chunks in any order; fastest in that of the index.
#[derive(Debug)]
pub struct SegmentReader<'a> {
    files: &'a dyn BlockFiles,
    current: Option<(u64, BufferedFile<'a>)>,
}

pub(crate) fn file_name(segment: u64) -> String {
    format!("{DIRECTORY}/{:06}", segment + 1)
}

impl<'a> SegmentReader<'a> {
    /// Reads nothing yet.
    #[must_use]
    pub fn new(files: &'a dyn BlockFiles) -> Self {
        Self { files, current: None }
    }

    /// Passes the encoding and the bytes of a chunk to `decode`.
    ///
    /// # Errors
    /// When the chunk cannot be read, is damaged, or is rejected by `decode`.
    pub fn read(
        &mut self,
        chunk: &IndexedChunk,
        decode: impl FnOnce(u8, &[u8]) -> Result<(), FormatProblem>,
    ) -> Result<(), TsdbError> {
        let (segment, offset) = (chunk.reference >> 32, chunk.reference & u64::from(u32::MAX));
        let file = match &mut self.current {
            Some((number, file)) if *number == segment => file,
            current => &mut current.insert((segment, open(self.files, segment)?)).1,
        };
        let (header, length) = file.length(offset)?;
        let record = file.checked(offset, header, 1 + length)?;
        decode(record[0], &record[1..]).map_err(|problem| problem.at(&file.name, offset))
    }
}

fn open(files: &dyn BlockFiles, segment: u64) -> Result<BufferedFile<'_>, TsdbError> {
    let mut file = BufferedFile::open(files, &file_name(segment))?;
    match file.version(MAGIC)? {
        1 => Ok(file),
        version => Err(FormatProblem::Version(version).at(&file.name, 0)),
    }
}
