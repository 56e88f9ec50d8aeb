//! Cache for the serialized form of a record.
//!
//! Most tasks and agents do not change between two requests. Their serialized forms are kept with them and
//! copied into the response. Sums over the tasks of an agent are cached in the same way.

use std::sync::OnceLock;

/// Format of a serialized record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// JSON of the pages from before the v1 API.
    Page,
    /// JSON of the v1 API.
    Json,
    /// Protobuf of the v1 API, without key and length.
    Protobuf,
}

/// Serialized forms of one record. Clones start empty, because records are cloned to be changed.
///
/// The list is boxed, because the records of a large cluster are rarely serialized.
#[derive(Debug, Default)]
pub(crate) struct Rendered(OnceLock<Box<Forms>>);

/// Serialized forms, by [`Form`].
type Forms = [OnceLock<Box<[u8]>>; 3];

impl Rendered {
    /// Returns the cached form, or creates it with `write`.
    pub(crate) fn get(&self, form: Form, write: impl FnOnce() -> Vec<u8>) -> &[u8] {
        let forms = self.0.get_or_init(Box::default);
        forms[form as usize].get_or_init(|| write().into_boxed_slice())
    }
}

impl Clone for Rendered {
    fn clone(&self) -> Self {
        Self::default()
    }
}
