//! Encoded values, for code that stores variables without knowing their types.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Error;

/// Maximum nesting depth of a value. Bounds the stack that decoding needs.
const DEPTH_MAX: u32 = 1024;

/// The encoded value of a variable, of any type.
#[derive(Clone, PartialEq, Eq)]
pub struct Encoded(pub(crate) Bytes);

impl std::fmt::Debug for Encoded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Encoded({} bytes)", self.0.len())
    }
}

impl Encoded {
    /// Encodes a value of the variable `name`.
    ///
    /// # Errors
    /// When the value cannot be serialized, or is nested too deeply to be decoded.
    pub fn of<T: Serialize>(name: &str, value: &T) -> Result<Encoded, Error> {
        let failed = |error| Error::Encode { name: name.to_owned(), source: Arc::new(error) };
        let encoded = rmp_serde::to_vec_named(value).map_err(failed)?;
        if !libproc::__private::is_nested_within(&encoded, DEPTH_MAX) {
            let text = format!("it is nested more than {DEPTH_MAX} levels deep");
            return Err(failed(rmp_serde::encode::Error::Syntax(text)));
        }
        Ok(Encoded(encoded.into()))
    }

    /// Decodes the value of the variable `name`.
    ///
    /// # Errors
    /// When the value has another type.
    pub fn decode<T: DeserializeOwned>(&self, name: &str) -> Result<T, Error> {
        libproc::__private::decode_within(&self.0, DEPTH_MAX)
            .map_err(|error| Error::Type { name: name.to_owned(), source: Arc::new(error) })
    }

    /// Returns the size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryStorage, State, Transaction, Variable};

    #[test]
    fn value_is_refused_exactly_if_it_is_too_deep_to_be_decoded() {
        #[derive(Serialize, serde::Deserialize)]
        struct Tree(Vec<Tree>);
        let check = || {
            let tree = |depth| (1..depth).fold(Tree(Vec::new()), |inner, _| Tree(vec![inner]));
            assert!(Encoded::of("a", &tree(DEPTH_MAX)).unwrap().decode::<Tree>("a").is_ok());
            assert!(Encoded::of("a", &tree(DEPTH_MAX + 1)).is_err());
            assert!(Encoded::of("a", &vec![[[1]]; 5000]).is_ok());
        };
        std::thread::Builder::new().stack_size(64 << 20).spawn(check).unwrap().join().unwrap();
    }

    #[tokio::test]
    async fn encoded_and_typed_access_are_interchangeable() {
        let state = State::new(MemoryStorage::default());
        let encoded = Encoded::of("a", &vec![1_u64, 2]).unwrap();
        let mut transaction = Transaction::default();
        let variable = Variable::absent("a").mutate(encoded.clone());
        assert!(transaction.store_encoded(variable).unwrap().is_some());
        assert!(state.commit(transaction).await.unwrap());
        let typed = state.fetch::<Vec<u64>>("a").await.unwrap();
        assert_eq!(typed.value(), Some(&vec![1, 2]));
        let all = state.fetch_all_encoded("").await.unwrap();
        assert_eq!(all[0].value(), Some(&encoded));
        assert_eq!(encoded.decode::<Vec<u64>>("a").unwrap(), [1, 2]);
        assert!(encoded.decode::<String>("a").is_err());
    }
}
