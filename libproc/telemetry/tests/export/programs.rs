//! The programs whose traces are exported. Each is this test program, started again.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use libproc::prelude::*;
use libproc::trace::{self, TraceContext};
use tracing::Instrument;

use crate::collector::Collector;

/// Variable with the role of the program.
const ROLE: &str = "TELEMETRY_TEST_ROLE";

/// A running program. Continues until its standard input is closed, if it is a server.
pub(crate) struct Program {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Program {
    pub(crate) fn start(role: &str, collector: &Collector, variables: &[(&str, &str)]) -> Program {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "programs::program", "--nocapture"])
            .env(ROLE, role)
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.endpoint)
            .env("OTEL_EXPORTER_OTLP_HEADERS", "x-tenant=seven")
            .env("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=test")
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Program { child, output }
    }

    /// Waits until the program has printed the address of a process.
    pub(crate) fn address(&mut self) -> String {
        let mut lines = self.output.by_ref().lines().map(Result::unwrap);
        lines.find_map(|line| line.strip_prefix("at ").map(str::to_owned)).expect("an address")
    }

    /// Ends the program, and waits until it has exported its spans.
    pub(crate) fn finish(mut self) {
        drop(self.child.stdin.take());
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        assert!(self.child.wait().unwrap().success(), "{rest}");
    }
}

#[test]
fn program() {
    let Ok(role) = std::env::var(ROLE) else {
        return; // this is the test run itself
    };
    let _exporter = telemetry::start(&role).unwrap();
    libproc::run(async {
        let node = Node::bind("127.0.0.1:0").await?;
        match role.as_str() {
            "accounts" => {
                let account = node.spawn("account", Account::default());
                // After the name of the test, which has no line end.
                println!("\nat {account}");
                std::io::stdout().flush()?;
                let wait = || std::io::stdin().read_to_end(&mut Vec::new());
                libproc::blocking(wait).await?;
            }
            "bank" => {
                let account = std::env::var("ACCOUNTS").unwrap().parse()?;
                let printer = node.spawn("printer", Printer);
                let checks = async { node.ask(&printer, Succeed {}).await };
                checks.instrument(tracing::info_span!("check")).await?;
                let bank = node.spawn("bank", Bank { account, printer });
                assert_eq!(node.ask(&bank, Transfer { amount: 5 }).await?, 5);
            }
            "failing" => fail(&node).await,
            "unsampled" => {
                let printer = node.spawn("printer", Printer);
                for traceparent in [
                    "00-ab000000000000000000000000000001-00000000000000a1-01",
                    "00-cd000000000000000000000000000002-00000000000000b2-00",
                ] {
                    let context: TraceContext = traceparent.parse()?;
                    let asked = {
                        let _entered = trace::resume(context);
                        node.ask(&printer, Succeed {})
                    };
                    asked.await?;
                }
            }
            "many" => {
                let printer = node.spawn("printer", Printer);
                for _ in 0..1000 {
                    node.ask(&printer, Succeed {}).await?;
                }
            }
            other => panic!("{other} is not a role"),
        }
        node.shutdown().await;
        Ok(())
    })
    .unwrap();
}

/// Makes a process fail in every way.
async fn fail(node: &Node) {
    let printer = || node.spawn_anonymous(Printer);
    node.ask(&printer(), Succeed {}).await.unwrap();
    node.ask(&printer(), Fail {}).await.unwrap();
    node.ask(&printer(), Panic {}).await.unwrap_err();
    node.ask(&printer(), PanicLater {}).await.unwrap_err();
    node.ask(&printer(), PanicInFuture {}).await.unwrap_err();
}

#[derive(Default)]
struct Account {
    total: u64,
}

process! {
    /// Messages to an account.
    pub(crate) protocol Accounting for Account {
        fn Deposit(&mut self, amount: u64) -> u64 {
            self.total += amount;
            self.total
        }
    }
}

struct Bank {
    account: Pid<Accounting>,
    printer: Pid<Printing>,
}

process! {
    /// Messages to a bank.
    pub(crate) protocol Banking for Bank with ctx {
        fn Transfer(&mut self, amount: u64) -> u64 as answer {
            tracing::info!(amount, "asking");
            tracing::info_span!("fee").in_scope(|| ctx.tell(&self.printer, Receipt {}));
            let deposited = ctx.ask(&self.account, Deposit { amount });
            ctx.defer(deposited, |_, total, _| {
                tracing::info!("answered");
                answer.send(total.unwrap());
            });
        }
    }
}

struct Printer;

process! {
    /// Messages to a printer.
    pub(crate) protocol Printing for Printer with ctx {
        fn Receipt(&mut self) {}
        fn Succeed(&mut self) -> bool { true }
        fn Fail(&mut self) -> bool {
            ctx.fail("out of ink");
            false
        }
        fn Panic(&mut self) -> bool { panic!("in the handler") }
        fn PanicLater(&mut self) -> bool as answer {
            ctx.defer(tokio::task::yield_now(), |_, (), _| {
                let _answer: Answer<bool> = answer;
                panic!("in the continuation");
            });
        }
        fn PanicInFuture(&mut self) -> bool as answer {
            let panics = async {
                tokio::task::yield_now().await;
                panic!("in the future");
            };
            ctx.defer(panics, |_, (), _| answer.send(false));
        }
    }
}
