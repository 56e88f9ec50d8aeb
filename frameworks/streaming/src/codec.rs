//! Compression of files, chosen by their extension like in Hadoop.

use std::io::{self, BufReader, Read, Write};

use bzip2::read::MultiBzDecoder;
use flate2::Compression;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use flate2::write::GzEncoder;

/// A compression format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Codec {
    Plain,
    Gzip,
    Bzip2,
    Deflate,
}

/// Extensions of formats that Hadoop supports with native libraries, and this crate does not.
const UNKNOWN: [&str; 5] = ["lz4", "snappy", "zst", "lzo", "lzo_deflate"];

impl Codec {
    /// Returns the format of a file by its name.
    ///
    /// # Errors
    /// Returns a message if the format is not supported.
    pub(crate) fn of_name(name: &str) -> Result<Codec, String> {
        let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
        match ending {
            "gz" => Ok(Codec::Gzip),
            "bz2" => Ok(Codec::Bzip2),
            "deflate" => Ok(Codec::Deflate),
            ending if UNKNOWN.contains(&ending) => {
                Err(format!(".{ending} files are not supported: use .gz, .bz2 or .deflate"))
            }
            _ => Ok(Codec::Plain),
        }
    }

    /// Returns a reader of the decompressed data.
    pub(crate) fn reader<'a>(self, from: impl Read + Send + 'a) -> Box<dyn Read + Send + 'a> {
        let from = BufReader::with_capacity(1 << 16, from);
        match self {
            Codec::Plain => Box::new(from),
            Codec::Gzip => Box::new(MultiGzDecoder::new(from)),
            Codec::Bzip2 => Box::new(MultiBzDecoder::new(from)),
            Codec::Deflate => Box::new(ZlibDecoder::new(from)),
        }
    }
}

/// A writer for output files, compressed or not.
pub(crate) enum Packer<W: Write> {
    Plain(W),
    Gzip(GzEncoder<W>),
}

impl<W: Write> Packer<W> {
    pub(crate) fn new(codec: Codec, to: W) -> Packer<W> {
        match codec {
            Codec::Gzip => Packer::Gzip(GzEncoder::new(to, Compression::default())),
            Codec::Plain | Codec::Bzip2 | Codec::Deflate => Packer::Plain(to),
        }
    }

    /// Writes buffered data.
    pub(crate) fn finish(self) -> io::Result<()> {
        match self {
            Packer::Plain(mut to) => to.flush(),
            Packer::Gzip(encoder) => encoder.finish()?.flush(),
        }
    }
}

impl<W: Write> Write for Packer<W> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        match self {
            Packer::Plain(to) => to.write(buffer),
            Packer::Gzip(encoder) => encoder.write(buffer),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Packer::Plain(to) => to.flush(),
            Packer::Gzip(encoder) => encoder.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_selects_the_decompression() {
        let mut packed = Vec::new();
        let mut packer = Packer::new(Codec::Gzip, &mut packed);
        packer.write_all(b"some text").unwrap();
        packer.finish().unwrap();
        let twice = [packed.clone(), packed].concat();
        let codec = Codec::of_name("x.gz").unwrap();
        let text = io::read_to_string(codec.reader(&twice[..])).unwrap();
        assert_eq!(text, "some textsome text");
        assert_eq!(Codec::of_name("part-0"), Ok(Codec::Plain));
        assert!(Codec::of_name("x.lz4").unwrap_err().contains(".lz4"));
    }
}
