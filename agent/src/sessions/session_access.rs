//! Permissions of a client for an open session. They can end before the session: grants are removed, and tokens expire.

use std::time::Duration;

use api::access::Permission;
use api::authority::{NotAllowed, Requester};
use libproc::env::unix_ms;

use crate::agent::Agent;

/// Interval at which the permissions are checked again.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The client of a session, and the permissions that the session requires.
#[derive(Debug)]
pub(crate) struct SessionAccess {
    client: Requester,
    /// Each permission, with the user whose processes or files it is for. `None`: the user of the agent.
    needed: Vec<(Permission, Option<String>)>,
}

impl SessionAccess {
    fn check(&self) -> Result<(), NotAllowed> {
        self.client.check_token(unix_ms())?;
        for (permission, user) in &self.needed {
            self.client.check_for(*permission, user.as_deref())?;
        }
        Ok(())
    }

    /// Waits until the client lacks one of the permissions. Returns the reason.
    pub(crate) async fn lost(self) -> NotAllowed {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if let Err(why) = self.check() {
                tracing::info!(reason = %why, "session ended");
                return why;
            }
        }
    }
}

/// Returns the last output of a session whose client has lost its permission.
pub(crate) fn end_message(why: &NotAllowed) -> Vec<u8> {
    // A terminal in raw mode needs both characters.
    format!("\r\nThe session has ended: {why}.\r\n").into_bytes()
}

impl Agent {
    /// Checks whether a client may open a session that requires these permissions, each for a user as in
    /// [`check_user`](Agent::check_user).
    ///
    /// # Errors
    /// Fails if the client lacks one of the permissions.
    pub(crate) fn check_session<'u>(
        &self,
        client: Requester,
        needed: impl IntoIterator<Item = (Permission, Option<&'u str>)>,
    ) -> Result<SessionAccess, NotAllowed> {
        let needed = needed.into_iter().map(|(permission, user)| {
            let user = user.filter(|_| self.options.switch_user);
            (permission, user.map(str::to_owned))
        });
        let access = SessionAccess { client, needed: needed.collect() };
        access.check().map(|()| access)
    }
}
