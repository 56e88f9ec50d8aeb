//! Reads and decompresses request bodies, within a memory limit for all of them together.

use std::io::Read as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};

use super::{BODY_MAX, HeaderMap, Respond as _, Response, StatusCode, header};
use crate::node::Node;

/// Maximum time for receiving a body. Sufficient for 48 MiB at 840 KB/s.
const TIME: Duration = Duration::from_secs(60);
/// Bytes of each body that do not count towards the limit, so that small requests are never
/// rejected because of large ones.
const SMALL: usize = 64 << 10;
/// Bytes that are decompressed before other tasks of the thread may run.
const PIECE: usize = 64 << 10;
/// Maximum bytes of all bodies in memory, without the small part of each. Counted until the request
/// is answered.
const HELD_MAX: usize = 4 * BODY_MAX;

/// Memory used by request bodies, in bytes.
#[derive(Debug, Default)]
pub(crate) struct Bodies(AtomicUsize);

/// The share of one body. Released on drop.
pub(super) struct Held<'a> {
    bodies: &'a Bodies,
    bytes: usize,
}

/// Why a body could not be read.
pub(super) enum BadBody {
    TooLarge,
    /// The memory limit for all bodies is reached.
    NoRoom,
    BrokeOff,
    Late,
    /// The body is not what its `Content-Encoding` says.
    BadGzip,
    UnknownEncoding,
}

impl From<BadBody> for Response {
    fn from(bad: BadBody) -> Response {
        let (status, text) = match bad {
            BadBody::TooLarge => {
                let text = format!("the body exceeds the maximum of {BODY_MAX} bytes\n");
                return Response::error(StatusCode::PAYLOAD_TOO_LARGE, text);
            }
            BadBody::NoRoom => (
                StatusCode::SERVICE_UNAVAILABLE,
                "too many large requests at the same time; try again\n",
            ),
            BadBody::BrokeOff => {
                (StatusCode::BAD_REQUEST, "the connection closed before the end of the body\n")
            }
            BadBody::Late => (StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time\n"),
            BadBody::BadGzip => (
                StatusCode::BAD_REQUEST,
                "the body is not valid gzip, as its Content-Encoding says\n",
            ),
            BadBody::UnknownEncoding => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "unsupported Content-Encoding: send the body as it is, or with gzip\n",
            ),
        };
        Response::error(status, text)
    }
}

impl Bodies {
    fn hold(&self) -> Held<'_> {
        Held { bodies: self, bytes: 0 }
    }
}

impl Held<'_> {
    /// Reserves memory for a body of this length. Returns false if the limit is reached.
    ///
    /// In that case the body gives up its reservation, so that bodies never wait for each other.
    fn grow_to(&mut self, length: usize) -> bool {
        let wanted = length.saturating_sub(SMALL);
        let more = wanted.saturating_sub(self.bytes);
        if more == 0 {
            return true;
        }
        let before = self.bodies.0.fetch_add(more, Ordering::Relaxed);
        self.bytes += more;
        before + more <= HELD_MAX
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.bodies.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Reads a body and decompresses it if necessary. The headers are changed accordingly. The memory
/// remains reserved until the second value is dropped.
pub(super) async fn read<'a>(
    node: &'a Node,
    headers: &mut HeaderMap,
    body: Incoming,
) -> Result<(Bytes, Held<'a>), BadBody> {
    if body.size_hint().lower() > BODY_MAX as u64 {
        return Err(BadBody::TooLarge);
    }
    let is_packed = is_packed(headers)?;
    let reading = tokio::time::timeout(TIME, read_all(node.bodies(), body));
    let (body, mut held) = reading.await.unwrap_or(Err(BadBody::Late))?;
    if !is_packed || body.is_empty() {
        return Ok((body, held));
    }
    let body = unpack(&body, &mut held).await?;
    headers.remove(header::CONTENT_ENCODING);
    headers.insert(header::CONTENT_LENGTH, body.len().into());
    Ok((body, held))
}

/// Returns true if a body with these headers is compressed with gzip.
fn is_packed(headers: &HeaderMap) -> Result<bool, BadBody> {
    let mut is_packed = false;
    for value in headers.get_all(header::CONTENT_ENCODING) {
        let value = value.to_str().map_err(|_| BadBody::UnknownEncoding)?;
        for encoding in value.split(',').map(str::trim) {
            match encoding.to_ascii_lowercase().as_str() {
                "" | "identity" => {}
                "gzip" | "x-gzip" if !is_packed => is_packed = true,
                _ => return Err(BadBody::UnknownEncoding),
            }
        }
    }
    Ok(is_packed)
}

async fn unpack(packed: &[u8], held: &mut Held<'_>) -> Result<Bytes, BadBody> {
    let mut decoder = MultiGzDecoder::new(packed);
    let mut whole = Vec::new();
    loop {
        let length = whole.len();
        whole.resize(length + PIECE, 0);
        let read = decoder.read(&mut whole[length..]);
        let read = read.map_err(|_| BadBody::BadGzip)?;
        whole.truncate(length + read);
        if read == 0 {
            return Ok(whole.into());
        }
        if whole.len() > BODY_MAX {
            return Err(BadBody::TooLarge);
        }
        if !held.grow_to(packed.len() + whole.len()) {
            return Err(BadBody::NoRoom);
        }
        tokio::task::yield_now().await;
    }
}

async fn read_all(bodies: &Bodies, mut body: Incoming) -> Result<(Bytes, Held<'_>), BadBody> {
    let mut held = bodies.hold();
    let mut first = Bytes::new();
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(|_| BadBody::BrokeOff)?.into_data() else {
            continue; // trailers
        };
        let length = first.len() + whole.len() + data.len();
        if length > BODY_MAX {
            return Err(BadBody::TooLarge);
        }
        if !held.grow_to(length) {
            return Err(BadBody::NoRoom);
        }
        if first.is_empty() && whole.is_empty() {
            first = data; // usually the whole body
            continue;
        }
        whole.extend_from_slice(&std::mem::take(&mut first));
        whole.extend_from_slice(&data);
    }
    if whole.is_empty() {
        return Ok((first, held));
    }
    Ok((whole.freeze(), held))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn gzip(body: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(body).expect("a vector takes everything");
        encoder.finish().expect("a vector takes everything")
    }

    #[tokio::test]
    async fn gzip_bodies_are_unpacked_up_to_the_largest_size() {
        let bodies = Bodies::default();
        let text = vec![b'x'; 3 * PIECE + 7];
        let unpacked = unpack(&gzip(&text), &mut bodies.hold()).await;
        assert!(unpacked.is_ok_and(|body| *body == text));
        let bomb = gzip(&vec![0; BODY_MAX + 1]);
        assert!(bomb.len() < BODY_MAX / 100);
        let refused = unpack(&bomb, &mut bodies.hold()).await;
        assert!(matches!(refused, Err(BadBody::TooLarge)));
        let wrong = unpack(b"{}", &mut bodies.hold()).await;
        assert!(matches!(wrong, Err(BadBody::BadGzip)));
        assert_eq!(bodies.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn only_gzip_bodies_are_unpacked_and_other_encodings_rejected() {
        let packed = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_ENCODING, text.parse().expect("a header"));
            is_packed(&headers).ok()
        };
        assert!(is_packed(&HeaderMap::new()).is_ok_and(|packed| !packed));
        assert_eq!([packed("GZIP"), packed("identity")], [Some(true), Some(false)]);
        assert_eq!([packed("br"), packed("gzip, gzip")], [None, None]);
    }

    #[test]
    fn large_bodies_share_memory_limit() {
        let bodies = Bodies::default();
        let mut four: Vec<_> = (0..4).map(|_| bodies.hold()).collect();
        assert!(four.iter_mut().all(|held| held.grow_to(BODY_MAX)));
        let mut fifth = bodies.hold();
        assert!(fifth.grow_to(SMALL));
        assert!(!fifth.grow_to(BODY_MAX));
        drop(fifth);
        four.pop();
        assert!(bodies.hold().grow_to(BODY_MAX));
        drop(four);
        assert_eq!(bodies.0.load(Ordering::Relaxed), 0);
    }
}
