//! Tells the master after each change which uploads a framework needs.

use std::sync::Arc;
use std::time::Duration;

use api::master::SetUploads;
use api::uploads::UploadRefusal;
use libproc::prelude::*;
use types::UploadDigest;

use crate::framework::Framework;
use crate::process::SchedulerProcess;

/// Maximum time for the master to answer.
const ANSWER: Duration = Duration::from_secs(10);
/// Pause before the list is sent again after an error.
const RETRY: Duration = Duration::from_secs(1);

/// What the master knows about the uploads of the framework.
#[derive(Debug, Default)]
pub(crate) struct Needing {
    /// The list that was last sent in this subscription, unless that has failed.
    sent: Option<Arc<[UploadDigest]>>,
    /// True until the answer, or until the end of the pause after an error.
    is_asking: bool,
}

impl Needing {
    /// Forgets what the last master knew.
    pub(crate) fn forget(&mut self) {
        self.sent = None;
    }
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Sends the uploads of the framework to the master, if they have changed.
    pub(crate) fn keep_uploads(&mut self, ctx: &mut Context<Self>) {
        if self.needing.is_asking {
            return;
        }
        let Some(uploads) = self.framework.uploads() else {
            return;
        };
        let is_same = |sent: &Arc<[_]>| Arc::ptr_eq(sent, &uploads) || *sent == uploads;
        if self.needing.sent.as_ref().is_some_and(is_same) {
            self.needing.sent = Some(uploads);
            return;
        }
        let master = self.line.pid().cloned();
        let Some((master, framework_id)) = master.zip(self.calls.framework_id()) else {
            return; // the next subscription sends them
        };
        let mut digests = uploads.to_vec();
        digests.sort_unstable();
        digests.dedup();
        self.needing.sent = Some(uploads);
        self.needing.is_asking = true;
        let message = SetUploads { framework_id, digests };
        let asked = ctx.ask_within(&master, message, ANSWER);
        ctx.defer(asked, |this, answer, ctx| {
            let resume = |this: &mut Self, ctx: &mut Context<Self>| {
                this.needing.is_asking = false;
                this.keep_uploads(ctx);
            };
            match answer {
                // A master of an earlier version deletes no uploads.
                Ok(Ok(())) | Err(AskError::NotAccepted) => {}
                Ok(Err(UploadRefusal::Busy)) | Err(_) => {
                    this.needing.forget();
                    ctx.after(RETRY, resume);
                    return;
                }
                Ok(Err(refusal)) => {
                    tracing::error!(%refusal, "the master does not keep the uploads of this framework");
                }
            }
            resume(this, ctx);
        });
    }
}
