//! The PROXY protocol, version 2: a header at the beginning of a connection tells a program the address of its client.

use std::net::{IpAddr, SocketAddr};

/// First bytes of each header.
const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// Version 2, and the command for a connection on behalf of a client.
const FORWARDED: u8 = 0x21;
/// TCP over IPv4.
const TCP_V4: u8 = 0x11;
/// TCP over IPv6.
const TCP_V6: u8 = 0x21;

/// Returns the header for a connection. `server`: address to which the client has connected.
pub(crate) fn header(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let (family, addresses) = match (client.ip(), server.ip()) {
        (IpAddr::V4(client), IpAddr::V4(server)) => {
            (TCP_V4, [client.octets(), server.octets()].concat())
        }
        (client, server) => {
            let bytes = [client, server].map(|ip| match ip {
                IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
                IpAddr::V6(ip) => ip.octets(),
            });
            (TCP_V6, bytes.concat())
        }
    };
    let ports = [client.port(), server.port()].map(u16::to_be_bytes).concat();
    let length = (addresses.len() + ports.len()) as u16;
    let begin = [&SIGNATURE[..], &[FORWARDED, family], &length.to_be_bytes()];
    [&begin.concat()[..], &addresses, &ports].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_contains_both_addresses() {
        let v4 = header("172.19.0.1:42578".parse().unwrap(), "172.19.0.3:80".parse().unwrap());
        let expected =
            b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xac\x13\0\x01\xac\x13\0\x03\xa6\x52\0\x50";
        assert_eq!(v4, expected);
        let v6 = header("[::1]:1".parse().unwrap(), "10.0.0.1:2".parse().unwrap());
        assert_eq!((v6.len(), &v6[12..16]), (52, &b"\x21\x21\0\x24"[..]));
        assert_eq!(v6[42..], [255, 255, 10, 0, 0, 1, 0, 1, 0, 2]);
    }
}
