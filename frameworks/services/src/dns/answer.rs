//! Answers to DNS queries, without I/O.

use std::net::IpAddr;

use dns_message::{Asked, Query, Transport};
use simple_dns::rdata::{RData, SOA, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord, TYPE};
use small_code::SortedSet;

use super::zone::Zone;

/// Time to live of records, in seconds. Short, because instances start and end at any time.
const TTL: u32 = 5;
/// Maximum number of records in an answer.
const RECORDS_MAX: usize = 500;
/// Number of the class, and of the type, that stands for all others.
const ANY: u16 = 255;

/// Returns the answer to a message; `None` if it is not a query.
pub fn answer(zone: &Zone, message: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let query = Query::read(message)?;
    let mut records = Packet::new_reply(query.id);
    *records.rcode_mut() = match (query.error(), &query.asked) {
        (Some(error), _) => error,
        (None, Some(asked)) if [CLASS::IN as u16, ANY].contains(&asked.class) => {
            look_up(zone, asked, &mut records)
        }
        (None, _) => RCODE::Refused,
    };
    query.reply(transport, records)
}

fn look_up<'a>(zone: &'a Zone, asked: &Asked<'a>, reply: &mut Packet<'a>) -> RCODE {
    let text = asked.name.to_string().to_lowercase();
    let inside = text.strip_suffix(&zone.domain);
    if !inside.is_some_and(|rest| rest.is_empty() || rest.ends_with('.')) {
        return RCODE::Refused; // not in our domain: the client should ask another server
    }
    reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    let name = &asked.name;
    let wants = |kind| asked.kind == u16::from(kind) || asked.kind == ANY;
    let mut answers = Vec::new();
    for ip in zone.addresses.get(&text).into_iter().flatten() {
        let kind = if ip.is_ipv4() { TYPE::A } else { TYPE::AAAA };
        answers.extend(wants(kind).then(|| record(name, address(*ip))));
    }
    if wants(TYPE::SRV) {
        let mut targets = SortedSet::new(); // an instance can have several ports
        for endpoint in zone.services.get(&text).into_iter().flatten() {
            let Ok(target) = Name::new(&endpoint.target) else {
                continue;
            };
            let ips = zone.addresses.get(&endpoint.target).into_iter().flatten();
            if targets.insert(&endpoint.target) {
                let more = ips.map(|ip| record(&target, address(*ip)));
                reply.additional_records.extend(more);
            }
            let service = SRV { priority: 0, weight: 1, port: endpoint.port, target };
            answers.push(record(name, RData::SRV(service)));
        }
    }
    if wants(TYPE::SOA) && text == zone.domain {
        answers.extend(soa(zone));
    }
    if answers.is_empty() {
        reply.name_servers.extend(soa(zone));
        return match zone.has(&text) {
            true => RCODE::NoError,
            false => RCODE::NameError,
        };
    }
    // Rotate the records, because clients tend to use the first one.
    let places = answers.len();
    answers.rotate_left(usize::from(reply.id()) % places);
    answers.truncate(RECORDS_MAX);
    reply.additional_records.truncate(RECORDS_MAX);
    reply.answers = answers;
    RCODE::NoError
}

fn record<'a>(name: &Name<'a>, data: RData<'a>) -> ResourceRecord<'a> {
    ResourceRecord::new(name.clone(), CLASS::IN, TTL, data)
}

fn address<'a>(ip: IpAddr) -> RData<'a> {
    match ip {
        IpAddr::V4(ip) => RData::A(ip.into()),
        IpAddr::V6(ip) => RData::AAAA(ip.into()),
    }
}

/// Returns the start-of-authority record of the domain.
fn soa(zone: &Zone) -> Option<ResourceRecord<'_>> {
    let domain = Name::new(&zone.domain).ok()?;
    let seconds = TTL.cast_signed();
    let soa = SOA {
        mname: domain.clone(),
        rname: domain.clone(),
        serial: zone.serial,
        refresh: seconds,
        retry: seconds,
        expire: 86_400,
        minimum: TTL,
    };
    Some(record(&domain, RData::SOA(soa)))
}

#[cfg(test)]
mod tests {
    use super::super::Endpoint;
    use super::*;

    fn ip(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    fn zone() -> Zone {
        let target = "7.web-shop.marathon.mesos".to_owned();
        let endpoint = Endpoint { target: target.clone(), port: 31_000 };
        Zone {
            domain: "marathon.mesos".to_owned(),
            serial: 1,
            addresses: [
                ("web-shop.marathon.mesos".to_owned(), [ip(1), ip(2)].into()),
                (target, [ip(1)].into()),
            ]
            .into(),
            services: [("_web-shop._tcp.marathon.mesos".to_owned(), vec![endpoint])].into(),
        }
    }

    /// Returns a query for a name, with more records.
    fn query(name: &str, kind: u16, class: u16, records: &[&[u8]]) -> Vec<u8> {
        let count = records.len() as u8;
        let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, count];
        for label in name.split('.') {
            query.push(label.len() as u8);
            query.extend(label.as_bytes());
        }
        query.push(0);
        query.extend([kind.to_be_bytes(), class.to_be_bytes()].concat());
        query.extend(records.concat());
        query
    }

    /// Returns an EDNS record.
    fn edns(size: u16, version: u8, flags: u16, options: &[u8]) -> Vec<u8> {
        let mut record = vec![0, 0, 41];
        record.extend(size.to_be_bytes());
        record.extend([0, version]);
        record.extend(flags.to_be_bytes());
        record.extend((options.len() as u16).to_be_bytes());
        record.extend(options);
        record
    }

    fn ask(name: &str, kind: TYPE) -> Vec<u8> {
        let query = query(name, kind.into(), 1, &[]);
        answer(&zone(), &query, Transport::Udp).unwrap()
    }

    fn records(reply: &[u8]) -> Vec<RData<'_>> {
        let reply = Packet::parse(reply).unwrap();
        reply.answers.into_iter().map(|it| it.rdata).collect()
    }

    const NAME: &str = "web-shop.marathon.mesos";

    #[test]
    fn names_resolve_to_addresses_and_ports() {
        let web = ask("WEB-shop.marathon.mesos", TYPE::A);
        let found = [address(ip(2)), address(ip(1))];
        assert_eq!(records(&web), found, "each time another one is the first");
        let srv = ask("_web-shop._tcp.marathon.mesos", TYPE::SRV);
        let RData::SRV(service) = &records(&srv)[0] else { panic!("{srv:?}") };
        assert_eq!(service.port, 31_000);
        assert_eq!(service.target.to_string(), "7.web-shop.marathon.mesos");
        let srv = Packet::parse(&srv).unwrap();
        assert_eq!(srv.additional_records[0].rdata, address(ip(1)));
    }

    /// RFC 6891, 6.1.1 and 6.1.3; RFC 3225, 3.
    #[test]
    fn edns_queries_get_edns_answers() {
        let cookie = [0, 10, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8];
        let unknown = [0xfd, 0xe9, 0, 1, 7, 0, 3, 0, 0];
        for (size, version, flags, options, code, returned_flags) in [
            (4_096, 0, 0, &[][..], 0, 0),
            (1_232, 0, 0x8000, &[], 0, 0x8000),
            (512, 0, 0x8000, &cookie, 0, 0x8000),
            (0, 0, 0x0080, &unknown, 0, 0),
            (1_232, 1, 0, &[], 16, 0),
            (1_232, 100, 0x8000, &cookie, 16, 0x8000),
        ] {
            let record = edns(size, version, flags, options);
            let query = query(NAME, 1, 1, &[&record]);
            let reply = answer(&zone(), &query, Transport::Udp).unwrap();
            let mut expected = edns(1_232, 0, returned_flags, &[]);
            expected[5] = code >> 4;
            assert!(reply.ends_with(&expected), "{reply:?} to {record:?}");
            assert_eq!(reply[3], code & 15);
            assert_eq!(reply[11], 1, "no other additional records");
            assert_eq!(reply[7], if code == 0 { 2 } else { 0 });
        }
        assert_eq!(ask(NAME, TYPE::A)[11], 0);
    }

    #[test]
    fn malformed_queries_get_an_error() {
        let code = |query: &[u8]| answer(&zone(), query, Transport::Udp).unwrap()[3];
        let opt = edns(1_232, 0, 0, &[]);
        let good = query(NAME, 1, 1, &[&opt]);
        assert_eq!(code(&good), 0);
        let two = query(NAME, 1, 1, &[&opt, &opt]);
        assert_eq!(code(&two), 1, "RFC 6891, 6.1.1: at most one EDNS record");
        let option_too_long = edns(1_232, 0, 0, &[0, 10, 0, 8, 1]);
        assert_eq!(code(&query(NAME, 1, 1, &[&option_too_long])), 1);
        for length in 12..good.len() {
            assert_eq!(code(&good[..length]), 1, "{length} bytes");
        }
        let mut update = good;
        update[2] = 5 << 3;
        assert_eq!(code(&update), 4);
        assert!(answer(&zone(), &update[..11], Transport::Udp).is_none());
    }

    #[test]
    fn question_is_repeated_as_it_was_sent() {
        for (kind, class, code) in [(1, 1, 0), (65, 1, 0), (65_400, 1, 0), (16, 3, 5), (1, 77, 5)] {
            let query = query("wEb-ShOp.mArathon.MESOS", kind, class, &[]);
            let reply = answer(&zone(), &query, Transport::Udp).unwrap();
            assert_eq!(reply[12..query.len()], query[12..]);
            assert_eq!(reply[3], code, "type {kind}, class {class}");
        }
    }

    #[test]
    fn missing_names_differ_from_missing_records() {
        let code = |text: &str, kind| {
            let reply = ask(text, kind);
            let reply = Packet::parse(&reply).unwrap();
            let has_soa = reply.name_servers.iter().any(|it| it.ttl == TTL);
            assert_eq!(has_soa, reply.rcode() != RCODE::Refused, "RFC 2308, 3");
            reply.rcode()
        };
        for kind in [TYPE::AAAA, TYPE::Unknown(43), TYPE::Unknown(48)] {
            assert_eq!(code(NAME, kind), RCODE::NoError);
            assert_eq!(code("marathon.mesos", kind), RCODE::NoError);
        }
        assert_eq!(code("_tcp.marathon.mesos", TYPE::A), RCODE::NoError);
        assert_eq!(code("db.marathon.mesos", TYPE::A), RCODE::NameError);
        assert_eq!(code("notmarathon.mesos", TYPE::A), RCODE::Refused);
        assert_eq!(code("example.com", TYPE::A), RCODE::Refused);
        let reply = ask(NAME, TYPE::A);
        assert!(
            answer(&zone(), &reply, Transport::Udp).is_none(),
            "two servers never talk for ever"
        );
    }

    #[test]
    fn answers_fit_the_transport() {
        let mut zone = zone();
        let name = "_web-shop._tcp.marathon.mesos";
        let targets = (10..20).map(|id| format!("{id}.web-shop.marathon.mesos"));
        let endpoints = targets.map(|target| {
            zone.addresses.insert(target.clone(), [ip(1)].into());
            Endpoint { target, port: 1 }
        });
        let endpoints = endpoints.collect();
        zone.services.insert(name.to_owned(), endpoints);
        let ask = |zone: &Zone, size, transport| {
            let query = query(name, 33, 1, &[&edns(size, 0, 0, &[])]);
            let reply = answer(zone, &query, transport).unwrap();
            let packet = Packet::parse(&reply).unwrap();
            let is_truncated = packet.has_flags(PacketFlag::TRUNCATION);
            let counts = (packet.answers.len(), packet.additional_records.len());
            (reply.len(), is_truncated, counts)
        };
        assert_eq!(ask(&zone, 1_232, Transport::Udp).2, (10, 10));
        let (length, is_truncated, counts) = ask(&zone, 600, Transport::Udp);
        assert!(length <= 600 && !is_truncated, "RFC 2181, 9");
        assert_eq!(counts, (10, 0));
        let (length, is_truncated, counts) = ask(&zone, 100, Transport::Udp);
        assert!(length <= 512 && is_truncated);
        assert_eq!(counts, (0, 0));
        let long = format!("{0}.{0}.{0}.marathon.mesos", "x".repeat(60));
        let endpoint = Endpoint { target: long, port: 1 };
        zone.services.insert(name.to_owned(), vec![endpoint; 600]);
        let (length, _, counts) = ask(&zone, 1_232, Transport::Tcp);
        assert!(length < 65_536 && counts.0 >= 200, "{counts:?}");
    }
}
