//! Handles bytes that their own type cannot decode: completes them if they contain the whole value, and otherwise finds
//! the field that fails.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use crate::Decoder;
use crate::compare::changes_of_readable;
use crate::error::{Cause, Error};
use crate::token::{Form, Token};
use crate::tree::{Edit, Node};
use crate::writer::{self, Value};

/// The values that `skip_serializing_if` usually leaves out.
pub(crate) const EMPTY_VALUES: [Token<'static>; 6] = [
    Token::Nil,
    Token::List(0),
    Token::Map(0),
    Token::Text(b""),
    Token::Unsigned(0),
    Token::Bool(false),
];
/// Maximum number of times that one search decodes a value, or fills a field.
const ATTEMPTS_MAX: usize = 256;

/// Returns bytes that the type can decode, for a value that was stored without verification. Up to 0.1.6, such bytes
/// could lack a required field that was empty, or have a compact value where serde expects the readable one.
pub(crate) fn repaired<'a>(stored: &'a [u8], decoder: Decoder<'_>) -> Result<Cow<'a, [u8]>, Error> {
    let unrepaired = decoder(stored).map(|_| Cow::Borrowed(stored));
    let Ok(root) = Node::parse(stored) else { return unrepaired };
    let is_complete = || {
        count(&root, readable_address) == 0
            || changes_of_readable(stored, decoder).is_ok_and(|changes| changes.is_empty())
    };
    if unrepaired.is_ok() && is_complete() {
        return unrepaired;
    }
    let conversions: [Conversion; 2] = [readable_address, readable_address_or_unit];
    match conversions.into_iter().find_map(|conversion| converted(&root, conversion, decoder)) {
        Some(bytes) => Ok(Cow::Owned(bytes)),
        None => unrepaired.map_err(|error| located(error, stored, decoder)),
    }
}

/// Returns the readable form of a node that looks like a compact value. `None`: it does not.
type Conversion = fn(&Node<'_>) -> Option<Vec<u8>>;

fn readable_address(node: &Node<'_>) -> Option<Vec<u8>> {
    Some(Form::Readable.prefixed(&Token::Text(address(node)?.as_bytes()).to_bytes()))
}

fn readable_address_or_unit(node: &Node<'_>) -> Option<Vec<u8>> {
    readable_address(node).or_else(|| (node.token == Token::List(0)).then(|| Token::Nil.to_bytes()))
}

fn count(root: &Node<'_>, conversion: Conversion) -> usize {
    root.walk().filter_map(|place| conversion(place.node)).count()
}

/// Returns bytes that the type decodes. Four small numbers need not be an address, nor an empty list a unit struct, so
/// each combination of the fields with such values is tried.
fn converted(root: &Node<'_>, conversion: Conversion, decoder: Decoder<'_>) -> Option<Vec<u8>> {
    let (mut fields, mut replacements, mut end) = (Vec::new(), HashMap::new(), 0);
    for place in root.walk() {
        let Some(readable) = conversion(place.node).filter(|_| place.node.offset >= end) else {
            continue;
        };
        let field = place.key.filter(|_| !place.node.is_map());
        if !fields.contains(&field) && 1 << fields.len() < ATTEMPTS_MAX {
            fields.push(field);
        }
        let bit = fields.iter().position(|known| *known == field).unwrap_or(fields.len() - 1);
        replacements.insert(place.node.offset, (bit, readable));
        end = place.node.range().end;
    }
    (0..1_usize << fields.len()).find_map(|chosen| {
        let replacement =
            |offset| replacements.get(&offset).filter(|(bit, _)| chosen >> bit & 1 == 1);
        let mut bytes = root.edited(&|node| {
            replacement(node.offset)
                .map_or(Edit::Keep, |(_, readable)| Edit::Replace(readable.clone()))
        });
        let mut filled = Vec::new();
        let decoded = decode_filled(&mut bytes, decoder, &mut |name| {
            filled.push(name);
            true
        });
        let written = writer::annotated(&*decoded.ok()?, Form::Compact).ok()?;
        // The repair is right if the type leaves out the same fields, and writes as many compact values.
        let is_right = filled.iter().all(|name| written.skipped.contains(name))
            && count(&Node::parse(&written.bytes).ok()?, conversion) >= count(root, conversion);
        is_right.then_some(bytes)
    })
}

/// Returns the text of a value that has the shape of a compact IP address or socket address.
fn address(node: &Node<'_>) -> Option<String> {
    let ip = |node: &Node<'_>| match node.token {
        Token::List(4) => <[u8; 4]>::try_from(node.octets()?).ok().map(IpAddr::from),
        Token::List(16) => <[u8; 16]>::try_from(node.octets()?).ok().map(IpAddr::from),
        _ => None,
    };
    match (node.token, &node.parts[..]) {
        (Token::Map(1), [version, content]) if matches!(version.text(), Some("V4" | "V6")) => {
            address(content)
        }
        (Token::List(2), [host, Node { token: Token::Unsigned(port), .. }]) => {
            Some(SocketAddr::new(ip(host)?, u16::try_from(*port).ok()?).to_string())
        }
        _ => ip(node).map(|ip| ip.to_string()),
    }
}

/// Decodes `bytes`, after adding empty values for the missing fields that `may_fill` accepts.
pub(crate) fn decode_filled<'a>(
    bytes: &mut Vec<u8>,
    decoder: Decoder<'a>,
    may_fill: &mut dyn FnMut(&'static str) -> bool,
) -> Result<Box<dyn Value + 'a>, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let error = match decoder(bytes) {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let filled = match error.0.cause {
            Cause::MissingField(name) if may_fill(name) => filled(bytes, name, &error, decoder),
            _ => None,
        };
        *bytes = filled.ok_or(error)?;
    }
    decoder(bytes)
}

/// Adds an empty field to the struct that lacks it, and to all others with the same depth and the same fields.
fn filled(bytes: &[u8], name: &str, error: &Error, decoder: Decoder<'_>) -> Option<Vec<u8>> {
    let root = Node::parse(bytes).ok()?;
    let keys = |map: &Node<'_>| {
        map.entries().iter().map(|[key, _]| key.bytes.to_vec()).collect::<Vec<_>>()
    };
    // If serde has buffered the value that fails, the struct can be anywhere in it.
    let within = root.place_of(error)?.node.range();
    let maps = || root.walk().filter(|place| place.node.is_map());
    maps().filter(|place| within.contains(&place.node.offset)).take(16).find_map(|failing| {
        let failing_keys = keys(failing.node);
        let similar =
            maps().filter(|place| place.depth == failing.depth && keys(place.node) == failing_keys);
        // An empty struct looks like an empty map, which must not get an entry.
        let similar = similar.filter(|place| !failing_keys.is_empty() || place.key == failing.key);
        let offsets: HashSet<_> = similar
            .map(|place| place.node.offset)
            .filter(|offset| *offset >= failing.node.offset)
            .collect();
        EMPTY_VALUES.into_iter().find_map(|empty| {
            let entry = [Token::Text(name.as_bytes()).to_bytes(), empty.to_bytes()].concat();
            let bytes = root.edited(&|node| {
                if offsets.contains(&node.offset) { Edit::Add(entry.clone()) } else { Edit::Keep }
            });
            let is_progress = decoder(&bytes).err().is_none_or(|next| match next.0.cause {
                Cause::MissingField(_) => {
                    (next.0.cause, next.0.offset) != (error.0.cause, error.0.offset)
                }
                _ => {
                    next.0.offset >= Some(within.end + entry.len())
                        || next.0.offset < error.0.offset
                }
            });
            is_progress.then_some(bytes)
        })
    })
}

/// Adds the path of the failing field to an error of the reader.
pub(crate) fn located(mut error: Error, bytes: &[u8], decoder: Decoder<'_>) -> Error {
    let Ok(root) = Node::parse(bytes) else { return error };
    let Some(mut node) = root.place_of(&error).map(|place| place.node) else { return error };
    // If serde has buffered the value, the failing part is the last one without which the result changes.
    let mut attempts = 0..ATTEMPTS_MAX;
    let mut is_cause = |part: &&Node<'_>| {
        let without = || {
            root.edited(&|node| if node.offset == part.offset { Edit::Remove } else { Edit::Keep })
        };
        attempts.next().is_some()
            && decoder(&without()).err().is_none_or(|other| other.0.reason != error.0.reason)
    };
    if !matches!(error.0.cause, Cause::MissingField(_)) {
        while let Some(part) =
            node.parts.iter().rev().step_by(1 + usize::from(node.is_map())).find(&mut is_cause)
        {
            node = part;
        }
    }
    if error.0.offset != Some(node.offset) && error.is_other_type() && !node.parts.is_empty() {
        error.0.cause = Cause::Other; // probably a compact value in serde's buffer
    }
    (error.0.path, error.0.offset) = (root.path_to(node.offset), Some(node.offset));
    error
}
