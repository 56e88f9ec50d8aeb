//! The example `frameworks` with real programs: MPICH, etcd, and commands that pass on a large file.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use test_rig::http::try_request;
use test_rig::{has_program, ports, retry};

use super::{Jobs, Member};
use crate::clients::{get, mpi::compile};
use crate::support::{PATIENCE, eventually};

const ETCD_SCRIPT: &str =
    include_str!("../../../../../libproc/durable/examples/frameworks/etcd.sh");

/// Deploys the example. Its tasks can read the member's folder.
fn deploy(agents: u32) -> (Member, Jobs) {
    let member = Member::with_agents("frameworks", agents);
    fs::set_permissions(&member.folder, Permissions::from_mode(0o755)).unwrap();
    let program =
        Jobs::deploy("frameworks", "--tasks", |line| member.run(&format!("tepui actors {line}")));
    (member, program)
}

/// Waits for the exit at a JSON pointer in the state of an entity, which must be a success.
fn success(program: &Jobs, entity: &str, pointer: &str) -> Value {
    let exit = retry(&format!("{entity} ends"), PATIENCE, || {
        let state = program.request(&format!("GET /{entity}"), &json!({})).json();
        state.pointer(pointer).filter(|it| it.is_object()).cloned().ok_or(state)
    });
    assert_eq!(exit["verdict"], "succeeded", "{exit}");
    exit
}

#[test]
fn large_kept_file_reaches_a_route_and_a_later_task() {
    let (_member, program) = deploy(1);
    let job = json!({"command": "seq 400000 > numbers", "cpus": 1, "keep": ["numbers"]});
    program.request("POST /retz/write/submit", &json!({"job": job})).ok_json();
    let address = &success(&program, "retz/write", "/exit")["files"]["numbers"];
    let served = try_request(&program.address, "GET /files/write/numbers", &[], b"").unwrap();
    assert_eq!((served.status, served.text().len()), (200, 2_688_895));
    assert!(served.text().lines().eq((1..=400_000).map(|it| it.to_string())));

    let job = json!({"command": "seq 400000 | cmp - numbers", "cpus": 1, "inputs": [address]});
    program.request("POST /retz/read/submit", &json!({"job": job})).ok_json();
    success(&program, "retz/read", "/exit");
}

#[test]
fn gang_runs_a_program_of_mpich() {
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(&folder, Permissions::from_mode(0o755)).unwrap();
    let pi = folder.path().join("pi");
    let Some(()) = get("mpich", || compile(&pi)) else { return };
    let (_member, program) = deploy(2);
    let gang = json!({"argv": [pi], "nodes": 2, "ranks": 4});
    program.request("POST /mpi/pi/launch", &gang).ok_json();
    let exit = success(&program, "mpi/pi", "/state/Ended");
    assert_eq!(exit["stdout"], "4 processes say 3.14159265\n");
}

/// Sends one request to the member of etcd with this published port.
fn ask_etcd(port: u16, method: &str, body: &Value) -> Result<Value, String> {
    let (address, line) = (format!("127.0.0.1:{port}"), format!("POST /v3/kv/{method}"));
    match try_request(&address, &line, &[], body.to_string().as_bytes()) {
        Ok(answer) if answer.status == 200 => Ok(answer.json()),
        Ok(answer) => Err(answer.text().to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

#[test]
fn members_of_etcd_restart_in_order_without_a_failed_write() {
    if !has_program("etcd") {
        return;
    }
    let (member, program) = deploy(3);
    fs::write(member.folder.path().join("etcd.sh"), ETCD_SCRIPT).unwrap();
    member.run("cp \"$(command -v etcd)\" . && touch restarts && chmod 666 restarts");
    let (folder, ports) = (member.folder.path().display(), [(); 3].map(|()| ports::free::<2>()));
    let pairs = ports.map(|[client, peer]| format!("{client},{peer}")).join(" ");
    let configure = |first: &str| {
        let command = format!(
            "{first}; export LISTEN_IP=127.0.0.1 PATH={folder}:$PATH; exec sh {folder}/etcd.sh {pairs}"
        );
        let config = json!({"config": {"command": command, "ports": ports}});
        program.request("POST /kafka/etcd/deploy", &config).ok_json();
    };
    // Keys are in Base64. This range has all that consist of digits.
    let range = json!({"key": "0000", "range_end": "////", "count_only": true});
    let counts = || {
        ports.map(|[port, _]| {
            retry("etcd answers", PATIENCE, || ask_etcd(port, "range", &range))["count"].clone()
        })
    };
    configure("true");
    counts();

    configure(&format!("echo $BROKER $(ls data) >> {folder}/restarts"));
    let restarts = || fs::read_to_string(member.folder.path().join("restarts")).unwrap();
    let mut written = 0;
    for count in 1..=3 {
        eventually("the next member restarts", || {
            let put = json!({"key": format!("{written:08}")});
            // A member that stops drops its requests, so the client tries each member once.
            let attempts = ports.iter().cycle().skip(written % 3).take(3);
            let errors = attempts.map_while(|[port, _]| ask_etcd(*port, "put", &put).err());
            let errors = Vec::from_iter(errors);
            assert!(errors.len() < 3, "no member has accepted write {written}: {errors:?}");
            written += 1;
            restarts().lines().count() >= count
        });
    }
    assert_eq!(restarts(), "0 etcd\n1 etcd\n2 etcd\n", "each member finds its data");
    assert_eq!(counts(), [(); 3].map(|()| json!(written.to_string())));
}
