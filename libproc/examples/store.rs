//! A key-value store in its own OS process, and what its client observes when it ends.
//!
//! The program starts itself a second time as the server, so that two nodes communicate.
//!
//!     cargo run -p libproc --example store

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use libproc::prelude::*;

protocol! {
    /// Messages to the store.
    pub protocol Storing {
        /// Stores a value and returns the previous one.
        message Put { key: String, value: String } -> Option<String>;
        /// Returns the value, if there is one.
        message Get { key: String } -> Option<String>;
        /// Notifies `watcher` of every change from now on. Returns the number of keys.
        message Watch { watcher: Pid<Watching> } -> u64;
        /// Stops the store.
        message Close {};
    }
}

protocol! {
    /// Messages to a watcher.
    pub protocol Watching {
        /// A key has a new value.
        message Changed { key: String, value: String };
    }
}

/// Keeps all values in memory.
#[derive(Default)]
struct Store {
    values: BTreeMap<String, String>,
    watchers: Vec<Pid<Watching>>,
}

impl Actor for Store {
    type Context = Context<Self>;
}

impl Process for Store {
    type Protocol = Storing;
}

impl Handler<Put> for Store {
    type Result = Option<String>;
    fn handle(&mut self, Put { key, value }: Put, ctx: &mut Context<Self>) -> Option<String> {
        for watcher in &self.watchers {
            let (key, value) = (key.clone(), value.clone());
            ctx.tell(watcher, Changed { key, value });
        }
        self.values.insert(key, value)
    }
}

impl Handler<Get> for Store {
    type Result = Option<String>;
    fn handle(&mut self, Get { key }: Get, _: &mut Context<Self>) -> Option<String> {
        self.values.get(&key).cloned()
    }
}

impl Handler<Watch> for Store {
    type Result = u64;
    fn handle(&mut self, Watch { watcher }: Watch, ctx: &mut Context<Self>) -> u64 {
        ctx.link(&watcher); // to remove the watcher when it exits
        self.watchers.push(watcher);
        self.values.len() as u64
    }
}

impl Handler<Exited> for Store {
    type Result = ();
    fn handle(&mut self, Exited { upid, .. }: Exited, _: &mut Context<Self>) {
        self.watchers.retain(|watcher| *watcher.upid() != upid);
    }
}

impl Handler<Close> for Store {
    type Result = ();
    fn handle(&mut self, _: Close, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// Prints changes until the store exits.
struct Watcher {
    store: Pid<Storing>,
}

impl Actor for Watcher {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.link(&self.store);
    }
}

impl Process for Watcher {
    type Protocol = Watching;
}

impl Handler<Changed> for Watcher {
    type Result = ();
    fn handle(&mut self, Changed { key, value }: Changed, _: &mut Context<Self>) {
        println!("watcher: {key} is {value}");
    }
}

impl Handler<Exited> for Watcher {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        println!("watcher: {} has {reason}", upid.id());
        ctx.stop();
    }
}

/// Runs the server: prints its address and waits until the store is closed.
async fn serve() -> std::io::Result<()> {
    let node = Node::bind("127.0.0.1:0").await?;
    let store = node.spawn("store", Store::default());
    println!("{store}");
    node.exit_of(&store).await;
    node.shutdown().await;
    Ok(())
}

/// Starts the server and reads the address that it prints.
fn start_server() -> std::io::Result<(Child, Pid<Storing>)> {
    let mut server =
        Command::new(std::env::current_exe()?).arg("serve").stdout(Stdio::piped()).spawn()?;
    let output = server.stdout.take();
    let output = output.ok_or_else(|| std::io::Error::other("the server has no output"))?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line)?;
    let store = line.trim().parse().map_err(std::io::Error::other)?;
    Ok((server, store))
}

async fn put(node: &Node, store: &Pid<Storing>, key: &str, value: &str) {
    let (key, value) = (key.to_owned(), value.to_owned());
    match node.ask(store, Put { key, value }).await {
        Ok(before) => println!("client: put, before it was {before:?}"),
        Err(error) => println!("client: not put: {error}"),
    }
}

async fn talk() -> std::io::Result<()> {
    let (mut server, store) = start_server()?;
    println!("client: the store runs in process {}", server.id());
    let node = Node::bind("127.0.0.1:0").await?;
    let watcher = node.spawn("watcher", Watcher { store: store.clone() });
    let watching = node.exit_of(&watcher);
    // Addresses can be sent in messages.
    let keys = node.ask(&store, Watch { watcher }).await;
    println!("client: it has {keys:?} keys");
    put(&node, &store, "river", "Caroni").await;
    put(&node, &store, "river", "Orinoco").await;
    let key = "river".to_owned();
    let river = node.ask(&store, Get { key }).await;
    println!("client: the river is {river:?}");
    node.tell(&store, Close {});
    watching.await;
    put(&node, &store, "river", "Amazon").await;
    node.shutdown().await;
    server.wait()?;
    Ok(())
}

fn main() -> std::io::Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("serve") => libproc::run(serve()),
        _ => libproc::run(talk()),
    }
}
