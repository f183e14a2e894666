//! Time zones, as Go's `time.Location`: those of the built-in IANA database, fixed offsets, and the local zone of a process.

use std::sync::Arc;

use chrono::{DateTime, FixedOffset, Offset as _, TimeZone as _, Utc};
use chrono_tz::{OffsetComponents as _, Tz};

const LOCALTIME: &str = "/etc/localtime";

/// A time zone. Copies are cheap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeZone(Rules);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Rules {
    Iana(Tz),
    /// The local zone of the process, with its name.
    Local(Arc<(String, TimeZone)>),
    File(Arc<tz::TimeZone>),
    Fixed(Arc<Period>),
}

/// What applies in a zone between two transitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Period {
    /// East of UTC.
    pub(crate) offset_s: i32,
    /// Such as `CET`. Empty if only the offset is known.
    pub(crate) abbreviation: String,
    pub(crate) is_dst: bool,
}

impl TimeZone {
    /// Coordinated Universal Time.
    pub const UTC: Self = Self(Rules::Iana(Tz::UTC));

    /// The local zone as Go determines it from the value of `TZ`: a name, a path, or `/etc/localtime` if the variable is not
    /// set. Anything else means UTC. `read` returns the content of a file.
    #[must_use]
    pub fn local(variable: Option<&str>, read: impl Fn(&str) -> Option<Vec<u8>>) -> Self {
        let file = |path: &str| {
            let rules = tz::TimeZone::from_tz_data(&read(path)?).ok()?;
            Some(Self(Rules::File(Arc::new(rules))))
        };
        let name = variable.map_or(LOCALTIME, |name| name.strip_prefix(':').unwrap_or(name));
        let zone = match name {
            "" | "UTC" => None,
            _ if name.starts_with('/') => file(name),
            _ => file(&format!("/usr/share/zoneinfo/{name}")).or_else(|| Self::named(name)),
        };
        let name = if name == LOCALTIME { "Local" } else { name };
        let (name, zone) = zone.map_or(("UTC", Self::UTC), |zone| (name, zone));
        Self(Rules::Local(Arc::new((name.to_owned(), zone))))
    }

    /// A zone of the IANA database. The empty name means UTC.
    pub(crate) fn named(name: &str) -> Option<Self> {
        if name.is_empty() { Some(Self::UTC) } else { name.parse().map(Rules::Iana).map(Self).ok() }
    }

    pub(crate) fn fixed(abbreviation: &str, offset_s: i32) -> Self {
        let abbreviation = abbreviation.to_owned();
        Self(Rules::Fixed(Arc::new(Period { offset_s, abbreviation, is_dst: false })))
    }

    pub(crate) fn name(&self) -> &str {
        match &self.0 {
            Rules::Iana(zone) => zone.name(),
            Rules::Local(local) => &local.0,
            Rules::File(_) => "",
            Rules::Fixed(period) => &period.abbreviation,
        }
    }

    pub(crate) fn is_local(&self) -> bool {
        matches!(self.0, Rules::Local(_))
    }

    pub(crate) fn period(&self, at: DateTime<Utc>) -> Period {
        match &self.0 {
            Rules::Iana(zone) => {
                let offset = zone.offset_from_utc_datetime(&at.naive_utc());
                Period {
                    offset_s: offset.fix().local_minus_utc(),
                    abbreviation: offset.to_string(),
                    is_dst: !offset.dst_offset().is_zero(),
                }
            }
            Rules::Local(local) => local.1.period(at),
            Rules::File(zone) => {
                let zone = tz::TimeZone::as_ref(zone);
                // Old files have no rule for the time after their last transition.
                let last = zone.transitions().last().map_or(0, |it| it.local_time_type_index());
                let found = zone.find_local_time_type(at.timestamp()).ok();
                found.or(zone.local_time_types().get(last)).map_or_else(Period::default, |it| {
                    Period {
                        offset_s: it.ut_offset(),
                        abbreviation: it.time_zone_designation().to_owned(),
                        is_dst: it.is_dst(),
                    }
                })
            }
            Rules::Fixed(period) => Period::clone(period),
        }
    }

    /// The date and time of day in this zone.
    pub(crate) fn wall_clock(&self, at: DateTime<Utc>) -> DateTime<FixedOffset> {
        at.with_timezone(&FixedOffset::east_opt(self.period(at).offset_s).unwrap_or(Utc.fix()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file in the format of RFC 8536, version 1, for a zone that is always an hour ahead.
    fn zone_file() -> Vec<u8> {
        let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
        [&b"TZif"[..], &[0; 16], &counts, &3_600_i32.to_be_bytes(), b"\0\0ONE\0"].concat()
    }

    #[test]
    fn the_local_zone_is_determined_as_in_go() {
        for (variable, expected) in [
            (None, "Local ONE 3600"),
            (Some(":/etc/localtime"), "Local ONE 3600"),
            (Some("/etc/other"), "/etc/other ONE 3600"),
            (Some("Asia/Shanghai"), "Asia/Shanghai CST 28800"),
            (Some(":Asia/Dubai"), "Asia/Dubai +04 14400"),
            (Some(""), "UTC UTC 0"),
            (Some("CST-8"), "UTC UTC 0"),
            (Some("/missing"), "UTC UTC 0"),
        ] {
            let zone = TimeZone::local(variable, |path| path.starts_with("/etc/").then(zone_file));
            let Period { abbreviation, offset_s, .. } = zone.period(DateTime::UNIX_EPOCH);
            assert_eq!(format!("{} {abbreviation} {offset_s}", zone.name()), expected);
        }
    }
}
