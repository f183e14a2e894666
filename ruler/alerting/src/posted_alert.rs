//! An alert as Alertmanagers know it: what rules hand over for notification, and what other senders post.

use std::fmt;

use model::{Labels, TimestampMs};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::annotations::Annotations;

/// A problem that people are notified of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostedAlert {
    /// Its identity.
    pub labels: Labels,
    /// What people read.
    pub annotations: Annotations,
    /// When it began.
    pub starts_at_ms: TimestampMs,
    /// When it ends, or has ended. Rules of our own say nothing before it has.
    pub ends_at_ms: Option<TimestampMs>,
    /// When it was last heard of.
    pub updated_at_ms: TimestampMs,
    /// A link to where it comes from; may be empty.
    pub generator_url: String,
}

/// The hash of an alert's labels, equal to Alertmanager's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub u64);

impl PostedAlert {
    /// Whether it has ended by `now_ms`.
    #[must_use]
    pub fn is_resolved_at(&self, now_ms: TimestampMs) -> bool {
        self.ends_at_ms.is_some_and(|end_ms| end_ms <= now_ms)
    }

    /// What it is known by.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.labels)
    }
}

impl Fingerprint {
    /// FNV-1a over names and values, each with a byte behind it that no text has.
    #[must_use]
    pub fn of(labels: &Labels) -> Self {
        const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
        const PRIME: u64 = 0x0100_0000_01b3;
        const END: u8 = 0xff;
        let texts = labels.iter().flat_map(|(name, value)| [name, value]);
        let bytes = texts.flat_map(|text| text.bytes().chain([END]));
        Self(bytes.fold(OFFSET, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME)))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Serialize for Fingerprint {
    /// As 16 hexadecimal digits, which the API has, too.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Fingerprint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let digits = String::deserialize(deserializer)?;
        u64::from_str_radix(&digits, 16).map(Self).map_err(de::Error::custom)
    }
}
