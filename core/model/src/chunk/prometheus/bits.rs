//! Bit streams as Prometheus writes them (`bstream.go`, `varbit.go`, `xorWrite`): plain code, since
//! histograms are few.

/// Bits of an integer after the prefixes `10`, `110`, … `11111110`; after eight ones it has 64.
pub(super) const VARBIT_SIZES: [u32; 7] = [3, 6, 9, 12, 18, 25, 56];

/// The most leading zeros that the encoding can tell.
const LEADING_MAX: u32 = 31;

/// Writes bits, most significant first.
#[derive(Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// Unused bits of the last byte.
    free: u32,
}

/// An integer that is written as the difference of its differences.
#[derive(Debug, Clone, Copy)]
pub(super) struct Differences {
    last: i64,
    delta: i64,
}

/// A float that is written as its changed bits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Changes {
    last: u64,
    /// Leading and trailing zeros of the window that was written last.
    window: Option<(u32, u32)>,
}

impl BitWriter {
    /// Writes the low `len` bits (at most 64) of `value`.
    pub(super) fn put_bits(&mut self, value: u64, len: u32) {
        let mut left = len;
        while left > 0 {
            if self.free == 0 {
                self.bytes.push(0);
                self.free = u8::BITS;
            }
            let taken = left.min(self.free);
            left -= taken;
            self.free -= taken;
            #[expect(clippy::cast_possible_truncation, reason = "at most 8 bits are left of it")]
            let part = (value >> left & ((1 << taken) - 1)) as u8;
            if let Some(last) = self.bytes.last_mut() {
                *last |= part << self.free;
            }
        }
    }

    /// Writes an integer in as few bits as its size allows.
    pub(super) fn put_int(&mut self, value: i64) {
        // One more above zero than below.
        let fits = |size: &u32| (1 - (1_i64 << (size - 1))..=1 << (size - 1)).contains(&value);
        self.put_varbit(value.cast_unsigned(), fits);
    }

    /// As [`BitWriter::put_int`], for numbers that are never negative.
    pub(super) fn put_uint(&mut self, value: u64) {
        self.put_varbit(value, |size| value >> size == 0);
    }

    fn put_varbit(&mut self, value: u64, fits: impl Fn(&u32) -> bool) {
        if value == 0 {
            return self.put_bits(0, 1);
        }
        match (1..).zip(VARBIT_SIZES).find(|(_, size)| fits(size)) {
            Some((ones, size)) => {
                self.put_bits((1 << (ones + 1)) - 2, ones + 1);
                self.put_bits(value, size);
            }
            None => {
                self.put_bits(0xff, 8);
                self.put_bits(value, 64);
            }
        }
    }

    /// The bytes; the last one is filled with zeros.
    pub(super) fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

impl Differences {
    /// Behind a first value, which was written as it is.
    pub(super) const fn of(first: i64) -> Self {
        Self { last: first, delta: 0 }
    }

    pub(super) fn put(&mut self, out: &mut BitWriter, value: i64) {
        let delta = value.wrapping_sub(self.last);
        out.put_int(delta.wrapping_sub(self.delta));
        *self = Self { last: value, delta };
    }
}

impl Changes {
    /// Behind a first value, which was written as it is.
    pub(super) const fn of(first: f64) -> Self {
        Self { last: first.to_bits(), window: None }
    }

    pub(super) fn put(&mut self, out: &mut BitWriter, value: f64) {
        let changed = value.to_bits() ^ self.last;
        self.last = value.to_bits();
        if changed == 0 {
            return out.put_bits(0, 1);
        }
        let (leading, trailing) =
            (changed.leading_zeros().min(LEADING_MAX), changed.trailing_zeros());
        let window = self.window.filter(|(l, t)| leading >= *l && trailing >= *t);
        let (leading, trailing) = window.unwrap_or((leading, trailing));
        let significant = 64 - leading - trailing;
        if window.is_some() {
            out.put_bits(0b10, 2);
        } else {
            self.window = Some((leading, trailing));
            out.put_bits(0b11, 2);
            out.put_bits(u64::from(leading), 5);
            // 64 does not fit and is written as 0: something has changed.
            out.put_bits(u64::from(significant), 6);
        }
        out.put_bits(changed >> trailing, significant);
    }
}
