//! Images like the most used ones of Docker Hub: the same fields of the configuration, owners and modes of directories,
//! and first steps of their entrypoints. Only the servers are missing.

use serde_json::{Value, json};
use types::TaskState;

use crate::images::{contained, words};
use crate::rig::{Cluster, ISOLATION, assert_finished, with_agent};
use crate::saved::{self, ImageFile};

/// Search path in most images.
const PATH: &str = "PATH=/usr/local/bin:/usr/sbin:/bin";

struct Usual {
    name: &'static str,
    /// Fields of the Dockerfile. The entrypoint is `/usr/local/bin/docker-entrypoint.sh` unless it has another one.
    config: Value,
    files: &'static [ImageFile<'static>],
    /// Content of the entrypoint.
    entrypoint: &'static str,
    /// Arguments of the task.
    arguments: &'static [&'static str],
    /// Expected output.
    output: &'static str,
}

fn usual() -> [Usual; 15] {
    let data = |directory: &str| json!({directory: {}});
    [
        Usual {
            name: "nginx",
            config: json!({"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"}),
            files: &[
                (
                    "/usr/sbin/nginx",
                    0o755,
                    0,
                    "#!/bin/sh\necho 'GET /' > /var/log/nginx/access.log\necho $2",
                ),
                ("/var/log/nginx/access.log", 0o777, 0, "-> /dev/stdout"),
            ],
            entrypoint: "echo Configuration complete; exec \"$@\"",
            arguments: &[],
            output: "Configuration complete\nGET /\ndaemon off;\n",
        },
        Usual {
            name: "nginx-unprivileged",
            config: json!({"User": "101", "WorkingDir": "/"}),
            files: &[],
            entrypoint: "echo opened > /dev/stdout; touch $MESOS_SANDBOX/file && id -u",
            arguments: &[],
            output: "opened\n101\n",
        },
        Usual {
            name: "postgres",
            config: json!({
                "Env": [PATH, "LANG=en_US.utf8", "PGDATA=/var/lib/postgresql/data"], "Cmd": ["postgres"],
                "StopSignal": "SIGINT", "Volumes": data("/var/lib/postgresql/data"),
            }),
            files: &[
                ("/etc/passwd", 0o644, 0, "postgres:x:999:999::/var/lib/postgresql:/bin/sh\n"),
                ("/var/lib/postgresql/data/", 0o1777, 999, ""),
            ],
            entrypoint: "if [ $(id -u) = 0 ]; then\n\
                         mkdir -p $PGDATA /var/run/postgresql && chmod 700 $PGDATA && chmod 3777 /var/run/postgresql\n\
                         find $PGDATA \\! -user postgres -exec chown postgres {} +\n\
                         exec su -s /bin/sh postgres $0 \"$@\"\n\
                         fi\n\
                         echo 17 > $PGDATA/PG_VERSION; stat -c %a $PGDATA; echo $1 $HOME $LANG > /dev/stdout",
            arguments: &[],
            output: "700\npostgres /var/lib/postgresql en_US.utf8\n",
        },
        Usual {
            name: "redis",
            config: json!({"Cmd": ["redis-server"], "WorkingDir": "/data", "Volumes": data("/data")}),
            files: &[
                (
                    "/etc/passwd",
                    0o644,
                    0,
                    "root:x:0:0::/root:/bin/sh\nredis:x:999:1000::/home:/bin/sh\n",
                ),
                ("/data/", 0o755, 0, ""),
            ],
            entrypoint: "if [ $(id -u) = 0 ]; then\n\
                         find . \\! -user redis -exec chown redis {} +; exec su -s /bin/sh redis $0 \"$@\"\n\
                         fi\n\
                         touch dump.rdb; pwd; id -un; echo \"$@\"",
            arguments: &["redis-server", "redis.conf"],
            output: "/data\nredis\nredis-server redis.conf\n",
        },
        Usual {
            name: "mysql",
            config: json!({"Cmd": ["mysqld"], "Volumes": data("/var/lib/mysql")}),
            files: &[
                ("/etc/group", 0o644, 0, "mysql:x:999:\n"),
                ("/var/run/mysqld/", 0o1777, 999, ""),
            ],
            // The image declares a volume whose directory does not exist.
            entrypoint: "grep -c ' / ' /proc/1/mounts; chown 999:mysql /var/lib/mysql; stat -c %g /var/lib/mysql\n\
                         touch /dev/shm/a /var/run/mysqld/mysqld.sock && echo $1",
            arguments: &[],
            output: "1\n999\nmysqld\n",
        },
        Usual {
            name: "mongo",
            config: json!({"Env": [PATH, "HOME=/data/db"], "Cmd": ["mongod"]}),
            files: &[],
            // The server renames a log that is a file.
            entrypoint: "log=/proc/$$/fd/1; [ -w $log ] && [ ! -f $log ] && echo starting; echo $HOME > $log",
            arguments: &[],
            output: "starting\n/data/db\n",
        },
        Usual {
            name: "rabbitmq",
            config: json!({"Cmd": ["rabbitmq-server"]}),
            files: &[("/etc/hosts", 0o644, 0, "")],
            entrypoint: "grep -q \"$(hostname)\" /etc/hosts && [ $(cat /etc/hostname) = $HOSTNAME ] && echo resolved",
            arguments: &[],
            output: "resolved\n",
        },
        Usual {
            name: "node",
            config: json!({"Cmd": ["node"]}),
            files: &[("/usr/local/bin/node", 0o755, 0, "#!/bin/sh\necho node \"$@\"")],
            entrypoint: "[ \"${1#-}\" = \"$1\" ] || set -- node \"$@\"; exec \"$@\"",
            arguments: &["--version"],
            output: "node --version\n",
        },
        Usual {
            name: "python",
            config: json!({"Env": [], "Entrypoint": null, "Cmd": ["python3"]}),
            files: &[(
                "/usr/local/bin/python3",
                0o755,
                0,
                "#!/bin/sh\necho $HOME $PATH ${LANG-unset}",
            )],
            entrypoint: "",
            arguments: &[],
            output: "/ /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin unset\n",
        },
        Usual {
            name: "prometheus",
            config: json!({"User": "nobody", "WorkingDir": "/prometheus", "Volumes": data("/prometheus")}),
            files: &[
                ("/etc/passwd", 0o644, 0, "nobody:x:65534:65534::/home:/bin/false\n"),
                ("/prometheus/", 0o755, 65534, ""),
            ],
            entrypoint: "touch queries.active && id -u",
            arguments: &[],
            output: "65534\n",
        },
        Usual {
            name: "grafana",
            config: json!({"User": "472", "Volumes": data("/var/lib/grafana")}),
            files: &[
                ("/var/lib/grafana/", 0o700, 472, ""),
                ("/var/lib/grafana/plugins", 0o600, 472, "its plugins\n"),
            ],
            entrypoint: "cd /var/lib/grafana && touch grafana.db && cat plugins && ls",
            arguments: &[],
            output: "its plugins\ngrafana.db\nplugins\n",
        },
        Usual {
            name: "elasticsearch",
            config: json!({"User": "1000:0"}),
            files: &[],
            entrypoint: "cd /sys/fs/cgroup; cat memory/memory.limit_in_bytes memory.max 2>/dev/null; id -G",
            arguments: &[],
            output: "33554432\n0\n",
        },
        Usual {
            name: "wordpress",
            config: json!({"WorkingDir": "/var/www/html", "Volumes": data("/var/www/html"), "Cmd": ["apache2-foreground"]}),
            files: &[
                ("/etc/passwd", 0o644, 0, "www-data:x:33:33::/var/www:/bin/false\n"),
                ("/etc/group", 0o644, 0, "www-data:x:33:\n"),
                ("/usr/src/wordpress/index.php", 0o644, 33, "<?php\n"),
                ("/var/www/html/", 0o1777, 33, ""),
            ],
            entrypoint: "tar -cf - -C /usr/src/wordpress . | tar -xf -; chown -R www-data:www-data .; stat -c %U *",
            arguments: &[],
            output: "www-data\n",
        },
        Usual {
            name: "haproxy",
            config: json!({"User": "99", "Cmd": ["haproxy"], "StopSignal": "SIGUSR1"}),
            files: &[],
            // The server listens on port 80.
            entrypoint: "id -u; cat /proc/sys/net/ipv4/ip_unprivileged_port_start",
            arguments: &[],
            output: "99\n0\n",
        },
        Usual {
            name: "busybox",
            config: json!({"Env": [PATH], "Entrypoint": null, "Cmd": ["sh"]}),
            files: &[],
            entrypoint: "",
            arguments: &["sh", "-c", "pwd; echo $0"],
            output: "/\nsh\n",
        },
    ]
}

/// Writes the image and returns the settings of a container with it. A volume in the sandbox covers the directory of
/// Grafana.
fn container(cluster: &Cluster, base: &[u8], image: &Usual) -> Value {
    let mut config = image.config.clone();
    let fields = config.as_object_mut().unwrap();
    fields.entry("Env").or_insert(json!([PATH]));
    fields.entry("Entrypoint").or_insert(json!(["docker-entrypoint.sh"]));
    let script = format!("#!/bin/sh\n{}\n", image.entrypoint);
    let entrypoint = ("/usr/local/bin/docker-entrypoint.sh", 0o755, 0, &*script);
    let layers = [saved::layer(image.files), saved::layer(&[entrypoint])];
    let layers = [base, &layers[0], &layers[1]];
    saved::save(&cluster.archives(), image.name, &config, &layers);
    let volume = json!({"mode": "RW", "container_path": "/var/lib/grafana", "host_path": "data"});
    let volumes = (image.name == "grafana").then_some(volume);
    let docker = json!({"image": format!("{}:1", image.name)});
    json!({"type": "DOCKER", "docker": docker, "volumes": volumes.as_slice()})
}

pub(crate) fn programs_of_usual_images_find_what_they_expect() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        let Some(base) = saved::base() else { return };
        for image in usual() {
            let container = container(cluster, &base, &image);
            let task = contained(words(image.name, false, image.arguments), container);
            let end = cluster.end_of(task).await;
            let [output, errors] = ["stdout", "stderr"].map(|file| cluster.read(image.name, file));
            assert_eq!(output, image.output, "{}: {errors}", image.name);
            assert_finished(&end);
        }
    });
}

pub(crate) fn image_with_an_invalid_entrypoint_says_how_to_repair_it() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        let Some(base) = saved::base() else { return };
        let files = saved::layer(&[("/run.sh", 0o644, 0, "#!/bin/sh\n")]);
        for (name, config, reason) in [
            ("mode", json!({"Entrypoint": ["/run.sh"]}), "chmod 755 /run.sh"),
            ("missing", json!({"Entrypoint": ["/start.sh"]}), "'/start.sh'"),
            ("user", json!({"User": "app", "Cmd": ["/bin/sh"]}), "/etc/passwd"),
            ("nothing", json!({}), "neither the task nor its image has a command"),
        ] {
            saved::save(&cluster.archives(), name, &config, &[&base, &files]);
            let docker = json!({"type": "DOCKER", "docker": {"image": format!("{name}:1")}});
            let end = cluster.end_of(contained(words(name, false, &[]), docker)).await;
            let message = end.message.unwrap_or_default();
            assert_eq!(end.state, TaskState::Failed, "{name}");
            assert!(message.contains(reason), "{name}: {message}");
        }
    });
}
