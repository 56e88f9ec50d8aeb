//! Handles a frame `Many` like a `Tell` or an `Ask` for each of its receivers.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::{Reader, SLICE_BYTES};
use crate::ask::AskError;
use crate::trace::TraceContext;
use crate::transport::frame::BadFrame;
use crate::transport::many::{Many, Single};
use crate::worker::panic_text;

impl Reader<'_> {
    /// Delivers the message of a frame to each receiver. An invalid frame reaches none of them.
    #[cold]
    #[inline(never)]
    pub(super) fn many(&mut self, body: &[u8]) -> Result<(), BadFrame> {
        let (context, many) = (self.trace.take(), Many::read(body)?);
        for (address, _) in many.singles() {
            self.peer_numbers.check(address)?;
        }
        for single in many.singles() {
            let copy = AssertUnwindSafe(|| self.receive_copy(single, many.message, context));
            match catch_unwind(copy) {
                Ok(received) => received?,
                Err(panic) if std::mem::take(&mut self.is_decoding) => {
                    self.decoding_panicked(single.0, single.1, &panic_text(&*panic));
                }
                Err(panic) => resume_unwind(panic),
            }
            self.deliver();
            // Ends the slice after large frames, so that the limit for held-back messages is checked.
            self.slice += 1 + many.message.len() / SLICE_BYTES;
        }
        Ok(())
    }

    fn receive_copy(
        &mut self,
        (address, ask): Single,
        message: &[u8],
        context: Option<TraceContext>,
    ) -> Result<(), BadFrame> {
        let Some(ask) = ask else {
            return self.decode((address, None), message, None, context);
        };
        let reply = self.reply_to(ask);
        if self.busy {
            reply.send(Err(&AskError::Busy)); // its answer could not be sent
            return Ok(());
        }
        if reply.is_for_handler() {
            self.asked(address, ask);
        }
        let (reply, message) = reply.with_body(message);
        self.decode((address, None), message, Some(reply), context)
    }
}
