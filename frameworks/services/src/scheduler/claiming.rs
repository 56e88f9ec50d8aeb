//! Claims from the master what the apps of a draft need and other roles could take.

use std::time::Duration;

use api::claims::{NamedVolume, Wanted};
use api::master::Claim;
use libproc::AskError;
use libproc::env::Instant;
use sdk::Calls;
use sdk::server::{CodedError, FrameworkHandle};

use super::draft::Draft;
use super::{Refused, ServiceScheduler};

/// Maximum time for a claim, with repetitions. Clients wait for 30 s in total.
const CLAIM: Duration = Duration::from_secs(12);
/// Pause before a claim is repeated.
const RETRY: Duration = Duration::from_millis(250);

impl ServiceScheduler {
    /// Returns the claim of a draft.
    pub(super) fn claim_of_draft(
        &self,
        draft: &Draft,
        calls: &Calls,
    ) -> Result<Wanted, CodedError> {
        if draft.request.only_pull {
            return Ok(Wanted::new(self.role.clone()));
        }
        let mut wanted = self.wanted_volumes(draft, calls)?;
        wanted.ports = self.new_ports(draft.change.apps.values().flatten());
        Ok(wanted)
    }
}

/// Sends a claim, and returns its volumes. A claim of only ports is optional: without a master that answers it, the
/// ports that the last one has reported decide.
///
/// # Errors
/// Returns the refusal of the master, or why volumes cannot be claimed.
pub(super) async fn claim(
    handle: &FrameworkHandle<ServiceScheduler>,
    wanted: Wanted,
) -> Result<Vec<NamedVolume>, CodedError> {
    let is_optional = wanted.volumes.is_empty();
    if is_optional && wanted.ports.is_empty() {
        return Ok(Vec::new());
    }
    let since = Instant::now();
    let problem = loop {
        let Some((master, _)) = handle.master().await else {
            break CodedError::new(
                CodedError::TRY_AGAIN,
                "the scheduler is not connected to a master that has named volumes: see `tepui status`, and try again",
            );
        };
        let left = CLAIM.saturating_sub(since.elapsed());
        match handle.node().ask_within(&master, Claim { wanted: wanted.clone() }, left).await {
            Ok(Ok(volumes)) => return Ok(volumes),
            Ok(Err(refusal)) if !refusal.is_temporary() => {
                return Err(Refused::from(refusal).into());
            }
            Ok(Err(_)) if since.elapsed() + 4 * RETRY < CLAIM => tokio::time::sleep(RETRY).await,
            Ok(Err(refusal)) => break Refused::from(refusal).into(),
            Err(AskError::NotAccepted | AskError::Undecodable) => {
                break CodedError::refused(
                    "the masters do not support named volumes: upgrade them",
                );
            }
            Err(error) => {
                let text = format!("the master has not answered ({error}): try again");
                break CodedError::new(CodedError::TRY_AGAIN, text);
            }
        }
    };
    match is_optional {
        true => Ok(Vec::new()),
        false => Err(problem),
    }
}
