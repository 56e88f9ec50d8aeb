//! The baseline for round trips: a raw socket that returns what it receives.

use std::io;

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::case::Kind;
use super::plan::Plan;
use super::round::Outcome;
use super::socket::{BATCH, Socket};

/// Returns all received data.
pub(super) async fn serve(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let mut buffer = vec![0; BATCH];
    loop {
        let count = stream.read(&mut buffer).await?;
        if count == 0 {
            return Ok(());
        }
        stream.write_all(&buffer[..count]).await?;
        stream.flush().await?;
    }
}

/// Returns whether `plan` is compared with the echo.
pub(super) fn has(plan: Plan) -> bool {
    matches!(
        (plan.case.kind, plan.merged().window()),
        (Kind::Ask { .. }, 1) | (Kind::Paced { .. }, _)
    )
}

/// Runs one round.
pub(super) async fn measure(plan: Plan, socket: &mut Socket) -> io::Result<Outcome> {
    let payload = vec![7; plan.case.bytes.max(1)]; // TCP cannot send an empty message
    let put = |output: &mut BytesMut| {
        output.extend_from_slice(&payload);
        Ok(())
    };
    let take = |input: &mut BytesMut| {
        let count = input.len() / payload.len();
        input.advance(count * payload.len());
        Ok(count)
    };
    socket.ask(plan, put, take).await
}
