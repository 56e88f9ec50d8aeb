//! Programs without a cluster.

#![allow(unreachable_pub, reason = "as a user writes it")]

use crate::app::*;
use crate::{Limits, Result as MainResult};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Ledger {
    total: u32,
}

#[entity]
impl Ledger {
    pub fn record(&mut self, amount: u32) -> u32 {
        self.total += amount;
        self.total
    }
}

struct Counter(u32);

#[actor]
impl Counter {
    #[spawn(cpus = 500, mem = "2TB", gpus = 8, constraint = "hostname:UNIQUE")]
    fn new(start: String) -> Result<Self, std::num::ParseIntError> {
        start.parse().map(Counter)
    }

    fn divide(&mut self, by: u32) -> u32 {
        self.0 /= by;
        self.0
    }

    async fn save(&mut self, cx: &AsyncContext<Self>) -> Result<u32, Failure> {
        let half = cx.cluster().spawn_actor(counter(self.0)).await?;
        let half = cx.cluster().at(&half).divide(2).await?;
        cx.cluster().client().get::<Ledger>("all").record(half).await
    }
}

fn counter(start: u32) -> Remote<Counter> {
    Counter::remote(start.to_string())
}

fn run(app: App, main: impl AsyncFnOnce(Cluster) -> MainResult) {
    let mut limits = Limits::default();
    limits.retries.most = 1;
    let arguments = ["--store=memory:", "--listen=127.0.0.1:0", "own"].map(Into::into).to_vec();
    let program = app.actor::<Counter>().limits(limits);
    libproc::run_main(Box::pin(program.run_in_process(arguments, main))).unwrap();
}

#[test]
fn team_ignores_its_needs_and_member_restarts_after_a_panic() {
    run(App::new("test"), async |cluster| {
        let team = cluster.spawn_team([8, 12].map(counter)).await?;
        assert_eq!(team.all().divide(2).await?, [4, 6]);
        cluster.at(&team.pids()[0]).divide(0).await.unwrap_err();
        team.all().divide(2).tell();
        assert_eq!(team.all().divide(1).await?, [4, 3]);
        let empty = cluster.spawn_team([].map(counter)).await?;
        assert!(empty.all().divide(0).await?.is_empty());
        Ok(())
    });
}

#[test]
fn failed_spawn_names_its_reason() {
    run(App::new("test"), async |cluster| {
        let cases = [
            (Counter::remote("x".to_owned()), "its constructor failed: invalid digit"),
            (counter(1).mem("much"), "`mem` of counter"),
            (counter(1).cpus(-1), "`cpus` of counter"),
            (counter(1).cpus(2), "the members 0 and 1 of a team differ"),
        ];
        for (member, expected) in cases {
            let error = cluster.spawn_team([counter(1), member]).await.unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
        let unowned = Cluster::of(cluster.node()).spawn_actor(counter(1)).await;
        assert_eq!(unowned.unwrap_err(), SpawnError::NoParent);
        Ok(())
    });
}

#[test]
fn actor_reaches_its_child_and_the_entities_of_main() {
    run(App::new("test").entity::<Ledger>(), async |cluster| {
        cluster.client().get::<Ledger>("all").record(1).await?;
        let parent = cluster.spawn_actor(counter(8)).await?;
        assert_eq!(cluster.at(&parent).save().await??, 5);
        Ok(())
    });
}
