//! Azure, as Microsoft's own `azurite` from npm plays it.

use std::net::SocketAddr;
use std::sync::LazyLock;

use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential};
use object_store::client::{HttpConnector, HttpRequest, HttpRequestBody};
use object_store::path::Path as ObjectPath;
use object_store::{ClientOptions, ObjectStoreExt as _};
use testkit::installed::InstalledServer;
use uuid::Uuid;

use super::contract::{Step, compare, every_step};
use super::proxy::{Fault, Proxy};
use crate::store::http::Connections;
use crate::store::{ArchiveStore, Config, Error};

/// What every azurite has, as its manual says.
const ACCOUNT: &str = "devstoreaccount1";
const KEY: &str =
    "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";

/// May do anything with that account's objects, and is made of the key.
const TOKEN: &str = "sv=2018-11-09&ss=b&srt=sco&sp=rwdlac&se=2999-01-01T00%3A00%3A00Z&\
                     sig=xDYB2IOEEkT6K94IFO9tt6KbqcJl6ccpekvy8eAoyWg%3D";

pub(super) static AZURITE: LazyLock<InstalledServer> = LazyLock::new(|| {
    InstalledServer::start(
        "azurite-blob",
        &[
            "--blobPort",
            "0",
            "--inMemoryPersistence",
            "--disableTelemetry",
            "--skipApiVersionCheck",
            "--silent",
        ],
    )
});

/// The container of the server at `address`.
pub(super) fn open(container: &str, address: SocketAddr) -> ArchiveStore {
    open_with(container, address, ("AZURE_STORAGE_KEY", KEY))
}

/// The same, with a variable that has a secret.
fn open_with(container: &str, address: SocketAddr, secret: (&str, &str)) -> ArchiveStore {
    let url = format!("az://{container}/pre?account={ACCOUNT}&endpoint=http://{address}/{ACCOUNT}");
    let variable = |name: &str| (name == secret.0).then(|| secret.1.to_owned());
    ArchiveStore::open(&url, &Config::default(), variable).unwrap()
}

/// A new container `name`.
pub(super) async fn make(name: &str) {
    let client = Connections::new(None, &|_| None)
        .unwrap()
        .connect(&ClientOptions::new().with_allow_http(true))
        .unwrap();
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.method_mut() = http::Method::PUT;
    let uri = format!("http://{}/{ACCOUNT}/{name}?restype=container", AZURITE.address);
    *request.uri_mut() = uri.parse().unwrap();
    let key = AzureCredential::AccessKey(AzureAccessKey::try_new(KEY).unwrap());
    AzureAuthorizer::new(&key, ACCOUNT).try_authorize(&mut request).unwrap();
    let answer = client.execute(request).await.unwrap();
    assert!(answer.status().is_success(), "{answer:?}");
}

#[tokio::test]
#[ignore = "needs azurite"]
async fn a_container_answers_as_memory_does() {
    make("alike").await;
    let mut steps = every_step();
    // It knows no ranges from the end.
    steps.retain(|step| !matches!(step, Step::Tail(..)));
    compare(&**open("alike", AZURITE.address).objects(), &steps).await;
}

#[tokio::test]
#[ignore = "needs azurite"]
async fn a_container_lets_one_writer_win_and_has_one_owner() {
    make("fair").await;
    let store = open("fair", AZURITE.address);
    store.probe().await.unwrap();
    store.claim(Uuid::from_u128(1)).await.unwrap();
    let error = store.claim(Uuid::from_u128(2)).await.unwrap_err();
    assert!(matches!(error, Error::OtherOwner { .. }), "{error}");
}

#[tokio::test]
#[ignore = "needs azurite"]
async fn a_container_that_ignores_conditions_is_refused() {
    make("unfair").await;
    let proxy = Proxy::start(AZURITE.address, Some(Fault::Unconditional), None);
    // Other credentials sign the condition, too.
    let secret = ("AZURE_STORAGE_SAS_TOKEN", TOKEN);
    let error = open_with("unfair", proxy.address, secret).probe().await.unwrap_err();
    assert!(matches!(error, Error::NotAtomic { .. }), "{error}");
}

#[tokio::test]
#[ignore = "needs azurite"]
async fn a_refusal_says_what_to_do_and_shows_no_key() {
    make("mine").await;
    for (container, key, expected) in [
        (
            "nowhere",
            KEY,
            "ContainerNotFound: there is no such bucket: create it, or correct --archive.url",
        ),
        (
            "mine",
            "czNjcmV0",
            "AuthorizationFailure: allow its credentials to list, read, create and delete objects",
        ),
    ] {
        let store = open_with(container, AZURITE.address, ("AZURE_STORAGE_KEY", key));
        let said = store.claim(Uuid::from_u128(1)).await.unwrap_err().to_string();
        let expected =
            format!("the archive az://{container}/pre responded with {expected} (store response: ");
        assert!(said.starts_with(&expected), "{said}");
        assert!(!format!("{store:?}").contains(key), "{store:?}");
    }
}

#[tokio::test]
#[ignore = "needs azurite"]
async fn an_upload_is_complete_although_the_response_to_its_commit_is_lost() {
    make("lossy").await;
    let proxy = Proxy::start(AZURITE.address, None, None);
    let store = open("lossy", proxy.address);
    for (name, fault) in [("lost", Fault::Lost), ("unsure", Fault::Unsure)] {
        let path = ObjectPath::from(name);
        let mut upload = store.objects().put_multipart(&path).await.unwrap();
        upload.put_part("part".into()).await.unwrap();
        proxy.next(&[fault]);
        upload.complete().await.unwrap();
        assert!(proxy.is_spent(), "{fault:?}");
        assert_eq!(store.get(&path).await.unwrap(), "part");
    }
}
