//! Metrics of processes and nodes, on both metrics pages.

use std::time::Duration;

use crate::common::web::*;
use crate::common::*;
use libproc::metrics::{Counter as Count, Families, METRICS_MAX, MetricError};
use libproc::prelude::*;
use serde_json::Value as Json;

async fn snapshot(node: &Node, query: &str) -> Json {
    serde_json::from_str(&body(node, &format!("/metrics/snapshot{query}")).await).expect("JSON")
}

async fn exposed(node: &Node) -> openmetrics::Samples {
    let page = body(node, "/metrics").await;
    openmetrics::read(&page).unwrap_or_else(|why| panic!("{why}\n{page}"))
}

/// A process with its own metrics.
struct Shop {
    sold: Option<Count>,
    shelves: u32,
}

protocol! {
    /// Messages to [`Shop`].
    pub protocol Shopping {
        message Buy { goods: u64 } -> u64;
        message Close {};
    }
}

impl Actor for Shop {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let metrics = ctx.metrics().labelled("shop", ctx.upid().id());
        self.sold = metrics.counter("shop/sold", "Goods that were sold").ok();
        let read = |shop: &Shop| f64::from(shop.shelves);
        let local = ctx.local();
        let shelves = metrics.pull_gauge_of(&local, "shop/shelves", "Shelves there are", read);
        shelves.expect("the name is free");
    }
}

impl Process for Shop {
    type Protocol = Shopping;
}

impl Handler<Buy> for Shop {
    type Result = u64;
    fn handle(&mut self, Buy { goods }: Buy, _: &mut Context<Self>) -> u64 {
        let sold = self.sold.as_ref().expect("it was registered");
        sold.add(goods);
        sold.get()
    }
}

impl Handler<Close> for Shop {
    type Result = ();
    fn handle(&mut self, _: Close, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

fn shop(shelves: u32) -> Shop {
    Shop { sold: None, shelves }
}

#[test]
fn process_metrics_are_removed_on_exit() {
    alone(async {
        let node = node().await;
        let corner = node.spawn("corner", shop(3));
        let market = node.spawn("market", shop(4));
        assert_eq!(node.ask(&corner, Buy { goods: 2 }).await, Ok(2));
        assert_eq!(node.ask(&market, Buy { goods: 5 }).await, Ok(5));
        let page = snapshot(&node, "?prefix=shop/").await;
        let expected = serde_json::json!({
            "shop/shelves/corner": 3, "shop/shelves/market": 4,
            "shop/sold/corner": 2, "shop/sold/market": 5,
        });
        assert_eq!(page, expected);
        let samples = exposed(&node).await;
        let market_label = r#"[("shop", "market")]"#.to_owned();
        assert_eq!(samples[&("shop_sold_total".into(), market_label.clone())], 5.0);
        assert_eq!(samples[&("shop_shelves".into(), market_label)], 4.0);

        let gone = node.exit_of(market.upid());
        node.tell(&market, Close {});
        gone.await;
        let page = snapshot(&node, "?prefix=shop/").await;
        assert_eq!(page.to_string(), r#"{"shop/shelves/corner":3,"shop/sold/corner":2}"#);
        // The name is free again.
        let market = node.spawn("market", shop(9));
        assert_eq!(node.ask(&market, Buy { goods: 1 }).await, Ok(1));
        assert_eq!(snapshot(&node, "").await["shop/shelves/market"], 9);
        node.shutdown().await;
    });
}

#[test]
fn all_metric_types_are_formatted() {
    alone(async {
        let node = node().await;
        let metrics = node.metrics();
        let started = metrics.counter("jobs/started_total", "Jobs").expect("the name is free");
        let load = metrics.gauge("load", "").expect("the name is free");
        let disk = metrics.in_unit("bytes").gauge("disk/free", "Room \"left\"\nin \\tmp");
        disk.expect("the name is free").set(1e9);
        metrics.pull_gauge("answer", "The answer", || 42.5).expect("the name is free");
        metrics
            .pull_gauge("broken", "Cannot be read", || panic!("as planned"))
            .expect("the name is free");
        metrics.pull_gauge("hot", "Too hot", || f64::INFINITY).expect("the name is free");
        let sizes = metrics.histogram("sizes", "Sizes of jobs").expect("the name is free");
        let nasty = metrics.labelled("kind", "a\"b\\c{},=");
        let took = nasty.timer("jobs/took", "Time jobs take").expect("the name is free");
        started.add(7);
        load.set(0.5);
        load.add(-2.0);
        (1..=100).for_each(|size| sizes.record(size));
        took.record(Duration::from_millis(20));
        took.start().cancel();

        let page = snapshot(&node, "").await;
        assert_eq!((&page["jobs/started_total"], &page["load"]), (&7.into(), &(-1.5).into()));
        assert_eq!((&page["answer"], &page["hot"]), (&42.5.into(), &Json::Null));
        assert_eq!((&page["broken"], &page["disk/free"]), (&Json::Null, &1_000_000_000u64.into()));
        assert_eq!((&page["sizes"], &page["sizes/count"]), (&100.into(), &100.into()));
        assert_eq!((&page["sizes/p50"], &page["sizes/max"]), (&50.into(), &100.into()));
        let took = "jobs/took_ms/a\"b\\c{},=";
        assert_eq!((&page[took], &page[format!("{took}/count")]), (&20.into(), &1.into()));
        for ending in ["min", "max", "p50", "p90", "p95", "p99", "p999", "p9999"] {
            let ms = page[format!("{took}/{ending}")].as_f64().expect("a number");
            assert!((ms - 20.0).abs() <= 0.2, "{ending} is {ms}");
        }

        let samples = exposed(&node).await;
        let plain = |name: &str| samples[&(name.to_owned(), "[]".to_owned())];
        assert_eq!((plain("jobs_started_total"), plain("load")), (7.0, -1.5));
        assert_eq!((plain("disk_free_bytes"), plain("hot")), (1e9, f64::INFINITY));
        assert_eq!((plain("sizes_sum"), plain("sizes_count")), (5050.0, 100.0));
        let kind = ("kind", "a\"b\\c{},=");
        let count = ("jobs_took_seconds_count".to_owned(), format!("{:?}", [kind]));
        assert_eq!(samples[&count], 1.0);
        let median = format!("{:?}", [kind, ("quantile", "0.5")]);
        assert!(samples.contains_key(&("jobs_took_seconds".to_owned(), median)), "{samples:?}");
        node.shutdown().await;
    });
}

#[test]
fn colliding_metric_names_are_rejected() {
    alone(async {
        let node = node().await;
        let metrics = node.metrics();
        let taken = |name: &str| Err(MetricError::Taken(name.to_owned()));
        let mismatch = |name: &str| Err(MetricError::Mismatch(name.to_owned()));
        let counter = |name: &str| metrics.counter(name, "").map(drop);
        let gauge = |name: &str| metrics.gauge(name, "").map(drop);
        assert_eq!(counter("a/b"), Ok(()));
        assert_eq!(counter("a/b"), taken("a/b"));
        assert_eq!(gauge("a/b"), taken("a/b"));
        assert_eq!(gauge("a_b"), taken("a_b"), "both are a_b in OpenMetrics");
        assert_eq!(gauge("a/b/total"), taken("a/b/total"), "the counter's sample is a_b_total");
        let red = metrics.labelled("colour", "red");
        assert_eq!(red.gauge("c", "").map(drop), Ok(()));
        assert_eq!(gauge("c/red"), taken("c/red"), "both are c/red in the snapshot");
        assert_eq!(gauge("c"), mismatch("c"));
        assert_eq!(red.counter("c", "").map(drop), mismatch("c").or(taken("c")));
        let blue = metrics.labelled("colour", "blue");
        assert_eq!(blue.counter("c", "").map(drop), mismatch("c"));
        assert_eq!(blue.in_unit("bytes").gauge("c", "").map(drop), mismatch("c"));
        assert_eq!(blue.gauge("c", "").map(drop), Ok(()));
        assert_eq!(metrics.timer("t", "").map(drop), Ok(()));
        assert_eq!(gauge("t_ms/p50"), taken("t_ms/p50"));
        for reserved in ["libproc/mine", "libproc_mine"] {
            assert_eq!(gauge(reserved), Err(MetricError::Invalid(reserved.to_owned())));
        }
        assert!(!metrics.remove("c"), "that one has a label");
        assert!(red.remove("c") && blue.remove("c") && !red.remove("c"));
        assert_eq!(counter("c"), Ok(()), "the whole family has gone");
        let nobody = node.spawn("nobody", Counter::default());
        assert_eq!(node.ask(&nobody, Add { by: 1 }).await, Ok(1));
        exposed(&node).await;
        node.shutdown().await;
    });
}

#[test]
fn metric_limit_is_enforced() {
    alone(async {
        let node = node().await;
        for number in 0..METRICS_MAX {
            let metrics = node.metrics().labelled("number", number.to_string());
            metrics.counter("many", "").expect("there is room").add(1);
        }
        let one_more = node.metrics().gauge("one/more", "").map(drop);
        assert_eq!(one_more, Err(MetricError::TooMany));
        let page = snapshot(&node, "?prefix=many").await;
        assert_eq!(page.as_object().map(|page| page.len()), Some(METRICS_MAX));
        exposed(&node).await;
        node.shutdown().await;
    });
}

#[test]
fn built_in_metrics_are_shown() {
    alone(async {
        let (node, other) = (node().await, node().await);
        let counter = other.spawn("counter", Counter::default());
        for _ in 0..10 {
            assert!(node.ask(&counter, Add { by: 1 }).await.is_ok());
        }
        let page = snapshot(&other, "").await;
        let number =
            |name: &str| page[name].as_f64().unwrap_or_else(|| panic!("no {name}: {page}"));
        assert_eq!(number("libproc/processes"), 1.0);
        assert_eq!(number("libproc/letters_handled"), 10.0);
        assert_eq!(number("libproc/peers/connected"), 1.0);
        assert!(number("libproc/frames_received") >= 10.0);
        assert!(number("libproc/bytes_received") > 0.0 && number("libproc/bytes_sent") > 0.0);
        assert_eq!(number(&format!("libproc/outbox_bytes/{}", node.address())), 0.0);
        assert_eq!(number("libproc/dead_letters/NoProcess"), 0.0);
        assert_eq!(number("libproc/http_requests"), 1.0);
        assert_eq!(number("libproc/workers/queue/0"), 0.0);
        assert!(number("libproc/uptime_seconds") > 0.0);
        let page = snapshot(&other, "?prefix=libproc/http").await;
        assert_eq!(
            (&page["libproc/http_responses/2xx"], &page["libproc/processes"]),
            (&1.into(), &Json::Null)
        );
        assert_eq!(page["libproc/http_latency_ms/count"], 1);
        let samples = exposed(&other).await;
        assert!(samples.contains_key(&("libproc_letters_handled_total".into(), "[]".into())));
        let hold = node.ask(&counter, Hold {});
        assert!(node.ask(&counter, Add { by: 0 }).await.is_ok(), "and so the other has arrived");
        assert_eq!(snapshot(&node, "").await["libproc/asks_outstanding"], 1);
        drop(hold);
        node.shutdown().await;
        other.shutdown().await;
    });
}

#[test]
fn prometheus_text_format_is_sent_on_request() {
    alone(async {
        let node = node().await;
        let sold = node.metrics().counter("shop/sold", "Goods \"sold\"");
        sold.expect("the name is free").add(2);
        let read = async |accept: &str| {
            let request = format!("GET /metrics?prefix=shop/\r\nAccept: {accept}\r\n\r\n");
            http(&node, &request).await
        };
        let page = read("text/plain;version=0.0.4").await;
        let expected = "# TYPE shop_sold_total counter\n\
                        # HELP shop_sold_total Goods \"sold\"\n\
                        shop_sold_total 2\n";
        assert!(page.ends_with(&format!("\r\n\r\n{expected}")), "{page}");
        let head = page.to_lowercase();
        assert!(head.contains("content-type: text/plain; version=0.0.4; charset=utf-8"), "{page}");
        let page = read("text/plain;q=0.1, application/openmetrics-text").await;
        assert!(page.ends_with("# EOF\n"), "{page}");
        node.shutdown().await;
    });
}

#[test]
fn strict_parser_rejects_invalid_pages() {
    let good = "# TYPE a counter\n# HELP a b\na_total{x=\"y\"} 1\n# TYPE g gauge\ng NaN\n# EOF\n";
    assert!(openmetrics::read(good).is_ok());
    for bad in [
        "# TYPE a counter\na_total 1\n",
        "# TYPE a counter\na 1\n# EOF\n",
        "# TYPE a counter\na_total -1\n# EOF\n",
        "# TYPE a gauge\na 1\n# HELP a late\n# EOF\n",
        "# TYPE a gauge\na 1\na 2\n# EOF\n",
        "# TYPE a gauge\n\na 1\n# EOF\n",
        "# TYPE a gauge\na{x=\"y} 1\n# EOF\n",
        "# TYPE a gauge\na{x=\"\\y\"} 1\n# EOF\n",
        "# TYPE a gauge\n# UNIT a bytes\na 1\n# EOF\n",
        "# TYPE a counter\na_total 1\n# TYPE a_total gauge\na_total 1\n# EOF\n",
        "# TYPE a gauge\na{x=\"1\"} 1\na{x=\"2\"} 1\na{x=\"1\"} 1\n# EOF\n",
        "# TYPE a summary\na{quantile=\"2\"} 1\n# EOF\n",
        "# TYPE a gauge\na one\n# EOF\n",
    ] {
        assert!(openmetrics::read(bad).is_err(), "{bad}");
    }
}

/// A process whose metrics depend on its state.
struct Wards {
    patients: Vec<(&'static str, f64)>,
}

protocol! {
    /// No messages.
    pub protocol Nursing {}
}

impl Actor for Wards {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let local = ctx.local();
        let collected = ctx.metrics().collect_from(&local, |wards, _, request| {
            let mut families = Families::default();
            let members = wards.patients.iter();
            let members = members.map(|(ward, count)| (vec![("ward", (*ward).to_owned())], *count));
            families.gauges("patients", "Patients, by ward", members.collect());
            families.counter("admissions", "Admissions since the start", 7.0);
            families.gauge("air_volume_bytes", "Has a unit", 1.0);
            request.answer(families);
        });
        collected.expect("the process has metrics");
    }
}

impl Process for Wards {
    type Protocol = Nursing;
}

#[test]
fn computed_families_appear_once_and_only_on_the_text_page() {
    alone(async {
        let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
        let patients = vec![("north", 2.0), ("south", 5.0)];
        let first = node.spawn("first", Wards { patients });
        node.spawn("second", Wards { patients: vec![] });
        let page = body(&node, "/metrics").await;
        openmetrics::read(&page).unwrap_or_else(|why| panic!("{why}\n{page}"));
        for line in [
            "# HELP patients Patients, by ward\npatients{ward=\"north\"} 2\npatients{ward=\"south\"} 5\n",
            "\nadmissions_total 7\n",
            "# UNIT air_volume_bytes bytes\n",
        ] {
            assert_eq!(page.matches(line).count(), 1, "{line}\n{page}");
        }
        let some = body(&node, "/metrics?prefix=adm").await;
        assert!(some.contains("admissions_total") && !some.contains("patients"), "{some}");
        assert_eq!(snapshot(&node, "?prefix=patients").await, serde_json::json!({}));
        let exit = node.exit_of(first.upid());
        node.terminate(first.upid());
        exit.await;
        assert!(!body(&node, "/metrics").await.contains("ward=\"north\""));
        node.shutdown().await;
    });
}

#[test]
fn simultaneous_requests_share_the_answer_of_a_busy_process() {
    alone(async {
        let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
        let patients = vec![("north", 2.0)];
        node.spawn("wards", Wards { patients });
        let page = || body(&node, "/metrics");
        let pages = tokio::join!(page(), page(), page(), page());
        for page in <[String; 4]>::from(pages) {
            assert!(page.contains("patients{ward=\"north\"} 2"), "{page}");
        }
        node.shutdown().await;
    });
}
