//! Folders, and the memory of tests.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;

use object_store::path::Path as ObjectPath;
use object_store::{ObjectStoreExt, PutMode};
use proptest::prelude::*;
use tempfile::TempDir;
use tokio::runtime::Builder;
use uuid::Uuid;

use super::contract::{compare, every_step, step};
use crate::store::{ArchiveStore, Config, Error, FORMAT};

fn open(url: &str) -> Result<ArchiveStore, Error> {
    ArchiveStore::open(url, &Config::default(), |_| None)
}

fn open_folder(path: &Path) -> ArchiveStore {
    open(path.to_str().unwrap()).unwrap()
}

/// A folder two floors below one that has nothing else.
fn folder() -> (TempDir, ArchiveStore) {
    let above = tempfile::tempdir().unwrap();
    let store = open_folder(&above.path().join("varve/archive"));
    (above, store)
}

#[tokio::test]
async fn a_folder_answers_as_memory_does() {
    let (_above, store) = folder();
    compare(&**store.objects(), &every_step()).await;
    compare(&**ArchiveStore::in_memory().objects(), &every_step()).await;
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn whatever_happens_to_a_folder_happens_as_in_memory(steps in prop::collection::vec(step(), 1..12)) {
        let (_above, store) = folder();
        let runtime = Builder::new_current_thread().build().unwrap();
        runtime.block_on(compare(&**store.objects(), &steps));
    }

    #[test]
    fn an_object_with_any_name_is_in_the_folder_and_is_found_again(
        parts in prop::collection::vec("[^/]{1,20}|\\.\\.|\\.", 1..5),
    ) {
        let (above, store) = folder();
        let runtime = Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let location = ObjectPath::from_iter(parts);
            let objects = store.objects();
            objects.put(&location, "a".into()).await.unwrap();
            let listed = objects.list_with_delimiter(location.parent().as_ref()).await.unwrap();
            let listed: Vec<ObjectPath> = listed.objects.into_iter().map(|object| object.location).collect();
            prop_assert_eq!(listed, vec![location]);
            prop_assert_eq!(names(above.path()), vec!["varve"]);
            prop_assert_eq!(names(&above.path().join("varve")), vec!["archive"]);
            Ok(())
        })?;
    }
}

fn names(folder: &Path) -> Vec<String> {
    fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .collect()
}

#[test]
fn a_read_only_directory_gets_the_remedy_for_systemd() {
    let source = std::io::ErrorKind::ReadOnlyFilesystem.into();
    let text = Error::Folder { path: "/mnt/archive".into(), source }.to_string();
    assert!(text.contains("add it to ReadWritePaths="), "{text}");
}

/// Nobody can write to these, root included.
#[test]
fn a_folder_that_cannot_be_written_to_is_refused_by_name() {
    for folder in ["/dev/null/archive", "/proc/archive"] {
        let said = open(folder).unwrap_err().to_string();
        assert!(
            said.starts_with(&format!("cannot use the directory {folder} as archive: ")),
            "{said}"
        );
        assert!(said.ends_with("; create it, and let this user write to it"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_several_writers_wins() {
    let (above, store) = folder();
    store.probe().await.unwrap();
    ArchiveStore::in_memory().probe().await.unwrap();
    assert_eq!(names(&above.path().join("varve/archive")), [".unfinished"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_folder_that_is_deleted_because_it_is_empty_is_made_again() {
    let (_above, store) = folder();
    let churn = async |name: &str| {
        let path = ObjectPath::from(format!("inbox/2026-11-22T08/{name}"));
        for _ in 0..100 {
            store.objects().put_opts(&path, "a".into(), PutMode::Create.into()).await?;
            store.objects().delete(&path).await?;
        }
        Ok::<_, object_store::Error>(())
    };
    tokio::try_join!(churn("a"), churn("b"), churn("c")).unwrap();
}

#[test]
fn processes_that_open_a_folder_together_do_not_disturb_each_other() {
    let above = tempfile::tempdir().unwrap();
    let open_and_write = |name: &str| {
        let runtime = Builder::new_current_thread().build().unwrap();
        for _ in 0..200 {
            fs::write(above.path().join(".unfinished").join(Uuid::new_v4().to_string()), "left")
                .ok();
            let store = open_folder(above.path());
            runtime.block_on(store.objects().put(&name.into(), "a".into())).unwrap();
            runtime.block_on(store.objects().copy(&name.into(), &"copy".into())).unwrap();
        }
    };
    std::thread::scope(|scope| {
        for name in ["a", "b", "c", "d", "e", "f"] {
            scope.spawn(move || open_and_write(name));
        }
    });
    assert_eq!(names(above.path()).len(), 8);
}

#[test]
fn a_write_succeeds_if_another_process_deletes_the_object_at_once() {
    let above = tempfile::tempdir().unwrap();
    let write_and_delete = || {
        let runtime = Builder::new_current_thread().build().unwrap();
        let store = open_folder(above.path());
        for _ in 0..100 {
            runtime.block_on(store.probe_delete()).unwrap();
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(write_and_delete);
        }
    });
    assert_eq!(names(above.path()), [".unfinished"]);
}

#[tokio::test]
async fn a_copy_does_not_wait_for_a_completed_upload_to_be_dropped() {
    let (_above, store) = folder();
    let (from, to) = (ObjectPath::from("a"), ObjectPath::from("b"));
    let mut upload = store.objects().put_multipart(&from).await.unwrap();
    upload.put_part("abc".into()).await.unwrap();
    upload.complete().await.unwrap();
    store.objects().copy(&from, &to).await.unwrap();
    drop(upload);
    assert_eq!(store.objects().get(&to).await.unwrap().bytes().await.unwrap(), "abc");
}

#[tokio::test]
async fn what_a_killed_writer_left_is_deleted_and_what_is_written_stays() {
    let (above, store) = folder();
    let unfinished = above.path().join("varve/archive/.unfinished");
    let path = ObjectPath::from("a");
    let mut upload = store.objects().put_multipart(&path).await.unwrap();
    upload.put_part("abc".into()).await.unwrap();
    File::create(unfinished.join("left")).unwrap();
    assert_eq!(names(&unfinished).len(), 2);
    let other = open_folder(&above.path().join("varve/archive"));
    assert_eq!(names(&unfinished).len(), 1);
    upload.complete().await.unwrap();
    drop(upload);
    assert_eq!(other.objects().get(&path).await.unwrap().bytes().await.unwrap(), "abc");

    let mut upload = other.objects().put_multipart(&path).await.unwrap();
    upload.put_part("def".into()).await.unwrap();
    upload.abort().await.unwrap();
    assert_eq!(names(&unfinished), [""; 0]);
    assert_eq!(store.objects().get(&path).await.unwrap().bytes().await.unwrap(), "abc");
}

#[tokio::test]
async fn a_large_object_comes_whole_in_pieces() {
    let (_above, store) = folder();
    let path = ObjectPath::from("a");
    let bytes: Vec<u8> =
        (0..9_000_001_u32).flat_map(|n| n.to_le_bytes().into_iter().take(1)).collect();
    store.objects().put(&path, bytes.clone().into()).await.unwrap();
    let read = store.objects().get(&path).await.unwrap().bytes().await.unwrap();
    assert!(read == bytes, "{} bytes came back", read.len());
}

#[tokio::test]
async fn a_link_leads_nowhere() {
    let (above, store) = folder();
    let archive = above.path().join("varve/archive");
    fs::create_dir(above.path().join("secret")).unwrap();
    fs::write(above.path().join("secret/key"), "s3cret").unwrap();
    symlink(above.path().join("secret"), archive.join("tenants")).unwrap();
    let path = ObjectPath::from("tenants/key");
    let said = store.objects().get(&path).await.unwrap_err().to_string();
    assert!(said.ends_with("tenants is a link; replace it with its target"), "{said}");
    assert!(store.objects().put(&path, "a".into()).await.is_err());
    assert!(store.objects().delete(&path).await.is_err());
    assert_eq!(fs::read(above.path().join("secret/key")).unwrap(), b"s3cret");
    assert!(store.objects().list_with_delimiter(None).await.unwrap().common_prefixes.is_empty());
}

#[tokio::test]
async fn a_folder_whose_disk_is_gone_is_not_made_again() {
    let (above, store) = folder();
    fs::remove_dir_all(above.path().join("varve")).unwrap();
    assert!(store.objects().put(&ObjectPath::from("a/b"), "a".into()).await.is_err());
    assert_eq!(names(above.path()), [""; 0]);
}

#[tokio::test]
async fn a_store_belongs_to_one_owner() {
    let (mine, yours) = (Uuid::from_u128(1), Uuid::from_u128(2));
    let (_above, in_folder) = folder();
    for store in [ArchiveStore::in_memory(), in_folder] {
        assert_eq!(store.owner().await.unwrap(), None);
        store.claim(mine).await.unwrap();
        store.claim(mine).await.unwrap();
        assert_eq!(store.owner().await.unwrap(), Some(mine));
        let expected = format!(
            "the archive {store} belongs to {mine}, but this is {yours}; give --archive.url a bucket, prefix or folder \
             of its own, or, if that cluster is lost, run `varve archive restore` with an empty data directory"
        );
        assert_eq!(store.claim(yours).await.unwrap_err().to_string(), expected);
    }
}

#[tokio::test]
async fn a_store_that_cannot_be_read_is_left_alone() {
    for (owner, expected) in [
        (
            r#"{"format":4,"owner":{"several":[]}}"#.to_owned(),
            "the archive memory: has format 4, but this version supports 3; upgrade Varve",
        ),
        (
            format!(r#"{{"format":{FORMAT},"owner":"me"}}"#),
            "the archive memory: has an unknown owner: its varve.json is damaged (",
        ),
        (String::new(), "the archive memory: has an unknown owner: its varve.json is damaged ("),
    ] {
        let store = ArchiveStore::in_memory();
        let path = ObjectPath::from("varve.json");
        store.objects().put(&path, owner.clone().into()).await.unwrap();
        let said = store.claim(Uuid::from_u128(1)).await.unwrap_err().to_string();
        assert!(said.starts_with(expected), "{said}");
        assert_eq!(store.objects().get(&path).await.unwrap().bytes().await.unwrap(), owner);
    }
}

#[test]
fn a_folder_that_cannot_be_used_is_named() {
    let above = tempfile::tempdir().unwrap();
    let path = above.path().join("file");
    fs::write(&path, "").unwrap();
    let error = open(path.to_str().unwrap()).unwrap_err();
    let said = error.to_string();
    assert_eq!(model::Failure::from(error).id, "err-varve-archive-folder");
    assert!(
        said.starts_with(&format!("cannot use the directory {} as archive: ", path.display())),
        "{said}"
    );
}
