//! How a node without a cluster address reaches itself: through pipes in its own process.
//!
//! The copy that a split makes is a Raft learner on the same node. No port is opened for it, so it needs no authentication.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use chassis::Context;
use chassis::grpc::{self, GrpcServer, mount};
use chassis::network::{Connection, Incoming, Network};
use consensus::RaftNode;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc};

/// Stands for the node itself.
pub(crate) const OWN_ADDRESS: &str = "in-process:0";
/// What a pipe buffers in each direction.
const PIPE_BYTES: usize = 256 << 10;
/// Connections that wait to be accepted.
const BACKLOG_MAX: usize = 16;

/// Both ends of the pipes. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct Loopback {
    connecting: mpsc::Sender<DuplexStream>,
    accepting: Arc<Mutex<mpsc::Receiver<DuplexStream>>>,
}

/// Serves the node's replicas until it is dropped.
#[derive(Debug)]
pub(crate) struct LoopbackServer(GrpcServer);

impl Loopback {
    pub(crate) fn new() -> Self {
        let (connecting, accepting) = mpsc::channel(BACKLOG_MAX);
        Self { connecting, accepting: Arc::new(Mutex::new(accepting)) }
    }

    /// Passes messages to the replicas of `raft`.
    ///
    /// # Errors
    /// As [`GrpcServer::bind`].
    pub(crate) async fn serve(
        &self,
        raft: &RaftNode,
        context: &Context,
    ) -> Result<LoopbackServer, grpc::Error> {
        let mut context = context.clone();
        context.network = Some(Arc::new(self.clone()));
        let server = GrpcServer::bind(no_address(), None, &context).await?;
        server.install(mount(Router::new(), raft.service()));
        Ok(LoopbackServer(server))
    }
}

impl Network for Loopback {
    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        let incoming: Box<dyn Incoming> = Box::new(self.clone());
        std::future::ready(Ok(incoming)).boxed()
    }

    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let connecting = self.connecting.clone();
        Box::pin(async move {
            // The table of a former cluster may still list other nodes.
            let connection: Box<dyn Connection> = if address == OWN_ADDRESS {
                let (near, far) = tokio::io::duplex(PIPE_BYTES);
                connecting.try_send(far).map_err(|_| io::ErrorKind::ConnectionRefused)?;
                Box::new(near)
            } else {
                Box::new(TcpStream::connect(address).await?)
            };
            Ok::<_, io::Error>(connection)
        })
    }
}

impl Incoming for Loopback {
    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(no_address())
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let far = self.accepting.lock().await.recv().await;
            let connection: Box<dyn Connection> = Box::new(far.ok_or(io::ErrorKind::BrokenPipe)?);
            Ok::<_, io::Error>(connection)
        })
    }
}

impl Drop for LoopbackServer {
    /// Connections that are still closing must not keep the replicas open.
    fn drop(&mut self) {
        self.0.install(Router::new());
    }
}

fn no_address() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))
}
