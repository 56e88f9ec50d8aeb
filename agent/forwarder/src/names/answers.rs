//! Answers to the DNS queries of a container. Pure.

use std::net::Ipv4Addr;

use dns_message::{Query, Transport};
use networks::{SEARCH_DOMAIN, ServiceRange};
use simple_dns::rdata::{PTR, RData, SOA};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord, TYPE};

use super::directory::{DOMAIN, Directory, Viewer};

/// Time to live of records, in seconds. Short, because a service that is created again has another address.
const TTL: u32 = 5;
/// Time for which resolvers may remember that a name is missing, in seconds. Its service may be about to be created.
const NEGATIVE_TTL: u32 = 1;
/// Number of the type that stands for all others.
const ANY: u16 = 255;
/// Domain of the names of IPv4 addresses.
const REVERSE: &str = "in-addr.arpa";

/// Action of the name server for a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Answer(Vec<u8>),
    /// The query is for the name servers of the machine.
    PassOn,
    /// The message is not a query.
    Ignore,
}

/// Result of looking up a name in the cluster.
enum Found {
    Address(Ipv4Addr),
    /// The name of the service with an address.
    Name(String),
    /// The name has no records, but there are names below it.
    Parent,
    /// The name belongs to the cluster, and does not exist.
    Missing,
}

/// Decides on a message of a container in which services have the addresses of `range`.
pub(super) fn decide(
    directory: &Directory,
    (viewer, range): (&Viewer, ServiceRange),
    message: &[u8],
    transport: Transport,
) -> Decision {
    let Some(query) = Query::read(message) else {
        return Decision::Ignore;
    };
    let asked = query.asked.as_ref().filter(|asked| asked.class == CLASS::IN as u16);
    let found = asked.and_then(|asked| {
        // A dot within a label separates nothing. No name of a service has a `?`.
        let labels =
            asked.name.as_bytes().map(|label| String::from_utf8_lossy(label).replace('.', "?"));
        let name = labels.collect::<Vec<_>>().join(".").to_ascii_lowercase();
        Some((asked, find(directory, (viewer, range), &name)?, zone_of(&name)))
    });
    let Some((asked, found, zone)) = found else {
        return Decision::PassOn;
    };
    let wants = |kind: TYPE| asked.kind == u16::from(kind) || asked.kind == ANY;
    // A name without records of the type, such as AAAA, has an empty answer. With an error, musl would give up the
    // name.
    let (code, data) = match (query.error(), &found) {
        (Some(error), _) => (error, None),
        (None, Found::Missing) => (RCODE::NameError, None),
        (None, Found::Parent) => (RCODE::NoError, None),
        (None, Found::Address(ip)) => {
            (RCODE::NoError, wants(TYPE::A).then(|| RData::A((*ip).into())))
        }
        (None, Found::Name(name)) => {
            (RCODE::NoError, wants(TYPE::PTR).then(|| RData::PTR(PTR(Name::new_unchecked(name)))))
        }
    };
    let mut records = empty(&query, code);
    records.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    let record = |data| ResourceRecord::new(asked.name.clone(), CLASS::IN, TTL, data);
    if data.is_none() && query.error().is_none() {
        records.name_servers.extend(zone.map(start_of_authority));
    }
    records.answers.extend(data.map(record));
    query.reply(transport, records).map_or(Decision::Ignore, Decision::Answer)
}

/// Returns the zone of the cluster that contains a name. `None`: there is none, as for a short name.
fn zone_of(name: &str) -> Option<&'static str> {
    [DOMAIN, SEARCH_DOMAIN].into_iter().find(|zone| name == *zone || inside(name, zone).is_some())
}

/// Returns the record that answers without records must have (RFC 2308).
fn start_of_authority(zone: &str) -> ResourceRecord<'_> {
    let name = Name::new_unchecked(zone);
    // There are no secondary servers, which the serial number and the other times are for.
    let data = SOA {
        mname: name.clone(),
        rname: name.clone(),
        serial: 1,
        refresh: 3_600,
        retry: 600,
        expire: 86_400,
        minimum: NEGATIVE_TTL,
    };
    ResourceRecord::new(name, CLASS::IN, NEGATIVE_TTL, RData::SOA(data))
}

/// Returns the answer to a query that no name server of the machine has answered. `None`: the message is not a query.
pub(super) fn failure(message: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let query = Query::read(message)?;
    query.reply(transport, empty(&query, RCODE::ServerFailure))
}

fn empty<'a>(query: &Query<'_>, code: RCODE) -> Packet<'a> {
    let mut records = Packet::new_reply(query.id);
    records.set_flags(PacketFlag::RECURSION_AVAILABLE);
    *records.rcode_mut() = code;
    records
}

/// Looks up a name in lower case. `None`: it does not belong to the cluster.
fn find(
    directory: &Directory,
    (viewer, range): (&Viewer, ServiceRange),
    name: &str,
) -> Option<Found> {
    if let Some(reversed) = inside(name, REVERSE) {
        let address =
            Ipv4Addr::from_bits(reversed.parse::<Ipv4Addr>().ok()?.to_bits().swap_bytes());
        let name = directory.name_of(range.number_of(address)?, viewer);
        return Some(name.map_or(Found::Missing, Found::Name));
    }
    let searched = inside(name, SEARCH_DOMAIN);
    match directory.resolve(searched.unwrap_or(name), Some(viewer)) {
        Some(number) => Some(Found::Address(range.address(number))),
        // After an error, resolvers can take all names below for missing (RFC 8020).
        None if zone_of(name) == Some(name) || directory.has_names_below(name) => {
            Some(Found::Parent)
        }
        None => zone_of(name).map(|_| Found::Missing),
    }
}

/// Returns the part of a name before a domain. `None`: it is in another one.
fn inside<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    name.strip_suffix(domain)?.strip_suffix('.')
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::directory::tests::{service, viewer};
    use super::*;

    const A: u16 = 1;
    const REVERSED: u16 = 12;
    const AAAA: u16 = 28;

    pub(in crate::names) fn query(name: &str, kind: u16) -> Vec<u8> {
        let mut message = vec![0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            message.push(label.len() as u8);
            message.extend(label.bytes());
        }
        [&message[..], &[0], &kind.to_be_bytes(), &[0, 1]].concat()
    }

    fn decision(message: &[u8]) -> Decision {
        let directory = Directory::new(vec![
            service(300, "a", "/shop/db", &["my_db", "xmpp.meet.jitsi"]),
            service(2, "a", "/blog/db", &[]),
        ]);
        let place = (&viewer("a", "*", "/shop/web"), ServiceRange::ON_BRIDGE);
        decide(&directory, place, message, Transport::Udp)
    }

    /// Returns the code and the records of the answer.
    fn answer(name: &str, kind: u16) -> String {
        let query = query(name, kind);
        let Decision::Answer(bytes) = decision(&query) else {
            return "passed on".to_owned();
        };
        assert_eq!((&bytes[..2], &bytes[12..query.len()]), (&query[..2], &query[12..]));
        let packet = Packet::parse(&bytes).unwrap();
        assert!(packet.has_flags(PacketFlag::RECURSION_AVAILABLE | PacketFlag::RECURSION_DESIRED));
        let records = packet.answers.iter().map(|record| match &record.rdata {
            RData::A(it) => format!(" {}", Ipv4Addr::from(it.address)),
            RData::PTR(it) => format!(" {}", it.0),
            other => panic!("{other:?}"),
        });
        format!("{:?}{}", packet.rcode(), records.collect::<String>())
    }

    #[test]
    fn services_are_answered_and_other_names_passed_on() {
        for (name, kind, expected) in [
            ("db", A, "NoError 198.18.1.44"),
            ("DB.Tepui.Internal", A, "NoError 198.18.1.44"),
            ("my_db.tepui.internal", ANY, "NoError 198.18.1.44"),
            ("xmpp.meet.jitsi", A, "NoError 198.18.1.44"),
            ("db.blog.tepui", A, "NoError 198.18.0.2"),
            ("db.blog.tepui.tepui.internal", A, "NoError 198.18.0.2"),
            ("db.tepui.internal", AAAA, "NoError"),
            ("mail.tepui.internal", A, "NameError"),
            ("a\\.b.tepui.internal", A, "NameError"),
            ("mail.shop.tepui", A, "NameError"),
            ("blog.tepui", A, "NoError"),
            ("tepui", A, "NoError"),
            ("tepui.internal", A, "NoError"),
            ("meet.jitsi", A, "passed on"),
            ("mail", A, "passed on"),
            ("db.corp.example", A, "passed on"),
            ("db.nottepui", A, "passed on"),
            ("metadata.internal", A, "passed on"),
            ("44.1.18.198.in-addr.arpa", REVERSED, "NoError db"),
            ("2.0.18.198.in-addr.arpa", REVERSED, "NoError db.blog.tepui"),
            ("9.0.18.198.in-addr.arpa", REVERSED, "NameError"),
            ("2.0.0.10.in-addr.arpa", REVERSED, "passed on"),
        ] {
            assert_eq!(answer(name, kind), expected, "{name}");
        }
    }

    #[test]
    fn dot_within_a_label_separates_nothing_and_missing_names_have_their_zone() {
        let mut message = query("db-blog.tepui", A);
        message[15] = b'.';
        let Decision::Answer(bytes) = decision(&message) else { panic!("not answered") };
        let packet = Packet::parse(&bytes).unwrap();
        assert_eq!(packet.rcode(), RCODE::NameError);
        let [zone] = &packet.name_servers[..] else { panic!("{packet:?}") };
        assert!(zone.name.to_string() == "tepui" && matches!(zone.rdata, RData::SOA(_)));
    }

    #[test]
    fn damaged_queries_are_survived_and_answers_ignored() {
        let whole = query("db.tepui.internal", A);
        for length in 0..whole.len() {
            assert!(!matches!(decision(&whole[..length]), Decision::Answer(_)), "{length}");
            for byte in [0, 1, b'\\', 63, 64, 0xc0, 0xff] {
                let mut damaged = whole.clone();
                damaged[length] = byte;
                if decision(&damaged) == Decision::PassOn {
                    assert!(failure(&damaged, Transport::Udp).is_some());
                }
            }
        }
        assert_eq!(decision(&failure(&whole, Transport::Udp).unwrap()), Decision::Ignore);
    }
}
