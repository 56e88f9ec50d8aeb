//! The rules of a role, and what only operators may do with the jobs of its members.

use test_rig::{Identity, assert_contains};

use crate::support::{Cluster, eventually, finish};

#[test]
fn rules_and_decisions_of_operators_bind_a_member() {
    let cluster = Cluster::typed_by(Identity::Token, &["--agents=1"], &[]);
    let operator = |line: &str| {
        let done = cluster.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
        done.text()
    };
    let member = |line: &str| {
        let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.env("TEPUI_TOKEN_FILE", cluster.team.as_ref().unwrap().token());
        finish(command)
    };
    let user =
        if nix::unistd::geteuid().is_root() { "nobody".into() } else { sdk::submitter().unwrap() };
    operator(&format!("admin access grant shop-dev --role=shop --may=run --as={user}"));
    operator("admin rules shop --max-timeout=1h");
    let service = member("services run --cpus=0.1 web sleep 1000");
    assert_ne!(service.code, Some(0));
    assert_contains!(service.stderr, "--allow-services");
    operator("admin rules shop --max-timeout=1h --allow-services --allow-urgent=ann");
    assert_contains!(member("admin rules shop --remove").stderr, "may not");
    for start in ["run", "jobs submit", "cron add --schedule=@yearly nightly"] {
        let refusal = |option| member(&format!("{start} {option} true")).stderr;
        assert_contains!(refusal("--timeout=2h"), "above the maximum of the role shop");
        assert_contains!(refusal("--urgent"), "may not start urgent tasks");
    }
    assert_contains!(member("run --cpus=0.1 true").stderr, "the time limit is 1hrs");
    assert_contains!(operator("jobs usage --all"), "shop-dev");

    assert_eq!(member("jobs submit --hold --cpus=0.1 sleep 1000").text(), "1\n");
    operator("jobs hold 1");
    assert_eq!(member("jobs hold 1").code, Some(0));
    assert_contains!(member("jobs release 1").stderr, "only an operator can release it");
    operator("jobs release 1");
    eventually("the job runs", || operator("jobs show 1 --json").contains("STARTED"));
    assert_contains!(member("jobs update 1 --timeout=2h").stderr, "only operators can");
    operator("jobs update 1 --timeout=2h");
    assert_contains!(operator("jobs show 1"), "7200 s");
    operator("jobs update 1 --timeout=1ms");
    assert_eq!(member("jobs wait 1").code, Some(124));

    // The master does not know a held job, and so accepts a rule that the job breaks.
    assert_eq!(member("jobs submit --hold --array=1-3 --cpus=0.1 --timeout=1h true").text(), "2\n");
    operator("admin rules shop --max-timeout=30m --force");
    assert_eq!(member("jobs release 2").code, Some(0));
    eventually("the job is held", || member("explain 2").text().contains("above the maximum"));
    assert_eq!(member("jobs update 2 --timeout=1m").code, Some(0));
    assert_eq!(member("jobs release 2").code, Some(0));
    assert_eq!(member("jobs wait 2").code, Some(0));
}
