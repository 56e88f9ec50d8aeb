//! An encoded value as a tree, which can be inspected and written again without its type.

use std::ops::Range;

use crate::error::Error;
use crate::reader::too_deep;
use crate::token::{self, READ_DEPTH, SOME, Token};

pub(crate) struct Node<'a> {
    /// Position in the whole encoded value, in bytes. Identifies the node.
    pub(crate) offset: usize,
    /// Includes the prefixes and the parts.
    pub(crate) bytes: &'a [u8],
    pub(crate) prefixes: &'a [u8],
    pub(crate) token: Token<'a>,
    /// The elements of a list, or the keys and values of a map in turn.
    pub(crate) parts: Vec<Node<'a>>,
}

/// How [`Node::edited`] writes a node.
pub(crate) enum Edit {
    Keep,
    Replace(Vec<u8>),
    /// Removes this element from its list, or this value and its key from their map.
    Remove,
    /// Adds an encoded key and value to this map.
    Add(Vec<u8>),
}

impl<'a> Node<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Node<'a>, Error> {
        Node::parse_next(bytes.len(), &mut { bytes }, READ_DEPTH)
    }

    fn parse_next(
        length: usize,
        rest: &mut &'a [u8],
        depth_left: usize,
    ) -> Result<Node<'a>, Error> {
        let (start, prefixes, token) = (*rest, token::prefixes(rest), Token::read(rest)?);
        let mut parts = Vec::new();
        for _ in 0..token.parts() {
            parts.push(Node::parse_next(
                length,
                rest,
                depth_left.checked_sub(1).ok_or_else(too_deep)?,
            )?);
        }
        Ok(Node {
            offset: length - start.len(),
            bytes: &start[..start.len() - rest.len()],
            prefixes,
            token,
            parts,
        })
    }

    pub(crate) fn range(&self) -> Range<usize> {
        self.offset..self.offset + self.bytes.len()
    }

    /// Returns the keys and values of a map. Empty for other nodes.
    pub(crate) fn entries(&self) -> &[[Node<'a>; 2]] {
        if self.is_map() { self.parts.as_chunks().0 } else { &[] }
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.token, Token::Map(_))
    }

    /// Returns the number of `Some` around a nil. `None`: the node is not nil.
    pub(crate) fn somes(&self) -> Option<usize> {
        (self.token == Token::Nil)
            .then(|| self.prefixes.iter().filter(|byte| **byte == SOME).count())
    }

    pub(crate) fn text(&self) -> Option<&'a str> {
        let Token::Text(text) = self.token else { return None };
        str::from_utf8(text).ok()
    }

    /// Returns the node as a part of a path, or as a key of JSON.
    pub(crate) fn name(&self) -> String {
        match crate::json::of_node(self) {
            serde_json::Value::String(text) => text,
            other => other.to_string(),
        }
    }

    /// Returns the content of a text, of a byte string, or of a list of numbers below 256.
    pub(crate) fn octets(&self) -> Option<Vec<u8>> {
        let octet = |part: &Node<'_>| match part.token {
            Token::Unsigned(number) => u8::try_from(number).ok(),
            _ => None,
        };
        match self.token {
            Token::Text(bytes) | Token::Bytes(bytes) => Some(bytes.to_vec()),
            Token::List(_) => self.parts.iter().map(octet).collect(),
            _ => None,
        }
    }

    /// Returns this node and all nodes in it, each before its parts.
    pub(crate) fn walk(&self) -> impl Iterator<Item = Place<'_, 'a>> {
        let mut pending = vec![Place { node: self, key: None, depth: 0 }];
        std::iter::from_fn(move || {
            let place = pending.pop()?;
            let Place { node: parent, key, depth } = place;
            for (index, node) in parent.parts.iter().enumerate().rev() {
                let key = if parent.is_map() && index % 2 == 1 {
                    parent.parts[index - 1].text().or(key)
                } else {
                    key
                };
                pending.push(Place { node, key, depth: depth + 1 });
            }
            Some(place)
        })
    }

    /// Returns the place of the node at which decoding has failed.
    pub(crate) fn place_of(&self, error: &Error) -> Option<Place<'_, 'a>> {
        self.walk().find(|place| Some(place.node.offset) == error.0.offset)
    }

    /// Returns the name of the part with this index: its key, or its position in a list.
    pub(crate) fn name_of_part(&self, index: usize) -> String {
        if self.is_map() { self.parts[index & !1].name() } else { index.to_string() }
    }

    /// Returns the path of the node at an offset, such as `items.3.price`.
    pub(crate) fn path_to(&self, offset: usize) -> String {
        let (mut node, mut names) = (self, Vec::new());
        while let Some(index) =
            node.parts.partition_point(|part| part.offset <= offset).checked_sub(1)
        {
            names.push(node.name_of_part(index));
            node = &node.parts[index];
        }
        names.join(".")
    }

    /// Returns the bytes after some edits, without annotations.
    pub(crate) fn edited(&self, edit: &dyn Fn(&Node<'_>) -> Edit) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.bytes.len());
        self.write(edit(self), edit, &mut bytes);
        bytes
    }

    fn write(&self, own: Edit, edit: &dyn Fn(&Node<'_>) -> Edit, to: &mut Vec<u8>) {
        let added = match own {
            Edit::Replace(bytes) => return to.extend(bytes),
            Edit::Add(entry) => entry,
            Edit::Keep | Edit::Remove => Vec::new(),
        };
        to.extend(self.prefixes.chunks(2).filter(|prefix| prefix[1] < token::STRUCT).flatten());
        let mut kept = Vec::with_capacity(self.parts.len());
        for (index, part) in self.parts.iter().enumerate() {
            match edit(part) {
                Edit::Remove if !self.is_map() => {}
                Edit::Remove if index % 2 == 1 => drop(kept.pop()),
                own => kept.push((part, own)),
            }
        }
        match self.token {
            Token::Map(_) => Token::Map(kept.len() / 2 + usize::from(!added.is_empty())).write(to),
            Token::List(_) => Token::List(kept.len()).write(to),
            token => token.write(to),
        }
        for (part, own) in kept {
            part.write(own, edit, to);
        }
        to.extend(added);
    }
}

/// A node with its surroundings.
#[derive(Clone, Copy)]
pub(crate) struct Place<'t, 'a> {
    pub(crate) node: &'t Node<'a>,
    /// The nearest text under which it is stored in a map. `None`: it is in no such map.
    pub(crate) key: Option<&'a str>,
    pub(crate) depth: usize,
}

/// Returns the [name](Node::name) of the first value in these bytes.
pub(crate) fn name_of(bytes: &[u8]) -> String {
    Node::parse(bytes).map(|node| node.name()).unwrap_or_default()
}

/// Combines two numbers so that each bit of the result depends on all of theirs, and on their order.
pub(crate) fn mix(first: u64, second: u64) -> u64 {
    // The finalizer of SplitMix64.
    let mut mixed = first.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ second;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Must not change: the [signatures](crate::Difference::signature) of accepted changes are stored.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let (words, tail) = bytes.as_chunks();
    let hash =
        words.iter().fold(bytes.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    mix(hash, tail.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)))
}

/// Returns a hash in which the order of elements and entries does not count. The depth of the value must be limited.
pub(crate) fn digest(mut bytes: &[u8]) -> u64 {
    digest_next(&mut bytes)
}

fn digest_next(rest: &mut &[u8]) -> u64 {
    let start = *rest;
    token::prefixes(rest);
    let token = Token::read(rest).unwrap_or(Token::Nil);
    let (header, mut sum) = (hash(&start[..start.len() - rest.len()]), 0_u64);
    let (Token::List(length) | Token::Map(length)) = token else { return header };
    for _ in 0..length {
        let key = if matches!(token, Token::Map(_)) { digest_next(rest) } else { 0 };
        sum = sum.wrapping_add(mix(key, digest_next(rest)));
    }
    mix(header, sum)
}
