//! Downloads of blobs that continue where a connection broke.

use std::io::{self, Read};

use ureq::BodyReader;

use crate::registry::Registry;
use crate::{ImageError, Meter};

/// Maximum number of times that one download is resumed.
const RESUMPTIONS_MAX: u32 = 20;

/// The content of a blob in a registry.
pub(crate) struct Resuming {
    registry: Registry,
    digest: String,
    body: BodyReader<'static>,
    /// Number of bytes that were read.
    offset: u64,
    /// Offset at which the present response began.
    start: u64,
    resumptions: u32,
}

impl Resuming {
    pub(crate) fn open(
        registry: &mut Registry,
        digest: &str,
        meter: &Meter,
    ) -> Result<Resuming, ImageError> {
        let body = registry.open(digest, 0, meter)?;
        let (registry, digest) = (registry.clone(), digest.to_owned());
        Ok(Resuming { registry, digest, body, offset: 0, start: 0, resumptions: 0 })
    }
}

impl Read for Resuming {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let error = match self.body.read(buffer) {
                Ok(length) => {
                    self.offset += length as u64;
                    return Ok(length);
                }
                Err(error) => error,
            };
            if self.offset == self.start || self.resumptions == RESUMPTIONS_MAX {
                return Err(error);
            }
            eprintln!("image: resuming {} after {} bytes: {error}", self.digest, self.offset);
            let rest = self.registry.open(&self.digest, self.offset, &Meter::default());
            self.body = rest.map_err(|_| error)?;
            (self.start, self.resumptions) = (self.offset, self.resumptions + 1);
        }
    }
}
