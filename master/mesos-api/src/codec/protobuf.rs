//! The protobuf encoding: proto2 with optional and required fields. Unknown enum values are
//! ignored.

use bytes::Bytes;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
};

use super::bounds::{Bounds, Fault, Position};
use super::field::{Holder, List, Map, Values};
use super::value::{Part, Shown};
use super::{Fields, first_missing, position};

/// Number and wire type of a field.
#[derive(Clone, Copy)]
struct Key {
    tag: u32,
    wire: WireType,
}

/// Encodes a message.
pub(super) fn write(message: &dyn Fields) -> Bytes {
    let mut out = Vec::new();
    write_fields(message, &mut out);
    out.into()
}

fn write_fields(message: &dyn Fields, out: &mut Vec<u8>) {
    for field in message.table() {
        write_field(field.tag, message.show(field.tag), out);
    }
}

fn write_field(tag: u32, value: Shown<'_>, out: &mut Vec<u8>) {
    match value {
        Shown::Absent => {}
        Shown::Bool(truth) => write_varint(tag, truth.into(), out),
        Shown::Unsigned(number) => write_varint(tag, number, out),
        // Negative numbers are extended to 64 bits and need ten bytes.
        Shown::Signed(number) => write_varint(tag, number as u64, out),
        Shown::Name(_, number) => write_varint(tag, i64::from(number) as u64, out),
        Shown::Float(number) => {
            encode_key(tag, WireType::SixtyFourBit, out);
            out.extend_from_slice(&number.to_le_bytes());
        }
        Shown::Text(text) => write_bytes(tag, text.as_bytes(), out),
        Shown::Bytes(bytes) => write_bytes(tag, bytes, out),
        Shown::Message(message) => {
            with_length(tag, out, &|out| write_fields(message, out));
        }
        Shown::List(list) => {
            for index in 0..list.count() {
                write_field(tag, list.show(index), out);
            }
        }
        Shown::Map(map) => {
            for (name, value) in map.show() {
                with_length(tag, out, &|out| {
                    write_bytes(1, name.as_bytes(), out);
                    write_field(2, value, out);
                });
            }
        }
    }
}

fn write_varint(tag: u32, number: u64, out: &mut Vec<u8>) {
    encode_key(tag, WireType::Varint, out);
    encode_varint(number, out);
}

fn write_bytes(tag: u32, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Appends a field whose content is written by `write`, preceded by its length.
fn with_length(tag: u32, out: &mut Vec<u8>, write: &dyn Fn(&mut Vec<u8>)) {
    encode_key(tag, WireType::LengthDelimited, out);
    // Most messages are shorter than 128 bytes, so that one byte is sufficient for the length.
    // Longer ones are moved afterwards, which is cheaper than measuring each message at every
    // level.
    let start = out.len();
    out.push(0);
    write(out);
    let length = out.len() - start - 1;
    let mut prefix = Vec::new();
    if let Ok(short) = u8::try_from(length)
        && short < 0x80
    {
        out[start] = short;
        return;
    }
    encode_varint(length as u64, &mut prefix);
    out.splice(start..=start, prefix);
}

/// Decodes a message.
pub(super) fn read(message: &mut dyn Fields, mut input: &[u8]) -> Result<(), Fault> {
    let bounds = Bounds::new();
    merge(message, 0, &mut input, &Position::root(&bounds))
}

/// Decodes `input` into `message`. `seen`: fields that already have a value.
fn merge(
    message: &mut dyn Fields,
    mut seen: u64,
    input: &mut &[u8],
    at: &Position<'_>,
) -> Result<(), Fault> {
    let table = message.table();
    let mut next = 0;
    while !input.is_empty() {
        let key = key(input, at)?;
        let index = position(table, next, |field| field.tag == key.tag);
        let known = index.and_then(|index| Some((index, message.holder(key.tag)?)));
        let Some((index, holder)) = known else {
            skip(key, input, at)?;
            continue;
        };
        next = index + 1;
        let there = read_field(holder, key, input, &at.field(table[index].name))?;
        seen |= u64::from(there) << index;
    }
    match first_missing(table, seen) {
        Some(name) => Err(at.missing(name)),
        None => Ok(()),
    }
}

/// Decodes one occurrence of a field. Returns `false` if its value is unknown.
fn read_field(
    holder: Holder<'_>,
    key: Key,
    input: &mut &[u8],
    at: &Position<'_>,
) -> Result<bool, Fault> {
    let Holder { wire, bytes, .. } = holder;
    match holder.values {
        Values::One(one, there) => {
            check_wire(key, wire, at)?;
            at.charge(bytes)?;
            let known = read_value(one.open(!there), there, input, at)?;
            if !known && !there {
                one.clear();
            }
            Ok(known)
        }
        Values::Many(list) => {
            let packed = key.wire == WireType::LengthDelimited && wire != WireType::LengthDelimited;
            if packed {
                let mut values = take(input, at)?;
                while !values.is_empty() {
                    read_item(list, bytes, &mut values, at)?;
                }
            } else {
                check_wire(key, wire, &at.item(list.count()))?;
                read_item(list, bytes, input, at)?;
            }
            Ok(true)
        }
        Values::Named(map) => {
            check_wire(key, WireType::LengthDelimited, at)?;
            at.charge(bytes)?;
            read_pair(map, wire, take(input, at)?, at)?;
            Ok(true)
        }
    }
}

fn read_item(
    list: &mut dyn List,
    bytes: usize,
    input: &mut &[u8],
    at: &Position<'_>,
) -> Result<(), Fault> {
    at.charge(bytes)?;
    let count = list.count();
    if !read_value(list.add(), false, input, &at.item(count))? {
        list.truncate(count);
    }
    Ok(())
}

/// Decodes an entry of a map: a message with the name in field 1 and the value in field 2.
fn read_pair(
    map: &mut dyn Map,
    wire: WireType,
    mut body: &[u8],
    at: &Position<'_>,
) -> Result<(), Fault> {
    let (mut name, mut value) = ("", None);
    while !body.is_empty() {
        let key = key(&mut body, at)?;
        match key.tag {
            1 => {
                check_wire(key, WireType::LengthDelimited, at)?;
                let text = std::str::from_utf8(take(&mut body, at)?);
                name = text.map_err(|_| at.convert("is not UTF-8"))?;
            }
            2 => {
                let at = at.key(name);
                check_wire(key, wire, &at)?;
                value = Some(body);
                skip(key, &mut body, &at)?;
            }
            _ => skip(key, &mut body, at)?,
        }
    }
    let Some(mut value) = value else {
        return Ok(());
    };
    let there = map.has(name);
    let known = read_value(map.open(name), false, &mut value, &at.key(name))?;
    if !known && !there {
        map.remove(name);
    }
    Ok(())
}

/// Decodes a value. Returns `false` for an unknown enum value. `there`: a complete message already
/// exists and must be merged.
fn read_value(
    part: Part<'_>,
    there: bool,
    input: &mut &[u8],
    at: &Position<'_>,
) -> Result<bool, Fault> {
    match part {
        Part::Plain(plain) => plain.read(input, at).map(|()| true),
        Part::Name(name) => Ok(name.set_number(varint(input, at)? as i32)),
        Part::Message(message) => {
            at.check_depth()?;
            let mut body = take(input, at)?;
            let seen = if there { u64::MAX } else { 0 };
            merge(message, seen, &mut body, at).map(|()| true)
        }
    }
}

fn check_wire(key: Key, expected: WireType, at: &Position<'_>) -> Result<(), Fault> {
    if key.wire != expected {
        let (found, expected) = (key.wire, expected);
        return Err(at.convert(format_args!("has the wire type {found:?} instead of {expected:?}")));
    }
    Ok(())
}

fn key(input: &mut &[u8], at: &Position<'_>) -> Result<Key, Fault> {
    let (tag, wire) = decode_key(input).map_err(|error| at.garbled(&error))?;
    Ok(Key { tag, wire })
}

/// Skips an unknown field.
fn skip(key: Key, input: &mut &[u8], at: &Position<'_>) -> Result<(), Fault> {
    prost::encoding::skip_field(key.wire, key.tag, input, DecodeContext::default())
        .map_err(|error| at.garbled(&error))
}

pub(super) fn varint(input: &mut &[u8], at: &Position<'_>) -> Result<u64, Fault> {
    decode_varint(input).map_err(|error| at.garbled(&error))
}

/// Reads a value that is preceded by its length.
pub(super) fn take<'a>(input: &mut &'a [u8], at: &Position<'_>) -> Result<&'a [u8], Fault> {
    let length = usize::try_from(varint(input, at)?).unwrap_or(usize::MAX);
    let Some((value, rest)) = input.split_at_checked(length) else {
        return Err(at.convert("is longer than its message"));
    };
    *input = rest;
    Ok(value)
}
