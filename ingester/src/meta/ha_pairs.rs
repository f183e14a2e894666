//! What the table says of HA pairs: which replica of each is elected.
//!
//! An election takes effect only if it is the next one of its pair. So of two that are proposed at once, the first one in the
//! log wins, whoever has proposed them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::ha_pairs::{HaElection, HaPair};
use model::codec::{CodecError, FieldReader};
use model::{TenantId, TimestampMs};

use super::change::Change;
use super::count16;
use super::table::{Table, put_text, take_text};
use crate::level;

/// The most pairs of all tenants. Each takes some hundred bytes on every node.
pub(crate) const PAIRS_MAX: usize = 10_000;

/// The elected replica of each pair.
pub(crate) type HaElections = BTreeMap<HaPair, HaElection>;

impl Table {
    /// Elects replicas, and forgets pairs whose election is still the one of this term.
    pub(super) fn elect_ha_replicas(
        &mut self,
        elections: Vec<(HaPair, HaElection)>,
        forgotten: &[(HaPair, u64)],
    ) -> Change {
        if self.level < level::HA_PAIRS {
            return Change::None;
        }
        let (known, mut has_changed) = (Arc::make_mut(&mut self.ha_elections), false);
        for (pair, term) in forgotten {
            if known.get(pair).is_some_and(|election| election.term == *term) {
                known.remove(pair);
                has_changed = true;
            }
        }
        for (pair, election) in elections {
            let before = known.get(&pair).map(|election| election.term);
            let has_room = before.is_some() || known.len() < PAIRS_MAX;
            if has_room && election.term == before.unwrap_or(0) + 1 {
                known.insert(pair, election);
                has_changed = true;
            }
        }
        if has_changed { Change::Topology } else { Change::None }
    }
}

pub(super) fn put_elections<'a>(
    out: &mut Vec<u8>,
    elections: impl ExactSizeIterator<Item = (&'a HaPair, &'a HaElection)>,
) {
    out.extend_from_slice(&count16(elections.len()));
    for (pair, HaElection { replica, term, since_ms, covered_ms }) in elections {
        put_pair(out, pair);
        put_text(out, replica);
        out.extend_from_slice(&term.to_le_bytes());
        out.extend_from_slice(&since_ms.to_le_bytes());
        out.extend_from_slice(&covered_ms.unwrap_or(TimestampMs::MIN).to_le_bytes());
    }
}

pub(super) fn take_elections(
    fields: &mut FieldReader<'_>,
) -> Result<Vec<(HaPair, HaElection)>, CodecError> {
    let elections = (0..fields.u16()?).map(|_| {
        let pair = take_pair(fields)?;
        let (replica, term) = (take_text(fields)?.into(), fields.u64()?);
        let [since_ms, covered_ms] =
            [fields.take()?, fields.take()?].map(TimestampMs::from_le_bytes);
        let covered_ms = Some(covered_ms).filter(|covered_ms| *covered_ms > TimestampMs::MIN);
        Ok((pair, HaElection { replica, term, since_ms, covered_ms }))
    });
    elections.collect()
}

pub(super) fn put_forgotten(out: &mut Vec<u8>, forgotten: &[(HaPair, u64)]) {
    out.extend_from_slice(&count16(forgotten.len()));
    for (pair, term) in forgotten {
        put_pair(out, pair);
        out.extend_from_slice(&term.to_le_bytes());
    }
}

pub(super) fn take_forgotten(
    fields: &mut FieldReader<'_>,
) -> Result<Vec<(HaPair, u64)>, CodecError> {
    (0..fields.u16()?).map(|_| Ok((take_pair(fields)?, fields.u64()?))).collect()
}

fn put_pair(out: &mut Vec<u8>, HaPair { tenant, cluster }: &HaPair) {
    put_text(out, tenant.as_str());
    put_text(out, cluster);
}

fn take_pair(fields: &mut FieldReader<'_>) -> Result<HaPair, CodecError> {
    let tenant = TenantId::new(&take_text(fields)?).map_err(|_| CodecError::Cut)?;
    Ok(HaPair { tenant, cluster: take_text(fields)?.into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::change::change;
    use crate::meta::{MetaCommand, MetaReply};

    fn pair(cluster: &str) -> HaPair {
        HaPair { tenant: TenantId::anonymous(), cluster: cluster.into() }
    }

    fn elect(cluster: &str, replica: &str, term: u64) -> MetaCommand {
        let covered_ms = (term > 1).then_some(-5);
        let election = HaElection { replica: replica.into(), term, since_ms: 7, covered_ms };
        let (elections, forgotten) = (vec![(pair(cluster), election)], Vec::new());
        MetaCommand::ElectHaReplicas { elections, forgotten }
    }

    fn forget(cluster: &str, term: u64) -> MetaCommand {
        let (elections, forgotten) = (Vec::new(), vec![(pair(cluster), term)]);
        MetaCommand::ElectHaReplicas { elections, forgotten }
    }

    /// Has the table, and one that was written and read, execute a command.
    fn told(table: &mut Table, command: &MetaCommand) -> bool {
        let read = MetaCommand::decode(&command.encode()).unwrap();
        assert_eq!(read, *command);
        let has_changed = change(table, read) == MetaReply::Changed;
        let key = [0x10; 9];
        assert_eq!(Table::decode(&key, &table.encode(&key)).unwrap(), *table);
        has_changed
    }

    fn elected(table: &Table) -> Vec<(&str, &str, u64)> {
        let elections = table.ha_elections.iter();
        elections.map(|(pair, it)| (&*pair.cluster, &*it.replica, it.term)).collect()
    }

    #[test]
    fn of_two_elections_at_once_the_first_one_wins() {
        let mut table = Table { level: level::HA_PAIRS, ..Table::default() };
        assert!(told(&mut table, &elect("a", "r1", 1)));
        assert!(!told(&mut table, &elect("a", "r2", 1)), "another gateway was faster");
        assert!(!told(&mut table, &elect("a", "r2", 3)), "nobody knows who had term 2");
        assert!(told(&mut table, &elect("a", "r2", 2)));
        assert!(!told(&mut table, &elect("a", "r3", 2)));
        assert!(told(&mut table, &elect("b", "r1", 1)));
        assert_eq!(elected(&table), [("a", "r2", 2), ("b", "r1", 1)]);
    }

    #[test]
    fn a_pair_is_forgotten_unless_it_has_elected_somebody_since() {
        let mut table = Table { level: level::HA_PAIRS, ..Table::default() };
        told(&mut table, &elect("a", "r1", 1));
        told(&mut table, &elect("a", "r2", 2));
        assert!(!told(&mut table, &forget("a", 1)));
        assert!(told(&mut table, &forget("a", 2)));
        assert!(!told(&mut table, &forget("a", 2)));
        assert!(told(&mut table, &elect("a", "r1", 1)), "it begins anew");
    }

    #[test]
    fn nobody_is_elected_before_all_nodes_know_of_it_or_when_there_are_too_many() {
        let mut table = Table { level: level::FORWARDING, ..Table::default() };
        assert!(!told(&mut table, &elect("a", "r1", 1)));
        table.level = level::HA_PAIRS;
        for cluster in 0..PAIRS_MAX {
            change(&mut table, elect(&cluster.to_string(), "r1", 1));
        }
        assert!(!told(&mut table, &elect("a", "r1", 1)));
        assert!(told(&mut table, &elect("7", "r2", 2)), "those that are there go on");
        assert_eq!(table.ha_elections.len(), PAIRS_MAX);
    }
}
