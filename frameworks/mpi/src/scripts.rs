//! Shell scripts between a task and its ranks.
//!
//! A task runs a proxy of the launcher, which starts the ranks of its agent. The scripts add two
//! things:
//!
//! - The output of the ranks goes to the task, and not to the launcher. So it is read like that
//!   of every task.
//! - Hydra does not notice a rank that fails while others wait for it. Here the first failed rank
//!   of an agent records its exit code, and ends the proxy and the task.

use crate::plan::Program;

/// The file in a sandbox that names the failed rank: see [`Death`](crate::Death).
pub const DEATH: &str = "mpi.death";

/// The command that the launcher starts as a rank.
pub(crate) const RANK: &str = "eval \"$TEPUI_MPI_RANK\"";

/// The script of a rank. Descriptors 3 and 4 are the outputs of the task.
///
/// MPICH ends ranks that miss another one with 15, `MPI_ERR_OTHER`. They wait a moment, so that the
/// failed rank is recorded first.
pub(crate) const RANK_SCRIPT: &str = r#": >"$TEPUI_MPI_SANDBOX/mpi.begun"
(cd "$TEPUI_MPI_DIRECTORY" && exec sh -c "$TEPUI_MPI_PROGRAM") >&3 2>&4 3>&- 4>&-
code=$?
[ "$code" = 0 ] && exit 0
[ "$code" = 15 ] && sleep 0.3
(set -C; echo "$PMI_RANK $code $(date +%s%N)" >"$TEPUI_MPI_SANDBOX/mpi.death") 2>/dev/null
kill "$PPID"
exit "$code""#;

/// Returns the script of a task. The output of the proxy is only shown if no rank has started.
pub(crate) fn task(proxy: &str) -> String {
    format!(
        r#"exec 3>&1 4>&2
export TEPUI_MPI_SANDBOX="$PWD"
export TEPUI_MPI_DIRECTORY="${{TEPUI_MPI_DIRECTORY:-$PWD}}"
{proxy} >mpi.log 2>&1
code=$?
if [ -s mpi.death ]; then read -r rank code when <mpi.death
elif [ "$code" != 0 ] && [ ! -e mpi.begun ]; then cat mpi.log >&2
fi
exit "$code""#
    )
}

/// Returns words as a line for `sh -c`.
pub(crate) fn quoted(words: &[String]) -> String {
    let quoter = shlex::Quoter::new().allow_nul(true);
    quoter.join(words.iter().map(String::as_str)).expect("NUL characters are allowed")
}

/// Returns a program as a line for `sh -c`.
pub(crate) fn line(program: &Program) -> String {
    match program {
        Program::Shell(line) => line.clone(),
        Program::Argv(words) => format!("exec {}", quoted(words)),
    }
}

/// Returns the environment variables of the scripts.
pub(crate) fn variables(
    program: &Program,
    directory: Option<&str>,
) -> impl Iterator<Item = (&'static str, String)> {
    let directory = directory.map(|directory| ("TEPUI_MPI_DIRECTORY", directory.to_owned()));
    [("TEPUI_MPI_RANK", RANK_SCRIPT.to_owned()), ("TEPUI_MPI_PROGRAM", line(program))]
        .into_iter()
        .chain(directory)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    /// Runs the script of a task whose proxy starts two ranks, as that of hydra does. Returns its
    /// exit code and output.
    fn run(program: &Program) -> (Option<i32>, String, String, Option<String>) {
        let sandbox = tempfile::tempdir().unwrap();
        let proxy = format!(
            "sh -c 'for rank in 0 1; do PMI_RANK=$rank sh -c \"$0\" & done; wait' '{RANK}'"
        );
        let mut command = Command::new("sh");
        command.arg("-c").arg(task(&proxy));
        command.envs(variables(program, None)).current_dir(sandbox.path());
        let output = command.output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let death = fs::read_to_string(sandbox.path().join(DEATH)).ok();
        (output.status.code(), text(&output.stdout), text(&output.stderr), death)
    }

    #[test]
    fn arguments_reach_the_program_unchanged() {
        let words = ["printf", "<%s>", "it's", ":", "$HOME", "a\nb", "\\", "*", ""];
        let program = Program::Argv(words.map(str::to_owned).to_vec());
        let (code, stdout, ..) = run(&program);
        let once = "<it's><:><$HOME><a\nb><\\><*><>";
        assert_eq!((code, stdout), (Some(0), once.repeat(2)));
    }

    #[test]
    fn failed_rank_ends_the_task_and_is_recorded() {
        let line = "[ $PMI_RANK = 0 ] && exit 0; echo no >&2; exit 3";
        let (code, stdout, stderr, death) = run(&Program::Shell(line.to_owned()));
        assert_eq!((code, stdout.as_str(), stderr.as_str()), (Some(3), "", "no\n"));
        let death = death.unwrap();
        assert!(death.starts_with("1 3 1"), "{death}");
    }
}
