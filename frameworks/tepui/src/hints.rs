//! Advice for commands that lack an option: a file that stays here, a port that was not asked for.

use std::fs::File;
use std::io::Read as _;
use std::path::{Component, Path};

use libproc::security::LocalUser;
use types::{ResourceName, Resources};

use crate::output;

/// Spaces, quotes and dashes that shells do not recognise.
const TYPESET: &str = "\u{a0}\u{202f}“”„‘’–—";
/// Maximum length of the first line of a script, in bytes.
const SHEBANG_MAX: u64 = 256;
/// Characters that end a word of a shell, besides white space.
const SEPARATORS: &str = ";|&<>()\"'`=";

/// Warns about files that a command names and that only exist on this machine. Used for commands
/// that start later, because nobody may read their errors then.
pub(crate) fn warn_missing_file(command: &[String], files: &[String]) {
    let words = words(command);
    if let Some(advice) = missing_file(&words, files, |word| word.contains(['.', '/'])) {
        output::note(&format!("tepui: {advice}"));
    }
}

/// Prints how to get a port, if a command uses one and has none.
pub(crate) fn warn_missing_port(command: &[String], has_ports: bool) {
    if !has_ports && let Some(variable) = port_variable(command) {
        output::note(&format!(
            "tepui: the command uses {variable}, but has no port: add --ports=1"
        ));
    }
}

/// Prints as whom the own program of an image runs, unless that is up to the image. `user`: the submitter, and
/// `master`: the user of the master, if that runs on this machine.
pub(crate) fn warn_image_user(user: &str, master: Option<LocalUser>) {
    if let Some(advice) = image_user(user, master, LocalUser::own()) {
        output::note(&format!("tepui: {advice}"));
    }
}

/// Prints as whom the own program of an image runs for a client with a token.
pub(crate) fn warn_granted_user() {
    output::note(&format!("tepui: {}", not_image_user("the user of your grant")));
}

fn image_user(user: &str, master: Option<LocalUser>, own: LocalUser) -> Option<String> {
    // The agents of the user's own cluster run all tasks as this user, who is root in containers.
    (user != "root" && master != Some(own)).then(|| not_image_user(user))
}

/// Explains the failure of a program of an image that has run as `user` of the machine. `said` is the end of its
/// output.
pub(crate) fn denied(user: &str, said: &str) -> Option<String> {
    let is_denied = said.contains("Permission denied") || said.contains("Operation not permitted");
    (is_denied && user != "root").then(|| not_image_user(user))
}

fn not_image_user(user: &str) -> String {
    format!(
        "the program runs as {user}, not as the user of its image: if it lacks permissions, add --image-user"
    )
}

/// Explains the failure of a command by a file that it does not have. `said` is the end of its standard error,
/// or the reason why it could not be started.
pub(crate) fn after(command: &[String], files: &[String], said: &str) -> Option<String> {
    if command.len() > 1 && command[0].contains(' ') && said.contains("not found") {
        return Some(format!(
            "`{}` was taken as the name of a program: put quotes around the whole command, or around none of it",
            command[0]
        ));
    }
    let is_typeset = |c: &char| TYPESET.contains(*c);
    let typeset = command.iter().find_map(|word| word.chars().find(is_typeset));
    if let Some(c) = typeset.filter(|_| said.contains("not found")) {
        return Some(format!(
            "the command contains {c:?}, as text from a web page or a document does: type its spaces, quotes and dashes again"
        ));
    }
    let words = words(command);
    let advice = files.iter().find_map(|file| not_executable(file, said));
    let advice = advice.or_else(|| missing_file(&words, files, |_| true));
    let advice = advice.or_else(|| image(&words, said));
    advice.or_else(|| explain(&words, files, said))
}

/// Suggests `--image` if the program that was not found may be an image.
fn image(words: &[&str], said: &str) -> Option<String> {
    let name = words.first()?;
    // Shells name the program before the reason, and agents in quotes.
    let reasons = ["not found", "command not found", "program not found", "No such file"];
    let is_missing = |reason: &&str| {
        said.contains(&format!("{name}: {reason}")) || said.contains(&format!("{name}\": {reason}"))
    };
    (may_be_image(name) && reasons.iter().any(is_missing)).then(|| {
        format!("the agent has no program {name}: if it is an image, use --image={name} before the command")
    })
}

/// Returns whether a word may be the name of an image: `ubuntu`, `postgres:17`, `ghcr.io/team/app`.
fn may_be_image(word: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-/:@".contains(c);
    let is_name =
        word.starts_with(|c: char| c.is_ascii_alphanumeric()) && word.chars().all(is_plain);
    let (first, last) = match word.split_once('/') {
        Some((first, rest)) => (Some(first), rest.rsplit('/').next().unwrap_or(rest)),
        None => (None, word),
    };
    let has_registry = first.is_some_and(|first| first.contains(['.', ':']));
    // Files also have directories and extensions.
    let is_file = first.is_some() || last.contains('.');
    is_name && (last.contains(':') || has_registry || !is_file)
}

/// Explains why a script that was brought along cannot be executed.
fn not_executable(file: &str, said: &str) -> Option<String> {
    let path = Path::new(file);
    let name = path.file_name()?.to_str()?;
    if !said.contains(name) {
        return None;
    }
    let mut start = Vec::new();
    let opened = File::open(path).ok().filter(|_| path.is_file())?;
    opened.take(SHEBANG_MAX).read_to_end(&mut start).ok()?;
    let line = start.split(|byte| *byte == b'\n').next()?;
    let has_windows_ends = line.starts_with(b"#!") && line.ends_with(b"\r");
    if said.contains("not found") && has_windows_ends {
        return Some(format!(
            "{file} has the line ends of Windows, with which its interpreter is not found: \
             convert it with `sed -i 's/\\r$//' {file}`"
        ));
    }
    said.contains("Permission denied")
        .then(|| format!("{file} is not executable: run `chmod +x {file}` here"))
}

/// Explains a failure that is looked at later, perhaps on another machine: only by what was said.
pub(crate) fn later(command: &str, has_image: bool, said: &str) -> Option<String> {
    let command = [command.to_owned()];
    let words = words(&command);
    let image = (!has_image).then(|| image(&words, said)).flatten();
    image.or_else(|| explain(&words, &[], said))
}

/// Returns advice for a task with GPUs that waits in a scheduler, such as `jobs`.
pub(crate) fn waiting_for_gpus(need: &Resources, scheduler: &str) -> Option<String> {
    (!need.scalar(&ResourceName::GPUS).is_zero()).then(|| {
        format!(
            "if an operator has declared the GPUs of the agents, only schedulers that ask for them get these agents: \
             start this one with `tepui {scheduler} start --gpus`"
        )
    })
}

fn explain(words: &[&str], files: &[String], said: &str) -> Option<String> {
    let is_missing = ["No such file", "not found", "Cannot find module", "can't open"];
    if !is_missing.iter().any(|text| said.contains(text)) {
        return None;
    }
    let word = words.iter().find(|word| {
        let path = Path::new(word);
        let extension = path.extension().and_then(|it| it.to_str());
        let is_typed = extension.is_some_and(|it| it.starts_with(|c: char| c.is_alphabetic()));
        let named = is_typed || word.contains('/');
        named && is_below(path) && !is_brought(path, files)
    })?;
    Some(advice(word))
}

/// The general advice, for the file that a word names.
fn advice(word: &str) -> String {
    let first = Path::new(word).components().find_map(|part| match part {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let file = first.unwrap_or(word);
    format!("commands start in an empty directory; bring files with --file, such as --file={file}")
}

/// Returns advice for the first word that names a file of this directory which is not brought along.
fn missing_file(
    words: &[&str],
    files: &[String],
    is_meant: impl Fn(&str) -> bool,
) -> Option<String> {
    for word in words.iter().copied().filter(|word| is_meant(word)) {
        let path = Path::new(word);
        if !is_below(path) || !path.exists() {
            continue;
        }
        if !is_brought(path, files) {
            return Some(advice(word));
        }
        // `--file=src/x.py` puts `x.py` into the sandbox, not `src/x.py`.
        let name = path.file_name().and_then(|name| name.to_str())?;
        let exact = |file: &&String| Path::new(file.as_str()).components().eq(path.components());
        if files.iter().any(|file| exact(&file)) && path.components().count() > 1 + dot(path) {
            return Some(format!(
                "{word} is copied to the directory that the command starts in: name it {name} there"
            ));
        }
    }
    None
}

/// Counts a leading `.`.
fn dot(path: &Path) -> usize {
    usize::from(path.components().next() == Some(Component::CurDir))
}

/// Returns whether a path is relative and stays below its directory.
fn is_below(path: &Path) -> bool {
    let mut parts = path.components();
    let inside = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
    path.file_name().is_some() && parts.all(inside)
}

/// Returns whether one of the files that are brought along is the path, or contains it.
fn is_brought(path: &Path, files: &[String]) -> bool {
    let first = path.components().find(|part| *part != Component::CurDir);
    files.iter().any(|file| {
        let file = Path::new(file);
        let name = file.file_name().map(Component::Normal);
        name == first || file.components().eq(path.components())
    })
}

/// Splits a command into the words that may name files.
fn words(command: &[String]) -> Vec<&str> {
    let is_name = |word: &&str| !word.is_empty() && !word.starts_with(['-', '$', '~']);
    match command {
        [line] => {
            let ends = |c: char| c.is_whitespace() || SEPARATORS.contains(c);
            line.split(ends).filter(is_name).collect()
        }
        words => words.iter().map(String::as_str).filter(is_name).collect(),
    }
}

/// Returns the first variable of a port that a command uses.
fn port_variable(command: &[String]) -> Option<String> {
    let text = command.join(" ");
    let (_, behind) = text.split_once("$PORT").or_else(|| text.split_once("${PORT"))?;
    let name = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    let rest: String = behind.chars().take_while(name).collect();
    let is_port = rest.is_empty() || rest.starts_with('_') || rest.parse::<u32>().is_ok();
    is_port.then(|| format!("$PORT{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Advice for a command that failed in this directory, which has `src/main.rs` and `Cargo.toml`.
    fn advised(command: &[&str], files: &[&str], said: &str) -> Option<String> {
        let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
        after(&owned(command), &owned(files), said)
    }

    #[test]
    fn missing_local_file_gets_advice_to_use_file_option() {
        for command in [
            &["cat", "Cargo.toml"][..],
            &["cat ./Cargo.toml | wc -l"],
            &["x=\"$(cat 'Cargo.toml')\""],
        ] {
            let advice = advised(command, &[], "").expect("advice");
            assert!(advice.ends_with("--file=Cargo.toml"), "{advice}");
        }
        let advice = advised(&["cat", "src/main.rs"], &[], "").expect("advice");
        assert!(advice.ends_with("--file=src"), "{advice}");
        let renamed = advised(&["cat", "src/main.rs"], &["src/main.rs"], "").expect("advice");
        assert!(renamed.contains("name it main.rs there"), "{renamed}");
    }

    #[test]
    fn image_in_place_of_a_program_gets_advice() {
        for (command, said) in [
            (&["ubuntu", "ls"][..], "could not execute \"ubuntu\": program not found"),
            (&["postgres:17"], "sh: 1: postgres:17: not found"),
            (&["nginx", "-p", "8000:80"], "could not execute \"nginx\": program not found"),
            (&["ghcr.io/team/app", "x"], "\"ghcr.io/team/app\": No such file or directory"),
            (&["library/redis:8"], "sh: 1: library/redis:8: not found"),
        ] {
            let advice = advised(command, &[], said).expect("advice");
            assert!(advice.contains(&format!("--image={}", command[0])), "{advice}");
        }
        for (command, said) in [
            (&["crunch.py"][..], "sh: 1: crunch.py: not found"),
            (&["bin/crunch"], "sh: 1: bin/crunch: not found"),
            (&["cat", "/x"], "cat: /x: No such file or directory"),
            (&["make"], "make: *** No targets specified"),
        ] {
            let advice = advised(command, &[], said).unwrap_or_default();
            assert!(!advice.contains("--image=c") && !advice.contains("--image=m"), "{advice}");
        }
        let later = |has_image| later("nginx", has_image, "sh: 1: nginx: not found");
        assert!(later(false).is_some() && later(true).is_none());
    }

    #[test]
    fn program_with_its_arguments_in_one_word_gets_advice() {
        let advice = advised(&["ls -l", "-a"], &[], "execute \"ls -l\": program not found");
        assert!(advice.expect("advice").contains("quote"));
    }

    #[test]
    fn command_from_a_web_page_gets_advice() {
        let advice = advised(&["–image=nginx"], &[], "sh: 1: –image=nginx: not found");
        assert!(advice.expect("advice").contains("'–'"));
        assert_eq!(advised(&["echo “a”; exit 1"], &[], ""), None);
    }

    #[test]
    fn script_that_cannot_be_executed_gets_advice() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("run.sh");
        std::fs::write(&file, "#!/bin/sh\r\necho\r\n").unwrap();
        let files = [file.to_str().unwrap()];
        let advice = advised(&["./run.sh"], &files, "sh: 1: ./run.sh: not found");
        assert!(advice.expect("advice").contains("line ends of Windows"));
        let advice = advised(&["./run.sh"], &files, "sh: 1: ./run.sh: Permission denied");
        assert!(advice.expect("advice").contains("chmod +x"));
        assert_eq!(advised(&["./run.sh"], &files, "out of paper"), None);
    }

    #[test]
    fn copied_and_unrelated_files_get_no_advice() {
        for (command, files) in [
            (&["cat", "Cargo.toml"][..], &["Cargo.toml"][..]),
            (&["cat", "src/main.rs"], &["src"]),
            (&["cat", "main.rs"], &["src/main.rs"]),
            (&["cat", "/etc/hosts"], &[]),
            (&["ls", "."], &[]),
            (&["ls", ".."], &[]),
            (&["false"], &[]),
        ] {
            assert_eq!(advised(command, files, ""), None, "{command:?}");
        }
    }

    #[test]
    fn missing_file_is_recognised_by_error_output() {
        let said =
            "python3: can't open file '/tmp/x/count.py': [Errno 2] No such file or directory";
        let advice = advised(&["python3", "count.py"], &[], said).expect("advice");
        assert!(advice.contains("empty directory") && advice.ends_with("--file=count.py"));
        assert_eq!(advised(&["python3", "count.py"], &[], "SyntaxError"), None);
        assert_eq!(advised(&["ls", "/no/such"], &[], said), None);
    }

    #[test]
    fn program_of_an_image_gets_advice_only_if_it_runs_as_another_user() {
        let (root, alice) = (LocalUser::Known(0), LocalUser::Known(1000));
        let advice = |user: &str, master, own| image_user(user, master, own).unwrap_or_default();
        assert_eq!(advice("alice", Some(alice), alice), "");
        assert_eq!(advice("root", None, root), "");
        for master in [Some(root), Some(LocalUser::Known(999)), None] {
            assert!(advice("alice", master, alice).ends_with("add --image-user"));
        }
    }

    #[test]
    fn port_variables_are_found_in_commands() {
        let used = |line: &str| port_variable(&[line.to_owned()]);
        assert_eq!(used("serve --port $PORT0").as_deref(), Some("$PORT0"));
        assert_eq!(used("serve ${PORT_HTTP}").as_deref(), Some("$PORT_HTTP"));
        assert_eq!(used("echo $PORTAL $PORTS"), None);
    }
}
