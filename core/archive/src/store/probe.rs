//! Whether a store lets one of several writers win, always.
//!
//! Commits rely on that alone: two compactors that both create commit 8 would each believe in theirs, and samples would
//! be gone. Some servers ignore the condition; others look whether an object is there and then write it, which is right
//! when asked once and wrong under a race. So writers race here, before the first commit to a new store.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use futures::stream::{self, StreamExt};
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStoreExt, PutMode};
use tokio::time::timeout;
use uuid::Uuid;

use super::{ArchiveStore, Error};

/// Writers that race for one object, and how many objects there are.
const WRITERS: usize = 8;
const RACES: usize = 5;
/// How long that may take. `SeaweedFS` needs a quarter of a minute for a contested object, hence all races at once.
const RACE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long cleaning up may take.
const CLEAN_TIMEOUT: Duration = Duration::from_secs(30);

impl ArchiveStore {
    /// Has writers race for objects, and deletes these. Takes as long as a store needs for 80 small requests, at most
    /// two and a half minutes; nothing but the first commit has to wait for it.
    ///
    /// # Errors
    /// When several writers won, or one won and another's object is there; also when the store does not answer, which
    /// says nothing about it.
    #[chassis::boxed]
    pub async fn probe(&self) -> Result<(), Error> {
        let run = Uuid::new_v4();
        let paths = (0..RACES).map(|race| ObjectPath::from(format!("probe/{run}/{race}")));
        let paths: Vec<ObjectPath> = paths.collect();
        let races = try_join_all(paths.iter().map(|path| self.race(path)));
        let raced = timeout(RACE_TIMEOUT, races).await.unwrap_or_else(|_| {
            let said = format!("{RACES} races took longer than {} s", RACE_TIMEOUT.as_secs());
            Err(Error::Away { archive: self.to_string(), said })
        });
        let deleted = self.objects().delete_stream(stream::iter(paths).map(Ok).boxed());
        // What stays is a few bytes below `probe/`, and no reason to refuse a store.
        let _ = timeout(CLEAN_TIMEOUT, deleted.count()).await;
        raced.map(drop)
    }

    /// Writes an object and deletes it. Its name is always the same, so a store that refuses deletes keeps only one.
    ///
    /// # Errors
    /// When the store refuses either, or does not answer.
    #[chassis::boxed]
    pub async fn probe_delete(&self) -> Result<(), Error> {
        let path = ObjectPath::from("probe/delete");
        self.objects().put(&path, "{}".into()).await.map_err(|error| self.explain(&error))?;
        match self.objects().delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// One race for `path`.
    async fn race(&self, path: &ObjectPath) -> Result<(), Error> {
        let writers = (0..WRITERS).map(async |writer| {
            let text = writer.to_string().into_bytes();
            match self.objects().put_opts(path, text.into(), PutMode::Create.into()).await {
                Ok(_) => Ok(true),
                Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
                Err(error) => Err(self.explain(&error)),
            }
        });
        let won: Vec<bool> = join_all(writers).await.into_iter().collect::<Result<_, _>>()?;
        let readers = (0..WRITERS).map(async |_| {
            let read = async { self.objects().get(path).await?.bytes().await };
            let text = read.await.map_err(|error| self.explain(&error))?;
            Ok(std::str::from_utf8(&text).ok().and_then(|text| text.parse().ok()))
        });
        let seen: Vec<_> = join_all(readers).await.into_iter().collect::<Result<_, Error>>()?;
        match flaw(&won, &seen) {
            Some(flaw) => Err(Error::NotAtomic { archive: self.to_string(), flaw }),
            None => Ok(()),
        }
    }
}

/// What is wrong with a race in which writers `won`, and all saw then whose object is there.
fn flaw(won: &[bool], seen: &[Option<usize>]) -> Option<String> {
    let winners: Vec<usize> = (0..won.len()).filter(|writer| won[*writer]).collect();
    if let [_, _, ..] = winners[..] {
        let (winners, writers) = (winners.len(), won.len());
        return Some(format!("{winners} of {writers} writers created the same object at once"));
    }
    // Nobody, if the winner's answer got lost and its request was repeated.
    let winner = winners.first().copied().or_else(|| seen.first().copied().flatten());
    if winner.is_some() && seen.iter().all(|seen| *seen == winner) {
        return None;
    }
    Some(
        "it acknowledged one writer's creation of an object, but stored another writer's data"
            .to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_winner_whose_object_stays_is_right() {
        let several = Some("2 of 3 writers created the same object at once");
        let another = Some(
            "it acknowledged one writer's creation of an object, but stored another writer's data",
        );
        for (won, seen, expected) in [
            ([false, true, false], [Some(1), Some(1), Some(1)], None),
            ([false, false, false], [Some(2), Some(2), Some(2)], None),
            ([true, true, false], [Some(1), Some(1), Some(1)], several),
            ([true, false, false], [Some(1), Some(1), Some(1)], another),
            ([true, false, false], [Some(0), Some(1), Some(0)], another),
            ([false, false, false], [Some(0), Some(1), Some(0)], another),
            ([true, false, false], [None, None, None], another),
        ] {
            assert_eq!(flaw(&won, &seen).as_deref(), expected, "{won:?} {seen:?}");
        }
    }
}
