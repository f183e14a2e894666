//! What an object of the inbox is called: all that leaders and compactors have to know of it, so that one list tells it.
//!
//! ```text
//!  inbox/2026-11-22/17_1_40_1795341600000_90_1795348800000_2026-11-21_0-65535_<uuid>.parquet
//!        day         │ │ │  before        │  before        │          region
//!          partition ┘ │ │ from: entry    │ to: entry      └ nothing since
//!           generation ┘
//! ```

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, PartitionId, Region, TimestampMs};
use object_store::path::Path;
use uuid::Uuid;

use crate::hand_over::{PartitionLog, Shipment};

/// The folder of the inbox.
pub(super) const FOLDER: &str = "inbox";

/// The longest name that a folder's file can have, in bytes.
pub(crate) const NAME_BYTES_MAX: usize = 255;

const EXTENSION: &str = ".parquet";

/// What stands for the beginning of time.
const NONE: &str = "none";

/// The name of an object with this shipment; `id` is its own.
pub(super) fn path_of(shipment: &Shipment, id: Uuid) -> Path {
    let Shipment { log, day, span: ClosedSpan { from, to }, nothing_since, region } = shipment;
    let (partition, generation) = (log.partition.0, log.generation);
    let span = format!("{}_{}_{}_{}", from.entry, instant(*from), to.entry, instant(*to));
    let name = format!("{partition}_{generation}_{span}_{nothing_since}_{region}_{id}{EXTENSION}");
    Path::from_iter([FOLDER, &day.to_string(), &name])
}

/// What the object of this name has; `None` if no Varve has given it.
pub(super) fn shipment_of(path: &Path) -> Option<Shipment> {
    let mut parts = path.as_ref().strip_prefix(FOLDER)?.strip_prefix('/')?.split('/');
    let (day, name, end) = (parts.next()?, parts.next()?, parts.next());
    let mut fields = name.strip_suffix(EXTENSION)?.split('_');
    let mut field = || fields.next();
    let log = PartitionLog {
        partition: PartitionId(field()?.parse().ok()?),
        generation: field()?.parse().ok()?,
    };
    let mut closing = || {
        let (entry, before) = (field()?.parse().ok()?, field()?);
        let before_ms = if before == NONE { TimestampMs::MIN } else { before.parse().ok()? };
        Some(Closing { entry, before_ms })
    };
    let span = ClosedSpan { from: closing()?, to: closing()? };
    let nothing_since = Day::parse(field()?)?;
    let region = Region::parse(field()?)?;
    let id = Uuid::try_parse(field()?).ok()?;
    let shipment = Shipment { log, day: Day::parse(day)?, span, nothing_since, region };
    (end.is_none() && path_of(&shipment, id) == *path).then_some(shipment)
}

fn instant(closing: Closing) -> String {
    match closing.before_ms {
        TimestampMs::MIN => NONE.to_owned(),
        before_ms => before_ms.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use model::{Key, KeyRange, RegionMap, SlotSet};
    use proptest::prelude::*;

    use super::*;

    fn shipment() -> Shipment {
        Shipment {
            log: PartitionLog { partition: PartitionId(17), generation: 1 },
            day: Day::parse("2026-11-22").unwrap(),
            span: ClosedSpan {
                from: Closing::NONE,
                to: Closing { entry: 90, before_ms: 1_795_348_800_000 },
            },
            nothing_since: Day::NONE,
            region: RegionMap::even(1, 2).region(PartitionId(0)),
        }
    }

    #[test]
    fn a_name_says_it_all() {
        let path = path_of(&shipment(), Uuid::nil());
        let name = "17_1_0_none_90_1795348800000_none_0-32767_00000000-0000-0000-0000-000000000000";
        assert_eq!(path.as_ref(), format!("inbox/2026-11-22/{name}.parquet"));
        assert_eq!(shipment_of(&path), Some(shipment()));
        for foreign in [
            "inbox/2026-11-22",
            "inbox/2026-11-22/notes.parquet",
            "inbox/2026-11-22/1_2.parquet",
            &path.as_ref().replace("/17_", "/017_"),
            &path.as_ref().replace("11-22", "11-31"),
            &path.as_ref().replace("inbox", "outbox"),
            &format!("{path}/{name}.parquet"),
        ] {
            assert_eq!(shipment_of(&Path::from(foreign)), None, "{foreign}");
        }
    }

    #[test]
    fn the_longest_name_with_a_key_range_fits() {
        let keys = KeyRange { first: Key(1), ..KeyRange::ALL };
        let closing = Closing { entry: u64::MAX, before_ms: i64::MIN + 1 };
        let shipment = Shipment {
            log: PartitionLog { partition: PartitionId(u32::MAX), generation: u64::MAX },
            span: ClosedSpan { from: closing, to: closing },
            nothing_since: Day(i32::MIN.into()),
            region: Region::new(keys, SlotSet::range(32_768, 65_535)),
            ..shipment()
        };
        let path = path_of(&shipment, Uuid::max());
        assert!(path.as_ref().contains("_32768-65535k0000000000000001-ffffffffffffffff_"));
        assert!(path.filename().unwrap().len() <= NAME_BYTES_MAX, "{path}");
        assert_eq!(shipment_of(&path), Some(shipment));
    }

    proptest! {
        #[test]
        fn whatever_is_shipped_can_be_told_by_its_name(
            numbers in any::<(u32, u64, u64, u64)>(),
            instants in any::<(i64, i64)>(),
            days in any::<(i32, i32)>(),
        ) {
            let (partition, generation, from, to) = numbers;
            let shipment = Shipment {
                log: PartitionLog { partition: PartitionId(partition), generation },
                day: Day(days.0.into()),
                span: ClosedSpan {
                    from: Closing { entry: from, before_ms: instants.0 },
                    to: Closing { entry: to, before_ms: instants.1 },
                },
                nothing_since: Day(days.1.into()),
                ..shipment()
            };
            let path = path_of(&shipment, Uuid::max());
            prop_assert!(path.filename().unwrap().len() <= NAME_BYTES_MAX);
            prop_assert_eq!(shipment_of(&path), Some(shipment));
        }
    }
}
