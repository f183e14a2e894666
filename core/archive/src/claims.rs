//! Claims: who works on what, so that others do something else.
//!
//! ```text
//!  claims/<work>/1          created by one, written again while it works, and deleted when it is done
//!  claims/<work>/1.failed   it could not do it
//!  claims/<work>/2          the next try, of whoever created that
//! ```
//!
//! They save work, and nothing relies on them: of two that do the same, the first commit counts. A claim that nobody
//! renews is free after a minute by the store's clock, whatever the clocks of nodes show.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use object_store::PutPayload;
use object_store::path::Path;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::error::ArchiveError;
use crate::store::ArchiveStore;

/// How often a claim is renewed.
const RENEWED_EVERY: Duration = Duration::from_secs(15);

/// The age at which whoever had claimed the work is taken for dead.
const STALE_MS: i64 = 60_000;

/// Whoever had claimed work so often died, or was cut off, before that counts as one failure of the work: processes
/// also end for other reasons.
const DEATHS_OF_A_FAILURE: u32 = 3;

/// How long a reading of the store's clock is extrapolated. Reading it is a write to an object that all processes share, and
/// Google Cloud Storage allows one per second.
const READING_AGE_MAX: Duration = Duration::from_secs(600);

const FOLDER: &str = "claims";

/// The claims of an archive. Clones are the same claimant.
#[derive(Debug, Clone)]
pub struct Claims {
    store: ArchiveStore,
    /// Claims of ours that could not be given back, by their work.
    kept: Arc<Mutex<BTreeMap<Path, u32>>>,
    /// The objects of the claims that have neither been given back nor failed.
    held: Arc<Mutex<BTreeSet<Path>>>,
    /// The last reading of the store's clock, and when it arrived.
    reading: Arc<Mutex<Option<(i64, Instant)>>>,
}

/// What a look at some work has shown.
#[derive(Debug)]
pub enum Claimed {
    /// It is ours now.
    Ours(Claim),
    /// Somebody else works on it, after so many failures.
    Others(u32),
}

/// Work that is ours.
#[derive(Debug)]
pub struct Claim {
    claims: Claims,
    work: Path,
    number: u32,
    /// How often others have failed before.
    pub failures: u32,
}

/// The tries of some work, by their numbers.
type Tries = BTreeMap<u32, Try>;

#[derive(Debug, Default, Clone, Copy)]
struct Try {
    renewed_ms: i64,
    has_failed: bool,
}

impl Claims {
    /// The claims of the archive in `store`.
    #[must_use]
    pub fn new(store: ArchiveStore) -> Self {
        Self { store, kept: Arc::default(), held: Arc::default(), reading: Arc::default() }
    }

    /// Claims `work`, unless somebody works on it.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn take(&self, work: &Path) -> Result<Claimed, ArchiveError> {
        let tries = self.tries(work).await?;
        let newest = tries.last_key_value().map(|(number, newest)| (*number, *newest));
        let ours = self.kept.lock().await.remove(work);
        let mut is_running = false;
        if let Some((number, newest)) = newest
            && !newest.has_failed
        {
            if ours == Some(number) {
                return Ok(Claimed::Ours(self.claim(work, number, failures(&tries, true)).await));
            }
            is_running =
                self.estimated_now_ms().await?.saturating_sub(newest.renewed_ms) < STALE_MS;
        }
        let failures = failures(&tries, is_running);
        let number = newest.map_or(1, |(number, _)| number.saturating_add(1));
        // An existing object may be ours if a response was lost. It then expires after a minute.
        if is_running || !self.store.create(&try_path(work, number), PutPayload::default()).await? {
            return Ok(Claimed::Others(failures));
        }
        Ok(Claimed::Ours(self.claim(work, number, failures).await))
    }

    /// Gives back all work, so that others need not wait until it is stale. For a process that has stopped working.
    #[chassis::boxed]
    pub async fn give_back_all(&self) {
        let held = std::mem::take(&mut *self.held.lock().await);
        // A claim that remains expires after a minute.
        join_all(held.iter().map(|path| self.store.delete(path))).await;
    }

    /// Whether `work` is ours, which is done once, and claimed for good.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn take_once(&self, work: &Path) -> Result<bool, ArchiveError> {
        self.store.create(&folder(work), PutPayload::default()).await
    }

    /// Forgets the claims of work that is called `<kind>/<number>`, or below that, with a lesser number.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn forget_before(&self, kind: &str, number: u64) -> Result<(), ArchiveError> {
        let folder = folder(&Path::from(kind));
        let is_over = |path: &Path| {
            let mut below = path.prefix_match(&folder).into_iter().flatten();
            below
                .next()
                .and_then(|part| part.as_ref().parse().ok())
                .is_some_and(|n: u64| n < number)
        };
        for object in self.store.list(&folder).await?.iter().filter(|it| is_over(&it.location)) {
            self.store.delete(&object.location).await?;
        }
        Ok(())
    }

    /// The time by the clock that dates the objects.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn now_ms(&self) -> Result<i64, ArchiveError> {
        let path = Path::from("claims.now");
        self.store.put(&path, PutPayload::default()).await?;
        Ok(self.store.head(&path).await?.last_modified.timestamp_millis())
    }

    /// As [`Self::now_ms`], from an earlier reading. It is rather behind than ahead.
    async fn estimated_now_ms(&self) -> Result<i64, ArchiveError> {
        let mut reading = self.reading.lock().await;
        let (read_ms, at) = match reading.filter(|(_, at)| at.elapsed() < READING_AGE_MAX) {
            Some(recent) => recent,
            None => *reading.insert((self.now_ms().await?, Instant::now())),
        };
        Ok(read_ms.saturating_add(at.elapsed().as_millis().try_into().unwrap_or(i64::MAX)))
    }

    async fn claim(&self, work: &Path, number: u32, failures: u32) -> Claim {
        self.held.lock().await.insert(try_path(work, number));
        Claim { claims: self.clone(), work: work.clone(), number, failures }
    }

    async fn tries(&self, work: &Path) -> Result<Tries, ArchiveError> {
        let mut tries = Tries::new();
        for object in self.store.list(&folder(work)).await? {
            let name = object.location.filename().unwrap_or_default();
            let (number, has_failed) = match name.split_once('.') {
                Some((number, _)) => (number, true),
                None => (name, false),
            };
            let Ok(number) = number.parse() else { continue };
            let one = tries.entry(number).or_default();
            one.has_failed |= has_failed;
            one.renewed_ms = one.renewed_ms.max(object.last_modified.timestamp_millis());
        }
        Ok(tries)
    }
}

pub(crate) fn folder(work: &Path) -> Path {
    Path::from(FOLDER).parts().chain(work.parts()).collect()
}

fn try_path(work: &Path, number: u32) -> Path {
    folder(work).join(number.to_string())
}

/// How often the work has failed, by all tries but a running one.
fn failures(tries: &Tries, is_running: bool) -> u32 {
    let count = |has_failed| tries.values().filter(|one| one.has_failed == has_failed).count();
    let deaths = count(false).saturating_sub(usize::from(is_running));
    let failures = count(true) + deaths / DEATHS_OF_A_FAILURE as usize;
    u32::try_from(failures).unwrap_or(u32::MAX)
}

impl Claim {
    /// Does the work, and renews the claim meanwhile.
    pub async fn hold<T>(&self, work: impl Future<Output = T>) -> T {
        let path = try_path(&self.work, self.number);
        let renew = async {
            loop {
                tokio::time::sleep(RENEWED_EVERY).await;
                // If the store is away, the work notices as well.
                let _ = self.claims.store.put(&path, PutPayload::default()).await;
            }
        };
        tokio::select! {
            biased;
            done = work => done,
            never = renew => never,
        }
    }

    /// The work is done, or somebody else may do it. If the store does not answer, the work stays ours until we ask for
    /// it again, or others find us dead.
    #[chassis::boxed]
    pub async fn give_back(self) {
        let path = try_path(&self.work, self.number);
        let deleted = self.claims.store.delete(&path).await;
        self.claims.held.lock().await.remove(&path);
        if deleted.is_err() {
            self.claims.kept.lock().await.insert(self.work, self.number);
        }
    }

    /// The work cannot be done, at least this time. Returns how often that was so.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn fail(self) -> Result<u32, ArchiveError> {
        self.claims.held.lock().await.remove(&try_path(&self.work, self.number));
        let failed = folder(&self.work).join(format!("{}.failed", self.number));
        self.claims.store.create(&failed, PutPayload::default()).await?;
        Ok(self.failures.saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt as _;

    use super::*;

    fn store() -> ArchiveStore {
        ArchiveStore::in_memory()
    }

    async fn ours(claims: &Claims, work: &Path) -> Claim {
        match claims.take(work).await.unwrap() {
            Claimed::Ours(claim) => claim,
            Claimed::Others(failures) => panic!("it is another's after {failures} failures"),
        }
    }

    async fn failures_of_others(claims: &Claims, work: &Path) -> u32 {
        match claims.take(work).await.unwrap() {
            Claimed::Ours(claim) => panic!("{claim:?} is ours"),
            Claimed::Others(failures) => failures,
        }
    }

    #[tokio::test]
    async fn work_is_one_claimants_until_it_is_given_back_or_fails() {
        let store = store();
        let (a, b) = (Claims::new(store.clone()), Claims::new(store));
        let (work, other) = (Path::from("merges/7/one"), Path::from("merges/7/one2"));
        let claim = ours(&a, &work).await;
        assert_eq!(failures_of_others(&b, &work).await, 0);
        ours(&b, &other).await;
        claim.give_back().await;
        assert_eq!(ours(&b, &work).await.fail().await.unwrap(), 1);
        let claim = ours(&a, &work).await;
        assert_eq!((claim.failures, failures_of_others(&b, &work).await), (1, 1));
        assert_eq!(claim.fail().await.unwrap(), 2);
        a.forget_before("merges", 7).await.unwrap();
        assert_eq!(ours(&b, &work).await.failures, 2);
        a.forget_before("merges", 8).await.unwrap();
        assert_eq!(ours(&b, &work).await.failures, 0);
        assert!(a.take_once(&Path::from("upkeep/9")).await.unwrap());
        assert!(!b.take_once(&Path::from("upkeep/9")).await.unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_claim_reads_the_clock_once_and_ends_when_the_claim_is_stale() {
        let store = store();
        let (a, b) = (Claims::new(store.clone()), Claims::new(store.clone()));
        let (work, clock) = (Path::from("merges/7/one"), Path::from("claims.now"));
        ours(&a, &work).await;
        failures_of_others(&b, &work).await;
        let first = store.objects().head(&clock).await.unwrap().e_tag;
        for _ in 0..50 {
            tokio::time::advance(Duration::from_secs(1)).await;
            failures_of_others(&b, &work).await;
        }
        assert_eq!(store.objects().head(&clock).await.unwrap().e_tag, first);
        tokio::time::advance(Duration::from_secs(10)).await;
        ours(&b, &work).await;
    }

    #[tokio::test]
    async fn a_claimant_that_stops_gives_back_only_its_unfinished_work() {
        let store = store();
        let stopping = Claims::new(store.clone());
        let other = Claims::new(store);
        let unfinished = Path::from("merges/7/one");
        let passed_on = Path::from("merges/7/two");
        ours(&stopping, &unfinished).await;
        ours(&stopping, &passed_on).await.give_back().await;
        ours(&other, &passed_on).await;
        stopping.give_back_all().await;
        assert_eq!(ours(&other, &unfinished).await.failures, 0);
        assert_eq!(failures_of_others(&stopping, &passed_on).await, 0);
    }

    #[test]
    fn three_deaths_are_a_failure() {
        let tries = |failed: &[bool]| -> Tries {
            let one = |has_failed: &bool| Try { renewed_ms: 0, has_failed: *has_failed };
            (1..).zip(failed.iter().map(one)).collect()
        };
        for (failed, is_running, expected) in [
            (&[][..], false, 0),
            (&[true, false], true, 1),
            (&[false, false, false], true, 0),
            (&[false, false, false], false, 1),
            (&[false, true, false, true, false, false], true, 3),
        ] {
            assert_eq!(failures(&tries(failed), is_running), expected, "{failed:?} {is_running}");
        }
    }
}
