//! Permissions of a client for an open session. They can end before the session: grants are removed, and tokens expire.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use api::access::Permission;
use api::agent::RenewSessions;
use api::authority::{NotAllowed, Requester};
use libproc::env::unix_ms;
use libproc::prelude::*;

use crate::agent::Agent;
use crate::team_ids::user_name;

/// Interval at which the permissions are checked again.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The client of a session, and the permissions that the session requires.
#[derive(Debug)]
pub(crate) struct SessionAccess {
    client: Arc<Mutex<Requester>>,
    /// Each permission, with the user whose processes or files it is for. `None`: the user of the agent.
    needed: Vec<(Permission, Option<String>)>,
}

/// The clients of all open sessions, whose tokens can be renewed.
#[derive(Debug, Default)]
pub(crate) struct SessionClients(Mutex<Vec<Weak<Mutex<Requester>>>>);

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SessionAccess {
    fn check(&self) -> Result<(), NotAllowed> {
        let client = lock(&self.client);
        client.check_token(unix_ms())?;
        for (permission, user) in &self.needed {
            client.check_for(*permission, user.as_deref())?;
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
            (permission, user.map(|it| user_name(it).to_owned()))
        });
        let access =
            SessionAccess { client: Arc::new(Mutex::new(client)), needed: needed.collect() };
        access.check()?;
        let mut clients = lock(&self.session_clients.0);
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Arc::downgrade(&access.client));
        Ok(access)
    }
}

impl Handler<RenewSessions> for Agent {
    type Result = ();
    fn handle(&mut self, message: RenewSessions, ctx: &mut Context<Self>) {
        let sender = self.requester(ctx);
        for client in lock(&self.session_clients.0).iter().filter_map(Weak::upgrade) {
            let mut client = lock(&client);
            if let Some(renewed) = client.renewed_from(message.expires, &sender) {
                *client = renewed;
            }
        }
    }
}
