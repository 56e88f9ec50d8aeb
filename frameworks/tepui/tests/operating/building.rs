//! A Compose project with a `build` and directories, on machines that share no file. No registry has its image.

use test_rig::{Identity, not_tried};

use crate::teams::Teams;

const PROJECT: &str = r#"
name: site
services:
  web:
    build: { context: web, args: [GREETING=hello] }
    deploy: { replicas: 3, placement: { max_replicas_per_node: 1 } }
    ports: ["8017:3000"]
    volumes: ["./pages:/www/pages:ro", "./start.sh:/start.sh:ro"]
  writer:
    image: site-web
    command: ["sh", "-c", "echo started >> /data/log && touch /new/file && exec sleep 999"]
    init: true
    user: "1234"
    volumes: ["./data:/data", "./missing:/new", "./start.sh:/start.sh:ro"]
"#;
const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY version /www/
ARG GREETING
ENV GREETING=$GREETING
CMD ["/start.sh"]
"#;
/// Gives Buildah a store of its own and no registries. Its isolation `chroot` needs no control groups.
const BUILDER: &str = r#"
printf '[storage]\ndriver="vfs"\ngraphroot="%s/store"\nrunroot="%s/run"\n' "$HOME" "$HOME" > ~/storage.conf
export TEPUI_BUILDER=buildah BUILDAH_ISOLATION=chroot TMPDIR=$HOME
export CONTAINERS_STORAGE_CONF=~/storage.conf CONTAINERS_REGISTRIES_CONF=/dev/null
"#;

/// Runs the project in the cluster of another test, since starting one takes longer than this.
pub(crate) fn check_built_project(teams: &Teams) {
    let terminal = teams.terminal(Identity::Root);
    if terminal.try_sh("command -v buildah").code != Some(0) {
        return not_tried("`build` needs buildah");
    }
    terminal.sh("mkdir web pages data; cp \"$(command -v busybox)\" web; touch pages/.gitkeep");
    for (name, content) in [
        ("compose.yaml", PROJECT),
        ("web/Dockerfile", DOCKERFILE),
        ("web/version", "1"),
        ("pages/a", "first"),
        ("data/log", "from here\n"),
        ("start.sh", "#!/bin/sh\nexec httpd -f -p 3000 -h /www\n"),
    ] {
        terminal.write(name, content);
    }
    let compose = |words: &str| terminal.try_sh(&format!("{BUILDER} tepui compose {words}"));
    let succeed = |words: &str| terminal.sh(&format!("{BUILDER} tepui compose {words}"));
    let get = |path: &str| {
        terminal.sh(&format!("curl --silent --fail --max-time 20 http://n2:8017/{path}"))
    };
    let layers = || teams.operator().sh("tepui uploads").matches(" of site-web").count();
    terminal.sh("chmod +x start.sh");
    succeed("up");
    assert_eq!([get("version"), get("pages/a"), get("pages/.gitkeep")], ["1", "first", ""]);
    assert_eq!(succeed("exec -T writer cat /data/log"), "from here\nstarted\n");
    assert_eq!(succeed("run -T web 'sh' -c 'echo $GREETING' < /dev/null"), "hello\n");
    succeed("up --dry-run"); // fails if anything would change

    let before = layers();
    terminal.write("web/version", "2");
    terminal.write("pages/a", "other");
    terminal.write("data/log", "changed here\n");
    let refused = compose("up --strict");
    assert!(refused.code == Some(1) && refused.stderr.contains("x-tepui: keep"), "{refused:?}");
    let kept = "{type: bind, source: ./data, target: /data, x-tepui: keep}";
    terminal.write("compose.yaml", &PROJECT.replace("\"./data:/data\"", kept));
    succeed("up");
    assert_eq!([get("version"), get("pages/a")], ["2", "other"]);
    assert_eq!(layers(), before + 1);
    assert_eq!(succeed("exec -T writer cat /data/log"), "from here\nstarted\nstarted\n");
    // A colleague without a builder.
    terminal.sh("TEPUI_BUILDER=/no/buildah tepui compose up --no-build --dry-run");
    succeed("down");
}
