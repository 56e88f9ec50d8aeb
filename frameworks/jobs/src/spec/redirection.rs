//! The directory in which a job starts, and the file for its output.
//!
//! A shell in the task changes the directory and opens the file, and then runs the command. So both have the rights of
//! the task's user and the paths of its container, and work on agents of all releases.

use super::{BadSpec, Command, Spec};
use crate::ids::RunId;

/// Maximum length of a path in bytes, as in Linux.
const PATH_MAX: usize = 4_096;

/// Changes to the directory `$1`.
const CHDIR: &str = r#"cd "$1" || { echo "tepui: could not change to the directory $1: --chdir needs one that the agents have" >&2; exit 125; }; shift; "#;
/// Shell code that empties the file `$1` once per job. `JOB` is a placeholder for the job.
///
/// The first run creates a hidden marker file, empties the output, and then writes to the marker. Other runs wait for
/// that write, for at most ten seconds. Markers of other jobs are only deleted after 30 days, because those jobs may
/// still be running. Timestamps and locks cannot replace the marker: file servers have their own clocks, and images may
/// lack `flock`.
const EMPTY_ONCE: &str = r#"(all="${1%/*}/.${1##*/}.job-"; own=${all}JOB; set -C
if [ -e "$1" ] && [ ! -f "$1" ]; then :
elif true >"$own"; then true >|"$1"; echo "This job has emptied $1." >>"$own"; find "$all"* -mtime +30 -exec rm -f {} +
else for it in 0 1 2 3 4 5 6 7 8 9; do [ -e "$own" ] && [ ! -s "$own" ] && sleep 1; done
fi) 2>/dev/null; "#;
/// Exits if the preceding command could not open the file `$1`, and else sends all output there.
const REDIRECT: &str = r#" || { echo "tepui: could not write to $1: --output needs a directory that the agents have" >&2; exit 125; }; echo "tepui: the output is in $1" >&2; exec >>"$1" 2>&1; shift; "#;

impl Spec {
    pub(super) fn validate_paths(&self) -> Result<(), BadSpec> {
        for (field, path) in [("chdir", &self.chdir), ("output", &self.output)] {
            let Some(path) = path else { continue };
            let is_output = field == "output";
            let why = if path.is_empty() || path.len() > PATH_MAX || path.contains('\0') {
                "expected a path of 1 to 4096 bytes, without NUL"
            } else if !(path.starts_with('/') || is_output && self.chdir.is_some()) {
                "expected an absolute path"
            } else if is_output && expanded(path, 0, 0).is_none() {
                "expected %j for the job, %a for the index or %% for a percent sign after each %"
            } else if matches!(self.command, Command::Image(_)) {
                "it cannot be used with the program of an image: name a command"
            } else {
                continue;
            };
            return Err(BadSpec::Path { field, why });
        }
        Ok(())
    }

    /// Returns the file for the output of a run. `None`: the output stays in its sandbox.
    pub fn output_of(&self, run: RunId) -> Option<String> {
        let index = self.index(run.place).unwrap_or(0);
        let path = expanded(self.output.as_deref()?, run.job.0, index)?;
        Some(match &self.chdir {
            Some(directory) if !path.starts_with('/') => {
                format!("{}/{path}", directory.trim_end_matches('/'))
            }
            _ => path,
        })
    }

    /// Returns a command that runs `command` in the directory of the job, with the output of an attempt. `submitted_ms`
    /// tells the job from those of other queues with the same number. `None`: the job sets neither.
    pub fn redirected(
        &self,
        command: &Command,
        run: RunId,
        attempt: u32,
        submitted_ms: u64,
    ) -> Option<Command> {
        let output = self.output_of(run);
        self.chdir.as_ref().or(output.as_ref())?;
        let mut script = self.chdir.as_ref().map_or("", |_| CHDIR).to_owned();
        if let Some(pattern) = &self.output {
            let is_same = |job, index| expanded(pattern, 0, 0) == expanded(pattern, job, index);
            let is_shared = self.runs() > 1 && is_same(0, 1);
            // A file with the number of the job is new, and its marker would never be deleted.
            if is_shared && is_same(1, 0) {
                script.push_str(&EMPTY_ONCE.replace("JOB", &format!("{}-{submitted_ms}", run.job)));
            }
            // Even if the directory is missing, or a retry would append to the output of an earlier job.
            if attempt == 0 && !is_shared && self.chdir.is_some() {
                script.insert_str(0, r#"true 2>/dev/null >"$2"; "#);
            }
            script.push_str(match attempt == 0 && !is_shared {
                true => r#"true >"$1""#,
                false => r#"true >>"$1""#,
            });
            script.push_str(REDIRECT);
        }
        script.push_str(r#"exec "$@""#);
        let shell = ["/bin/sh", "-c"].map(str::to_owned);
        let mut words = [&shell[..], &[script, "sh".to_owned()]].concat();
        words.extend(self.chdir.iter().cloned().chain(output));
        if matches!(command, Command::Shell(_)) {
            words.extend(shell);
        } else {
            // Shells drop variables whose names they cannot use.
            let odd = self.task.env.iter().filter(|(name, _)| !is_shell_name(name));
            let odd: Vec<String> = odd.map(|(name, value)| format!("{name}={value}")).collect();
            if !odd.is_empty() {
                words.extend(["env", "--"].map(str::to_owned).into_iter().chain(odd));
            }
        }
        words.extend_from_slice(command.words());
        Some(Command::Argv(words))
    }
}

fn is_shell_name(name: &str) -> bool {
    !name.starts_with(|it: char| it.is_ascii_digit())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
}

/// Replaces the placeholders of a path. `None`: it has an unknown one.
fn expanded(pattern: &str, job: u64, index: u32) -> Option<String> {
    let (mut path, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        if character != '%' {
            path.push(character);
            continue;
        }
        match characters.next()? {
            'j' => path.push_str(&job.to_string()),
            'a' => path.push_str(&index.to_string()),
            '%' => path.push('%'),
            _ => return None,
        }
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::ids::JobId;

    fn job(chdir: Option<&str>, output: Option<&str>) -> Spec {
        Spec {
            chdir: chdir.map(str::to_owned),
            output: output.map(str::to_owned),
            ..Spec::new(Command::Shell("ls; echo e >&2; exit 3".to_owned()))
        }
    }

    /// Runs an attempt of job 7, and returns its exit code and its standard error.
    fn run(spec: &Spec, place: u32, attempt: u32) -> (Option<i32>, String) {
        run_of(spec, place, attempt, 1)
    }

    fn run_of(spec: &Spec, place: u32, attempt: u32, submitted_ms: u64) -> (Option<i32>, String) {
        let job = JobId(7);
        let command = spec.redirected(&spec.command, RunId { job, place }, attempt, submitted_ms);
        let words = command.as_ref().unwrap().words();
        let mut program = std::process::Command::new(&words[0]);
        let done = program.args(&words[1..]).output().unwrap();
        (done.status.code(), String::from_utf8(done.stderr).unwrap())
    }

    #[test]
    fn only_the_first_attempt_empties_a_file_of_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).unwrap();
        let mut spec = job(directory.path().to_str(), Some("$x %j_%a%%"));
        spec.array = Some("4-5".parse().unwrap());
        let once = "$x 7_5%\ne\n";
        for (attempt, times) in [(0, 1), (1, 2), (0, 1)] {
            assert_eq!(run(&spec, 1, attempt).0, Some(3));
            assert_eq!(read("$x 7_5%"), once.repeat(times));
        }
    }

    #[test]
    fn each_job_empties_a_shared_file_once() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a* $b");
        let mut spec = job(directory.path().to_str(), file.to_str());
        (spec.command, spec.array) = (Command::Shell("echo x".to_owned()), "0-7".parse().ok());
        fs::write(&file, "earlier\n").unwrap();
        for submitted_ms in [1, 2] {
            let spec = &spec;
            std::thread::scope(|scope| {
                for place in 0..8 {
                    scope.spawn(move || run_of(spec, place, 0, submitted_ms));
                }
            });
            run_of(spec, 0, 1, submitted_ms);
            assert_eq!(fs::read_to_string(&file).unwrap(), "x\n".repeat(9));
        }
        // A late run of the first job keeps the output of the second one.
        run_of(&spec, 0, 2, 1);
        assert_eq!(fs::read_to_string(&file).unwrap(), "x\n".repeat(10));
        let marker = |submitted_ms| directory.path().join(format!(".a* $b.job-7-{submitted_ms}"));
        fs::File::open(marker(1)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        run_of(&spec, 0, 0, 3);
        assert_eq!([1, 2, 3].map(|job| marker(job).exists()), [false, true, true]);
    }

    #[test]
    fn command_does_not_start_without_its_directory() {
        let parent = tempfile::tempdir().unwrap();
        let missing = format!("{}/missing", parent.path().display());
        for (spec, flag) in [
            (job(Some(&missing), None), "--chdir"),
            (job(None, Some(&format!("{missing}/out"))), "--output"),
        ] {
            let (code, error) = run(&spec, 0, 0);
            assert!(code == Some(125) && error.contains(flag), "{error}");
        }
        let file = parent.path().join("out");
        fs::write(&file, "of an earlier job").unwrap();
        assert_eq!(run(&job(Some(&missing), file.to_str()), 0, 0).0, Some(125));
        assert_eq!(fs::read_to_string(&file).unwrap(), "");
    }

    #[test]
    fn paths_are_validated() {
        assert_eq!(job(Some("/a"), Some("b-%j")).validate(), Ok(()));
        let of_image = Spec { command: Command::Image(Vec::new()), ..job(Some("/a"), None) };
        for spec in [
            job(Some("a"), None),
            job(None, Some("b")),
            job(Some("/a"), Some("")),
            job(None, Some("/%x")),
            job(None, Some("/b%")),
            of_image,
        ] {
            assert!(spec.validate_paths().is_err(), "{spec:?}");
        }
    }
}
