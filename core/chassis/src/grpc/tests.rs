//! The server and a channel over a real socket, with a service written by hand.

use std::future::{Ready, ready};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context as TaskContext, Poll};

use axum::routing::get;
use bytes::Bytes;
use http_body_util::BodyExt;
use model::{Failure, FailureKind};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use tempfile::TempDir;
use tonic::Code;
use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use super::authority::{Authority, Signed};
use super::*;

const SOON: Duration = Duration::from_secs(10);

/// Answers every call with a status that says for which roles the caller has proven itself.
#[derive(Clone)]
struct Refuser;

impl NamedService for Refuser {
    const NAME: &'static str = "varve.test.Refuser";
}

impl Service<Request> for Refuser {
    type Response = Response;
    type Error = Infallible;
    type Future = Ready<Result<Response, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let roles = request.extensions().get::<Caller>().unwrap().roles().join(" ");
        let text = if roles.is_empty() { "no leader".to_owned() } else { roles };
        let failure = Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text);
        ready(Ok(refuse(&status(&failure))))
    }
}

/// Messages without content.
#[derive(Default)]
struct Empty;

impl Codec for Empty {
    type Encode = ();
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Empty {
    type Item = ();
    type Error = Status;

    fn encode(&mut self, (): (), _into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::default()
    }
}

impl Decoder for Empty {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, _from: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        Ok(Some(()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::default()
    }
}

async fn call(channel: &Channel, path: &'static str) -> Status {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let request = tonic::Request::new(());
    grpc.unary(request, PathAndQuery::from_static(path), Empty).await.unwrap_err()
}

#[tokio::test]
async fn a_call_reaches_its_service_once_it_is_mounted() {
    const PATH: &str = "/varve.test.Refuser/Try";
    let context = Context::system();
    let server = GrpcServer::bind("127.0.0.1:0".parse().unwrap(), None, &context).await.unwrap();
    let address = server.local_address().to_string();
    let channel = Dialer::new(context.tasks.clone(), None).channel(&address).unwrap();
    let early = call(&channel, PATH).await;
    assert_eq!((early.code(), early.message()), (Code::Unavailable, "this node is starting"));
    server.install(mount(Router::new(), Refuser));
    let refused = call(&channel, PATH).await;
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "no leader"));
    let id = refused.metadata().get(ERROR_ID).unwrap();
    assert_eq!(id.to_str().unwrap(), "err-varve-no-leader");
    assert_eq!(call(&channel, "/varve.test.Nobody/Try").await.code(), Code::Unimplemented);
    assert!(server.drain(SOON).await);
    drop(channel);
    context.tasks.drain(SOON).await.unwrap();
}

/// As a query does that waits for the first words of its other answers.
#[tokio::test]
async fn answers_that_nobody_reads_hold_up_no_others() {
    const CALLS: usize = 64;
    const CHUNK: &[u8] = &[0; 64 << 10];
    let context = Context::system();
    let server = GrpcServer::bind("127.0.0.1:0".parse().unwrap(), None, &context).await.unwrap();
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&sent);
    let endless = async move || {
        Body::from_stream(futures::stream::repeat_with(move || {
            counter.fetch_add(CHUNK.len(), Ordering::Relaxed);
            Ok::<_, Infallible>(Bytes::from_static(CHUNK))
        }))
    };
    server.install(Router::new().route("/endless", get(endless)).route("/short", get("short")));
    let address = server.local_address().to_string();
    let channel = Dialer::new(context.tasks.clone(), None).channel(&address).unwrap();
    let ask = async |path: &str| {
        let request = Request::builder().uri(path).body(tonic::body::Body::empty()).unwrap();
        channel.clone().oneshot(request).await.unwrap().into_body()
    };
    let mut unread = Vec::new();
    for _ in 0..CALLS {
        unread.push(ask("/endless").await);
    }
    let answered = tokio::time::timeout(SOON, async {
        // Most of what may come of them has come.
        while sent.load(Ordering::Relaxed) < CALLS * (3 << 18) {
            tokio::task::yield_now().await;
        }
        ask("/short").await.collect().await.unwrap().to_bytes()
    });
    assert_eq!(answered.await.unwrap(), "short");
    drop(unread);
    assert!(server.drain(SOON).await);
    drop(channel);
    context.tasks.drain(SOON).await.unwrap();
}

#[tokio::test]
async fn an_address_needs_a_port() {
    let dialer = Dialer::new(Tasks::new(), None);
    for address in ["", "node-2", "node-2:", "node-2:x", "a b:9095"] {
        let error = dialer.channel(address).unwrap_err().to_string();
        assert_eq!(error, format!("{address:?} is not an address like node-2:9095"));
    }
}

/// Signs whatever it is given, as one might that is not ours.
type Issuer = CertifiedIssuer<'static, KeyPair>;

fn issuer() -> Issuer {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// A certificate with `names`, of which those with a scheme are URIs.
fn signed(issuer: &Issuer, names: &[&str]) -> Signed {
    let mut node = CertificateParams::default();
    node.subject_alt_names = names
        .iter()
        .map(|name| match name.contains(':') {
            true => SanType::URI((*name).try_into().unwrap()),
            false => SanType::DnsName((*name).try_into().unwrap()),
        })
        .collect();
    let key = KeyPair::generate().unwrap();
    let certificate = node.signed_by(&key, issuer).unwrap().pem();
    Signed { certificate, key: key.serialize_pem() }
}

/// What a node has whom `issuer` knows by `names`.
fn certificates(issuer: &Issuer, names: &[&str]) -> (TempDir, Certificates) {
    load(&issuer.pem(), &signed(issuer, names))
}

/// What is in a folder with these files, and the folder.
fn load(authority: &str, signed: &Signed) -> (TempDir, Certificates) {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        (certificates::AUTHORITY_FILE, authority),
        (certificates::CERTIFICATE_FILE, &*signed.certificate),
        (certificates::KEY_FILE, &*signed.key),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let certificates = Certificates::load(folder.path()).unwrap();
    (folder, certificates)
}

/// What a node with `server` answers one with `client`; nothing when they do not come together.
async fn answer(server: &Certificates, client: Option<&Certificates>) -> Option<String> {
    meet(server, client).await.0
}

/// As [`answer`], with how many callers the node did not let in.
async fn meet(server: &Certificates, client: Option<&Certificates>) -> (Option<String>, u64) {
    let (context, refused) = (Context::system(), Counter::default());
    let address = "127.0.0.1:0".parse().unwrap();
    let tls = MutualTls { certificates: server.clone(), refused: refused.clone() };
    let server = GrpcServer::bind(address, Some(tls), &context).await.unwrap();
    server.install(mount(Router::new(), Refuser));
    let address = server.local_address().to_string();
    let channel = Dialer::new(context.tasks.clone(), client.cloned()).channel(&address).unwrap();
    let mut grpc = Grpc::new(channel);
    let said = if grpc.ready().await.is_ok() {
        let path = PathAndQuery::from_static("/varve.test.Refuser/Try");
        let said = grpc.unary(tonic::Request::new(()), path, Empty).await.unwrap_err();
        failure(&said).map(|failure| failure.message.into_owned())
    } else {
        None
    };
    drop(grpc);
    assert!(server.drain(SOON).await);
    context.tasks.drain(SOON).await.unwrap();
    (said, refused.get())
}

#[tokio::test]
async fn only_those_are_heard_whom_the_same_authority_knows() {
    let (ours, theirs) = (issuer(), issuer());
    let names = ["c-1", "spiffe://c-1/role/all"];
    let (_a, node) = certificates(&ours, &names);
    let (_b, stranger) = certificates(&theirs, &names);
    assert_eq!(meet(&node, Some(&node)).await, (Some("all".to_owned()), 0));
    assert_eq!(answer(&node, Some(&stranger)).await, None);
    // One knows whom to ask, and shows what somebody else has signed; the other shows nothing.
    let (_c, spy) = load(&ours.pem(), &signed(&theirs, &names));
    for caller in [Some(&spy), None] {
        let (said, refused) = meet(&node, caller).await;
        assert_eq!(said, None);
        assert!(refused > 0);
    }
}

#[tokio::test]
async fn callers_are_known_by_the_roles_in_their_certificates() {
    let issuer = issuer();
    let (_a, node) = certificates(&issuer, &["c-1", "spiffe://c-1/role/all"]);
    let (_b, front) = certificates(&issuer, &["spiffe://c-1/role/gateway/querier"]);
    let (_c, neighbour) = certificates(&issuer, &["c-2", "spiffe://c-2/role/all"]);
    let (_d, old) = certificates(&issuer, &["varve"]);
    assert_eq!(answer(&node, Some(&front)).await.unwrap(), "gateway querier");
    assert_eq!(answer(&front, Some(&node)).await, None, "it is not for a node that serves");
    assert_eq!(answer(&node, Some(&neighbour)).await, None, "another cluster is called");
    assert_eq!(answer(&node, Some(&old)).await, None);
    assert_eq!(answer(&old, Some(&old)).await.unwrap(), "no leader");
}

#[tokio::test]
async fn an_authority_that_was_put_away_signs_for_the_same_cluster() {
    let authority = Authority::create("5c-1".to_owned()).unwrap();
    let (_a, node) = load(authority.certificate(), &authority.sign(&["all"], true).unwrap());
    let known = authority.certificate().to_owned();
    let again = Authority::restore(known.clone(), &authority.key()).unwrap();
    let (_b, front) = load(&known, &again.sign(&["gateway", "querier"], false).unwrap());
    assert!(front.has_server_name(Some("querier")) && !front.has_server_name(None));
    assert!(node.has_server_name(None));
    assert_eq!(answer(&node, Some(&front)).await.unwrap(), "gateway querier");
    assert_eq!(front.identity().unwrap().to_string(), "spiffe://5c-1/role/gateway/querier");
    let other = Authority::create("5c-1".to_owned()).unwrap();
    let error = Authority::restore(known, &other.key()).unwrap_err().to_string();
    assert_eq!(
        error,
        "the CA key does not match the CA certificate; create a new certificate authority"
    );
    let old = issuer();
    let error = Authority::restore(old.pem(), &old.key().serialize_pem()).unwrap_err().to_string();
    assert!(error.starts_with("the CA certificate does not identify a cluster"), "{error}");
}

#[test]
fn certificates_that_are_missing_are_named() {
    let (folder, _) = certificates(&issuer(), &["varve"]);
    std::fs::remove_file(folder.path().join(certificates::KEY_FILE)).unwrap();
    let error = Certificates::load(folder.path()).unwrap_err().to_string();
    assert!(
        error.contains(
            "node.key: No such file or directory (os error 2); the directory must contain"
        ),
        "{error}"
    );
    std::fs::write(folder.path().join(certificates::KEY_FILE), "nonsense").unwrap();
    let error = Certificates::load(folder.path()).unwrap_err().to_string();
    assert!(error.contains("are invalid"), "{error}");
}

/// A node on the same machine may be configured with the port that the kernel chose for the connection.
#[tokio::test]
async fn a_server_can_listen_on_the_source_port_of_a_connection() {
    let context = Context::system();
    let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = peer.local_addr().unwrap();
    let dialer = Dialer::new(context.tasks.clone(), None).from(address.ip());
    let channel = dialer.channel(&address.to_string()).unwrap();
    let (_connection, source) = tokio::select! {
        accepted = peer.accept() => accepted.unwrap(),
        status = call(&channel, "/varve.test.Refuser/Try") => panic!("{status}"),
    };
    let server = GrpcServer::bind(source, None, &context).await.unwrap();
    assert_eq!(server.local_address(), source);
}
