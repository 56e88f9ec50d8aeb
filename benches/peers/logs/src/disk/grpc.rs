//! Unary gRPC calls over one HTTP/2 connection.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use bytes::{BufMut as _, Bytes};
use h2::client::{Builder, SendRequest};
use prost::Message;
use tokio::net::TcpStream;

/// Size in bytes of the prefix of a message: a flag for compression, and the length.
const PREFIX: usize = 5;
/// Flow control window in bytes: large enough that the server never waits for it.
const WINDOW: u32 = 4 << 20;

/// A connection to a gRPC server.
pub(super) struct Connection {
    requests: SendRequest<Bytes>,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut builder = Builder::new();
        builder.initial_connection_window_size(WINDOW);
        let (requests, connection) = builder.handshake(stream).await?;
        // If the connection fails, its calls report that.
        tokio::task::spawn_local(connection);
        Ok(Connection { requests })
    }

    /// Calls the method at `uri`.
    pub(super) async fn call<R: Message + Default>(
        &self,
        uri: &http::Uri,
        message: &impl Message,
    ) -> Result<R> {
        let length = message.encoded_len();
        let mut body = Vec::with_capacity(PREFIX + length);
        body.put_u8(0);
        body.put_u32(length.try_into()?);
        message.encode(&mut body)?;
        let request = http::Request::post(uri.clone())
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut stream) = requests.send_request(request, false)?;
        stream.send_data(body.into(), true)?;

        let (head, mut stream) = response.await?.into_parts();
        let mut body = Vec::new();
        while let Some(data) = stream.data().await {
            let data = data?;
            stream.flow_control().release_capacity(data.len())?;
            body.extend_from_slice(&data);
        }
        // A response without a message has its status in the headers.
        let fields = stream.trailers().await?.unwrap_or(head.headers);
        if fields.get("grpc-status").is_none_or(|status| status != "0") {
            bail!("{uri} failed: {:?}", fields.get("grpc-message"));
        }
        let message = body.get(PREFIX..).context("the response has no message")?;
        Ok(R::decode(message)?)
    }
}
