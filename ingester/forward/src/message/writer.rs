//! Writes protobuf, field by field. What has its default is left out, as everywhere in proto3.

use model::varint::{put_uvarint, zigzag};

/// How the value of a field stands there.
#[derive(Clone, Copy)]
enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Length = 2,
}

/// A message that is being written.
#[derive(Debug, Default)]
pub(super) struct MessageWriter(pub(super) Vec<u8>);

impl MessageWriter {
    fn key(&mut self, field: u32, wire_type: WireType) {
        put_uvarint(&mut self.0, u64::from(field << 3 | wire_type as u32));
    }

    /// A number that is there even if it is 0: the field itself says something.
    pub(super) fn present(&mut self, field: u32, value: u64) {
        self.key(field, WireType::Varint);
        put_uvarint(&mut self.0, value);
    }

    /// The same for a float.
    pub(super) fn present_double(&mut self, field: u32, value: f64) {
        self.key(field, WireType::Fixed64);
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    /// A `uint`, or an `enum`.
    pub(super) fn uint(&mut self, field: u32, value: u64) {
        if value != 0 {
            self.present(field, value);
        }
    }

    /// An `int64`.
    pub(super) fn int(&mut self, field: u32, value: i64) {
        self.uint(field, value.cast_unsigned());
    }

    /// A `sint`.
    pub(super) fn sint(&mut self, field: u32, value: i64) {
        self.uint(field, zigzag(value));
    }

    /// A `double`. −0 is none of the defaults.
    pub(super) fn double(&mut self, field: u32, value: f64) {
        if value.to_bits() != 0 {
            self.present_double(field, value);
        }
    }

    /// An element of a repeated `string`.
    pub(super) fn element(&mut self, field: u32, text: &str) {
        self.message(field, |message| message.0.extend_from_slice(text.as_bytes()));
    }

    /// A `string`.
    pub(super) fn text(&mut self, field: u32, text: &str) {
        if !text.is_empty() {
            self.element(field, text);
        }
    }

    /// Repeated numbers, packed.
    pub(super) fn packed(&mut self, field: u32, values: impl ExactSizeIterator<Item = u64>) {
        if values.len() > 0 {
            self.message(field, |message| {
                values.for_each(|value| put_uvarint(&mut message.0, value));
            });
        }
    }

    /// Repeated floats, packed.
    pub(super) fn packed_doubles(&mut self, field: u32, values: &[f64]) {
        if !values.is_empty() {
            self.message(field, |message| {
                let bytes = values.iter().flat_map(|value| value.to_le_bytes());
                message.0.extend(bytes);
            });
        }
    }

    /// A message in this one, or whatever else begins with its length.
    pub(super) fn message(&mut self, field: u32, write: impl FnOnce(&mut Self)) {
        self.key(field, WireType::Length);
        let start = self.0.len();
        write(self);
        // The length is known at the end, and goes to the front.
        let end = self.0.len();
        put_uvarint(&mut self.0, (end - start) as u64);
        let length_bytes = self.0.len() - end;
        self.0[start..].rotate_right(length_bytes);
    }
}
