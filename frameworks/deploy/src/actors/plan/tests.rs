//! The apps of a program, as the scheduler of services reads them.

use serde_json::json;
use services::app::Variable;

use super::*;

fn bank() -> Deployment {
    Deployment::new("my_bank", "shop", Protection::Secret).unwrap()
}

fn build(version: &str, glibc: &str) -> Build {
    let mut build = Build::default();
    build.uri = format!("cluster://{}/my_bank", version.repeat(64));
    build.constraints = vec![format!("@glibc:AT_LEAST:{glibc}").parse().unwrap()];
    build
}

fn hosts(before: Option<&App>, build: &Build, options: &HostOptions) -> App {
    let mut app = bank().hosts(before.map(definition), build, options).unwrap();
    deployment::spread(&mut app);
    let app = typed(&app).unwrap();
    app.validate().unwrap();
    app
}

fn rules(app: &App) -> Vec<String> {
    let all = app.constraints.iter().filter(|it| it.field() != "@uploads");
    all.map(ToString::to_string).collect()
}

#[test]
fn upgrade_keeps_the_options_that_it_does_not_name() {
    let mut options = HostOptions::default();
    (options.hosts, options.cpus, options.mem_mib) = (Some(1), Some(1.0), Some(128.0)); // the defaults of all apps
    options.publish = Some("8000".to_owned());
    options.env = [("A".to_owned(), "1".to_owned())].into();
    options.secrets = vec![("B".to_owned(), "b".to_owned()), ("keys/c".to_owned(), "c".to_owned())];
    options.constraints = vec!["rack:IS:r1".parse().unwrap()];
    let mut first = hosts(None, &build("1", "2.17"), &options);
    assert_eq!(first.id.as_str(), "/my-bank/hosts");
    assert_eq!(first.service().unwrap().ports[0].published, Some(8000));
    assert_eq!(hosts(Some(&first), &build("1", "2.17"), &options), first);
    assert_eq!(hosts(Some(&first), &build("1", "2.17"), &HostOptions::default()), first);

    first.gpus = 1; // by `tepui services edit`
    let mut forced = HostOptions::default();
    forced.force = true;
    forced.env = [("D".to_owned(), "2".to_owned())].into();
    let second = hosts(Some(&first), &build("2", "2.39"), &forced);
    assert_eq!((second.instances, second.cpus, second.mem, second.gpus), (1, 1.0, 128.0, 1));
    assert_eq!((second.service(), &second.container), (first.service(), &first.container));
    assert!(["A", "B", "D"].iter().all(|name| second.env.contains_key(*name)));
    assert_eq!(rules(&second), ["rack:IS:r1", "@glibc:AT_LEAST:2.39", "hostname:GROUP_BY:2"]);
    let uris: Vec<&String> = second.fetch.iter().map(|it| &it.uri).collect();
    assert_eq!(uris, [&build("2", "2.39").uri]);

    let is_forced = |app: &App| {
        let settings = &app.env["TEPUI_ACTORS_HOST"];
        matches!(settings, Variable::Text(text) if text.contains("\"force\":true"))
    };
    let third = hosts(Some(&second), &build("2", "2.39"), &HostOptions::default());
    assert!(is_forced(&second) && !is_forced(&third));
}

#[test]
fn one_host_stops_first_whatever_their_number() {
    let (mut app, mut options) = (None, HostOptions::default());
    for (stop_first, count, ready) in [
        (None, None, 3),
        (Some(true), None, 2),
        (None, None, 2),
        (None, Some(7), 6),
        (None, Some(1), 0),
        (Some(false), Some(2), 2),
    ] {
        (options.stop_first, options.hosts) = (stop_first, count);
        let next = hosts(app.as_ref(), &build("1", "2.17"), &options);
        let share = next.upgrade_strategy.minimum_health_capacity;
        assert_eq!(sdk::rolling::Limits::fractions(next.instances, share, 0.0).healthy_min, ready);
        app = Some(next);
    }
}

#[test]
fn upgrade_leaves_a_program_that_clients_can_reach() {
    let (build, mut options) = (build("1", "2.17"), HostOptions::default());
    options.publish = Some("127.0.0.1:8000".to_owned());
    let plain = hosts(None, &build, &options);
    options.env = [("A".to_owned(), "1".to_owned())].into();
    let first = hosts(None, &build, &options);
    let mut reset = HostOptions::default();
    reset.reset = true;
    assert_eq!(hosts(Some(&first), &build, &reset), plain);

    let stopped = App { instances: 0, ..first.clone() };
    assert_eq!(hosts(Some(&stopped), &build, &options), first);
}

#[test]
fn variables_of_the_cluster_cannot_be_set() {
    let mut options = HostOptions::default();
    options.env = [("PORT1".to_owned(), "80".to_owned())].into();
    let refused = bank().hosts(None, &build("1", "2.17"), &options);
    assert_eq!(refused, Err(Invalid::ReservedVariable("PORT1".to_owned())));
}

#[test]
fn store_only_grows_and_keeps_its_replicas() {
    let shape = StoreShape::new(None, None, None).unwrap();
    let first = typed(&bank().store(None, shape, &["rack:IS:r1".parse().unwrap()])).unwrap();
    first.validate().unwrap();
    assert_eq!((first.instances, first.mem, first.data_volumes()[0].size_mib), (3, 768.0, 1_280));
    assert_eq!(StoreShape::of_labels(&first.labels), Some(shape));
    let again = |shape| typed(&bank().store(Some(definition(&first)), shape, &[])).unwrap();
    assert_eq!(again(shape), first);

    let change = |replicas, size| StoreShape::new(Some(shape), replicas, size);
    assert_eq!(change(Some(3), Some(shape.size)), Ok(shape));
    assert_eq!(change(Some(1), None), Err(Invalid::OtherReplicas(3)));
    assert_eq!(change(Some(2), None), Err(Invalid::Replicas(2)));
    assert_eq!(change(None, Some(1 << 20)), Err(Invalid::Smaller(shape.size)));
    assert_eq!(change(None, Some(5 << 30)), Err(Invalid::Size(5 << 30)));
    let larger = again(change(None, Some(1 << 30)).unwrap());
    assert_eq!((larger.mem, larger.data_volumes()[0].size_mib), (3_072.0, 5_120));
    assert_eq!(rules(&larger), ["rack:IS:r1", "hostname:UNIQUE"]);
    assert_eq!(
        json!(larger.cmd),
        json!("exec \"$TEPUI\" actors store --replicas=3 --size=1GB --log-level=info")
    );
}

#[test]
fn names_become_ids_of_groups() {
    for name in ["bank", "My_Bank", "bank-2.0", "7"] {
        let group = deployment::group(name).unwrap();
        assert_eq!(group.parse::<PathId>().unwrap().as_str(), group);
    }
    for name in ["", ".", "..", "a/b", "-a", "a_", "a..b", "a b", "a;b", "bänk", &"a".repeat(101)]
    {
        assert!(deployment::group(name).is_err(), "{name}");
    }
}
