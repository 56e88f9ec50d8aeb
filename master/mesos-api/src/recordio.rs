//! The RecordIO format: a stream of records, each preceded by its size in decimal and a newline.
//!
//! HTTP chunks are independent of records, but some clients treat each chunk as a record.
//! Therefore, send the result of [`encode`] as one chunk.

use bytes::{Buf, Bytes, BytesMut};
use thiserror::Error;

/// Maximum number of digits in a size: that of the highest `u64`.
const MAX_DIGITS: usize = 20;

/// Encodes a record with its size.
pub fn encode(record: &[u8]) -> Bytes {
    let length = record.len().to_string();
    let mut framed = Vec::with_capacity(length.len() + 1 + record.len());
    framed.extend_from_slice(length.as_bytes());
    framed.push(b'\n');
    framed.extend_from_slice(record);
    framed.into()
}

/// Extracts records from a stream that is received in pieces of any size.
///
/// ```
/// use mesos_api::recordio::Decoder;
///
/// let mut decoder = Decoder::new(1_024);
/// decoder.push(b"5\nhel");
/// assert_eq!(decoder.next_record(), Ok(None));
/// decoder.push(b"lo0\n");
/// assert_eq!(decoder.next_record(), Ok(Some("hello".into())));
/// assert_eq!(decoder.next_record(), Ok(Some("".into())));
/// assert_eq!(decoder.finish(), Ok(()));
/// ```
#[derive(Debug)]
pub struct Decoder {
    received: BytesMut,
    /// Size of the next record, once it was read.
    length: Option<usize>,
    max_record_bytes: usize,
    broken: Option<RecordError>,
}

/// The reason why a stream is invalid. No further records can be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RecordError {
    /// A record does not start with its size. Contains the text found instead.
    #[error("expected the size of a record, found {0:?}")]
    Length(String),
    /// A record exceeds the size limit.
    #[error("a record of {length} bytes is too large: at most {max} are allowed")]
    TooLong {
        /// Announced size in bytes.
        length: u64,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The stream ended in the middle of a record.
    #[error("the stream ended in the middle of a record")]
    Truncated,
}

impl Decoder {
    /// Creates a decoder for records of at most `max_record_bytes` bytes.
    pub fn new(max_record_bytes: usize) -> Self {
        Self { received: BytesMut::new(), length: None, max_record_bytes, broken: None }
    }

    /// Adds a received piece. Read all complete records before adding the next one, to keep the
    /// buffer small.
    pub fn push(&mut self, piece: &[u8]) {
        if self.broken.is_none() {
            self.received.extend_from_slice(piece);
        }
    }

    /// Returns the next record, or `None` if it is not complete yet.
    ///
    /// # Errors
    ///
    /// Fails when the stream is invalid or the record is too large. All later calls fail as well.
    pub fn next_record(&mut self) -> Result<Option<Bytes>, RecordError> {
        if let Some(error) = &self.broken {
            return Err(error.clone());
        }
        let next = self.take();
        if let Err(error) = &next {
            self.broken = Some(error.clone());
            self.received = BytesMut::new();
        }
        next
    }

    /// Checks that the stream ended after a complete record.
    ///
    /// # Errors
    ///
    /// Fails when it ended in the middle of a record.
    pub fn finish(self) -> Result<(), RecordError> {
        match self.broken {
            Some(error) => Err(error),
            None if self.length.is_some() || !self.received.is_empty() => {
                Err(RecordError::Truncated)
            }
            None => Ok(()),
        }
    }

    fn take(&mut self) -> Result<Option<Bytes>, RecordError> {
        let length = match self.length {
            Some(length) => length,
            None => match self.take_length()? {
                Some(length) => length,
                None => return Ok(None),
            },
        };
        if self.received.len() < length {
            self.length = Some(length);
            return Ok(None);
        }
        self.length = None;
        Ok(Some(self.received.split_to(length).freeze()))
    }

    fn take_length(&mut self) -> Result<Option<usize>, RecordError> {
        let start = &self.received[..self.received.len().min(MAX_DIGITS + 1)];
        let wrong = |digits: &[u8]| RecordError::Length(digits.escape_ascii().to_string());
        let Some(end) = start.iter().position(|byte| *byte == b'\n') else {
            // Reports an invalid byte immediately, since no more data might arrive.
            let possible = start.len() <= MAX_DIGITS && start.iter().all(u8::is_ascii_digit);
            return if possible { Ok(None) } else { Err(wrong(start)) };
        };
        let digits = &start[..end];
        if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
            return Err(wrong(digits));
        }
        let text = std::str::from_utf8(digits).map_err(|_| wrong(digits))?;
        let length: u64 = text.parse().map_err(|_| wrong(digits))?;
        let max = self.max_record_bytes;
        match usize::try_from(length) {
            Ok(bytes) if bytes <= max => {
                self.received.advance(end + 1);
                Ok(Some(bytes))
            }
            Ok(_) | Err(_) => Err(RecordError::TooLong { length, max }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode(stream: &[u8]) -> Result<Vec<Bytes>, RecordError> {
        let mut decoder = Decoder::new(100);
        decoder.push(stream);
        let mut records = Vec::new();
        while let Some(record) = decoder.next_record()? {
            records.push(record);
        }
        decoder.finish().map(|()| records)
    }

    #[test]
    fn record_is_preceded_by_its_size() {
        assert_eq!(encode(b"{\"type\":\"HEARTBEAT\"}"), "20\n{\"type\":\"HEARTBEAT\"}");
        assert_eq!(encode(b""), "0\n");
    }

    #[test]
    fn invalid_size_ends_the_stream() {
        for bad in ["x", "-1\n", "\n", " 1\na", "1 \na", "0x1\na", "123456789012345678901"] {
            assert!(matches!(decode(bad.as_bytes()), Err(RecordError::Length(_))), "{bad:?}");
        }
        let mut decoder = Decoder::new(100);
        decoder.push(b"?");
        assert!(decoder.next_record().is_err());
        decoder.push(b"1\na");
        assert!(decoder.next_record().is_err());
    }

    #[test]
    fn oversized_record_is_rejected_early() {
        let too_long = |length| Err(RecordError::TooLong { length, max: 100 });
        assert_eq!(decode(b"101\n"), too_long(101));
        assert_eq!(decode(b"18446744073709551615\n"), too_long(u64::MAX));
        assert!(matches!(decode(b"18446744073709551616\n"), Err(RecordError::Length(_))));
    }

    #[test]
    fn truncated_stream_is_an_error() {
        assert_eq!(decode(b""), Ok(Vec::new()));
        for cut in ["1", "1\n", "12\nhello"] {
            assert_eq!(decode(cut.as_bytes()), Err(RecordError::Truncated), "{cut:?}");
        }
    }

    proptest! {
        #[test]
        fn records_are_independent_of_pieces(
            records in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..50), 0..10),
            cuts in prop::collection::vec(1usize..20, 1..50),
        ) {
            let stream: Vec<u8> = records.iter().flat_map(|record| encode(record)).collect();
            let mut decoder = Decoder::new(50);
            let (mut decoded, mut rest, mut cuts) = (Vec::new(), &stream[..], cuts.iter().cycle());
            while !rest.is_empty() {
                let cut = cuts.next().map_or(1, |cut| *cut).min(rest.len());
                decoder.push(&rest[..cut]);
                rest = &rest[cut..];
                while let Some(record) = decoder.next_record().unwrap() {
                    decoded.push(record.to_vec());
                }
            }
            prop_assert_eq!(decoded, records);
            prop_assert_eq!(decoder.finish(), Ok(()));
        }

        #[test]
        fn random_stream_does_not_panic(stream in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&stream);
        }
    }
}
