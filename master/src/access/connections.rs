//! Everything that stays open for a client after its request was permitted, and the decision when that ends.

use api::access::Rules;
use api::authority::Requester;
use libproc::env::unix_ms;
use libproc::http::Body;
use libproc::prelude::Context;
use tokio::sync::{mpsc, oneshot};
use types::{FrameworkId, Role};

use crate::process::MasterProcess;

/// What a client has opened. It determines which changes of grants end it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose<'a> {
    /// An event stream of the master. The client reads the state again when it reconnects, and then sees what it may.
    Events,
    /// A download, or a response of another node. The master does not know which grant that node has required.
    Response,
    /// A terminal, or a session of `tepui exec` or `attach`. Its agent also checks the role and the user of the task.
    Session,
    /// The subscription of a framework with these roles.
    Framework(&'a [Role]),
}

impl Purpose<'_> {
    /// Returns why a client must not continue, if the rules were `before` at the last check. `None`: it may.
    fn refusal(
        self,
        client: &Requester,
        before: &Rules,
        now: &Rules,
        now_ms: u64,
    ) -> Option<String> {
        if let Err(ended) = client.check_token(now_ms) {
            return Some(ended.to_string());
        }
        if std::ptr::eq(before, now) {
            return None; // a periodic check
        }
        let has_ended = match self {
            Purpose::Events => !client.sees_same(before),
            Purpose::Response => client.has_lost_grants(before),
            Purpose::Session => {
                client.has_lost_grants(before) && client.rights().roles().is_empty()
            }
            // After `tepui admin access enforce`, frameworks keep their schedulers: each new task is checked.
            Purpose::Framework(_) if before.mode != now.mode || !client.is_ruled() => false,
            Purpose::Framework(roles) => {
                return Some(client.check_roles_since(before, roles).err()?.to_string());
            }
        };
        has_ended.then(|| "the grants of the client have changed".to_owned())
    }
}

/// The open HTTP responses and WebSockets of all clients.
#[derive(Debug, Default)]
pub(crate) struct Connections(Vec<Connection>);

#[derive(Debug)]
struct Connection {
    client: Requester,
    purpose: Purpose<'static>,
    /// Takes the reason for the end. Closed: the connection has ended by itself.
    end: oneshot::Sender<String>,
}

/// The permission to keep a connection open. Dropping it removes the connection from the list.
#[derive(Debug)]
pub(crate) struct Permit(oneshot::Receiver<String>);

impl Connections {
    /// Adds a connection whose request was permitted.
    pub(crate) fn open(&mut self, client: Requester, purpose: Purpose<'static>) -> Permit {
        let (end, ended) = oneshot::channel();
        self.0.push(Connection { client, purpose, end });
        Permit(ended)
    }

    /// Continues the sessions of a client whose token ends at `expires`, in seconds since 1970, with its later token.
    pub(crate) fn renew_sessions(&mut self, expires: u64, sender: &Requester) {
        for session in self.0.iter_mut().filter(|it| it.purpose == Purpose::Session) {
            if let Some(renewed) = session.client.renewed_from(expires, sender) {
                session.client = renewed;
            }
        }
    }

    /// Ends the connections for which `refusal` returns a reason.
    fn end(&mut self, refusal: impl Fn(&Requester, Purpose<'_>) -> Option<String>) {
        for open in std::mem::take(&mut self.0).into_iter().filter(|it| !it.end.is_closed()) {
            let Some(reason) = refusal(&open.client, open.purpose) else {
                self.0.push(open);
                continue;
            };
            let (client, purpose) = (open.client.name(), open.purpose);
            tracing::info!(client, ?purpose, reason, "connection ended");
            drop(open.end.send(reason)); // the client may have disconnected meanwhile
        }
    }
}

impl Permit {
    /// Waits until the client has lost its access, and returns the reason. A master that has ended can no longer check
    /// that, so all its permits end.
    pub(crate) async fn ended(self) -> String {
        self.0.await.unwrap_or_else(|_| "the master no longer leads".to_owned())
    }

    /// Returns a body that ends when the permit does.
    pub(crate) fn limit(self, body: Body) -> Body {
        let Body::Stream(mut pieces) = body else {
            return body;
        };
        let (client, limited) = mpsc::channel(1);
        tokio::spawn(async move {
            let passing = async {
                while let Ok(room) = client.reserve().await
                    && let Some(piece) = pieces.recv().await
                {
                    room.send(piece);
                }
            };
            tokio::select! {
                biased;
                _ = self.ended() => {}
                () = client.closed() => {}
                () = passing => {}
            }
        });
        Body::Stream(limited)
    }
}

impl MasterProcess {
    /// Ends the connections and subscriptions of all clients that have lost their access since the rules were `before`.
    pub(super) fn end_access(&mut self, before: &Rules, ctx: &mut Context<Self>) {
        let (now_ms, rules) = (unix_ms(), self.options.grants.rules());
        let refusal = |client: &Requester, purpose: Purpose<'_>| {
            purpose.refusal(client, before, &rules, now_ms)
        };
        self.connections.end(refusal);
        let lost = self.cluster.frameworks().filter_map(|it| {
            Some((it.id.clone(), refusal(&it.requester, Purpose::Framework(&it.info.roles))?))
        });
        for (id, reason) in lost.collect::<Vec<(FrameworkId, String)>>() {
            self.disconnect_scheduler(&id, reason, ctx);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::access::{Grant, Level, TokenKeys, TokenLifetime};
    use api::authentication::{Principal, Token};
    use api::authority::Grants;

    use super::*;

    fn rules(grants: &[(&str, Level)]) -> Rules {
        let grant = |(role, level): &(&str, Level)| Grant {
            who: "ci".to_owned(),
            role: role.parse().unwrap(),
            level: *level,
            users: [].into(),
        };
        Rules { grants: grants.iter().map(grant).collect(), ..Rules::default() }
    }

    /// Returns a client whose token expires in this second.
    fn client(rules: &Rules, expires: u64) -> Requester {
        let grants = Arc::new(Grants::default());
        grants.set_rules(rules.clone());
        let token =
            Token { groups: Vec::new(), lifetime: TokenLifetime { issued: Some(1), expires } };
        Requester::new(None, Some(&Principal("ci".to_owned())), &grants).with_token(Some(&token))
    }

    #[test]
    fn each_purpose_ends_with_the_token_and_with_the_grants_that_it_needs() {
        use Level::{Run, View};
        let (roles, before) = (["shop".parse().unwrap()], rules(&[("data", Run), ("shop", Run)]));
        let purposes =
            [Purpose::Events, Purpose::Response, Purpose::Session, Purpose::Framework(&roles)];
        let tokens = TokenKeys::default().with_revoked([("ci".to_owned(), 1)].into());
        for (now, now_ms, expected) in [
            (before.clone(), 59_999, [false; 4]),
            (before.clone(), 60_000, [true; 4]),
            (Rules { tokens, ..before.clone() }, 0, [true; 4]),
            (rules(&[]), 0, [true; 4]),
            (rules(&[("shop", Run)]), 0, [true, true, false, false]),
            (rules(&[("data", View), ("shop", View)]), 0, [false, true, true, true]),
            (rules(&[("*", Run)]), 0, [true, false, false, false]),
        ] {
            let ended =
                purposes.map(|it| it.refusal(&client(&now, 60), &before, &now, now_ms).is_some());
            assert_eq!(ended, expected, "{now:?} at {now_ms}");
        }
    }

    #[test]
    fn only_sessions_continue_with_a_renewed_token() {
        let (rules, mut all) = (rules(&[]), Connections::default());
        let mut permits =
            [Purpose::Session, Purpose::Response].map(|it| all.open(client(&rules, 60), it));
        drop(all.open(client(&rules, 120), Purpose::Events));
        all.renew_sessions(60, &client(&rules, 120));
        all.end(|client, purpose| purpose.refusal(client, &rules, &rules, 60_000));
        assert_eq!(permits.each_mut().map(|it| it.0.try_recv().is_ok()), [false, true]);
        assert_eq!(all.0.len(), 1, "closed connections are removed");
    }
}
