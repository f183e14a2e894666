//! What a partition keeps for remote storages, and which samples it has for them.

use std::ops::ControlFlow;

use model::Key;
use model::frame::ExemplarRecord;

use super::*;
use crate::command::encode_forwarded;
use crate::forwarding::{ForwardPositions, ForwardedCommand, ForwardedSeries};
use crate::split::SplitEnd;

/// A remote storage.
const COPY: u64 = 7;

/// The command that says how far it has got.
fn upto(entry: u64) -> Vec<u8> {
    encode_forwarded(&ForwardPositions(BTreeMap::from([(COPY, entry)])))
}

fn position(rig: &TestHead) -> Option<u64> {
    rig.head.forward_positions().0.get(&COPY).copied()
}

fn last_entry(rig: &TestHead) -> u64 {
    rig.log.last().map_or(0, |(entry, _)| *entry)
}

fn write(rig: &mut TestHead, series: &str, second: i64) {
    rig.write_known(&[(labels(&[("__name__", series)]), BASE_MS + second * 1_000, 1)]);
}

/// The samples of commands: the name of the series and the second.
fn samples(rig: &TestHead, commands: &[ForwardedCommand]) -> Vec<(String, i64)> {
    let mut found = Vec::new();
    for frame in commands.iter().flat_map(ForwardedCommand::frames) {
        found.extend(frame.samples.iter().map(|sample| {
            let labels = rig.head.forwarded_labels(&frame.tenant, &sample.series);
            let name = labels.map_or("gone".to_owned(), |it| it.metric_name().to_owned());
            (name, (sample.timestamp_ms - BASE_MS) / 1_000)
        }));
    }
    found
}

/// The samples that the log has behind `entry`.
fn logged(rig: &TestHead, entry: u64) -> Vec<(String, i64)> {
    let commands = rig.log.iter().filter(|(index, _)| *index > entry);
    let commands = commands
        .filter_map(|(index, command)| rig.head.forwarded_command(*index, command.clone().into()));
    samples(rig, &commands.collect::<Vec<_>>())
}

/// Those that checkpoints have kept.
fn kept(rig: &TestHead, from: u64) -> Vec<(String, i64)> {
    samples(rig, &rig.head.kept_commands(from, usize::MAX).unwrap().commands)
}

fn pages(rig: &TestHead) -> usize {
    let mut count = 0;
    let all = (STID.to_be_bytes(), (STID + 1).to_be_bytes());
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        ControlFlow::Continue(())
    };
    rig.store.scan(Column::Pages, &all.0, &all.1, &mut visit).unwrap();
    count
}

fn seconds(series: &str, seconds: impl IntoIterator<Item = i64>) -> Vec<(String, i64)> {
    seconds.into_iter().map(|second| (series.to_owned(), second)).collect()
}

#[test]
fn a_storage_never_goes_back_and_is_forgotten_when_nobody_names_it() {
    let mut rig = TestHead::new();
    for (entry, expected) in [(5, 5), (9, 9), (6, 9)] {
        rig.apply(upto(entry));
        assert_eq!(position(&rig), Some(expected));
    }
    for takes_checkpoint in [false, true] {
        if takes_checkpoint {
            rig.checkpoint();
        }
        let before = digest(&rig.head);
        rig.crash();
        assert_eq!((position(&rig), digest(&rig.head)), (Some(9), before));
    }
    rig.apply(encode_forwarded(&ForwardPositions::default()));
    assert_eq!(position(&rig), None);
}

#[test]
fn a_checkpoint_keeps_what_a_storage_has_not_got_yet() {
    let mut rig = TestHead::new();
    write(&mut rig, "up", 1);
    rig.apply(upto(last_entry(&rig)));
    let from = last_entry(&rig) + 1;
    for second in 2..=4 {
        write(&mut rig, "up", second);
        rig.checkpoint();
        rig.crash();
        assert_eq!(kept(&rig, from), seconds("up", 2..=second));
    }
    let read = rig.head.kept_commands(from, 1).unwrap();
    assert_eq!(samples(&rig, &read.commands), seconds("up", [2]), "a little at a time");
    assert_eq!(kept(&rig, read.next), seconds("up", 3..=4));
    assert_eq!(rig.head.kept_commands(last_entry(&rig) + 1, 1).unwrap().commands.len(), 0);
    // It has got all of it.
    let pages_before = pages(&rig);
    rig.apply(upto(last_entry(&rig)));
    rig.checkpoint();
    rig.checkpoint();
    assert_eq!(kept(&rig, from), []);
    assert_eq!(pages(&rig), pages_before - 3);
    // There is no storage any more.
    rig.apply(encode_forwarded(&ForwardPositions::default()));
    rig.checkpoint();
    assert_eq!(pages(&rig), pages_before - 4);
}

#[test]
fn without_storages_nothing_is_kept_and_nothing_differs() {
    let fill = |rig: &mut TestHead| {
        (1..5).for_each(|second| write(rig, "up", second));
        rig.checkpoint();
    };
    let (mut one, mut other) = (TestHead::new(), TestHead::new());
    fill(&mut one);
    other.apply(upto(1));
    other.apply(encode_forwarded(&ForwardPositions::default()));
    fill(&mut other);
    assert_eq!(pages(&one), pages(&other));
    assert_eq!(kept(&one, 0), []);
}

#[test]
fn what_is_not_stored_is_not_forwarded_also_not_later() {
    let mut rig = TestHead::new();
    rig.apply(upto(0));
    let sample = |name: &str, second: i64, bits| {
        (labels(&[("__name__", name)]), BASE_MS + second * 1_000, bits)
    };
    rig.write_known(&[sample("a", 1, 1), sample("b", 1, 1)]);
    // One is there already, one is new, and one has another value than what is there.
    rig.write_known(&[sample("a", 1, 1), sample("a", 2, 1), sample("b", 1, 2)]);
    rig.write_known(&[sample("a", 1, 1), sample("b", 1, 1)]);
    let expected: Vec<_> = [("a", 1), ("b", 1), ("a", 2)].map(|(a, b)| (a.to_owned(), b)).into();
    assert_eq!(logged(&rig, 0), expected);
    rig.checkpoint();
    rig.crash();
    assert_eq!(kept(&rig, 1), expected);
}

#[test]
fn samples_that_another_partition_has_had_were_forwarded_there() {
    let mut rig = TestHead::new();
    rig.apply(upto(0));
    let mut builder = FrameBuilder::default();
    builder.start_moved(&TenantId::anonymous());
    let series = FrameRef::New(builder.add_series(labels(&[("__name__", "up")]).encoded()));
    builder.push(series, BASE_MS, 1.0);
    rig.apply(frames(&[&builder.finish()]));
    assert_eq!(logged(&rig, 0), []);
}

#[test]
fn samples_of_series_that_left_in_a_split_are_neither_forwarded_nor_lost() {
    let mut rig = TestHead::new();
    rig.apply(upto(0));
    // The first sample carries its labels, and the second only a ref.
    write(&mut rig, "up", 1);
    write(&mut rig, "up", 2);
    let (entry, command) = rig.log.last().cloned().unwrap();
    let command = rig.head.forwarded_command(entry, command.into()).unwrap();
    let sample = command.frames().remove(0).samples.remove(0);
    let region = Region::all().split(Cut::Key(Key(1))).unwrap().0;
    let end = encode_split_end(&SplitEnd { split_entry: 0, epoch: 1, region });
    for command in [end, encode_forget_foreign(u32::MAX)] {
        rig.apply(command);
        assert_eq!(logged(&rig, 0), seconds("gone", 1..=2));
        assert!(rig.head.is_forwarded_elsewhere(&sample.series, sample.timestamp_ms));
    }
    rig.apply(encode_retention(BASE_MS + 86_400_000));
    assert!(!rig.head.is_forwarded_elsewhere(&sample.series, sample.timestamp_ms), "it expired");
}

#[test]
fn exemplars_go_with_the_newest_sample_of_their_series() {
    let mut rig = TestHead::new();
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let series = ["a", "b"]
        .map(|name| FrameRef::New(builder.add_series(labels(&[("__name__", name)]).encoded())));
    for (second, value) in [(1, 1.0), (2, 2.0)] {
        builder.push(series[0], BASE_MS + second, value);
    }
    for series in series {
        let trace = labels(&[("trace_id", "x")]);
        builder.push_exemplar(&ExemplarRecord {
            series: series.encode(),
            timestamp_ms: BASE_MS,
            value: 0.5,
            labels: trace.encoded(),
        });
    }
    rig.apply(frames(&[&builder.finish()]));
    let (entry, command) = rig.log.remove(0);
    let command = rig.head.forwarded_command(entry, command.into()).unwrap();
    let [frame] = &command.frames()[..] else { panic!("{command:?}") };
    let exemplars = frame.samples.iter().map(|sample| sample.exemplars.len());
    assert_eq!(exemplars.collect::<Vec<_>>(), [0, 1], "that of b has no sample");
    assert_eq!(frame.samples[0].series, ForwardedSeries::New(labels(&[("__name__", "a")])));
}

#[test]
fn the_oldest_commands_go_when_there_is_no_more_room() {
    let mut rig = TestHead::new();
    rig.apply(upto(0));
    for second in 1..=6 {
        write(&mut rig, "up", second);
        rig.checkpoint();
    }
    let size = |rig: &TestHead| kept(rig, 1).len();
    assert_eq!(size(&rig), 6);
    rig.head.limit_kept_bytes(300);
    write(&mut rig, "up", 7);
    rig.checkpoint();
    let read = rig.head.kept_commands(1, usize::MAX).unwrap();
    let left = samples(&rig, &read.commands);
    assert!(!left.is_empty() && left.len() < 7, "{left:?}");
    assert_eq!(left.last(), Some(&("up".to_owned(), 7)));
    assert!(read.lost > 0);
    rig.head.limit_kept_bytes(0);
    write(&mut rig, "up", 8);
    rig.checkpoint();
    let nothing = rig.head.kept_commands(1, usize::MAX).unwrap();
    assert_eq!((nothing.commands.len(), nothing.next), (0, 1));
}

#[test]
fn commands_that_a_failed_checkpoint_had_no_room_for_can_be_kept_by_the_next_one() {
    let mut rig = TestHead::new();
    rig.apply(upto(0));
    rig.head.limit_kept_bytes(300);
    (1..=10).for_each(|second| write(&mut rig, "up", second));
    rig.keep_commands();
    let sent = last_entry(&rig) - 2;
    rig.apply(upto(sent));
    let unsent = logged(&rig, sent);
    assert!(!unsent.is_empty());
    rig.checkpoint();
    assert_eq!(kept(&rig, sent + 1), unsent);
}
