//! Finds the corresponding elements of two collections, which may differ in their order and in their content.

use std::collections::{HashMap, HashSet, VecDeque};

use crate::token::Token;
use crate::tree::{Node, digest, hash, mix};

/// Returns the index in `after` for each node of `before`. `None`: `after` has fewer nodes.
pub(crate) fn pair(before: &[&Node<'_>], after: &[&Node<'_>]) -> Vec<Option<usize>> {
    let shared = &field_names(before) & &field_names(after);
    let identities: [&dyn Fn(&Node<'_>) -> u64; 5] = [
        &|node| digest(node.bytes),
        &|node| digest_of_fields(node, &shared),
        &first_value, // usually an id or a key
        &rough_type,
        &|_| 0,
    ];
    let (mut partners, mut is_taken) = (vec![None; before.len()], vec![false; after.len()]);
    for identity in identities {
        let mut free: HashMap<u64, VecDeque<usize>> = HashMap::new();
        for index in (0..after.len()).filter(|index| !is_taken[*index]) {
            free.entry(identity(after[index])).or_default().push_back(index);
        }
        for (node, partner) in
            before.iter().zip(&mut partners).filter(|(_, partner)| partner.is_none())
        {
            *partner = free
                .get_mut(&identity(node))
                .and_then(VecDeque::pop_front)
                .inspect(|index| is_taken[*index] = true);
        }
    }
    partners
}

fn field_names<'a>(nodes: &[&Node<'a>]) -> HashSet<&'a str> {
    let containers = nodes.iter().filter(|node| !node.parts.is_empty());
    containers.flat_map(|node| node.walk()).filter_map(|place| place.key).collect()
}

/// Like [`digest`], without prefixes, nil, and the fields that have other names than these.
fn digest_of_fields(node: &Node<'_>, names: &HashSet<&str>) -> u64 {
    let of = |part| digest_of_fields(part, names);
    if node.is_map() {
        let counts = |[key, value]: &&[Node<'_>; 2]| {
            value.somes().is_none() && key.text().is_none_or(|name| names.contains(name))
        };
        return node
            .entries()
            .iter()
            .filter(counts)
            .fold(0, |sum, [key, value]| sum.wrapping_add(mix(of(key), of(value))));
    }
    node.parts
        .iter()
        .fold(hash(&node.token.to_bytes()), |sum, part| sum.wrapping_add(mix(0, of(part))))
}

/// Tells a renamed field from added ones, which usually have another type or an empty value.
fn rough_type(node: &Node<'_>) -> u64 {
    match node.token {
        Token::Nil
        | Token::List(0)
        | Token::Map(0)
        | Token::Text(b"")
        | Token::Unsigned(0)
        | Token::Bool(_) => 0,
        Token::List(_) => 1,
        Token::Map(_) => 2,
        Token::Text(_) | Token::Bytes(_) => 3,
        _ => 4,
    }
}

fn first_value(node: &Node<'_>) -> u64 {
    node.parts
        .get(usize::from(node.is_map()))
        .map_or_else(|| hash(&node.token.to_bytes()), first_value)
}
