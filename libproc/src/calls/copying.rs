//! Gives a call within one node the value that it would get over the network: encoded, and decoded again.
//!
//! *Handles*, which are blobs, are not copied for that. They are encoded as numbers, and these are decoded to
//! the originals.

use std::any::Any;
use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    /// `None`: this thread is not copying a value.
    static HANDLES: RefCell<Option<Handles>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Handles {
    all: Vec<Box<dyn Any>>,
    /// Indexes into `all`, by the address and the length of the data.
    numbers: HashMap<(usize, usize), usize>,
    /// The numbers that were decoded.
    found: HashSet<usize>,
}

/// Returns a decoded copy of the value that `encode` appends. `None`: it could not be sent to another node.
pub fn copy_as_sent<T, E>(
    encode: &dyn Fn(&mut Vec<u8>) -> bool,
    decode: fn(&[u8]) -> Result<T, E>,
) -> Option<T> {
    let copy = || {
        let mut bytes = Vec::new();
        let copy = || encode(&mut bytes).then(|| decode(&bytes).ok()).flatten();
        catch_unwind(AssertUnwindSafe(copy)).ok().flatten()
    };
    let outer = HANDLES.replace(Some(Handles::default()));
    let copied = copy();
    let handles = HANDLES.replace(outer).unwrap_or_default();
    match copied {
        Some(copied) if handles.found.len() == handles.all.len() => Some(copied),
        None if handles.all.is_empty() => None,
        // A type may encode a handle, and decode something else.
        _ => copy(),
    }
}

/// Returns the number to encode in place of a handle, which `identity` tells from others. `None`: no value is being
/// copied, so the handle has its usual encoding.
pub(crate) fn number_of_handle<T: Any + Clone>(
    handle: &T,
    identity: (usize, usize),
) -> Option<usize> {
    HANDLES.with_borrow_mut(|handles| {
        let Handles { all, numbers, .. } = handles.as_mut()?;
        let add = || {
            all.push(Box::new(handle.clone()));
            all.len() - 1
        };
        Some(*numbers.entry(identity).or_insert_with(add))
    })
}

/// Returns the handle with this number. `None`: no value with such a handle is being copied.
pub(crate) fn handle_of_number<T: Any + Clone>(number: usize) -> Option<T> {
    HANDLES.with_borrow_mut(|handles| {
        let Handles { all, found, .. } = handles.as_mut()?;
        let handle = all.get(number)?.downcast_ref::<T>()?.clone();
        found.insert(number);
        Some(handle)
    })
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::{Blob, body};

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Picture {
        Raw {
            layers: Vec<Blob>,
            #[serde(skip)]
            views: u32,
        },
    }

    #[test]
    fn copy_resets_skipped_fields_and_shares_blobs() {
        let layers = [0, 65, 1000, 1 << 20].map(|size| Blob::from(vec![7; size])).to_vec();
        let picture = Picture::Raw { layers: layers.clone(), views: 3 };
        let copy = copy_as_sent(&|to| body::encode(&picture, to), body::decode::<Picture>);
        let Picture::Raw { layers: copied, views } = copy.expect("it can be sent");
        assert_eq!((&copied, views), (&layers, 0));
        assert!((2..4).all(|index| copied[index].as_ptr() == layers[index].as_ptr()));
    }

    #[test]
    fn blob_that_is_decoded_as_another_type_has_its_bytes() {
        let blob = Blob::from(vec![7; 1000]);
        let copy =
            copy_as_sent(&|to| body::encode(&blob, to), body::decode::<serde_bytes::ByteBuf>);
        assert_eq!(copy.expect("it can be sent")[..], blob[..]);
    }
}
