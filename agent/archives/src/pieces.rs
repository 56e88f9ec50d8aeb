//! Streams of unknown length that show whether they are complete.

use std::io::{self, Read, Write};

/// Maximum size of a piece in bytes.
const PIECE_MAX: usize = 64 << 10;

/// Copies `from` in pieces, each after its length. An empty piece marks the end.
///
/// # Errors
/// Reading or writing fails.
pub fn write_pieces(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut piece = Vec::with_capacity(PIECE_MAX);
    loop {
        piece.clear();
        (&mut from).take(PIECE_MAX as u64).read_to_end(&mut piece)?;
        to.write_all(&(piece.len() as u32).to_le_bytes())?;
        to.write_all(&piece)?;
        if piece.is_empty() {
            return to.flush();
        }
    }
}

/// Reads the content of a stream that [`write_pieces`] has written. Fails if its end is missing.
#[derive(Debug)]
pub struct PieceReader<R> {
    from: R,
    /// Rest of the current piece in bytes. `None`: the stream has ended.
    rest: Option<u32>,
}

impl<R: Read> PieceReader<R> {
    /// Starts reading.
    pub fn new(from: R) -> PieceReader<R> {
        PieceReader { from, rest: Some(0) }
    }
}

impl<R: Read> Read for PieceReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(rest) = &mut self.rest else {
            return Ok(0);
        };
        if *rest == 0 {
            let mut length = [0; 4];
            self.from.read_exact(&mut length)?;
            *rest = u32::from_le_bytes(length);
            if *rest == 0 {
                self.rest = None;
                return Ok(0);
            }
        }
        let most = buffer.len().min(*rest as usize);
        match self.from.read(&mut buffer[..most])? {
            0 if most > 0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => {
                *rest -= count as u32;
                Ok(count)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cut_stream_is_an_error() {
        for length in [0, 1, PIECE_MAX, PIECE_MAX + 1] {
            let (text, mut stream, mut read) = (vec![b'x'; length], Vec::new(), Vec::new());
            write_pieces(&text[..], &mut stream).unwrap();
            PieceReader::new(&stream[..]).read_to_end(&mut read).unwrap();
            assert!(read == text, "{length}");
            for cut in [0, stream.len() / 2, stream.len() - 4, stream.len() - 1] {
                let cut = PieceReader::new(&stream[..cut]).read_to_end(&mut read);
                assert!(cut.is_err(), "{length}");
            }
        }
    }
}
