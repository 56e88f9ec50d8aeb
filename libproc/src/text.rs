//! Reads text files written by people, with any common encoding and line ending, and formats errors
//! on one line.

use std::error::Error;
use std::fmt::{self, Display};

use zeroize::Zeroizing;

/// Formats an error with all its causes on one line: `could not start: no such file`.
#[derive(Debug, Clone, Copy)]
pub struct Chain<'a>(pub &'a (dyn Error + 'static));

impl Display for Chain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)?;
        let mut causes = std::iter::successors(self.0.source(), |&error| error.source());
        causes.try_for_each(|cause| write!(f, ": {cause}"))
    }
}

/// Why a file could not be decoded as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoText {
    /// A line contains a byte that is not valid UTF-8.
    Line {
        /// Line number, starting at 1.
        line: usize,
        /// The invalid byte.
        byte: u8,
    },
    /// The file looks like UTF-16 or UTF-32, but is not valid UTF-16.
    Wide,
}

impl Display for NoText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoText::Line { line, byte } => write!(
                f,
                "line {line} contains the byte 0x{byte:02X}, which is not valid UTF-8: save the \
                file as UTF-8"
            ),
            NoText::Wide => {
                f.write_str("the file looks like UTF-16 but is not valid: save it as UTF-8")
            }
        }
    }
}

impl Error for NoText {}

/// Decodes a text file in UTF-8 or UTF-16, with or without a byte-order mark. Removes the mark and
/// converts line endings to `\n`.
///
/// # Errors
/// If the file is neither valid UTF-8 nor valid UTF-16.
///
/// ```
/// assert_eq!(libproc::text::decode(b"\xEF\xBB\xBFcpus:2\r\n").unwrap(), "cpus:2\n");
/// ```
pub fn decode(bytes: &[u8]) -> Result<String, NoText> {
    let text = match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => narrow(rest)?,
        [0xFF, 0xFE, rest @ ..] => wide(rest, u16::from_le_bytes)?,
        [0xFE, 0xFF, rest @ ..] => wide(rest, u16::from_be_bytes)?,
        // Text files contain no zero bytes, so this is UTF-16 without a byte-order mark.
        [first, 0, ..] if *first != 0 => wide(bytes, u16::from_le_bytes)?,
        [0, second, ..] if *second != 0 => wide(bytes, u16::from_be_bytes)?,
        bytes => narrow(bytes)?,
    };
    Ok(match text.contains('\r') {
        true => text.replace("\r\n", "\n").replace('\r', "\n"),
        false => text,
    })
}

/// Decodes a secret that begins with a byte-order mark, which some editors add. Returns others as they are, because a
/// secret may consist of any bytes.
///
/// ```
/// assert_eq!(libproc::text::unmarked(b"\xEF\xBB\xBFhunter2".to_vec()), b"hunter2");
/// assert_eq!(libproc::text::unmarked(vec![0, 0xFF, 0xFE]), [0, 0xFF, 0xFE]);
/// ```
pub fn unmarked(bytes: Vec<u8>) -> Vec<u8> {
    let marked =
        matches!(bytes.as_slice(), [0xEF, 0xBB, 0xBF, ..] | [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]);
    match decode(&bytes) {
        Ok(text) if marked => {
            drop(Zeroizing::new(bytes));
            text.into_bytes()
        }
        Ok(text) => {
            drop(Zeroizing::new(text));
            bytes
        }
        Err(_) => bytes,
    }
}

fn narrow(bytes: &[u8]) -> Result<String, NoText> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let (fine, rest) = bytes.split_at(error.valid_up_to());
        NoText::Line {
            line: fine.iter().filter(|byte| **byte == b'\n').count() + 1,
            byte: rest.first().copied().unwrap_or_default(),
        }
    })?;
    Ok(text.to_owned())
}

fn wide(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NoText> {
    let (units, rest) = bytes.as_chunks();
    let text = char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>();
    let text = text.ok().filter(|text| !text.contains('\0'));
    text.filter(|_| rest.is_empty()).ok_or(NoText::Wide)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "rack:r1\nsite:Zürich 🏔\n";

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_decoded_from_all_encodings() {
        let marked = format!("\u{FEFF}{TEXT}");
        let forms = [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            TEXT.replace('\n', "\r\n").into_bytes(),
            TEXT.replace('\n', "\r").into_bytes(),
            utf_16(&marked, u16::to_le_bytes),
            utf_16(&marked, u16::to_be_bytes),
            utf_16(TEXT, u16::to_le_bytes),
            utf_16(&TEXT.replace('\n', "\r\n"), u16::to_be_bytes),
        ];
        for form in forms {
            assert_eq!(decode(&form).as_deref(), Ok(TEXT), "{form:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn invalid_text_is_rejected_with_line_number() {
        let latin = decode(b"rack:r1\nsite:Z\xFCrich\n").expect_err("it is Latin-1");
        assert_eq!(latin, NoText::Line { line: 2, byte: 0xFC });
        assert!(latin.to_string().contains("line 2"), "{latin}");
        assert_eq!(decode(b"\xFF\xFEa"), Err(NoText::Wide));
        assert_eq!(decode(b"\xFF\xFE\0\0a\0\0\0"), Err(NoText::Wide));
    }
}
