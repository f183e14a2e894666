//! Answers to fragments.

use model::TimeRange;
use promql::fragment::Fragment;
use promql::observe::StepMapping;
use promql::roster::NameRemoval;
use promql::tile::{RollupsView, SamplesView, TileView};
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::client::{CachedSteps, CatalogVersion, FragmentMessage};
use crate::testing::{VERSION, answer_of, answer_since, dense_text, fragments_of, partition};

fn replies_to(fragment: &Fragment) -> Vec<pb::RunReply> {
    let messages = answer_of(PartitionId(7), &partition(7), fragment).unwrap();
    messages.into_iter().flat_map(|message| encode_message(message).unwrap()).collect()
}

fn hear(
    fragment: &Fragment,
    replies: Vec<pb::RunReply>,
) -> Result<Vec<FragmentMessage>, MessageError> {
    let mut decoder = RunReplyDecoder::new(fragment, None, &[PartitionId(7)]).unwrap();
    let heard = replies.into_iter().map(|reply| decoder.take(reply));
    let heard = heard.collect::<Result<Vec<_>, _>>()?;
    assert!(decoder.is_complete());
    Ok(heard.into_iter().flatten().collect())
}

/// Looks at everything in a tile of `steps` steps, as kernels would.
fn read(steps: usize, message: &FragmentMessage) {
    let FragmentMessage::Tile { tile, .. } = message else { return };
    if let Ok(view) = SamplesView::new(tile) {
        (0..view.len()).for_each(|i| drop((view.samples(i), view.histograms(i).unwrap())));
        return;
    }
    if let Ok(view) = RollupsView::new(tile) {
        (0..view.series().len()).for_each(|row| _ = view.rollup(row));
        return;
    }
    let (view, mut histograms) = (TileView::new(tile, steps).unwrap(), vec![]);
    (0..view.len()).for_each(|i| {
        assert!(!view.parts(i).is_empty());
        view.histograms(i, &mut histograms).unwrap();
    });
}

#[test]
fn every_answer_comes_back() {
    for fragment in all_fragments() {
        let expected = answer_of(PartitionId(7), &partition(7), &fragment).unwrap();
        let heard = hear(&fragment, replies_to(&fragment)).unwrap();
        assert_eq!(dense_text(&heard), dense_text(&expected), "{fragment}");
    }
}

#[test]
fn a_tile_is_dense_only_on_the_wire() {
    for query in ["requests_total", "sum by (job) (requests_total)"] {
        let mut fragment = fragments_of(query, NameRemoval::Immediate).pop().unwrap();
        fragment.counted = None;
        fragment.grid.steps = 5_000;
        let row_bytes = fragment.grid.steps * size_of::<f64>();
        let replies = replies_to(&fragment);
        assert!(replies[1].encoded_len() > row_bytes, "{query}");
        let received = hear(&fragment, replies).unwrap();
        let FragmentMessage::Tile { tile, .. } = &received[1] else { panic!("a tile") };
        assert!(tile.get_array_memory_size() < row_bytes / 4, "{query}");
        let sent = answer_of(PartitionId(7), &partition(7), &fragment).unwrap();
        assert_eq!(dense_text(&received), dense_text(&sent), "{query}");
    }
}

#[test]
fn a_partition_without_series_may_answer_a_query_with_statistics() {
    let fragment = fragments_of("nothing", NameRemoval::Immediate).pop().unwrap();
    let fragment = Fragment { counted: Some(StepMapping::of_query(fragment.grid)), ..fragment };
    let mut messages = answer_of(PartitionId(7), &partition(7), &fragment).unwrap();
    let Some(FragmentMessage::End { counts, .. }) = messages.last_mut() else { panic!("an end") };
    *counts = None;
    let expected = format!("{messages:?}");
    let replies = messages.into_iter().flat_map(|message| encode_message(message).unwrap());
    assert_eq!(format!("{:?}", hear(&fragment, replies.collect()).unwrap()), expected);
}

#[test]
fn a_roster_says_for_which_times_it_is_complete() {
    let fragment = fragments_of("requests_total", NameRemoval::Immediate).pop().unwrap();
    let (all, id) = (TimeRange::ALL, PartitionId(7));
    for (range, from_ms, until_ms) in [
        (all, None, None),
        (TimeRange::new(-5, all.end_ms), Some(-5), None),
        (TimeRange::new(all.start_ms, 0), None, Some(0)),
        (TimeRange::new(1, 2), Some(1), Some(2)),
    ] {
        let mut roster = answer_of(id, &partition(7), &fragment).unwrap().remove(0);
        if let FragmentMessage::Roster { complete, .. } = &mut roster {
            *complete = range;
        }
        let reply = encode_message(roster).unwrap().next().unwrap();
        let Some(pb::run_reply::Part::Roster(sent)) = &reply.part else { panic!("a roster") };
        assert_eq!((sent.complete_from_ms, sent.complete_until_ms), (from_ms, until_ms));
        let mut decoder = RunReplyDecoder::new(&fragment, None, &[id]).unwrap();
        match decoder.take(reply).unwrap() {
            Some(FragmentMessage::Roster { complete, .. }) => assert_eq!(complete, range),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_roster_keeps_its_catalog_version() {
    let fragment = fragments_of("requests_total", NameRemoval::Immediate).pop().unwrap();
    let id = PartitionId(7);
    for version in [None, Some(CatalogVersion { merge: 3, deletes: 5 })] {
        let mut roster = answer_of(id, &partition(7), &fragment).unwrap().remove(0);
        if let FragmentMessage::Roster { catalog, .. } = &mut roster {
            *catalog = version;
        }
        let reply = encode_message(roster).unwrap().next().unwrap();
        let mut decoder = RunReplyDecoder::new(&fragment, None, &[id]).unwrap();
        match decoder.take(reply).unwrap() {
            Some(FragmentMessage::Roster { catalog, .. }) => assert_eq!(catalog, version),
            other => panic!("{other:?}"),
        }
    }
}

/// A caller that has the first `steps` steps of what partition 7 says.
fn keeping(steps: usize) -> Vec<CachedSteps> {
    vec![CachedSteps { source: PartitionId(7).into(), version: VERSION, steps }]
}

fn kept_fragments() -> impl Iterator<Item = Fragment> {
    // Who wants to know what was read for each step cannot leave steps out.
    all_fragments().into_iter().map(|fragment| Fragment { counted: None, ..fragment })
}

#[test]
fn what_a_caller_lacks_comes_back() {
    for fragment in kept_fragments() {
        for steps in [0, 1, fragment.grid.steps / 2, fragment.grid.steps] {
            let sent = encode_known(&keeping(steps)).encode_to_vec();
            let known = decode_known(pb::Keeping::decode(&*sent).unwrap()).unwrap();
            assert_eq!(known, keeping(steps));
            let (id, known) = (PartitionId(7), Some(&known[..]));
            let expected = answer_since(id, &partition(7), &fragment, known).unwrap();
            let mut decoder = RunReplyDecoder::new(&fragment, known, &[id]).unwrap();
            let messages = expected.iter().cloned();
            let replies = messages.flat_map(|message| encode_message(message).unwrap());
            let heard: Vec<_> = replies.filter_map(|it| decoder.take(it).unwrap()).collect();
            assert_eq!(dense_text(&heard), dense_text(&expected), "{fragment}");
        }
    }
}

#[test]
fn what_an_answer_rests_on_has_to_fit() {
    let fragment = fragments_of("requests_total", NameRemoval::Immediate).pop().unwrap();
    let (fragment, known) = (Fragment { counted: None, ..fragment }, keeping(4));
    let answer = answer_since(PartitionId(7), &partition(7), &fragment, Some(&known)).unwrap();
    let reply = encode_message(answer[0].clone()).unwrap().next().unwrap();
    let Some(pb::run_reply::Part::Roster(roster)) = reply.part else { panic!("a roster") };
    let refuse = |known: Option<&[CachedSteps]>, change: &dyn Fn(&mut pb::Roster)| {
        let mut roster = roster.clone();
        change(&mut roster);
        let part = Some(pb::run_reply::Part::Roster(roster));
        let mut decoder = RunReplyDecoder::new(&fragment, known, &[PartitionId(7)]).unwrap();
        decoder.take(pb::RunReply { partition: 7, part }).unwrap_err().to_string()
    };
    let skip = |steps| move |it: &mut pb::Roster| it.basis.as_mut().unwrap().skipped = steps;
    for (error, why) in [
        (refuse(None, &|_| {}), "a resume point was not requested"),
        (refuse(Some(&[]), &|_| {}), "4 steps are left out, and the caller has 0"),
        (refuse(Some(&known), &skip(5)), "5 steps are left out, and the caller has 4"),
        (
            refuse(Some(&keeping(99)), &skip(fragment.grid.steps as u64)),
            "there are series but no steps",
        ),
        (
            refuse(Some(&known), &|it| it.basis.as_mut().unwrap().version = None),
            "there is no version",
        ),
        (
            refuse(Some(&known), &|it| it.refs.truncate(1)),
            "the refs of a roster are not those of its series",
        ),
        (
            refuse(Some(&known), &|it| it.refs.reverse()),
            "the refs of a roster are not those of its series",
        ),
    ] {
        assert_eq!(error, format!("a message between nodes is malformed: {why}"));
    }
}

#[test]
fn large_rosters_and_tiles_go_in_pieces() {
    let [fragment] = &fragments_of("requests_total[5m]", NameRemoval::Immediate)[..] else {
        panic!("one fragment")
    };
    let mut partition = partition(7);
    let long = "x".repeat(9_000);
    for i in 0..400 {
        let labels = [("__name__", "requests_total"), ("i", &*i.to_string()), ("long", &long)];
        let mut series = partition.0[0].clone();
        series.labels = Labels::from_pairs(labels);
        series.numbers = (0..2_000).map(|t| (500_000 + t, i as f64)).collect();
        partition.0.push(series);
    }
    let expected = answer_of(PartitionId(7), &partition, fragment).unwrap();
    let messages = expected.iter().cloned();
    let replies: Vec<_> = messages.flat_map(|message| encode_message(message).unwrap()).collect();
    assert!(replies.len() > expected.len() + 10, "{} messages", replies.len());
    assert!(replies.iter().all(|reply| reply.encoded_len() < 2 * PIECE_BYTES));
    let heard = hear(fragment, replies).unwrap();
    assert_eq!(format!("{heard:?}"), format!("{expected:?}"));
}

#[test]
fn nobody_speaks_out_of_turn() {
    let [fragment] = &fragments_of("requests_total", NameRemoval::Immediate)[..] else {
        panic!("one fragment")
    };
    let [roster, tile, end] = <[_; 3]>::try_from(replies_to(fragment)).unwrap();
    let other = pb::RunReply { partition: 8, ..roster.clone() };
    for (replies, why) in [
        (vec![other], "partition 8 was not asked"),
        (vec![tile.clone()], "partition 7 sent a message out of order"),
        (vec![roster.clone(), roster.clone()], "partition 7 sent a message out of order"),
        (
            vec![roster.clone(), end.clone(), tile.clone()],
            "partition 7 sent a message out of order",
        ),
        (vec![roster.clone(), end.clone(), end.clone()], "partition 7 sent a message out of order"),
    ] {
        let error = hear(fragment, replies).unwrap_err().to_string();
        assert_eq!(error, format!("a message between nodes is malformed: {why}"));
    }
    let Some(pb::run_reply::Part::Roster(mut fewer)) = roster.part else { panic!("a roster") };
    fewer.series.pop();
    let fewer = pb::RunReply { partition: 7, part: Some(pb::run_reply::Part::Roster(fewer)) };
    let error = hear(fragment, vec![fewer, tile, end]).unwrap_err().to_string();
    assert!(error.ends_with("a row is of a series that the roster does not have"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    #[ignore = "slow"]
    fn a_damaged_answer_is_refused_or_can_be_read(
        which: prop::sample::Index,
        known: prop::sample::Index,
        reply: prop::sample::Index,
        flips in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
        cut in prop_oneof![4 => Just(0_usize), 1 => 0..40_usize],
    ) {
        let fragments: Vec<_> = kept_fragments().collect();
        let fragment = which.get(&fragments);
        let known = keeping(known.index(fragment.grid.steps + 1));
        let answer = answer_since(PartitionId(7), &partition(7), fragment, Some(&known)).unwrap();
        let replies = answer.into_iter().flat_map(|message| encode_message(message).unwrap());
        let mut replies: Vec<_> = replies.collect();
        let mut decoder = RunReplyDecoder::new(fragment, Some(&known), &[PartitionId(7)]).unwrap();
        let mut steps = fragment.grid.steps;
        let at = reply.index(replies.len());
        let mut bytes = replies[at].encode_to_vec();
        damage(&mut bytes, &flips, cut);
        let Ok(damaged) = pb::RunReply::decode(&*bytes) else { return Ok(()) };
        replies[at] = damaged;
        for reply in replies {
            match decoder.take(reply) {
                Ok(Some(FragmentMessage::Roster { resume_point: Some(basis), .. })) => {
                    steps -= basis.skipped;
                }
                Ok(Some(message)) => read(steps, &message),
                Ok(None) => {}
                Err(_) => break,
            }
        }
    }
}
