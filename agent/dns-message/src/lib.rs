//! DNS messages: reads queries, and adds the header, the question and the EDNS record to the records of an answer.
//!
//! `simple-dns` only writes the records. In queries it reads the flags of EDNS as its version, and it refuses types and
//! classes that it does not know.

use bytes::Buf as _;
use simple_dns::{CLASS, Label, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE};

/// Length of the header of a message, in bytes.
const HEADER_BYTES: usize = 12;
/// Maximum length of a name, in bytes.
const NAME_MAX: usize = 255;
/// Maximum length of a part of a name, in bytes.
const LABEL_MAX: usize = 63;
/// Type of the record with the settings of EDNS (RFC 6891).
const OPT: u16 = 41;
/// Length of that record without options, in bytes.
const OPT_BYTES: usize = 11;
/// Highest supported version of EDNS.
const EDNS_VERSION: u8 = 0;
/// Maximum size of an answer over UDP, in bytes. Larger datagrams are often dropped on the way.
const DATAGRAM_MAX: u16 = 1_232;
/// Size of a datagram that every client accepts, in bytes.
const DATAGRAM_MIN: u16 = 512;

/// Bits of the flags that say what kind of query it is.
const OPCODE: u16 = 0b1111 << 11;

/// Transport of a query, which limits the size of the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// Datagrams as large as the client accepts, up to 1,232 bytes.
    Udp,
    /// Messages of up to 64 KiB.
    Tcp,
}

/// A query with its header.
#[derive(Debug)]
pub struct Query<'a> {
    /// Number that the answer repeats.
    pub id: u16,
    flags: u16,
    /// `None`: the query is malformed.
    pub asked: Option<Asked<'a>>,
    edns: Option<Edns>,
    /// True if the message ends early, or has several questions or EDNS records.
    is_malformed: bool,
}

/// The question of a query.
#[derive(Debug)]
pub struct Asked<'a> {
    /// Name, type and class as they were sent. The answer repeats them, because resolvers compare even the case of
    /// letters.
    sent: &'a [u8],
    /// The name, with the case of its letters.
    pub name: Name<'a>,
    /// Number of the type of records.
    pub kind: u16,
    /// Number of their class.
    pub class: u16,
}

/// Settings of a client that supports EDNS. Its options, such as cookies, are optional for servers.
#[derive(Debug, Clone, Copy)]
struct Edns {
    datagram_max: u16,
    version: u8,
    /// True if the client also wants signatures. These servers have none, so the records are the same.
    dnssec_ok: bool,
}

impl<'a> Query<'a> {
    /// Reads a message. `None`: it is not a query.
    pub fn read(message: &'a [u8]) -> Option<Query<'a>> {
        let (mut header, mut rest) = message.split_at_checked(HEADER_BYTES)?;
        let mut query = Query {
            id: header.get_u16(),
            flags: header.get_u16(),
            asked: None,
            edns: None,
            is_malformed: false,
        };
        if query.flags & PacketFlag::RESPONSE.bits() != 0 {
            return None; // two servers never answer each other for ever
        }
        query.is_malformed = query.read_sections(header, &mut rest).is_none();
        Some(query)
    }

    fn read_sections(&mut self, mut counts: &[u8], rest: &mut &'a [u8]) -> Option<()> {
        if counts.get_u16() != 1 {
            return None;
        }
        self.asked = Some(Asked::read(rest)?);
        let (answers, authorities) = (counts.get_u16(), counts.get_u16());
        for _ in 0..u32::from(answers) + u32::from(authorities) {
            read_record(rest)?;
        }
        for _ in 0..counts.get_u16() {
            let (kind, edns) = read_record(rest)?;
            if kind == OPT && self.edns.replace(edns).is_some() {
                return None;
            }
        }
        Some(())
    }

    /// Returns why the query cannot be answered. `None`: it can.
    pub fn error(&self) -> Option<RCODE> {
        if self.flags & OPCODE != 0 {
            Some(RCODE::NotImplemented)
        } else if self.is_malformed {
            Some(RCODE::FormatError)
        } else {
            let is_newer = self.edns.is_some_and(|edns| edns.version > EDNS_VERSION);
            is_newer.then_some(RCODE::BADVERS)
        }
    }

    /// Returns an answer with these records, or with those that fit into it.
    pub fn reply(&self, transport: Transport, mut records: Packet<'a>) -> Option<Vec<u8>> {
        if let Some(asked) = &self.asked {
            let (kind, class) = (QTYPE::ANY, QCLASS::CLASS(CLASS::IN)); // replaced below
            let question = Question::new(asked.name.clone(), kind, class, false);
            records.questions = vec![question];
        }
        let accepted = self.edns.map_or(DATAGRAM_MIN, |edns| edns.datagram_max);
        let most = match transport {
            Transport::Udp => accepted.clamp(DATAGRAM_MIN, DATAGRAM_MAX),
            Transport::Tcp => u16::MAX,
        };
        let most = usize::from(most) - OPT_BYTES;
        let mut bytes = records.build_bytes_vec_compressed().ok()?;
        while bytes.len() > most {
            if !records.additional_records.is_empty() {
                records.additional_records.clear(); // clients can ask for these addresses
            } else if transport == Transport::Udp {
                records.set_flags(PacketFlag::TRUNCATION); // the client repeats the query over TCP
                records.answers.clear();
                records.name_servers.clear();
            } else {
                records.answers.truncate(records.answers.len() / 2);
            }
            bytes = records.build_bytes_vec_compressed().ok()?;
        }
        let repeated = self.flags & (OPCODE | PacketFlag::RECURSION_DESIRED.bits());
        bytes[2] |= (repeated >> 8) as u8;
        if let Some(asked) = &self.asked {
            bytes[HEADER_BYTES..][..asked.sent.len()].copy_from_slice(asked.sent);
        }
        if let Some(edns) = self.edns {
            let additional = records.additional_records.len() as u16 + 1;
            bytes[10..HEADER_BYTES].copy_from_slice(&additional.to_be_bytes());
            bytes.push(0); // the name of the root
            bytes.extend(OPT.to_be_bytes());
            bytes.extend(DATAGRAM_MAX.to_be_bytes());
            bytes.extend([(records.rcode() as u16 >> 4) as u8, EDNS_VERSION]);
            bytes.extend((u16::from(edns.dnssec_ok) << 15).to_be_bytes());
            bytes.extend([0, 0]); // no options
        }
        Some(bytes)
    }
}

impl<'a> Asked<'a> {
    fn read(rest: &mut &'a [u8]) -> Option<Asked<'a>> {
        let start = *rest;
        let mut labels = Vec::new();
        loop {
            let length = usize::from(rest.try_get_u8().ok()?);
            if length == 0 {
                break;
            }
            // `Label::new` would interpret backslashes.
            let label = rest.split_off(..length).filter(|it| it.len() <= LABEL_MAX)?;
            labels.push(Label::new_unchecked(label));
        }
        let name_bytes = start.len() - rest.len();
        let (kind, class) = (rest.try_get_u16().ok()?, rest.try_get_u16().ok()?);
        (name_bytes <= NAME_MAX).then(|| Asked {
            sent: &start[..start.len() - rest.len()],
            name: Name::new_with_labels(&labels),
            kind,
            class,
        })
    }
}

/// Skips a record. Returns its type, and its fields as those of an EDNS record.
fn read_record(rest: &mut &[u8]) -> Option<(u16, Edns)> {
    loop {
        match rest.try_get_u8().ok()? {
            0 => break,
            length @ 1..=63 => drop(rest.split_off(..usize::from(length))?),
            0b1100_0000.. => {
                rest.try_get_u8().ok()?; // a pointer to the rest of the name
                break;
            }
            _ => return None,
        }
    }
    let kind = rest.try_get_u16().ok()?;
    let datagram_max = rest.try_get_u16().ok()?;
    let (_code, version) = (rest.try_get_u8().ok()?, rest.try_get_u8().ok()?);
    let flags = rest.try_get_u16().ok()?;
    let length = usize::from(rest.try_get_u16().ok()?);
    let mut data = rest.split_off(..length)?;
    while kind == OPT && !data.is_empty() {
        let _option = data.try_get_u16().ok()?;
        let length = usize::from(data.try_get_u16().ok()?);
        data.split_off(..length)?;
    }
    let edns = Edns { datagram_max, version, dnssec_ok: flags >> 15 == 1 };
    Some((kind, edns))
}
