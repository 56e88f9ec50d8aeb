//! Moves fields between encoded structs without knowing their types.

use crate::is_extended;
use crate::token::{Form, Token};
use crate::tree::{Node, digest};

/// Names and encoded values of some fields of a struct.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fields(Vec<(String, Vec<u8>)>);

impl Fields {
    /// Returns one field with an encoded value.
    #[must_use]
    pub fn one(name: &str, value: &[u8]) -> Fields {
        Fields(vec![(name.to_owned(), value.to_vec())])
    }

    /// Returns the fields of an encoded struct. `None`: the value is not a struct.
    #[must_use]
    pub fn of(encoded: &[u8]) -> Option<Fields> {
        let (root, form) = (Node::parse(encoded).ok().filter(Node::is_map)?, Form::of(encoded));
        let field = |[name, value]: &[Node<'_>; 2]| {
            let inherited = form.filter(|_| Form::of(value.bytes).is_none());
            Some((
                name.text()?.to_owned(),
                inherited.map_or_else(|| value.bytes.to_vec(), |form| form.prefixed(value.bytes)),
            ))
        };
        root.entries().iter().map(field).collect::<Option<_>>().map(Fields)
    }

    /// Returns true if there is no field.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names of the fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Returns true if a field has this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(own, _)| own == name)
    }

    /// Keeps the fields whose names `keeps` accepts.
    #[must_use]
    pub fn filter(mut self, keeps: &dyn Fn(&str) -> bool) -> Fields {
        self.0.retain(|(name, _)| keeps(name));
        self
    }

    /// Keeps the fields that have the same value in `other`.
    #[must_use]
    pub fn shared_with(mut self, other: &Fields) -> Fields {
        self.0.retain(|(name, value)| {
            other.0.iter().any(|other| other.0 == *name && digest(&other.1) == digest(value))
        });
        self
    }

    /// Returns the struct that has these fields.
    #[must_use]
    pub fn to_struct(&self) -> Vec<u8> {
        let mut bytes = Token::Map(self.0.len()).to_bytes();
        for (name, value) in &self.0 {
            Token::Text(name.as_bytes()).write(&mut bytes);
            bytes.extend_from_slice(value);
        }
        if self.0.iter().any(|(_, value)| is_extended(value)) {
            Form::Compact.prefixed(&bytes)
        } else {
            bytes
        }
    }

    /// Returns a struct with these fields, which replace its own of the same name. Other values stay unchanged.
    #[must_use]
    pub fn added_to(&self, encoded: &[u8]) -> Vec<u8> {
        let Some(own) = Fields::of(encoded) else { return encoded.to_vec() };
        let mut all = own.filter(&|name| !self.has(name));
        all.0.extend_from_slice(&self.0);
        all.to_struct()
    }
}
