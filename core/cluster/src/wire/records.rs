//! Records and what rulers own, as messages and back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use model::codec::FieldReader;
use model::records::limits::RECORDS_MAX;
use model::records::{Record, RecordEvent, RecordRefusal, RecordSet, RecordWrite};
use proto::records as pb;

use super::{MessageError, PIECE_BYTES, wrong};

/// The most records that one piece of news may have: all there can be, and as many that have ended.
const NEWS_RECORDS_MAX: usize = 2 * RECORDS_MAX;

/// News on its way out, piece by piece.
struct Pages {
    puts: vec::IntoIter<Record>,
    deletes: vec::IntoIter<Arc<str>>,
    revision: u64,
    is_all: bool,
    has_ended: bool,
}

/// News that comes in pieces.
#[derive(Debug, Default)]
pub(crate) struct RecordPageReader {
    puts: Vec<Record>,
    deletes: Vec<Arc<str>>,
}

/// News in pieces of about a mebibyte.
pub(crate) fn encode_event(event: RecordEvent) -> impl Iterator<Item = pb::RecordPage> + Send {
    let (puts, deletes, revision, is_all) = match event {
        RecordEvent::All(RecordSet { records, revision }) => (records, Vec::new(), revision, true),
        RecordEvent::Changed { puts, deletes, revision } => (puts, deletes, revision, false),
    };
    let (puts, deletes) = (puts.into_iter(), deletes.into_iter());
    Pages { puts, deletes, revision, is_all, has_ended: false }
}

/// A write as the message that asks for it.
pub(crate) fn encode_write(cluster: Bytes, write: &RecordWrite) -> pb::WriteRequest {
    let mut bytes = Vec::new();
    write.encode(&mut bytes);
    pb::WriteRequest { cluster, write: bytes.into() }
}

/// Undoes [`encode_write`]; whose cluster it is has been looked at before.
pub(crate) fn decode_write(request: &pb::WriteRequest) -> Result<RecordWrite, MessageError> {
    let write = RecordWrite::decode(&mut FieldReader(&request.write));
    write.map_err(|error| wrong(format!("its write cannot be read: {error}")))
}

/// What became of a write.
pub(crate) fn encode_written(written: Result<u64, RecordRefusal>) -> pb::WriteReply {
    use pb::write_reply::Outcome;
    let outcome = match written {
        Ok(revision) => Outcome::Revision(revision),
        Err(RecordRefusal::Fenced { unit }) => Outcome::FencedUnit(unit.to_string()),
        Err(RecordRefusal::Conflict { key }) => Outcome::ConflictingKey(key),
    };
    pb::WriteReply { outcome: Some(outcome) }
}

/// Undoes [`encode_written`].
pub(crate) fn decode_written(
    reply: pb::WriteReply,
) -> Result<Result<u64, RecordRefusal>, MessageError> {
    use pb::write_reply::Outcome;
    match reply.outcome {
        Some(Outcome::Revision(revision)) => Ok(Ok(revision)),
        Some(Outcome::FencedUnit(unit)) => Ok(Err(RecordRefusal::Fenced { unit: unit.into() })),
        Some(Outcome::ConflictingKey(key)) => Ok(Err(RecordRefusal::Conflict { key })),
        None => Err(MessageError::newer("an outcome of a write")),
    }
}

/// The units of a ruler, with their terms.
pub(crate) fn decode_units(list: pb::UnitList) -> BTreeMap<Arc<str>, u64> {
    list.units.into_iter().map(|unit| (unit.key.into(), unit.term)).collect()
}

impl Iterator for Pages {
    type Item = pb::RecordPage;

    fn next(&mut self) -> Option<pb::RecordPage> {
        if self.has_ended {
            return None;
        }
        let (mut puts, mut deletes, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < PIECE_BYTES {
            if let Some(Record { key, value, revision }) = self.puts.next() {
                bytes += key.len() + value.len();
                puts.push(pb::Record { key: key.to_string(), value, revision });
            } else if let Some(key) = self.deletes.next() {
                bytes += key.len();
                deletes.push(key.to_string());
            } else {
                self.has_ended = true;
                break;
            }
        }
        let (revision, is_all, has_more) = (self.revision, self.is_all, !self.has_ended);
        Some(pb::RecordPage { puts, deletes, revision, is_all, has_more })
    }
}

impl RecordPageReader {
    /// Takes the next piece. Returns the news once it is complete.
    pub(crate) fn take(
        &mut self,
        page: pb::RecordPage,
    ) -> Result<Option<RecordEvent>, MessageError> {
        let pb::RecordPage { puts, deletes, revision, is_all, has_more } = page;
        let record =
            |it: pb::Record| Record { key: it.key.into(), value: it.value, revision: it.revision };
        self.puts.extend(puts.into_iter().map(record));
        self.deletes.extend(deletes.into_iter().map(Arc::from));
        if self.puts.len() + self.deletes.len() > NEWS_RECORDS_MAX {
            return Err(wrong("it has too many records"));
        }
        if has_more {
            return Ok(None);
        }
        let Self { puts, deletes } = std::mem::take(self);
        Ok(Some(if is_all {
            RecordEvent::All(RecordSet { records: puts, revision })
        } else {
            RecordEvent::Changed { puts, deletes, revision }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(event: RecordEvent) -> (usize, Option<RecordEvent>) {
        let (mut reader, mut pages, mut read) = (RecordPageReader::default(), 0, None);
        for page in encode_event(event) {
            assert_eq!(read, None, "the last piece says that it is the last");
            read = reader.take(page).unwrap();
            pages += 1;
        }
        (pages, read)
    }

    #[test]
    fn news_of_any_size_comes_in_pieces_and_is_whole_again() {
        let record = |at: u64| Record {
            key: format!("alert/{at}").into(),
            value: vec![7; 60_000].into(),
            revision: at,
        };
        let puts: Vec<Record> = (1..=40).map(record).collect();
        let all = RecordEvent::All(RecordSet { records: puts.clone(), revision: 50 });
        assert_eq!(read(all.clone()), (3, Some(all)));
        let deletes = vec!["a".into(), "b".into()];
        let changed = RecordEvent::Changed { puts, deletes, revision: 51 };
        assert_eq!(read(changed.clone()), (3, Some(changed)));
        let (puts, deletes) = (Vec::new(), Vec::new());
        let nothing = RecordEvent::Changed { puts, deletes, revision: 52 };
        assert_eq!(read(nothing.clone()), (1, Some(nothing)));
    }

    #[test]
    fn what_became_of_a_write_is_told() {
        for written in [
            Ok(7),
            Err(RecordRefusal::Fenced { unit: "unit/a".into() }),
            Err(RecordRefusal::Conflict { key: "a".to_owned() }),
        ] {
            assert_eq!(decode_written(encode_written(written.clone())), Ok(written));
        }
        assert!(decode_written(pb::WriteReply::default()).is_err());
    }
}
