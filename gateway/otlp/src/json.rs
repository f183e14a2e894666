//! Transcodes an OTLP/JSON request to protobuf, so that there is only one decoder.
//!
//! It reads the text once, without recursion or a tree, and in steps, between which the caller can reserve memory and
//! yield. `serde_json` cannot pause, and does not parse all floats exactly with the features of this workspace.
//!
//! Like the Collector, it accepts field names in camel or snake case, numbers in strings, and enum names, and ignores
//! unknown fields and `null`. Fields keep their order. The output is at most about four times as large as the input.
//!
//! JavaScript writes NaN and infinities as `null`. So a number point whose only value is `null` gets NaN, not the default 0.

mod scalar;
mod schema;
mod tokens;

use model::sample::NORMAL_NAN_BITS;
use model::varint::put_uvarint;

use self::schema::{Field, Kind, Message};
use self::tokens::Tokens;

/// The maximum depth of objects and arrays. A map in an attribute takes four levels, and one that slightly exceeds
/// [`crate::NESTING_MAX`] is still transcoded, so that only its data point is rejected.
const DEPTH_MAX: usize = 4 * crate::NESTING_MAX + 32;

/// A step ends with the first value after this many bytes.
const STEP_BYTES: usize = 256 << 10;

const LENGTH_DELIMITED: u8 = 2;

/// The tag of a number point's `as_double`.
const AS_DOUBLE: u8 = (4 << 3) | 1;

/// Why a request cannot be transcoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// The text is not JSON, or a value has the wrong type.
    #[error("expected {expected} at byte {offset}, in {field}")]
    Invalid {
        /// What would be valid there.
        expected: &'static str,
        /// The position in the text.
        offset: usize,
        /// The field that was read last.
        field: &'static str,
    },
    /// Objects and arrays are nested too deeply.
    #[error("objects and arrays are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// The protobuf would exceed its limit.
    #[error("the request is too large")]
    TooLarge,
}

/// What would have been valid at the current position.
type Expected = &'static str;

/// The state of one request.
#[derive(Debug)]
pub struct Transcoder<'a> {
    tokens: Tokens<'a>,
    out: &'a mut Vec<u8>,
    bytes_max: usize,
    open: Vec<Container>,
    /// For errors.
    field_name: &'static str,
    /// Bytes that this step has moved to insert lengths.
    moved: usize,
}

/// An object or array whose end has not been read.
#[derive(Debug, Clone, Copy)]
struct Container {
    contents: Contents,
    /// Where its length belongs in the output, if it has one.
    length_at: Option<usize>,
    is_empty: bool,
    /// It is a number point with `null` as a value.
    has_null_value: bool,
}

#[derive(Debug, Clone, Copy)]
enum Contents {
    Fields(Message),
    Items(Field),
}

/// Transcodes a whole request. Replaces the contents of `out`.
///
/// # Errors
/// As [`Transcoder::step`].
pub fn transcode(json: &[u8], bytes_max: usize, out: &mut Vec<u8>) -> Result<(), JsonError> {
    let mut transcoder = Transcoder::new(json, bytes_max, out);
    while transcoder.step()? {}
    Ok(())
}

impl<'a> Transcoder<'a> {
    /// Clears `out`, which may grow to `bytes_max`.
    pub fn new(json: &'a [u8], bytes_max: usize, out: &'a mut Vec<u8>) -> Self {
        out.clear();
        let (tokens, field_name) = (Tokens::new(json), "the request");
        Self { tokens, out, bytes_max, open: Vec::new(), field_name, moved: 0 }
    }

    /// The size of the output so far.
    #[must_use]
    pub const fn written_bytes(&self) -> usize {
        self.out.len()
    }

    /// Transcodes the next part, and returns whether there is more.
    ///
    /// # Errors
    /// When the text is not a request, or exceeds a limit.
    pub fn step(&mut self) -> Result<bool, JsonError> {
        let end = self.tokens.offset() + STEP_BYTES;
        self.moved = 0;
        while self.tokens.offset() + self.moved < end {
            self.advance().map_err(|expected| self.invalid(expected))?;
            if self.open.len() > DEPTH_MAX {
                return Err(JsonError::TooDeep);
            }
            if self.out.len() > self.bytes_max {
                return Err(JsonError::TooLarge);
            }
            if self.open.is_empty() {
                let rest = self.tokens.peek();
                return rest.map_or(Ok(false), |_| Err(self.invalid("the end of the text")));
            }
        }
        Ok(true)
    }

    const fn invalid(&self, expected: Expected) -> JsonError {
        JsonError::Invalid { expected, offset: self.tokens.offset(), field: self.field_name }
    }

    /// Reads the next member of the innermost container, or its end.
    fn advance(&mut self) -> Result<(), Expected> {
        let Some(container) = self.open.last_mut() else {
            return self.begin(Contents::Fields(Message::Request), None);
        };
        let Container { contents, length_at, is_empty, has_null_value } = *container;
        container.is_empty = false;
        if self.tokens.take(if matches!(contents, Contents::Fields(_)) { b'}' } else { b']' }) {
            self.open.pop();
            if let Some(at) = length_at {
                if has_null_value {
                    // At the front, so that any other value replaces it.
                    let nan = std::iter::once(AS_DOUBLE).chain(NORMAL_NAN_BITS.to_le_bytes());
                    let front = at + 1;
                    self.out.splice(front..front, nan);
                }
                self.insert_length(at);
            }
            return Ok(());
        }
        if !is_empty {
            self.tokens.require(b',', "a comma or a closing bracket")?;
            if matches!(self.tokens.peek(), Some(b'}' | b']')) {
                return Err("no trailing comma before the closing bracket");
            }
        }
        match contents {
            Contents::Fields(message) => self.field(message),
            Contents::Items(field) => self.value(field),
        }
    }

    fn field(&mut self, message: Message) -> Result<(), Expected> {
        let field = message.field(&self.tokens.string()?);
        self.field_name = field.name;
        self.tokens.require(b':', "a colon")?;
        if self.tokens.take_null() {
            if let (Message::NumberPoint, "asDouble" | "asInt", Some(point)) =
                (message, field.name, self.open.last_mut())
            {
                point.has_null_value = true;
            }
            Ok(())
        } else if field.is_repeated {
            self.begin(Contents::Items(field), field.is_packed().then_some(field.number))
        } else {
            self.value(field)
        }
    }

    fn value(&mut self, field: Field) -> Result<(), Expected> {
        match field.kind {
            Kind::Message(_) if self.tokens.take_null() => Ok(()),
            Kind::Message(message) => self.begin(Contents::Fields(message), Some(field.number)),
            Kind::Scalar(scalar) => {
                if !field.is_packed() {
                    self.out.push((field.number << 3) | scalar.wire_type());
                }
                scalar.transcode(&mut self.tokens, self.out)
            }
            Kind::OtherSignal => Err("metrics (traces, logs and profiles are not supported)"),
            Kind::Unknown => match self.tokens.peek() {
                Some(b'{') => self.begin(Contents::Fields(Message::Unknown), None),
                Some(b'[') => self.begin(Contents::Items(field), None),
                _ => self.tokens.skip_scalar(),
            },
        }
    }

    /// Opens a container, which becomes the length-delimited field `number` if there is one.
    fn begin(&mut self, contents: Contents, number: Option<u8>) -> Result<(), Expected> {
        match contents {
            Contents::Fields(_) => self.tokens.require(b'{', "an object")?,
            Contents::Items(_) => self.tokens.require(b'[', "an array")?,
        }
        let length_at = number.map(|number| {
            self.out.extend([(number << 3) | LENGTH_DELIMITED, 0]);
            self.out.len() - 1
        });
        self.open.push(Container { contents, length_at, is_empty: true, has_null_value: false });
        Ok(())
    }

    /// One byte is reserved at `at`, which is enough for most messages.
    fn insert_length(&mut self, at: usize) {
        let end = self.out.len();
        put_uvarint(self.out, (end - at - 1) as u64);
        self.out[at] = self.out.remove(end);
        let further = self.out.len() - end;
        if further > 0 {
            self.out[at + 1..].rotate_right(further);
            self.moved += end - at;
        }
    }
}

#[cfg(test)]
mod tests;
