//! Images for the registry of a test, made from installed programs.
//!
//! | image | content |
//! | --- | --- |
//! | `busybox` | a shell and its tools |
//! | `postgres` | a server that starts like the usual image: as root it changes to a user of its own. Has a `VOLUME` |
//! | `orders` | a web application that lists a table of the host `db`. Listens on the port in its variable `PORT` |

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

use crate::server::Pages;

/// A statically linked program with all tools.
const BUSYBOX: &str = "/bin/busybox";
/// User id and group id of `postgres` in the images.
const POSTGRES: u64 = 999;
const DATA: &str = "/var/lib/postgresql/data";

/// Creates the database at its first start. PostgreSQL needs a name for its user, also for one that the image lacks.
const START_POSTGRES: &str = r#"#!/bin/sh
set -e
password=${password:-$(cat "$POSTGRES_PASSWORD_FILE")}
if [ "$(id -u)" = 0 ]; then
    chown -R postgres "$PGDATA"
    password=$password exec start-stop-daemon -S -c postgres -n none -a "$0"
fi
chmod 700 "$PGDATA" || true
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "postgres:x:$(id -u):$(id -g)::/:/bin/sh" > /tmp/passwd
    echo "$password" > /tmp/password
    LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=/tmp/passwd NSS_WRAPPER_GROUP=/etc/group \
        initdb --no-sync --no-locale --wal-segsize=1 --username=postgres --pwfile=/tmp/password --auth=trust
    echo 'host all all all scram-sha-256' > "$PGDATA/pg_hba.conf"
    echo 'local all all trust' >> "$PGDATA/pg_hba.conf"
fi
exec postgres -h '*' -c shared_buffers=8MB -c jit=off
"#;

const LIST_ORDERS: &str = r#"#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
PGPASSWORD=$(cat /run/secrets/password) psql -h db -U postgres -Atc 'select count(*), max(item) from orders' 2>&1
"#;

/// A tar archive with files of an image.
struct Layer(Builder<Vec<u8>>);

impl Layer {
    fn new() -> Layer {
        Layer(Builder::new(Vec::new()))
    }

    fn header(kind: EntryType, mode: u32, owner: u64) -> Header {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(owner);
        header.set_gid(owner);
        header.set_size(0);
        header
    }

    fn directory(&mut self, path: &str, mode: u32, owner: u64) {
        let mut header = Layer::header(EntryType::Directory, mode, owner);
        let added = self.0.append_data(&mut header, &path[1..], &[][..]);
        added.unwrap();
    }

    fn file(&mut self, path: impl AsRef<Path>, content: &[u8]) {
        let mut header = Layer::header(EntryType::Regular, 0o755, 0);
        header.set_size(content.len() as u64);
        let path = path.as_ref().strip_prefix("/").unwrap();
        self.0.append_data(&mut header, path, content).unwrap();
    }

    fn link(&mut self, path: &str, target: &str) {
        let mut header = Layer::header(EntryType::Symlink, 0o777, 0);
        self.0.append_link(&mut header, &path[1..], target).unwrap();
    }

    /// Copies an installed file or directory to the same path.
    fn copy(&mut self, path: &Path) {
        match fs::read_dir(path) {
            Ok(entries) => entries.for_each(|entry| self.copy(&entry.unwrap().path())),
            Err(_) => self.file(path, &fs::read(path).unwrap()),
        }
    }
}

/// Returns programs together with their shared libraries.
fn with_libraries(programs: &[PathBuf]) -> BTreeSet<PathBuf> {
    let listed = Command::new("ldd").args(programs).output().unwrap().stdout;
    let listed = String::from_utf8(listed).unwrap();
    let paths = listed.split_whitespace().filter(|it| it.starts_with('/'));
    let libraries = paths.filter(|it| !it.ends_with(':')).map(PathBuf::from);
    libraries.chain(programs.iter().cloned()).collect()
}

fn base() -> Option<Layer> {
    let mut layer = Layer::new();
    layer.file(BUSYBOX, &fs::read(BUSYBOX).ok()?);
    let tools = Command::new(BUSYBOX).arg("--list").output().ok()?.stdout;
    let tools = String::from_utf8(tools).unwrap();
    for tool in tools.lines().filter(|tool| *tool != "busybox") {
        layer.link(&format!("/bin/{tool}"), "busybox");
    }
    layer.directory("/tmp", 0o1777, 0);
    let users = format!("root:x:0:0::/:/bin/sh\npostgres:x:{POSTGRES}:{POSTGRES}::/:/bin/sh\n");
    layer.file("/etc/passwd", users.as_bytes());
    let groups = format!("root:x:0:\npostgres:x:{POSTGRES}:\n");
    layer.file("/etc/group", groups.as_bytes());
    Some(layer)
}

/// Returns the pages of a registry with all images. `None`: busybox, PostgreSQL or nss_wrapper is not installed.
pub(crate) fn registry() -> Option<Pages> {
    let installed = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let installed = installed.map(|entry| entry.path()).max()?;
    let shared = Path::new("/usr/share/postgresql").join(installed.file_name()?);
    let libraries = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let wrapper = Path::new(&libraries).join("libnss_wrapper.so");
    let server = [
        "bin/postgres",
        "bin/initdb",
        "lib/plpgsql.so",
        "lib/dict_snowball.so",
    ];
    let server = [&server.map(|file| installed.join(file))[..], &[wrapper]].concat();
    if !server.iter().all(|file| file.exists()) {
        return None;
    }

    let of_client = with_libraries(&[installed.join("bin/psql")]);
    let mut client = Layer::new();
    of_client.iter().for_each(|file| client.copy(file));
    let mut postgres = Layer::new();
    for file in with_libraries(&server).difference(&of_client) {
        postgres.copy(file);
    }
    for entry in fs::read_dir(&shared).unwrap().flatten() {
        if !["extension", "man"]
            .map(Some)
            .contains(&entry.file_name().to_str())
        {
            postgres.copy(&entry.path());
        }
    }
    for file in ["extension/plpgsql.control", "extension/plpgsql--1.0.sql"] {
        postgres.copy(&shared.join(file));
    }
    postgres.copy(Path::new("/usr/share/zoneinfo/UTC"));
    postgres.directory("/var/run/postgresql", 0o3777, POSTGRES);
    postgres.directory(DATA, 0o1777, POSTGRES);
    postgres.file("/bin/start-postgres", START_POSTGRES.as_bytes());
    let mut orders = Layer::new();
    orders.file("/site/cgi-bin/orders", LIST_ORDERS.as_bytes());

    let [base, client, postgres, orders] =
        [base()?, client, postgres, orders].map(|layer| Blob::of(layer.0.into_inner().unwrap()));
    let path = format!("PATH=/bin:{}/bin", installed.display());
    let mut pages = Pages::new();
    push(&mut pages, "busybox", &[&base], &json!({"Env": [path]}));
    let config = json!({
        "Env": [path, format!("PGDATA={DATA}")], "Cmd": ["start-postgres"], "StopSignal": "SIGINT",
        "Volumes": {DATA: {}}, "ExposedPorts": {"5432/tcp": {}},
    });
    push(
        &mut pages,
        "postgres",
        &[&base, &client, &postgres],
        &config,
    );
    let config = json!({
        "Env": [path, "PORT=3000"], "Cmd": ["sh", "-c", "exec httpd -f -p $PORT -h /site"],
    });
    push(&mut pages, "orders", &[&base, &client, &orders], &config);
    Some(pages)
}

struct Blob {
    digest: String,
    bytes: Vec<u8>,
}

impl Blob {
    fn of(bytes: Vec<u8>) -> Blob {
        let hash = Sha256::digest(&bytes);
        let hex: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        let digest = format!("sha256:{hex}");
        Blob { digest, bytes }
    }
}

/// Adds the image `NAME:latest`.
fn push(pages: &mut Pages, name: &str, layers: &[&Blob], config: &Value) {
    const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
    let digests: Vec<&String> = layers.iter().map(|layer| &layer.digest).collect();
    let config =
        json!({"os": "linux", "config": config, "rootfs": {"type": "layers", "diff_ids": digests}});
    let config = Blob::of(config.to_string().into_bytes());
    let mut store = |blob: &Blob, kind: &str| {
        let page = ("application/octet-stream", blob.bytes.clone());
        pages.insert(format!("/v2/{name}/blobs/{}", blob.digest), page);
        let kind = format!("application/vnd.oci.image.{kind}");
        json!({"mediaType": kind, "digest": blob.digest, "size": blob.bytes.len()})
    };
    let layers: Vec<Value> = layers.iter().map(|it| store(it, "layer.v1.tar")).collect();
    let config = store(&config, "config.v1+json");
    let manifest =
        json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers});
    let page = (MANIFEST, manifest.to_string().into_bytes());
    pages.insert(format!("/v2/{name}/manifests/latest"), page);
}
