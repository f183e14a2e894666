//! Google Cloud Storage, as [`GcsServer`] plays it. No test has `--archive.instance-credentials`, or another endpoint.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStoreExt, PutMode};
use testkit::gcs::GcsServer;
use uuid::Uuid;

use super::contract::{compare, every_step};
use super::proxy::{Fault, Proxy};
use crate::store::credentials::GOOGLE_KEY;
use crate::store::{ArchiveStore, Config, Error};

fn open_with(url: &str, variable: &str, value: &str) -> Result<ArchiveStore, Error> {
    assert!(url.contains("?endpoint=http://127.0.0.1:"), "{url}");
    let value_of = |name: &str| (name == variable).then(|| value.to_owned());
    ArchiveStore::open(url, &Config::default(), value_of)
}

fn open(url: &str) -> ArchiveStore {
    open_with(url, GOOGLE_KEY, &GcsServer::key("a")).unwrap()
}

/// The bucket of `server` behind a proxy.
fn open_behind(server: &GcsServer, proxy: &Proxy) -> ArchiveStore {
    open(&server.url("").replace(&server.address.to_string(), &proxy.address.to_string()))
}

#[tokio::test]
async fn a_bucket_answers_as_memory_does() {
    compare(&**open(&GcsServer::start().url("pre fix")).objects(), &every_step()).await;
}

#[tokio::test]
async fn a_bucket_lets_one_writer_win_and_has_one_owner() {
    let store = open(&GcsServer::start().url(""));
    store.probe().await.unwrap();
    store.probe_delete().await.unwrap();
    store.claim(Uuid::from_u128(1)).await.unwrap();
    let error = store.claim(Uuid::from_u128(2)).await.unwrap_err();
    assert!(matches!(error, Error::OtherOwner { .. }), "{error}");
}

#[tokio::test]
async fn a_bucket_that_ignores_generations_is_refused() {
    let server = GcsServer::start();
    let proxy = Proxy::start(server.address, Some(Fault::Unconditional), None);
    let error = open_behind(&server, &proxy).probe().await.unwrap_err();
    assert!(matches!(error, Error::NotAtomic { .. }), "{error}");
}

#[tokio::test]
async fn a_throttled_write_is_retried() {
    let server = GcsServer::start();
    let proxy = Proxy::start(server.address, None, None);
    proxy.next(&[Fault::Refused("429 Too Many Requests", "SlowDown")]);
    let (store, path) = (open_behind(&server, &proxy), ObjectPath::from("a"));
    store.objects().put_opts(&path, "1".into(), PutMode::Create.into()).await.unwrap();
    assert!(proxy.is_spent());
}

#[tokio::test]
async fn each_kind_of_request_outlasts_a_lost_or_cut_response() {
    let server = GcsServer::start();
    let proxy = Proxy::start(server.address, None, None);
    let store = open_behind(&server, &proxy);
    let path = ObjectPath::from("a/b");
    // Large enough for its download to be resumed.
    let contents: Vec<u8> = (0..=250).cycle().take(200_000).collect();
    for fault in [Fault::Lost, Fault::Cut] {
        proxy.next(&[fault, Fault::Nothing].repeat(3));
        let mut upload = store.objects().put_multipart(&path).await.unwrap();
        upload.put_part(contents.clone().into()).await.unwrap();
        upload.complete().await.unwrap();
        proxy.next(&[fault, Fault::Nothing].repeat(3));
        assert!(store.get(&path).await.unwrap() == contents, "{fault:?}");
        assert_eq!(store.list(&ObjectPath::from("a")).await.unwrap().len(), 1);
        store.delete(&path).await.unwrap();
        assert!(proxy.is_spent(), "{fault:?}");
    }
}

#[tokio::test]
async fn an_upload_that_the_store_has_discarded_is_not_complete() {
    let store = open(&GcsServer::start().url(""));
    let mut upload = store.objects().put_multipart(&ObjectPath::from("a")).await.unwrap();
    upload.put_part("part".into()).await.unwrap();
    upload.abort().await.unwrap();
    assert!(upload.complete().await.unwrap_err().to_string().contains("NoSuchUpload"));
}

#[tokio::test]
async fn a_large_object_is_uploaded_in_parts() {
    let (store, path) = (open(&GcsServer::start().url("")), ObjectPath::from("large"));
    let mut upload = store.objects().put_multipart(&path).await.unwrap();
    for part in [vec![1_u8; 5 << 20], vec![2; 2]] {
        upload.put_part(part.into()).await.unwrap();
    }
    upload.complete().await.unwrap();
    let end = store.objects().get_range(&path, (5 << 20) - 1..6 << 20).await.unwrap();
    assert_eq!(end[..], [1, 2, 2]);
}

#[tokio::test]
async fn a_refusal_has_the_details_and_a_missing_bucket_is_not_an_empty_one() {
    let server = GcsServer::start();
    let missing = open(&server.url("").replace("my-metrics", "other"));
    let said = missing.owner().await.unwrap_err().to_string();
    assert!(said.starts_with("the archive gs://other responded with NoSuchBucket: "), "{said}");
    server.deny(&["a"]);
    assert_eq!(
        open(&server.url("x")).owner().await.unwrap_err().to_string(),
        "the archive gs://my-metrics/x responded with AccessDenied: allow its credentials to list, read, create and \
         delete objects (store response: Failed. a does not have storage.objects.get)"
    );
}

#[tokio::test]
async fn a_key_file_is_read_again_when_it_changes() {
    let (server, file) = (GcsServer::start(), tempfile::NamedTempFile::new().unwrap());
    fs::write(&file, GcsServer::key("old")).unwrap();
    let path = file.path().display().to_string();
    let store = open_with(&server.url(""), "GOOGLE_APPLICATION_CREDENTIALS", &path).unwrap();
    assert!(!format!("{store:?}").contains("PRIVATE KEY"), "{store:?}");
    server.deny(&["old"]);
    assert!(matches!(store.owner().await, Err(Error::Refused { .. })));
    let line = GcsServer::key("new").replace('\n', "");
    fs::write(&file, format!("AWS_ACCESS_KEY_ID=a\n{GOOGLE_KEY}='{line}'\n")).unwrap();
    assert_eq!(store.owner().await.unwrap(), None);
    fs::write(&file, "{").unwrap();
    assert_eq!(store.owner().await.unwrap(), None, "a half-written file is not applied");
}

#[tokio::test]
async fn an_external_account_exchanges_its_token_and_keeps_the_result() {
    let (server, subject) = (GcsServer::start(), tempfile::NamedTempFile::new().unwrap());
    fs::write(&subject, URL_SAFE_NO_PAD.encode(r#"{"kid":"federated"}"#)).unwrap();
    let account = serde_json::json!({
        "type": "external_account",
        "token_url": format!("http://{}/token", server.address),
        "credential_source": {"file": subject.path()},
    });
    let open = || open_with(&server.url(""), GOOGLE_KEY, &account.to_string()).unwrap();
    let store = open();
    store.claim(Uuid::from_u128(1)).await.unwrap();
    subject.close().unwrap();
    server.deny(&["federated"]);
    let said = store.owner().await.unwrap_err().to_string();
    assert!(said.contains("federated does not have storage.objects.get"), "{said}");
    let said = open().owner().await.unwrap_err().to_string();
    assert!(said.contains("cannot get an access token: "), "{said}");
}

/// No request is sent: opening fails first.
#[test]
fn a_missing_or_invalid_key_is_named_and_not_shown() {
    for (key, expected) in [
        ("", "neither GOOGLE_SERVICE_ACCOUNT_KEY nor GOOGLE_APPLICATION_CREDENTIALS is set"),
        ("\"s3cret\"", "not the JSON key of a service account"),
        (r#"{"type":"unknown","refresh_token":"s3cret"}"#, "not the JSON key of a"),
        (r#"{"client_email":"","private_key_id":"","private_key":"s3cret"}"#, "not an RSA key"),
    ] {
        let opened = open_with("gs://m?endpoint=http://127.0.0.1:1", GOOGLE_KEY, key);
        let said = opened.unwrap_err().to_string();
        assert!(said.contains(expected) && !said.contains("s3cret"), "{said}");
    }
}
