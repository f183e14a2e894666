//! Leases, steps and guards, against a resident memory that the test sets.

use super::*;

const MIB: usize = 1 << 20;

#[test]
fn leases_share_what_is_not_resident() {
    let memory = ProcessMemory::measured_by(170 << 20, || Some(100 << 20));
    let mut first = memory.lease();
    let mut second = memory.lease();
    first.cover(20 * MIB).unwrap();
    first.cover(40 * MIB).unwrap();
    let expected = MemoryExhausted { needed_bytes: 21 << 20, free_bytes: 20 << 20 };
    assert_eq!(second.cover(21 * MIB), Err(expected));
    drop(first);
    assert_eq!(second.cover(60 * MIB), Ok(()));
}

#[test]
fn each_level_leaves_room_for_the_next() {
    let memory = ProcessMemory::within(None, 1_000 << 20, || Some(820 << 20));
    let levels = [MemoryLevel::Series, MemoryLevel::Writes, MemoryLevel::Queries];
    let fits = |mib| levels.map(|level| memory.lease_up_to(level).cover(mib * MIB).is_ok());
    assert_eq!(fits(30), [false, true, true]);
    assert_eq!(fits(31), [false, false, true]);
    assert_eq!(levels.map(|level| memory.bytes_below(level) >> 20), [0, 30, 100]);
}

#[test]
fn the_memory_of_queries_and_leases_yields_while_they_run() {
    let memory = ProcessMemory::within(None, 1_000 << 20, || Some(300 << 20));
    let guard = memory.guard();
    for mib in [10, 40, 20] {
        guard.check(mib * MIB, MIB, || 0).unwrap();
    }
    let lease = memory.try_step(10 * MIB, 200 * MIB).unwrap();
    assert_eq!(memory.yielding_bytes(), 50 << 20, "a step may never use its allowance");
    drop(guard);
    drop(lease);
    assert_eq!(memory.yielding_bytes(), 0);
}

#[test]
fn room_is_kept_for_recent_scrapes_that_have_fit() {
    let memory = ProcessMemory::within(None, 1_000 << 20, || Some(300 << 20));
    let scrape = |mib| memory.lease_up_to(MemoryLevel::Writes).cover(mib * MIB).is_ok();
    memory.lease().cover(30 * MIB).unwrap();
    assert!(!scrape(600));
    assert_eq!(memory.scrape_bytes(), 0);
    assert!(scrape(20));
    assert_eq!(memory.scrape_bytes(), 40 << 20);
    assert!(scrape(500));
    assert_eq!(memory.scrape_bytes(), 85 << 20);
    (0..720).for_each(|_| memory.age_scrape_peak());
    assert!(memory.scrape_bytes() < 1 << 20, "an hour later");
}

#[test]
fn the_headroom_ends_at_the_ceiling_and_follows_a_low_limit() {
    let headroom = |limit| ProcessMemory::within(limit, 1_000, || Some(0)).headroom_bytes();
    assert_eq!([None, Some(900), Some(950), Some(170)].map(headroom), [70, 20, 0, 14]);
}

#[test]
fn small_leases_are_granted_above_the_limit() {
    let mut lease = ProcessMemory::measured_by(1, || Some(u64::MAX)).lease();
    assert_eq!(lease.cover(STEP_BYTES - 1), Ok(()));
    assert!(lease.cover(STEP_BYTES).is_err());
}

#[tokio::test(start_paused = true)]
async fn watched_work_ends_before_it_reaches_the_limit() {
    static RESIDENT: AtomicU64 = AtomicU64::new(0);
    let grow = || Some(RESIDENT.fetch_add(5 << 20, Ordering::Relaxed));
    let memory = ProcessMemory::measured_by(170 << 20, grow);
    assert_eq!(memory.watch(async { 1 }).await, Ok(1));
    assert!(memory.watch(std::future::pending::<()>()).await.is_err());
    assert!(RESIDENT.load(Ordering::Relaxed) < 160 << 20);
}

#[test]
fn queries_grow_beyond_the_limit_of_writes_up_to_their_ceiling() {
    let memory = ProcessMemory::within(Some(85 << 20), 109 << 20, || Some(90 << 20));
    let check = |mib, all_mib: usize| memory.guard().check(mib * MIB, MIB, || all_mib * MIB);
    assert_eq!(check(10, 10), Ok(()));
    assert_eq!(check(5, 11).unwrap_err().id, "err-varve-total-query-memory");
    assert_eq!(check(3, 50), Ok(()), "a small query is not checked");
    assert!(memory.is_short());
}

#[test]
fn queries_leave_leased_memory_alone() {
    let memory = ProcessMemory::measured_by(170 << 20, || Some(100 << 20));
    let mut lease = memory.lease();
    lease.cover(50 * MIB).unwrap();
    assert!(memory.guard().check(21 * MIB, 21 * MIB, || 0).is_err());
    drop(lease);
    assert_eq!(memory.guard().check(21 * MIB, 21 * MIB, || 0), Ok(()));
    assert!(!memory.is_short());
}

#[test]
fn background_work_takes_smaller_steps_as_memory_runs_short() {
    static RESIDENT: AtomicU64 = AtomicU64::new(0);
    let memory =
        ProcessMemory::within(None, 1_000 << 20, || Some(RESIDENT.load(Ordering::Relaxed)));
    let step = |resident_mib: u64| {
        RESIDENT.store(resident_mib << 20, Ordering::Relaxed);
        memory.try_step(30 * MIB, 200 * MIB).map(|lease| lease.bytes() / MIB).ok()
    };
    assert_eq!(
        [100, 600, 790, 880, 900].map(step),
        [Some(200), Some(100), Some(30), Some(30), None]
    );
    assert_eq!(memory.try_step(MIB, 200 * MIB).unwrap().bytes(), MIB, "a small step is free");
    assert_eq!(ProcessMemory::default().try_step(MIB, 200 * MIB).unwrap().bytes(), 200 * MIB);
}

#[tokio::test(start_paused = true)]
async fn only_as_many_smallest_steps_run_as_fit_below_the_ceiling() {
    let memory = ProcessMemory::within(None, 1_000 << 20, || Some(880 << 20));
    let first = memory.step(30 * MIB, 200 * MIB).await;
    let mut second = std::pin::pin!(memory.step(30 * MIB, 200 * MIB));
    assert!(tokio::time::timeout(Duration::from_secs(600), second.as_mut()).await.is_err());
    drop(first);
    assert_eq!(second.await.bytes(), 30 * MIB);
}

#[test]
fn a_large_step_shrinks_other_steps_and_refuses_no_other_work() {
    let memory = ProcessMemory::within(None, 1_000 << 20, || Some(300 << 20));
    let step = memory.try_step(30 * MIB, 500 * MIB).unwrap();
    assert_eq!(step.bytes(), 250 * MIB);
    assert_eq!(memory.lease().cover(470 * MIB), Ok(()));
    let next_mib = || memory.try_step(MIB, 500 * MIB).unwrap().bytes() / MIB;
    assert_eq!(next_mib(), 125);
    drop(step);
    assert_eq!(next_mib(), 250);
}

#[test]
fn the_limit_follows_the_usable_memory_unless_it_is_set() {
    for (configured, expected) in [(None, 1_700), (Some(500), 500)] {
        let memory = ProcessMemory::within(configured, 1_000, || Some(0));
        memory.set_usable_bytes(2_000);
        assert_eq!(memory.limit_bytes(), Some(expected));
    }
}
