//! Frames: they mark the end of a client's data, so that the connection between two forwarders can serve another
//! client.
//!
//! Each frame consists of its length in four bytes and of data. An empty frame is the end.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Length of the header of a frame in bytes.
const HEADER: usize = 4;
/// Maximum length of the data in a frame, in bytes.
const FRAME_MAX: usize = 1 << 20;

/// A stream that carries the data of one client at a time.
#[derive(Debug)]
pub(crate) struct Framed<S> {
    stream: S,
    reading: Reading,
    writing: Writing,
}

#[derive(Debug, Default)]
struct Reading {
    header: [u8; HEADER],
    /// Received bytes of the header.
    received: usize,
    /// Missing bytes of the current frame.
    left: usize,
    ended: bool,
}

#[derive(Debug)]
struct Writing {
    header: [u8; HEADER],
    /// Sent bytes of the header.
    sent: usize,
    /// Missing bytes of the current frame.
    left: usize,
    ended: bool,
}

impl Default for Writing {
    fn default() -> Writing {
        Writing { header: [0; HEADER], sent: HEADER, left: 0, ended: false }
    }
}

impl<S> Framed<S> {
    /// Begins with the data of a client.
    pub(crate) fn new(stream: S) -> Framed<S> {
        Framed { stream, reading: Reading::default(), writing: Writing::default() }
    }

    /// Returns the stream for the next client. `None`: one of the sides has not sent the end of its data.
    pub(crate) fn finished(self) -> Option<S> {
        (self.reading.ended && self.writing.ended).then_some(self.stream)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Framed<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let (stream, reading) = (&mut this.stream, &mut this.reading);
        while !reading.ended && reading.left == 0 {
            let mut header = ReadBuf::new(&mut reading.header[reading.received..]);
            ready!(Pin::new(&mut *stream).poll_read(cx, &mut header))?;
            match header.filled().len() {
                0 => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                count => reading.received += count,
            }
            if reading.received == HEADER {
                reading.received = 0;
                reading.left = u32::from_be_bytes(reading.header) as usize;
                reading.ended = reading.left == 0;
            }
        }
        let room = buffer.remaining().min(reading.left);
        if room == 0 {
            return Poll::Ready(Ok(()));
        }
        let mut data = ReadBuf::new(buffer.initialize_unfilled_to(room));
        ready!(Pin::new(&mut *stream).poll_read(cx, &mut data))?;
        let count = data.filled().len();
        if count == 0 {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        buffer.advance(count);
        reading.left -= count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Framed<S> {
    /// After [`Poll::Pending`], the same data has to be written again: the header has its length.
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let (stream, writing) = (&mut this.stream, &mut this.writing);
        if data.is_empty() {
            return Poll::Ready(Ok(0));
        }
        if writing.left == 0 {
            writing.left = data.len().min(FRAME_MAX);
            writing.header = (writing.left as u32).to_be_bytes();
            writing.sent = 0;
        }
        loop {
            let header = &writing.header[writing.sent..];
            let data = &data[..data.len().min(writing.left)];
            let parts = [IoSlice::new(header), IoSlice::new(data)];
            let parts = &parts[usize::from(header.is_empty())..];
            let count = ready!(Pin::new(&mut *stream).poll_write_vectored(cx, parts))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let of_header = count.min(header.len());
            writing.sent += of_header;
            let count = count - of_header;
            if count > 0 {
                writing.left -= count;
                return Poll::Ready(Ok(count));
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    /// Sends the end of the client's data. The connection remains open.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let (stream, writing) = (&mut this.stream, &mut this.writing);
        if !writing.ended {
            if writing.left > 0 {
                return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
            }
            (writing.header, writing.sent, writing.ended) = ([0; HEADER], 0, true);
        }
        while writing.sent < HEADER {
            let header = &writing.header[writing.sent..];
            writing.sent += ready!(Pin::new(&mut *stream).poll_write(cx, header))?;
        }
        Pin::new(stream).poll_flush(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn stream_serves_one_client_after_another() {
        // The pipe is smaller than a header and data together.
        let (mut one, mut other) = tokio::io::duplex(7);
        for size in [0, 1, 5, 100_000] {
            let data: Vec<u8> = (0..size).map(|at| at as u8).collect();
            let (mut near, mut far) = (Framed::new(one), Framed::new(other));
            let sending = async {
                near.write_all(&data).await.unwrap();
                near.shutdown().await.unwrap();
                let mut answer = Vec::new();
                near.read_to_end(&mut answer).await.unwrap();
                answer
            };
            let answering = async {
                let mut received = Vec::new();
                far.read_to_end(&mut received).await.unwrap();
                far.write_all(&received).await.unwrap();
                far.shutdown().await.unwrap();
            };
            let (answer, ()) = tokio::join!(sending, answering);
            assert_eq!(answer, data);
            one = near.finished().unwrap();
            other = far.finished().unwrap();
        }
    }

    #[tokio::test]
    async fn connection_that_breaks_before_the_end_is_an_error() {
        let (one, other) = tokio::io::duplex(100);
        let (mut near, mut far) = (Framed::new(one), Framed::new(other));
        near.write_all(b"half").await.unwrap();
        assert!(near.finished().is_none());
        let error = far.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
