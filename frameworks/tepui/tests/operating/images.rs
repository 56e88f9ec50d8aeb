//! Images for the registry of a test, made from installed programs.
//!
//! | image | content |
//! | --- | --- |
//! | `busybox` | a shell and its tools |
//! | `postgres` | a server that starts like the usual image: as root it changes to a user of its own. Has a `VOLUME` |
//! | `nginx` | a web server that starts as root, serves as a user of its own, and logs to `/dev/stdout` |
//! | `unprivileged` | `busybox` with a `USER`, who owns `/var/cache/app`. `/var/run` is a link with `..`, as in Alpine |
//! | `orders` | a web application that lists a table of the host `db`. Listens on the port in its variable `PORT` |

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use test_rig::images::{BUSYBOX, Layer, digest, with_libraries};
use test_rig::server::Pages;

/// User id and group id of `postgres` in the images.
const POSTGRES: u32 = 999;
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

const NGINX: &str = "/usr/sbin/nginx";
const NGINX_CONF: &str = "user postgres; daemon off; pid /tmp/pid; error_log /dev/stderr; events {}
http { access_log /dev/stdout; server { listen 80; root /site; } }";

fn base() -> Option<Layer> {
    let tools = Command::new(BUSYBOX).arg("--list").output().ok()?.stdout;
    let tools = String::from_utf8(tools).unwrap();
    let tools: Vec<&str> = tools.lines().filter(|tool| *tool != "busybox").collect();
    let mut layer = Layer::busybox(&tools)?;
    layer.add("/tmp/", 0o1777, 0, b"");
    let users = format!("root:x:0:0::/:/bin/sh\npostgres:x:{POSTGRES}:{POSTGRES}::/:/bin/sh\n");
    layer.add("/etc/passwd", 0o755, 0, users.as_bytes());
    let groups = format!("root:x:0:\npostgres:x:{POSTGRES}:\n");
    layer.add("/etc/group", 0o755, 0, groups.as_bytes());
    Some(layer)
}

/// Returns the pages of a registry with only the image `busybox`. `None`: busybox is not installed.
pub(crate) fn busybox() -> Option<Pages> {
    let mut pages = Pages::new();
    push(&mut pages, "busybox", &[&Blob::of(base()?.finish())], &json!({"Env": ["PATH=/bin"]}));
    Some(pages)
}

/// Returns the pages of a registry with all images. `None`: busybox, nginx, PostgreSQL or nss_wrapper is not installed.
pub(crate) fn registry() -> Option<Pages> {
    let installed = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let installed = installed.map(|entry| entry.path()).max()?;
    let shared = Path::new("/usr/share/postgresql").join(installed.file_name()?);
    let libraries = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let wrapper = Path::new(&libraries).join("libnss_wrapper.so");
    let server = ["bin/postgres", "bin/initdb", "lib/plpgsql.so", "lib/dict_snowball.so"];
    let server = [&server.map(|file| installed.join(file))[..], &[wrapper]].concat();
    if !server.iter().all(|file| file.exists()) || !Path::new(NGINX).exists() {
        return None;
    }

    let of_client = with_libraries(&[installed.join("bin/psql")]);
    let mut client = Layer::new(&[]);
    of_client.iter().for_each(|file| client.copy(file));
    let mut postgres = Layer::new(&[]);
    for file in with_libraries(&server).difference(&of_client) {
        postgres.copy(file);
    }
    for entry in fs::read_dir(&shared).unwrap().flatten() {
        if !["extension", "man"].map(Some).contains(&entry.file_name().to_str()) {
            postgres.copy(&entry.path());
        }
    }
    for file in ["extension/plpgsql.control", "extension/plpgsql--1.0.sql"] {
        postgres.copy(&shared.join(file));
    }
    postgres.copy(Path::new("/usr/share/zoneinfo/UTC"));
    postgres.add("/var/run/postgresql/", 0o3777, POSTGRES, b"");
    postgres.add(&format!("{DATA}/"), 0o1777, POSTGRES, b"");
    postgres.add("/bin/start-postgres", 0o755, 0, START_POSTGRES.as_bytes());
    let mut orders = Layer::new(&[]);
    orders.add("/site/cgi-bin/orders", 0o755, 0, LIST_ORDERS.as_bytes());

    let mut nginx = Layer::new(&[]);
    with_libraries(&[NGINX.into()]).iter().for_each(|file| nginx.copy(file));
    nginx.add("/etc/nginx/nginx.conf", 0o644, 0, NGINX_CONF.as_bytes());
    nginx.add("/var/lib/nginx/", 0o755, 0, b"");
    nginx.add("/site/index.html", 0o600, POSTGRES, b"of the image");
    let mut unprivileged = Layer::new(&[]);
    unprivileged.add("/var/cache/app/", 0o700, POSTGRES, b"");
    unprivileged.add("/run/", 0o755, 0, b"");
    unprivileged.add("/var/run", 0o777, 0, b"-> ../run");

    let [base, client, postgres, orders, nginx, unprivileged] =
        [base()?, client, postgres, orders, nginx, unprivileged]
            .map(|layer| Blob::of(layer.finish()));
    let path = format!("PATH=/bin:{}/bin", installed.display());
    let mut pages = Pages::new();
    push(&mut pages, "busybox", &[&base], &json!({"Env": [path]}));
    let config = json!({
        "Env": [path, format!("PGDATA={DATA}")], "Cmd": ["start-postgres"], "StopSignal": "SIGINT",
        "Volumes": {DATA: {}}, "ExposedPorts": {"5432/tcp": {}},
    });
    push(&mut pages, "postgres", &[&base, &client, &postgres], &config);
    let config = json!({
        "Env": [path, "PORT=3000"], "Cmd": ["sh", "-c", "exec httpd -f -p $PORT -h /site"],
    });
    push(&mut pages, "orders", &[&base, &client, &orders], &config);
    push(&mut pages, "nginx", &[&base, &nginx], &json!({"Env": [path], "Cmd": [NGINX]}));
    let config = json!({"Env": [path], "User": "postgres"});
    push(&mut pages, "unprivileged", &[&base, &unprivileged], &config);
    Some(pages)
}

struct Blob {
    digest: String,
    bytes: Vec<u8>,
}

impl Blob {
    fn of(bytes: Vec<u8>) -> Blob {
        let digest = digest(&bytes);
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
