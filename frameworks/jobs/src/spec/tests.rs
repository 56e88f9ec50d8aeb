//! Tests of specifications.

use serde_json::{Value, json};
use state::Encoded;

use super::*;
use crate::job::JobRecord;

fn shell() -> Spec {
    Spec::new(Command::Shell("true".to_owned()))
}

#[test]
fn invalid_jobs_are_rejected_with_the_reason() {
    assert_eq!(shell().validate(), Ok(()));
    for change in [
        json!({"command": {"Shell": " "}}),
        json!({"user": ""}),
        json!({"key": "a/b"}),
        json!({"priority": 20}),
        json!({"array": {"first": 2, "last": 1}}),
        json!({"array": {"first": 0, "last": u32::MAX}}),
        json!({"tags": vec!["x"; TaskSpec::ITEMS_MAX + 1]}),
    ] {
        let mut spec = serde_json::to_value(shell()).unwrap();
        let fields = spec.as_object_mut().unwrap();
        fields.extend(change.as_object().unwrap().clone());
        let spec: Spec = serde_json::from_value(spec).unwrap();
        let error = spec.validate().unwrap_err().to_string();
        assert!(!error.is_empty() && !error.ends_with('.'), "{error}");
    }
}

#[test]
fn stored_jobs_have_the_format_of_earlier_releases() {
    let scalar = |name: &str, value: u64| {
        json!({"disk": null, "name": name, "provider": null, "reservations": [], "revocable": false,
               "shared": false, "value": {"Scalar": value}})
    };
    // As release a50ecade stored it.
    let job = json!({"submitted_ms": 1_798_031_249_755_u64, "spec": {
        "after": [{"job": 3, "on": "any"}], "app": "default", "array": {"first": 1, "last": 9},
        "at_most_once": false, "at_once": 0, "command": {"Shell": "echo well"},
        "constraints": ["@images:UNLIKE:no"], "env": {"CITY": "Zürich"}, "files": ["/data"],
        "force_pull": false, "image": "busybox", "key": "good", "name": "Größe",
        "need": [scalar("cpus", 500), scalar("mem", 64_000)], "parts": [], "port_names": ["http"],
        "ports": 1, "priority": -3, "publish": ["127.0.0.1:8080:80"],
        "retries": {"first": {"nanos": 0, "secs": 1}, "longest": {"nanos": 0, "secs": 300}, "most": 0},
        "run_as": "ann", "secrets": {"PASSWORD": "db"}, "tags": ["nightly"],
        "timeout": {"nanos": 0, "secs": 60}, "uris": [], "user": "ann",
        "volumes": [{"container_path": "/in", "host_path": "/srv", "read_only": true}],
    }});
    let stored = Encoded::of("job", &job).unwrap();
    let record: JobRecord = stored.decode("job").unwrap();
    let task = &record.spec.task;
    assert_eq!(task.need.to_string(), "cpus:0.5; mem:64");
    assert_eq!((task.ports, task.publish[0].host_port), (1, Some(8080)));
    assert_eq!(task.timeout, Some(std::time::Duration::from_secs(60)));
    let again = Encoded::of("job", &record).unwrap();
    assert_eq!(again.bytes(), stored.bytes());
    assert_eq!(again.decode::<Value>("job").unwrap(), job);
    // The first release had fewer fields.
    let first = json!({"command": {"Argv": ["ls"]}, "need": [scalar("cpus", 1_000), scalar("mem", 32_000)]});
    let first = Encoded::of("job", &first).unwrap();
    let plain = Spec::new(Command::Argv(vec!["ls".to_owned()]));
    assert_eq!(first.decode::<Spec>("job").unwrap(), plain);
}

#[test]
fn an_array_has_the_indices_that_are_written() {
    let spec = |text: &str| {
        let Indices { array, parts, at_once } = text.parse().unwrap();
        let array = Some(array);
        let spec = Spec { array, parts, at_once, ..shell() };
        spec.validate().unwrap();
        spec
    };
    for (text, expected) in [
        ("1-3", vec![1, 2, 3]),
        ("1-7:2", vec![1, 3, 5, 7]),
        ("1,3,5", vec![1, 3, 5]),
        ("2,8-10:2%2", vec![2, 8, 10]),
    ] {
        let spec = spec(text);
        let indices: Vec<u32> = (0..spec.runs()).filter_map(|it| spec.index(it)).collect();
        assert_eq!(indices, expected);
        let places: Vec<u32> = indices.iter().filter_map(|it| spec.place(*it)).collect();
        assert_eq!(places, (0..spec.runs()).collect::<Vec<_>>());
        assert_eq!(spec.indices().unwrap(), text);
    }
    assert_eq!((spec("1-7:2").place(4), spec("1,5").place(3)), (None, None));
    assert_eq!(spec("1-8%2").at_once, 2);
    for bad in ["", "3-1", "1-5,4", "1-5:0", "a", "1%b"] {
        assert!(bad.parse::<Indices>().is_err(), "{bad}");
    }
}

#[test]
fn arrays_and_dependencies_are_parsed() {
    assert_eq!("1-1000".parse(), Ok(Array { first: 1, last: 1_000 }));
    for bad in ["", "1", "2-1", "a-b", "0-99999999"] {
        assert!(bad.parse::<Array>().is_err(), "{bad}");
    }
    let after = |text: &str| text.parse::<After>().unwrap();
    assert_eq!(after("17").job, JobRef::Id(JobId(17)));
    assert_eq!(after("prepare:any"), After { job: JobRef::Key("prepare".to_owned()), on: On::Any });
    assert_eq!(after("a:b").job, JobRef::Key("a:b".to_owned()));
    assert!("".parse::<After>().is_err());
}
