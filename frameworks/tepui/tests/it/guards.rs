//! Which users of a machine may send which requests to a cluster of root.

mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, thread};

use mesos_api::{agent, master};
use nix::unistd::{User, setfsuid};
use serde_json::Value as Json;
use test_rig::http::{Connection, wait};

use crate::support::Cluster;
use crate::users::{LET_IN_OTHER, other, run_as};

/// Who may send a request about something that belongs to root. See "As whom tasks run" in `docs/SECURITY.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum For {
    /// All users: the request returns lists, acts for its sender, or is refused for everybody.
    Anyone,
    /// Users who may act as the user of the task, framework, job or app.
    Owner,
    /// Users who may act as root, or as the user that runs the node.
    Operator,
    /// The process that is registered or subscribed with the address of the sender.
    Node,
}

use For::{Anyone, Node, Operator, Owner};

/// Messages by process.
const MESSAGES: &[(&str, For, &str)] = &[
    (
        "master",
        Anyone,
        "GetMaster GetProblems GetAgents GetAgentPage GetHoldings GetHoldingsPage GetLimitsLeft GetFrameworks GetFrameworkPage GetTasks GetServices GetSecrets GetPublicKey GetChanges Explain PlanTasks GetAccess CheckAccess Subscribe Register",
    ),
    ("master", Owner, "KillTask TeardownFramework OpenProgram RemoveProgram"),
    (
        "master",
        Operator,
        "SetSecret RemoveSecret ShareSecret ReencryptSecrets ChangeAccess IssueToken",
    ),
    (
        "master",
        Node,
        "Teardown Accept Decline AnswerInverseOffers Revive Suppress SetRequests Wait Kill ShutdownExecutor Acknowledge Reconcile \
         ReconcileOperations ToExecutor SetServices WatchPorts Reregister Converted ReportHoldings Unregister UpdateStatus ExecutorExited ReportHealth ReportRoutes ToFramework FetchSecrets ReportChanges",
    ),
    ("master", Anyone, "GetRoleRules CheckRoleRules GetRoleUsage"),
    ("master", Operator, "SetRoleRules SetTimeLimit"),
    ("master", Anyone, "GetVolumes Claim LendSecret"),
    ("master", Node, "FetchLentSecret"),
    ("master", Owner, "ChangeVolume"),
    ("master", Anyone, "ReadRun"),
    ("master", Owner, "ScaleRun ServeRun"),
    ("master", Anyone, "GetUploads FindUploads SendUpload ReadUpload"),
    ("master", Operator, "RemoveUpload LocateUpload ReportUploads"),
    ("master", Node, "SetUploads FetchUpload"),
    ("uploads", Node, "ReadPiece CheckUpload"),
    ("checker", Operator, "CheckMachine"),
    ("allocator", Operator, "GetRounds GetRoles GetTakingOffers"),
    (
        "variables",
        Operator,
        "Read Names Commit TakeSnapshot ReadSnapshot Upload ReplaceAll CopyEntries ReadCopy SendPart CommitParts",
    ),
    ("agent", Anyone, "GetAgent RenewSessions InspectImage CheckTasks"),
    ("agent", Owner, "ReadFile ListFiles WriteFile MakeDirectory Exec Attach"),
    (
        "agent",
        Node,
        "Registered Reregistered Refused Ping RunTask RunGroup Convert LabelVolume Drain KillTask AcknowledgeUpdate TellAgain SetAccess SetRoutes ChangeRoutes GetEnded \
         ShutdownFramework ShutdownExecutor ToExecutor RegisterExecutor ExecutorUpdate ToFramework Stop SetTimeLimit",
    ),
    (
        "SCHEDULER",
        Node,
        "Subscribed SetAccess Offers Rescind InverseOffers RescindInverseOffer Update UpdateOperation Failure FromExecutor Rejected",
    ),
    ("SCHEDULER", Anyone, "GetFramework GetWork"),
    ("owner", Anyone, "GetOwner"),
    (
        "jobs",
        Anyone,
        "Submit List Show Apps Find TaskFormat GetUsage GetTerms GetStanding GetStalled",
    ),
    ("jobs", Owner, "Kill KillRange ReadOutput ReadAttempt ListOutput PutApp RemoveApp Update"),
    ("cron", Anyone, "List Show Outputs Upload TaskFormat"),
    ("cron", Owner, "Add AddUploaded RunNow Enable Disable Remove Kill"),
    (
        "services",
        Anyone,
        "Foresee Rehearse ShowProject List Show Vacating Stranded Volumes Peers Deployments Events",
    ),
    (
        "services",
        Owner,
        "Apply Deploy ForgetProject Resume SetStopTimeout Recreate Scale Restart RestartAll RollBack Revert Remove AbandonSlot ClaimVolumes ReattachVolume Undo Abandon",
    ),
    ("services", Anyone, "RehearseCoded FindWaiting"),
    ("services", Owner, "DeployCoded ScaleCoded RemoveCoded ClaimVolumesCoded"),
];

/// HTTP routes that all users may use, by process. All others are in [`REFUSED`]. `messages` accepts what is in
/// [`MESSAGES`], with the same checks. The decisions for the paths below `programs` are in `console/program.rs`.
const OPEN_ROUTES: &[(&str, &str)] = &[
    (
        "master",
        "api/v1/scheduler metrics metrics/targets masters maintenance/status state state-summary slaves frameworks tasks roles \
         flags version metrics/snapshot health redirect files/debug explain problems openapi console/events console/facts console/ended console/changes console/course \
         console/overview console/tasks console/machines console/masters console/survey console/rights messages \
         console/run programs /",
    ),
    (
        "agent",
        "about api/v1/executor containerizer/debug containers files/debug flags health metrics/snapshot monitor/metrics monitor/statistics \
         state system/stats version messages /",
    ),
    ("jobs", "messages"),
    ("cron", "messages"),
    ("services", "messages"),
];

/// Calls of the v1 API that all users may send. All others are in [`REFUSED`].
const OPEN_CALLS: &[(&str, &str)] = &[
    (
        "master",
        "UNKNOWN GET_HEALTH GET_FLAGS GET_VERSION GET_METRICS GET_LOGGING_LEVEL GET_STATE GET_AGENTS GET_FRAMEWORKS \
         GET_EXECUTORS GET_OPERATIONS GET_TASKS GET_ROLES GET_WEIGHTS GET_MASTER SUBSCRIBE \
         GET_MAINTENANCE_STATUS GET_MAINTENANCE_SCHEDULE GET_QUOTA",
    ),
    (
        "agent",
        "UNKNOWN GET_HEALTH GET_FLAGS GET_VERSION GET_METRICS GET_LOGGING_LEVEL GET_STATE GET_CONTAINERS GET_FRAMEWORKS \
         GET_EXECUTORS GET_OPERATIONS GET_TASKS GET_AGENT GET_RESOURCE_PROVIDERS WAIT_NESTED_CONTAINER WAIT_CONTAINER \
         ADD_RESOURCE_PROVIDER_CONFIG UPDATE_RESOURCE_PROVIDER_CONFIG REMOVE_RESOURCE_PROVIDER_CONFIG \
         MARK_RESOURCE_PROVIDER_GONE",
    ),
];

/// A change of reservations, and one of volumes.
const RESERVED: &str = r#"{"agent_id": {"value": "AGENT"}, "resources": [
    {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}, "reservations": [{"type": "DYNAMIC", "role": "a"}]}]}"#;
const VOLUME: &str = r#"{"agent_id": {"value": "AGENT"}, "volumes": []}"#;
const RESIZED: &str = r#"{"agent_id": {"value": "AGENT"}, "subtract": {"value": 1}, "volume": {
    "name": "disk", "type": "SCALAR", "scalar": {"value": 9}, "reservations": [{"type": "DYNAMIC", "role": "a"}]},
    "addition": {
    "name": "disk", "type": "SCALAR", "scalar": {"value": 1}, "reservations": [{"type": "DYNAMIC", "role": "a"}]}}"#;

/// Requests about things of root, which other users may not send: process, request, and body. A request without a
/// method is a call of the v1 API. Capital words are replaced.
const REFUSED: &[(&str, &str, &str)] = &[
    ("master", "SET_LOGGING_LEVEL", r#"{"level": 1, "duration": {"nanoseconds": 1000000000}}"#),
    ("master", "LIST_FILES", r#"{"path": "/master/log"}"#),
    ("master", "READ_FILE", r#"{"path": "/master/log", "offset": 0}"#),
    ("master", "UPDATE_WEIGHTS", r#"{"weight_infos": [{"role": "a", "weight": 2.0}]}"#),
    ("master", "UPDATE_MAINTENANCE_SCHEDULE", r#"{"schedule": {"windows": []}}"#),
    ("master", "START_MAINTENANCE", r#"{"machines": [{"hostname": "h"}]}"#),
    ("master", "STOP_MAINTENANCE", r#"{"machines": [{"hostname": "h"}]}"#),
    ("master", "DRAIN_AGENT", r#"{"agent_id": {"value": "AGENT"}}"#),
    ("master", "DEACTIVATE_AGENT", r#"{"agent_id": {"value": "AGENT"}}"#),
    ("master", "REACTIVATE_AGENT", r#"{"agent_id": {"value": "AGENT"}}"#),
    ("master", "MARK_AGENT_GONE", r#"{"agent_id": {"value": "AGENT"}}"#),
    (
        "master",
        "UPDATE_QUOTA",
        r#"{"force": true, "quota_configs": [{"role": "a", "limits": {"cpus": {"value": 1}}}]}"#,
    ),
    (
        "master",
        "SET_QUOTA",
        r#"{"quota_request": {"role": "a", "force": true,
            "guarantee": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]}}"#,
    ),
    ("master", "REMOVE_QUOTA", r#"{"role": "a"}"#),
    ("master", "GET snapshot", ""),
    ("master", "RESERVE_RESOURCES", RESERVED),
    ("master", "UNRESERVE_RESOURCES", RESERVED),
    ("master", "CREATE_VOLUMES", VOLUME),
    ("master", "DESTROY_VOLUMES", VOLUME),
    ("master", "GROW_VOLUME", RESIZED),
    ("master", "SHRINK_VOLUME", RESIZED),
    (
        "master",
        "POST reserve",
        "slaveId=AGENT&resources=[{\"name\":\"cpus\",\"type\":\"SCALAR\",\"scalar\":{\"value\":1},\"role\":\"a\",\"reservation\":{}}]",
    ),
    (
        "master",
        "POST unreserve",
        "slaveId=AGENT&resources=[{\"name\":\"cpus\",\"type\":\"SCALAR\",\"scalar\":{\"value\":1},\"role\":\"a\",\"reservation\":{}}]",
    ),
    ("master", "POST create-volumes", "slaveId=AGENT&volumes=[]"),
    ("master", "POST destroy-volumes", "slaveId=AGENT&volumes=[]"),
    ("master", "TEARDOWN", r#"{"framework_id": {"value": "FRAMEWORK"}}"#),
    ("master", "PUT secrets/a", "value"),
    ("master", "DELETE secrets/a", ""),
    ("master", "POST teardown", "frameworkId=FRAMEWORK"),
    ("master", "PUT weights", r#"[{"role": "a", "weight": 2.0}]"#),
    ("master", "DELETE quota/a", ""),
    ("master", "GET logging/toggle?level=1&duration=1secs", ""),
    ("master", "POST maintenance/schedule", r#"{"windows": []}"#),
    ("master", "POST machine/down", r#"[{"hostname": "h"}]"#),
    ("master", "POST machine/up", r#"[{"hostname": "h"}]"#),
    ("master", "GET files/browse?path=/master/log", ""),
    ("master", "GET files/read?path=/master/log", ""),
    ("master", "GET files/download?path=/master/log", ""),
    ("master", "POST console/kill?framework=FRAMEWORK&task=TASK", ""),
    ("master", "POST console/mute?alert=cron/a&name=a", ""),
    ("master", "GET console/terminal?framework=FRAMEWORK&task=TASK", ""),
    ("master", "GET agents/AGENT/files/read?path=SANDBOX/stdout", ""),
    ("master", "GET agents/AGENT/files/browse?path=SANDBOX", ""),
    ("master", "GET agents/AGENT/files/find?path=SANDBOX/stdout", ""),
    ("master", "GET agents/AGENT/files/download?path=SANDBOX/stdout", ""),
    ("master", "DELETE schedulers/SERVICES/v2/apps//web", ""),
    ("master", "GET schedulers/JOBS/job/1/file", ""),
    ("agent", "SET_LOGGING_LEVEL", r#"{"level": 1, "duration": {"nanoseconds": 1000000000}}"#),
    ("agent", "LIST_FILES", r#"{"path": "SANDBOX"}"#),
    ("agent", "READ_FILE", r#"{"path": "SANDBOX/stdout", "offset": 0}"#),
    (
        "agent",
        "LAUNCH_NESTED_CONTAINER",
        r#"{"container_id": {"value": "x", "parent": {"value": "CONTAINER"}}, "command": {"value": "true"}}"#,
    ),
    (
        "agent",
        "LAUNCH_NESTED_CONTAINER_SESSION",
        r#"{"container_id": {"value": "x", "parent": {"value": "CONTAINER"}}, "command": {"value": "true"}}"#,
    ),
    ("agent", "KILL_NESTED_CONTAINER", r#"{"container_id": {"value": "CONTAINER"}}"#),
    ("agent", "REMOVE_NESTED_CONTAINER", r#"{"container_id": {"value": "CONTAINER"}}"#),
    ("agent", "ATTACH_CONTAINER_OUTPUT", r#"{"container_id": {"value": "CONTAINER"}}"#),
    (
        "agent",
        "ATTACH_CONTAINER_INPUT",
        r#"{"type": "CONTAINER_ID", "container_id": {"value": "CONTAINER"}}"#,
    ),
    (
        "agent",
        "LAUNCH_CONTAINER",
        r#"{"container_id": {"value": "x"}, "command": {"value": "true"}}"#,
    ),
    ("agent", "KILL_CONTAINER", r#"{"container_id": {"value": "CONTAINER"}}"#),
    ("agent", "REMOVE_CONTAINER", r#"{"container_id": {"value": "CONTAINER"}}"#),
    ("agent", "PRUNE_IMAGES", "{}"),
    ("agent", "GET files/browse?path=SANDBOX", ""),
    ("agent", "GET files/read?path=SANDBOX/stdout", ""),
    ("agent", "GET files/download?path=SANDBOX/stdout", ""),
    ("agent", "GET files/find?path=SANDBOX/stdout", ""),
    ("agent", "GET logging/toggle?level=1&duration=1secs", ""),
    // The schedulers have one route each. Debug builds panic if a change is made without a check: see `CHECKS_USERS`.
    ("jobs", "DELETE job/1", ""),
    ("jobs", "GET job/1/file", ""),
    ("jobs", "GET job/1/dir", ""),
    ("jobs", "GET job/1/download?path=stdout", ""),
    ("jobs", "PUT app/x", r#"{"user": "root"}"#),
    ("cron", "PUT scheduler/job/backup", ""),
    ("cron", "PUT scheduler/job/success/backup", ""),
    ("cron", "PUT scheduler/job/disable/backup", ""),
    ("cron", "DELETE scheduler/job/backup", ""),
    ("cron", "DELETE scheduler/task/kill/backup", ""),
    ("services", "POST v2/apps", r#"{"id": "/x", "cmd": "true", "user": "root"}"#),
    ("services", "PUT v2/apps//web", r#"{"cmd": "true"}"#),
    ("services", "POST v2/apps//web/restart", ""),
    ("services", "DELETE v2/apps//web", ""),
    ("services", "DELETE v2/apps//web/tasks", ""),
    ("services", "DELETE v2/groups//?force=true", ""),
    ("services", "DELETE v2/queue//web/delay", ""),
];

/// Headers that open a terminal.
const WEBSOCKET: &str = "Connection: close, Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
     Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: tepui.terminal\r\n";

/// Sends an HTTP request as a user of this machine. Returns the status and the body.
fn ask_as(
    user: &User,
    address: &str,
    request: &str,
    content_type: &str,
    body: &[u8],
) -> (u16, Vec<u8>) {
    let send = || {
        // Changes only this thread. The kernel reports the user to the other end of new connections.
        setfsuid(user.uid);
        let mut connection = Connection::blocking(address).unwrap();
        let length = body.len();
        let (version, more) = match request.contains("/console/terminal") {
            true => ("1.1", WEBSOCKET),
            false => ("1.0", ""),
        };
        let head = format!(
            "{request} HTTP/{version}\r\nHost: {address}\r\n{more}Content-Type: {content_type}\r\n\
             Content-Length: {length}\r\n\r\n"
        );
        wait(connection.write(&[head.as_bytes(), body].concat())).unwrap();
        let answer = wait(connection.answer());
        (answer.status, answer.body)
    };
    thread::scope(|scope| scope.spawn(send).join().unwrap())
}

/// The cluster of the test, with the addresses of its nodes by the process that serves requests there.
struct Tried {
    cluster: Cluster,
    root: User,
    nodes: BTreeMap<&'static str, String>,
    logs: tempfile::TempDir,
}

impl Tried {
    fn start() -> Tried {
        let logs = tempfile::tempdir().unwrap();
        let audit_log = logs.path().join("audit.log");
        let variables = [("TEPUI_AUDIT_LOG", audit_log.as_os_str())];
        let cluster = Cluster::up(&["--agents=1", LET_IN_OTHER], &variables);
        let agent = cluster.run(&["agents", "--json"]).json();
        let agent = agent[0]["address"].as_str().unwrap().to_owned();
        let of = |name: &str| cluster.variables[name].clone();
        let nodes = [
            ("master", of("TEPUI_MASTER")),
            ("agent", agent),
            ("jobs", of("TEPUI_JOBS")),
            ("cron", of("TEPUI_CRON")),
            ("services", of("TEPUI_SERVICES")),
        ];
        Tried {
            root: User::from_name("root").unwrap().unwrap(),
            nodes: nodes.into(),
            cluster,
            logs,
        }
    }

    /// Returns the number of refused requests in the audit log.
    fn refusals(&self) -> usize {
        let log = fs::read_to_string(self.logs.path().join("audit.log")).unwrap();
        let refused = log.lines().filter(|line| {
            let entry: Json = serde_json::from_str(line).unwrap();
            entry["result"] == "refused" && entry["who"] == "nobody"
        });
        refused.count()
    }

    fn page(&self, node: &str, path: &str) -> Json {
        let (status, body) =
            ask_as(&self.root, &self.nodes[node], &format!("GET {path}"), "text/plain", b"");
        assert_eq!(status, 200, "{path}");
        serde_json::from_slice(&body).unwrap()
    }

    /// Runs a command with the addresses of the schedulers.
    fn run(&self, words: &[&str]) {
        let variables = self.cluster.variables.iter();
        let variables: Vec<_> = variables.map(|(name, value)| (&**name, &**value)).collect();
        let done = run_as(&self.root, &self.cluster, words, &variables);
        assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
    }
}

/// Returns the messages, and the HTTP routes, of all processes on the nodes of a cluster.
fn requests(tried: &Tried) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut messages, mut routes) = (BTreeSet::new(), BTreeSet::new());
    for node in tried.nodes.keys() {
        for process in tried.page(node, "/processes").as_array().unwrap() {
            let id = process["id"].as_str().unwrap();
            let help = tried.page(node, &format!("/help/{id}?format=json"));
            let help = &help["processes"][0];
            // Schedulers have a random number in their names.
            let name = if id.contains('-') { "SCHEDULER" } else { id };
            for message in help["accepts"].as_array().into_iter().flatten() {
                messages.insert(format!("{name} {}", message.as_str().unwrap()));
            }
            for route in help["routes"].as_array().into_iter().flatten() {
                let path = route["path"].as_str().unwrap().trim_end_matches(".json");
                let path = path.strip_prefix(&format!("/{id}/")).unwrap();
                let path = if path.is_empty() { "/" } else { path };
                routes.insert(format!("{name} {path}"));
            }
        }
    }
    (messages, routes)
}

/// Splits lists of requests, and puts the name of the process before each request.
fn words(texts: impl IntoIterator<Item = (&'static str, &'static str)>) -> BTreeSet<String> {
    let each = |(process, text): (&'static str, &'static str)| {
        let words = text.split_whitespace();
        words.map(move |word| format!("{process} {word}"))
    };
    texts.into_iter().flat_map(each).collect()
}

/// Returns the route that serves a path, with its process.
fn route_of(process: &str, path: &str, routes: &BTreeSet<String>) -> String {
    let wanted = format!("{process} {path}");
    let matching = routes.iter().filter(|route| wanted.starts_with(*route));
    let longest = matching.max_by_key(|route| route.len());
    longest.cloned().unwrap_or_else(|| format!("{process} /"))
}

/// Returns the values for the capital words in [`REFUSED`], after things of root have been started.
fn things_of_root(tried: &Tried) -> [(&'static str, String); 7] {
    tried.run(&["services", "run", "--wait", "web", "--", "sleep", "1000"]);
    tried.run(&["jobs", "run", "--", "echo", "done"]);
    tried.run(&["cron", "add", "backup", "--schedule=@yearly", "--", "true"]);
    let text = |value: &Json| value.as_str().unwrap().to_owned();
    let named = |page: &Json, name: &str| {
        let mut all = page["frameworks"].as_array().unwrap().iter();
        all.find(|framework| framework["name"] == name).unwrap().clone()
    };
    let state = tried.page("agent", "/state");
    let services = named(&state, "marathon");
    let executor = &services["executors"][0];
    let jobs = named(&tried.page("master", "/frameworks"), "jobs");
    [
        ("AGENT", text(&state["id"])),
        ("FRAMEWORK", text(&services["id"])),
        ("SERVICES", text(&services["id"])),
        ("JOBS", text(&jobs["id"])),
        ("TASK", text(&executor["tasks"][0]["id"])),
        ("SANDBOX", text(&executor["directory"])),
        ("CONTAINER", text(&executor["container"])),
    ]
}

#[test]
fn every_request_has_a_decision_and_obeys_it() {
    let Some(other) = other() else { return };
    let tried = Tried::start();
    let (messages, routes) = requests(&tried);
    let decided = words(MESSAGES.iter().map(|(process, _, names)| (*process, *names)));
    assert_eq!(messages, decided, "each message needs a decision");
    let (mut decided, mut calls) =
        (words(OPEN_ROUTES.iter().copied()), words(OPEN_CALLS.iter().copied()));
    for (process, request, _) in REFUSED {
        match request.split_once(' ') {
            None => calls.insert(format!("{process} {request}")),
            Some((_, path)) => decided.insert(route_of(process, path, &routes)),
        };
    }
    decided.extend(["master api/v1", "agent api/v1"].map(str::to_owned)); // decided for each call
    assert_eq!(routes, decided, "each route needs a decision");
    let master = master::CallType::ALL.iter().map(|call| call.as_str());
    let agent = agent::CallType::ALL.iter().map(|call| call.as_str());
    let all = master.map(|call| ("master", call));
    let all = words(all.chain(agent.map(|call| ("agent", call))));
    assert_eq!(all, calls, "each call needs a decision");

    let names = things_of_root(&tried);
    let filled = |text: &str| {
        let fill = |text: String, (name, value): &(&str, String)| text.replace(name, value);
        names.iter().fold(text.to_owned(), fill)
    };
    for (process, request, body) in REFUSED {
        let (line, mut content_type, mut body) = match request.split_once(' ') {
            Some(_) => (filled(request).replacen(' ', " /", 1), "application/json", filled(body)),
            None => (
                "POST /api/v1".to_owned(),
                "application/json",
                format!(
                    r#"{{"type": "{request}", "{}": {}}}"#,
                    request.to_lowercase(),
                    filled(body)
                ),
            ),
        };
        if *request == "ATTACH_CONTAINER_INPUT" {
            content_type = "application/recordio\r\nMessage-Content-Type: application/json";
            body = format!("{}\n{body}", body.len());
        }
        let before = tried.refusals();
        let node = &tried.nodes[process];
        let (status, answer) = ask_as(&other, node, &line, content_type, body.as_bytes());
        let answer = String::from_utf8_lossy(&answer);
        assert_eq!(status, 403, "{process} {request}: {answer}");
        assert!(answer.contains("nobody may not"), "{request}: {answer}");
        assert!(tried.refusals() > before, "{process} {request} is not in the audit log");
    }
}
