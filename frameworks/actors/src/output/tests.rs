//! Descriptors and the log belong to the whole process, so each test repeats itself in a child process.

use std::process::{Command, Output};

use libproc::prelude::*;

use super::{capture, forwarding, terminal, turns};
use crate::panics::{self, Panic};

const CHILD: &str = "OUTPUT_TEST_CHILD";

/// Runs `work` in a child process. Returns whether it has succeeded, and its standard error.
fn in_child(test: &str, work: fn()) -> (bool, String) {
    if std::env::var_os(CHILD).is_some() {
        work();
        std::process::exit(0);
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "--nocapture", &format!("output::tests::{test}")]);
    let Output { status, stderr, .. } =
        child.env(CHILD, "1").env_remove("RUST_LOG").output().unwrap();
    (status.success(), String::from_utf8(stderr).unwrap())
}

struct Speaker(u32);

process! {
    protocol Speaking for Speaker {
        fn Speak(&mut self) -> u32 {
            println!("printed {}", self.0);
            eprintln!("complained {}", self.0);
            tracing::warn!("traced {}", self.0);
            assert!(self.0 == 0, "bad batch");
            self.0
        }
    }
}

#[test]
fn lines_and_panics_name_their_actor() {
    let (is_ok, text) = in_child("lines_and_panics_name_their_actor", || {
        default_log::install_fallback();
        panics::record_places();
        capture::start().unwrap();
        let spoken = libproc::run_alone(async {
            let node = Node::bind("127.0.0.1:0").await?;
            for number in 0..2 {
                let id = format!("speaker-{number}");
                let spawn = || {
                    node.spawn_pinned(&id, 0, move || Speaker(number)).map(|it| it.upid().clone())
                };
                let pid = Pid::<Speaking>::assume(turns::track(&id, spawn).unwrap());
                assert_eq!(node.ask(&pid, Speak {}).await.is_ok(), number == 0);
            }
            Ok(())
        });
        spoken.unwrap();
        capture::stop();
        eprint!("{}", terminal::text_of(&forwarding::take(), "run"));
        eprintln!("{}", Panic::of("speaker-1", "bad batch"));
    });
    assert!(is_ok, "{text}");
    for (number, word) in
        [0, 1].into_iter().flat_map(|it| [(it, "printed"), (it, "complained"), (it, "traced")])
    {
        let (start, end) = (format!("[speaker-{number}] "), format!("{word} {number}"));
        assert!(
            text.lines().any(|it| it.starts_with(&start) && it.ends_with(&end)),
            "{end}: {text}"
        );
    }
    assert_eq!(text.matches("process panicked").count(), 1, "only the task has it: {text}");
    assert!(text.lines().any(|it| it == "complained 0"), "the task keeps its output: {text}");
    assert!(text.contains(&format!("speaker-1 panicked at {}:", file!())), "{text}");
}

#[test]
fn later_subscriber_replaces_the_default_log() {
    let (is_ok, text) = in_child("later_subscriber_replaces_the_default_log", || {
        default_log::install_fallback();
        let _earlier = tracing::warn_span!("earlier").entered();
        let warn = |when: &str| tracing::warn!("{when}");
        warn("before");
        assert!(!default_log::is_replaced());
        let own = tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false);
        own.with_max_level(tracing::Level::DEBUG).without_time().with_target(false).init();
        warn("after");
        tracing::info_span!("round").in_scope(|| tracing::debug!("detail"));
        assert!(default_log::is_replaced());
    });
    let expected = "actors::output::tests: before\n WARN after\nDEBUG round: detail\n";
    assert!(is_ok && text.ends_with(expected), "{text}");
}

#[test]
fn blocked_terminal_does_not_block_the_log_of_main() {
    let (is_ok, text) = in_child("blocked_terminal_does_not_block_the_log_of_main", || {
        let blocked = std::io::stderr().lock();
        let main = std::thread::spawn(|| {
            default_log::install();
            terminal::open("run").unwrap();
            (0..100).for_each(|_| tracing::warn!("queued"));
        });
        main.join().unwrap();
        drop(blocked);
        terminal::flush(false);
    });
    assert!(is_ok && text.matches("queued").count() == 100, "{text}");
}
