//! A server and a channel on a link in memory, which has a bandwidth and can be cut.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::routing::post;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::sync::{Mutex, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tower::{BoxError, ServiceExt};

use super::*;
use crate::grpc::{Dialer, GrpcServer, Suspects};
use crate::network::{Connection, Incoming, Network};

/// 128 kbit/s.
const PACKET_BYTES: usize = 1_600;
const PACKET_TIME: Duration = Duration::from_millis(100);
/// Takes 50 seconds.
const LARGE_BYTES: usize = 800_000;
/// Socket buffers that fill up with a large message and drain in one or in 16 seconds, and ones that do not fill up.
const BUFFER_BYTES: [usize; 3] = [16 << 10, 256 << 10, 4 << 20];

#[derive(Debug, Clone)]
struct Link {
    buffer_bytes: usize,
    cut: CancellationToken,
    suspects: Suspects,
    connections: Arc<AtomicUsize>,
    arriving: mpsc::Sender<DuplexStream>,
    accepted: Arc<Mutex<mpsc::Receiver<DuplexStream>>>,
}

impl Link {
    /// Starts a server that responds with as many bytes as the path says.
    async fn start(buffer_bytes: usize) -> (Self, GrpcServer, Channel) {
        let (arriving, accepted) = mpsc::channel(8);
        let dialer = Dialer::new(crate::Tasks::new(), None);
        let link = Self {
            buffer_bytes,
            suspects: dialer.suspects().clone(),
            cut: CancellationToken::new(),
            connections: Arc::default(),
            arriving,
            accepted: Arc::new(Mutex::new(accepted)),
        };
        let network: Option<Arc<dyn Network>> = Some(Arc::new(link.clone()));
        let context = crate::Context { network: network.clone(), ..crate::Context::system() };
        let address = link.local_address().unwrap();
        let server = GrpcServer::bind(address, None, &context).await.unwrap();
        let respond = async |request: Request| {
            let length: usize = request.uri().path()[1..].parse().unwrap();
            request.into_body().collect().await.ok();
            Body::from(vec![0; length])
        };
        server.install(Router::new().route("/{length}", post(respond)));
        (link, server, dialer.through(network).channel(&address.to_string()).unwrap())
    }

    /// Whether the server has become a suspect since the last call.
    fn is_suspected(&self) -> bool {
        self.suspects.take().now_or_never().is_some()
    }

    /// Like a kernel, this wakes a blocked writer only when much of the buffer is free.
    async fn carry(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let mut buffer = vec![0; self.buffer_bytes];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            for packet in buffer[..length].chunks(PACKET_BYTES) {
                sleep(PACKET_TIME).await;
                if self.cut.is_cancelled() {
                    std::future::pending::<()>().await;
                }
                if to.write_all(packet).await.is_err() {
                    return;
                }
            }
        }
    }
}

impl Network for Link {
    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        async { Ok(Box::new(self.clone()) as Box<dyn Incoming>) }.boxed()
    }

    fn connect(&self, _: String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        let (caller, near) = duplex(self.buffer_bytes);
        let (server, far) = duplex(self.buffer_bytes);
        let (from_caller, to_caller) = split(near);
        let (from_server, to_server) = split(far);
        let tasks = crate::Context::system().tasks;
        tasks.spawn("requests", self.clone().carry(from_caller, to_server));
        tasks.spawn("responses", self.clone().carry(from_server, to_caller));
        self.arriving.try_send(server).unwrap();
        async { Ok(Box::new(caller) as Box<dyn Connection>) }.boxed()
    }
}

impl Incoming for Link {
    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 9095).into())
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Connection>>> {
        async {
            let stream = self.accepted.lock().await.recv().await.unwrap();
            Ok(Box::new(stream) as Box<dyn Connection>)
        }
        .boxed()
    }
}

/// Returns the length of the response.
async fn call(channel: &Channel, sent: usize, wanted: usize) -> Result<usize, BoxError> {
    let body = tonic::body::Body::new(Full::new(Bytes::from(vec![0; sent])));
    let request = Request::post(format!("/{wanted}")).body(body)?;
    let response = channel.clone().oneshot(request).await?;
    Ok(response.into_body().collect().await?.to_bytes().len())
}

#[tokio::test(start_paused = true)]
async fn large_requests_and_responses_complete_on_a_slow_link() {
    for buffer_bytes in BUFFER_BYTES {
        let (link, _server, channel) = Link::start(buffer_bytes).await;
        assert_eq!(call(&channel, 0, LARGE_BYTES).await.unwrap(), LARGE_BYTES);
        assert!(link.is_suspected());
        assert_eq!(call(&channel, LARGE_BYTES, 1).await.unwrap(), 1);
        assert!(link.is_suspected());
        assert_eq!(link.connections.load(Ordering::Relaxed), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_fails_within_six_seconds_after_its_link_is_cut() {
    for buffer_bytes in BUFFER_BYTES {
        for (sent, wanted, cut_after_s) in
            [(0, 1, 0), (0, LARGE_BYTES, 20), (LARGE_BYTES, 1, 0), (LARGE_BYTES, 1, 20)]
        {
            let (link, _server, channel) = Link::start(buffer_bytes).await;
            call(&channel, 0, 1).await.unwrap();
            let cut = async {
                sleep(Duration::from_secs(cut_after_s)).await;
                link.cut.cancel();
                Instant::now()
            };
            let (outcome, cut_at) = tokio::join!(call(&channel, sent, wanted), cut);
            let case = format!("{buffer_bytes} {sent} {wanted} {cut_after_s}");
            assert!(outcome.is_err() && link.is_suspected(), "{case}");
            let waited = cut_at.elapsed();
            assert!(waited <= Duration::from_millis(6_010), "{case}: {waited:?}");
            assert!(waited >= Duration::from_secs(3), "{case}: {waited:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_stays_open() {
    let (link, _server, channel) = Link::start(BUFFER_BYTES[0]).await;
    for _ in 0..2 {
        assert_eq!(call(&channel, 0, 1).await.unwrap(), 1);
        sleep(Duration::from_mins(90)).await;
    }
    assert!(!link.is_suspected());
    assert_eq!(link.connections.load(Ordering::Relaxed), 1);
}

#[test]
fn a_ping_is_found_wherever_the_bytes_are_divided() {
    let ping = [[0, 0, 8, PING_TYPE, 0, 0, 0, 0, 0].as_slice(), &[7; 8]].concat();
    let data_like_a_ping = [[0, 0, 17, 0, 0, 0, 0, 0, 1].as_slice(), &ping].concat();
    let bytes = [data_like_a_ping.as_slice(), RECEIVING, &ping].concat();
    for length in 1..=bytes.len() {
        for (ack_flag, expected) in [(0, 1), (ACK_FLAG, 0)] {
            let mut frames = Frames::default();
            let found = bytes
                .chunks(length)
                .filter(|chunk| frames.find_ping(chunk, ack_flag, Instant::now()));
            assert_eq!(found.count(), expected, "{length}");
            assert!(frames.is_at_boundary());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_connection_that_ends_before_its_first_frame_makes_a_suspect() {
    for (received, is_suspected) in [(&[][..], true), (&RECEIVING[..], false)] {
        let suspects = Suspects::default();
        let callee = Callee { address: "node:9095".into(), suspects: suspects.clone() };
        let (stream, mut proxy) = duplex(64);
        proxy.write_all(received).await.unwrap();
        drop(proxy);
        KeepAlive::caller(stream, callee).read_to_end(&mut Vec::new()).await.unwrap();
        assert_eq!(suspects.take().now_or_never().is_some(), is_suspected);
    }
}
