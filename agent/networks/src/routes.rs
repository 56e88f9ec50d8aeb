//! Choice of the addresses for the bridge and its tests, from ranges to which the machine has no route.

use std::net::Ipv4Addr;

use crate::{Names, Subnet};

/// A route of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Route {
    interface: String,
    subnet: Subnet,
}

/// Returns a range of private addresses to which the machine has no route, or the current range if
/// the bridge exists. `routes` is the content of `/proc/net/route`. `None`: there is no such range.
pub fn free_subnet(names: &Names, routes: &str) -> Option<Subnet> {
    let routes: Vec<Route> = routes.lines().filter_map(parse).collect();
    let own = routes.iter().find(|route| route.interface == names.bridge());
    if let Some(own) = own {
        return Some(own.subnet);
    }
    let is_free = |subnet: &Subnet| !routes.iter().any(|route| route.subnet.overlaps(*subnet));
    candidates(names.seed()).find(is_free)
}

/// Returns the ranges to choose from. Agents begin with different ones, because agents that start
/// at the same time do not see each other's routes yet.
fn candidates(seed: u32) -> impl Iterator<Item = Subnet> {
    let ten = (0..64).map(move |number| [10, 64 + ((seed.wrapping_add(number)) % 64) as u8, 0]);
    let others = (16..32).map(|second| [172, second, 0]);
    let wide = ten.chain(others).map(|bytes| (bytes, 16));
    let narrow = (0..16).map(|number| ([192, 168, number * 16], 20));
    wide.chain(narrow).map(|([first, second, third], bits)| {
        Subnet::of(Ipv4Addr::new(first, second, third, 0), bits)
    })
}

/// Returns the first bytes of the ranges that are reserved for documentation, in the order in which tests of the bridge
/// should use them. Some virtual machines have their own address in such a range.
pub(crate) fn test_ranges(routes: &str) -> [[u8; 3]; 3] {
    let mut ranges = [[192, 0, 2], [198, 51, 100], [203, 0, 113]];
    let foreign = || routes.lines().filter_map(parse).filter(|it| !Names::is_port(&it.interface));
    ranges.sort_by_key(|&[a, b, c]| {
        let range = Subnet::of(Ipv4Addr::new(a, b, c, 0), 24);
        foreign().filter(|route| route.subnet.overlaps(range)).count()
    });
    ranges
}

/// Parses a line of `/proc/net/route`. `None`: a heading, or the default route.
fn parse(line: &str) -> Option<Route> {
    let mut fields = line.split_whitespace();
    let interface = fields.next()?.to_owned();
    let destination = number(fields.next()?)?;
    let mask = number(fields.nth(5)?)?;
    let bits = mask.to_bits().leading_ones() as u8;
    (bits > 0).then(|| Route { interface, subnet: Subnet::of(destination, bits) })
}

/// Parses an address in hexadecimal digits, in the byte order of the machine.
fn number(text: &str) -> Option<Ipv4Addr> {
    let number = u32::from_str_radix(text, 16).ok()?;
    Some(Ipv4Addr::from(number.to_ne_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `/proc/net/route` with routes to these addresses.
    fn table(routes: &[(&str, [u8; 4], [u8; 4])]) -> String {
        let mut text =
            "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n".to_owned();
        for (interface, destination, mask) in routes {
            let hex = |bytes: &[u8; 4]| format!("{:08X}", u32::from_ne_bytes(*bytes));
            let (destination, mask) = (hex(destination), hex(mask));
            text +=
                &format!("{interface}\t{destination}\t00000000\t0001\t0\t0\t0\t{mask}\t0\t0\t0\n");
        }
        text
    }

    #[test]
    fn tests_avoid_the_networks_of_the_machine_but_not_each_other() {
        let first = |routes: &[_]| test_ranges(&table(routes))[0];
        let vpn = ("tun0", [128, 0, 0, 0], [128, 0, 0, 0]);
        let other_test = ("tp000000010202", [192, 0, 2, 0], [255, 255, 255, 252]);
        assert_eq!(first(&[vpn, other_test]), [192, 0, 2]);
        let own = ("eth0", [192, 0, 2, 0], [255, 255, 255, 252]);
        assert_eq!(first(&[vpn, own]), [198, 51, 100]);
        let second = ("eth1", [198, 51, 0, 0], [255, 255, 0, 0]);
        assert_eq!(first(&[own, second]), [203, 0, 113]);
    }

    #[test]
    fn range_without_a_route_is_chosen() {
        let names = Names::new(24);
        let chosen = |routes: &[_]| free_subnet(&names, &table(routes)).map(|it| it.to_string());
        let default = ("eth0", [0, 0, 0, 0], [0, 0, 0, 0]);
        assert_eq!(chosen(&[default]).as_deref(), Some("10.88.0.0/16"));
        let podman = ("cni0", [10, 88, 0, 0], [255, 255, 0, 0]);
        assert_eq!(chosen(&[podman]).as_deref(), Some("10.89.0.0/16"));
        let vpn = ("tun0", [10, 0, 0, 0], [255, 0, 0, 0]);
        assert_eq!(chosen(&[vpn]).as_deref(), Some("172.16.0.0/16"));
        let all = ("eth0", [0, 0, 0, 0], [128, 0, 0, 0]);
        let rest = ("eth0", [128, 0, 0, 0], [128, 0, 0, 0]);
        assert_eq!(chosen(&[all, rest]), None);
    }

    #[test]
    fn existing_bridge_keeps_its_range() {
        let names = Names::new(1);
        let own = names.bridge();
        let routes = table(&[(&own, [10, 99, 0, 0], [255, 255, 0, 0])]);
        let chosen = free_subnet(&names, &routes).unwrap();
        assert_eq!(chosen.to_string(), "10.99.0.0/16");
    }
}
