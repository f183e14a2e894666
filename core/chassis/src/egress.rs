//! Which addresses clients may connect to.
//!
//! A configuration that came over HTTP must not lead to servers that only this machine reaches. What is judged is the
//! address that is connected to, after the host's name was looked up, and again after each redirect: a name that changes
//! its address lets nobody in.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Which addresses the clients of a [`Context`](crate::Context) may connect to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Egress {
    /// All.
    #[default]
    Anywhere,
    /// Those of the public Internet.
    PublicOnly,
}

/// What is said of an address that is not allowed.
pub const REFUSAL: &str = "a configuration uploaded over HTTP may reach public addresses only; put it in a file \
    to reach other addresses";

/// Networks that are not part of the public Internet, with the bits that their addresses have in common. From IANA's
/// registries of special-purpose addresses, with those for multicast.
const SPECIAL_V4: [(Ipv4Addr, u32); 15] = [
    (Ipv4Addr::new(0, 0, 0, 0), 8),
    (Ipv4Addr::new(10, 0, 0, 0), 8),
    (Ipv4Addr::new(100, 64, 0, 0), 10),
    (Ipv4Addr::new(127, 0, 0, 0), 8),
    (Ipv4Addr::new(169, 254, 0, 0), 16),
    (Ipv4Addr::new(172, 16, 0, 0), 12),
    (Ipv4Addr::new(192, 0, 0, 0), 24),
    (Ipv4Addr::new(192, 0, 2, 0), 24),
    (Ipv4Addr::new(192, 88, 99, 0), 24),
    (Ipv4Addr::new(192, 168, 0, 0), 16),
    (Ipv4Addr::new(198, 18, 0, 0), 15),
    (Ipv4Addr::new(198, 51, 100, 0), 24),
    (Ipv4Addr::new(203, 0, 113, 0), 24),
    (Ipv4Addr::new(224, 0, 0, 0), 4),
    (Ipv4Addr::new(240, 0, 0, 0), 4),
];
const SPECIAL_V6: [(Ipv6Addr, u32); 11] = [
    (Ipv6Addr::UNSPECIFIED, 96),
    (Ipv6Addr::new(0x64, 0xff9b, 1, 0, 0, 0, 0, 0), 48),
    (Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0), 64),
    (Ipv6Addr::new(0x2001, 0, 0, 0, 0, 0, 0, 0), 23),
    (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0), 32),
    (Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 0), 20),
    (Ipv6Addr::new(0x5f00, 0, 0, 0, 0, 0, 0, 0), 16),
    (Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0), 7),
    (Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0), 10),
    (Ipv6Addr::new(0xfec0, 0, 0, 0, 0, 0, 0, 0), 10),
    (Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0), 8),
];

/// NAT64: the last 32 bits are an address of IPv4.
const NAT64: [u16; 6] = [0x64, 0xff9b, 0, 0, 0, 0];

/// 6to4: the 32 bits behind the first 16 are an address of IPv4.
const SIX_TO_FOUR: u16 = 0x2002;

impl Egress {
    /// The addresses of a host that may be connected to.
    ///
    /// # Errors
    /// When the host has addresses, and none of them is allowed.
    pub fn select(self, addresses: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
        let (allowed, refused): (Vec<_>, Vec<_>) =
            addresses.into_iter().partition(|address| self.allows(address.ip()));
        match (allowed.is_empty(), refused.first()) {
            (true, Some(address)) => Err(format!("dial tcp {address}: {REFUSAL}")),
            _ => Ok(allowed),
        }
    }

    /// Whether `address` may be connected to.
    #[must_use]
    pub fn allows(self, address: IpAddr) -> bool {
        match self {
            Self::Anywhere => true,
            Self::PublicOnly => is_public(address),
        }
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => !SPECIAL_V4.iter().any(|(network, bits)| {
            (u32::from(address) ^ u32::from(*network)).leading_zeros() >= *bits
        }),
        IpAddr::V6(address) => match embedded(address) {
            Some(inner) => is_public(inner.into()),
            None => !SPECIAL_V6.iter().any(|(network, bits)| {
                (u128::from(address) ^ u128::from(*network)).leading_zeros() >= *bits
            }),
        },
    }
}

/// The address of IPv4 that packets to `address` reach in the end.
fn embedded(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let parts = address.segments();
    let join = |high: u16, low: u16| Ipv4Addr::from((u32::from(high) << 16) | u32::from(low));
    match parts {
        [SIX_TO_FOUR, high, low, ..] => Some(join(high, low)),
        [.., high, low] if parts[..6] == NAT64 => Some(join(high, low)),
        _ => address.to_ipv4_mapped(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_the_public_internet_are_public() {
        for (address, expected) in [
            ("1.1.1.1", true),
            ("9.255.255.255", true),
            ("10.0.0.1", false),
            ("100.63.255.255", true),
            ("100.64.0.1", false),
            ("127.0.0.1", false),
            ("127.255.0.1", false),
            ("169.254.0.1", false),
            ("172.15.0.1", true),
            ("172.31.255.255", false),
            ("172.32.0.1", true),
            ("192.168.1.1", false),
            ("198.19.0.1", false),
            ("0.0.0.0", false),
            ("255.255.255.255", false),
            ("224.0.0.251", false),
            ("2606:4700::1111", true),
            ("2001:4860::8888", true),
            ("::", false),
            ("::1", false),
            ("::7f00:1", false),
            ("::ffff:10.0.0.1", false),
            ("::ffff:1.1.1.1", true),
            ("64:ff9b::a00:1", false),
            ("64:ff9b::101:101", true),
            ("64:ff9b:1::101:101", false),
            ("2002:7f00:1::", false),
            ("2002:101:101::1", true),
            ("2001:0:1::1", false),
            ("fd00:ec2::1", false),
            ("fe80::1", false),
            ("ff02::1", false),
        ] {
            assert_eq!(Egress::PublicOnly.allows(address.parse().unwrap()), expected, "{address}");
            assert!(Egress::Anywhere.allows(address.parse().unwrap()), "{address}");
        }
    }

    #[test]
    fn a_host_is_reached_by_its_public_addresses_alone() {
        let [private, public] = ["10.0.0.1:80", "1.1.1.1:80"].map(|text| text.parse().unwrap());
        let selected = Egress::PublicOnly.select(vec![private, public]);
        assert_eq!(selected, Ok(vec![public]));
        let refused = Egress::PublicOnly.select(vec![private]).unwrap_err();
        assert!(refused.starts_with("dial tcp 10.0.0.1:80: a configuration"), "{refused}");
        assert_eq!(Egress::Anywhere.select(vec![private]), Ok(vec![private]));
    }
}
