//! Compaction during crashes, damage and concurrent changes.

use super::*;

/// The samples of one series, or the id of the error, whose message has to name the series.
fn try_read(rig: &TestHead, id: u32) -> Result<SamplesBySeries, &'static str> {
    let (tenant, matchers) = (TenantId::anonymous(), [Matcher::equal("id", &id.to_string())]);
    let selection = Selection { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
    match rig.head.select(&selection).unwrap().next(10_000, &mut SampleBlock::default()) {
        Ok(_) => Ok(rig.read(&matchers, TimeRange::ALL)),
        Err(error) => {
            assert!(error.failure.to_string().contains(&series(id).to_string()), "{error:?}");
            Err(error.failure.id)
        }
    }
}

fn put(rig: &TestHead, key: &[u8], value: &[u8]) {
    let mut batch = rig.store.batch();
    batch.put(Column::Chunks, key, value);
    rig.store.write(batch).unwrap();
    // Cached blocks would hide the change.
    let hour = i32::from_be_bytes(key[8..12].try_into().unwrap()) ^ i32::MIN;
    rig.head.state.write().sealed.blocks.change_version(hour);
}

fn flip(rig: &TestHead, key: &[u8], bit: usize) {
    let mut value = rig.store.get(Column::Chunks, key).unwrap().unwrap();
    value[bit / 8] ^= 1 << (bit % 8);
    put(rig, key, &value);
}

/// Runs `change` between the read and the write of a step.
fn step_during(rig: &mut TestHead, change: impl FnOnce(&mut TestHead)) -> CompactionStep {
    let head = Arc::clone(&rig.head);
    head.compact_step(&|_, _| true, usize::MAX, || change(rig)).unwrap().unwrap()
}

#[test]
fn a_crash_after_any_write_loses_nothing_and_compaction_resumes() {
    let (first, second) = (scrapes(0..14, 400..420), scrapes(0..20, 420..500));
    let expected = by_series([&first[..], &second].concat());
    for writes in 0.. {
        let mut rig = checkpointed(&first);
        rig.compact();
        write_sealed(&mut rig, &second);
        rig.checkpoint();
        // A replay has to find these in chunks or blocks.
        assert_eq!(rig.write(&scrapes([2], 410..430)).duplicates, 20);
        let before = digest(&rig.head);
        let done = steps(&rig.head, 1_000).take(writes).count();
        rig.store.crash_keeping(writes);
        rig.crash();
        assert_eq!((digest(&rig.head), &rig.read(&[], TimeRange::ALL)), (before, &expected));
        rig.compact();
        assert_eq!((chunks(&rig), &rig.read(&[], TimeRange::ALL)), (0, &expected));
        if done < writes {
            assert!(done > 8, "{done}");
            break;
        }
    }
}

#[test]
fn every_flipped_bit_of_a_row_fails_the_queries_that_need_it() {
    let ids = [0, 1, 3, 4, 6, 14];
    let rig = checkpointed(&scrapes(ids, 0..20));
    rig.compact();
    let expected = ids.map(|id| by_series(scrapes([id], 0..20)));
    let rows = rows(&rig);
    assert_eq!(rows.values().map(|value| value[0]).collect::<Vec<_>>(), [18, 16, 16, 16, 17]);
    for (key, value) in rows.iter().skip(1) {
        for bit in 0..value.len() * 8 {
            flip(&rig, key, bit);
            let mut failed = 0;
            for (id, expected) in ids.iter().zip(&expected) {
                let read = try_read(&rig, *id);
                failed += usize::from(read.is_err());
                assert!(read == Err("err-varve-chunk-damaged") || read.as_ref() == Ok(expected));
            }
            assert!((1..ids.len()).contains(&failed) && rig.head.take_damage(), "bit {bit}");
            put(&rig, key, value);
        }
    }
}

#[test]
fn a_damaged_window_record_hides_nothing_and_is_rewritten() {
    let samples = scrapes([0], 0..20);
    let mut rig = checkpointed(&samples);
    rig.compact();
    let (key, value) = rows(&rig).pop_first().unwrap();
    for bit in 0..value.len() * 8 {
        flip(&rig, &key, bit);
        rig.store.flush().unwrap();
        rig.crash();
        assert_eq!(rig.read(&[], TimeRange::ALL), by_series(samples.clone()));
        assert_eq!(steps(&rig.head, 1_000).filter(|step| step.ends_window).count(), 1);
    }
}

#[test]
fn a_damaged_chunk_stays_and_the_others_are_compacted() {
    let rig = checkpointed(&scrapes(0..50, 0..250));
    let key = ChunkKey::new(25, scrapes([25], 120..121)[0].1).encode(STID);
    flip(&rig, &key, 300);
    assert_eq!(steps(&rig.head, usize::MAX).map(|step| step.damaged).sum::<u64>(), 1);
    assert_eq!((chunks(&rig), rig.head.take_damage()), (1, true));
    assert_eq!(try_read(&rig, 25), Err("err-varve-chunk-damaged"));
    flip(&rig, &key, 300);
    assert_eq!(rig.read(&[], TimeRange::ALL), by_series(scrapes(0..50, 0..250)));
}

#[test]
fn a_damaged_row_is_not_rewritten_and_confirms_no_duplicate() {
    let mut rig = checkpointed(&scrapes([12, 15], 0..20));
    rig.compact();
    let (key, value) = rows(&rig).pop_last().unwrap();
    flip(&rig, &key, value.len() * 8 - 1);
    assert!(rig.write(&scrapes([15], 5..6)).is_unsure && rig.head.take_damage());
    write_sealed(&mut rig, &scrapes([12, 13], 20..30));
    assert_eq!((rig.compact(), chunks(&rig), rig.head.take_damage()), (10, 1, true));
    assert_eq!(try_read(&rig, 12), Ok(by_series(scrapes([12], 0..30))));
    assert_eq!(try_read(&rig, 15), Err("err-varve-chunk-damaged"));
}

#[test]
fn chunks_that_reach_the_store_during_a_step_are_not_deleted() {
    let samples = [scrapes(0..300, 0..2), scrapes([100], 2..4), scrapes([200], 2..4)];
    let mut rig = checkpointed(&samples[0]);
    write_sealed(&mut rig, &samples[1]);
    let step = step_during(&mut rig, |rig| {
        write_sealed(rig, &samples[2]);
        rig.spill();
    });
    assert_eq!((step.chunks, chunks(&rig)), (300, 2));
    assert_eq!((rig.compact(), chunks(&rig)), (4, 0));
    assert_eq!(rig.read(&[], TimeRange::ALL), by_series(samples.concat()));
}

#[test]
fn a_step_does_not_restore_a_window_that_was_dropped_and_readmitted() {
    let mut rig = checkpointed(&scrapes([0], 0..20));
    rig.write(&scrapes([0], 500..501));
    step_during(&mut rig, |rig| {
        rig.apply(encode_retention(BASE_MS + WINDOW_MS));
        rig.apply(encode_readmit(BASE_MS));
        write_sealed(rig, &scrapes([1], 0..5));
    });
    rig.compact();
    let expected = by_series([scrapes([0], 500..501), scrapes([1], 0..5)].concat());
    assert_eq!(rig.read(&[], TimeRange::ALL), expected);
}

#[test]
fn only_a_readmission_waits_for_the_deletion_of_dropped_windows() {
    let mut rig = checkpointed(&scrapes([0], 0..20));
    rig.write(&scrapes([0], 500..501));
    rig.apply(encode_retention(BASE_MS + WINDOW_MS));
    let head = Arc::clone(&rig.head);
    let checkpoint = write_checkpoint(&head);
    std::thread::scope(|scope| {
        let rig = &mut rig;
        head.finish_checkpoint(checkpoint, move || {
            assert!(!rig.head.state.is_locked());
            assert!(rig.head.read().deleting.is_locked());
            rig.write(&scrapes([0], 501..502));
            scope.spawn(move || {
                rig.apply(encode_readmit(BASE_MS));
                write_sealed(rig, &scrapes([1], 0..5));
                rig.spill();
            });
        });
    });
    let expected = by_series([scrapes([0], 500..502), scrapes([1], 0..5)].concat());
    assert_eq!(rig.read(&[], TimeRange::ALL), expected);
}

#[test]
fn nothing_is_written_after_compaction_is_stopped() {
    let mut rig = checkpointed(&scrapes([0], 0..600));
    let before = rows(&rig);
    step_during(&mut rig, |rig| rig.head.stop_compaction());
    assert_eq!((rig.head.compact_blocks().unwrap(), rows(&rig)), (None, before));
}

#[test]
fn a_snapshot_cancels_the_running_step_and_its_receiver_compacts_the_rest() {
    let samples = scrapes(0..3, 400..600);
    let mut rig = checkpointed(&samples);
    rig.compact_windows(|hour| hour > window_hour(BASE_MS));
    let [old, new] = [STID, STID + 1].map(u64::to_be_bytes);
    step_during(&mut rig, |rig| {
        let mut batch = rig.store.batch();
        let copy = &mut |column, key: &[u8], value: &[u8]| {
            batch.put(column, &[&new, &key[8..]].concat(), value);
            batch.delete(column, key);
            ControlFlow::Continue(())
        };
        rig.store.scan_instant(&old, &new, copy).unwrap();
        rig.store.write(batch).unwrap();
        rig.head.reload(STID + 1).unwrap();
    });
    assert_eq!((rig.head.compaction_backlog().due, rig.compact()), (1, 3 * 80));
    assert!(rows(&rig).keys().all(|key| key.starts_with(&new)));
    assert_eq!(rig.read(&[], TimeRange::ALL), by_series(samples));
}
