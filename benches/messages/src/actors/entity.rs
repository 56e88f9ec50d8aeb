//! Requests to entities compared with requests to processes, on the same node and on another one;
//! and a node that joins a cluster of fifty.

use std::io;
use std::time::Duration;

use entities::{Entities, Entity, On, Scope, Store};
use libproc::prelude::*;
use serde::{Deserialize, Serialize};
use state::MemoryStorage;

use crate::measure::reading::{Each, Reading};
use message_patterns::stage::{Clock, Load, each, warmed};

/// Number of requests of each kind, one at a time.
const ASKS: u64 = 50_000;
/// Number of entities, which are addressed in turn.
const ENTITIES: u64 = 100;
/// Number of nodes before another one joins.
const NODES: u64 = 50;

protocol! {
    /// Messages of the entity.
    protocol Answering { message Question { number: u64 } -> u64; }
}

#[derive(Default, Serialize, Deserialize)]
struct Answerer;

impl Entity for Answerer {
    const KIND: &'static str = "answerer";
    type Protocol = Answering;
    type Event = ();
    fn apply(&mut self, (): ()) {}
}

impl On<Question> for Answerer {
    fn on(&mut self, Question { number }: Question, _: &mut Scope<'_, Self>) -> u64 {
        number
    }
}

/// A process that answers like the entity.
struct Plain;

impl Actor for Plain {
    type Context = Context<Self>;
}

impl Process for Plain {
    type Protocol = Answering;
}

impl Handler<Question> for Plain {
    type Result = u64;
    fn handle(&mut self, Question { number }: Question, _: &mut Context<Self>) -> u64 {
        number
    }
}

async fn ask_process(node: &Node, plain: &Pid<Answering>, asks: u64) -> io::Result<Each> {
    let clock = Clock::start();
    for number in 0..asks {
        let asked = node.ask(plain, Question { number }).await;
        asked.map_err(io::Error::other)?;
    }
    Ok(each(&clock.stop(), asks))
}

async fn ask_entities(entities: &Entities<Answerer>, asks: u64) -> io::Result<Each> {
    let keys: Vec<String> = (0..ENTITIES).map(|key| key.to_string()).collect();
    for key in &keys {
        entities.ask(key, Question { number: 0 }).await?; // starts the entity before the measurement
    }
    let clock = Clock::start();
    for (number, key) in (0..asks).zip(keys.iter().cycle()) {
        entities.ask(key, Question { number }).await?;
    }
    Ok(each(&clock.stop(), asks))
}

pub(super) fn run(load: Load) -> io::Result<Vec<Reading>> {
    warmed(load, async |node, load| {
        let asks = load.of(ASKS);
        node.cluster([]).map_err(io::Error::other)?;
        let store = Store::with(node, MemoryStorage::default());
        let here = store.host::<Answerer>()?;
        let plain = node.spawn("plain", Plain);
        let other = Node::builder().workers(1).seeds([node.address()]);
        let other = other.bind("127.0.0.1:0").await?;
        let there = Entities::<Answerer>::of(&other);
        let far: Pid<Answering> = plain.to_string().parse().map_err(io::Error::other)?;
        let readings = vec![
            Reading::time("process-ask", "ask", ask_process(node, &plain, asks).await?),
            Reading::time("entity-ask", "ask", ask_entities(&here, asks).await?),
            Reading::time("process-ask-remote", "ask", ask_process(&other, &far, asks).await?),
            Reading::time("entity-ask-remote", "ask", ask_entities(&there, asks).await?),
        ];
        other.shutdown().await;
        Ok(readings)
    })
}

pub(super) fn join(load: Load) -> io::Result<Vec<Reading>> {
    libproc::run(async {
        let others = load.of(NODES) as usize;
        let first = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        first.cluster([]).map_err(io::Error::other)?;
        let mut nodes = vec![first];
        let seed = [nodes[0].address()];
        for _ in 1..others {
            let node = Node::builder().workers(1).seeds(seed);
            nodes.push(node.bind("127.0.0.1:0").await?);
        }
        for node in &nodes {
            node.members_when(|members| members.len() == others).await;
        }
        // Wait until the existing nodes have finished exchanging their state.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let clock = Clock::start();
        let new = Node::builder().workers(1).seeds(seed);
        let new = new.bind("127.0.0.1:0").await?;
        new.members_when(|members| members.len() > others).await;
        let sees = each(&clock.stop(), 1);
        for node in &nodes {
            node.members_when(|members| members.len() > others).await;
        }
        let is_seen = each(&clock.stop(), 1);
        for node in nodes.iter().chain([&new]) {
            node.shutdown().await;
        }
        Ok(vec![
            Reading::time("join-sees-all", "join", sees),
            Reading::time("join-seen-by-all", "join", is_seen),
        ])
    })
}
