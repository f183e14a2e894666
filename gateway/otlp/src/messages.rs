//! The messages around data points. Fields may come in any order, so each message is scanned before its list is read.
//!
//! ```text
//!  Request          1 ResourceMetrics*
//!  ResourceMetrics  1 Resource  2 ScopeMetrics*
//!  Resource         1 attributes*
//!  ScopeMetrics     1 Scope  2 Metric*  3 schema_url
//!  Scope            1 name  2 version  3 attributes*
//!  Metric           1 name  2 description  3 unit  5 Gauge  7 Sum  9 Histogram  10 ExponentialHistogram  11 Summary
//!  Gauge, Sum, ...  1 data_points*  2 aggregation_temporality  3 is_monotonic
//! ```

use exposition::ByteRange;
use exposition::protobuf::{MessageReader, ProtobufError};

use crate::{InvalidPoint, Options};

/// Bytes of a metric's name and unit together.
pub(crate) const NAME_BYTES_MAX: usize = 64 << 10;

/// Where senders before OTLP 0.19 may have their `ScopeMetrics`. Prometheus still reads it.
const DEPRECATED_SCOPES: u32 = 1000;

pub(crate) const EMPTY: MessageReader<'static> = MessageReader::new(&[], 0);

/// The remaining messages of a repeated field.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Repeated<'a> {
    parent: MessageReader<'a>,
    field: u32,
}

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Kind {
    #[default]
    Missing,
    Gauge,
    /// A sum that is not monotonic.
    Sum,
    /// A monotonic sum.
    Counter,
    Histogram,
    Exponential,
    Summary,
    /// Generated from a resource.
    TargetInfo,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Temporality {
    /// Also of the types that have no temporality.
    #[default]
    Cumulative,
    Delta,
    Unspecified,
}

/// Where the resource and the scope of a metric are in the body. The scope is empty unless it is promoted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Origin {
    pub(crate) resource: ByteRange,
    pub(crate) scope: ByteRange,
    pub(crate) schema_url: ByteRange,
}

/// A metric without its points.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Metric<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) description: &'a [u8],
    pub(crate) unit: &'a [u8],
    pub(crate) kind: Kind,
    pub(crate) temporality: Temporality,
    pub(crate) origin: Origin,
    /// Its position in the request.
    pub(crate) number: u32,
    /// A hash of all that its metadata depends on.
    pub(crate) metadata_key: u128,
    /// The part of the keys of its samples that comes from its resource.
    pub(crate) resource_key: u128,
    /// The hash of its scope's name.
    pub(crate) scope_name: u64,
}

impl<'a> Repeated<'a> {
    pub(crate) const NONE: Self = Self::new(EMPTY, 1);

    #[inline]
    pub(crate) const fn new(parent: MessageReader<'a>, field: u32) -> Self {
        Self { parent, field }
    }

    #[inline(always)]
    pub(crate) fn read(&mut self) -> Result<Option<MessageReader<'a>>, ProtobufError> {
        while let Some(tag) = self.parent.tag()? {
            if tag.field == self.field {
                return self.parent.message(tag).map(Some);
            }
            self.parent.skip(tag)?;
        }
        Ok(None)
    }
}

/// A reader of a part of the body.
pub(crate) fn reader(body: &[u8], range: ByteRange) -> MessageReader<'_> {
    MessageReader::new(range.of(body), range.start as usize)
}

/// A string or message field that is not repeated; empty if it is absent.
pub(crate) fn field(
    parent: MessageReader<'_>,
    number: u32,
) -> Result<MessageReader<'_>, ProtobufError> {
    let (mut occurrences, mut last) = (Repeated::new(parent, number), EMPTY);
    while let Some(message) = occurrences.read()? {
        last = message;
    }
    Ok(last)
}

/// The `ScopeMetrics` of a `ResourceMetrics`.
pub(crate) fn scopes(parent: MessageReader<'_>) -> Result<Repeated<'_>, ProtobufError> {
    let has_current = Repeated::new(parent, 2).read()?.is_some();
    Ok(Repeated::new(parent, if has_current { 2 } else { DEPRECATED_SCOPES }))
}

impl Kind {
    /// The field of a point that has its attributes.
    #[inline]
    pub(crate) const fn attributes_field(self) -> u8 {
        match self {
            Self::Exponential | Self::TargetInfo => 1,
            Self::Histogram => 9,
            _ => 7,
        }
    }
}

impl<'a> Metric<'a> {
    /// Reads a metric, and returns it with its points.
    #[inline]
    pub(crate) fn read(
        mut message: MessageReader<'a>,
    ) -> Result<(Self, Repeated<'a>), ProtobufError> {
        let (mut metric, mut content) = (Self::default(), EMPTY);
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => metric.name = message.bytes(tag)?,
                2 => metric.description = message.bytes(tag)?,
                3 => metric.unit = message.bytes(tag)?,
                5 => (metric.kind, content) = (Kind::Gauge, message.message(tag)?),
                7 => (metric.kind, content) = (Kind::Sum, message.message(tag)?),
                9 => (metric.kind, content) = (Kind::Histogram, message.message(tag)?),
                10 => (metric.kind, content) = (Kind::Exponential, message.message(tag)?),
                11 => (metric.kind, content) = (Kind::Summary, message.message(tag)?),
                _ => message.skip(tag)?,
            }
        }
        if matches!(metric.kind, Kind::Sum | Kind::Histogram | Kind::Exponential) {
            metric.read_aggregation(content)?;
        }
        Ok((metric, Repeated::new(content, 1)))
    }

    fn read_aggregation(&mut self, mut content: MessageReader<'_>) -> Result<(), ProtobufError> {
        let (mut temporality, mut is_monotonic) = (0, false);
        while let Some(tag) = content.tag()? {
            match tag.field {
                1 => _ = content.bytes(tag)?,
                2 => temporality = content.varint_field(tag)?,
                3 if self.kind == Kind::Sum => is_monotonic = content.varint_field(tag)? != 0,
                _ => content.skip(tag)?,
            }
        }
        self.temporality = match temporality {
            1 => Temporality::Delta,
            2 => Temporality::Cumulative,
            _ => Temporality::Unspecified,
        };
        if is_monotonic {
            self.kind = Kind::Counter;
        }
        Ok(())
    }

    /// Fails if none of its points can be stored.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), InvalidPoint> {
        if self.name.is_empty() {
            Err(InvalidPoint::Name)
        } else if self.name.len() + self.unit.len() > NAME_BYTES_MAX {
            Err(InvalidPoint::NameTooLong)
        } else if self.temporality == Temporality::Unspecified {
            Err(InvalidPoint::Temporality)
        } else {
            Ok(())
        }
    }

    /// Whether its points are deltas that are stored as they are.
    pub(crate) fn is_native_delta(&self, options: &Options) -> bool {
        self.temporality == Temporality::Delta && options.flags.native_deltas
    }

    /// Its Prometheus type, as an index into [`model::metadata::FAMILY_KINDS`].
    pub(crate) fn family_kind(&self, options: &Options) -> u8 {
        match self.kind {
            _ if self.is_native_delta(options) => 0,
            Kind::Missing => 0,
            Kind::Counter => 1,
            Kind::Gauge | Kind::Sum | Kind::TargetInfo => 2,
            Kind::Histogram | Kind::Exponential => 3,
            Kind::Summary => 5,
        }
    }
}
