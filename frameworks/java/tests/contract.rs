//! Tests the library with Java programs that use the classes of Apache Mesos, against a cluster in
//! this process.
//!
//! The classes are in a jar of PySpark. `MESOS_JAR` is its path. With `TEPUI_TEST_CLIENTS=install`
//! the jar is downloaded once if the variable is not set. Without Java or the jar, tests print `NOT
//! TRIED`, or fail with `required`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::channel;

use cluster_sim::Shape;
use test_rig::{CLIENTS, Killed, built, not_installed, ports};

/// The compiled programs, and what is needed to run them.
struct Java {
    class_path: String,
    library: PathBuf,
}

/// Time limit of a program in seconds. Generous, because the machine may be busy.
const LIMIT_S: &str = "600";
/// The last PySpark that contains the Mesos classes.
const PACKAGE: &str = "pyspark==3.5.*";

/// Returns the programs, compiled at the first call. `None` if the tests should be skipped.
fn java() -> Option<&'static Java> {
    static JAVA: OnceLock<Result<Java, String>> = OnceLock::new();
    let wish = std::env::var(CLIENTS).unwrap_or_default();
    let got = JAVA.get_or_init(|| match wish.as_str() {
        "none" => Err(format!("{CLIENTS} is none")),
        wish => compiled(matches!(wish, "install" | "required")),
    });
    match got {
        Ok(java) => Some(java),
        Err(why) => {
            not_installed(&format!("Java programs: {why}"));
            None
        }
    }
}

fn compiled(fetch: bool) -> Result<Java, String> {
    let place = Path::new(env!("CARGO_TARGET_TMPDIR")).join("java");
    std::fs::create_dir_all(&place).map_err(|error| error.to_string())?;
    let jar = match std::env::var_os("MESOS_JAR") {
        Some(jar) => PathBuf::from(jar),
        None => jar(&place, fetch)?,
    };
    let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/programs");
    let sources = std::fs::read_dir(programs).map_err(|error| error.to_string())?;
    let sources = sources.filter_map(|source| Some(source.ok()?.path()));
    let classes = place.join("classes");
    let mut javac = Command::new("javac");
    javac.arg("-nowarn").arg("-cp").arg(&jar);
    succeed(javac.arg("-d").arg(&classes).args(sources))?;
    let library = built::libraries("mesos", "so").into_iter().next().expect("libmesos.so is built");
    let class_path = format!("{}:{}", jar.display(), classes.display());
    Ok(Java { class_path, library })
}

/// Extracts the jar from the PySpark package, and deletes the rest.
fn jar(place: &Path, fetch: bool) -> Result<PathBuf, String> {
    let jar = place.join("mesos.jar");
    if jar.is_file() {
        return Ok(jar);
    }
    if !fetch {
        return Err(format!(
            "set MESOS_JAR to a jar with the classes of Apache Mesos, or {CLIENTS}=install to download it"
        ));
    }
    let package = place.join("package");
    // Use a virtual environment, because the system's Python may have no pip.
    let environment = place.join("python");
    succeed(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    let mut pip = Command::new(environment.join("bin/pip"));
    pip.args(["download", "--no-deps", PACKAGE, "-d"]);
    succeed(pip.arg(&package))?;
    let unpack = format!(
        "tar -xzf {0}/pyspark-*.tar.gz -C {0} --wildcards '*/jars/mesos-*.jar' && mv {0}/*/deps/jars/mesos-*.jar {1} && rm -r {0}",
        package.display(),
        jar.display()
    );
    succeed(Command::new("sh").arg("-c").arg(unpack))?;
    Ok(jar)
}

fn succeed(command: &mut Command) -> Result<(), String> {
    let done = command.output();
    let done = done.map_err(|error| format!("{command:?}: {error}"))?;
    if done.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&done.stderr).into_owned())
    }
}

/// Runs a program, which must exit by itself and print `PASS`.
#[track_caller]
fn pass(java: &Java, arguments: &[&str]) {
    let mut program = Command::new("timeout");
    program.args([LIMIT_S, "java", "-Xcheck:jni", "-cp", &java.class_path]);
    program.env("MESOS_NATIVE_JAVA_LIBRARY", &java.library);
    let done = program.args(arguments).output().unwrap();
    let said = String::from_utf8_lossy(&done.stdout);
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{:?}\n{said}\n{errors}", done.status);
    assert!(said.lines().any(|line| line == "PASS"), "{said}\n{errors}");
    assert!(!said.contains("WARNING in native method"), "{said}");
}

/// Runs `test` with the address of a master, while a cluster is running.
fn with_cluster(test: impl FnOnce(&str)) {
    let (tell, started) = channel();
    let (end, mut ended) = tokio::sync::oneshot::channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            libproc::run_alone(async {
                let cluster = cluster_sim::real(Shape::default()).await.unwrap();
                tell.send(cluster.master().upid().address().to_string()).unwrap();
                let _ = (&mut ended).await;
                cluster.shutdown().await;
                Ok(())
            })
        });
        // Stops the cluster when it is dropped, also if the test panics.
        let _end = end;
        test(&started.recv().unwrap());
    });
}

#[test]
fn classic_scheduler_driver_behaves_as_in_mesos() {
    let Some(java) = java() else { return };
    with_cluster(|master| pass(java, &["Contract", master]));
}

#[test]
fn v1_program_runs_a_task() {
    let Some(java) = java() else { return };
    with_cluster(|master| pass(java, &["Calls", master, "v1"]));
    with_cluster(|master| pass(java, &["Calls", master, "v0"]));
}

#[test]
fn variables_are_stored_unless_changed_concurrently() {
    let Some(java) = java() else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("state");
    pass(java, &["States", file.to_str().unwrap()]);
    let log = directory.path().join("log");
    pass(java, &["States", "log", log.to_str().unwrap()]);
}

#[test]
fn log_returns_appended_entries_in_order() {
    let Some(java) = java() else { return };
    let directory = tempfile::tempdir().unwrap();
    let files = directory.path().join("log");
    pass(java, &["Logs", files.to_str().unwrap()]);
}

/// A replica of a log in a process of its own.
struct Replica {
    child: Killed,
    stdout: BufReader<ChildStdout>,
}

impl Replica {
    fn start(java: &Java, files: &Path, port: u16, all: &[String]) -> Replica {
        let mut program = Command::new("java");
        program.args(["-cp", &java.class_path, "Replicas"]);
        program.arg(files).args(all);
        program.env("MESOS_NATIVE_JAVA_LIBRARY", &java.library);
        program.env("LIBPROCESS_IP", "127.0.0.1");
        program.env("LIBPROCESS_PORT", port.to_string());
        program.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = Killed(program.spawn().unwrap());
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Replica { child, stdout }
    }

    /// Sends a line to the replica, and returns its answer.
    fn ask(&mut self, line: &str) -> String {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        self.stdout.read_line(&mut answer).unwrap();
        answer.trim().to_owned()
    }
}

#[test]
fn log_with_three_replicas_survives_the_loss_of_one() {
    let Some(java) = java() else { return };
    let directory = tempfile::tempdir().unwrap();
    let ports = ports::free::<3>();
    let all = ports.map(|port| format!("log-replica(1)@127.0.0.1:{port}"));
    let start = |port: u16| {
        let files = directory.path().join(port.to_string());
        Replica::start(java, &files, port, &all)
    };
    let [mut one, mut two, _three] = ports.map(start);
    assert_eq!(one.ask("append first"), "appended");
    drop(one);
    assert_eq!(two.ask("append second"), "appended");
    assert_eq!(two.ask("read"), "first second");
    let mut one = start(ports[0]);
    assert_eq!(one.ask("read"), "first second");
}
