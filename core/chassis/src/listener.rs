//! Accepts connections within a bound, serves each in a task of its own, and drains them.
//!
//! What is spoken on a connection is its owner's matter: [`crate::server`] speaks HTTP/1.1 to the
//! world, [`crate::grpc`] HTTP/2 to other nodes.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::{GracefulConnection, GracefulShutdown};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::network::{Connection, Incoming};
use crate::open_files::OpenFileLimit;
use crate::task::Tasks;

/// The pause after a failed `accept`, which mostly means that no file descriptor is free: without it
/// the loop would spin, with it connections end in the meantime.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A listening socket and the connections that came in through it.
#[derive(Debug)]
pub(crate) struct Listener {
    local_address: SocketAddr,
    /// No further connection or request.
    stop: CancellationToken,
    /// Cut what is still open.
    cut: CancellationToken,
    accepting: Mutex<Option<JoinHandle<()>>>,
}

/// Where connections come in.
pub(crate) trait Socket: Send + Sync + 'static {
    /// One of them.
    type Stream: Send + 'static;

    /// The address that is listened on.
    fn local_address(&self) -> io::Result<SocketAddr>;

    /// The next one.
    fn accept(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Who is at the other end, as far as the network tells.
    fn caller(_stream: &Self::Stream) -> Option<SocketAddr> {
        None
    }
}

/// How the connections of a listener are bounded and named.
#[derive(Debug, Clone)]
pub(crate) struct Accepting {
    /// The task that accepts.
    pub(crate) accept_task: &'static str,
    /// The tasks that serve one connection each.
    pub(crate) connection_task: &'static str,
    /// Room for connections; without it, further ones wait to be accepted.
    pub(crate) room: Arc<Semaphore>,
}

impl Listener {
    /// Takes what comes in through `socket`. For each connection, `greet` finds out who it is, and `serve`
    /// makes an HTTP connection of it.
    pub(crate) fn start<L, G, S, C>(
        socket: L,
        accepting: Accepting,
        tasks: &Tasks,
        greet: impl Fn(L::Stream) -> G + Send + Sync + 'static,
        serve: impl Fn(TokioIo<S>) -> C + Send + Sync + 'static,
    ) -> io::Result<Self>
    where
        L: Socket,
        G: Future<Output = io::Result<S>> + Send + 'static,
        S: Send + 'static,
        C: GracefulConnection<Error: Display> + Send + 'static,
    {
        let local_address = socket.local_address()?;
        let (stop, cut) = (CancellationToken::new(), CancellationToken::new());
        let accept = Accept {
            socket,
            room: accepting.room,
            connection_task: accepting.connection_task,
            tasks: tasks.clone(),
            stop: stop.clone(),
            cut: cut.clone(),
        };
        let accepting = tasks.spawn(accepting.accept_task, accept.run(greet, serve));
        Ok(Self { local_address, stop, cut, accepting: Mutex::new(Some(accepting)) })
    }

    /// The address that is listened on, with the real port.
    pub(crate) const fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// Stops listening and waits until every request has been answered, at most `deadline`. Tells
    /// whether all were; those that were not are cut off.
    pub(crate) async fn drain(&self, deadline: Duration) -> bool {
        self.stop.cancel();
        let Some(accepting) = self.accepting.lock().take() else { return true };
        let is_drained = tokio::time::timeout(deadline, accepting).await.is_ok();
        if !is_drained {
            self.cut.cancel();
        }
        is_drained
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.stop.cancel();
        self.cut.cancel();
    }
}

/// The accepting side of a [`Listener`].
struct Accept<L> {
    socket: L,
    room: Arc<Semaphore>,
    connection_task: &'static str,
    tasks: Tasks,
    stop: CancellationToken,
    cut: CancellationToken,
}

impl<L: Socket> Accept<L> {
    /// Accepts until told to stop, then waits for the open connections.
    async fn run<G, S, C>(
        self,
        greet: impl Fn(L::Stream) -> G + Send + Sync + 'static,
        serve: impl Fn(TokioIo<S>) -> C + Send + Sync + 'static,
    ) where
        G: Future<Output = io::Result<S>> + Send + 'static,
        S: Send + 'static,
        C: GracefulConnection<Error: Display> + Send + 'static,
    {
        let (connections, serve) = (GracefulShutdown::new(), Arc::new(serve));
        while let Some((stream, permit)) = self.next().await {
            let (greeted, serve) = (greet(stream), Arc::clone(&serve));
            let (watcher, cut) = (connections.watcher(), self.cut.clone());
            let stop = self.stop.clone();
            let served = async move {
                let greeted = tokio::select! {
                    biased;
                    greeted = greeted => greeted,
                    // It has asked for nothing yet.
                    () = stop.cancelled() => return,
                };
                let stream = match greeted {
                    Ok(stream) => stream,
                    Err(error) => return debug!(%error, "client authentication failed"),
                };
                if let Err(error) = watcher.watch(serve(TokioIo::new(stream))).await {
                    debug!(%error, "a connection ended early");
                }
            };
            self.tasks.spawn(self.connection_task, async move {
                tokio::select! {
                    () = served => {}
                    () = cut.cancelled() => {}
                }
                drop(permit);
            });
        }
        drop(self.socket);
        tokio::select! {
            () = connections.shutdown() => {}
            () = self.cut.cancelled() => {}
        }
    }

    /// The next connection, once there is room for it; `None` when it is time to stop.
    async fn next(&self) -> Option<(L::Stream, OwnedSemaphorePermit)> {
        let accepted = async {
            let permit = Arc::clone(&self.room).acquire_owned().await.ok()?;
            loop {
                match self.socket.accept().await {
                    Ok(stream) => return Some((stream, permit)),
                    Err(error) => {
                        warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        };
        tokio::select! {
            accepted = accepted => accepted,
            () = self.stop.cancelled() => None,
        }
    }
}

/// Listens on the machine's own network.
pub(crate) fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::from_std(crate::address::bind(address)?)
}

impl Socket for TcpListener {
    type Stream = TcpStream;

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    async fn accept(&self) -> io::Result<TcpStream> {
        let (stream, _) = Self::accept(self).await?;
        OpenFileLimit::current().check_accepted(&stream)?;
        // Answers are written in one piece, so waiting for more to send only adds delay.
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%error, "cannot disable Nagle's algorithm");
        }
        Ok(stream)
    }

    fn caller(stream: &TcpStream) -> Option<SocketAddr> {
        // A dual-stack socket reports IPv4 clients as `::ffff:10.0.0.7`.
        stream.peer_addr().ok().map(|peer| SocketAddr::new(peer.ip().to_canonical(), peer.port()))
    }
}

impl Socket for Box<dyn Incoming> {
    type Stream = Box<dyn Connection>;

    fn local_address(&self) -> io::Result<SocketAddr> {
        Incoming::local_address(&**self)
    }

    async fn accept(&self) -> io::Result<Box<dyn Connection>> {
        Incoming::accept(&**self).await
    }
}
