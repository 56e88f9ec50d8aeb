//! Format of frames. A frame is a record in a segment, with a header that has its own checksum.
//!
//! | bytes | content |
//! | --- | --- |
//! | 0..4 | CRC-32 of the salt, the position, and the header from byte 4 |
//! | 4..8 | CRC-32 of the body |
//! | 8..12 | size of the body |
//! | 12..16 | kind: 1 metadata, 2 slot, 3 seal (end of the segment) |
//! | 16..24 | number of the metadata or slot |
//! | 24..32 | watermark: position below which all data was durable |
//! | 32.. | body, followed by zeros up to a multiple of 8 |
//!
//! All numbers are little-endian. The *position* of a frame is the number of its segment multiplied
//! by the segment size, plus its offset. The position and the salt of the store are part of the
//! checksum, so a frame that was written to a wrong place, or belongs to another store, is invalid.
//! The separate checksum of the header shows which record a damaged body belonged to. It also makes
//! it cheap to search for the next frame after a damaged header: each step needs the checksum of 28
//! bytes.

use super::Key;

/// Size of a header in bytes.
pub const HEADER: usize = 32;
/// Alignment of frames in bytes.
pub const ALIGN: usize = 8;
/// Maximum size of a body in bytes, for all segment sizes. Bounds the memory needed for reading.
pub const BODY_MAX: usize = 64 << 20;

const META: u32 = 1;
const SLOT: u32 = 2;
const SEAL: u32 = 3;

/// Kind of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A record with this key.
    Of(Key),
    /// End of a full segment.
    Seal,
}

/// Header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Kind of the frame.
    pub kind: Kind,
    /// Size of the body in bytes.
    pub length: u32,
    /// Position below which all data was durable when the frame was written.
    pub watermark: u64,
    /// Checksum of the body.
    pub body_crc: u32,
}

/// Returns the size in bytes of a frame whose body has this size.
#[must_use]
pub fn size(body: usize) -> usize {
    (HEADER + body).next_multiple_of(ALIGN)
}

/// Appends a frame to `buffer`. `position`: where the frame will be written.
pub fn write(
    buffer: &mut Vec<u8>,
    kind: Kind,
    body: &[u8],
    position: u64,
    watermark: u64,
    salt: u64,
) {
    let (kind, number) = match kind {
        Kind::Of(Key::Meta(number)) => (META, number),
        Kind::Of(Key::Slot(number)) => (SLOT, number),
        Kind::Seal => (SEAL, 0),
    };
    let mut header = [0; HEADER];
    let length = u32::try_from(body.len()).expect("bodies are shorter than BODY_MAX");
    header[4..8].copy_from_slice(&crc32fast::hash(body).to_le_bytes());
    header[8..12].copy_from_slice(&length.to_le_bytes());
    header[12..16].copy_from_slice(&kind.to_le_bytes());
    header[16..24].copy_from_slice(&number.to_le_bytes());
    header[24..32].copy_from_slice(&watermark.to_le_bytes());
    let crc = header_crc(&header, position, salt);
    header[0..4].copy_from_slice(&crc.to_le_bytes());
    let end = buffer.len() + size(body.len());
    buffer.extend_from_slice(&header);
    buffer.extend_from_slice(body);
    buffer.resize(end, 0);
}

/// Decodes the header at the beginning of `bytes`, which were read at `position`. Returns `None` if
/// there is no valid header.
#[must_use]
pub fn read_header(bytes: &[u8], position: u64, salt: u64) -> Option<Header> {
    let header: &[u8; HEADER] = bytes.get(..HEADER)?.try_into().ok()?;
    let number = u64_at(header, 16);
    // Checks the kind before the checksum, because most candidates are zeros or data.
    let kind = match u32_at(header, 12) {
        META => Kind::Of(Key::Meta(number)),
        SLOT => Kind::Of(Key::Slot(number)),
        SEAL if number == 0 => Kind::Seal,
        _ => return None,
    };
    let length = u32_at(header, 8);
    if length as usize > BODY_MAX || u32_at(header, 0) != header_crc(header, position, salt) {
        return None;
    }
    Some(Header { kind, length, watermark: u64_at(header, 24), body_crc: u32_at(header, 4) })
}

/// Returns true if `body` matches the header.
#[must_use]
pub fn is_whole(header: &Header, body: &[u8]) -> bool {
    body.len() == header.length as usize && crc32fast::hash(body) == header.body_crc
}

fn header_crc(header: &[u8; HEADER], position: u64, salt: u64) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&salt.to_le_bytes());
    crc.update(&position.to_le_bytes());
    crc.update(&header[4..]);
    crc.finalize()
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Vec<u8> {
        let mut buffer = Vec::new();
        write(&mut buffer, Kind::Of(Key::Slot(7)), b"hello", 4096, 4000, 99);
        buffer
    }

    #[test]
    fn frame_round_trips() {
        let bytes = frame();
        assert_eq!(bytes.len(), 40);
        let header = read_header(&bytes, 4096, 99).expect("it was written so");
        assert_eq!(header.kind, Kind::Of(Key::Slot(7)));
        assert_eq!((header.length, header.watermark), (5, 4000));
        assert!(is_whole(&header, b"hello"));
        assert!(!is_whole(&header, b"hellO"));
    }

    #[test]
    fn misplaced_frame_is_invalid() {
        assert_eq!(read_header(&frame(), 4104, 99), None);
        assert_eq!(read_header(&frame(), 4096, 98), None);
    }

    #[test]
    fn flipped_bit_in_header_is_detected() {
        for bit in 0..HEADER * 8 {
            let mut bytes = frame();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read_header(&bytes, 4096, 99), None, "bit {bit}");
        }
    }

    #[test]
    fn zeros_and_truncated_frames_are_invalid() {
        assert_eq!(read_header(&[0; 64], 0, 0), None);
        assert_eq!(read_header(&frame()[..31], 4096, 99), None);
    }
}
