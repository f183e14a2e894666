//! Network faults that turmoil lacks. They can coincide with its own.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use chassis::network::{Connection, Incoming, Network};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::air::Air;
use super::site::address;

const PACKET_BYTES: usize = 1_400;
/// 128 kbit/s.
const BYTE_TIME: Duration = Duration::from_nanos(62_500);

/// A fault of nodes, which are counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NetworkFault {
    /// Calls to this node fail, also on existing connections. Its own calls work.
    Closed(usize),
    /// Calls from the first node to the second fail.
    Refused(usize, usize),
    /// All connections from and to this node share a slow link.
    Slow(usize),
}

/// The state of a whole network.
#[derive(Debug, Default)]
pub(super) struct NetworkState {
    pub(super) fault: Option<NetworkFault>,
    /// The simulated time at which a slow link is free, towards the node and from it.
    free_at: [Duration; 2],
}

/// The network of the process at `address`.
#[derive(Debug, Clone)]
pub(super) struct SickNetwork {
    pub(super) address: String,
    pub(super) state: Arc<Mutex<NetworkState>>,
}

/// The caller's side of a connection, which applies the faults to both directions.
struct SickStream {
    stream: Box<dyn Connection>,
    caller: SickNetwork,
    callee: String,
    /// The time that the last packet takes, for writes and for reads.
    delays: [Option<Pin<Box<Sleep>>>; 2],
}

const WRITE: usize = 0;
const READ: usize = 1;

impl Network for SickNetwork {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        async move { Air.listen(address).await }.boxed()
    }

    fn connect(&self, callee: String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let caller = self.clone();
        async move {
            caller.check(&callee)?;
            let stream = Air.connect(callee.clone()).await?;
            let stream = SickStream { stream, caller, callee, delays: [None, None] };
            Ok(Box::new(stream) as Box<dyn Connection>)
        }
        .boxed()
    }
}

impl SickNetwork {
    fn check(&self, callee: &str) -> io::Result<()> {
        let fault = self.state.lock().fault;
        let is_closed = match fault {
            Some(NetworkFault::Closed(node)) => address(node) == callee,
            Some(NetworkFault::Refused(from, to)) => {
                address(from) == self.address && address(to) == callee
            }
            Some(NetworkFault::Slow(_)) | None => false,
        };
        if is_closed { Err(ErrorKind::ConnectionRefused.into()) } else { Ok(()) }
    }
}

impl SickStream {
    /// Waits until the next transfer in `direction` may begin, and returns its greatest length.
    fn poll_turn(
        &mut self,
        direction: usize,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        self.caller.check(&self.callee)?;
        if let Some(delay) = &mut self.delays[direction] {
            ready!(delay.as_mut().poll(context));
        }
        self.delays[direction] = None;
        Poll::Ready(Ok(self.slow_lane(direction).map_or(usize::MAX, |_| PACKET_BYTES)))
    }

    /// The index into [`NetworkState::free_at`], if the connection crosses the slow link.
    fn slow_lane(&self, direction: usize) -> Option<usize> {
        let NetworkFault::Slow(node) = self.caller.state.lock().fault? else { return None };
        let slow = address(node);
        let end = [&self.callee, &self.caller.address].iter().position(|end| **end == slow)?;
        Some(end ^ direction)
    }

    fn charge(&mut self, direction: usize, bytes: usize) {
        let Some(lane) = self.slow_lane(direction) else { return };
        let now = turmoil::sim_elapsed().unwrap_or_default();
        let free_at = &mut self.caller.state.lock().free_at[lane];
        *free_at = now.max(*free_at) + BYTE_TIME * u32::try_from(bytes).unwrap();
        self.delays[direction] = Some(Box::pin(sleep(free_at.saturating_sub(now))));
    }
}

impl AsyncRead for SickStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let limit = ready!(self.poll_turn(READ, context))?.min(buffer.remaining());
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(limit));
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
        let length = part.filled().len();
        buffer.advance(length);
        self.charge(READ, length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SickStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let limit = ready!(self.poll_turn(WRITE, context))?.min(bytes.len());
        let length = ready!(Pin::new(&mut self.stream).poll_write(context, &bytes[..limit]))?;
        self.charge(WRITE, length);
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
