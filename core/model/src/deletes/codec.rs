//! The encoding of the list, described in `docs/internals/formats/delete_list.md`.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{ArchivePurge, Delete, DeleteList, DeleteState, PurgeCounts};
use crate::codec::{CodecError, FieldReader, put_count, put_counted};
use crate::{MatchOp, Matcher, TenantId, TimeRange};

const FORMAT: u8 = 1;

impl DeleteList {
    /// The list as logs, checkpoints and the archive store it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        out.extend(self.version.to_le_bytes());
        out.extend(self.last_id.to_le_bytes());
        put_count(&mut out, self.deletes.len());
        self.deletes.iter().for_each(|delete| put_delete(&mut out, delete));
        let sum = checksum(&out);
        out.extend(sum.to_le_bytes());
        out
    }

    /// Reads exactly what [`Self::encode`] has written.
    ///
    /// # Errors
    /// When it is damaged, or of a newer format.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let (body, found) = bytes.split_last_chunk::<4>().ok_or(CodecError::Cut)?;
        let (found, computed) = (u32::from_le_bytes(*found), checksum(body));
        if found != computed {
            return Err(CodecError::Checksum { found, computed });
        }
        let mut fields = FieldReader(body);
        let [format] = fields.take()?;
        if format != FORMAT {
            return Err(CodecError::Version(format));
        }
        Ok(Self {
            version: fields.u64()?,
            last_id: fields.u64()?,
            deletes: fields.counted(|fields| take_delete(fields).map(Arc::new))?,
        })
    }
}

impl Delete {
    pub(super) fn encoded_bytes(&self) -> usize {
        let mut out = Vec::new();
        put_delete(&mut out, self);
        out.len()
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    let [a, b, c, d, ..] = xxh3_64(bytes).to_le_bytes();
    u32::from_le_bytes([a, b, c, d])
}

fn put_delete(out: &mut Vec<u8>, delete: &Delete) {
    out.extend(delete.id.to_le_bytes());
    put_variant(out, &DeleteState::ALL, &delete.state);
    put_counted(out, delete.tenant.as_str().as_bytes());
    put_counted(out, delete.user.as_bytes());
    put_count(out, delete.selectors.len());
    for selector in &delete.selectors {
        put_count(out, selector.len());
        for matcher in selector {
            put_variant(out, &MatchOp::ALL, &matcher.op());
            put_counted(out, matcher.name().as_bytes());
            put_counted(out, matcher.value().as_bytes());
        }
    }
    for range in [delete.range, delete.requested_range] {
        out.extend(range.start_ms.to_le_bytes());
        out.extend(range.end_ms.to_le_bytes());
    }
    let ended_ms = delete.ended_ms.unwrap_or(i64::MIN);
    for ms in [delete.requested_ms, delete.purge_at_ms, delete.changed_ms, ended_ms] {
        out.extend(ms.to_le_bytes());
    }
    for version in [delete.heads_clean_version, delete.ended_version] {
        out.extend(version.unwrap_or(0).to_le_bytes());
    }
    put_purge_counts(out, delete.heads);
    out.extend(delete.archive.files.to_le_bytes());
    out.extend(delete.archive.samples.into_iter().flat_map(u64::to_le_bytes));
}

fn take_delete(fields: &mut FieldReader<'_>) -> Result<Delete, CodecError> {
    Ok(Delete {
        id: fields.u64()?,
        state: take_variant(fields, &DeleteState::ALL)?,
        tenant: TenantId::new(fields.counted_text()?).map_err(|_| CodecError::Cut)?,
        user: fields.counted_text()?.to_owned(),
        selectors: fields.counted(|fields| fields.counted(take_matcher))?,
        range: TimeRange::new(fields.i64()?, fields.i64()?),
        requested_range: TimeRange::new(fields.i64()?, fields.i64()?),
        requested_ms: fields.i64()?,
        purge_at_ms: fields.i64()?,
        changed_ms: fields.i64()?,
        ended_ms: Some(fields.i64()?).filter(|ms| *ms != i64::MIN),
        heads_clean_version: Some(fields.u64()?).filter(|version| *version != 0),
        ended_version: Some(fields.u64()?).filter(|version| *version != 0),
        heads: take_purge_counts(fields)?,
        archive: ArchivePurge {
            files: fields.u64()?,
            samples: [fields.u64()?, fields.u64()?, fields.u64()?, fields.u64()?],
        },
    })
}

fn take_matcher(fields: &mut FieldReader<'_>) -> Result<Matcher, CodecError> {
    let op = take_variant(fields, &MatchOp::ALL)?;
    Matcher::new(fields.counted_text()?, op, fields.counted_text()?).map_err(|_| CodecError::Cut)
}

fn put_purge_counts(out: &mut Vec<u8>, counts: PurgeCounts) {
    out.extend(counts.series.to_le_bytes());
    out.extend(counts.samples.to_le_bytes());
}

fn take_purge_counts(fields: &mut FieldReader<'_>) -> Result<PurgeCounts, CodecError> {
    Ok(PurgeCounts { series: fields.u64()?, samples: fields.u64()? })
}

fn put_variant<T: PartialEq>(out: &mut Vec<u8>, all: &[T], variant: &T) {
    out.extend((0_u8..).zip(all).find(|(_, it)| *it == variant).map(|(number, _)| number));
}

fn take_variant<T: Copy>(fields: &mut FieldReader<'_>, all: &[T]) -> Result<T, CodecError> {
    let [number] = fields.take()?;
    all.get(usize::from(number)).copied().ok_or(CodecError::Kind(number))
}
