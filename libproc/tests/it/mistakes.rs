//! Compiler messages for the most likely mistakes with the macros. Each one has to name the mistake.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use test_rig::built::{libraries, rustc};

/// Code with a mistake, and the first error that it causes.
type Mistake = (&'static str, &'static str);

/// Reported while macros are expanded.
const IN_DECLARATIONS: &[Mistake] = &[
    (
        "process! { protocol P for A { fn Add(by: u64) { } } }",
        "the first parameter of `Add` must be `&mut self`",
    ),
    (
        "process! { protocol P for A { fn Add(&self, by: u64) { } } }",
        "the first parameter of `Add` must be `&mut self`",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self, mut by: u64) { by += 1; } } }",
        "`by` is a field of the message `Add`, and cannot be `mut`: begin the function with `let mut by = by;`",
    ),
    (
        "process! { protocol P for A { pub fn Add(&mut self) { } } }",
        "remove `pub` from the function: its message is as visible as the protocol",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self, ctx: &mut Context<Self>) { } } }",
        "`ctx` cannot be a reference, because it is a field of the message `Add`; for access to the context, \
         write `protocol … for … with ctx { … }`",
    ),
    (
        "process! { protocol P for A { async fn Add(&mut self, ctx: &AsyncContext<Self>) { } } }",
        "`ctx` cannot be a reference, because it is a field of the message `Add`; for access to the context, \
         write `protocol … for … with ctx { … }`",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self, ctx: &mut libproc::Context<Self>) { } } }",
        "`ctx` cannot be a reference, because it is a field of the message `Add`; for access to the context, \
         write `protocol … for … with ctx { … }`",
    ),
    (
        // As `entity!` of the crate `entities` does.
        "libproc::__check_handlers! { entity fn Add(&mut self, scope: &Scope<'_, Self>) { } }",
        "`scope` cannot be a reference, because it is a field of the message `Add`; for access to the scope, \
         write `protocol … for … with scope { … }`",
    ),
    (
        "struct B<T>(T); process! { protocol P for B<T: Into<u64>> { fn Add(&mut self) { } } }",
        "write the parameters of `B` as `<T: Bound + OtherBound>`, and import the bounds with `use`. For other \
         parameters, declare the messages with `protocol!`, and implement the traits yourself",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self) { } started(&mut self) { } } }",
        "write `started(&mut self) { … }` before all messages",
    ),
    (
        "process! { protocol P for A { started(&mut self) { } const CAPACITY: u32 = 1; fn Add(&mut self) { } } }",
        "write `const NAME: Type = value;` before all functions",
    ),
    (
        "process! { protocol P for A { const CAPACITY: u32 = 1; fn Add(&mut self, name: &str) { } } }",
        "`name` cannot be a reference, because it is a field of the message `Add`: use a type that owns its data, \
         such as `String`",
    ),
    (
        "process! { protocol P for A { async fn Add(&mut self) -> u64 as answer { answer.send(1) } } }",
        "`Add` cannot be `async` and use `as`: remove `as` to return the reply, or remove `async` to send it later",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self, names: &mut Vec<String>) { } } }",
        "`names` cannot be a reference, because it is a field of the message `Add`: use a type that owns its data, \
         such as `String`",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self, name: &str) { } } }",
        "`name` cannot be a reference, because it is a field of the message `Add`: use a type that owns its data, \
         such as `String`",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self) -> u64 as _ { 1 } } }",
        "`Add` can only reply through the name after `as`: write `as answer` instead of `as _`",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self, by) { } } }",
        "each parameter of `Add` needs the form `field: Type`, because it is a field of the message",
    ),
    (
        "process! { protocol P for self::A { fn Add(&mut self) { } } }",
        "write the name of the type without a path, and import it with `use`",
    ),
    (
        "process! { protocol P { fn Add(&mut self) { } } }",
        "expected `protocol Name for Type { … }`",
    ),
    (
        "protocol! { protocol P for A { fn Add(&mut self) { } } }",
        "`protocol!` does not accept `for Type`: use `process!` to define a process and its messages",
    ),
    (
        "protocol! { protocol P { fn Add(by: u64) -> u64; } }",
        "`protocol!` has no functions: write `message Name { field: Type } -> Reply;`, or use `process!`",
    ),
    (
        "protocol! { protocol P { message Get {}; message Add { by: u64 } -> u64 message Sub {}; } }",
        "expected `message Add { field: Type };`, or `-> Reply;` at the end if it has a reply",
    ),
    (
        "protocol! { protocol P { message Add(by: u64); } }",
        "expected `message Add { field: Type };`, or `-> Reply;` at the end if it has a reply",
    ),
    (
        "protocol! { protocol P { message Get {}; } } protocol! { protocol Q { message Get {}; } }",
        "the name `Get` is defined multiple times",
    ),
];

/// Reported when types are checked.
const IN_TYPES: &[Mistake] = &[
    (
        "struct Raw; protocol! { protocol P { message Add { raw: Raw }; } }",
        "`Raw` cannot be a field of a message",
    ),
    (
        "process! { protocol P for A { fn Add(&mut self) -> u64 as answer { } } }",
        "unused variable: `answer`",
    ),
    (
        "protocol! { protocol P { message Add {}; message Sub {}; } } protocol! { protocol Q { message Get {}; } }
         fn ask(node: &Node, to: &Pid<P>) { node.tell(to, Get {}) }",
        "`m2::P` does not accept `Get`",
    ),
    (
        "process! { protocol P for A { async fn Add(&mut self) {
             let shared = std::rc::Rc::new(1);
             tokio::task::yield_now().await;
             drop(shared);
         } } }",
        "future cannot be sent between threads safely",
    ),
];

/// Compiles code with the crates that this program was built with. Returns the errors, with their lines.
fn errors(name: &str, code: &str) -> Vec<(usize, String)> {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.rs"));
    fs::write(&file, code).expect("the folder for tests is writable");
    let tokio = libraries("tokio", "rlib").remove(0);
    for libproc in libraries("libproc", "rlib") {
        let compiled = rustc()
            .args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=short"])
            .arg("--out-dir")
            .arg(env!("CARGO_TARGET_TMPDIR"))
            .arg(format!("--extern=libproc={}", libproc.display()))
            .arg(format!("--extern=tokio={}", tokio.display()))
            .arg(&file)
            .output()
            .expect("the compiler runs");
        let output = String::from_utf8_lossy(&compiled.stderr).into_owned();
        if output.contains("E0460") || output.contains("E0463") || output.contains("E0514") {
            continue; // of an earlier build, whose dependencies have been replaced
        }
        let error = |line: &str| {
            let (place, message) = line.split_once(": error")?;
            let number = place.rsplit(':').nth(1)?.parse().ok()?;
            let (_, message) = message.split_once(": ")?;
            Some((number, message.to_owned()))
        };
        return output.lines().filter_map(error).collect();
    }
    panic!("no compiled libproc fits its dependencies")
}

fn check(name: &str, mistakes: &[Mistake]) {
    let mut code = String::from("#![allow(dead_code)]\n");
    let mut begins = Vec::new();
    for (number, (mistake, _)) in mistakes.iter().enumerate() {
        begins.push(code.lines().count() + 1);
        let _ = writeln!(code, "mod m{number} {{ use libproc::prelude::*; struct A; {mistake} }}");
    }
    begins.push(usize::MAX);
    let errors = errors(name, &code);
    let mut missing = String::new();
    for (number, (mistake, expected)) in mistakes.iter().enumerate() {
        let lines = begins[number]..begins[number + 1];
        let mut own = errors.iter().filter(|(line, _)| lines.contains(line));
        let first = own.next().map_or("no error", |(_, message)| message);
        if !first.starts_with(expected) {
            let _ = writeln!(missing, "{mistake}\n  expected: {expected}\n  found: {first}");
        }
    }
    assert!(missing.is_empty(), "{missing}");
}

#[test]
fn mistakes_in_declarations_are_named() {
    check("declarations", IN_DECLARATIONS);
}

#[test]
fn mistakes_in_types_are_named() {
    check("types", IN_TYPES);
}
