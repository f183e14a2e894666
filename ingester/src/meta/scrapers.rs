//! What the table says of scraping: whether the cluster does it, and which gateways share the targets.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::scrapers::{ScraperList, ScraperSchedule};
use model::TimestampMs;
use model::codec::{CodecError, FieldReader};

use super::change::Change;
use super::count16;
use super::table::{Table, put_text, take_text};
use crate::level;

/// What a cluster does by itself only if a version has founded it that did so from the start, or a person has enabled it:
/// an upgrade changes nothing unasked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClusterFeature {
    /// Gateways execute the scrape jobs of their configuration files.
    Scraping,
    /// Rulers evaluate rules, and tell people of alerts.
    Rules,
    /// Ingesters forward samples as `remote_write` of their configuration files says.
    Forwarding,
    /// Partitions own key ranges, and are split and balanced by load.
    Scaling,
}

impl ClusterFeature {
    /// All of them.
    pub(crate) const ALL: [Self; 4] =
        [Self::Scraping, Self::Rules, Self::Forwarding, Self::Scaling];

    /// What commands, the log and the table call it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Scraping => "scraping",
            Self::Rules => "rules",
            Self::Forwarding => "forwarding",
            Self::Scaling => "scaling",
        }
    }

    /// What a cluster can be older than.
    pub(crate) const fn what(self) -> &'static str {
        match self {
            Self::Scraping => "scraping",
            Self::Rules => "rules and alerts",
            Self::Forwarding => "forwarding",
            Self::Scaling => "automatic scaling",
        }
    }

    /// Why nobody should enable it without a look at what else there is.
    pub(crate) const fn caution(self) -> &'static str {
        match self {
            Self::Scraping => "other Prometheus servers may scrape the same targets",
            Self::Rules => {
                "other Prometheus servers may evaluate the same rules and send notifications for the same alerts"
            }
            Self::Forwarding => "remote storage may receive the same samples from elsewhere",
            Self::Scaling => {
                "it prevents a downgrade, and standalone gateways, queriers, rulers and compactors must be upgraded first"
            }
        }
    }

    /// The feature that is called so.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|feature| feature.name() == name)
    }

    /// The feature level that all nodes need for it.
    pub(crate) const fn level(self) -> u32 {
        match self {
            Self::Scraping => level::SCRAPING,
            Self::Rules => level::RECORDS,
            Self::Forwarding => level::FORWARDING,
            Self::Scaling => level::KEY_RANGES,
        }
    }
}

impl Table {
    /// Whether the cluster does so from the start, because its founder knew the feature.
    pub(crate) const fn is_founded_with(&self, feature: ClusterFeature) -> bool {
        self.founder_level >= feature.level()
    }

    /// Whether [`ClusterFeature::Scaling`] is enabled.
    pub(crate) fn scales(&self) -> bool {
        self.enabled.contains(&ClusterFeature::Scaling)
    }

    pub(super) fn enable(&mut self, feature: ClusterFeature) -> Change {
        let is_new = self.level >= feature.level() && self.enabled.insert(feature);
        if is_new { Change::Topology } else { Change::None }
    }

    /// From the first of `lists` on, these gateways scrape.
    pub(super) fn schedule_scrapers(&mut self, lists: Vec<ScraperList>) -> Change {
        if lists.is_empty() || !self.enabled.contains(&ClusterFeature::Scraping) {
            return Change::None;
        }
        self.scrapers.replace(lists, self.scrapers.version() + 1);
        Change::Topology
    }
}

pub(super) fn put_features(out: &mut Vec<u8>, features: &BTreeSet<ClusterFeature>) {
    out.extend_from_slice(&count16(features.len()));
    features.iter().for_each(|feature| put_text(out, feature.name()));
}

pub(super) fn take_features(
    fields: &mut FieldReader<'_>,
) -> Result<BTreeSet<ClusterFeature>, CodecError> {
    (0..fields.u16()?).map(|_| take_feature(fields)).collect()
}

pub(super) fn take_feature(fields: &mut FieldReader<'_>) -> Result<ClusterFeature, CodecError> {
    // The table's version says that all are known.
    ClusterFeature::named(&take_text(fields)?).ok_or(CodecError::Cut)
}

pub(super) fn put_schedule(out: &mut Vec<u8>, schedule: &ScraperSchedule) {
    out.extend_from_slice(&count16(schedule.lists.len()));
    for list in &schedule.lists {
        out.extend_from_slice(&list.version.to_le_bytes());
        put_list(out, list);
    }
}

pub(super) fn take_schedule(fields: &mut FieldReader<'_>) -> Result<ScraperSchedule, CodecError> {
    let lists = (0..fields.u16()?).map(|_| {
        let version = fields.u64()?;
        Ok(Arc::new(take_list(fields)?.of_version(version)))
    });
    Ok(ScraperSchedule { lists: lists.collect::<Result<_, _>>()? })
}

pub(super) fn put_lists(out: &mut Vec<u8>, lists: &[ScraperList]) {
    out.extend_from_slice(&count16(lists.len()));
    lists.iter().for_each(|list| put_list(out, list));
}

pub(super) fn take_lists(fields: &mut FieldReader<'_>) -> Result<Vec<ScraperList>, CodecError> {
    (0..fields.u16()?).map(|_| take_list(fields)).collect()
}

fn put_list(out: &mut Vec<u8>, list: &ScraperList) {
    out.extend_from_slice(&list.from_ms.to_le_bytes());
    out.extend_from_slice(&count16(list.names().count()));
    list.names().for_each(|name| put_text(out, name));
}

fn take_list(fields: &mut FieldReader<'_>) -> Result<ScraperList, CodecError> {
    let from_ms = TimestampMs::from_le_bytes(fields.take()?);
    let names = (0..fields.u16()?).map(|_| Ok(take_text(fields)?.into()));
    Ok(ScraperList::new(from_ms, names.collect::<Result<_, _>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::change::change;
    use crate::meta::{MetaCommand, MetaReply};

    /// Has the table, and one that was written and read, execute a command.
    fn told(table: &mut Table, command: &MetaCommand) -> bool {
        let read = MetaCommand::decode(&command.encode()).unwrap();
        assert_eq!(read, *command);
        let has_changed = change(table, read) == MetaReply::Changed;
        let key = [0x10; 9];
        assert_eq!(Table::decode(&key, &table.encode(&key)).unwrap(), *table);
        has_changed
    }

    fn found(level: u32) -> MetaCommand {
        MetaCommand::Bootstrap { cluster: [7; 16], placement: vec![vec![1]], level }
    }

    #[test]
    fn nobody_scrapes_before_that_is_enabled() {
        let (mut table, feature) = (Table::default(), ClusterFeature::Scraping);
        let enable = MetaCommand::Enable { feature };
        let list = |from_ms| ScraperList::new(from_ms, vec!["a:9009".into(), "b:9009".into()]);
        let schedule = |from_ms| MetaCommand::ScheduleScrapers { lists: vec![list(from_ms)] };
        told(&mut table, &found(level::ARCHIVE));
        assert!(!table.is_founded_with(feature));
        assert!(!told(&mut table, &enable), "some node may not know it");
        told(&mut table, &MetaCommand::Raise { level: level::SCRAPING, nodes: Vec::new() });
        assert!(!told(&mut table, &schedule(5)));
        assert!(told(&mut table, &enable));
        assert!(!told(&mut table, &enable));
        assert!(told(&mut table, &schedule(5)));
        assert!(told(&mut table, &schedule(-6)));
        assert_eq!(*table.scrapers.lists[0], list(-6).of_version(2));
    }

    #[test]
    fn a_new_cluster_remembers_that_it_is_one() {
        let mut table = Table::default();
        told(&mut table, &found(level::NEWEST));
        assert!(table.is_founded_with(ClusterFeature::Scraping));
        assert_eq!(table.level, level::FIRST, "older nodes may still join");
    }
}
