//! Projects of many kinds, converted and accepted by a scheduler.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use sdk::testing::Stage;
use serde_json::json;
use types::{Resources, Role};

use super::*;
use crate::app::{App, Completes, Flaws, Limit};
use crate::group::read_any;
use crate::scheduler::{Change, ServiceScheduler};

/// Files in memory.
#[derive(Default)]
struct Memory(BTreeMap<PathBuf, String>);

impl Files for Memory {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let found = self.0.get(path).map(|text| text.clone().into_bytes());
        found.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.keys().any(|file| file.starts_with(path))
    }

    fn is_directory(&self, path: &Path) -> bool {
        self.0.keys().any(|file| file != path && file.starts_with(path))
    }

    /// A file with the content `-> PATH` is a symbolic link.
    fn resolved(&self, path: &Path) -> PathBuf {
        let target = self.0.get(path).and_then(|text| text.strip_prefix("-> "));
        target.map_or(path, Path::new).to_owned()
    }

    fn mode(&self, path: &Path) -> Option<u32> {
        Some(if self.0.get(path)?.starts_with("#!") { 0o755 } else { 0o644 })
    }
}

/// Returns the files of a test project, below `/projects`.
fn read_project(name: &str) -> Memory {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compose");
    let (mut open, mut files) = (vec![root.join(name)], Memory::default());
    while let Some(directory) = open.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path);
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            let below = path.strip_prefix(&root).unwrap();
            files.0.insert(Path::new("/projects").join(below), text);
        }
    }
    files
}

fn request(directory: &str, variables: &[(&str, &str)]) -> Request {
    let variables = variables.iter();
    let variables = variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Request { here: directory.into(), variables: variables.collect(), ..Request::default() }
}

fn converted(files: &Memory, request: &Request, is_local: bool) -> Result<Converted, Flaws> {
    let mut project = Project::load(request, files)?;
    project.select(&[], false)?;
    project.convert(Target { is_local }, files)
}

/// Converts a project with a single file in `/shop`.
fn one(text: &str) -> Result<Converted, Flaws> {
    let files = Memory([(PathBuf::from("/shop/compose.yaml"), text.to_owned())].into());
    converted(&files, &request("/shop", &[]), false)
}

/// Returns the app of a service, as the scheduler reads it.
fn app(converted: &Converted, name: &str) -> App {
    let scheduler = ServiceScheduler::new(Role::any());
    let change = read_any(&scheduler, &converted.group().to_string());
    let change = change.unwrap_or_else(|flaws| panic!("{flaws}: {}", converted.group()));
    let mut apps = change.apps.into_values().flatten();
    apps.find(|app| app.id.names().next_back() == Some(name)).unwrap()
}

fn shown(flaws: &[crate::app::Flaw]) -> Vec<String> {
    let shown = flaws.iter().map(|flaw| format!("{}: {}", flaw.path, flaw.error));
    shown.collect()
}

/// A project in `tests/compose`.
struct Kind {
    name: &'static str,
    /// Whether it uses files that only a cluster on this machine has.
    is_local: bool,
    services: usize,
    /// Beginnings of the warnings.
    warnings: &'static [&'static str],
}

const fn kind(
    name: &'static str,
    is_local: bool,
    services: usize,
    warnings: &'static [&'static str],
) -> Kind {
    Kind { name, is_local, services, warnings }
}

const KINDS: [Kind; 12] = [
    kind("shop", false, 4, &[]),
    kind("queue", false, 3, &[]),
    kind("monitoring", false, 4, &["/services/machine/volumes(0): / is a path on the machines"]),
    kind("wiki", false, 2, &["/services/db/logging: ignored"]),
    kind("blog", false, 2, &[]),
    kind(
        "git",
        false,
        2,
        &[
            "/services/server/volumes(1): /etc/timezone is a path on the machines",
            "/services/server/volumes(2): /etc/localtime is a path on the machines",
        ],
    ),
    kind("search", false, 3, &[]),
    kind(
        "proxy",
        false,
        3,
        &["/services/api/deploy/placement/preferences: instances are only balanced"],
    ),
    kind("stream", false, 3, &[]),
    kind("cloud", true, 4, &[]),
    kind("pipeline", true, 5, &[]),
    kind("certificates", true, 3, &[]),
];

impl Kind {
    fn request(&self) -> Request {
        request(&format!("/projects/{}", self.name), &[("HOME", "/home/me")])
    }
}

#[test]
fn projects_of_many_kinds_are_accepted() {
    for kind in KINDS {
        let Kind { name, services, warnings, .. } = kind;
        let converted = converted(&read_project(name), &kind.request(), kind.is_local);
        let converted = converted.unwrap_or_else(|flaws| panic!("{name}: {flaws}"));
        let found = shown(&converted.warnings);
        assert_eq!(found.len(), warnings.len(), "{name}: {found:#?}");
        for (found, expected) in found.iter().zip(warnings) {
            assert!(found.starts_with(expected), "{name}: {found}");
        }
        let room = Resources::new().cpus(64.0).mem_mib(1 << 20).ports(31_000..=32_000);
        let mut stage = Stage::new(1, || ServiceScheduler::new(Role::any())).agent("agent", room);
        let deployed = stage.visit(|scheduler, calls| {
            let change: Change = read_any(scheduler, &converted.group().to_string())?;
            assert_eq!(change.apps.len(), services, "{name}");
            scheduler.change(change, calls)
        });
        assert!(deployed.is_ok(), "{name}: {deployed:?}");
    }
}

#[test]
fn services_keep_their_meaning() {
    let files = read_project("shop");
    let converted =
        converted(&files, &request("/projects/shop", &[("VERSION", "2")]), false).unwrap();
    let web = app(&converted, "web");
    assert_eq!(
        web.container.as_ref().unwrap().docker.as_ref().unwrap().image,
        "registry.example/shop:2"
    );
    let text = |name: &str| serde_json::to_value(&web.env[name]).unwrap();
    assert_eq!(text("DEBUG"), json!("true"));
    assert_eq!(web.dependencies.len(), 2);
    let ports = web.service().unwrap().ports;
    let published: Vec<u16> = ports.iter().filter_map(|port| port.published).collect();
    assert_eq!(published, [8001]);
    assert_eq!(app(&converted, "migrate").completes, Some(Completes::Must));
    let db = app(&converted, "db");
    assert_eq!(db.externals().next().unwrap().1.size, Some(20 << 10));
    assert_eq!(db.labels["tepui.ports"], "5432", "named in the URL of others");
    let unlimited = db.resource_limits.unwrap().mem;
    assert!(matches!(unlimited, Some(Limit::Unlimited(_))));
    assert_eq!(converted.files.len(), 1);
    assert!(converted.files[0].name.starts_with("compose.shop.db-password."));

    // The base files alone, with a profile.
    let files = read_project("queue");
    let mut request = request("/projects/queue", &[("COMPOSE_PROFILES", "nightly")]);
    request.name = Some("jobs".to_owned());
    let converted = self::converted(&files, &request, false).unwrap();
    assert_eq!(converted.group()["id"], "/jobs");
    let worker = app(&converted, "worker");
    assert_eq!((worker.instances, worker.mem, worker.cpus), (3, 256.0, 0.1));
    assert_eq!(worker.task_kill_grace_period_seconds, Some(90.0));
    assert_eq!(app(&converted, "nightly").completes, Some(Completes::May));
    assert!(app(&converted, "nightly").runs_once() && !app(&converted, "queue").runs_once());
    assert!(app(&converted, "queue").stays_ended(types::TaskState::Failed), "it has no `restart`");
}

#[test]
fn new_content_of_files_changes_the_apps_that_use_them() {
    let mut files = read_project("proxy");
    let request = request("/projects/proxy", &[]);
    let first = converted(&files, &request, false).unwrap();
    files.0.insert("/projects/proxy/nginx.conf".into(), "server {}".to_owned());
    let second = converted(&files, &request, false).unwrap();
    let runs_like = |name: &str| app(&first, name).runs_like(&app(&second, name));
    assert!(!runs_like("proxy") && runs_like("api") && runs_like("page"));
    let api = app(&first, "api");
    assert_eq!(api.entrypoint.as_deref(), Some(&["/whoami".to_owned()][..]));
    assert_eq!(api.labels["tepui.names"], "backend");
    assert_eq!(api.completes, None);
}

#[test]
fn project_without_a_name_is_refused() {
    let named = |name: &str| Project::named(name, BTreeMap::new()).map(|project| project.group());
    assert_eq!(named("my_shop").unwrap(), "/my-shop");
    for wrong in ["", ".", "/", "..", "-", "../shop", "a/b"] {
        assert_eq!(named(wrong).unwrap_err().path, "/name", "{wrong:?}");
    }
}

#[test]
fn aliases_and_host_names_are_names_of_the_service() {
    let networks = "{default: {aliases: [xmpp.meet.jitsi, api]}}";
    let text = format!("services: {{web: {{image: a, hostname: broker, networks: {networks}}}}}");
    let converted = one(&text).unwrap();
    assert_eq!(app(&converted, "web").labels["tepui.names"], "api,broker,xmpp.meet.jitsi");
    assert!(converted.warnings.is_empty());
    // Labels add names and ports.
    let text = "services: {web: {image: a, container_name: localhost, expose: [80], \
                labels: {tepui.names: 'shop, api', tepui.ports: '9000'}}}";
    let converted = one(text).unwrap();
    let labels = app(&converted, "web").labels;
    assert_eq!((&*labels["tepui.names"], &*labels["tepui.ports"]), ("shop,api", "80,9000"));
    let warnings = shown(&converted.warnings).join("\n");
    assert!(warnings.contains("do not find localhost"), "{warnings}");
}

#[test]
fn directories_are_mounted_if_all_agents_are_local() {
    let text = |mount: &str| format!("services: {{web: {{image: a, volumes: ['{mount}']}}}}");
    assert!(one(&text("./data:/data")).unwrap().directories.is_empty());
    let refused = one(&text("/var/run/docker.sock:/var/run/docker.sock")).unwrap_err().to_string();
    assert!(refused.contains("needs Docker"), "{refused}");
    let files = Memory([(PathBuf::from("/shop/compose.yaml"), text("./data:/data"))].into());
    let local = converted(&files, &request("/shop", &[]), true).unwrap();
    assert_eq!(local.directories, [PathBuf::from("/shop/data")]);
    let volumes = &local.group()["apps"][0]["container"]["volumes"];
    assert_eq!(volumes[0]["hostPath"], "/shop/data");
}

/// `up SERVICE` after `up` must not replace instances.
#[test]
fn apps_do_not_depend_on_the_selected_services() {
    for kind in KINDS {
        let (name, files, request) = (kind.name, read_project(kind.name), kind.request());
        let all = converted(&files, &request, true).unwrap();
        for app in &all.apps {
            let service = app.labels[SERVICE].clone();
            for alone in [true, false] {
                let mut project = Project::load(&request, &files).unwrap();
                project.select(std::slice::from_ref(&service), alone).unwrap();
                let some = project.convert(Target { is_local: true }, &files).unwrap();
                let apps = some.apps;
                assert!(apps.contains(app), "{name}, {service}: {apps:#?}");
                assert!(apps.len() == 1 || !alone, "{name}, {service}");
            }
        }
    }
}

#[test]
fn volumes_get_the_names_and_options_of_docker() {
    let long = "{type: volume, source: v, target: /v, volume: {nocopy: true, subpath: ./a/b/}}";
    for (mount, definition, expected) in [
        ("'v:/v:ro'", "", json!({"name": "shop_v"})),
        ("'v:/v'", "{name: x, driver_opts: {size: 1g}}", json!({"name": "x", "size": 1024})),
        ("'v:/v'", "{external: true}", json!({"name": "v", "mustExist": true})),
        ("'v:/v'", "{external: {name: x}}", json!({"name": "x", "mustExist": true})),
        (long, "", json!({"name": "shop_v", "noCopy": true, "subpath": "a/b"})),
        ("/var/db", "", json!({"name": "shop_web.{instance}_var_db"})),
    ] {
        let text = format!(
            "services: {{web: {{image: a, volumes: [{mount}]}}}}\nvolumes: {{v: {definition}}}"
        );
        let converted = one(&text).unwrap();
        assert_eq!(converted.warnings, []);
        let mut volume = converted.group()["apps"][0]["container"]["volumes"][0].take();
        assert_eq!(volume["mode"] == "RO", mount.contains(":ro"));
        volume["external"].as_object_mut().unwrap().remove("provider").unwrap();
        assert_eq!(volume["external"], expected);
    }
    for (mount, definition, expected) in [
        (long.replace("./a", "../a"), "", "volume/subpath"),
        (long.to_owned(), "{name: 'a b'}", "volumes/v/name"),
        (long.to_owned(), "{external: maybe}", "volumes/v/external"),
    ] {
        let text = format!(
            "services: {{web: {{image: a, volumes: [{mount}]}}}}\nvolumes: {{v: {definition}}}"
        );
        let error = one(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn directories_of_earlier_releases_are_used_and_no_new_ones_are_made() {
    let text = "services: {app: {image: a, volumes: ['code:/app', 'new:/new']}, \
                web: {image: b, volumes: ['new:/srv:ro']}}\nvolumes: {code: , new: }";
    let directory = "/home/me/.local/share/tepui/compose/shop/code";
    let mut files = Memory([(PathBuf::from("/shop/compose.yaml"), text.to_owned())].into());
    files.0.insert(format!("{directory}/file").into(), String::new());
    let request = request("/shop", &[("HOME", "/home/me")]);
    let local = converted(&files, &request, true).unwrap();
    let volumes = &local.group()["apps"][0]["container"]["volumes"];
    assert_eq!(volumes[0]["hostPath"], directory);
    assert_eq!(volumes[1]["external"]["name"], "shop_new");
    assert!(local.directories.is_empty());
    let refused = converted(&files, &request, false).unwrap_err().to_string();
    assert!(refused.contains(directory), "{refused}");
    files.0.insert(format!("{directory}.name").into(), "other".to_owned());
    assert_eq!(app(&converted(&files, &request, true).unwrap(), "app").externals().count(), 2);
}

#[test]
fn volume_without_a_name_is_part_of_the_container_inside_a_directory() {
    for (outer, is_kept) in [("/srv:/app", false), ("/srv:/app/mod", true), ("v:/app", true)] {
        let text = format!(
            "services: {{web: {{image: a, volumes: [/app/modules, '{outer}']}}}}\nvolumes: {{v: }}"
        );
        let converted = one(&text).unwrap();
        let volumes = app(&converted, "web").container.unwrap().volumes;
        let inner = volumes.iter().find(|it| it.container_path == "/app/modules").unwrap();
        assert_eq!(inner.external.is_some(), is_kept, "{outer}");
        assert_eq!(shown(&converted.warnings).concat().contains("at each start"), !is_kept);
    }
}

#[test]
fn files_are_stored_below_the_role_and_external_secrets_keep_their_names() {
    let text = "services: {web: {image: a, secrets: [key], configs: [site]}}\n\
                secrets: {key: {external: true}}\nconfigs: {site: {content: x}}";
    let mut converted = one(text).unwrap();
    converted.store_in(&Role::new("team").unwrap());
    let stored = &converted.files[0].name;
    assert!(stored.starts_with("team/compose.shop.site."), "{stored}");
    let secrets = app(&converted, "web").secrets.into_values();
    let sources: Vec<String> = secrets.map(|it| it.source).collect();
    assert_eq!(sources, [stored.as_str(), "key"]);
}

/// Two database servers must not use the same files during an update.
#[test]
fn instances_with_a_directory_of_the_machine_end_before_their_successors_start() {
    let text = "services: {db: {image: a, volumes: ['./data:/data']}, web: {image: a, volumes: ['./data:/data:ro']}, \
                page: {image: a, volumes: ['./page.html:/page.html']}}";
    let files = [("compose.yaml", text), ("data/file", ""), ("page.html", "")];
    let files = files.map(|(name, text)| (Path::new("/shop").join(name), text.to_owned()));
    let files = Memory(files.into());
    let local = converted(&files, &request("/shop", &[]), true).unwrap();
    let limits = |name| {
        let strategy = app(&local, name).upgrade_strategy;
        [strategy.minimum_health_capacity, strategy.maximum_over_capacity]
    };
    assert_eq!(limits("db"), [0.0, 0.0]);
    assert_eq!([limits("web"), limits("page")], [[1.0, 1.0]; 2]);
}

#[test]
fn unsupported_keys_are_refused_with_the_way_out() {
    for (service, expected) in [
        ("{build: {secrets: [key]}}", "there is no entry key in `secrets`"),
        ("{build: {additional_contexts: [a=service:web]}}", "needs its own image"),
        (
            "{image: a, volumes: [{type: bind, source: a, target: /a, x-tepui: sync}]}",
            "copy or keep",
        ),
        ("{}", "services/web/image: is missing"),
        ("{image: a, privileged: true}", "remove it, or run this service outside"),
        ("{image: a, deploy: {mode: global}}", "max_replicas_per_node: 1"),
        ("{image: a, network_mode: 'service:db'}", "connect to the name"),
        ("{image: a, volumes: ['data:/data']}", "there is no volume data"),
        ("{image: a, volumes: ['~/data:/data']}", "set HOME"),
        ("{image: a, depends_on: [db]}", "there is no service db"),
        ("{image: a, ports: ['10.0.0.1:80:80']}", "all machines listen"),
        ("{image: a, ports: ['127.0.4.1:2375:80']}", "all machines listen"),
        ("{image: a, volumes: ['./data:/data:r0']}", "unknown option"),
        ("{image: a, gpus: all}", "set `count`"),
        ("{image: a, secrets: [key]}", "there is no entry key in `secrets`"),
        ("{image: a, labels: {tepui.names: localhost}}", "each task's own machine"),
        ("{image: a, restart: maybe}", "expected \"no\", always"),
        ("{image: a, imgae: b}", "did you mean image?"),
    ] {
        let error = one(&format!("services: {{web: {service}}}")).unwrap_err().to_string();
        assert!(error.contains(expected), "{service}: {error}");
    }
}

#[test]
fn protection_that_is_not_enforced_is_refused() {
    let convert = |keys: &str| {
        one(&format!(
            "{{services: {{web: {{image: a, {keys}}}}}, secrets: {{key: {{external: true}}}}, \
             configs: {{key: {{content: a}}}}, \
             volumes: {{site: {{driver_opts: {{type: none, o: 'bind,ro', device: /srv}}}}}}}}"
        ))
    };
    for (keys, path) in [
        ("network_mode: none", "network_mode"),
        ("security_opt: ['seccomp=strict.json']", "security_opt"),
        ("security_opt: ['apparmor:strict']", "security_opt"),
        ("isolation: hyperv", "isolation"),
        ("pids_limit: 10", "pids_limit"),
        ("cpu_quota: 1000", "cpu_quota"),
        ("memswap_limit: 1g", "memswap_limit"),
        ("storage_opt: {size: 1g}", "storage_opt"),
        ("ports: ['127.0.0.2:80:80']", "ports(0)"),
        ("volumes: ['/srv:/srv:noexec']", "volumes(0)/option"),
        ("volumes: [{type: tmpfs, target: /a, read_only: true}]", "volumes(0)/read_only"),
        ("volumes: ['site:/srv']", "driver_opts/o"),
        ("secrets: [{source: key, mode: 0400}]", "secrets(0)/mode"),
        ("configs: [{source: key, mode: 0440}]", "configs(0)/mode"),
    ] {
        let error = convert(keys).unwrap_err().to_string();
        assert!(error.contains(&format!("{path}: ")), "{keys}: {error}");
    }
    for keys in [
        "security_opt: ['no-new-privileges:true', 'seccomp:unconfined']",
        "pids_limit: -1",
        "volumes: ['site:/srv:ro']",
        "secrets: [{source: key, mode: 0444}]",
    ] {
        assert_eq!(convert(keys).err(), None, "{keys}");
    }
}

#[test]
fn networks_that_would_isolate_are_refused() {
    let convert = |of_db: &str, back: &str| {
        let services = format!(
            "{{web: {{image: a, networks: [front]}}, db: {{image: a, networks: {of_db}}}}}"
        );
        one(&format!("{{services: {services}, networks: {{front: {{}}, back: {back}}}}}"))
    };
    assert_eq!(convert("[front, back]", "{internal: false}").err(), None);
    for (of_db, back, expected) in [
        ("[back]", "{}", "db and web have no common network"),
        ("[front, back]", "{internal: true}", "remove `internal`"),
        (
            "[front, back]",
            "{driver_opts: {com.docker.network.bridge.enable_icc: 'false'}}",
            "enable_icc: ",
        ),
    ] {
        let error = convert(of_db, back).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn files_become_secrets_copies_or_volumes() {
    let text = r"
services:
  db: {image: a, volumes: ['./data/db:/db']}
  backup: {image: a, volumes: ['./data:/data'], profiles: [night]}
  web:
    image: a
    configs: [{source: hook, mode: 0555}]
    volumes:
      - ./data/db/wal:/wal:ro
      - ./site:/site:ro,z
      - {type: bind, source: ./src, target: /src, x-tepui: copy}
      - ./small:/small:ro
      - ./empty:/empty:ro
      - ./script:/script:ro
      - ./large:/large
configs: {hook: {content: 'true'}}";
    let large = "a".repeat(65 << 10);
    let files = [
        ("compose.yaml", text),
        ("site/a", "a"),
        ("src/a", "a"),
        ("small", "a"),
        ("empty", ""),
        ("script", "#!/bin/sh"),
        ("large", &large),
    ];
    let files = files.map(|(name, text)| (Path::new("/shop").join(name), text.to_owned()));
    let remote = converted(&Memory(files.into()), &request("/shop", &[]), false).unwrap();
    let described = |it: &crate::app::Volume| {
        let source = match (&it.external, &it.host_path) {
            (Some(volume), _) => format!("{}/{}", volume.name, volume.subpath.as_ref().unwrap()),
            (None, Some(name)) => match &remote.copies[name] {
                Copied::Path(path) => path.display().to_string(),
                Copied::Bytes(_, mode) => format!("{mode:o}"),
            },
            (None, None) => "secret".to_owned(),
        };
        format!("{} {source} {}", it.container_path, it.mode)
    };
    let mounts = |name| app(&remote, name).volumes().iter().map(described).collect::<Vec<_>>();
    // The volume does not depend on the active profiles.
    assert_eq!(mounts("db"), ["/db shop_.data/db RW"]);
    let expected = [
        "/wal shop_.data/db/wal RO",
        "/site /shop/site RO",
        "/src /shop/src RW",
        "/small secret RO",
        "/empty /shop/empty RO",
        "/script /shop/script RO",
        "/large /shop/large RW",
        "/hook 555 RO",
    ];
    assert_eq!(mounts("web"), expected);
    assert_eq!(remote.written["shop_.data"].path, Path::new("/shop/data"));
    let warnings = remote.warnings.iter().map(|it| &it.path["/services/web/".len()..]);
    assert_eq!(warnings.collect::<Vec<_>>(), ["volumes(6)"]);
}

#[test]
fn directory_stays_in_its_volume_when_other_mounts_change() {
    let (inner, outer) = ("'./d/pg:/data'", "'./d:/all'");
    for (mounts, existing, expected) in [
        (&[inner][..], &["shop_.d"][..], &["/data shop_.d/pg"][..]),
        (&[inner, outer], &[], &["/data shop_.d/pg", "/all shop_.d/"]),
        (
            &[inner, outer],
            &["shop_.d_pg"],
            &["/data shop_.d_pg/", "/all shop_.d/", "/all/pg shop_.d_pg/"],
        ),
        (&[outer], &["shop_.d", "shop_.d_pg"], &["/all shop_.d/", "/all/pg shop_.d_pg/"]),
        (&[outer, "'./e:/all/pg'"], &["shop_.d_pg"], &["/all shop_.d/", "/all/pg shop_.e/"]),
        (&["'./d/pg:/data:ro'"], &["shop_.d"], &["/data shop_.d/pg"]),
        (&["'./d/pg:/data:ro'"], &[], &[]),
    ] {
        let text = format!("services: {{db: {{image: a, volumes: [{}]}}}}", mounts.join(", "));
        let files = Memory([("/shop/compose.yaml".into(), text)].into());
        let mut project = Project::load(&request("/shop", &[]), &files).unwrap();
        project.select(&[], false).unwrap();
        let names = existing.iter().map(|it| (*it).to_owned()).collect();
        let converted = project.convert_for_volumes(Target::default(), &files, &names).unwrap();
        let found = converted.apps[0].externals().map(|(mount, it)| {
            let subpath = it.subpath.as_deref().unwrap_or_default();
            format!("{} {}/{subpath}", mount.container_path, it.name)
        });
        assert_eq!(found.collect::<Vec<_>>(), expected, "{mounts:?} {existing:?}");
    }
}

#[test]
fn directory_with_files_leaves_its_volume_only_with_a_warning_or_a_choice() {
    for (choice, has_volume, is_warned) in
        [("", false, true), (", x-tepui: keep", true, false), (", x-tepui: copy", false, false)]
    {
        let mount = format!("{{type: bind, source: ./d, target: /d, read_only: true{choice}}}");
        let text = format!("services: {{db: {{image: a, volumes: [{mount}]}}}}");
        let files = [("/shop/compose.yaml".into(), text), ("/shop/d/f".into(), "old".to_owned())];
        let files = Memory(files.into());
        let mut project = Project::load(&request("/shop", &[]), &files).unwrap();
        project.select(&[], false).unwrap();
        let names = ["shop_.d".to_owned()].into();
        let converted = project.convert_for_volumes(Target::default(), &files, &names).unwrap();
        assert_eq!(converted.apps[0].has_named_volumes(), has_volume, "{choice}");
        let warnings = converted.warnings.iter().map(|it| it.error.contains("volume shop_.d:"));
        assert_eq!(Vec::from_iter(warnings), Vec::from_iter(is_warned.then_some(true)), "{choice}");
    }
}

/// Returns the warnings about a service with these fields, while another one writes to `./certs`.
fn warnings_beside_writer(fields: &str) -> Vec<String> {
    let text = format!(
        "{{services: {{gen: {{image: a, volumes: ['./certs:/c']}}, web: {{image: a, {fields}}}}}, \
         secrets: {{k: {{file: ./certs/f}}}}, configs: {{k: {{file: ./certs/f}}}}}}"
    );
    let files = [
        ("compose.yaml", &*text),
        ("certs/f", "old"),
        ("certs/sub/f", "old"),
        ("other", "old"),
        ("key", "-> /shop/certs/f"),
        ("current", "-> /shop/certs"),
        ("current/f", "old"),
    ];
    let files = Memory(files.map(|(it, text)| (Path::new("/shop").join(it), text.into())).into());
    shown(&converted(&files, &request("/shop", &[]), false).unwrap().warnings)
}

#[test]
fn path_in_a_written_directory_is_shared_or_has_a_warning() {
    let (copied, linked) = ("never sees what is written to /shop/certs", "symbolic link");
    for (fields, expected) in [
        ("volumes: ['./certs/f:/f:ro']", Some(copied)),
        ("volumes: ['./key:/f:ro']", Some(copied)),
        ("secrets: [k]", Some(copied)),
        ("configs: [k]", Some(copied)),
        ("volumes: ['./current:/c:ro']", Some(linked)),
        ("volumes: ['./current:/c']", Some(linked)),
        ("volumes: ['./certs/sub:/c:ro', './other:/f:ro']", None),
        ("volumes: [{type: bind, source: ./certs/f, target: /f, x-tepui: copy}]", None),
    ] {
        let found = warnings_beside_writer(fields);
        let own = found.iter().find(|it| it.starts_with("/services/web/"));
        assert_eq!(own.is_some(), expected.is_some(), "{fields}: {found:?}");
        assert!(own.zip(expected).is_none_or(|(own, it)| own.contains(it)), "{fields}: {found:?}");
    }
}

#[test]
fn writable_path_of_the_machines_has_a_warning_about_moves() {
    for (mode, warns) in [("rw", true), ("ro", false)] {
        let found = warnings_beside_writer(&format!("volumes: ['/srv/h:/data:{mode}']"));
        assert_eq!(found[0].contains("node.hostname==NAME"), warns, "{found:?}");
    }
}

#[test]
fn builds_follow_their_bases_and_serve_all_users_of_a_tag() {
    let text = "services: {app: {build: {context: app, args: [SET, UNSET], additional_contexts: [base=service:base]}}, \
                base: {build: base, profiles: [never]}, worker: {image: shop-app}, proxy: {image: proxy, build: .}}";
    let files = Memory([(PathBuf::from("/shop/compose.yaml"), text.to_owned())].into());
    let mut project = Project::load(&request("/shop", &[("SET", "1")]), &files).unwrap();
    project.select(&["worker".to_owned(), "proxy".to_owned()], false).unwrap();
    let builds = project.convert(Target::default(), &files).unwrap().builds;
    let contexts: Vec<&str> = builds.iter().map(|it| it.context.as_str()).collect();
    assert_eq!(contexts, ["/shop/base", "/shop/app"]);
    assert_eq!(builds[1].options, [("build-arg", "SET=1".to_owned())]);
    assert_eq!(builds[1].bases["base"], "shop-base");
    assert!(project.buildable().iter().any(|it| it.tag == "proxy" && it.may_be_pulled));
}

#[test]
fn files_are_found_merged_and_included() {
    let file = |path: &str, text: &str| (PathBuf::from(path), text.to_owned());
    let files = Memory(
        [
            file("/a/.env", "COMPOSE_FILE=one.yaml:two.yaml\nTAG=1\n"),
            file("/a/one.yaml", "services: {web: {image: 'web:${TAG}', ports: ['80:80'], environment: [A, B=1]}}"),
            file("/a/two.yaml", "include: [../b/compose.yaml]\nservices: {web: {ports: !reset [], environment: {B: '$NONE'}}}"),
            file("/b/.env", "TAG=2\nOWN=3\n"),
            file("/b/compose.yaml", "services: {db: {image: 'db:$TAG-$OWN', volumes: ['./x:/x:ro']}}"),
            file("/b/x", "x"),
        ]
        .into(),
    );
    let project = Project::load(&request("/a", &[("A", "outer")]), &files).unwrap();
    assert_eq!(project.name, "a");
    let web = &project.content["services"]["web"];
    assert_eq!((&web["image"], web.get("ports")), (&json!("web:1"), None));
    assert_eq!(web["environment"], json!({"A": null, "B": ""}));
    let db = &project.content["services"]["db"];
    assert_eq!((&db["image"], &db["volumes"][0]["source"]), (&json!("db:1-3"), &json!("/b/x")));
    let warnings = shown(&project.warnings);
    assert_eq!(warnings, ["/: the variable NONE is not set, and counts as empty"]);
    let web = &project.convert(Target { is_local: true }, &files).unwrap().group()["apps"][1];
    assert_eq!(web["env"], json!({"A": "outer", "B": ""}));

    let below = Project::load(&request("/a/deep/er", &[("COMPOSE_FILE", "")]), &files);
    assert!(below.unwrap_err().error.contains("there is no compose.yaml"));
    let from_below =
        Project::load(&request("/b/deep/er", &[("COMPOSE_PROJECT_NAME", "x_1")]), &files);
    assert_eq!(from_below.unwrap().group(), "/x-1");
    let twice = "services: {a: {extends: b}, b: {extends: {service: a}}}";
    assert!(one(twice).unwrap_err().to_string().contains("extends itself"));
}

#[test]
fn small_files_that_expand_are_refused_with_the_limit() {
    let doubling = String::from_iter((0..40).map(|n| format!("A{}=$A{n}$A{n}\n", n + 1)));
    let ports = ["'1-30000'"; 200].join(", ");
    let included = ["base.yaml"; 100].join(", ");
    let nested = (0..40).map(|n| format!("s{n}: {{extends: s{}}}, ", n + 1));
    for (compose, other, limit) in [
        ("services: {}".to_owned(), (".env", format!("A0=ab\n{doubling}")), "64 MiB"),
        (format!("services: {{a: {{ports: [{ports}]}}}}"), (".env", String::new()), "64 MiB"),
        (
            format!("x-a: {}", "$A".repeat(100)),
            (".env", format!("A={}", "a".repeat(1 << 20))),
            "64 MiB",
        ),
        (format!("include: [{included}]"), ("base.yaml", "x-a: $LARGE".to_owned()), "64 MiB"),
        (
            format!("services: {{{} s40: {{}}}}", String::from_iter(nested)),
            (".env", String::new()),
            "32 levels",
        ),
    ] {
        let files = [("compose.yaml", compose), other];
        let files = Memory(files.map(|(name, text)| (Path::new("/a").join(name), text)).into());
        let loaded = Project::load(&request("/a", &[("LARGE", &"a".repeat(1 << 20))]), &files);
        let error = loaded.unwrap_err().error;
        assert!(error.contains(limit), "{error}");
    }
}

#[test]
fn profiles_select_services() {
    // The example of the specification.
    let text = "services: {foo: {image: foo}, bar: {image: bar, profiles: [test]}, \
                baz: {image: baz, depends_on: [bar], profiles: [test]}, zot: {image: zot, depends_on: [bar], profiles: [debug]}}";
    let files = Memory([(PathBuf::from("/shop/compose.yaml"), text.to_owned())].into());
    let names = |profiles: &[&str], chosen: &[&str]| {
        let mut request = request("/shop", &[]);
        request.profiles = profiles.iter().map(ToString::to_string).collect();
        let mut project = Project::load(&request, &files).unwrap();
        let chosen: Vec<String> = chosen.iter().map(ToString::to_string).collect();
        project.select(&chosen, false).map_err(|flaw| flaw.path)?;
        let names: Vec<&str> = project.services().map(|(name, _)| name.as_str()).collect();
        Ok::<String, String>(names.join(" "))
    };
    assert_eq!(names(&[], &[]).as_deref(), Ok("foo"));
    assert_eq!(names(&["test"], &[]).as_deref(), Ok("bar baz foo"));
    assert_eq!(names(&["debug"], &[]).unwrap_err(), "/services/zot/depends_on");
    assert_eq!(names(&["*"], &[]).as_deref(), Ok("bar baz foo zot"));
    assert_eq!(names(&[], &["baz"]).as_deref(), Ok("bar baz"));
    assert_eq!(names(&["test"], &["zot"]).as_deref(), Ok("bar zot"));
    assert_eq!(names(&[], &["nobody"]).unwrap_err(), "/services");
}

#[test]
fn linked_services_are_started_first() {
    let text = "services: {web: {image: a, links: [db, 'cache:store']}, db: {image: b}, cache: {image: c}}";
    let files = Memory([(PathBuf::from("/shop/compose.yaml"), text.to_owned())].into());
    let mut project = Project::load(&request("/shop", &[]), &files).unwrap();
    project.select(&["web".to_owned()], false).unwrap();
    assert_eq!(project.services().count(), 3);
    let converted = project.convert(Target { is_local: false }, &files).unwrap();
    assert_eq!(app(&converted, "web").dependencies.len(), 2);
    assert_eq!(app(&converted, "cache").labels["tepui.names"], "store");
}

#[test]
fn hostname_does_not_take_the_name_of_another_service() {
    for (a, b, expected) in
        [("b", "c", "a,shop-a-1 b,c,shop-b-1"), ("h", "H", "a,h,shop-a-1 b,shop-b-1")]
    {
        let file =
            format!("services: {{a: {{image: x, hostname: {a}}}, b: {{image: x, hostname: {b}}}}}");
        let converted = one(&file).unwrap();
        let names = ["a", "b"].map(|it| app(&converted, it).service().unwrap().names.join(","));
        assert_eq!(names.join(" "), expected);
        assert_eq!(shown(&converted.warnings).concat().matches("another service has").count(), 1);
    }
}

#[test]
fn each_form_of_an_empty_entrypoint_clears_that_of_the_image() {
    for form in ["[]", "''", "['']"] {
        let file = format!("services: {{a: {{image: x, command: env, entrypoint: {form}}}}}");
        let command = app(&one(&file).unwrap(), "a").command();
        assert_eq!(command, sdk::Command::Argv(vec!["env".to_owned()]), "{form}");
    }
}

#[test]
fn empty_option_of_a_container_keeps_its_default() {
    let plain = app(&one("services: {a: {image: x}}").unwrap(), "a");
    for key in ["working_dir", "user", "hostname", "stop_signal"] {
        let converted = one(&format!("services: {{a: {{image: x, {key}: ''}}}}")).unwrap();
        assert_eq!(app(&converted, "a"), plain, "{key}");
    }
}

#[test]
fn service_only_reports_the_states_that_its_file_waits_for() {
    use crate::app::AwaitedState::{Complete, Healthy};
    for (db, condition, expected) in [
        ("ports: ['80:80']", "started", [false, false]),
        ("healthcheck: {retries: 3}", "started", [false, false]),
        ("healthcheck: {test: 'true'}", "started", [true, false]),
        ("", "healthy", [true, false]),
        ("", "completed_successfully", [false, true]),
    ] {
        let web = format!("{{image: x, depends_on: {{db: {{condition: service_{condition}}}}}}}");
        let db =
            app(&one(&format!("services: {{db: {{image: x, {db}}}, web: {web}}}")).unwrap(), "db");
        assert_eq!([Healthy, Complete].map(|it| db.can_be_awaited(it)), expected, "{condition}");
    }
}

#[test]
fn tmpfs_does_not_hide_a_volume() {
    let file = |volume: &str, tmpfs: &str| {
        one(&format!(
            "{{services: {{db: {{image: a, volumes: ['{volume}'], tmpfs: '{tmpfs}'}}}}, volumes: {{d: }}}}"
        ))
    };
    for (volume, tmpfs) in
        [("d:/data", "/data"), ("/srv:/data", "/data/:size=1m"), ("/data", "/data")]
    {
        let refused = file(volume, tmpfs).unwrap_err().to_string();
        assert!(refused.contains("is also in `volumes`"), "{refused}");
    }
    file("d:/data", "/data/cache").unwrap();
}

/// Converts a project whose files have these names and bytes.
fn convert_bytes(files: &[(&str, &[u8])]) -> Converted {
    struct Bytes<'a>(&'a [(&'a str, &'a [u8])]);
    impl Files for Bytes<'_> {
        fn read(&self, path: &Path) -> std::io::Result<Vec<u8>> {
            let found = self.0.iter().find(|(name, _)| Path::new("/shop").join(name) == path);
            found.map(|(_, bytes)| bytes.to_vec()).ok_or(std::io::ErrorKind::NotFound.into())
        }

        fn exists(&self, path: &Path) -> bool {
            self.read(path).is_ok()
        }

        fn is_directory(&self, _: &Path) -> bool {
            false
        }
    }
    let request = Request { here: "/shop".into(), ..Request::default() };
    let project = Project::load(&request, &Bytes(files)).unwrap();
    project.convert(Target::default(), &Bytes(files)).unwrap()
}

#[test]
fn files_can_have_any_common_encoding_and_line_end() {
    let wide = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let converted = convert_bytes(&[
        (
            "compose.yaml",
            &wide("\u{feff}services: {web: {image: 'a:$TAG', env_file: [mac, marked]}}"),
        ),
        (".env", &wide("TAG=1\r\n")),
        ("mac", b"# comment\rA=1\rB=2\r"),
        ("marked", "\u{feff}C=3".as_bytes()),
    ]);
    let spec = converted.apps[0].task_spec();
    assert_eq!(spec.image.as_deref(), Some("a:1"));
    assert_eq!(Vec::from_iter(spec.env.values()), ["1", "2", "3"]);
}

#[test]
fn equal_warnings_are_merged_and_templates_of_swarm_get_one() {
    let file = "services:
      a: {image: a, logging: {driver: x}, environment: {ID: 'n{{ .Task.Slot }}', PAGE: '{{.Title}} .Node.'}}
      b: {image: a, logging: {driver: x}, environment: {ZONE: '{{index .Service.Labels \"zone\"}}'}}
      c: {image: a, logging: {driver: x}}";
    let warnings = convert_bytes(&[("compose.yaml", file.as_bytes())]).warnings;
    let paths = Vec::from_iter(warnings.iter().map(|it| &it.path["/services/".len()..]));
    assert_eq!(paths, ["a/logging and 2 more", "a/environment/ID", "b/environment/ZONE"]);
}
