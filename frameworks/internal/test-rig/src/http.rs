//! HTTP connections that show each chunk, and can send requests that real clients refuse to send.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Time limit for each read of an asynchronous connection.
const READ_MAX: Duration = Duration::from_secs(60);

/// Names and values of headers to send.
pub type Headers<'a> = &'a [(&'a str, &'a str)];

/// A response or a request.
#[derive(Debug, Default)]
pub struct Message {
    /// Status code of a response. 0 in a request.
    pub status: u16,
    /// The first line and the headers, as they were sent.
    pub head: String,
    /// Headers, with names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body, without the lengths of chunks.
    pub body: Vec<u8>,
}

impl Message {
    /// Returns a header, by its name in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// Returns the method and the path of a request.
    pub fn target(&self) -> (&str, &str) {
        let mut words = self.head.split(' ');
        (words.next().unwrap(), words.next().unwrap_or_default())
    }

    /// Returns the body as text.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("the body is text")
    }

    /// Returns the body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.text()))
    }

    /// Returns the body as JSON. Panics unless the status is 200.
    pub fn ok_json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text());
        self.json()
    }
}

#[derive(Debug)]
enum Socket {
    Async(tokio::net::TcpStream),
    Blocking(std::net::TcpStream),
}

/// One end of a connection.
#[derive(Debug)]
pub struct Connection {
    socket: Socket,
    host: String,
    version: &'static str,
    received: Vec<u8>,
}

impl From<tokio::net::TcpStream> for Connection {
    fn from(stream: tokio::net::TcpStream) -> Connection {
        Connection::new(stream.peer_addr(), Socket::Async(stream), "1.1")
    }
}

impl From<std::net::TcpStream> for Connection {
    /// Wraps a blocking socket, for use with [`wait`]. Its requests use HTTP/1.0, so that servers end them by closing
    /// it.
    fn from(stream: std::net::TcpStream) -> Connection {
        Connection::new(stream.peer_addr(), Socket::Blocking(stream), "1.0")
    }
}

impl Connection {
    fn new(peer: io::Result<SocketAddr>, socket: Socket, version: &'static str) -> Connection {
        Connection {
            socket,
            host: peer.map(|peer| peer.to_string()).unwrap_or_default(),
            version,
            received: Vec::new(),
        }
    }

    /// Connects to a server.
    pub async fn open(address: SocketAddr) -> Connection {
        let stream = tokio::net::TcpStream::connect(address).await;
        stream.expect("the server listens").into()
    }

    /// Connects to a server with a blocking socket.
    pub fn blocking(address: &str) -> io::Result<Connection> {
        let stream = std::net::TcpStream::connect(address)?;
        stream.set_read_timeout(Some(crate::PATIENCE))?;
        Ok(stream.into())
    }

    /// Sends bytes as they are.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.socket {
            Socket::Async(stream) => stream.write_all(bytes).await,
            Socket::Blocking(stream) => stream.write_all(bytes),
        }
    }

    /// Sends a request. `line` has the method and the path. `Host` is the address of the server, unless it is in
    /// `headers`.
    pub async fn try_send(
        &mut self,
        line: &str,
        headers: Headers<'_>,
        body: &[u8],
    ) -> io::Result<()> {
        let mut head = format!("{line} HTTP/{}\r\n", self.version);
        if headers.iter().all(|(name, _)| *name != "Host") {
            head += &format!("Host: {}\r\n", self.host);
        }
        self.write(&encode(head, headers, body)).await
    }

    /// [`try_send`](Connection::try_send) to a server that reads the whole request.
    pub async fn send(&mut self, line: &str, headers: Headers<'_>, body: &[u8]) {
        self.try_send(line, headers, body).await.unwrap();
    }

    /// Reads more bytes. Returns false at the end of the connection.
    async fn receive(&mut self) -> io::Result<bool> {
        let mut piece = vec![0; 16 << 10];
        let length = match &mut self.socket {
            Socket::Async(stream) => {
                tokio::time::timeout(READ_MAX, stream.read(&mut piece)).await??
            }
            Socket::Blocking(stream) => stream.read(&mut piece)?,
        };
        self.received.extend_from_slice(&piece[..length]);
        Ok(length > 0)
    }

    /// Reads a line with its end. Fails if the connection ends before.
    pub async fn line(&mut self) -> io::Result<String> {
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                return String::from_utf8(self.exactly(end + 1).await?).map_err(io::Error::other);
            }
            if !self.receive().await? {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Reads a number of bytes. Fails if the connection ends before.
    pub async fn exactly(&mut self, length: usize) -> io::Result<Vec<u8>> {
        while self.received.len() < length {
            if !self.receive().await? {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(self.received.drain(..length).collect())
    }

    /// Reads all bytes up to the end of the connection.
    pub async fn rest(&mut self) -> io::Result<Vec<u8>> {
        while self.receive().await? {}
        Ok(std::mem::take(&mut self.received))
    }

    /// Reads a message without its body.
    pub async fn try_head(&mut self) -> io::Result<Message> {
        let head = self.line().await?;
        let status = head.split_whitespace().nth(1).and_then(|it| it.parse().ok());
        let mut message = Message { status: status.unwrap_or(0), head, ..Message::default() };
        loop {
            let line = self.line().await?;
            let Some((name, value)) = line.split_once(':') else {
                return Ok(message);
            };
            let (name, value) = (name.to_lowercase(), value.trim().to_owned());
            message.headers.insert(name, value);
            message.head += &line;
        }
    }

    /// Reads a response without its body.
    pub async fn head(&mut self) -> Message {
        let response = self.try_head().await.expect("the server answers");
        assert_ne!(response.status, 0, "no status in {}", response.head);
        response
    }

    /// Reads the next chunk. `None`: the stream has ended, or the connection was closed between two chunks.
    pub async fn try_chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        let line = match self.line().await {
            Ok(line) => line,
            Err(error) => match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => return Ok(None),
                _ => return Err(error),
            },
        };
        let length = usize::from_str_radix(line.trim(), 16).expect("the length of a chunk");
        let chunk = self.exactly(length).await?;
        assert_eq!(self.exactly(2).await?, b"\r\n");
        Ok((length > 0).then_some(chunk))
    }

    /// [`try_chunk`](Connection::try_chunk) from a server that sends complete chunks in time.
    pub async fn chunk(&mut self) -> Option<Vec<u8>> {
        self.try_chunk().await.expect("the chunk is complete")
    }

    /// Reads the next record of a stream of events. It must be the whole next chunk.
    pub async fn record(&mut self) -> Option<Vec<u8>> {
        let mut length = self.chunk().await?;
        let newline = length.iter().position(|byte| *byte == b'\n');
        let record = length.split_off(newline.expect("a length and a record") + 1);
        assert_eq!(length, format!("{}\n", record.len()).as_bytes());
        Some(record)
    }

    /// Reads the body that belongs to a head.
    pub async fn body(&mut self, mut message: Message) -> io::Result<Message> {
        if let Some(length) = message.header("content-length") {
            message.body = self.exactly(length.parse().expect("a length")).await?;
        } else if message.header("transfer-encoding").is_some() {
            while let Some(chunk) = self.try_chunk().await? {
                message.body.extend(chunk);
            }
        } else if ![0, 101, 204, 304].contains(&message.status) {
            message.body = self.rest().await?;
        }
        Ok(message)
    }

    /// Reads a complete response.
    pub async fn answer(&mut self) -> Message {
        let head = self.head().await;
        self.body(head).await.expect("the body is complete")
    }

    /// Sends a request, and reads the complete response.
    pub async fn ask(
        &mut self,
        line: &str,
        headers: Headers<'_>,
        body: &[u8],
    ) -> io::Result<Message> {
        self.try_send(line, headers, body).await?;
        let head = self.try_head().await?;
        self.body(head).await
    }
}

/// Completes a message that begins with `head`.
pub(crate) fn encode(mut head: String, headers: Headers<'_>, body: &[u8]) -> Vec<u8> {
    for (name, value) in headers {
        head += &format!("{name}: {value}\r\n");
    }
    head += &format!("Content-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// Runs a future that only uses blocking connections.
pub fn wait<T>(future: impl Future<Output = T>) -> T {
    match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("this future needs a runtime"),
    }
}

/// Sends one request on a new connection.
pub async fn request(to: SocketAddr, line: &str, headers: Headers<'_>, body: &[u8]) -> Message {
    let mut connection = Connection::open(to).await;
    connection.send(line, headers, body).await;
    connection.answer().await
}

/// Requests a page.
pub async fn get(address: SocketAddr, path: &str) -> Message {
    request(address, &format!("GET {path}"), &[], b"").await
}

/// Sends one request on a new blocking connection.
pub fn try_request(to: &str, line: &str, headers: Headers<'_>, body: &[u8]) -> io::Result<Message> {
    wait(Connection::blocking(to)?.ask(line, headers, body))
}
