//! What connects the nodes of a cluster: every link between two of them can be cut, in either direction.
//!
//! A node is known to the others by an address of this process, which hands on what they say. A node calls
//! from the address that it listens on, which is its own, so that it shows who is calling. What a cut link
//! holds back arrives once it is repaired, as it does when the network repeats what was lost.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Context;
use testkit::clock::pause;
use testkit::wait::await_some;

/// Between two looks at a link that is cut, and at whether it is time to end.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longest wait for somebody to use a link that was cut: nodes speak to each other all the time.
const USE_TIMEOUT: Duration = Duration::from_secs(30);
/// What is handed on at a time.
const PIECE_BYTES: usize = 64 << 10;
/// The first node's address is one further.
const FIRST_HOST: u8 = 10;

/// The links of a cluster. They end with this.
#[derive(Debug)]
pub(crate) struct Wires {
    shared: Arc<Shared>,
    /// Where each node listens.
    pub(crate) listen: Vec<SocketAddr>,
    /// Where the others find it.
    pub(crate) known: Vec<SocketAddr>,
    accepting: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    nodes: usize,
    /// By node that speaks, then by node that is spoken to.
    links: Vec<Link>,
    is_over: AtomicBool,
}

#[derive(Debug, Default)]
struct Link {
    is_cut: AtomicBool,
    /// Bytes that were held back since it was cut; a call counts as one.
    held_bytes: AtomicU64,
}

impl Wires {
    /// Links between `nodes` nodes, all of them whole.
    pub(crate) fn new(nodes: usize) -> anyhow::Result<Self> {
        let links = (0..nodes * nodes).map(|_| Link::default()).collect();
        let shared = Arc::new(Shared { nodes, links, is_over: AtomicBool::new(false) });
        let (mut listen, mut known, mut accepting) = (Vec::new(), Vec::new(), Vec::new());
        for node in 0..nodes {
            let host = Ipv4Addr::new(127, 0, 0, FIRST_HOST + u8::try_from(node)?);
            // Free a moment ago; nobody else uses these addresses.
            let address = TcpListener::bind((host, 0))?.local_addr()?;
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            listener.set_nonblocking(true)?;
            listen.push(address);
            known.push(listener.local_addr()?);
            let shared = Arc::clone(&shared);
            accepting.push(thread::spawn(move || accept(&shared, node, &listener, address)));
        }
        Ok(Self { shared, listen, known, accepting })
    }

    /// What the first of each pair says does not reach the second any more.
    pub(crate) fn cut(&self, links: &[(usize, usize)]) {
        for link in links.iter().map(|(from, to)| self.shared.link(*from, *to)) {
            link.held_bytes.store(0, Ordering::Relaxed);
            link.is_cut.store(true, Ordering::Relaxed);
        }
    }

    /// Waits until one of these links, which are cut, has held something back.
    pub(crate) fn await_use(&self, links: &[(usize, usize)]) -> anyhow::Result<()> {
        let held_bytes = |(from, to): &(usize, usize)| {
            self.shared.link(*from, *to).held_bytes.load(Ordering::Relaxed)
        };
        let used = await_some(USE_TIMEOUT, || {
            anyhow::Ok(links.iter().any(|link| held_bytes(link) > 0).then_some(()))
        })?;
        used.with_context(|| format!("no node has used the links {links:?} since they were cut"))
    }

    /// All links are whole again.
    pub(crate) fn repair(&self) {
        self.shared.links.iter().for_each(|link| link.is_cut.store(false, Ordering::Relaxed));
    }
}

impl Drop for Wires {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        for accepting in self.accepting.drain(..) {
            // One that has panicked has nothing left to end.
            accepting.join().ok();
        }
    }
}

impl Shared {
    fn link(&self, from: usize, to: usize) -> &Link {
        &self.links[from * self.nodes + to]
    }

    /// Holds so many bytes back while the link is cut; tells whether there is anything left to hand on.
    fn await_link(&self, from: usize, to: usize, bytes: usize) -> bool {
        let link = self.link(from, to);
        let is_cut = || link.is_cut.load(Ordering::Relaxed);
        if is_cut() {
            link.held_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        while is_cut() && !self.is_over.load(Ordering::Relaxed) {
            pause(POLL_INTERVAL);
        }
        !self.is_over.load(Ordering::Relaxed)
    }

    /// Who calls from `address`.
    fn node_at(&self, address: IpAddr) -> Option<usize> {
        let IpAddr::V4(address) = address else { return None };
        let node = usize::from(address.octets()[3].checked_sub(FIRST_HOST)?);
        (node < self.nodes).then_some(node)
    }
}

/// Hands on what comes in for `node`, which listens on `address`.
fn accept(shared: &Arc<Shared>, node: usize, listener: &TcpListener, address: SocketAddr) {
    while !shared.is_over.load(Ordering::Relaxed) {
        let Ok((caller, from)) = listener.accept() else {
            pause(POLL_INTERVAL);
            continue;
        };
        let Some(from) = shared.node_at(from.ip()) else { continue };
        let shared = Arc::clone(shared);
        thread::spawn(move || {
            // A first packet that does not arrive is repeated until it does.
            if !(shared.await_link(from, node, 1) && shared.await_link(node, from, 1)) {
                return;
            }
            // Whoever calls a node that is down is refused, as it would be without wires.
            let Ok(callee) = TcpStream::connect(address) else { return };
            let (Ok(mut caller_out), Ok(mut callee_out)) = (caller.try_clone(), callee.try_clone())
            else {
                return;
            };
            thread::scope(|scope| {
                scope.spawn(|| hand_on(&shared, from, node, &caller, &mut callee_out));
                hand_on(&shared, node, from, &callee, &mut caller_out);
            });
        });
    }
}

/// Hands on what one side says until it has ended, or the other has.
fn hand_on(shared: &Shared, from: usize, to: usize, mut source: &TcpStream, sink: &mut TcpStream) {
    let mut piece = vec![0; PIECE_BYTES];
    // Streams of a listener that does not block do not block either, on some systems.
    let is_set =
        source.set_nonblocking(false).and(source.set_read_timeout(Some(POLL_INTERVAL * 10)));
    sink.set_nodelay(true).ok();
    while is_set.is_ok() && !shared.is_over.load(Ordering::Relaxed) {
        match source.read(&mut piece) {
            Ok(0) => break,
            Ok(count) => {
                let is_open = shared.await_link(from, to, count);
                if !is_open || sink.write_all(&piece[..count]).is_err() {
                    break;
                }
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => break,
        }
    }
    // So that neither side waits for the other.
    source.shutdown(Shutdown::Both).ok();
    sink.shutdown(Shutdown::Both).ok();
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_cut_link_holds_back_what_one_side_says() {
        let wires = Wires::new(2).unwrap();
        let listener = TcpListener::bind(wires.listen[1]).unwrap();
        // Calls from node 0 would come from its address, which a plain socket cannot choose; the link of a
        // node to itself is one like any other.
        let (sender, heard) = mpsc::channel();
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut byte = [0];
            while stream.read_exact(&mut byte).is_ok() {
                sender.send(byte[0]).unwrap();
            }
        });
        assert_eq!(wires.shared.node_at(wires.listen[0].ip()), Some(0));
        assert_eq!(wires.shared.node_at(IpAddr::V4(Ipv4Addr::LOCALHOST)), None);
        let callee = TcpStream::connect(wires.listen[1]).unwrap();
        let (inside, mut outside) = pair();
        let shared = Arc::clone(&wires.shared);
        thread::spawn(move || hand_on(&shared, 0, 1, &inside, &mut callee.try_clone().unwrap()));
        let soon = Duration::from_secs(10);
        outside.write_all(&[1]).unwrap();
        assert_eq!(heard.recv_timeout(soon), Ok(1));
        wires.cut(&[(0, 1)]);
        outside.write_all(&[2]).unwrap();
        wires.await_use(&[(1, 0), (0, 1)]).unwrap();
        assert!(heard.recv_timeout(POLL_INTERVAL * 5).is_err(), "a cut link carries nothing");
        wires.repair();
        assert_eq!(heard.recv_timeout(soon), Ok(2), "what was held back arrives");
    }

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let outside = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (listener.accept().unwrap().0, outside)
    }
}
