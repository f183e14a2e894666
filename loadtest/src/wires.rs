//! What connects the nodes of a cluster: every link between two of them can be cut, in either direction.
//!
//! A node is known to the others by an address of this process, which hands on what they say. A node calls
//! from the address that it listens on, which is its own, so that it shows who is calling. What a cut link
//! holds back arrives once it is repaired, as it does when the network repeats what was lost.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Context;
use testkit::clock::{Stopwatch, pause};
use testkit::wait::await_some;

/// Between two looks at a link that is cut, and at whether it is time to end.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longest wait for somebody to use a link that was cut: nodes speak to each other all the time.
const USE_TIMEOUT: Duration = Duration::from_secs(30);
/// What is handed on at a time.
const PIECE_BYTES: usize = 64 << 10;
/// The most that a slow link hands on at a time.
const PACKET_BYTES: usize = 1_400;
/// 128 kbit/s.
const BYTE_TIME: Duration = Duration::from_nanos(62_500);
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
    /// By node.
    ports: Vec<Port>,
    started: Stopwatch,
    is_over: AtomicBool,
}

/// The end of all links of one node.
#[derive(Debug, Default)]
struct Port {
    /// Whether it accepts no calls.
    is_closed: AtomicBool,
    is_slow: AtomicBool,
    /// The times at which a slow port can take more from its node, and for its node.
    free_at: [Mutex<Duration>; 2],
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
        let shared = Arc::new(Shared {
            nodes,
            links,
            ports: (0..nodes).map(|_| Port::default()).collect(),
            started: Stopwatch::start(),
            is_over: AtomicBool::new(false),
        });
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

    /// Ends the connections that others have made to `node`, and refuses new ones. Its own calls work.
    pub(crate) fn close(&self, node: usize) {
        self.shared.ports[node].is_closed.store(true, Ordering::Relaxed);
    }

    /// Limits all links of `node` together to 128 kbit/s in each direction.
    pub(crate) fn throttle(&self, node: usize) {
        self.shared.ports[node].is_slow.store(true, Ordering::Relaxed);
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
        for port in &self.shared.ports {
            port.is_closed.store(false, Ordering::Relaxed);
            port.is_slow.store(false, Ordering::Relaxed);
        }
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

    /// Writes `bytes` to `sink`, at the rate of the slow port if the link has one.
    fn send(&self, from: usize, to: usize, bytes: &[u8], sink: &mut TcpStream) -> io::Result<()> {
        let is_slow = |node: &usize| self.ports[*node].is_slow.load(Ordering::Relaxed);
        let ends = [from, to];
        let mut rest = bytes;
        while let Some(side) = ends.iter().position(is_slow)
            && let Some(packet) = rest.chunks(PACKET_BYTES).next()
        {
            let lane = &self.ports[ends[side]].free_at[side];
            let mut free_at = lane.lock().unwrap_or_else(PoisonError::into_inner);
            let time = BYTE_TIME * u32::try_from(packet.len()).unwrap_or(u32::MAX);
            *free_at = self.started.elapsed().max(*free_at) + time;
            let arrives = *free_at;
            drop(free_at);
            self.started.wait_until(arrives);
            sink.write_all(packet)?;
            rest = &rest[packet.len()..];
        }
        sink.write_all(rest)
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
                scope.spawn(|| hand_on(&shared, [from, node], node, &caller, &mut callee_out));
                hand_on(&shared, [node, from], node, &callee, &mut caller_out);
            });
        });
    }
}

/// Forwards one direction of a connection to `callee`, until either side has ended it.
fn hand_on(
    shared: &Shared,
    [from, to]: [usize; 2],
    callee: usize,
    mut source: &TcpStream,
    sink: &mut TcpStream,
) {
    let is_closed = || shared.ports[callee].is_closed.load(Ordering::Relaxed);
    let mut piece = vec![0; PIECE_BYTES];
    // Streams of a listener that does not block do not block either, on some systems.
    let is_set =
        source.set_nonblocking(false).and(source.set_read_timeout(Some(POLL_INTERVAL * 10)));
    sink.set_nodelay(true).ok();
    while is_set.is_ok() && !is_closed() && !shared.is_over.load(Ordering::Relaxed) {
        match source.read(&mut piece) {
            Ok(0) => break,
            Ok(count) => {
                let is_open = shared.await_link(from, to, count);
                if !is_open || shared.send(from, to, &piece[..count], sink).is_err() {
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
        thread::spawn(move || {
            hand_on(&shared, [0, 1], 1, &inside, &mut callee.try_clone().unwrap());
        });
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
