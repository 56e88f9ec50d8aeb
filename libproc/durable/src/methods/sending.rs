//! Sends the call of a handle or of an HTTP request to its entity. Not generic, so that a method adds little code.

use entities::__private::{CallPart, CallTerms, Detachable, SendsCalls};
use entities::EntityError;
use libproc::AskError;

use crate::methods::failure::Result;
use crate::methods::memory::calls::Expected;

/// Sends a call after [`Expected::admit`]. If the entity expects a larger reply, reserves more memory and repeats the
/// call. The outer error means that this host lacks that memory.
pub(crate) async fn send(
    entities: &dyn SendsCalls,
    key: &str,
    ask: &mut dyn Detachable,
    terms: CallTerms<'_>,
    expected: &mut Expected,
) -> Result<Result<(), EntityError>> {
    let mut has_run = false;
    let mut part = if expected.is_large_promise() { CallPart::Arguments } else { CallPart::Whole };
    loop {
        match entities.send_call(key, ask, terms, part, expected.reply_bytes()).await {
            Err(EntityError::Ask(AskError::NeedsRoom(bytes))) => {
                has_run = expected.is_promise;
                if part == CallPart::Arguments {
                    ask.drop_message();
                    part = CallPart::Outcome;
                }
                // Allows status 202 for `Prefer: wait` while the call waits for memory.
                terms.on_pending.inspect(|it| it.notify_one());
                expected.enlarge(bytes).await?;
            }
            Err(error) if has_run && error.is_unhandled() => {
                return Ok(Err(EntityError::Ask(AskError::Timeout)));
            }
            outcome => return Ok(outcome),
        }
    }
}
