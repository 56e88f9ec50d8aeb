//! Reservations and volumes, which outlive their agent.

use nix::sys::signal::Signal;
use serde_json::{Value as Json, json};

use crate::daemons::{agent, master, stop};
use crate::support::{Done, TestDir, eventually, finish, http};

#[test]
fn reservations_and_volumes_outlive_their_agent() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let flags = ["--resources=cpus:2;mem:200;disk:100", "--hostname=box"];
    let first = agent(&place, &address, "one", &flags);
    first.error_line(|line| line.contains("registered"));
    let run = |words: &[&str]| -> Done {
        let mut command = place.tepui(words);
        command.env("TEPUI_MASTER", &address);
        finish(command)
    };
    let agents = run(&["agents", "--json"]).json();
    let id = agents[0]["id"].as_str().unwrap();
    // Many clients still use this format of reservations.
    let disk = json!({
        "name": "disk", "type": "SCALAR", "scalar": {"value": 50}, "role": "db", "reservation": {},
    });
    let mut volume = disk.clone();
    volume["disk"] = json!({
        "persistence": {"id": "data"}, "volume": {"container_path": "data", "mode": "RW"},
    });
    let change = |path: &str, field: &str, resource: &Json| {
        let form = format!("slaveId={id}&{field}=[{resource}]");
        http(&address, "POST", path, &form)
    };
    let accepted = (202, String::new());
    assert_eq!(change("/reserve", "resources", &disk), accepted);
    assert_eq!(change("/create-volumes", "volumes", &volume), accepted);
    first.signal(Signal::SIGKILL);
    drop(first);
    let second = agent(&place, &address, "one", &flags);
    second.error_line(|line| line.contains("registered"));
    eventually("the volume is offered again", || {
        let volumes = run(&["volumes", "--json"]).json();
        assert_eq!((&volumes[0]["id"], &volumes[0]["role"]), (&json!("data"), &json!("db")));
        volumes[0]["away_since_ms"].is_null()
    });
    let resized = run(&["volumes", "data", "--size=60MB"]);
    assert_eq!(resized.text(), "the volume data on box has 60 MiB\n", "{resized:?}");
    let resized = run(&["volumes", "data", "--size=50MB"]);
    assert_eq!(resized.text(), "the volume data on box has 50 MiB\n", "{resized:?}");
    // A volume keeps its reservation.
    assert_eq!(change("/unreserve", "resources", &disk).0, 409);
    let destroyed = run(&["volumes", "data", "--destroy"]);
    assert_eq!(destroyed.text(), "destroyed the volume data on box\n");
    let released = run(&["admin", "reservations", "db", "--release"]);
    assert_eq!(released.text(), "released disk:60 on box\n");
    assert_eq!(run(&["admin", "reservations", "--json"]).json(), json!([]));
    stop(second);
    stop(master);
}
