//! Runs every example and checks its output.

use std::process::Command;

/// Runs an example, and returns its output.
fn run(name: &str) -> String {
    let output = Command::new(test_rig::built::example(name)).output().expect("the example starts");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name}: {printed}{errors}");
    printed
}

/// Checks that the output contains these lines in this order.
fn says(printed: &str, lines: &[&str]) {
    let mut rest = printed.lines();
    for line in lines {
        let found = rest.any(|printed| printed.contains(line));
        assert!(found, "`{line}` is not where it should be in\n{printed}");
    }
}

#[test]
fn hello() {
    says(
        &run("hello"),
        &[
            "I am greeter@127.0.0.1:",
            "Hello, Ada and Edsger",
            "Goodbye, Ada and Edsger",
            "The greeter has stopped",
            "Asked again: no such process",
        ],
    );
}

#[test]
fn store() {
    let printed = run("store");
    says(
        &printed,
        &[
            "client: it has Ok(0) keys",
            "client: put, before it was Some(\"Caroni\")",
            "client: the river is Ok(Some(\"Orinoco\"))",
            "client: not put: ",
        ],
    );
    says(&printed, &["watcher: river is Caroni", "watcher: river is Orinoco"]);
    assert!(printed.contains("watcher: store has "), "{printed}");
}

#[test]
fn workers() {
    let printed = run("workers");
    let failed = "worker-1 did not count to 10";
    assert!(printed.contains(failed), "{printed}");
    says(&printed, &["there are 168 primes below 1000", "there are 169 primes below 1010"]);
}

#[test]
fn pi() {
    says(&run("pi"), &["6 processes on 3 nodes say that pi is 3.1415926536"]);
}

#[test]
fn beside_actix() {
    let printed = run("beside_actix");
    for line in [
        "display: 20.5 degrees",
        "display: 19.3 degrees",
        "display: I asked, and it is 223 tenths",
        "display: 22.3 degrees",
    ] {
        says(&printed, &[line]);
    }
    says(&printed, &["3 values were shown"]);
}

#[cfg(feature = "sim")]
#[test]
fn partition() {
    let printed = run("partition");
    let ends = ["the careless bank has 40 of 30", "the careful bank has 30 of 30"];
    says(&printed, &ends);
    assert_eq!(run("partition"), printed, "a seed replays");
}
