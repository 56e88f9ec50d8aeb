//! Messages over HTTP. Clients that are not nodes can only send those that check their permissions.

use std::collections::BTreeMap;
use std::time::Duration;

use api::access::AccessChange;
use api::agent::{Attach, Exec, MakeDirectory, WriteFile};
use api::authority::{AGENT, MASTER, Right};
use api::claims::{VolumeChange, Wanted, WantedVolume};
use api::master::{
    ChangeAccess, GetPublicKey, IssueToken, KillTask, ReencryptSecrets, RemoveSecret, SetSecret,
    TeardownFramework,
};
use api::master::{ChangeVolume, Claim};
use api::secrets::Sealed;
use libproc::{Pid, Upid, Wire};
use types::{CommandInfo, FrameworkId, TaskId};

use super::{Tried, ask_as, things_of_root};
use crate::users::other;

/// Messages that all users may send: they create a key pair, send and read files for their own tasks, or extend their
/// own sessions. Without grants, all users may also start frameworks, and so lend secrets to agents.
const HARMLESS: [&str; 6] =
    ["GetPublicKey", "FindUploads", "SendUpload", "ReadUpload", "RenewSessions", "LendSecret"];

fn encoded<M: Wire>(message: &M) -> (&'static str, Vec<u8>) {
    let mut body = Vec::new();
    assert!(message.to_wire(&mut body));
    (M::NAME, body)
}

/// Returns messages that change something of root, by name.
fn changes(tried: &Tried) -> BTreeMap<&'static str, Vec<u8>> {
    let things: BTreeMap<_, _> = things_of_root(tried).into();
    let framework_id = FrameworkId::new(things["FRAMEWORK"].as_str()).unwrap();
    let task_id = TaskId::new(things["TASK"].as_str()).unwrap();
    let (status, key) = ask_as(
        &tried.root,
        &tried.nodes["master"],
        "POST /messages/GetPublicKey",
        "application/msgpack",
        &encoded(&GetPublicKey {}).1,
    );
    assert_eq!(status, 200);
    let public_key = GetPublicKey::answer_from_wire(&key).unwrap().unwrap();
    let open_program = api::master::OpenProgram {
        role: types::Role::any(),
        name: "of-root".to_owned(),
        create: true,
        user: Some("root".to_owned()),
        public_key: public_key.0.clone(),
    };
    let (status, _) = ask_as(
        &tried.root,
        &tried.nodes["master"],
        "POST /messages/OpenProgram",
        "application/msgpack",
        &encoded(&open_program).1,
    );
    assert_eq!(status, 200);
    let (mut wanted, mut volume) = (Wanted::new(types::Role::any()), WantedVolume::new("of-root"));
    volume.size = Some(types::Scalar::from_units(1));
    (wanted.user, wanted.volumes) = (Some("root".to_owned()), vec![volume]);
    let claim = encoded(&Claim { wanted });
    let (_, claimed) = ask_as(
        &tried.root,
        &tried.nodes["master"],
        "POST /messages/Claim",
        "application/msgpack",
        &claim.1,
    );
    Claim::answer_from_wire(&claimed).unwrap().unwrap();
    let client = Upid::new("client", "127.0.0.1:9".parse().unwrap()).unwrap();
    BTreeMap::from([
        encoded(&KillTask { task_id: task_id.clone(), framework_id: Some(framework_id.clone()) }),
        encoded(&TeardownFramework { framework_id: framework_id.clone() }),
        encoded(&SetSecret {
            name: "a".to_owned(),
            value: Sealed::new(&public_key.0, b"value").unwrap(),
            public_key,
        }),
        encoded(&RemoveSecret { name: "a".to_owned() }),
        encoded(&api::master::ShareSecret { name: "a".to_owned(), is_shared: true }),
        encoded(&ReencryptSecrets {}),
        encoded(&api::master::ScaleRun { framework_id: framework_id.clone(), least: 1 }),
        encoded(&api::master::ServeRun { framework_id: framework_id.clone(), answer: None }),
        encoded(&api::master::RemoveUpload {
            role: types::Role::any(),
            digest: types::UploadDigest::new([0; 32]),
        }),
        claim,
        encoded(&ChangeVolume {
            role: types::Role::any(),
            name: "of-root".to_owned(),
            change: VolumeChange::Delete { project: None },
        }),
        encoded(&open_program),
        encoded(&api::master::RemoveProgram {
            role: types::Role::any(),
            name: "of-root".to_owned(),
        }),
        encoded(&ChangeAccess { change: AccessChange::Enforce(false) }),
        encoded(&IssueToken { who: "nobody".to_owned(), lifetime: Duration::from_secs(60) }),
        encoded(&api::master::SetRoleRules {
            role: types::Role::any(),
            rules: Default::default(),
            force: true,
        }),
        encoded(&api::master::SetTimeLimit {
            task_id: task_id.clone(),
            framework_id: None,
            limit: Duration::from_secs(60),
        }),
        encoded(&WriteFile {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            path: "file".to_owned(),
            offset: 0,
            data: Vec::new(),
            mode: None,
        }),
        encoded(&MakeDirectory {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            path: "directory".to_owned(),
            mode: None,
        }),
        encoded(&Exec {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            command: CommandInfo::shell("true"),
            terminal: None,
            client: Pid::assume(client.clone()),
            copy: None,
        }),
        encoded(&Attach { framework_id, task_id, client: Pid::assume(client) }),
    ])
}

#[test]
fn each_message_over_http_needs_a_permission_or_is_for_nodes() {
    let Some(other) = other() else { return };
    let tried = Tried::start();
    let changes = changes(&tried);
    let all = [("master", MASTER), ("agent", AGENT)];
    let all = all.map(|(process, messages)| messages.iter().map(move |it| (process, *it)));
    for (process, (name, right)) in all.into_iter().flatten() {
        let send = |user, body: &[u8]| {
            let line = format!("POST /{process}/messages/{name}");
            let node = &tried.nodes[process];
            ask_as(user, node, &line, "application/msgpack", body)
        };
        match right {
            Right::Read => continue,
            Right::Write if HARMLESS.contains(&name) => continue,
            Right::Write => {}
            // Such as `Stop`: not even root can send them.
            _ => {
                assert_eq!(send(&tried.root, b"").0, 404, "{process} {name}");
                continue;
            }
        }
        let body = changes.get(name);
        let body = body.unwrap_or_else(|| panic!("{name} needs an example in `changes`"));
        let before = tried.refusals();
        let (status, answer) = send(&other, body);
        let answer = String::from_utf8_lossy(&answer);
        assert!(
            status == 200 && answer.contains("nobody may not"),
            "{process} {name}: {status} {answer}"
        );
        assert!(tried.refusals() > before, "{name} is not in the audit log");
    }
}
