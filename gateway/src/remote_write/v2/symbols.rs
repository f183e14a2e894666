//! The texts of a request of remote write 2.0, and the numbers that stand for them.

use exposition::protobuf::{MessageReader, ProtobufError, low32};
use model::Failure;
use model::labels::METRIC_NAME;

use super::super::{DecodeError, Reserve};
use crate::batch::ByteRange;
use crate::labels::SentLabels;
use crate::series_cache::{Fingerprint, LabelHasher};

/// Symbols of one request. A Prometheus sends some thousands; each may have two bytes in a body, and takes
/// [`SYMBOL_BYTES`] in memory.
const SYMBOLS_MAX: usize = 1 << 20;

const SYMBOL_BYTES: usize = size_of::<ByteRange>() + size_of::<Fingerprint>();

/// Symbols for which memory is set aside at once.
const SYMBOLS_AT_ONCE: usize = 1 << 14;

/// Where the texts stand in the body, and their hashes.
#[derive(Debug, Default)]
pub(super) struct SymbolTable {
    texts: Vec<ByteRange>,
    hashes: Vec<Fingerprint>,
    /// The symbol that is `__name__`.
    name: Option<u32>,
}

/// Bytes of hashes that are hashed at once; a series of usual size has some hundred.
const HASHES_BYTES_MAX: usize = 1 << 14;

/// Numbers of symbols, as protobuf packs them.
#[derive(Debug, Clone)]
pub(super) struct Refs<'a>(MessageReader<'a>);

impl SymbolTable {
    /// Reads the table of a body, wherever its parts stand. Returns where something else begins.
    pub(super) fn read(&mut self, body: &[u8], reserve: Reserve<'_>) -> Result<usize, Failure> {
        self.texts.clear();
        self.hashes.clear();
        self.name = None;
        let (mut reader, mut others) = (MessageReader::new(body, 0), None);
        loop {
            let start = reader.offset();
            if reader.short_message(5).is_some() {
                others.get_or_insert(start);
                continue;
            }
            let Some(tag) = reader.tag().map_err(DecodeError::ProtobufV2)? else { break };
            if tag.field != 4 {
                others.get_or_insert(start);
                reader.skip(tag).map_err(DecodeError::ProtobufV2)?;
                continue;
            }
            let text = reader.message(tag).map_err(DecodeError::ProtobufV2)?;
            let symbols = self.texts.len();
            if symbols == SYMBOLS_MAX {
                return Err(DecodeError::TooManySymbols { limit: SYMBOLS_MAX }.into());
            }
            if symbols.is_multiple_of(SYMBOLS_AT_ONCE) {
                reserve(SYMBOLS_AT_ONCE * SYMBOL_BYTES)?;
            }
            if self.name.is_none() && text.rest() == METRIC_NAME.as_bytes() {
                self.name = u32::try_from(symbols).ok();
            }
            self.texts.push(text.range());
        }
        let found = match self.texts.first() {
            None => "it has no symbols",
            Some(first) if !first.is_empty() => "the first symbol is not empty",
            Some(_) => return Ok(others.unwrap_or(body.len())),
        };
        Err(DecodeError::Symbols { found }.into())
    }

    /// Hashes all texts, unless that has been done.
    pub(super) fn hash(&mut self, body: &[u8], hasher: &LabelHasher<'_>) {
        if self.hashes.is_empty() {
            self.hashes.extend(self.texts.iter().map(|text| hasher.fingerprint(text.of(body))));
        }
    }

    /// Where the text of a symbol stands; nowhere if there is no such symbol.
    pub(super) fn at(&self, symbol: u32) -> ByteRange {
        self.texts.get(symbol as usize).copied().unwrap_or_default()
    }

    /// The hash of a symbol's text, once texts are hashed.
    #[inline]
    pub(super) fn hash_of(&self, symbol: u32) -> Option<Fingerprint> {
        self.hashes.get(symbol as usize).copied()
    }

    pub(super) fn has(&self, symbol: u32) -> bool {
        (symbol as usize) < self.texts.len()
    }

    pub(super) const fn len(&self) -> usize {
        self.texts.len()
    }

    /// Writes the hashes of a series' labels to `out`, to be hashed themselves, and returns the symbol of its metric name, if it has one. `None`
    /// when `refs` do not name labels.
    #[inline]
    pub(super) fn gather_hashes(
        &self,
        refs: Refs<'_>,
        hasher: &LabelHasher<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Option<u32>>, ProtobufError> {
        match self.gather_usual(refs.0.rest(), out) {
            Some(metric) => Ok(Some(metric)),
            None => self.gather_any(refs, hasher, out),
        }
    }

    /// The same if there are few refs, none of more than two bytes, and all is well with them. A result that may be an error goes
    /// through memory, and a series has twenty numbers.
    #[inline]
    #[expect(clippy::option_option, reason = "as gather_hashes, which passes it on")]
    fn gather_usual(&self, mut packed: &[u8], out: &mut Vec<u8>) -> Option<Option<u32>> {
        if packed.len() * size_of::<Fingerprint>() > HASHES_BYTES_MAX {
            return None;
        }
        out.clear();
        let mut metric = None;
        while !packed.is_empty() {
            let (name, rest) = short_ref(packed)?;
            let (value, rest) = short_ref(rest)?;
            out.extend_from_slice(&self.hash_of(name)?.with_value(self.hash_of(value)?).to_bytes());
            if Some(name) == self.name {
                metric = Some(value);
            }
            packed = rest;
        }
        Some(metric)
    }

    #[cold]
    fn gather_any(
        &self,
        mut refs: Refs<'_>,
        hasher: &LabelHasher<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Option<u32>>, ProtobufError> {
        out.clear();
        let mut metric = None;
        while let Some(name) = refs.next() {
            let (name, Some(value)) = (name?, refs.next()) else { return Ok(None) };
            let value = value?;
            let hash = |symbol: u32| self.hashes.get(symbol as usize);
            let (Some(name_hash), Some(value_hash)) = (hash(name), hash(value)) else {
                return Ok(None);
            };
            // However many labels a series has, they take no more memory than this.
            if out.len() >= HASHES_BYTES_MAX {
                let hash = hasher.fingerprint(out);
                out.clear();
                out.extend_from_slice(&hash.to_bytes());
            }
            // One hash a label: those of 15 labels are still short enough for the fast path of xxh3.
            out.extend_from_slice(&name_hash.with_value(*value_hash).to_bytes());
            if Some(name) == self.name {
                metric = Some(value);
            }
        }
        Ok(Some(metric))
    }

    /// The labels that `refs` name.
    pub(super) fn labels<'b>(
        &self,
        body: &'b [u8],
        mut refs: Refs<'_>,
    ) -> Result<SentLabels<'b>, ProtobufError> {
        let text = |symbol| self.at(symbol).of(body);
        SentLabels::gather(std::iter::from_fn(|| {
            let (name, value) = (refs.next()?, refs.next()?);
            Some(name.and_then(|name| Ok((text(name), text(value?)))))
        }))
    }

    /// Bytes that are kept between requests.
    pub(super) const fn kept_bytes(&self) -> usize {
        self.texts.capacity() * size_of::<ByteRange>()
            + self.hashes.capacity() * size_of::<Fingerprint>()
    }
}

impl<'a> Refs<'a> {
    /// The numbers in a packed field.
    pub(super) const fn new(packed: &'a [u8], base: usize) -> Self {
        Self(MessageReader::new(packed, base))
    }
}

impl Iterator for Refs<'_> {
    type Item = Result<u32, ProtobufError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.0.rest().is_empty() {
            return None;
        }
        Some(self.0.varint().map(low32))
    }
}

/// The first number of a packed field if it has one byte or two, and what follows it.
#[inline]
fn short_ref(packed: &[u8]) -> Option<(u32, &[u8])> {
    match *packed {
        // The two lengths come in no order that the CPU could learn, so they take the same branch.
        [low, high, ..] if low & high < 0x80 => {
            let is_long = low >> 7;
            let number = u32::from(low & 0x7f) | u32::from(high & is_long.wrapping_neg()) << 7;
            Some((number, &packed[1 + usize::from(is_long)..]))
        }
        [low @ 0..0x80] => Some((low.into(), &[])),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert_eq, prop_oneof, proptest};

    use super::*;
    use crate::remote_write::tests::routes;
    use crate::series_cache::SeriesCache;

    proptest! {
        #[test]
        fn usual_refs_have_the_hashes_that_any_have(
            packed in prop::collection::vec(prop_oneof![4 => 0..3_u8, 1 => any::<u8>()], 0..24),
        ) {
            let cache = SeriesCache::new(1, routes());
            let hasher = cache.target_hasher(b"a");
            let hashes = (0..300_u32).map(|text| hasher.fingerprint(&text.to_le_bytes())).collect();
            let symbols = SymbolTable { texts: Vec::new(), hashes, name: Some(1) };
            let (mut usual, mut plain) = (Vec::new(), Vec::new());
            let expected = symbols.gather_any(Refs::new(&packed, 0), &hasher, &mut plain);
            if let Some(metric) = symbols.gather_usual(&packed, &mut usual) {
                prop_assert_eq!((Some(Some(metric)), usual), (expected.ok(), plain));
            }
        }
    }
}
