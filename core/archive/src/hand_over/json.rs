//! The fields of a [`super::FinishedMerge`] whose stored form is not the derived one.

use model::TimestampMs;

pub(super) const fn no_reach() -> TimestampMs {
    TimestampMs::MIN
}

pub(super) const fn is_no_reach(reach_ms: &TimestampMs) -> bool {
    *reach_ms == no_reach()
}

pub(super) const fn is_zero(lineage: &u32) -> bool {
    *lineage == 0
}

/// Each log and its span form one object.
pub(super) mod received {
    use model::closed_days::ClosedSpan;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::hand_over::PartitionLog;

    #[derive(Serialize, Deserialize)]
    struct Entry {
        #[serde(flatten)]
        log: PartitionLog,
        #[serde(flatten)]
        span: ClosedSpan,
    }

    pub(crate) fn serialize<S: Serializer>(
        received: &[(PartitionLog, ClosedSpan)],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(received.iter().map(|&(log, span)| Entry { log, span }))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<(PartitionLog, ClosedSpan)>, D::Error> {
        let entries = Vec::<Entry>::deserialize(deserializer)?;
        Ok(entries.into_iter().map(|Entry { log, span }| (log, span)).collect())
    }
}
