//! S3, as `moto` from PyPI plays it, and what can happen on the way there.

use std::fs;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use model::Failure;
use model::clock::ManualClock;
use object_store::client::{HttpConnector, HttpRequest, HttpRequestBody};
use object_store::path::Path as ObjectPath;
use object_store::{ClientOptions, Error as ObjectError, ObjectStoreExt, PutMode};
use rcgen::generate_simple_self_signed;
use testkit::installed::InstalledServer;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use uuid::Uuid;

use super::contract::{compare, every_step};
use super::proxy::{Fault, Proxy, start_tunnel};
use crate::inbox::Inbox;
use crate::merges::Merges;
use crate::store::error::{class, summary};
use crate::store::http::Connections;
use crate::store::{ArchiveStore, Config, Error};
use crate::tables::SampleTables;

pub(super) static MOTO: LazyLock<InstalledServer> =
    LazyLock::new(|| InstalledServer::start("moto_server", &["-H", "127.0.0.1", "-p", "0"]));

fn variable(name: &str) -> Option<String> {
    let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    names.contains(&name).then(|| "s3cret".to_owned())
}

/// The bucket `name` of the server at `address`.
pub(super) fn open(name: &str, address: SocketAddr) -> ArchiveStore {
    let url = format!("s3://{name}/pre fix?endpoint=http://{address}");
    ArchiveStore::open(&url, &Config::default(), variable).unwrap()
}

/// A new bucket `name`.
pub(super) async fn make(name: &str) {
    let client = Connections::new(None, &|_| None)
        .unwrap()
        .connect(&ClientOptions::new().with_allow_http(true))
        .unwrap();
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.method_mut() = http::Method::PUT;
    *request.uri_mut() = format!("http://{}/{name}", MOTO.address).parse().unwrap();
    let answer = client.execute(request).await.unwrap();
    assert!(answer.status().is_success(), "{answer:?}");
}

/// A server that refuses every request, and so needs no store behind it.
fn refusing(status: &'static str, code: &'static str) -> Proxy {
    Proxy::start(([127, 0, 0, 1], 0).into(), Some(Fault::Refused(status, code)), None)
}

#[tokio::test]
async fn a_listing_that_is_not_found_points_to_the_endpoint_and_not_to_a_missing_file() {
    let proxy = refusing("404 Not Found", "NoSuchKey");
    let store = open("a", proxy.address);
    let error = store.objects().list_with_delimiter(None).await.unwrap_err();
    assert_eq!(class(&error).1, "err-varve-archive-away");
    assert!(summary(&error).ends_with("without the bucket in its path"), "{error}");
}

#[tokio::test]
async fn a_create_ends_at_once_after_a_conflict_that_is_not_temporary() {
    let proxy = refusing("409 Conflict", "ObjectExists");
    let store = open("a", proxy.address);
    let path = ObjectPath::from("object");
    let create = store.objects().put_opts(&path, "1".into(), PutMode::Create.into());
    let result = tokio::time::timeout(Duration::from_secs(20), create).await.unwrap();
    assert!(matches!(result, Err(ObjectError::AlreadyExists { .. })), "{result:?}");
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_bucket_answers_as_memory_does() {
    make("alike").await;
    let store = open("alike", MOTO.address);
    compare(&**store.objects(), &every_step()).await;
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_bucket_that_lets_one_writer_win_is_taken() {
    make("fair").await;
    let store = open("fair", MOTO.address);
    store.probe().await.unwrap();
    let left = store.objects().list_with_delimiter(None).await.unwrap();
    assert!(left.objects.is_empty() && left.common_prefixes.is_empty(), "{left:?}");
    store.claim(Uuid::from_u128(1)).await.unwrap();
    let error = store.claim(Uuid::from_u128(2)).await.unwrap_err();
    assert!(matches!(error, Error::OtherOwner { .. }), "{error}");
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_bucket_that_ignores_conditions_is_refused() {
    make("unfair").await;
    let proxy = Proxy::start(MOTO.address, Some(Fault::Unconditional), None);
    let error = open("unfair", proxy.address).probe().await.unwrap_err();
    let expected = "the archive s3://unfair/pre fix is not safe: 8 of 8 writers created the same object at once. Two \
                    compactors could overwrite each other's commits, so nothing is archived; use a store that honours \
                    `If-None-Match: *`";
    assert_eq!(error.to_string(), expected);
}

#[tokio::test]
#[ignore = "needs moto"]
async fn requests_are_repeated_where_that_does_no_harm() {
    make("faulty").await;
    let proxy = Proxy::start(MOTO.address, None, None);
    let store = open("faulty", proxy.address);
    let path = ObjectPath::from("a");
    let put = || store.objects().put(&path, "what was written".into());
    let get = async || store.objects().get(&path).await?.bytes().await;
    let get_part = || store.objects().get_range(&path, 5..13);
    for faults in
        [&[Fault::BUSY, Fault::BUSY][..], &[Fault::Lost], &[Fault::Cut], &[Fault::Cut, Fault::BUSY]]
    {
        proxy.next(faults);
        put().await.unwrap();
        assert!(proxy.is_spent(), "{faults:?}");
        proxy.next(faults);
        assert_eq!(get().await.unwrap(), "what was written", "{faults:?}");
        assert!(proxy.is_spent(), "{faults:?}");
        proxy.next(faults);
        assert_eq!(get_part().await.unwrap(), "was writ", "{faults:?}");
        assert!(proxy.is_spent(), "{faults:?}");
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn who_creates_an_object_and_hears_nothing_finds_it_there() {
    make("lossy").await;
    let proxy = Proxy::start(MOTO.address, None, None);
    let store = open("lossy", proxy.address);
    let path = ObjectPath::from("a");
    proxy.next(&[Fault::Lost]);
    let created = store.objects().put_opts(&path, "mine".into(), PutMode::Create.into()).await;
    let error = created.unwrap_err();
    assert!(matches!(error, ObjectError::AlreadyExists { .. }), "it was sent again: {error}");
    assert_eq!(store.objects().get(&path).await.unwrap().bytes().await.unwrap(), "mine");

    // The owner is looked for first, and then written.
    proxy.next(&[Fault::Nothing, Fault::Lost]);
    store.claim(Uuid::from_u128(1)).await.unwrap();
    assert!(proxy.is_spent());
}

/// Everybody who asks says it: whoever opens the store, and the parts of the archive.
#[tokio::test]
#[ignore = "needs moto"]
async fn a_refusal_says_what_to_do_to_whoever_asks() {
    make("refused").await;
    let proxy = Proxy::start(MOTO.address, None, None);
    let store = open("refused", proxy.address);
    let (inbox, merges) = (Inbox::new(store.clone()), Merges::new(store.clone()));
    let tables = SampleTables::new(store.clone(), Arc::new(ManualClock::new(0)));
    for (status, code, remedy) in [
        ("403 Forbidden", "AccessDenied", "allow its credentials to list, read, create and delete"),
        ("403 Forbidden", "InvalidAccessKeyId", "its credentials are wrong: correct them"),
        ("403 Forbidden", "SignatureDoesNotMatch", "its credentials are wrong: correct them"),
        ("400 Bad Request", "ExpiredToken", "its credentials have expired: renew them"),
        ("403 Forbidden", "RequestTimeTooSkewed", "this machine's clock is wrong: set it"),
        ("404 Not Found", "NoSuchBucket", "there is no such bucket: create it"),
        ("301 Moved Permanently", "PermanentRedirect", "the bucket is probably in another region"),
        ("400 Bad Request", "AuthorizationHeaderMalformed", "is probably in another region"),
    ] {
        proxy.next(&[Fault::Refused(status, code); 4]);
        let failures = [
            Failure::from(store.claim(Uuid::from_u128(1)).await.unwrap_err()),
            Failure::from(inbox.list().await.unwrap_err()),
            Failure::from(merges.open(1).await.unwrap_err()),
            Failure::from(tables.tenants().await.unwrap_err()),
        ];
        assert!(proxy.is_spent(), "{code}: it is not repeated");
        for failure in failures {
            assert_eq!(failure.id, "err-varve-archive-refused", "{failure}");
            let said = &failure.message;
            assert!(said.contains(&format!("{code}: ")) && said.contains(remedy), "{said}");
        }
    }
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_bucket_that_is_not_there_is_named() {
    let error = open("nowhere", MOTO.address).claim(Uuid::from_u128(1)).await.unwrap_err();
    let expected = "the archive s3://nowhere/pre fix responded with NoSuchBucket: there is no such bucket: create it, \
        or correct --archive.url (store response: The specified bucket does not exist)";
    assert_eq!(error.to_string(), expected);
}

/// Time is the test's, and passes when nothing else happens.
#[tokio::test(start_paused = true)]
async fn a_server_that_says_nothing_is_given_up() {
    let nobody = SocketAddr::from(([127, 0, 0, 1], 1));
    let proxy = Proxy::start(nobody, Some(Fault::Silent), None);
    let error = open("silent", proxy.address).owner().await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    assert!(error.to_string().contains("no response within 30 s"), "{error}");
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_server_proves_who_it_is() {
    make("encrypted").await;
    // As `openssl req -x509` makes it.
    let mut params = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let signing_key = rcgen::KeyPair::generate().unwrap();
    let signed =
        rcgen::CertifiedKey { cert: params.self_signed(&signing_key).unwrap(), signing_key };
    let certificate = CertificateDer::from_pem_slice(signed.cert.pem().as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(signed.signing_key.serialize_pem().as_bytes()).unwrap();
    let tls = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let proxy = Proxy::start(MOTO.address, None, Some(tls));
    let url = format!("s3://encrypted?endpoint=https://{}", proxy.address);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    let open = |pem: &str| {
        fs::write(&file, pem).unwrap();
        let config = Config { ca_file: Some(file.clone()), ..Config::default() };
        ArchiveStore::open(&url, &config, variable)
    };
    open(&signed.cert.pem()).unwrap().claim(Uuid::from_u128(1)).await.unwrap();

    let (tunnel, config) = (
        start_tunnel(proxy.address),
        Config { ca_file: Some(file.clone()), proxy_from_environment: true, ..Config::default() },
    );
    for scheme in ["", "socks5://"] {
        let value_of = |name: &str| match name {
            "HTTPS_PROXY" => Some(format!("{scheme}me:pw@{tunnel}")),
            name => variable(name),
        };
        let tunneled =
            ArchiveStore::open("s3://encrypted?endpoint=https://127.0.0.1:1", &config, value_of);
        tunneled.unwrap().claim(Uuid::from_u128(1)).await.unwrap();
    }

    let other = generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
    let error = open(&other.cert.pem()).unwrap().owner().await.unwrap_err();
    assert!(error.to_string().contains("add its CA to --archive.ca-file"), "{error}");
    let error = open("").unwrap_err();
    let expected = format!(
        "cannot read the certificates in {0}: unable to use specified CA cert file {0}: it must contain a \
         certificate in PEM format; correct --archive.ca-file, then restart the process",
        file.display()
    );
    assert_eq!(error.to_string(), expected);
}

#[test]
fn credentials_come_from_where_they_were_put_and_are_not_shown() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials");
    fs::write(&file, "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=s3cret\n").unwrap();
    let in_file = Config { credentials_file: Some(file), ..Config::default() };
    for (config, value_of) in [(Config::default(), variable as fn(&str) -> _), (in_file, |_| None)]
    {
        let shown = format!("{:?}", ArchiveStore::open("s3://metrics", &config, value_of).unwrap());
        assert!(shown.contains("metrics") && !shown.contains("s3cret"), "{shown}");
    }
}

/// Nobody asks the machine's cloud for credentials without being told to.
#[test]
fn a_bucket_is_not_opened_without_credentials() {
    for (url, lacking) in [
        ("s3://metrics", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set"),
        ("az://metrics?account=acme", "AZURE_STORAGE_ACCOUNT_KEY is not set"),
    ] {
        let error = ArchiveStore::open(url, &Config::default(), |_| None).unwrap_err();
        let name = url.split('?').next().unwrap();
        let expected = format!("no credentials for the archive {name}: {lacking}. They come from");
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
}

#[test]
fn a_profile_that_needs_the_instance_is_named_with_the_flag() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "[profile m]\nrole_arn=r\ncredential_source=Ec2InstanceMetadata\n").unwrap();
    let config = Config { aws_profile: Some("m".to_owned()), ..Config::default() };
    let path = file.path().display().to_string();
    let value_of = move |name: &str| (name == "AWS_CONFIG_FILE").then(|| path.clone());
    let error = ArchiveStore::open("s3://metrics", &config, value_of).unwrap_err().to_string();
    let expected = "the AWS profile m needs the credentials of the EC2 instance or ECS task; set both \
                    --archive.aws-profile and --archive.instance-credentials";
    assert!(error.contains(expected), "{error}");
}

#[tokio::test]
#[ignore = "needs moto"]
async fn a_bucket_with_checksums_and_encryption_answers_as_memory_does() {
    make("strict").await;
    let url = format!("s3://strict?endpoint=http://{}&checksum=true&sse=AES256", MOTO.address);
    let store = ArchiveStore::open(&url, &Config::default(), variable).unwrap();
    compare(&**store.objects(), &every_step()).await;
}

/// No request is sent: opening fails first.
#[test]
fn a_value_that_fits_in_no_request_is_rejected_by_name() {
    let (s3, azure) =
        ("s3://m?endpoint=http://127.0.0.1:1", "az://m?account=a&endpoint=http://127.0.0.1:1");
    let keys = &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"][..];
    let role = &["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"][..];
    let service = &["AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID"][..];
    for (url, others, name, value) in [
        (s3, keys, "AWS_ACCESS_KEY_ID", "s3cret\nb"),
        (s3, keys, "AWS_SESSION_TOKEN", "s3cret\nb"),
        (s3, keys, "AWS_REGION", "s3cret\nb"),
        ("s3://m", keys, "AWS_REGION", "s3cret b"),
        ("s3://m", keys, "AWS_ENDPOINT_URL", "http://s3cret{"),
        (s3, role, "AWS_ENDPOINT_URL_STS", "s3cret"),
        (
            s3,
            &["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            "s3cret",
        ),
        ("az://m", service, "AZURE_STORAGE_ACCOUNT", "s3cret{"),
        (azure, service, "AZURE_TENANT_ID", "s3cret b"),
        (azure, service, "AZURE_AUTHORITY_HOST", "s3cret"),
    ] {
        let value_of = |asked: &str| match asked == name {
            true => Some(value.to_owned()),
            false => others.contains(&asked).then(|| "a".to_owned()),
        };
        let said = ArchiveStore::open(url, &Config::default(), value_of).unwrap_err().to_string();
        assert!(said.contains(name) && !said.contains("s3cret"), "{name}: {said}");
    }
}

#[tokio::test]
async fn a_token_file_that_fits_in_no_header_is_an_error() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "s3cret\nb").unwrap();
    let value_of = |name: &str| match name {
        "AWS_CONTAINER_CREDENTIALS_FULL_URI" => Some("http://127.0.0.1:1/".to_owned()),
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE" => Some(file.path().display().to_string()),
        _ => None,
    };
    let store =
        ArchiveStore::open("s3://m?endpoint=http://127.0.0.1:1", &Config::default(), value_of);
    let said = store.unwrap().owner().await.unwrap_err().to_string();
    assert!(said.contains("contains a line break") && !said.contains("s3cret"), "{said}");
}
