//! Encodes gossip packets: each item is a length followed by MessagePack with field names.

use std::collections::HashSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use foca::{Header, Member, Message, State};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::identity::{Identity, MemberRecord};

/// Maximum members that a node stores, including lost ones. Protects against peers that report
/// fictitious members. A real cluster of this size would first be limited by its number of
/// connections.
pub(crate) const MEMBERS_MAX: usize = 4096;

/// Why a packet could not be encoded or was rejected.
#[derive(Debug)]
pub(crate) enum CodecError {
    NoRoom,
    Malformed,
    Impostor,
    TooMany,
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CodecError::NoRoom => f.write_str("no room in the packet"),
            CodecError::Malformed => f.write_str("the packet could not be decoded"),
            CodecError::Impostor => f.write_str("the packet claims to come from another node"),
            CodecError::TooMany => write!(f, "more than {MEMBERS_MAX} members"),
        }
    }
}

impl std::error::Error for CodecError {}

#[derive(Serialize, Deserialize)]
struct HeaderPage {
    from: MemberRecord,
    from_incarnation: u16,
    to: Identity,
    message: Message<Identity>,
}

#[derive(Serialize, Deserialize)]
struct MemberPage {
    member: MemberRecord,
    incarnation: u16,
    state: State,
}

/// Restricts which members packets may come from and describe.
#[derive(Default)]
pub(crate) struct PacketFilter {
    /// Sender of the current packet.
    pub(crate) sender: Option<SocketAddr>,
    /// Current identity of this node.
    pub(crate) own: Option<Identity>,
    /// Generation with which this node joined. Lower ones belong to earlier nodes at its address.
    pub(crate) first_generation: u64,
    /// Identity in the header of the current packet.
    source: Option<Identity>,
    /// This node, and the members that packets have described so far.
    pub(crate) known: HashSet<SocketAddr>,
}

impl PacketFilter {
    /// Returns the current identity of this node if `to` is one that it had before, and otherwise `to`.
    fn latest(&self, to: Identity) -> Identity {
        let was_own = |own: &&Identity| {
            own.address == to.address
                && (self.first_generation..own.generation).contains(&to.generation)
        };
        self.own.as_ref().filter(was_own).cloned().unwrap_or(to)
    }
}

/// Encodes, decodes and validates packets.
pub(crate) struct Codec(pub(crate) Arc<Mutex<PacketFilter>>);

impl Codec {
    fn admit(&mut self, record: MemberRecord) -> Result<Identity, CodecError> {
        let identity = record.checked().ok_or(CodecError::Malformed)?;
        let mut gate = self.0.lock();
        if !gate.known.contains(&identity.address) {
            if gate.known.len() >= MEMBERS_MAX {
                return Err(CodecError::TooMany);
            }
            gate.known.insert(identity.address);
        }
        Ok(identity)
    }
}

impl foca::Codec<Identity> for Codec {
    type Error = CodecError;

    fn encode_header(
        &mut self,
        header: &Header<Identity>,
        buffer: impl BufMut,
    ) -> Result<(), CodecError> {
        let page = HeaderPage {
            from: MemberRecord::of(&header.src).ok_or(CodecError::Malformed)?,
            from_incarnation: header.src_incarnation,
            to: header.dst.clone(),
            message: header.message.clone(),
        };
        put(&page, buffer)
    }

    fn decode_header(&mut self, buffer: impl Buf) -> Result<Header<Identity>, CodecError> {
        let page: HeaderPage = take(buffer)?;
        if self.0.lock().sender != Some(page.from.identity.address) {
            return Err(CodecError::Impostor);
        }
        let src = self.admit(page.from)?;
        let mut filter = self.0.lock();
        filter.source = Some(src.clone());
        // foca drops packets for an earlier identity. Two members that change their identities at the same time would
        // then never learn the other's new one.
        let dst = match page.message {
            Message::Gossip => filter.latest(page.to),
            _ => page.to,
        };
        Ok(Header { src, src_incarnation: page.from_incarnation, dst, message: page.message })
    }

    fn encode_member(
        &mut self,
        member: &Member<Identity>,
        buffer: impl BufMut,
    ) -> Result<(), CodecError> {
        let page = MemberPage {
            member: MemberRecord::of(member.id()).ok_or(CodecError::Malformed)?,
            incarnation: member.incarnation(),
            state: member.state(),
        };
        put(&page, buffer)
    }

    fn decode_member(&mut self, buffer: impl Buf) -> Result<Member<Identity>, CodecError> {
        let page: MemberPage = take(buffer)?;
        match self.admit(page.member) {
            // The packet may also be a probe, which must be answered. So the excess member is replaced by a
            // record that only repeats the header.
            Err(CodecError::TooMany) => {
                let source = self.0.lock().source.clone();
                source.map(Member::alive).ok_or(CodecError::TooMany)
            }
            identity => Ok(Member::new(identity?, page.incarnation, page.state)),
        }
    }
}

fn put<T: Serialize>(item: &T, mut buffer: impl BufMut) -> Result<(), CodecError> {
    let bytes = rmp_serde::to_vec_named(item).map_err(|_| CodecError::Malformed)?;
    let length = u16::try_from(bytes.len()).map_err(|_| CodecError::NoRoom)?;
    if buffer.remaining_mut() < bytes.len() + 2 {
        return Err(CodecError::NoRoom);
    }
    buffer.put_u16_le(length);
    buffer.put_slice(&bytes);
    Ok(())
}

fn take<T: DeserializeOwned>(mut buffer: impl Buf) -> Result<T, CodecError> {
    if buffer.remaining() < 2 {
        return Err(CodecError::Malformed);
    }
    let length = usize::from(buffer.get_u16_le());
    if buffer.remaining() < length {
        return Err(CodecError::Malformed);
    }
    let bytes = buffer.copy_to_bytes(length);
    crate::decode(&bytes).map_err(|_| CodecError::Malformed)
}
