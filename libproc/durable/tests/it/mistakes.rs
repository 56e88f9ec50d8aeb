//! The usual mistakes with `#[entity]` and `#[actor]`. Each one causes one error, at the user's line, which says what
//! to do.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use test_rig::built::{libraries, rustc};

/// Marks the line of the expected error.
const HERE: &str = "// here";
/// Precedes each program.
const BEFORE: &str = "
use durable::libproc::{self, AsyncContext, prelude::{Context, Node, Pid}};
use durable::prelude::*;
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Cart { items: Vec<String> }
struct Raw;
";

/// Programs, and parts of their errors. Each program also uses what it declares.
const MISTAKES: &[(&str, &str)] = &[
    (
        "#[entity] impl Cart {
            pub fn pay(&self, cx: &Cx<Self>) { cx.me().charge(); }
            #[step(timeout = \"10 minutes\")] // here
            async fn charge() -> Result<(), String> { Ok(()) }
        }",
        "expected a duration",
    ),
    (
        "#[entity] impl Cart {
            #[step(concurrency = 0)] // here
            async fn charge() -> Result<(), String> { Ok(()) }
        }",
        "from 1 to 1000",
    ),
    (
        "#[entity] impl Cart {
            #[step(cancelable)] // here
            async fn charge() -> Result<(), String> { Ok(()) }
        }",
        "unknown option: expected `timeout",
    ),
    (
        "#[entity] impl Cart {
            #[step(cpus = 4, mem = 2048)] // here
            async fn render() -> Result<(), String> { Ok(()) }
        }",
        "expected a size",
    ),
    (
        "#[entity] impl Cart {
            #[step(concurrency = 500, cpus = 0.5)] // here
            async fn render() -> Result<(), String> { Ok(()) }
        }",
        "at most 400 workers",
    ),
    (
        "#[entity] impl Cart {
            #[offers] // here
            fn choose(&self, offers: durable::tasks::Offers) {}
        }",
        "write this method as `#[offers]",
    ),
    (
        "#[entity] impl Cart {}
        fn app() -> App { App::new(\"shop\").scheduler::<Cart>(\"main\") } // here",
        "chooses no offers",
    ),
    (
        "#[entity(publishes = u8)] impl Cart {
            #[tick(every = \"1ms\")] // here
            fn advance(&mut self) {}
        }",
        "from 10 ms",
    ),
    (
        "#[entity(publishes = u8)] impl Cart {
            #[tick(every = \"1s\")]
            fn advance(&mut self, by: u8) {} // here
        }",
        "a tick has no caller",
    ),
    (
        "#[entity] impl Cart {
            #[subscription] // here
            pub fn join(&self) {}
        }
        async fn call(c: Client) { c.get::<Cart>(\"a\").join().await.ok(); }",
        "a subscription needs the type of its events",
    ),
    (
        "#[entity] impl Cart {
            pub fn add(&self, cx: &Cx<Self>) { cx.publish(1) } // here
        }",
        "has no type of events",
    ),
    (
        "#[entity(publishes = Raw)] // here
        impl Cart { #[subscription] pub fn join(&self, cx: &Cx<Self>) { cx.broadcast(Raw) } }",
        "cannot be sent",
    ),
    (
        "#[entity(publishes = u8)] impl Cart {
            #[subscription]
            pub fn join(&self) -> Result<(), String> { Ok(()) } // here
        }",
        "a subscription is refused with a status",
    ),
    (
        "#[entity(publishes = u8)] impl Cart {
            #[subscription] pub fn join(&self) {}
            fn call(&self, cx: &Cx<Self>) { cx.me().join(); } // here
        }",
        "no method named `join`",
    ),
    (
        "#[entity] impl Cart {
            pub fn wait(&self, cx: &Cx<Self>) -> durable::Promise<u8> { todo!() } // here
        }",
        "a method returns its promise as `Result<Promise<T, E>, E>`",
    ),
    (
        "#[entity] impl Cart {
            pub fn wait(&self, cx: &Cx<Self>) -> Result<durable::Promise<u8>, String> { todo!() } // here
        }",
        "with one error type",
    ),
    (
        "type Waiter = durable::Promise<u8>;
        #[entity] impl Cart {
            pub fn wait(&self, cx: &Cx<Self>) -> Result<Waiter, Failure> { todo!() } // here
        }",
        "without an alias",
    ),
    (
        "#[entity(transient(world))] // here
        impl Cart {}",
        "no field `world`",
    ),
    (
        "#[entity(indexes(MISSING))] // here
        impl Cart {}",
        "cannot find value `MISSING`",
    ),
    (
        "const A: durable::Index<Cart, ((), ())> = durable::Index::new(\"a\", |_| None);
        #[entity(indexes(A, A))] // here
        impl Cart {}",
        "two indexes have the same name",
    ),
    (
        "#[entity] impl Cart {
            pub async fn add(&mut self, item: String) { self.items.push(item) } // here
        }
        async fn call(c: Client) -> Result<(), Failure> { c.get::<Cart>(\"a\").add(String::new()).await }",
        "methods of entities cannot wait: use a `#[step]`",
    ),
    (
        "#[entity] impl Cart {
            pub fn add(&mut self, item: &str) { self.items.push(item.into()) } // here
        }
        async fn call(c: Client) -> Result<(), Failure> { c.get::<Cart>(\"a\").add(\"pear\").await }",
        "an argument is sent between machines, so it cannot borrow: use an owned type such as `String`",
    ),
    (
        "#[entity] impl Cart {
            pub fn items(&self) -> &[String] { &self.items } // here
        }",
        "a reply is sent between machines, so it cannot borrow",
    ),
    (
        "#[entity] impl Cart {
            pub fn add(&mut self, raw: Raw) {} // here
            pub fn remove(&mut self, cx: &Cx<Self>, raw: Raw) { cx.me().add(raw); }
        }
        async fn call(c: Client) -> Result<(), Failure> { c.get::<Cart>(\"a\").add(Raw).await }",
        "`Raw` cannot be sent as an argument: add `#[derive(Clone, serde::Serialize, serde::Deserialize)]`",
    ),
    (
        "#[entity] impl Cart {
            pub fn get(&self) -> Raw { Raw } // here
        }
        async fn call(c: Client) -> Result<Raw, Failure> { c.get::<Cart>(\"a\").get().await }",
        "`Raw` cannot be sent as a reply",
    ),
    (
        "#[entity] impl Cart {
            pub fn parse(&self, text: String) -> std::io::Result<u8> { Ok(1) } // here
        }",
        "cannot be sent as a reply",
    ),
    (
        "#[derive(serde::Serialize, serde::Deserialize)] struct Order;
        #[entity]
        impl Order { // here
            pub fn add(&mut self, cx: &Cx<Self>) { cx.me().get(); }
            pub fn get(&self) -> u8 { 1 }
        }
        fn app() -> App { App::new(\"a\").entity::<Order>() }
        async fn call(c: Client) -> Result<u8, Failure> { c.get::<Order>(\"a\").get().await }",
        "the trait `Default` is not implemented for `Order`",
    ),
    (
        "impl Cart { pub fn clear(&mut self) {} }
        fn app() -> App { App::new(\"a\").entity::<Cart>() } // here",
        "`Cart` is not an entity: add `#[entity]` to the `impl` block",
    ),
    (
        "#[entity] // here
        struct Order;",
        "`#[entity]` belongs on the `impl` block",
    ),
    (
        "#[entity] impl Cart {
            pub fn clear(&mut self, cx: &mut Cx<Self>) {} // here
        }",
        "the context of a method is `&Cx<Self>`",
    ),
    (
        "#[entity] impl Cart {
            pub fn add(&mut self, item: impl Into<String>) {} // here
        }
        async fn call(c: Client) -> Result<(), Failure> { c.get::<Cart>(\"a\").add(\"pear\").await }",
        "cannot be generic: use a concrete type",
    ),
    (
        "#[entity] impl Cart {
            pub fn pay(&mut self, cx: &Cx<Self>) { cx.me().charge(); }
            #[step] async fn charge(&self, step: Step) -> Result<(), String> { Ok(()) } // here
        }",
        "a step runs beside the methods of its entity, so it cannot have `self`",
    ),
    (
        "#[entity] impl Cart {
            pub fn pay(&mut self, cx: &Cx<Self>) { cx.me().charge().then(cx.me().paid()); }
            #[step] async fn charge(step: Step) -> bool { true } // here
            fn paid(&mut self, #[reply] ok: bool) {}
        }",
        "a step is repeated until it succeeds: return a `Result`",
    ),
    (
        "#[entity] impl Cart {
            pub fn pay(&mut self, cx: &Cx<Self>) { cx.me().charge(); }
            async fn charge(step: Step) -> Result<(), String> { Ok(()) } // here
        }",
        "add `#[step]`",
    ),
    (
        "#[entity] impl Cart {
            pub fn count(&self) -> usize { 1 }
            pub fn ask(&self, cx: &Cx<Self>) { cx.me().count().then(cx.me().counted()); } // here
            fn counted(&mut self, #[reply] count: bool) {}
        }",
        "this method cannot receive the reply: give it an argument `#[reply] reply: usize`",
    ),
    (
        "#[entity] impl Cart {
            pub fn clear(&mut self, cx: &Cx<Self>) {
                cx.me().cleared(); // here
            }
            fn cleared(&mut self, #[reply] done: ()) {}
        }",
        "unused `Then` that must be used",
    ),
    (
        "#[entity(event = String)] // here
        impl Cart { pub fn add(&self, cx: &Cx<Self>, item: String) { cx.keep(item) } }",
        "add `fn apply(&mut self, event: …)`",
    ),
    (
        "#[entity(name = \"cart\")] // here
        impl Cart {}",
        "unknown option: expected `kind = …`",
    ),
    (
        "#[libproc::actor] impl Cart {
            async fn add(&mut self, ctx: &mut Context<Self>) {} // here
        }
        fn call(node: &Node, to: &Pid<CartProtocol>) { node.at(to).add().tell() }",
        "an `async` method takes `&AsyncContext<Self>`",
    ),
    (
        "#[libproc::actor] impl Cart {
            async fn add(&mut self, ctx: &AsyncContext<Self>, raw: Raw) {} // here
        }
        fn call(node: &Node, to: &Pid<CartProtocol>) { node.at(to).add(Raw).tell() }",
        "`Raw` cannot be sent as an argument",
    ),
    (
        "#[libproc::actor] impl Cart {
            fn take(self) {} // here
        }",
        "the state outlives a message: use `&mut self`",
    ),
];

/// Compiles a program with these crates. Returns the lines with errors.
fn errors(code: &str, durable: &Path, serde: &Path) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let source = format!(
        "#![deny(unused_must_use)] #![allow(dead_code, unused_imports, unused_variables)]{BEFORE}{code}"
    );
    fs::write(directory.path().join("a.rs"), source).unwrap();
    let compiled = rustc()
        .args([
            "--edition=2024",
            "--crate-type=lib",
            "--emit=metadata",
            "--error-format=short",
            "a.rs",
        ])
        .arg(format!("--extern=durable={}", durable.display()))
        .arg(format!("--extern=serde={}", serde.display()))
        .current_dir(directory.path())
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&compiled.stderr);
    let is_error = |line: &&str| line.contains("error") && !line.starts_with("error: aborting");
    output
        .lines()
        .filter(is_error)
        .filter(|line| !line.starts_with("For more"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn each_mistake_causes_one_error_at_its_line() {
    let [durables, serdes] = ["durable", "serde"].map(|name| libraries(name, "rlib"));
    // Earlier builds may have left crates that do not fit each other.
    let mut pairs =
        durables.iter().flat_map(|durable| serdes.iter().map(move |serde| (durable, serde)));
    let right = "#[entity] impl Cart { pub fn add(&mut self, item: String) {} }";
    let (durable, serde) =
        pairs.find(|(a, b)| errors(right, a, b).is_empty()).expect("a right program compiles");
    let mut wrong = String::new();
    for (code, expected) in MISTAKES {
        let line =
            BEFORE.lines().count() + 1 + code.lines().position(|line| line.contains(HERE)).unwrap();
        let found = errors(code, durable, serde);
        if !matches!(&found[..], [one] if one.starts_with(&format!("a.rs:{line}:")) && one.contains(expected))
        {
            let _ = writeln!(
                wrong,
                "{code}\nexpected in line {line}: {expected}\nfound: {}\n",
                found.join("\n")
            );
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}
