//! Tests leader election of several masters with a simulated ZooKeeper.

use std::time::Duration;

use ::master::Options;
use api::agent::{Registered, Reregistered};
use api::master::Register;
use election::{Detector, HostPort, Leadership, Masters, WhoLeads, ZooKeeperContest};
use libproc::{Node, Pid, Upid};
use state::zookeeper::{SimulatedEnsemble, ZooKeeperStorage};
use state::{MemoryStorage, State};
use test_rig::assert_contains;
use test_rig::http::get;
use types::AgentId;

use crate::world::*;

const PATH: &str = "/mesos";
const TIMEOUT: Duration = Duration::from_secs(10);

/// A master and its connection to ZooKeeper.
struct Candidate {
    node: Node,
    zookeeper: SimulatedEnsemble,
}

impl Candidate {
    async fn start(ensemble: &SimulatedEnsemble, state: &State, seed: u64) -> Candidate {
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let zookeeper = ensemble.client();
        let contest = ZooKeeperContest::new(zookeeper.clone(), PATH);
        let options = Options { seed: Some(seed), ..options() };
        ::master::stand(&node, options, contest, state.clone());
        Candidate { node, zookeeper }
    }

    async fn leadership(&self) -> Leadership {
        let upid = Upid::new(election::ELECTION, self.node.address()).unwrap();
        let leader_announcer: Pid<election::Electing> = Pid::assume(upid);
        self.node.ask(&leader_announcer, WhoLeads {}).await.unwrap()
    }

    async fn leads(&self) -> bool {
        self.leadership().await.is_me
    }

    fn place(&self) -> HostPort {
        let address = self.node.address();
        HostPort { host: address.ip().to_string(), port: address.port() }
    }
}

/// Waits until one of the masters leads. Checks that there are never two leaders.
async fn leader_of<'a>(candidates: &[&'a Candidate]) -> &'a Candidate {
    for _ in 0..10_000 {
        let mut leaders = Vec::new();
        for candidate in candidates {
            if candidate.leads().await {
                leaders.push(*candidate);
            }
        }
        assert!(leaders.len() < 2, "two masters lead");
        if let Some(leader) = leaders.pop() {
            return leader;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("nobody leads");
}

struct Three {
    ensemble: SimulatedEnsemble,
    state: State,
    masters: Vec<Candidate>,
}

/// Runs a test with three masters on one node, in virtual time.
fn three<F: Future<Output = ()>>(test: impl FnOnce(Three) -> F) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build();
    tokio::task::LocalSet::new().block_on(&runtime.unwrap(), run(test));
}

/// Runs a test with three masters on nodes of their own, in real time.
fn three_nodes<F: Future<Output = ()>>(test: impl FnOnce(Three) -> F) {
    let ended = libproc::run_alone(async {
        run(test).await;
        Ok(())
    });
    ended.unwrap();
}

async fn run<F: Future<Output = ()>>(test: impl FnOnce(Three) -> F) {
    let ensemble = SimulatedEnsemble::new(TIMEOUT);
    let state = State::new(ZooKeeperStorage::new(ensemble.client(), "/mesos/registry"));
    let mut masters = Vec::new();
    for seed in 0..3 {
        masters.push(Candidate::start(&ensemble, &state, seed * 1_000).await);
    }
    let nodes: Vec<Node> = masters.iter().map(|master| master.node.clone()).collect();
    test(Three { ensemble, state, masters }).await;
    for node in nodes {
        node.shutdown().await;
    }
}

impl Three {
    fn all(&self) -> Vec<&Candidate> {
        self.masters.iter().collect()
    }

    /// Returns the other masters.
    fn others(&self, than: &Candidate) -> Vec<&Candidate> {
        let address = than.node.address();
        self.masters.iter().filter(|master| master.node.address() != address).collect()
    }

    fn places(&self) -> Vec<HostPort> {
        self.masters.iter().map(Candidate::place).collect()
    }
}

#[test]
fn all_masters_know_the_leader() {
    three(|three| async move {
        let leader = leader_of(&three.all()).await.node.address().to_string();
        tokio::time::sleep(Duration::from_secs(1)).await;
        for master in &three.masters {
            let told = master.leadership().await.leader.unwrap();
            assert_eq!(told.address, leader);
        }
        let znodes = three.ensemble.children(PATH);
        let announced: Vec<_> =
            znodes.keys().filter(|name| name.starts_with("json.info_")).collect();
        assert_eq!(announced.len(), 3, "{announced:?}");
        assert_eq!(announced[0], "json.info_0000000000");
    });
}

#[test]
fn partitioned_leader_steps_down_before_the_next_election() {
    three(|three| async move {
        let leader = leader_of(&three.all()).await;
        let cut_at = tokio::time::Instant::now();
        leader.zookeeper.cut();
        while leader.leads().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let stepped_down = cut_at.elapsed();
        assert!(stepped_down < TIMEOUT, "{stepped_down:?}");
        for other in three.others(leader) {
            assert!(!other.leads().await);
        }
        // It joins again as the last candidate. The next one leads.
        let next = leader_of(&three.all()).await;
        assert_ne!(next.node.address(), leader.node.address());
    });
}

#[test]
fn short_disconnection_changes_nothing() {
    three(|three| async move {
        let leader = leader_of(&three.all()).await;
        leader.zookeeper.cut();
        tokio::time::sleep(TIMEOUT / 4).await;
        leader.zookeeper.mend();
        for _ in 0..300 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert!(leader.leads().await);
        }
    });
}

#[test]
fn agents_register_with_next_leader() {
    three_nodes(|three| async move {
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let mut detector = Detector::of_list(three.places(), &node);
        let first = detector.found().await;
        let mut agent = AgentStand::start(&node, "agent", Mute::No).await;
        let register =
            Register { info: agent_info(), agent: agent.pid.clone(), version: "1".to_owned() };
        agent.say(&first.pid, register);
        let id: AgentId = agent.expect::<Registered>().await.agent_id;
        let leader = leader_of(&three.all()).await;
        assert_eq!(leader.node.address(), first.pid.upid().address());
        leader.zookeeper.expire();
        detector.miss();
        let second = detector.other_than(Some(&first)).await;
        let second = match second {
            Some(second) => second,
            None => detector.found().await,
        };
        assert_ne!(second.pid, first.pid);
        let reregister = api::master::Reregister {
            info: types::AgentInfo { id: Some(id.clone()), ..agent_info() },
            agent: agent.pid.clone(),
            version: "1".to_owned(),
            frameworks: vec![],
            executors: vec![],
            tasks: vec![],
            claim: None,
            conversions: vec![],
        };
        agent.say(&second.pid, reregister);
        assert_eq!(agent.skip_to::<Reregistered>().await.agent_id, id);
        let mut names = three.state.names().await.unwrap();
        names.retain(|name| !name.starts_with("changes/"));
        assert_eq!(names, [format!("agents/{id}"), "registry".to_owned()]);
        node.shutdown().await;
    });
}

#[test]
fn standby_redirects_to_leader_or_returns_503() {
    three_nodes(|three| async move {
        let leader = leader_of(&three.all()).await;
        let to = leader.node.address();
        let standby = three.others(leader)[0];
        while standby.leadership().await.leader.is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let here = standby.node.address();
        for (path, target) in [
            ("/state", "/state"),
            ("/master/state?x=1", "/master/state?x=1"),
            ("/api/v1/scheduler", "/api/v1/scheduler"),
            ("/", "/"),
            ("/redirect", ""),
            ("/master/redirect", ""),
        ] {
            let answer = get(here, path).await;
            assert_eq!(answer.status, 307, "{path}");
            assert_eq!(answer.headers["location"], format!("//{to}{target}"));
        }
        assert_eq!(get(here, "/health").await.status, 200);
        assert_eq!(get(here, "/version").await.status, 200);
        for (node, leads) in [(here, "0"), (to, "1")] {
            let elected = "/metrics/snapshot?prefix=master/elected&jsonp=f";
            let script = get(node, elected).await;
            let number = format!("f({{\"master/elected\":{leads}");
            assert_contains!(script.text(), &number);
            assert_contains!(script.head, "Content-Type: text/javascript");
            // A sum over all masters counts each agent once.
            let page = get(node, "/metrics").await.text().to_owned();
            assert_contains!(page, &format!("tepui_master_leader {leads}"));
            assert_eq!(page.contains("tepui_agents"), leads == "1", "{page}");
        }
        let answer = get(to, "/redirect").await;
        assert_eq!(answer.status, 307);
        assert_eq!(answer.headers["location"], format!("//{to}"));
        assert_eq!(get(to, "/state").await.status, 200);
        // No leader can be elected.
        let alone = SimulatedEnsemble::new(TIMEOUT);
        alone.set_down(true);
        let state = State::new(MemoryStorage::default());
        let lonely = Candidate::start(&alone, &state, 9).await;
        assert_eq!(get(lonely.node.address(), "/state").await.status, 503);
        lonely.node.shutdown().await;
    });
}

#[test]
fn master_list_is_parsed_and_printed() {
    three_nodes(|three| async move {
        let list: Vec<String> = three.places().iter().map(HostPort::to_string).collect();
        let masters: Masters = list.join(",").parse().unwrap();
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let mut detector = Detector::of(&masters, &node).await.unwrap();
        let leader = leader_of(&three.all()).await;
        let found = detector.found().await;
        assert_eq!(found.pid.upid().address(), leader.node.address());
        assert_eq!(found.info.unwrap().address, leader.node.address().to_string());
        node.shutdown().await;
    });
}
