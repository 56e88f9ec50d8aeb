//! docs/COMPOSE.md and docs/RECIPES.md, on three machines and with each kind of credentials.

use std::fmt::Write as _;

use test_rig::Identity;

use crate::teams::{Teams, Terminal};

/// A web application with PostgreSQL. It has no `depends_on`, so both start at once.
const PROJECT: &str = r#"
services:
  web:
    image: orders
    ports: ["8000:3000"]
    secrets: [password]
  db:
    image: postgres
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/password }
    volumes: ["data:/var/lib/postgresql/data"]
    secrets: [password]
    healthcheck: { test: "psql -U postgres -c ''", interval: 1s, retries: 60 }
volumes:
  data: { driver_opts: { size: 200m } }
secrets:
  password: { file: ./password }
"#;
/// Number of rows of the dump, which is larger than the buffers of pipes.
const ROWS: usize = 20_000;

/// Checks that all machines serve the rows of the dump, at the first attempt.
fn check_orders(terminal: &Terminal<'_>, item: &str) {
    for number in 1..=3 {
        let url = format!("http://n{number}:8000/cgi-bin/orders");
        let page = terminal.sh(&format!("curl --silent --show-error --max-time 20 {url}"));
        assert_eq!(page, format!("{ROWS}|{item}\n"));
    }
}

/// Deploys the project, restores a dump, and reads it through the published port.
fn deploy_and_restore(terminal: &Terminal<'_>, item: &str) {
    let mut dump = "create table orders (id int, item text);\ncopy orders from stdin;\n".to_owned();
    (0..ROWS).for_each(|id| writeln!(dump, "{id}\t{item}").unwrap());
    terminal.write("dump.sql", &(dump + "\\.\n"));
    terminal.write("compose.yaml", PROJECT);
    terminal.write("password", "of the team shop");
    terminal.sh("tepui compose up");
    terminal.sh("tepui compose exec -T db psql -U postgres -v ON_ERROR_STOP=1 < dump.sql");
    check_orders(terminal, item);
    terminal.sh("tepui status");
}

/// Checks that a member runs images as their users, with no more rights on the machines than the user `shop`.
fn check_users_of_images(teams: &Teams, member: &Terminal<'_>) {
    let owners = "stat -c %U /proc/1 /var/lib/postgresql/data/PG_VERSION";
    assert_eq!(member.sh(&format!("tepui compose exec -T db {owners}")), "postgres\npostgres\n");
    // Only a process in the same user namespace may signal the server.
    assert_eq!(member.sh("tepui compose exec -T db sh -c 'kill -HUP 1 && id -u'"), "0\n");
    assert_eq!(member.sh("tepui compose exec -T -u postgres db id -u"), "999\n");

    // Programs that join the container leave its sandbox to the user of the image.
    let idle = "--image=unprivileged --image-user --cpus=0.1 idle 'exec sleep 1000'";
    member.sh(&format!("tepui services run --wait {idle} && tepui cp password idle:copied"));
    assert_eq!(member.sh("tepui exec idle -- stat -c %U copied"), "postgres\n");

    let nginx = "--image=nginx --image-user --cpus=0.1 -p 8007:80";
    member.sh(&format!("tepui services run --wait --health=/ {nginx} proxy"));
    assert_eq!(member.sh("curl --silent --max-time 20 http://n1:8007/"), "of the image");
    assert!(member.sh("tepui services logs proxy").contains("GET / HTTP"));
    member.sh("tepui services remove proxy && tepui services remove idle");

    for number in 1..=3 {
        let machine = teams.cluster.on(number);
        machine.sh("mkdir -p /var/lib/own /var/lib/other/open; chown shop /var/lib/own; chmod 700 /var/lib/other");
        machine.sh("echo private > /var/lib/own/of-root; chmod 600 /var/lib/own/of-root");
    }
    let run_with = |option: &str, rest: &str| {
        member.try_sh(&format!(
            "tepui run --constraint=hostname:IS:n1 --image=unprivileged {option} {rest}"
        ))
    };
    let run = |rest: &str| run_with("--image-user", rest);
    let done =
        run("--tmpfs=/var/run/app 'touch /var/cache/app/a /run/app/b $MESOS_SANDBOX/c && id -un'");
    assert_eq!(done.stdout, "postgres\n", "{done:?}");
    let done = run(
        "-u 0 -v /var/lib/own:/own 'touch /own/made; cat /own/of-root || mount -t tmpfs none /own || echo no'",
    );
    assert_eq!(done.stdout, "no\n", "{done:?}");
    assert_eq!(teams.operator().sh("stat -c %U /var/lib/own/made"), "shop\n");
    for (mounts, why) in [
        ("-v /var/lib/other/open:/open", "may not enter a directory above it"),
        ("-v /var/lib:/machine --tmpfs=/machine/new", "Permission denied"),
    ] {
        for option in ["--image-user", ""] {
            let done = run_with(option, &format!("{mounts} true"));
            assert!(done.code != Some(0) && done.stderr.contains(why), "{done:?}");
        }
    }
    let done = run_with("", "-v /var/lib:/machine --workdir=/machine/other/open true");
    assert!(done.code != Some(0) && done.stderr.contains("Permission denied"), "{done:?}");
    let done = run_with("", "-v /var/lib/own:/new/own --tmpfs=/new/own/inner true");
    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(teams.operator().sh("stat -c %U /var/lib/own/inner"), "shop\n");
}

/// Checks that `cp` fetches the files that a service has written before its directory was edited.
fn check_copy_after_an_edit(member: &Terminal<'_>) {
    let web = "{image: orders, init: true, entrypoint: [sleep, '1000'], volumes: ['./app:/app', './app/in:/app/in']}";
    member.write("compose.yaml", &format!("{{name: edited, services: {{web: {web}}}}}"));
    member.sh(
        "mkdir -p app/in && echo old > app/main && echo seed > app/in/seed && tepui compose up",
    );
    member.sh(
        "tepui compose exec -T web sh -c 'echo outer > /app/log && echo inner >> /app/in/seed'",
    );
    member.sh("echo new > app/main && tepui compose up && tepui compose cp web:/app fetched");
    assert_eq!(member.sh("cd fetched && cat main log in/seed"), "new\nouter\nseed\ninner\n");
    member.sh("tepui compose down");
}

#[test]
fn member_restores_a_dump_and_reads_it_through_the_published_port() {
    let Some(teams) = Teams::start("member") else {
        return;
    };
    let member = teams.terminal(Identity::Token);
    deploy_and_restore(&member, "tea");
    check_users_of_images(&teams, &member);
    member.sh("tepui compose down; tepui compose up");
    check_orders(&member, "tea");

    member.write("compose.yaml", &PROJECT.replace("8000:", "9000:"));
    let taken = member.try_sh("tepui compose up");
    assert!(taken.code == Some(1) && taken.stderr.contains("9000"), "{taken:?}");
    check_orders(&member, "tea");
    member.sh("tepui compose down -v");
    check_copy_after_an_edit(&member);
    crate::building::check_built_project(&teams);
    teams.check_other_team();
}

#[test]
fn project_works_with_all_other_credentials() {
    let Some(teams) = Teams::start("credentials") else {
        return;
    };
    for identity in [Identity::IdToken, Identity::User, Identity::Root] {
        let terminal = teams.terminal(identity);
        // The table does not exist, because the previous `down -v` has deleted it.
        deploy_and_restore(&terminal, &format!("{identity:?}"));
        let once = terminal.sh("echo typed | tepui compose run -T --no-deps web cat");
        assert_eq!(once, "typed\n");
        terminal.sh("tepui compose down -v");
    }
    teams.check_other_team();

    // A master that is down is a problem for everyone.
    let status = teams.operator().sh("tepui status");
    let follows = |number: &u8| status.contains(&format!("n{number}:5050 follows"));
    let follower = (1..=3).find(follows).unwrap();
    teams.cluster.on(follower).sh("systemctl stop tepui-master");
    for identity in [Identity::Token, Identity::IdToken, Identity::User] {
        let status = teams.terminal(identity).try_sh("tepui status");
        let missing = format!("! master n{follower}:5050 does not answer");
        assert!(status.code == Some(3) && status.stdout.contains(&missing), "{status:?}");
    }
}
