//! The masters of a client with an access token. Such a client is not a node of the cluster: it sends all messages over
//! HTTP to the leading master, which forwards those for agents and schedulers.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use api::access::AccessSummary;
use api::error_code;
use api::master::{GetAccess, GetMaster};
use election::{Detector, Masters};
use hyper::StatusCode;
use libproc::{AskError, Security};
use sdk::HttpMaster;
use sdk::http::HttpError;

use crate::addresses::{elected, reachable};
use crate::cluster::{DETECTION, OTHER_MASTER, patiently};
use crate::earlier;
use crate::error::{Error, ErrorKind, Result};
use crate::options::Options;

/// The connection to the masters with an access token.
pub(crate) struct Relay {
    pub(crate) masters: HttpMaster,
    /// All masters that the user or the leading master has named. At least one.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The name and the grants that belong to the token. `None`: no master was running.
    pub(crate) access: Option<AccessSummary>,
    /// True if another master can take over.
    pub(crate) has_election: bool,
    /// The address of the masters as the user wrote it.
    name: String,
}

impl Relay {
    /// Finds the leading master and the others. If none is running, the first request reports that.
    pub(crate) async fn open(
        options: &Options,
        token_file: &Path,
        security: &Security,
        patience: Duration,
    ) -> Result<Relay> {
        let name = options.master_name();
        let (mut addresses, mut zookeeper) = (Vec::new(), None);
        match elected(&name)? {
            Some(Masters::ZooKeeper(url)) => {
                let mut detector = Detector::of_zookeeper(&url);
                let found = tokio::time::timeout(DETECTION, detector.found()).await;
                let failed = |_| ErrorKind::NoLeader.error(format!("no master leads at {name}"));
                addresses.push(found.map_err(failed)?.pid.upid().address());
                zookeeper = Some(detector);
            }
            Some(Masters::List(places)) => {
                for place in places {
                    addresses.extend(place.look_up_all().await.unwrap_or_default());
                }
            }
            Some(Masters::One(_)) | None => {
                addresses.push(reachable(&name, api::MASTER_PORT).await?);
            }
        }
        let first = addresses.first();
        let first = first.and_then(|at| HttpMaster::secured(&at.to_string(), security).ok());
        let unknown = || ErrorKind::Invalid.error(format!("the master at {name} has no address"));
        let masters = first.ok_or_else(unknown)?.among(addresses[1..].to_vec());
        let masters = masters.token_file(token_file);
        let masters = masters.map_err(|why| ErrorKind::Invalid.error(why.to_string()))?;
        let mut relay = Relay {
            has_election: zookeeper.is_some() || addresses.len() > 1,
            masters: zookeeper.into_iter().fold(masters, HttpMaster::following),
            addresses,
            access: None,
            name,
        };
        let who = format!("the master at {}", relay.name);
        let ask = async |within| {
            let asked = async {
                let master = relay.masters.ask("", GetMaster {}, within).await?;
                Ok((master, relay.masters.ask("", GetAccess {}, within).await?))
            };
            asked.await.map_err(|error| relay.explain(&who, error))
        };
        let is_electing = |error: &Error| error.kind() == &ErrorKind::NoLeader;
        match patiently(options, patience, ask, is_electing).await {
            Ok((master, access)) => {
                relay.access = Some(access);
                if master.masters.len() > 1 {
                    relay.has_election = true;
                    relay.addresses.extend(&master.masters);
                    relay.masters = relay.masters.among(master.masters);
                }
            }
            Err(error) if is_electing(&error) || error.is_denied() => return Err(error),
            Err(_) => {}
        }
        Ok(relay)
    }

    /// Returns the address of the leading master, as far as known.
    pub(crate) fn leader(&self) -> SocketAddr {
        self.masters.last_leader().unwrap_or(self.addresses[0])
    }

    /// Returns the present value of the `Authorization` header.
    pub(crate) fn authorization(&self) -> String {
        self.masters.authorization_header().unwrap_or_default()
    }

    /// Explains why a request to `who` has failed.
    pub(crate) fn explain(&self, who: &str, error: HttpError) -> Error {
        explain(&self.name, who, error)
    }
}

/// Explains why a request to `who` through the masters at `name` has failed.
fn explain(name: &str, who: &str, error: HttpError) -> Error {
    let no_leader = |why| ErrorKind::NoLeader.error(format!("no master leads at {name}: {why}"));
    let invalid_token = |why: &str| {
        ErrorKind::Unauthenticated.error(format!(
            "the master at {name} does not accept the access token: {why}. Log in again, or get a new one by `tepui admin token`"
        ))
    };
    let HttpError::Status { status, code, text } = &error else {
        return match error {
            HttpError::NoLeader | HttpError::LeaderUnreachable(_) => no_leader(&error),
            HttpError::Unreachable => ErrorKind::Unreachable
                .error(format!("no master is running at {name}: {OTHER_MASTER}")),
            error => Error::of_ask(who, error.into()),
        };
    };
    let text = text.trim_end_matches('.');
    let code = code.as_deref().or_else(|| earlier::error_code(text));
    match (code, *status) {
        (Some(error_code::NO_LEADER), _) => no_leader(&HttpError::NoLeader),
        (Some(error_code::NOT_CONNECTED), _) => ErrorKind::Unreachable.error(format!(
            "{who} is not connected to the master: try again, since one of them may be restarting. `tepui status` lists what is missing"
        )),
        (Some(error_code::INVALID_TOKEN | error_code::UNKNOWN_KEY), _) => {
            invalid_token(text.split_once(": ").map_or(text, |(_, why)| why))
        }
        (_, StatusCode::NOT_FOUND) if earlier::lacks_process(text) => Error::of_ask(who, AskError::NoProcess),
        (_, StatusCode::FORBIDDEN) => {
            ErrorKind::Forbidden.error(format!("{who} refused the request: {text}"))
        }
        (_, StatusCode::UNAUTHORIZED) => {
            invalid_token("the cluster has issued none, or this is not a master")
        }
        _ => Error::of_ask(who, error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcome_is_unknown_unless_the_request_was_not_sent() {
        let silent =
            HttpError::Status { status: StatusCode::BAD_GATEWAY, code: None, text: String::new() };
        for (error, is_unknown) in [
            (HttpError::Timeout, true),
            (HttpError::Lost, true),
            (silent, true),
            (HttpError::Unreachable, false),
        ] {
            let text = explain("m", "the agent at a", error).to_string();
            assert_eq!(text.contains("outcome is unknown"), is_unknown, "{text}");
            assert_eq!(text.contains("tepui up"), !is_unknown, "{text}");
        }
    }

    #[test]
    fn kind_of_an_error_depends_on_its_code_and_not_on_its_words() {
        let kind = |status: u16, code: Option<&str>, text: &str| {
            let error = HttpError::Status {
                status: StatusCode::from_u16(status).unwrap(),
                code: code.map(str::to_owned),
                text: text.to_owned(),
            };
            explain("m", "the agent at a", error).kind().clone()
        };
        let not_connected = Some(error_code::NOT_CONNECTED);
        assert_eq!(kind(404, not_connected, "?"), ErrorKind::Unreachable);
        assert_eq!(kind(404, None, "?"), ErrorKind::Unsupported);
        assert_eq!(kind(403, None, "?"), ErrorKind::Forbidden);
        assert_eq!(kind(401, None, "?"), ErrorKind::Unauthenticated);
        // A master of an earlier release.
        assert_eq!(kind(404, None, "Unknown agent."), ErrorKind::Unreachable);
        // A scheduler that has lost its election, and is exiting.
        assert_eq!(kind(404, None, "no such process; see /processes"), ErrorKind::Unreachable);
    }
}
