//! The table "What works where" of docs/POSTGRES.md. The example `shop` runs in all four ways, and each one begins with
//! the backup of the previous one.

#[allow(unreachable_pub, dead_code, reason = "a part of the example")]
#[path = "../../../../../libproc/durable/examples/shop/stock.rs"]
mod stock;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use futures_util::StreamExt as _;
use serde_json::{Value, json};
use test_rig::http::try_request;
use test_rig::postgres::Postgres;
use test_rig::{Done, PATIENCE, Program, assert_contains, eventually, finish, ports, server};

use super::{refused, succeeded};
use crate::support::Cluster;
use stock::Stock;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    File,
    DatabaseAlone,
    Replicas,
    DatabaseOnCluster,
}

const ALL: &[Way] = &[Way::File, Way::DatabaseAlone, Way::Replicas, Way::DatabaseOnCluster];
const DATABASE: &[Way] = &[Way::DatabaseAlone, Way::DatabaseOnCluster];
const CLUSTER: &[Way] = &[Way::Replicas, Way::DatabaseOnCluster];

/// A feature, the ways that have it, and its test.
type Row = (&'static str, &'static [Way], fn(&mut Shop));

const TABLE: [Row; 10] = [
    ("token", ALL, Shop::get_token),
    ("calls, posts, steps, watch", ALL, Shop::sell_one),
    ("ask, show, keys", ALL, Shop::inspect),
    ("list, health", ALL, Shop::report_health),
    ("SQL", DATABASE, Shop::query),
    ("watch and store in main", CLUSTER, Shop::run_main),
    ("scale, remove, deploy", CLUSTER, Shop::deploy_again),
    ("replace-key", &[Way::DatabaseOnCluster], Shop::replace_key),
    ("failed posts", &[Way::DatabaseAlone], Shop::fail_a_post),
    ("backup", ALL, Shop::back_up),
];

/// Number of pears at the start.
const PEARS: u64 = 100;

struct Shop {
    postgres: Postgres,
    cluster: Cluster,
    /// Address of the payment provider.
    provider: String,
    http: SocketAddr,
    way: Way,
    token: String,
    sold: u64,
    has_failed_post: bool,
}

/// # Commands and requests
impl Shop {
    fn path(&self, name: &str) -> String {
        self.postgres.file(name).display().to_string()
    }

    fn store(&self) -> String {
        match self.way {
            Way::File => format!("--store=file:{}", self.path("shop.data")),
            Way::DatabaseAlone | Way::DatabaseOnCluster => {
                format!("--store={}", self.postgres.url())
            }
            Way::Replicas => String::new(),
        }
    }

    fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("PAYMENT_URL", format!("http://{}/charges", self.provider)),
            ("PAYMENT_KEY", "key".into()),
            ("WEBHOOK_SECRET", "secret".into()),
            ("NO_PROXY", "*".into()),
        ]
    }

    fn executable(&self, options: &str) -> Command {
        let mut command = Command::new(self.path("shop"));
        command.arg(self.store()).args(options.split_whitespace()).envs(self.variables());
        command
            .env("TEPUI_TOKEN", "sesame")
            .env("TEPUI_STORE_PASSWORD_FILE", self.path("password"));
        command
    }

    fn own(&self, options: &str) -> String {
        succeeded(finish(self.executable(options)))
    }

    /// Runs a command of `tepui actors`. Only programs without a cluster need `--store`.
    fn attempt(&self, line: &str) -> Done {
        let mut command = self.cluster.command(&["actors"]);
        command
            .args(line.split_whitespace())
            .env("TEPUI_STORE_PASSWORD_FILE", self.path("password"));
        command.args((!CLUSTER.contains(&self.way)).then(|| self.store()));
        finish(command)
    }

    fn actors(&self, line: &str) -> String {
        succeeded(self.attempt(line))
    }

    fn deploy(&self, options: &str) -> Done {
        let variables =
            self.variables().map(|(name, value)| format!("-e {name}={value}")).join(" ");
        let (shop, port) = (self.path("shop"), self.http.port());
        self.attempt(&format!(
            "deploy {shop} --hosts=1 --run-as=nobody -p {port} {variables} {options}"
        ))
    }

    fn options_of_store(&self) -> String {
        match self.way {
            Way::Replicas => "--replicas=1 --store-size=8MB".to_owned(),
            _ => format!("{} --store-password=db", self.store()),
        }
    }

    /// Calls a method. Its path is the idempotency key. `None`: the call has failed.
    fn call(&self, path: &str, arguments: &Value) -> Option<Value> {
        let headers = [("Authorization", &*self.token), ("Idempotency-Key", path)];
        let (line, body) = (format!("POST {path}"), arguments.to_string());
        let response =
            try_request(&self.http.to_string(), &line, &headers, body.as_bytes()).ok()?;
        (response.status == 200).then(|| response.json())
    }

    /// Orders a pear, and returns the id of the order.
    fn order(&self, customer: &str) -> String {
        self.call(&format!("/cart/{customer}/add"), &json!({"article": "pear", "quantity": 1}))
            .unwrap();
        let id = self.call(&format!("/cart/{customer}/checkout"), &json!({"address": customer}));
        id.unwrap().as_str().unwrap().to_owned()
    }

    fn await_stock(&self, held: u64) {
        let count =
            Some(json!({"free": PEARS - held - self.sold, "held": held, "sold": self.sold}));
        eventually("the stock is right", || self.call("/stock/pear/count", &json!({})) == count);
    }

    /// Starts the shop from the last backup, if there is one. Returns its process, unless it is deployed.
    fn start(&mut self, way: Way) -> Option<Program> {
        (self.way, self.http) = (way, ports::addresses::<1>()[0]);
        let restore = format!("--restore={}", self.path("backup"));
        if CLUSTER.contains(&way) {
            succeeded(self.deploy(&format!("{} {restore}", self.options_of_store())));
            return None;
        }
        if self.sold > 0 {
            self.own(&restore);
            assert_contains!(refused(finish(self.executable(&restore))), "never replaces");
        }
        let host = Program::start(self.executable(&format!("--listen={}", self.http)));
        host.line(|line| line.starts_with("shop serves"));
        Some(host)
    }

    fn leave_store(&mut self) {
        match self.way {
            Way::File => std::fs::remove_file(self.path("shop.data")).unwrap(),
            Way::DatabaseAlone => drop(self.postgres.sql("DROP SCHEMA shop CASCADE")),
            Way::Replicas => {
                let elsewhere = self.deploy(&format!("--store={}", self.postgres.url()));
                assert_contains!(refused(elsewhere), "has its data in replicas");
                self.actors("remove shop --keep-data");
            }
            Way::DatabaseOnCluster => {
                assert_contains!(
                    refused(self.deploy("--store=postgres://bank:x@127.0.0.1:1/shop")),
                    "--store-password"
                );
                self.postgres.kill();
                eventually("the outage is reported", || self.actors("list").contains("down"));
                assert_contains!(refused(self.deploy("")), "but is down");
                self.postgres.restart();
                assert_contains!(self.actors("remove shop"), "PostgreSQL");
                self.postgres.sql("DROP SCHEMA shop CASCADE");
                self.own("--init");
                assert_contains!(refused(self.deploy("")), "is new and empty", "replicas are kept");
            }
        }
    }
}

/// # The rows
impl Shop {
    fn get_token(&mut self) {
        let header = self.actors("token shop");
        if !CLUSTER.contains(&self.way) {
            assert_eq!(self.own("--token"), header);
            assert_eq!(
                self.call("/stock/pear/count", &json!({})),
                None,
                "the previous token is accepted"
            );
        }
        self.token = header.trim().trim_start_matches("Authorization: ").to_owned();
        eventually("the port answers", || self.call("/stock/pear/count", &json!({})).is_some());
    }

    fn sell_one(&mut self) {
        // These take effect only in the first store, because the later ones have their idempotency keys.
        self.call("/stock/pear/restock", &json!({"quantity": PEARS})).unwrap();
        self.order("unpaid");

        let id = self.order(&format!("{:?}", self.way));
        let mut live = TcpStream::connect(self.http).unwrap();
        write!(live, "GET /live/{id} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let until = std::time::Instant::now() + PATIENCE;
        // The route also sends lines that keep the connection alive.
        let mut lines = BufReader::new(live)
            .lines()
            .map(Result::unwrap)
            .take_while(|_| std::time::Instant::now() < until);
        assert!(lines.any(|line| line == r#"data: "Reserved""#));
        self.call(&format!("/order/{id}/pay"), &json!({})).unwrap();
        assert!(lines.any(|line| line == r#"data: "Charged""#));
        self.sold += 1;
        self.await_stock(1);
    }

    fn inspect(&mut self) {
        let url = if self.way == Way::DatabaseAlone {
            format!("--url=http://{}", self.http)
        } else {
            String::new()
        };
        for line in ["ask shop stock/pear count", "show shop stock/pear"] {
            let printed: Value =
                serde_json::from_str(&self.actors(&format!("{line} {url}"))).unwrap();
            assert_eq!(printed["sold"], self.sold, "{line}");
        }
        let keys = self.actors("keys shop stock");
        assert_eq!(keys.lines().next(), Some("stock/pear"));
        if !CLUSTER.contains(&self.way) {
            assert_eq!(self.own("--keys=stock"), keys);
        }
    }

    fn report_health(&mut self) {
        let health = if self.has_failed_post { "degraded" } else { "healthy" };
        eventually(health, || self.actors("list").contains(health));
        if !CLUSTER.contains(&self.way) {
            let status = finish(self.executable("--status"));
            assert_contains!(status.text(), health);
            assert_eq!(status.code, Some(if self.has_failed_post { 3 } else { 0 }));
        }
    }

    fn query(&mut self) {
        let charged = self
            .postgres
            .sql("SELECT count(*) FROM shop.states WHERE state ->> 'status' = 'Charged'");
        assert_eq!(charged.trim(), self.sold.to_string());
    }

    fn run_main(&mut self) {
        let master = libproc::Upid::new(api::MASTER, self.cluster.master.parse().unwrap()).unwrap();
        let master = libproc::Pid::<api::master::Mastering>::assume(master);
        let main = async {
            let node = libproc::Node::bind("127.0.0.1:0").await.unwrap();
            let program = actors::Program::new("shop").entity::<Stock>();
            let cluster = Box::pin(program.start(&node, master)).await.unwrap();
            let client = cluster.client();
            let mut plums = client.watch::<Stock>("plum").map(|stock| stock.count().free);
            let before = plums.next().await.unwrap();
            client.get::<Stock>("plum").restock(1).await.unwrap();
            assert_eq!(plums.next().await, Some(before + 1));
            assert_eq!(client.store().keys("stock", "", 10).await.unwrap(), ["pear", "plum"]);
            let saved = client.store().snapshot().await.unwrap().entries;
            assert!(saved.iter().any(|entry| entry.name.ends_with("stock/plum")));
            cluster.node().shutdown().await;
            node.shutdown().await;
        };
        let main = Box::pin(main);
        libproc::run_alone(async { Ok(tokio::time::timeout(PATIENCE, main).await) })
            .unwrap()
            .unwrap();
    }

    fn deploy_again(&mut self) {
        self.actors("scale shop 0 --deployed");
        eventually("the host has stopped", || self.call("/stock/pear/count", &json!({})).is_none());
        self.actors("remove shop --keep-data");
        succeeded(self.deploy(""));
        self.get_token();
        self.await_stock(1);
    }

    fn replace_key(&mut self) {
        let earlier = self.token.clone();
        self.actors("replace-key shop");
        self.get_token();
        assert_ne!(self.token, earlier);
        self.await_stock(1);
    }

    /// Leaves a failed post for the later stores. No method of the shop fails, so a constraint refuses its state.
    fn fail_a_post(&mut self) {
        self.postgres.sql("ALTER TABLE shop.states ADD CONSTRAINT deliverable CHECK (state ->> 'address' <> 'moon')");
        self.order("moon");
        eventually("the post has failed", || self.own("--waiting").contains("deliverable"));
        self.has_failed_post = true;
    }

    fn back_up(&mut self) {
        let backup = self.path("backup");
        self.actors(&format!("backup shop {backup} --force"));
        if !CLUSTER.contains(&self.way) {
            self.own(&format!("--check={backup}"));
            assert_contains!(
                refused(finish(self.executable(&format!("--backup={backup}")))),
                "--force"
            );
            self.own(&format!("--backup={backup} --force"));
        }
    }
}

#[test]
fn shop_has_all_features_in_each_store_and_keeps_its_data_between_them() {
    let Some(postgres) = Postgres::start() else { return };
    let built = test_rig::built::example("shop");
    assert!(
        Command::new("strip")
            .arg(built)
            .arg("-o")
            .arg(postgres.file("shop"))
            .status()
            .unwrap()
            .success()
    );
    let resources = format!("--agent-resources=cpus:4;mem:2048;ports:{}", ports::for_tasks());
    let cluster = Cluster::start_with(&["--agents=1", &resources], &[]);
    let scheduler = cluster.start_program(&["services", "start", "--port=0", "--state=memory"]);
    scheduler.line(|line| line.contains('@'));
    let password = std::fs::File::open(postgres.file("password")).unwrap();
    assert!(cluster.command(&["secrets", "set", "db"]).stdin(password).status().unwrap().success());
    let (listener, provider) = server::listen();
    server::serve(listener, |_| server::response(200, &[], b""));
    let ([http], token) = (ports::addresses(), String::new());
    let mut shop = Shop {
        postgres,
        cluster,
        provider,
        http,
        way: Way::File,
        token,
        sold: 0,
        has_failed_post: false,
    };

    let unpaid = |shop: &Shop| shop.own(&format!("--export=order/{}", shop.order("unpaid")));
    let mut first = String::new();
    for &way in ALL {
        let host = shop.start(way);
        for (feature, _, test) in TABLE.iter().filter(|(_, ways, _)| ways.contains(&way)) {
            eprintln!("{way:?}: {feature}");
            test(&mut shop);
        }
        if way == Way::File {
            first = unpaid(&shop);
        }
        drop(host);
        shop.leave_store();
    }

    let _host = shop.start(Way::File);
    shop.get_token();
    assert_contains!(first, "expiry");
    assert_eq!(unpaid(&shop), first);
    shop.await_stock(1);
    assert_contains!(shop.own("--waiting"), "deliverable");
    assert_contains!(shop.actors("show shop"), "FAILED POST");
    assert_eq!(finish(shop.executable("--status")).code, Some(3));
    shop.own("--retry");
    shop.await_stock(2);
}
