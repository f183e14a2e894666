//! A process' network that counts what crosses the connections that the process dials.
//!
//! Every connection has one dialer, so the meters of all processes together count each byte once. The connections
//! carry HTTP/2 without TLS, whose frame headers tell calls from messages.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use chassis::network::{Connection, Incoming, Network};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::air::Air;

/// What an HTTP/2 client sends before its first frame.
const PREFACE_BYTES: usize = 24;
const FRAME_HEADER_BYTES: usize = 9;
/// The type of the frames that carry messages.
const DATA: u8 = 0;
/// The type of the frame that begins a call.
const HEADERS: u8 = 1;

/// The network of one process. Clones share their counts.
#[derive(Debug, Clone, Default)]
pub(super) struct Meter(Arc<Mutex<BTreeMap<String, LinkCounts>>>);

/// What has crossed the connections to one address.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LinkCounts {
    /// In both directions, without the headers of TCP and IP.
    pub(super) bytes: usize,
    /// Writes that carry messages. Each would be a system call.
    pub(super) writes: usize,
    /// gRPC calls that were begun.
    pub(super) calls: usize,
}

struct MeteredStream {
    stream: Box<dyn Connection>,
    address: String,
    meter: Meter,
    frames: FrameScanner,
}

/// Finds the frames in what an HTTP/2 client writes.
struct FrameScanner {
    /// Bytes before the next header.
    skipped: usize,
    /// The part of that header that has been seen.
    header: Vec<u8>,
}

impl Meter {
    /// The counts since the last call, by address.
    pub(super) fn take(&self) -> BTreeMap<String, LinkCounts> {
        std::mem::take(&mut *self.0.lock())
    }

    /// Forgets what was counted so far.
    pub(super) fn reset(&self) {
        self.0.lock().clear();
    }

    fn add(&self, address: &str, more: LinkCounts) {
        let mut links = self.0.lock();
        let counts = links.entry(address.to_owned()).or_default();
        counts.bytes += more.bytes;
        counts.writes += more.writes;
        counts.calls += more.calls;
    }
}

impl Network for Meter {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        async move { Air.listen(address).await }.boxed()
    }

    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let meter = self.clone();
        async move {
            let stream = Air.connect(address.clone()).await?;
            let stream = MeteredStream { stream, address, meter, frames: FrameScanner::new() };
            Ok(Box::new(stream) as Box<dyn Connection>)
        }
        .boxed()
    }
}

impl FrameScanner {
    const fn new() -> Self {
        Self { skipped: PREFACE_BYTES, header: Vec::new() }
    }

    /// The types of the frames whose headers end in the next `bytes`.
    fn scan(&mut self, mut bytes: &[u8]) -> Vec<u8> {
        let mut types = Vec::new();
        loop {
            let skipped = self.skipped.min(bytes.len());
            self.skipped -= skipped;
            bytes = &bytes[skipped..];
            let taken = bytes.len().min(FRAME_HEADER_BYTES - self.header.len());
            self.header.extend_from_slice(&bytes[..taken]);
            bytes = &bytes[taken..];
            if self.header.len() < FRAME_HEADER_BYTES {
                return types;
            }
            let length = [0, self.header[0], self.header[1], self.header[2]];
            self.skipped = u32::from_be_bytes(length) as usize;
            types.push(self.header[3]);
            self.header.clear();
        }
    }
}

impl AsyncRead for MeteredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let bytes = buffer.filled().len() - before;
        self.meter.add(&self.address, LinkCounts { bytes, ..LinkCounts::default() });
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(Pin::new(&mut self.stream).poll_write(context, buffer))?;
        let types = self.frames.scan(&buffer[..bytes]);
        let writes = usize::from(types.contains(&DATA));
        let calls = types.into_iter().filter(|kind| *kind == HEADERS).count();
        self.meter.add(&self.address, LinkCounts { bytes, writes, calls });
        Poll::Ready(Ok(bytes))
    }

    /// One write, as on a real socket.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut joined = Vec::<u8>::new();
        for slice in slices {
            joined.extend_from_slice(slice);
        }
        self.poll_write(context, &joined)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[test]
fn frames_are_found_wherever_a_write_ends() {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    for (kind, length) in [(4, 0_u16), (HEADERS, 3), (DATA, 300), (DATA, 0)] {
        let [high, low] = length.to_be_bytes();
        bytes.extend([0, high, low, kind, 0, 0, 0, 0, 1]);
        bytes.resize(bytes.len() + usize::from(length), HEADERS);
    }
    for size in 1..=bytes.len() {
        let mut scanner = FrameScanner::new();
        let types: Vec<u8> = bytes.chunks(size).flat_map(|write| scanner.scan(write)).collect();
        assert_eq!(types, [4, HEADERS, DATA, DATA], "in writes of {size} bytes");
    }
}
