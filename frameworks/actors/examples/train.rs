//! The program with which the README of this crate begins: a parameter server, and a team of trainers.
#![allow(unreachable_pub, reason = "as a user writes it")]

use actors::app::*;

struct Server(f64);

#[actor]
impl Server {
    #[spawn]
    fn new() -> Self {
        Self(0.0)
    }

    pub fn pull(&self) -> f64 {
        self.0
    }

    pub fn push(&mut self, gradient: f64) {
        self.0 -= gradient / 24.0
    }
}

struct Trainer(u32, Pid<ServerProtocol>);

#[actor]
impl Trainer {
    #[spawn(cpus = 1)]
    fn new(rank: u32, server: Pid<ServerProtocol>) -> Self {
        Self(rank, server)
    }

    pub async fn step(&mut self, cx: &AsyncContext<Self>) -> Result<f64, Failure> {
        Ok(cx.cluster().at(&self.1).pull().await? - f64::from(self.0))
    }
}

fn main() -> actors::Result {
    App::new("train").actor::<Server>().actor::<Trainer>().run(async |cluster| {
        let server = cluster.spawn_actor(Server::remote()).await?;
        let trainers = (0..12).map(|rank| Trainer::remote(rank, server.clone()));
        let team = cluster.spawn_team(trainers).await?;
        for _ in 0..20 {
            let sum: Result<f64, _> = team.all().step().await?.into_iter().sum();
            cluster.at(&server).push(sum?).await?;
        }
        println!("the weight is {:.2}", cluster.at(&server).pull().await?);
        Ok(())
    })
}
