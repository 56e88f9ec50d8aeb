//! Messages lost because a connection broke or could not be established are reported as dead
//! letters, with reason, receiver, sender and name.

use std::time::Duration;

use crate::common::dead;
use libproc::prelude::*;
use libproc::sim::{History, history, simulation_in_steps, turmoil};
use libproc::{DeadLetter, DeadLetterOffice, DeadReason, Overflow};

/// Interval at which the simulated network advances.
const STEP: Duration = Duration::from_millis(10);
/// Maximum simulated time.
const LONG: Duration = Duration::from_secs(600);
/// Number of messages reported per broken connection.
const REPORTED: u64 = 1000;
/// Size of a message in bytes. A dozen of them exceed the window.
const PAGE: usize = 1 << 20;

protocol! {
    /// Messages to [`Reader`].
    pub protocol Reading {
        message Page { text: String };
        message Line { number: u64 };
    }
}

protocol! {
    /// Messages to a writer: the receiver, and the number of messages to send.
    pub protocol Writing {
        message Write { reader: Pid<Reading>, pages: u64 };
    }
}

/// A process whose mailbox is always full.
struct Reader;

impl Actor for Reader {
    type Context = Context<Self>;
}

impl Process for Reader {
    type Protocol = Reading;
    const CAPACITY: u32 = 0;
    const OVERFLOW: Overflow = Overflow::Block;
}

impl Handler<Page> for Reader {
    type Result = ();
    fn handle(&mut self, _: Page, _: &mut Context<Self>) {
        unreachable!("its mailbox is always full");
    }
}

impl Handler<Line> for Reader {
    type Result = ();
    fn handle(&mut self, _: Line, _: &mut Context<Self>) {
        unreachable!("its mailbox is always full");
    }
}

struct Writer;

impl Actor for Writer {
    type Context = Context<Self>;
}

impl Process for Writer {
    type Protocol = Writing;
}

impl Handler<Write> for Writer {
    type Result = ();
    fn handle(&mut self, Write { reader, pages }: Write, ctx: &mut Context<Self>) {
        for _ in 0..pages {
            let text = "x".repeat(PAGE);
            ctx.tell(&reader, Page { text });
        }
    }
}

async fn node_of(host: &str) -> std::io::Result<Node> {
    Node::builder().shed_load().bind(&format!("{}:5050", turmoil::lookup(host))).await
}

fn reader_of(host: &str) -> Pid<Reading> {
    let reader = format!("reader@{}:5050", turmoil::lookup(host));
    reader.parse().expect("a valid address")
}

/// Returns all reports until none arrives for one minute.
async fn heard(office: &mut Probe<DeadLetterOffice>) -> Vec<DeadLetter> {
    let mut all = Vec::new();
    let minute = Duration::from_secs(60);
    while let Ok(dead) = tokio::time::timeout(minute, office.receive::<DeadLetter>()).await {
        all.push(dead.message);
    }
    all
}

/// Messages wait for a full mailbox. Then all packets are lost until both sides time out, and further
/// messages fill the window of the connection.
fn cut_off(seed: u64) -> History {
    const PAGES: u64 = 12;
    let mut sim = simulation_in_steps(seed, LONG, STEP);
    let from: Upid =
        format!("writer@{}:5050", sim.lookup("writer")).parse().expect("a valid address");
    let there = from.clone();
    sim.client("reader", async move {
        let node = node_of("reader").await?;
        node.spawn("reader", Reader);
        let mut office = node.probe::<DeadLetterOffice>("office");
        node.report_dead_letters(&office.pid());
        let lost = heard(&mut office).await;
        assert!(!lost.is_empty(), "pages waited for room");
        for page in &lost {
            assert_eq!(page.reason, DeadReason::Disconnected);
            assert_eq!((page.to.id(), page.message.as_str()), ("reader", "Page"));
            assert_eq!(page.from.as_ref(), Some(&there));
        }
        assert_eq!(dead(&node, DeadReason::Disconnected), lost.len() as u64);
        Ok(())
    });
    sim.client("writer", async move {
        let node = node_of("writer").await?;
        let mut office = node.probe::<DeadLetterOffice>("office");
        node.report_dead_letters(&office.pid());
        let reader = reader_of("reader");
        let writer = node.spawn("writer", Writer);
        let write = Write { reader: reader.clone(), pages: PAGES };
        node.tell(&writer, write.clone());
        tokio::time::sleep(Duration::from_secs(5)).await;
        turmoil::hold("writer", "reader");
        node.tell(&writer, write);
        tokio::time::sleep(Duration::from_secs(1)).await;
        node.tell(&reader, Line { number: 1 });
        let lost = heard(&mut office).await;
        let (line, lost_pages) = lost.split_last().expect("the window is exceeded");
        assert!((1..PAGES as usize).contains(&lost_pages.len()), "{lost:?}");
        for page in lost_pages {
            let expected = DeadLetter {
                reason: DeadReason::Disconnected,
                to: reader.upid().clone(),
                from: Some(from.clone()),
                message: "Page".to_owned(),
            };
            assert_eq!(*page, expected);
        }
        assert_eq!((line.message.as_str(), &line.from), ("Line", &None));
        assert_eq!(dead(&node, DeadReason::Disconnected), lost.len() as u64);
        Ok(())
    });
    sim.run().expect("the simulation succeeds");
    history()
}

#[test]
fn messages_lost_with_a_connection_are_reported() {
    assert_eq!(cut_off(1), cut_off(1), "a seed replays");
}

#[test]
fn first_messages_for_unreachable_node_are_reported() {
    const LINES: u64 = 2500;
    let mut sim = simulation_in_steps(1, LONG, STEP);
    sim.host("reader", || async { std::future::pending().await });
    sim.client("writer", async {
        let node = node_of("writer").await?;
        let mut office = node.probe::<DeadLetterOffice>("office");
        node.report_dead_letters(&office.pid());
        let reader = reader_of("reader");
        for number in 0..LINES {
            node.tell(&reader, Line { number });
        }
        let lost = heard(&mut office).await;
        assert_eq!(lost.len() as u64, REPORTED);
        let expected = DeadLetter {
            reason: DeadReason::Unreachable,
            to: reader.upid().clone(),
            from: None,
            message: "Line".to_owned(),
        };
        assert!(lost.iter().all(|line| *line == expected), "{lost:?}");
        assert_eq!(dead(&node, DeadReason::Unreachable), LINES);
        Ok(())
    });
    sim.run().expect("the simulation succeeds");
}
