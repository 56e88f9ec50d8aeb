//! Error messages of one line, with advice.

use std::net::TcpListener;

use test_rig::{assert_contains, ports};

use crate::support::TestDir;

#[test]
fn missing_master_is_reported_with_advice() {
    let free = ports::silent_address();
    let place = TestDir::new();
    let master = format!("--master={free}");
    for words in [
        &["ps"][..],
        &["agents", "--json"],
        &["frameworks"],
        &["status"],
        &["kill", "x"],
        &["logs", "x"],
        &["teardown", "x"],
    ] {
        let done = place.run(&[words, &[&master]].concat());
        assert_eq!(done.code, Some(1), "{words:?}: {}", done.stderr);
        let expected = format!(
            "error: no master is running at {free}: start one with `tepui up`, or name another with \
             --master\n"
        );
        assert_eq!(done.stderr.lines().last().map(|line| format!("{line}\n")), Some(expected));
        assert_eq!(done.stdout, b"");
    }
}

#[test]
fn master_is_read_from_the_environment() {
    let free = ports::silent_address();
    let place = TestDir::new();
    for variable in ["TEPUI_MASTER", "MESOS_MASTER"] {
        let mut command = place.tepui(&["status"]);
        let done = crate::support::finish({
            command.env(variable, &free);
            command
        });
        assert!(done.stderr.contains(&free), "{variable}: {}", done.stderr);
    }
}

#[test]
fn foreign_service_is_not_mistaken_for_a_master() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in other.incoming().flatten() {
            drop(stream); // hangs up
        }
    });
    let place = TestDir::new();
    let done = place.run(&["status", &format!("--master={address}")]);
    assert_eq!(done.code, Some(1));
    assert_contains!(done.stderr, &format!("the master at {address} does not answer"));
}

#[test]
fn silent_master_is_not_reported_as_missing() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap(); // the kernel accepts connections
    let master = format!("--master={}", silent.local_addr().unwrap());
    let place = TestDir::new();
    let token = place.path().join("token");
    let issuer = api::access::TokenSeed::random().unwrap().issuer().unwrap();
    std::fs::write(&token, issuer.issue("ci", 0, u32::MAX.into())).unwrap();
    let token = format!("--token-file={}", token.display());
    std::thread::scope(|scope| {
        for words in [&["agents"][..], &["jobs", "kill", "1"], &["admin", "quota"], &["ps", &token]]
        {
            let (place, words) = (&place, [words, &[master.as_str()]].concat());
            scope.spawn(move || {
                let done = place.run(&words);
                assert_eq!(done.code, Some(1), "{}", done.stderr);
                assert_contains!(done.stderr, "The outcome is unknown");
                assert!(!done.stderr.contains("start one"), "{}", done.stderr);
            });
        }
    });
}

#[test]
fn usage_errors_exit_with_2() {
    let place = TestDir::new();
    for words in [
        &["no-such-command"][..],
        &["ps", "--no-such-flag"],
        &["master", "--no_such_flag=1"],
        &["master", "--offer-timeout=soon"],
        &["agent"],
        &["run"],
        &["run", "--cpus=many", "true"],
        &["up", "--agents=0"],
    ] {
        let done = place.run(words);
        assert_eq!(done.code, Some(2), "{words:?}: {}", done.stderr);
        assert!(done.stderr.contains("--help"), "{words:?}: {}", done.stderr);
    }
}

#[test]
fn invalid_number_is_reported_with_what_is_expected() {
    let place = TestDir::new();
    for words in [
        &["run", "-n", "many", "true"][..],
        &["run", "--instances=-1", "true"],
        &["services", "scale", "web", "1.5"],
    ] {
        let done = place.run(words);
        assert_eq!(done.code, Some(2), "{words:?}: {}", done.stderr);
        let first = done.stderr.lines().next().unwrap();
        let is_complete = first.starts_with("error: invalid value")
            && first.ends_with(": expected a whole number");
        assert!(is_complete, "{words:?}: {}", done.stderr);
    }
}

#[test]
fn invalid_address_is_reported() {
    let place = TestDir::new();
    let done = place.run(&["status", "--master=zk://host:2181"]);
    assert_eq!(done.code, Some(1));
    assert!(done.stderr.contains("it has no path"), "{}", done.stderr);
}

#[test]
fn help_and_version_are_available() {
    let place = TestDir::new();
    let help = place.run(&["--help"]);
    assert!(help.code == Some(0) && help.text().contains("Exit codes"), "{}", help.text());
    let version = place.run(&["--version"]);
    // Any commit of the history, because the checkout may have changed since the build.
    let mut git = std::process::Command::new("git");
    git.args(["--git-dir=../../.git", "rev-list", "HEAD"]);
    let commits = git.output().map(|git| git.stdout).unwrap_or_default();
    let commits = String::from_utf8(commits).unwrap();
    let line = |commit: &str| format!("tepui {} ({})\n", api::VERSION, &commit[..8]);
    let text = version.text();
    match commits.is_empty() {
        true => assert_eq!(text, format!("tepui {}\n", api::VERSION)),
        false => assert!(commits.lines().any(|it| line(it) == text), "{text}"),
    }
    assert!(place.run(&["completions", "bash"]).text().contains("tepui"));
}
