//! Finds the leading master over HTTP. All masters are asked at once, so one that does not answer delays nothing.

use std::net::SocketAddr;
use std::time::Duration;

use api::master::GetMaster;
use election::Detector;
use hyper::StatusCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::HttpMaster;
use super::endpoint::Endpoint;
use super::exchange::{Connection, Trouble, leader};
use super::messages::{HttpError, request_of};
use crate::address::MasterAddress;

/// Interval at which the masters are asked while none leads.
pub(super) const ROUND: Duration = Duration::from_millis(100);
/// Maximum time to wait for silent masters if all others refuse the client.
const GRACE: Duration = Duration::from_secs(2);

/// The reply of a master to the question whether it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Reply {
    /// The master leads, at this resolved address.
    Leads(SocketAddr),
    /// The master has answered with an error. One with an empty disk knows no tokens, so another one may still accept
    /// the client.
    Refuses(SocketAddr),
    /// The master names this leader, which may have been lost a moment ago.
    Redirects(MasterAddress),
    NoLeader,
    /// The master has not replied, for this reason.
    Failed(HttpError),
}

/// A master that may lead.
#[derive(Debug)]
struct Candidate {
    at: MasterAddress,
    /// `None`: it has not replied yet.
    reply: Option<Reply>,
    /// True while a question is open.
    is_asked: bool,
}

/// Decides by the replies of the masters which one gets the requests.
#[derive(Debug, Default)]
struct Search(Vec<Candidate>);

impl Search {
    /// Adds a master, unless it is known. Returns true if it is new.
    fn add(&mut self, at: MasterAddress) -> bool {
        let is_new = self.0.iter().all(|known| known.at != at);
        if is_new {
            self.0.push(Candidate { at, reply: None, is_asked: false });
        }
        is_new
    }

    /// Returns the masters to ask now, with their indices.
    fn due(&mut self) -> Vec<(usize, MasterAddress)> {
        let all = self.0.iter_mut().enumerate();
        let due = all.filter_map(|(index, one)| {
            let was_asked = std::mem::replace(&mut one.is_asked, true);
            (!was_asked).then(|| (index, one.at.clone()))
        });
        due.collect()
    }

    /// Records a reply. Returns true if it names a master that was unknown.
    fn record(&mut self, index: usize, reply: Reply) -> bool {
        let is_new = matches!(&reply, Reply::Redirects(to) if self.add(to.clone()));
        (self.0[index].reply, self.0[index].is_asked) = (Some(reply), false);
        is_new
    }

    fn replies(&self) -> impl Iterator<Item = &Reply> {
        self.0.iter().filter_map(|one| one.reply.as_ref())
    }

    /// Returns the master that leads, or else the one whose refusal is final. `is_late`: silent masters are given up.
    fn found(&self, is_late: bool) -> Option<(MasterAddress, SocketAddr)> {
        let is_out = |one: &Candidate| match one.reply {
            Some(Reply::Refuses(_) | Reply::Failed(_)) => true,
            Some(_) => false,
            None => is_late,
        };
        let is_named = |at| {
            let mut replies = self.replies();
            replies.any(|reply| matches!(reply, Reply::Redirects(to) if to == at))
        };
        self.0.iter().find_map(|one| match one.reply {
            Some(Reply::Leads(peer)) => Some((one.at.clone(), peer)),
            Some(Reply::Refuses(peer)) if is_named(&one.at) || self.0.iter().all(is_out) => {
                Some((one.at.clone(), peer))
            }
            _ => None,
        })
    }

    /// Returns true if the requests to all masters have failed.
    fn is_hopeless(&self) -> bool {
        let mut all = self.0.iter();
        all.all(|one| matches!(one.reply, Some(Reply::Failed(_))))
    }

    /// Returns why no leader was found in time.
    fn failure(&self) -> HttpError {
        let named = self.replies().find_map(|reply| match reply {
            Reply::Redirects(to) => Some(to.to_string()),
            _ => None,
        });
        match named {
            Some(leader) => HttpError::LeaderUnreachable(leader),
            None if self.replies().any(|it| *it == Reply::NoLeader) => HttpError::NoLeader,
            None if self.is_hopeless() => {
                let running = self.replies().find_map(|reply| match reply {
                    Reply::Failed(error) if *error != HttpError::Unreachable => Some(error.clone()),
                    _ => None,
                });
                running.unwrap_or(HttpError::Unreachable)
            }
            None => HttpError::Timeout,
        }
    }
}

impl HttpMaster {
    /// Returns the leading master, and its resolved address.
    pub(super) async fn search(
        &self,
        until: Instant,
    ) -> Result<(MasterAddress, SocketAddr), HttpError> {
        let (mut search, mut replies) = (Search::default(), JoinSet::new());
        let (since, mut rounds) = (Instant::now(), interval(ROUND));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(Ok((index, reply))) = replies.join_next() => {
                    if matches!(reply, Reply::Failed(_)) {
                        self.detector.iter().for_each(Detector::miss);
                    }
                    if search.record(index, reply) {
                        rounds.reset_immediately();
                    }
                }
                _ = rounds.tick() => {
                    for at in self.candidates() {
                        search.add(at);
                    }
                    for (index, at) in search.due() {
                        let to = self.endpoint(at);
                        replies.spawn(async move { (index, ask(&to).await.unwrap_or_else(Reply::Failed)) });
                    }
                }
                () = sleep_until(until) => return Err(search.failure()),
            }
            if let Some(found) = search.found(since.elapsed() > GRACE) {
                return Ok(found);
            }
            // An election can name a master that is unknown here.
            if search.is_hopeless() && self.detector.is_none() {
                return Err(search.failure());
            }
        }
    }

    /// Returns all known masters.
    fn candidates(&self) -> Vec<MasterAddress> {
        let elected = self.detector.as_ref().and_then(Detector::leader);
        let mut all = vec![self.address.clone()];
        all.extend(self.others.iter().cloned());
        all.extend(self.answered().map(|answered| answered.at));
        all.extend(elected.as_ref().map(MasterAddress::of));
        all
    }
}

/// Asks a master whether it leads, with a request that changes nothing.
async fn ask(to: &Endpoint) -> Result<Reply, HttpError> {
    let request = request_of("", &GetMaster {})?;
    let mut connection = Connection::open(to).await.map_err(Trouble::error)?;
    let response = connection.send(to, &request).await.map_err(Trouble::error)?;
    Ok(match (leader(&response), response.status()) {
        (Some(leader), _) => Reply::Redirects(leader),
        (None, StatusCode::OK) => Reply::Leads(connection.peer),
        (None, StatusCode::SERVICE_UNAVAILABLE) => Reply::NoLeader,
        (None, _) => Reply::Refuses(connection.peer),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn at(port: u16) -> MasterAddress {
        MasterAddress::from(peer(port))
    }

    /// Returns a search among the masters with the ports 1 to 3 after these replies.
    fn after(replies: [Option<Reply>; 3]) -> Search {
        let mut search = Search::default();
        assert!((1..=3).all(|port| search.add(at(port))));
        assert_eq!(search.due().len(), 3);
        for (index, reply) in replies.into_iter().enumerate() {
            if let Some(reply) = reply {
                search.record(index, reply);
            }
        }
        search
    }

    #[test]
    fn leader_is_found_while_the_former_one_is_silent() {
        let mut search = after([None, Some(Reply::Redirects(at(1))), Some(Reply::NoLeader)]);
        assert_eq!(search.found(true), None);
        let former = HttpError::LeaderUnreachable("127.0.0.1:1".to_owned());
        assert_eq!(search.failure(), former);
        assert_eq!(search.due(), [(1, at(2)), (2, at(3))]);
        assert!(search.record(1, Reply::Redirects(at(4))));
        search.record(3, Reply::Leads(peer(4)));
        assert_eq!(search.found(false), Some((at(4), peer(4))));
    }

    #[test]
    fn refusal_is_final_only_if_no_other_master_can_lead() {
        let (refuses, final_one) = (Some(Reply::Refuses(peer(1))), Some((at(1), peer(1))));
        let electing = after([refuses.clone(), Some(Reply::NoLeader), None]);
        assert_eq!(electing.found(true), None);
        assert_eq!(electing.failure(), HttpError::NoLeader);
        let named = after([refuses.clone(), Some(Reply::Redirects(at(1))), None]);
        assert_eq!(named.found(false), final_one);
        let silent = after([refuses, Some(Reply::Failed(HttpError::Unreachable)), None]);
        assert_eq!((silent.found(false), silent.found(true)), (None, final_one));
    }

    #[test]
    fn search_ends_at_once_if_no_master_is_running() {
        let down = Some(Reply::Failed(HttpError::Unreachable));
        assert!(!after([down.clone(), down.clone(), None]).is_hopeless());
        let absent = after([down.clone(), down.clone(), down.clone()]);
        assert!(absent.is_hopeless() && absent.failure() == HttpError::Unreachable);
        let slow = after([down.clone(), Some(Reply::Failed(HttpError::Timeout)), down]);
        assert_eq!(slow.failure(), HttpError::Timeout);
    }
}
