//! The time for which RocksDB has delayed writes, because its flushes or compactions were behind.

use std::fmt;
use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Unit;
use rocksdb::DB;
use rocksdb::properties::DBSTATS;

use super::{RocksLog, RocksState};

/// Reads the figures when metrics are requested. It does not keep the databases open.
#[derive(Debug)]
pub(crate) struct StallMetrics {
    log: Weak<RocksLog>,
    state: Weak<RocksState>,
}

impl StallMetrics {
    pub(crate) fn new(log: &Arc<RocksLog>, state: &Arc<RocksState>) -> Self {
        Self { log: Arc::downgrade(log), state: Arc::downgrade(state) }
    }
}

impl Collector for StallMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let log = self.log.upgrade().and_then(|log| stall_seconds(&log.database));
        let state = self.state.upgrade().and_then(|state| stall_seconds(&state.database));
        let mut family = encoder.encode_descriptor(
            "varve_ingester_storage_stall",
            "Time for which RocksDB has delayed writes, because its flushes or compactions were behind",
            Some(&Unit::Seconds),
            MetricType::Counter,
        )?;
        for (database, seconds) in [("log", log), ("state", state)] {
            if let Some(seconds) = seconds {
                ConstCounter::new(seconds)
                    .encode(family.encode_family(&[("database", database)])?)?;
            }
        }
        Ok(())
    }
}

fn stall_seconds(database: &DB) -> Option<f64> {
    parse_stall(&database.property_value(DBSTATS).ok()??)
}

/// RocksDB's C interface has this figure only as text, in the format of `internal_stats.cc`.
fn parse_stall(statistics: &str) -> Option<f64> {
    let line = statistics.lines().find_map(|line| line.strip_prefix("Cumulative stall: "))?;
    let (time, _) = line.split_once(" H:M:S")?;
    time.split(':').try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::rocks::BlockCache;

    #[test]
    fn the_stall_time_is_read_from_the_statistics() {
        let directory = tempfile::tempdir().unwrap();
        let state = RocksState::open(directory.path(), &BlockCache::new()).unwrap();
        assert_eq!(stall_seconds(&state.database), Some(0.0));
        assert_eq!(parse_stall("Cumulative stall: 01:02:3.500 H:M:S, 0.1 percent"), Some(3_723.5));
    }
}
