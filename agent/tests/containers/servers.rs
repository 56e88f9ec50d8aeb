//! Images with real servers: programs of this machine with their libraries, and entrypoints like those on Docker Hub.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use test_rig::images::{Layer, with_libraries};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use types::TaskState;

use crate::images::{contained, words};
use crate::rig::{Cluster, ISOLATION, with_agent};
use crate::saved;

/// The server, under the name that it has in Debian's package `redis-tools`.
const REDIS: &str = "/usr/bin/redis-check-rdb";

async fn ask(socket: &Path, command: &str) -> String {
    let mut connection = UnixStream::connect(socket).await.unwrap();
    let line = format!("{command}\r\n");
    connection.write_all(line.as_bytes()).await.unwrap();
    let mut answer = [0; 100];
    let length = connection.read(&mut answer).await.unwrap();
    String::from_utf8_lossy(&answer[..length]).into_owned()
}

pub(crate) fn redis_keeps_its_data_in_a_volume() {
    if !Path::new(REDIS).exists() {
        return test_rig::not_tried(&format!("there is no {REDIS}"));
    }
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        let Some(base) = saved::base() else { return };
        let mut programs = Layer::new(&[]);
        for file in with_libraries(&[REDIS.into()]) {
            programs.copy(&file);
        }
        let entrypoint = "#!/bin/sh\n\
                          set -e\n\
                          if [ \"$1\" = redis-server ] && [ $(id -u) = 0 ]; then\n\
                          find . \\! -user redis -exec chown redis {} +\n\
                          exec su -s /bin/sh redis -- $0 \"$@\"\n\
                          fi\n\
                          exec \"$@\"\n";
        let own = saved::layer(&[
            ("/usr/local/bin/redis-server", 0o777, 0, &format!("-> {REDIS}")),
            ("/usr/local/bin/docker-entrypoint.sh", 0o755, 0, entrypoint),
            ("/etc/passwd", 0o644, 0, "redis:x:999:999::/home/redis:/bin/false\n"),
            ("/data/", 0o755, 999, ""),
        ]);
        let config = json!({
            "Env": ["PATH=/usr/local/bin:/bin"], "Entrypoint": ["docker-entrypoint.sh"],
            "Cmd": ["redis-server"], "WorkingDir": "/data", "Volumes": {"/data": {}},
        });
        saved::save(&cluster.archives(), "redis", &config, &[&base, &programs.finish(), &own]);
        let volume = json!({"mode": "RW", "container_path": "/data", "host_path": "data"});
        let container =
            json!({"type": "DOCKER", "docker": {"image": "redis:1"}, "volumes": [volume]});
        let run = "slaves/S1/frameworks/F1/executors/cache/runs/latest/data";
        let data = cluster.work_dir.join(run);
        let arguments = ["redis-server", "--port", "0", "--unixsocket", "socket"];
        let task = contained(words("cache", false, &arguments), container);
        cluster.run(task);
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        while !cluster.read("cache", "stdout").contains("ready to accept") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let socket = data.join("socket");
        assert_eq!(ask(&socket, "SET colour red").await, "+OK\r\n");
        cluster.kill_within("cache", Duration::from_secs(60));
        assert_eq!(cluster.ends(1).await["cache"].state, TaskState::Killed);
        let output = cluster.read("cache", "stdout");
        assert!(output.contains("DB saved on disk"), "{output}");
        let dump = fs::read(data.join("dump.rdb")).unwrap();
        assert!(dump.windows(6).any(|bytes| bytes == b"colour"));
    });
}
