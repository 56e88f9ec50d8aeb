//! What goes wrong with a real PostgreSQL. The guarantees that all storages share are tested in the crate `state`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use futures_util::future::join_all;
use state::{Change, Entry, Storage as _, StorageError, Version};
use state_postgres::{Database, PostgresStorage};
use test_rig::postgres::Postgres;
use test_rig::{Killed, assert_contains, eventually, retry_async};

fn database(postgres: &Postgres, url: &str) -> Database {
    Database::new(url, "bank").unwrap().password_file(postgres.file("password"))
}

async fn open(postgres: &Postgres, url: &str) -> PostgresStorage {
    database(postgres, url).init().await.unwrap();
    database(postgres, url).open().await.unwrap()
}

fn create(name: &str, value: impl Into<Vec<u8>>) -> Vec<Change> {
    let entry =
        Entry { name: name.to_owned(), version: Version::fresh(), value: value.into().into() };
    vec![Change::Set { entry, expected: None }]
}

/// Waits until the storage can be read, and returns its names.
async fn names(storage: &PostgresStorage) -> Vec<String> {
    retry_async("the storage answers", || storage.names()).await
}

#[tokio::test]
async fn lease_below_the_level_is_refused_also_in_an_earlier_schema() {
    let Some(postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    postgres.sql("DROP FUNCTION bank.check_lease CASCADE");
    storage.guard_leases().await.unwrap();
    storage.guard_leases().await.unwrap();
    for name in ["leases/1a", "store/level", "leases/list", "leases/3.1a", "leases/10.1a"] {
        assert!(storage.commit(create(name, "3")).await.unwrap(), "{name}");
    }
    let error = storage.commit(create("leases/4b", "")).await.unwrap_err();
    assert_contains!(format!("{error:?}"), "the store has level 3");
}

#[tokio::test]
async fn unfit_database_is_refused_with_the_next_step() {
    let Some(postgres) = Postgres::start() else { return };
    let url = postgres.url();
    let error = async |database: Database| database.open().await.err().unwrap().to_string();
    let usual = || database(&postgres, &url);
    assert_contains!(
        error(usual()).await,
        "bank has no schema in 127.0.0.1:",
        "run `tepui actors init bank"
    );
    assert_eq!((usual().init().await.unwrap(), usual().init().await.unwrap()), (true, false));
    postgres.sql("ALTER TABLE bank.states RENAME TO other");
    assert_contains!(usual().init().await.unwrap_err().to_string(), "lacks the table states: ");
    postgres.sql("ALTER TABLE bank.other RENAME TO states");
    postgres.sql("ALTER TABLE bank.variables DETACH PARTITION bank.variables_other");
    assert_contains!(error(usual()).await, "lacks a partition");
    postgres.sql("ALTER TABLE bank.variables ATTACH PARTITION bank.variables_other DEFAULT");
    postgres.sql("ALTER TABLE bank.variables ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
    assert_contains!(error(usual()).await, "lacks a policy USING (true)");
    postgres.sql("CREATE POLICY hosts ON bank.variables USING (true)");
    usual().open().await.unwrap();
    for setting in ["fsync", "synchronous_commit"] {
        postgres.set(setting, "off");
        assert_contains!(error(usual()).await, &format!("{setting} is off"));
        postgres.set(setting, "on");
    }
    let other = Database::new(&url, "Bank").unwrap().password_file(postgres.file("password"));
    assert_contains!(error(other).await, "belongs to the program bank");
    assert_contains!(error(usual().password_file("/dev/null")).await, "file /dev/null is empty");
    assert_contains!(
        error(Database::new(&url, "bank").unwrap()).await,
        "refuses the login",
        "TEPUI_STORE_PASSWORD_FILE"
    );
    assert_contains!(
        error(database(&postgres, url.split('?').next().unwrap())).await,
        "no TLS connection",
        "sslrootcert"
    );
    assert_contains!(
        error(database(&postgres, &url.replace("127.0.0.1", "localhost"))).await,
        "not valid for name"
    );
    postgres.sql("UPDATE bank.meta SET format = 4, oldest_format = 3");
    assert_contains!(error(usual()).await, "format 3 or later, and this one has format 2");

    postgres.sql("UPDATE bank.meta SET oldest_format = 1");
    let storage = usual().open().await.unwrap();
    postgres.sql("DROP SCHEMA bank CASCADE");
    usual().init().await.unwrap();
    assert_contains!(format!("{:?}", storage.get("a").await), "Replaced");
}

#[tokio::test]
async fn commits_survive_a_crash_and_new_credentials() {
    let Some(mut postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    assert!(storage.commit(create("a", "")).await.unwrap());
    postgres.set_password("another one");
    postgres.issue_certificate();
    postgres.kill();
    assert!(storage.get("a").await.is_err() && storage.commit(create("b", "")).await.is_err());
    postgres.restart();
    assert_eq!(names(&storage).await, ["a"]);
    assert!(retry_async("a commit succeeds", || storage.commit(create("c", ""))).await);
    assert_eq!(storage.losses(), 0);
}

/// Forwards connections. While the flag is set, it closes the next one that gets an answer, and clears the flag.
fn cutting_proxy(to: u16) -> (u16, Arc<AtomicBool>) {
    let (listener, cuts) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(AtomicBool::new(false)));
    let result = (listener.local_addr().unwrap().port(), cuts.clone());
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(("127.0.0.1", to)) else { continue };
            let (mut from, mut to, cuts) =
                (client.try_clone().unwrap(), server.try_clone().unwrap(), cuts.clone());
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            std::thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(length @ 1..) = server.read(&mut buffer) {
                    // The answer of `commit_batch` names it.
                    let is_cut = buffer[..length].windows(12).any(|it| it == b"commit_batch")
                        && cuts.swap(false, SeqCst);
                    if is_cut || client.write_all(&buffer[..length]).is_err() {
                        break;
                    }
                }
                client.shutdown(Shutdown::Both)
            });
        }
    });
    result
}

#[tokio::test]
async fn commit_without_an_answer_is_unknown_and_visible_to_the_next_read() {
    let Some(postgres) = Postgres::start() else { return };
    let (port, cuts) = cutting_proxy(postgres.port);
    let storage = open(&postgres, &format!("{}&sslmode=disable", postgres.url_at(port))).await;
    cuts.store(true, SeqCst);
    assert!(matches!(storage.commit(create("a", "")).await, Err(StorageError::Unknown(_))));
    assert_eq!(names(&storage).await, ["a"]);
    assert!(storage.commit(create("b", "")).await.unwrap());
    assert_eq!(storage.losses(), 0);
}

#[tokio::test]
async fn lane_that_finds_a_hung_server_makes_the_others_reconnect() {
    let Some(postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    let (urgent, large) = (storage.urgent().unwrap(), |name| create(name, vec![0; 300_000]));
    assert!(storage.commit(large("a")).await.unwrap() && urgent.get("a").await.is_ok());
    let backends = postgres
        .sql("SELECT string_agg(pid::text, ' ') FROM pg_stat_activity WHERE usename = 'bank'");
    let signal = |name: &str| {
        let script = format!("kill -{name} {backends}");
        std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
    };
    signal("STOP");
    let (commit, read) = tokio::join!(storage.commit(large("b")), urgent.get("a"));
    signal("CONT");
    assert_contains!(format!("{read:?}"), "Timeout");
    // The commit may have queued behind a check of the idle lane, and then has a new connection.
    assert!(
        matches!(commit, Ok(true)) || format!("{commit:?}").contains("stopped answering"),
        "{commit:?}"
    );
}

#[tokio::test]
async fn failover_loses_commits_only_with_an_asynchronous_standby_and_reports_them() {
    for is_synchronous in [true, false] {
        let Some(mut primary) = Postgres::start() else { return };
        database(&primary, &primary.url()).init().await.unwrap();
        let mut standby = primary.standby();
        let url = primary.url().replace("/shop", &format!(",127.0.0.1:{}/shop", standby.port));
        let storage = open(&primary, &url).await;
        primary.set("synchronous_standby_names", if is_synchronous { "*" } else { "" });
        assert!(storage.commit(create("a", "")).await.unwrap());
        if !is_synchronous {
            eventually("the standby has the commit", || {
                standby.sql("SELECT count(*) FROM bank.variables") == "1"
            });
            standby.kill();
        }
        for name in ["b", "c", "d"] {
            assert!(storage.commit(create(name, "")).await.unwrap());
        }
        primary.kill();
        standby.restart();
        standby.promote();

        if is_synchronous {
            assert!(retry_async("a commit succeeds", || storage.commit(create("e", ""))).await);
            assert_eq!((names(&storage).await.concat(), storage.losses()), ("abcde".to_owned(), 0));
        } else {
            eventually("the idle client notices the loss", || storage.losses() == 1);
            assert_eq!(names(&storage).await, ["a"]);
            assert!(storage.commit(create("b", "")).await.unwrap());
            assert!(storage.report().await.unwrap().losses.iter().map(|loss| loss.batches).eq([3]));
        }
    }
}

#[tokio::test]
async fn full_disk_refuses_commits_until_there_is_room() {
    // The tables get a small file system that only the server sees.
    let script =
        "mkdir small && mount -t tmpfs -o size=3m,uid=65534,mode=700 none small && exec \"$@\"";
    let probe = std::process::Command::new("unshare").args(["--mount", "true"]).output();
    if !probe.is_ok_and(|done| done.status.success()) {
        return test_rig::not_tried("a full disk needs root");
    }
    let launcher = |_: &_| ["unshare", "--mount", "sh", "-c", script, "sh"].map(Into::into).into();
    let Some(postgres) = Postgres::start_with(launcher, "127.0.0.1") else { return };
    postgres.sql(&format!(
        "CREATE TABLESPACE small OWNER bank LOCATION '{}'",
        postgres.file("small").display()
    ));
    let storage = open(&postgres, &postgres.url()).await;
    postgres.sql("ALTER TABLE bank.variables_other SET TABLESPACE small");
    let noise = || (0..4096).flat_map(|_| Version::fresh().to_bytes()).collect::<Vec<u8>>();
    let mut stored = 0;
    let error = loop {
        match storage.commit(create(&stored.to_string(), noise())).await {
            Ok(is_stored) => stored += usize::from(is_stored),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, StorageError::Full), "{error:?}");
    assert_eq!(names(&storage).await.len(), stored);
    postgres.sql("ALTER TABLE bank.variables_other SET TABLESPACE pg_default");
    assert!(storage.commit(create("more", noise())).await.unwrap());
}

fn copy(key: &str, state: &str) -> Vec<Change> {
    create(&format!("json/account/{key}"), format!("[\"{key}\", {state}]"))
}

/// Runs SQL in a transaction that stays open until the result is dropped.
fn hold(postgres: &Postgres, sql: &str) -> Killed {
    let mut session =
        Killed(postgres.psql("shop").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    writeln!(session.stdin.as_mut().unwrap(), "BEGIN; {sql}; SELECT 1;").unwrap();
    session.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    session
}

#[tokio::test]
async fn refused_state_fails_only_its_own_commit_with_the_reason() {
    let Some(postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    postgres.sql(
        "CREATE INDEX ON bank.states (((state ->> 'total')::int));
        CREATE UNIQUE INDEX one_email ON bank.states ((state ->> 'email'));
        CREATE TABLE plans (name text PRIMARY KEY);
        ALTER TABLE bank.states ADD CONSTRAINT no_debt CHECK (NOT state ? 'debt'),
            ADD plan text GENERATED ALWAYS AS (state ->> 'plan') STORED
            CONSTRAINT known_plan REFERENCES plans INITIALLY DEFERRED;
        CREATE FUNCTION veto() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN IF NEW.state ? 'slow' THEN PERFORM pg_cancel_backend(pg_backend_pid()), pg_sleep(9); END IF;
            RAISE 'vetoed' USING ERRCODE = NEW.state ->> TG_NAME; END $$;
        CREATE TRIGGER early BEFORE INSERT ON bank.states
            FOR EACH ROW WHEN (NEW.state ? 'early') EXECUTE FUNCTION veto();
        CREATE CONSTRAINT TRIGGER late AFTER INSERT ON bank.states INITIALLY DEFERRED
            FOR EACH ROW WHEN (NEW.state ? 'late') EXECUTE FUNCTION veto()",
    );
    let cases = [
        (r#"{"email": "a"}"#, None),
        (r#"{"total": "many"}"#, Some("type integer")),
        (r#"{"email": "a"}"#, Some("one_email")),
        (r#"{"debt": 1}"#, Some("no_debt")),
        (r#"{"total": 8}"#, None),
        (r#"{"plan": "gold"}"#, Some("known_plan")),
        (r#"{"early": "P0001"}"#, Some("vetoed")),
        (r#"{"early": "53100"}"#, Some("vetoed")),
        (r#"{"late": "U0001"}"#, Some("vetoed")),
        ("{}", None),
        (r#"{"early": "", "slow": 1}"#, Some("canceling statement")),
    ];
    let commits = cases
        .iter()
        .enumerate()
        .map(|(key, (state, _))| storage.commit(copy(&key.to_string(), state)));
    for (outcome, (_, reason)) in join_all(commits).await.into_iter().zip(cases) {
        match reason {
            Some(reason) => {
                assert_contains!(format!("{outcome:?}"), "InvalidInput", reason);
                assert!(
                    !format!("{outcome:?}").contains("Key ("),
                    "the detail can show other rows"
                );
            }
            None => assert!(outcome.unwrap()),
        }
    }
    assert_eq!(postgres.sql("SELECT string_agg(key, '' ORDER BY key) FROM bank.states"), "049");
    assert!(storage.trouble().is_none());

    postgres.set("synchronous_commit", "off");
    // The setting counts at the end of the transaction, when deferred triggers run.
    postgres.sql(
        "ALTER TABLE bank.states ADD setting text; \
         CREATE FUNCTION bank.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
         UPDATE bank.states SET setting = current_setting('synchronous_commit') WHERE key = NEW.key; \
         RETURN NULL; END $$; \
         CREATE CONSTRAINT TRIGGER note AFTER INSERT ON bank.states INITIALLY DEFERRED \
         FOR EACH ROW EXECUTE FUNCTION bank.note()",
    );
    assert!(storage.commit(copy("last", "{}")).await.unwrap());
    assert_eq!(postgres.sql("SELECT setting FROM bank.states WHERE key = 'last'"), "on");

    postgres.sql("REVOKE INSERT ON bank.states FROM bank");
    assert!(storage.commit(copy("denied", "{}")).await.is_err());
    assert_contains!(format!("{:?}", storage.trouble()), "permission denied");
}

#[tokio::test]
async fn commit_that_skips_states_is_refused_while_the_table_has_constraints() {
    let Some(postgres) = Postgres::start() else { return };
    let (storage, name) = (open(&postgres, &postgres.url()).await, "json/constraints");
    let steps = [
        ("CREATE INDEX ON states ((state ->> 'a'))", false),
        ("CREATE UNIQUE INDEX one ON states ((state ->> 'a'))", true),
        ("DROP INDEX one; ALTER TABLE states ADD CONSTRAINT c CHECK (key <> '')", true),
        ("ALTER TABLE states DROP CONSTRAINT c, ADD a int GENERATED ALWAYS AS (1) STORED", true),
        (
            "ALTER TABLE states DROP a; CREATE TABLE t (a text, b text, FOREIGN KEY (a, b) REFERENCES states)",
            true,
        ),
        ("DROP TABLE t", false),
    ];
    for (key, (sql, exist)) in steps.into_iter().enumerate() {
        postgres.sql(&format!("SET search_path = bank; {sql}"));
        assert_eq!(storage.get(name).await.unwrap().unwrap().value, exist.to_string(), "{sql}");
        let mut changes = copy(&key.to_string(), "{}");
        changes.push(Change::Check { name: name.to_owned(), expected: None });
        let outcome = format!("{:?}", storage.commit(changes).await);
        assert_contains!(outcome, if exist { "InvalidInput" } else { "Ok(true)" });
    }
}

#[tokio::test]
async fn locked_row_fails_other_commits_at_most_once() {
    let Some(postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    let session = hold(&postgres, "INSERT INTO bank.states VALUES ('account', 'a', '1')");
    let commit = |keys: [&str; 3]| join_all(keys.map(|key| storage.commit(copy(key, "2"))));
    assert!(commit(["b", "a", "c"]).await[1].is_err());
    for keys in [["b", "a", "c"], ["d", "a", "e"]] {
        let outcomes = commit(keys).await;
        assert!(matches!(outcomes[..], [Ok(_), Err(_), Ok(_)]), "{outcomes:?}");
    }
    drop(session);
    assert!(retry_async("a commit succeeds", || storage.commit(copy("a", "2"))).await);
}

#[tokio::test]
async fn server_ends_statements_that_wait_for_a_lock_behind_a_pooler() {
    let Some(mut postgres) = Postgres::start() else { return };
    let url = postgres.start_bouncer();
    let storage = open(&postgres, &url).await;
    let session = hold(&postgres, "LOCK bank.states IN SHARE MODE");
    let outcomes =
        join_all([copy("a", "{}"), create("a", "")].map(|changes| storage.commit(changes))).await;
    assert!(matches!(outcomes[..], [Err(StorageError::Failed { .. }), Ok(true)]), "{outcomes:?}");
    assert_contains!(format!("{:?}", storage.trouble()), "lock timeout");
    drop(session);
    assert!(retry_async("a commit succeeds", || storage.commit(copy("a", "{}"))).await);
    assert!(storage.trouble().is_none());

    let _session = hold(&postgres, "LOCK bank.variables");
    let read = storage.urgent().unwrap().get("a").await;
    assert_contains!(format!("{read:?}"), "lock timeout");
    eventually("no statement waits", || {
        postgres.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") == "0"
    });
}

#[tokio::test]
async fn pooler_in_statement_mode_passes_reads_commits_and_refusals() {
    let Some(mut postgres) = Postgres::start() else { return };
    database(&postgres, &postgres.url()).init().await.unwrap();
    postgres
        .sql("ALTER TABLE bank.states ADD CONSTRAINT one_state UNIQUE (state) INITIALLY DEFERRED");
    let url = postgres.start_bouncer_in("statement");
    let storage = database(&postgres, &url).open().await.unwrap();
    assert!(storage.commit(create("a", "")).await.unwrap());
    assert!(storage.commit(copy("a", "1")).await.unwrap());
    let refused = storage.commit(copy("b", "1")).await;
    assert_contains!(format!("{refused:?}"), "InvalidInput", "one_state");
    assert_eq!(storage.names().await.unwrap(), ["a", "json/account/a"]);
    storage.report().await.unwrap();
}

#[tokio::test]
async fn published_schema_of_the_first_release_is_migrated() {
    let Some(postgres) = Postgres::start() else { return };
    let schema =
        include_str!("../src/schema.sql").replace("{schema}", "bank").replace("{by_index}", "");
    let (with_nul, version) = ("json/account/a@00", Version::from_bytes([b'1'; 16]));
    postgres.sql(&format!(
        "CREATE PUBLICATION warehouse FOR ALL TABLES; SET ROLE bank; CREATE SCHEMA bank; {schema}
        INSERT INTO bank.meta VALUES ('bank', 1, 1, sha256(''));
        INSERT INTO bank.variables VALUES ('{with_nul}', repeat('1', 16)::bytea, '[\"a\u{fffd}\", 1]')"
    ));
    let storage = database(&postgres, &postgres.url()).open().await.unwrap();
    storage.set_deployed(true).await.unwrap();
    let states =
        || postgres.sql("SELECT string_agg(state::text, '' ORDER BY state) FROM bank.states");
    let removal = Change::Expunge { name: with_nul.to_owned(), expected: version };
    assert!(storage.commit(vec![removal]).await.unwrap());
    assert_eq!(states(), "");
    assert!(storage.commit(create(with_nul, "[\"a\u{fffd}\", 2]")).await.unwrap());
    assert!(storage.commit(copy("a\u{fffd}", "3")).await.unwrap());
    assert_eq!(states(), "23");
}

#[tokio::test]
async fn single_commit_is_atomic_with_its_own_function_and_without_it() {
    let Some(postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    assert!(storage.commit(create("z", "1")).await.unwrap());
    for (name, sql) in [
        ("a", "ALTER FUNCTION bank.commit_batch RENAME TO hidden"),
        (
            "b",
            "ALTER FUNCTION bank.hidden RENAME TO commit_batch; DROP FUNCTION bank.commit_batch_of_one",
        ),
    ] {
        postgres.sql(sql);
        assert!(!storage.commit([create(name, "1"), create("z", "2")].concat()).await.unwrap());
        assert!(storage.commit(create(name, "1")).await.unwrap());
    }
}

#[tokio::test]
async fn open_transaction_of_another_user_is_reported() {
    let Some(postgres) = Postgres::start() else { return };
    let storage = open(&postgres, &postgres.url()).await;
    let _session = hold(&postgres, "SELECT pg_current_xact_id()");
    for number in 0..20 {
        assert!(storage.commit(create(&number.to_string(), "")).await.unwrap());
    }
    assert!(storage.report().await.unwrap().transactions_since >= 20);
    postgres.sql("GRANT pg_read_all_stats TO bank");
    let age = async || {
        Some(storage.report().await.unwrap().oldest_transaction)
            .filter(|age| !age.is_zero())
            .ok_or("0 s")
    };
    retry_async("its age is reported", age).await;
}
