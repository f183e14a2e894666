//! Loopback ports that no other test takes.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::bail;

/// An address where nobody listens, reserved until this process ends: its server may start late, and restart. The port is
/// below the ephemeral ones (`net.ipv4.ip_local_port_range`, from 32768 on). The reservation is the UDP port of the same
/// number, which other processes that call this function cannot bind.
///
/// # Errors
/// No port is free.
pub fn free_socket_address() -> anyhow::Result<SocketAddr> {
    // The tests of the web UI use the ports from 20,000 on, and do not reserve them.
    const PORTS: Range<u32> = 10_000..20_000;
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    // Other processes begin elsewhere.
    let first = std::process::id().wrapping_mul(211);
    for _ in PORTS {
        let place = first.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed));
        let port = PORTS.start + place % (PORTS.end - PORTS.start);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, u16::try_from(port)?));
        let Ok(reservation) = UdpSocket::bind(address) else { continue };
        if TcpListener::bind(address).is_ok() {
            RESERVED.lock().unwrap_or_else(PoisonError::into_inner).push(reservation);
            return Ok(address);
        }
    }
    bail!("no port of {PORTS:?} is free on {}", Ipv4Addr::LOCALHOST)
}

/// A [`free_socket_address`] as text, for tests.
pub fn free_address() -> String {
    free_socket_address().expect("a port is free").to_string()
}
