//! Keeps the executable of a scheduler on the masters while it runs.

use std::sync::Once;
use std::time::Duration;

use libproc::AskError;
use tokio::task::AbortHandle;
use types::{Role, Source, TaskState, TaskStatus};

use super::{NotSent, SentProgram};
use crate::error::{Error, Result};
use crate::uploads::Uploads;
use crate::{Calls, MasterClient, Options};

/// Interval at which the upload is renewed. The masters keep it for at least an hour each time.
const RENEWAL: Duration = Duration::from_secs(10 * 60);

/// Renews the upload of this executable until it is dropped. Unlike a framework's list of uploads, that also works over
/// HTTP, and for standbys.
pub(crate) struct KeptProgram {
    pub(crate) sent: SentProgram,
    renewal: AbortHandle,
}

impl KeptProgram {
    /// Uploads this executable. `None`: that is not possible, and the reason was logged.
    pub(crate) async fn send(
        client: MasterClient,
        role: Role,
        options: &Options,
    ) -> Result<Option<KeptProgram>> {
        let path = std::env::current_exe()?.display().to_string();
        let (master, within) =
            (options.master.clone(), options.patience().unwrap_or(Duration::MAX));
        let sent = match SentProgram::send(&client, &role, &path, within, tell).await {
            Ok(sent) => sent,
            Err(NotSent::Unsupported(reason)) => {
                tracing::warn!(
                    "agents need the program at {path}, because it was not sent: {reason}"
                );
                return Ok(None);
            }
            Err(NotSent::Unfit(unfit)) => return Err(Error::Failed(unfit.to_string())),
            Err(NotSent::NoAnswer(AskError::Denied(reason))) => {
                return Err(Error::Denied { master, reason });
            }
            Err(NotSent::NoAnswer(_)) => return Err(Error::NoMaster { master }),
        };
        let (uploads, content) = (Uploads::new(&client), sent.content.clone());
        let renewal = tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL).await;
                if let Err(error) = uploads.send(&role, &content).await {
                    tracing::warn!(%error, "could not renew the upload of this program");
                }
            }
        });
        Ok(Some(KeptProgram { sent, renewal: renewal.abort_handle() }))
    }
}

impl Drop for KeptProgram {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// Warns once if an executor has failed that is this executable, which was not uploaded.
pub(crate) fn suggest_upload(status: &TaskStatus, calls: &Calls) {
    static WARNING: Once = Once::new();
    if (status.state, status.source) == (TaskState::Failed, Source::Agent)
        && let Some(command) = calls.executors.command_of(&status.task_id)
        && let Ok(path) = std::env::current_exe().map(|own| own.display().to_string())
        && command.arguments.iter().chain([&command.value]).any(|text| text.contains(&path))
    {
        WARNING.call_once(|| {
            tracing::warn!(
                "an executor has failed: if its agent lacks {path}, use `Options::send_program`"
            );
        });
    }
}

fn tell(text: &str) {
    eprintln!("{text}");
}
