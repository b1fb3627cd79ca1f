//! Where a connection comes from, as far as strangers are counted by it.
//!
//! Owns what counts as one place: an address of version 4, and the 64 bits of one of version 6 that a network has, within
//! which anybody can have any number of addresses. Nobody is believed for where he comes from.

use std::net::IpAddr;

/// One place in the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// An address of version 4.
    Address([u8; 4]),
    /// A network of version 6.
    Network([u8; 8]),
}

impl Origin {
    /// The place of an address. One of version 4 that was written as one of version 6 is what it was.
    pub fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::Address(address.octets()),
            IpAddr::V6(address) => Self::Network(address.octets().first_chunk().copied().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_an_address_or_a_network_that_anybody_can_fill() {
        let of = |text: &str| Origin::of(text.parse().unwrap());
        assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    }
}
