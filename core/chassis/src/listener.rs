//! Accepts connections within a bound, serves each in a task of its own, and drains them.
//!
//! What is spoken on a connection is its owner's matter: [`crate::server`] speaks HTTP/1.1 to the
//! world, [`crate::grpc`] HTTP/2 to other nodes.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulConnection;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

pub(crate) use self::limit::{ConnectionLimit, ConnectionMetrics, ConnectionSlot};
use crate::network::{Connection, Incoming};
use crate::open_files::OpenFileLimit;
use crate::task::Tasks;

mod limit;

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

    /// Whether it has one of the last descriptors that connections may use.
    fn is_scarce(_stream: &Self::Stream) -> bool {
        false
    }
}

/// How the connections of a listener are bounded and named.
#[derive(Debug, Clone)]
pub(crate) struct Accepting {
    /// The task that accepts.
    pub(crate) accept_task: &'static str,
    /// The tasks that serve one connection each.
    pub(crate) connection_task: &'static str,
    pub(crate) limit: Arc<ConnectionLimit>,
}

impl Listener {
    /// Takes what comes in through `socket`. For each connection, `greet` finds out who it is, and `serve`
    /// makes an HTTP connection of it.
    pub(crate) fn start<L, G, S, C>(
        socket: L,
        accepting: Accepting,
        tasks: &Tasks,
        greet: impl Fn(L::Stream) -> G + Send + Sync + 'static,
        serve: impl Fn(TokioIo<S>, Arc<ConnectionSlot>) -> C + Send + Sync + 'static,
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
            limit: accepting.limit,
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
    limit: Arc<ConnectionLimit>,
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
        serve: impl Fn(TokioIo<S>, Arc<ConnectionSlot>) -> C + Send + Sync + 'static,
    ) where
        G: Future<Output = io::Result<S>> + Send + 'static,
        S: Send + 'static,
        C: GracefulConnection<Error: Display> + Send + 'static,
    {
        let (connections, serve) = (TaskTracker::new(), Arc::new(serve));
        while let Some((stream, slot)) = self.next().await {
            let (greeted, serve) = (Box::pin(greet(stream)), Arc::clone(&serve));
            let (open, slot) = (connections.token(), Arc::new(slot));
            self.tasks.spawn(self.connection_task, async move {
                tokio::select! {
                    biased;
                    () = serve_connection(greeted, &*serve, &slot) => {}
                    () = slot.cut() => {}
                }
                drop(open);
            });
        }
        drop(self.socket);
        connections.close();
        tokio::select! {
            () = connections.wait() => {}
            () = self.cut.cancelled() => {}
        }
    }

    /// The next connection, once it has a slot; `None` when it is time to stop.
    async fn next(&self) -> Option<(L::Stream, ConnectionSlot)> {
        let accepted = async {
            let stream = loop {
                match self.socket.accept().await {
                    Ok(stream) => break stream,
                    Err(error) => {
                        warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                }
            };
            let (finish, cut) = (self.stop.child_token(), self.cut.child_token());
            let is_scarce = L::is_scarce(&stream);
            (stream, self.limit.slot(is_scarce, finish, cut).await)
        };
        tokio::select! {
            accepted = accepted => Some(accepted),
            () = self.stop.cancelled() => None,
        }
    }
}

async fn serve_connection<S, C>(
    greeted: impl Future<Output = io::Result<S>>,
    serve: &(impl Fn(TokioIo<S>, Arc<ConnectionSlot>) -> C + Sync),
    slot: &Arc<ConnectionSlot>,
) where
    C: GracefulConnection<Error: Display>,
{
    let greeted = tokio::select! {
        biased;
        greeted = greeted => greeted,
        // It has sent no request yet.
        () = slot.finishing() => return,
    };
    let mut connection = pin!(match greeted {
        Ok(stream) => serve(TokioIo::new(stream), Arc::clone(slot)),
        Err(error) => return debug!(%error, "client authentication failed"),
    });
    let report = |ended: Result<(), C::Error>| {
        if let Err(error) = ended {
            debug!(%error, "a connection ended early");
        }
    };
    tokio::select! {
        biased;
        () = slot.finishing() => {}
        ended = connection.as_mut() => return report(ended),
    }
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        biased;
        ended = connection => report(ended),
        () = slot.overdue() => {}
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

    fn is_scarce(stream: &TcpStream) -> bool {
        OpenFileLimit::current().check_outgoing(stream).is_err()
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
