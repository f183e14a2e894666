//! How long metadata stays: as long as retention says, by the time that samples tell.

use super::*;

const DAY_MS: i64 = 86_400_000;

/// What a partition is sent, and what happens to it.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Metadata of the family `m`.
    Metadata,
    /// A sample of this day.
    Sample(i64),
    /// A look at retention: what is older than this day goes.
    Retention(i64),
    /// A checkpoint, then a restart.
    Restart,
}
use Step::{Metadata, Restart, Retention, Sample};

/// Whether the family is known at the end.
fn knows(steps: &[Step]) -> bool {
    let mut rig = TestHead::new();
    for step in steps {
        match step {
            Metadata => {
                let record = MetadataRecord { kind: 1, family: "m", help: "Help.", unit: "" };
                rig.apply(metadata_frame(&record));
            }
            Sample(day) => {
                rig.write(&[(labels(&[("__name__", "m")]), BASE_MS + day * DAY_MS, 1)]);
            }
            Retention(day) => {
                rig.apply(encode_retention(BASE_MS + day * DAY_MS));
            }
            Restart => {
                rig.checkpoint();
                rig.crash();
            }
        }
    }
    let state = rig.head.read();
    let tenant = state.index.find_tenant("anonymous").unwrap();
    state.metadata.list(tenant, "m").any(|it| it.family == "m")
}

#[test]
fn metadata_outlives_looks_at_retention_until_samples_have_told_its_time_for_long_enough() {
    for (steps, expected) in [
        // Most senders begin with metadata.
        (&[Metadata, Sample(0), Retention(-15)][..], true),
        (&[Metadata, Restart, Sample(0), Restart, Retention(-15), Restart], true),
        (&[Metadata, Sample(0), Retention(-15), Sample(10), Retention(-5)], true),
        // Or the partition has had none for long: its samples are gone, and other partitions tell the time.
        (&[Sample(0), Retention(20), Metadata, Retention(21)], true),
        (&[Sample(0), Retention(20), Metadata, Restart, Sample(40), Retention(25)], true),
        (&[Metadata, Sample(0), Retention(20), Metadata, Sample(40), Retention(25)], true),
        // What nobody has sent for so long is forgotten, whenever it came.
        (&[Metadata, Sample(0), Retention(-15), Sample(20), Retention(5)], false),
        (&[Metadata, Sample(0), Retention(-15), Restart, Sample(20), Retention(5), Restart], false),
        (&[Sample(0), Metadata, Sample(20), Retention(5)], false),
        (&[Sample(0), Metadata, Sample(20), Metadata, Retention(5)], true),
    ] {
        assert_eq!(knows(steps), expected, "{steps:?}");
    }
}
