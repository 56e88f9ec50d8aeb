//! The shop as a real process without a cluster: its HTTP port, its file, and `kill -9`.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use test_rig::http::try_request;
use test_rig::{Program, assert_contains, eventually, finish, server};

const TOKEN: (&str, &str) = ("Authorization", "Bearer sesame");
const JSON: (&str, &str) = ("Content-Type", "application/json");

/// Returns the command of the shop.
fn shop(directory: &Path, provider: &str) -> Command {
    let mut command = Command::new(test_rig::built::example("shop"));
    command.current_dir(directory).arg("--listen=127.0.0.1:0").env("TEPUI_TOKEN", "sesame");
    command.env("PAYMENT_URL", format!("http://{provider}/charges"));
    command.envs([("PAYMENT_KEY", "key"), ("WEBHOOK_SECRET", "secret"), ("NO_PROXY", "*")]);
    command
}

/// Returns the running shop, and its address.
fn start(command: Command) -> (Program, String) {
    let program = Program::start(command);
    let line = program.line(|line| line.starts_with("shop serves http://"));
    assert!(line.ends_with(", with its data in ./shop.data"), "{line}");
    let address = line.split(['/', ',']).nth(2).unwrap().to_owned();
    (program, address)
}

fn send(to: &str, line: &str, headers: &[(&str, &str)], body: &Value) -> (u16, String) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = try_request(to, line, headers, body.as_bytes()).unwrap();
    (response.status, response.text().trim().to_owned())
}

#[test]
fn host_that_waits_for_its_database_stops_cleanly() {
    let (directory, (database, address)) = (tempfile::tempdir().unwrap(), server::listen());
    let mut command = shop(directory.path(), &address);
    command.arg(format!("--store=postgres://shop@{address}/shop"));
    let program = Program::start(command);
    let _unanswered = database.accept().unwrap();
    kill_process(Pid::from_raw(program.pid()).unwrap(), Signal::TERM).unwrap();
    let (status, errors) = program.end();
    assert!(status.success(), "{status}: {errors}");
}

#[test]
fn payment_that_is_cut_off_by_a_kill_continues_with_its_key() {
    let (directory, (listener, provider)) = (tempfile::tempdir().unwrap(), server::listen());
    let command = || shop(directory.path(), &provider);
    let first = command();
    let (seen, keys) = mpsc::channel();
    let is_up = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let answers = is_up.clone();
    server::serve(listener, move |request| {
        let status = if answers.load(std::sync::atomic::Ordering::SeqCst) { 200 } else { 503 };
        seen.send(request.header("idempotency-key").unwrap().to_owned()).unwrap();
        server::response(status, &[], b"")
    });

    let (program, at) = start(first);
    let call =
        |at: &str, path: &str, body| send(at, &format!("POST {path}"), &[TOKEN, JSON], &body);
    assert_eq!(call(&at, "/stock/pear/restock", json!({"quantity": 5})), (200, "null".into()));
    let empty = (409, r#"{"error":"the cart is empty"}"#.to_owned());
    assert_eq!(call(&at, "/cart/ada/checkout", json!({"address": "here"})), empty);
    assert_eq!(call(&at, "/cart/ada/Add", json!({"article": "pear", "quantity": 2})).0, 200);
    let id: String =
        serde_json::from_str(&call(&at, "/cart/ada/checkout", json!({"address": "here"})).1)
            .unwrap();
    eventually("the goods are held", || {
        call(&at, &format!("/order/{id}/pay"), Value::Null).0 == 200
    });
    let key = keys.recv().unwrap();
    assert_contains!(
        program.error_line(|line| line.contains("a step has failed")),
        "WARN",
        "503",
        &id
    );
    assert_contains!(finish(command()).stderr, "shop.data");
    eventually("the running program retries the step", || {
        let mut retry = command();
        retry.arg("--retry");
        finish(retry).text().contains(" (runs again now)")
    });
    drop(program);

    is_up.store(true, std::sync::atomic::Ordering::SeqCst);
    let (_program, at) = start(command());
    let live =
        ureq::get(format!("http://{at}/live/{id}")).config().proxy(None).build().call().unwrap();
    let mut events = BufReader::new(live.into_body().into_reader()).lines().map(Result::unwrap);
    assert!(events.any(|line| line == r#"data: "Charged""#));
    assert!(keys.try_iter().all(|other| other == key));

    let hook = |secret| {
        send(
            &at,
            "POST /webhook",
            &[JSON, ("Webhook-Secret", secret)],
            &json!({"id": "1", "order": id}),
        )
        .0
    };
    assert_eq!([hook("wrong"), hook("secret"), hook("secret")], [403, 200, 200]);
    assert!(events.any(|line| line == r#"data: "Paid""#));
    eventually("the stock has got the post of the order", || {
        call(&at, "/stock/pear/count", Value::Null).1 == r#"{"free":3,"held":0,"sold":2}"#
    });

    // The owner of the locked file may do more than a client with the token.
    let mut export = command();
    std::os::unix::fs::symlink("shop.data", directory.path().join("link")).unwrap();
    export.args(["--export=stock/pear", "--store=file:link"]);
    assert_contains!(finish(export).text(), r#""entity": "stock/pear""#);
    let export = || json!({"export": {"kind": "stock", "key": "pear"}});
    assert_contains!(call(&at, "/_tepui/admin", export()).1, "only-operators");
    assert_eq!(call(&at, "/_tepui/hosts/local/admin", export()).0, 404);

    // Only `pub` methods are served, and only routes need no token.
    assert_eq!(call(&at, &format!("/order/{id}/settle"), Value::Null).0, 404);
    let status = |line| send(&at, line, &[], &Value::Null).0;
    assert_eq!(
        ["GET /stock/pear", "GET /metrics", "GET /", "GET /health"].map(status),
        [401, 401, 404, 200]
    );
    let (_, metrics) = send(&at, "GET /metrics", &[TOKEN], &Value::Null);
    assert_contains!(
        metrics,
        "orders_charged_total 1",
        r#"entities_calls_total{kind="order",message="Settle"} 2"#
    );
}
