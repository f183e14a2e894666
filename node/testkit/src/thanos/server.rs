//! A server that can be stopped and restarted at the same address.

use std::thread::{self, JoinHandle};

use axum::Router;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::ports::free_address;

/// Serves on a thread with its own runtime, so that stopping it also closes its connections.
#[derive(Debug)]
pub struct ThanosTestServer {
    /// `127.0.0.1:<port>`.
    pub address: String,
    router: Router,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl ThanosTestServer {
    /// Serves until it is stopped or dropped.
    pub fn start(router: Router) -> Self {
        let mut server = Self { address: free_address(), router, running: None };
        server.restart();
        server
    }

    /// Closes its connections, and refuses new ones.
    pub fn stop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            thread.join().expect("the server does not panic");
        }
    }

    /// Accepts connections again.
    pub fn restart(&mut self) {
        self.stop();
        let listener = std::net::TcpListener::bind(&self.address).expect("the port is reserved");
        listener.set_nonblocking(true).expect("it is a socket");
        let (router, (stop, stopped)) = (self.router.clone(), oneshot::channel::<()>());
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime starts").block_on(async {
                let listener = TcpListener::from_std(listener).expect("it is in a runtime");
                tokio::select! {
                    _ = axum::serve(listener, router).into_future() => {}
                    _ = stopped => {}
                }
            });
        });
        self.running = Some((stop, thread));
    }
}

impl Drop for ThanosTestServer {
    fn drop(&mut self) {
        self.stop();
    }
}
