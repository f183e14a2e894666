//! turmoil's network as the nodes' network.

use std::io;
use std::net::SocketAddr;

use chassis::network::{Connection, Incoming, Network};
use futures::FutureExt;
use futures::future::BoxFuture;
use turmoil::net::{TcpListener, TcpStream};

/// What the hosts of a simulation reach each other by.
#[derive(Debug)]
pub(super) struct Air;

struct Listener(TcpListener);

impl Network for Air {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
        async move {
            let listener = TcpListener::bind(address).await?;
            Ok(Box::new(Listener(listener)) as Box<dyn Incoming>)
        }
        .boxed()
    }

    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        async move {
            let stream = TcpStream::connect(address.as_str()).await?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        }
        .boxed()
    }
}

impl Incoming for Listener {
    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Connection>>> {
        async move {
            let (stream, _) = self.0.accept().await?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        }
        .boxed()
    }
}
