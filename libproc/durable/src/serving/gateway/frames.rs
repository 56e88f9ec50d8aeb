//! Finds the sizes of the messages that a WebSocket receives (RFC 6455, section 5.2). Performs no I/O.

/// Follows the frames of a client.
#[derive(Default)]
pub(super) struct Frames {
    /// The part of the next header that has arrived.
    header: Vec<u8>,
    /// Bytes that remain of the current frame.
    remaining: u64,
    /// Bytes that have arrived of the current message.
    received: usize,
}

impl Frames {
    /// Follows more input. Returns the most bytes that have arrived of any message in it.
    pub(super) fn read(&mut self, mut data: &[u8]) -> usize {
        let mut most = 0;
        loop {
            let payload = self.remaining.min(data.len() as u64) as usize;
            self.remaining -= payload as u64;
            self.received += payload;
            most = most.max(self.received);
            let Some((byte, rest)) = data[payload..].split_first() else { return most };
            data = rest;
            self.header.push(*byte);
            if let Some(length) = payload_length(&self.header) {
                match self.header[0] & 0x0f {
                    1 | 2 => self.received = 0, // a text or binary frame begins a message
                    0 => {}
                    // The payload of a control frame is not kept.
                    _ => self.received = self.received.saturating_sub(length.min(125) as usize),
                }
                self.remaining = length;
                self.header.clear();
            }
        }
    }
}

/// Returns `None` if the header is incomplete.
fn payload_length(header: &[u8]) -> Option<u64> {
    let [_, second, rest @ ..] = header else { return None };
    let mask = if second & 0x80 == 0 { 0 } else { 4 };
    let extended = &rest[..rest.len().checked_sub(mask)?];
    match second & 0x7f {
        126 => Some(u16::from_be_bytes(extended.try_into().ok()?).into()),
        127 => Some(u64::from_be_bytes(extended.try_into().ok()?)),
        length => Some(length.into()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns a masked frame with this first byte.
    pub(in super::super) fn frame(first: u8, length: usize) -> Vec<u8> {
        let size = match length {
            0..126 => vec![0x80 | length as u8],
            126..65_536 => [&[0xfe][..], &(length as u16).to_be_bytes()].concat(),
            _ => [&[0xff][..], &(length as u64).to_be_bytes()].concat(),
        };
        [vec![first], size, vec![0x81; 4 + length]].concat()
    }

    #[test]
    fn largest_message_is_found_however_the_input_is_split() {
        for (input, largest) in [
            (frame(0x81, 125).repeat(500), 125),
            (frame(0x89, 4).repeat(500), 4),
            ([frame(0x82, 70_000), frame(0x81, 0), frame(0x82, 126)].concat(), 70_000),
            ([frame(0x02, 300), frame(0x89, 9), frame(0, 300), frame(0x80, 1)].concat(), 601),
        ] {
            for size in [1, 7, 4096, usize::MAX] {
                let mut frames = Frames::default();
                assert_eq!(input.chunks(size).map(|part| frames.read(part)).max(), Some(largest));
            }
        }
    }
}
