//! Recognizes the moments between two requests on an HTTP/1 connection. When an instance ends, its connections move to
//! another instance at such a moment, and clients do not notice.
//!
//! Connections to hosts are always followed. Others are followed only while their instance is ending, which can begin
//! between any two messages. Everything that is not clearly a sequence of simple requests and responses counts as
//! something else, and such connections never move.

/// Longest method name that is recognized, in bytes.
const METHOD_MAX: usize = 16;

/// Follows the requests and responses on a connection.
#[derive(Debug, Default)]
pub(crate) struct Exchanges {
    phase: Phase,
    /// True after [`Exchanges::resume_once`].
    has_resumed: bool,
    /// The request whose response has not begun. `None`: there is no such request, or it is not followed.
    unanswered: Option<Method>,
    /// Number of requests that have begun after a complete response.
    requests: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Get,
    /// The request may have changed something.
    Other,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// No request was seen yet.
    #[default]
    New,
    /// A request was sent, of which `left` bytes are missing. `is_head`: its response has no body.
    Requested { left: u64, is_head: bool },
    /// The response has begun, and `left` bytes of it are missing.
    Answering { left: u64 },
    /// The response has begun, and consists of chunks.
    Chunks,
    /// The last response is complete.
    Between,
    /// The connection is not followed.
    Other,
}

/// Length of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Body {
    Length(u64),
    Chunked,
    /// The body ends with the connection, or has an unusual encoding.
    Unknown,
}

impl Exchanges {
    /// Follows an HTTP connection from its first byte.
    pub(crate) fn from_start() -> Exchanges {
        Exchanges { phase: Phase::Between, ..Exchanges::default() }
    }

    /// Forgets that a message was not understood. Only the first call has an effect.
    pub(crate) fn resume_once(&mut self) {
        if !std::mem::replace(&mut self.has_resumed, true) && self.phase == Phase::Other {
            self.phase = Phase::New;
        }
    }

    /// Follows the end of the client's data.
    pub(crate) fn client_ended(&mut self) {
        self.phase = Phase::Other;
    }

    /// Returns whether the last response is complete, and no other request was sent.
    pub(crate) fn is_between(&self) -> bool {
        self.phase == Phase::Between
    }

    /// Returns whether this data of the client is a new request, which another instance could answer as well.
    pub(crate) fn is_next_request(&self, data: &[u8]) -> bool {
        self.is_between() && request(data).is_some()
    }

    /// Returns the method of the request, if this data of the server begins its response and does not complete it.
    pub(crate) fn begins_long_response(&self, data: &[u8]) -> Option<Method> {
        let (method, (header, begun)) = (self.unanswered?, split(data)?);
        let is_long = match (header.get(9..12)?, body(header)) {
            ("101", _) => true,
            _ if matches!(self.phase, Phase::Requested { is_head: true, .. }) => false,
            (_, Some(Body::Length(length))) => length > begun.len() as u64,
            (_, Some(Body::Chunked)) => !begun.ends_with(b"0\r\n\r\n"),
            (_, Some(Body::Unknown) | None) => false,
        };
        is_long.then_some(method)
    }

    /// Returns the number of the request that is in progress. `None`: its response is complete.
    pub(crate) fn current(&self) -> Option<u64> {
        (!self.is_between()).then_some(self.requests)
    }

    /// Follows data of the client.
    pub(crate) fn client(&mut self, data: &[u8]) {
        if self.is_between() {
            self.unanswered =
                Some(if data.starts_with(b"GET ") { Method::Get } else { Method::Other });
            self.requests += 1;
        }
        self.phase = match self.phase {
            Phase::New | Phase::Between => request(data).unwrap_or(Phase::Other),
            Phase::Requested { left, is_head } => match left.checked_sub(data.len() as u64) {
                Some(left) => Phase::Requested { left, is_head },
                None => Phase::Other, // the next request follows before the response
            },
            Phase::Answering { .. } | Phase::Chunks | Phase::Other => Phase::Other,
        };
    }

    /// Follows data of the server.
    pub(crate) fn server(&mut self, data: &[u8]) {
        self.unanswered = None;
        self.phase = match self.phase {
            Phase::Requested { left: 0, is_head } => response(data, is_head),
            Phase::Answering { left } => answering(left, data.len() as u64),
            Phase::Chunks if data.ends_with(b"0\r\n\r\n") => Phase::Between,
            Phase::Chunks => Phase::Chunks,
            Phase::New => Phase::New, // the answer to an earlier request
            Phase::Requested { .. } | Phase::Between | Phase::Other => Phase::Other,
        };
    }

    /// Follows data of the server that was not copied to the memory of this process.
    pub(crate) fn server_bytes(&mut self, count: u64) {
        self.phase = match self.phase {
            Phase::Answering { left } => answering(left, count),
            Phase::New => Phase::New,
            _ => Phase::Other,
        };
    }

    /// Follows data of the client that was not copied to the memory of this process.
    pub(crate) fn client_bytes(&mut self, count: u64) {
        self.phase = match self.phase {
            Phase::Requested { left, is_head } if left >= count => {
                Phase::Requested { left: left - count, is_head }
            }
            _ => Phase::Other,
        };
    }
}

fn answering(left: u64, count: u64) -> Phase {
    match left.checked_sub(count) {
        Some(0) => Phase::Between,
        Some(left) => Phase::Answering { left },
        None => Phase::Other,
    }
}

/// Splits a message into its header and the beginning of its body. `None`: the header is not complete.
fn split(data: &[u8]) -> Option<(&str, &[u8])> {
    let end = data.windows(4).position(|part| part == b"\r\n\r\n")?;
    let header = std::str::from_utf8(&data[..end]).ok()?;
    Some((header, &data[end + 4..]))
}

/// Parses a request. `None`: the data is not a single simple request.
fn request(data: &[u8]) -> Option<Phase> {
    // Most other protocols end here.
    let space = data.iter().take(METHOD_MAX).position(|byte| *byte == b' ')?;
    if space == 0 || !data[..space].iter().all(u8::is_ascii_uppercase) {
        return None;
    }
    let (header, body) = split(data)?;
    let (first, _) = header.split_once("\r\n")?;
    if !first.ends_with(" HTTP/1.1") || data.starts_with(b"CONNECT ") {
        return None;
    }
    if field(header, "upgrade").is_some() || closes(header) {
        return None;
    }
    let length = match self::body(header) {
        Some(Body::Chunked | Body::Unknown) => return None,
        Some(Body::Length(length)) => length,
        None => 0,
    };
    Some(Phase::Requested {
        left: length.checked_sub(body.len() as u64)?,
        is_head: data.starts_with(b"HEAD "),
    })
}

fn response(data: &[u8], is_head: bool) -> Phase {
    let Some((header, body)) = split(data).filter(|_| data.starts_with(b"HTTP/1.1 ")) else {
        return Phase::Other;
    };
    if closes(header) {
        return Phase::Other;
    }
    let status = header.get(9..12).unwrap_or_default();
    let length = match (self::body(header), status) {
        (_, "204" | "304") => 0,
        _ if is_head => 0,
        _ if status.starts_with('1') => return Phase::Other,
        (Some(Body::Length(length)), _) => length,
        (Some(Body::Chunked), _) if body.ends_with(b"0\r\n\r\n") => return Phase::Between,
        (Some(Body::Chunked), _) => return Phase::Chunks,
        (Some(Body::Unknown) | None, _) => return Phase::Other,
    };
    answering(length, body.len() as u64)
}

/// Returns whether the connection ends after the response.
fn closes(header: &str) -> bool {
    field(header, "connection").is_some_and(|value| value.eq_ignore_ascii_case("close"))
}

/// Returns the length of the body that a header announces. `None`: it announces no body.
fn body(header: &str) -> Option<Body> {
    if let Some(encoding) = field(header, "transfer-encoding") {
        let is_chunked = encoding.eq_ignore_ascii_case("chunked");
        return Some(if is_chunked { Body::Chunked } else { Body::Unknown });
    }
    let length = field(header, "content-length")?;
    Some(length.parse().map_or(Body::Unknown, Body::Length))
}

/// Returns the value of a header field.
fn field<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    header.lines().skip(1).find_map(|line| {
        let (field, rest) = line.split_at_checked(name.len())?;
        rest.strip_prefix(':').filter(|_| field.eq_ignore_ascii_case(name)).map(str::trim)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GET: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";

    /// Returns whether the connection can move after these messages, of the client and the server in turn.
    fn can_move(messages: &[&[u8]]) -> bool {
        let mut exchanges = Exchanges::default();
        for (number, message) in messages.iter().enumerate() {
            match number % 2 {
                0 => exchanges.client(message),
                _ => exchanges.server(message),
            }
        }
        assert_eq!(exchanges.is_between(), exchanges.is_next_request(GET));
        exchanges.is_between()
    }

    #[test]
    fn connection_can_move_after_a_complete_response() {
        let post = b"POST / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc";
        let head = b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n";
        let hello = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello";
        let chunks =
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n";
        let empty = b"HTTP/1.1 304 Not Modified\r\nETag: x\r\n\r\n";
        assert!(can_move(&[GET, hello, post, chunks, GET, empty]));
        assert!(can_move(&[head, b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"]));
        assert!(!can_move(&[]) && !can_move(&[GET]) && !can_move(&[GET, hello, GET]));
    }

    #[test]
    fn long_responses_are_followed_to_their_end() {
        let mut exchanges = Exchanges::default();
        exchanges.client(GET);
        exchanges.server(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nbegin");
        exchanges.server_bytes(994);
        assert!(!exchanges.is_between());
        exchanges.server(b"!");
        assert!(exchanges.is_between());
        exchanges.client(b"PUT / HTTP/1.1\r\nContent-Length: 10\r\n\r\n");
        exchanges.client_bytes(10);
        exchanges.server(b"HTTP/1.1 204 No Content\r\nServer: a\r\n\r\n");
        assert!(exchanges.is_between());
    }

    #[test]
    fn response_is_long_unless_its_first_part_completes_it() {
        let socket = b"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
        let upgraded = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n";
        let events = b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
        let (complete, large) = (
            [&events[..], b"2\r\nhi\r\n0\r\n\r\n"].concat(),
            b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n",
        );
        let cases: [(&[u8], &[u8], _); 7] = [
            (GET, events, Some(Method::Get)),
            (socket, upgraded, Some(Method::Get)),
            (GET, large, Some(Method::Get)),
            (b"POST / HTTP/1.1\r\nHost: a\r\n\r\n", events, Some(Method::Other)),
            (GET, &complete, None),
            (GET, &[&large[..], b"hello"].concat(), None),
            (b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", large, None),
        ];
        for (request, response, expected) in cases {
            let mut exchanges = Exchanges::from_start();
            exchanges.client(request);
            assert_eq!(
                exchanges.begins_long_response(response),
                expected,
                "{}",
                response.escape_ascii()
            );
            exchanges.server(response);
            assert_eq!(exchanges.begins_long_response(upgraded), None, "a body is not a response");
        }
    }

    #[test]
    fn other_connections_do_not_move() {
        let two = [GET, GET].concat();
        let hello = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        let socket = b"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
        for messages in [
            [&two[..], hello],
            [socket, b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"],
            [GET, b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nhello"],
            [GET, b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello!"],
            [GET, b"HTTP/1.1 100 Continue\r\nServer: a\r\n\r\n"],
            [b"GET / HTTP/1.0\r\nHost: a\r\n\r\n", hello],
            [b"*1\r\n$4\r\nPING\r\n", b"+PONG\r\n"],
            [b"SELECT 1", b"1"],
        ] {
            assert!(!can_move(&messages), "{}", String::from_utf8_lossy(messages[0]));
        }
        // A second request before the response.
        let mut exchanges = Exchanges::default();
        exchanges.client(GET);
        exchanges.client(GET);
        exchanges.server(hello);
        assert!(!exchanges.is_between());
    }
}
