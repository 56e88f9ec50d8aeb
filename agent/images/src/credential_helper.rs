//! Programs that store credentials for registries: `docker-credential-NAME get` reads the registry from standard input
//! and prints the credentials as JSON.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, User, geteuid};
use rustix::fs::MemfdFlags;
use serde::Deserialize;

use crate::credentials::Login;
use crate::{ImageError, Meter};

/// Maximum run time of a program.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Polling interval for the end of a program.
const LOOK: Duration = Duration::from_millis(10);
/// Maximum number of bytes that are read of its output.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
/// Maximum number of characters of its output in an error message.
const REASON_CHARS_MAX: usize = 300;
/// User name that marks an identity token.
const TOKEN_USER: &str = "<token>";
/// Output of a program that has no credentials for a registry.
const NOT_FOUND: &str = "credentials not found";

/// Output of a program.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    #[serde(default)]
    username: String,
    secret: String,
}

/// Asks the program `docker-credential-NAME` for the credentials of a registry. `None`: it has none. It is searched for
/// in `path`.
///
/// # Errors
/// The program does not exist, fails, takes too long, or prints something else.
pub(crate) fn get(
    name: &str,
    registry: &str,
    (path, environment): (&str, &BTreeMap<String, String>),
    meter: &Meter,
) -> Result<Option<Login>, ImageError> {
    let program = format!("docker-credential-{name}");
    let failed = |why: String| ImageError::CredentialHelper { program: program.clone(), why };
    if name.contains('/') {
        return Err(failed("the name of a program must not contain '/'".into()));
    }
    let run = || -> io::Result<(bool, String, String)> {
        let (mut stdout, mut stderr) = (memory_file()?, memory_file()?);
        let mut command = Command::new(&program);
        command
            .arg("get")
            .env_clear()
            .envs(environment)
            .env("PATH", path)
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?);
        if !environment.contains_key("HOME")
            && let Ok(Some(user)) = User::from_uid(geteuid())
        {
            command.env("HOME", user.dir);
        }
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            let _ = writeln!(stdin, "{registry}"); // fails if it has exited, which its output explains
        }
        let succeeded = wait(&mut child, meter)?;
        Ok((succeeded, text(&mut stdout)?, text(&mut stderr)?))
    };
    let (succeeded, stdout, stderr) = run().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => failed(format!("it is not installed in {path}")),
        _ => failed(error.to_string()),
    })?;
    if !succeeded && stdout.contains(NOT_FOUND) {
        return Ok(None);
    }
    if !succeeded {
        let reason = [stdout.trim(), stderr.trim()].join(" ");
        return Err(failed(reason.trim().chars().take(REASON_CHARS_MAX).collect()));
    }
    // Neither the output nor the error is shown, since they may contain a password.
    let answer: Answer = serde_json::from_str(&stdout)
        .map_err(|_| failed("its output is not JSON with Username and Secret".to_owned()))?;
    Ok(match answer.username.as_str() {
        _ if answer.secret.is_empty() => None,
        TOKEN_USER => Some(Login::Token(answer.secret)),
        user => Some(Login::password(user, &answer.secret)),
    })
}

/// Waits for a program, and kills it if it takes too long. Returns whether it succeeded.
fn wait(child: &mut Child, meter: &Meter) -> io::Result<bool> {
    let until = Instant::now() + TIME_MAX;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status.success());
        }
        if Instant::now() >= until {
            let _ = killpg(Pid::from_raw(child.id() as i32), Signal::SIGKILL); // may have exited
            child.wait()?;
            let text = format!("it did not end within {} s", TIME_MAX.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        meter.wait(LOOK);
    }
}

/// Creates a file in memory. Unlike a pipe, background processes cannot keep it open.
fn memory_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("output", MemfdFlags::CLOEXEC)?.into())
}

fn text(file: &mut File) -> io::Result<String> {
    file.rewind()?;
    let mut bytes = Vec::new();
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
