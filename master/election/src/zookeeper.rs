//! Election and detection through ZooKeeper, with the same znodes as Apache Mesos.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::Node;
use mesos_api::Message as _;
use state::zookeeper::{Ensemble, Keeper, KeeperError, Mode};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use types::MasterInfo;

use crate::contest::{Candidacy, Contest, ElectionError, Standing};
use crate::detect::{Detector, Leader, publish};

/// Requested session timeout. The servers may adjust it.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Prefix of a master's znode, followed by its sequence number.
const LABEL: &str = "json.info_";
/// Prefixes used by older versions of Mesos, in other formats.
const OTHER_LABELS: [&str; 2] = ["info_", ""];
/// Number of digits in a sequence number.
const DIGITS: usize = 10;
/// Pause before an operation is retried.
const PAUSE: Duration = Duration::from_millis(250);

/// Election through ZooKeeper.
#[derive(Clone)]
pub struct ZooKeeperContest {
    ensemble: Arc<dyn Ensemble>,
    path: String,
}

impl ZooKeeperContest {
    /// Creates an election. The masters create their znodes below `path`.
    pub fn new(ensemble: impl Ensemble, path: &str) -> ZooKeeperContest {
        ZooKeeperContest { ensemble: Arc::new(ensemble), path: path.to_owned() }
    }
}

impl Contest for ZooKeeperContest {
    fn join(
        &self,
        _node: &Node,
        info: &MasterInfo,
    ) -> BoxFuture<'static, Result<Candidacy, ElectionError>> {
        let (this, info) = (self.clone(), info.clone());
        async move {
            let joined = this.announce(&info).await;
            joined.map_err(|error| ElectionError(Arc::new(error)))
        }
        .boxed()
    }

    fn detector(&self, _node: &Node) -> Detector {
        detector(self.ensemble.clone(), &self.path)
    }
}

impl ZooKeeperContest {
    async fn announce(&self, info: &MasterInfo) -> Result<Candidacy, KeeperError> {
        let keeper = self.ensemble.connect().await?;
        self.withdraw_former(&keeper, &info.address).await?;
        let data = mesos_api::MasterInfo::from(info).to_json();
        let path = format!("{}/{LABEL}", self.path);
        let znode = keeper.create(&path, data.into(), Mode::EphemeralSequential).await?;
        tracing::info!(%znode, "registered in ZooKeeper");
        let (tell, standing) = watch::channel(Standing::Waiting);
        let candidate = Candidate {
            keeper: keeper.clone(),
            path: self.path.clone(),
            znode: znode.clone(),
            standing: tell,
        };
        drop(tokio::spawn(candidate.stand()));
        let resign = async move {
            // Fails if the session has expired, which also deletes the znode.
            drop(keeper.delete(&znode).await);
        };
        Ok(Candidacy::new(standing, resign.boxed()))
    }
}

impl ZooKeeperContest {
    /// Deletes the znode of a previous master at the same address. That process must have exited,
    /// because its port was free, and its session would only expire later.
    async fn withdraw_former(
        &self,
        keeper: &Arc<dyn Keeper>,
        address: &str,
    ) -> Result<(), KeeperError> {
        let listing = match keeper.list(&self.path).await {
            Err(KeeperError::NoNode(_)) => return Ok(()),
            listing => listing?,
        };
        let ours = listing.children.iter();
        for child in ours.filter(|child| child.starts_with(LABEL)) {
            let znode = format!("{}/{child}", self.path);
            let node = keeper.get(&znode).await?;
            let former = node.and_then(|node| read(child, &node.data)?.info);
            if former.is_some_and(|former| former.address == address) {
                tracing::info!(%znode, "removing the znode of a previous master at this address");
                keeper.delete(&znode).await?;
            }
        }
        Ok(())
    }
}

/// A master that has created its znode.
struct Candidate {
    keeper: Arc<dyn Keeper>,
    path: String,
    znode: String,
    standing: watch::Sender<Standing>,
}

impl Candidate {
    async fn stand(self) {
        tokio::select! {
            biased;
            () = self.cut_off() => tracing::warn!("lost the connection to ZooKeeper"),
            () = self.keeper.ended() => tracing::warn!("the session with ZooKeeper has expired"),
            () = self.follow() => tracing::warn!(znode = self.znode, "the znode of this master was deleted: it can no longer be elected"),
            () = self.standing.closed() => {}
        }
        self.standing.send_replace(Standing::Lost);
    }

    /// Returns when the session may expire soon: when two thirds of its timeout have passed since
    /// the last successful request was sent. A leader therefore stops before another one starts,
    /// provided that clocks run at a similar speed.
    async fn cut_off(&self) {
        let timeout = self.keeper.timeout();
        let patience = timeout * 2 / 3;
        let mut heard = Instant::now();
        loop {
            let asked = Instant::now();
            match timeout_at(heard + patience, self.keeper.get(&self.znode)).await {
                Err(_) => return,
                Ok(Ok(Some(_))) => heard = asked,
                // The znode was deleted, with the session or by somebody else.
                Ok(Ok(None) | Err(KeeperError::Expired)) => return,
                Ok(Err(_)) if Instant::now() >= heard + patience => return,
                Ok(Err(_)) => {}
            }
            sleep(timeout / 20).await;
        }
    }

    /// Determines whether this master is the leader. Returns when its znode was deleted.
    async fn follow(&self) {
        loop {
            let listing = match self.keeper.list(&self.path).await {
                Ok(listing) => listing,
                Err(KeeperError::Expired | KeeperError::NoNode(_)) => return,
                Err(_) => {
                    sleep(PAUSE).await;
                    continue;
                }
            };
            let of_child = |child: &&String| format!("{}/{child}", self.path) == self.znode;
            let Some(own) = listing.children.iter().find(of_child) else {
                return;
            };
            let leads = least(&listing.children) == Some(own);
            if leads {
                self.standing.send_if_modified(|standing| {
                    let elected = *standing == Standing::Waiting;
                    if elected {
                        *standing = Standing::Leading;
                    }
                    elected
                });
            }
            listing.changed.await;
        }
    }
}

/// Returns the sequence number of a master's znode, or `None` for other znodes.
fn number(child: &str) -> Option<u64> {
    let labels = [LABEL].into_iter().chain(OTHER_LABELS);
    let mut rests = labels.filter_map(|label| child.strip_prefix(label));
    let rest = rests.find(|rest| rest.len() == DIGITS && rest.bytes().all(|b| b.is_ascii_digit()));
    rest?.parse().ok()
}

/// Returns the znode of the leader, which has the lowest sequence number.
fn least(children: &[String]) -> Option<&String> {
    let numbered = children.iter().filter_map(|child| Some((number(child)?, child)));
    numbered.min().map(|(_, child)| child)
}

/// Returns a detector for the leader below `path`. While ZooKeeper is unreachable, the last known
/// leader is reported.
pub(crate) fn detector(ensemble: Arc<dyn Ensemble>, path: &str) -> Detector {
    let (found, leader) = watch::channel(None);
    let path = path.to_owned();
    drop(tokio::spawn(async move {
        tokio::select! {
            () = detect(ensemble, &path, &found) => {}
            () = found.closed() => {}
        }
    }));
    Detector::told(leader)
}

async fn detect(ensemble: Arc<dyn Ensemble>, path: &str, found: &watch::Sender<Option<Leader>>) {
    loop {
        match ensemble.connect().await {
            Ok(keeper) => {
                let ended = watch_leader(keeper, path, found).await;
                tracing::debug!(error = ?ended, "the session with ZooKeeper has ended");
            }
            Err(error) => tracing::warn!(%error, "cannot connect to ZooKeeper, retrying"),
        }
        sleep(PAUSE).await;
    }
}

/// Reports the leader until the session ends.
async fn watch_leader(
    keeper: Arc<dyn Keeper>,
    path: &str,
    found: &watch::Sender<Option<Leader>>,
) -> KeeperError {
    loop {
        let listing = match keeper.list(path).await {
            Ok(listing) => listing,
            Err(KeeperError::NoNode(_)) => {
                publish(None, found); // no master has created its znode yet
                sleep(PAUSE).await;
                continue;
            }
            Err(KeeperError::Lost) => {
                sleep(PAUSE).await;
                continue;
            }
            Err(error) => return error,
        };
        let leader = match least(&listing.children) {
            None => None,
            Some(child) => match keeper.get(&format!("{path}/{child}")).await {
                Ok(node) => node.and_then(|node| read(child, &node.data)),
                Err(KeeperError::Lost) => {
                    sleep(PAUSE).await;
                    continue;
                }
                Err(error) => return error,
            },
        };
        publish(leader, found);
        listing.changed.await;
    }
}

/// Parses the content of a master's znode.
fn read(child: &str, data: &[u8]) -> Option<Leader> {
    let read = || {
        let info = mesos_api::MasterInfo::from_json(data).ok()?;
        Leader::of(MasterInfo::try_from(info).ok()?)
    };
    let leader = child.starts_with(LABEL).then(read).flatten();
    if leader.is_none() {
        tracing::warn!(znode = child, "cannot parse the znode of the leading master");
    }
    leader
}

#[cfg(test)]
mod tests {
    use state::zookeeper::SimulatedEnsemble;

    use super::*;

    async fn announced(ensemble: &SimulatedEnsemble, id: &str, address: &str) -> Candidacy {
        let info = MasterInfo {
            id: id.to_owned(),
            hostname: "host".to_owned(),
            address: address.to_owned(),
            version: "1.11.0".to_owned(),
            takes_requests: false,
        };
        let contest = ZooKeeperContest::new(ensemble.clone(), "/mesos");
        contest.announce(&info).await.expect("zookeeper is there")
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_master_removes_its_previous_znode() {
        let ensemble = SimulatedEnsemble::new(SESSION_TIMEOUT);
        let former = ensemble.client();
        let mut first = announced(&former, "1", "10.0.0.1:5050").await;
        assert_eq!(first.decided().await, Standing::Leading);
        let mut other = announced(&ensemble.client(), "2", "10.0.0.2:5050").await;
        former.cut();
        let gone = Instant::now();
        let _again = announced(&ensemble.client(), "3", "10.0.0.1:5050").await;
        // The next master becomes the leader without waiting for the session timeout.
        assert_eq!(other.decided().await, Standing::Leading);
        assert!(gone.elapsed() < SESSION_TIMEOUT / 10);
    }

    #[test]
    fn lowest_sequence_number_leads() {
        let children =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let all = children(&[
            "log_replicas",
            "json.info_0000000012",
            "json.info_0000000007",
            "info_0000000009",
            "json.info_7",
            "json.info_000000000x",
        ]);
        assert_eq!(least(&all).unwrap(), "json.info_0000000007");
        assert_eq!(
            least(&children(&["0000000003", "json.info_0000000004"])).unwrap(),
            "0000000003"
        );
        assert_eq!(least(&children(&["log_replicas"])), None);
    }

    #[test]
    fn znode_of_mesos_is_parsed() {
        let data = br#"{"address":{"hostname":"localhost","ip":"127.0.0.1","port":15060},
            "capabilities":[{"type":"AGENT_UPDATE"},{"type":"SOMETHING_LATER"}],
            "hostname":"localhost","id":"5ef9","ip":16777343,"pid":"master@127.0.0.1:15060",
            "port":15060,"version":"1.12.0"}"#;
        let leader = read("json.info_0000000001", data).unwrap();
        assert_eq!(leader.pid.to_string(), "master@127.0.0.1:15060");
        assert_eq!(leader.info.unwrap().hostname, "localhost");
        assert_eq!(read("json.info_0000000001", b"{}"), None);
        assert_eq!(read("info_0000000001", data), None);
    }

    #[test]
    fn znode_matches_that_of_mesos() {
        let info = MasterInfo {
            id: "5ef9".to_owned(),
            hostname: "localhost".to_owned(),
            address: "127.0.0.1:15060".to_owned(),
            version: "1.11.0".to_owned(),
            takes_requests: false,
        };
        let data: Vec<u8> = mesos_api::MasterInfo::from(&info).to_json().into();
        let text = String::from_utf8(data.clone()).unwrap();
        for part in ["\"ip\":16777343", "\"pid\":\"master@127.0.0.1:15060\"", "\"port\":15060"] {
            assert!(text.contains(part), "{text}");
        }
        assert_eq!(read("json.info_0000000001", &data).unwrap().info, Some(info));
    }
}
