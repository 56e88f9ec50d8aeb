//! Packs local files into a job that may start after this program has ended. Small ones travel in an
//! environment variable, so that the definition also works in other clusters. Others become an upload.

use std::io::{self, BufWriter, Cursor, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use api::uploads::format_size;
use archives::{PackError, Packer, name_of};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use deploy::uploading::exceeds_upload;
use flate2::Compression;
use flate2::write::GzEncoder;
use sdk::Command;
use sdk::uploads::{Content, MAX_UPLOAD_BYTES};

use crate::file_names::{self, Writer};
use crate::task_flags::TaskFlags;
use crate::{copying, output};

/// Variable with the packed files.
const VARIABLE: &str = "TEPUI_FILES";
/// Name of the upload. Agents unpack it because of its ending.
const ARCHIVE: &str = "tepui-files.tar.gz";
/// Name of an upload that the task unpacks. Agents only unpack into the sandbox, and not as the user of an image.
const FETCHED: &str = "tepui-files";
/// Maximum size of the variable, in bytes of Base64. Schedulers store them with the job.
const PACKED_MAX: usize = 56 << 10;
/// Unpacks the files and unsets the variable. Stored definitions contain this text: a change restarts apps.
const UNPACK: &str =
    "printf %s \"$TEPUI_FILES\" | base64 -d | tar -xz && unset TEPUI_FILES || exit 125";
/// Option of `tar` in an image, whose working directory often belongs to root.
macro_rules! into_writable {
    () => {
        r#"-C "$([ -w . ] && echo . || { echo "tepui: $PWD is not writable: the files are in $MESOS_SANDBOX" >&2; echo "$MESOS_SANDBOX"; })""#
    };
}
/// Like [`UNPACK`], in an image.
const UNPACK_IN_IMAGE: &str = concat!(
    r#"printf %s "$TEPUI_FILES" | base64 -d | tar -xz "#,
    into_writable!(),
    " && unset TEPUI_FILES || exit 125"
);
/// Unpacks [`FETCHED`] and deletes it.
const UNPACK_FETCHED: &str = concat!(
    r#"tar -xzf "$MESOS_SANDBOX/tepui-files" "#,
    into_writable!(),
    r#" || exit 125; rm -f "$MESOS_SANDBOX/tepui-files""#
);

/// Runs a program after that, without the shell.
const EXECUTE: &str = "; exec ";

/// The files of a job.
#[derive(Debug, Default)]
pub(crate) struct JobFiles {
    /// Files that agents fetch: URLs, paths on the agents, and the upload.
    pub(crate) uris: Vec<String>,
    /// Local files, packed for the variable.
    packed: Option<String>,
    /// Commands with which the task unpacks the local files. `None`: there are none, or the agent does that.
    unpack: Option<&'static str>,
    /// Local files that have to be uploaded before the job is submitted.
    pub(crate) upload: Option<Content>,
}

impl JobFiles {
    /// Packs the files of a task that have a relative path. Agents fetch the others.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or would replace another one.
    pub(crate) fn of(task: &TaskFlags, command: &Command) -> Result<JobFiles> {
        let all = JobFiles::pack(&task.files, command, task.image.is_some())?;
        for file in task.files.iter().filter(|file| is_relative(file) && !travels(file)) {
            output::note(&format!(
                "warning: {file} does not exist here: tasks fail unless their agent has it below --frameworks-home"
            ));
        }
        let mut named = Vec::new();
        for file in task.files.iter().filter(|file| travels(file)) {
            named.push((Path::new(file), name_in_task(file)?));
        }
        let writer = all.unpack.map_or(Writer::Agent, |_| Writer::Task);
        file_names::check(&named, &task.mounts(), writer)?;
        Ok(all)
    }

    fn pack(files: &[String], command: &Command, has_image: bool) -> Result<JobFiles> {
        let (here, there): (Vec<&String>, Vec<&String>) =
            files.iter().partition(|file| travels(file));
        let mut all =
            JobFiles { uris: there.into_iter().cloned().collect(), ..JobFiles::default() };
        if here.is_empty() {
            return Ok(all);
        }
        if exceeds_upload(here.iter().map(Path::new)) {
            bail!(
                "the local files of --file have more than {}, which cannot be copied to the cluster: put them on the machines \
                 or a web server, and name an absolute path or a URL",
                format_size(MAX_UPLOAD_BYTES)
            );
        }
        // The program of an image cannot unpack the variable.
        let can_unpack = !matches!(command, Command::Image(_));
        if can_unpack {
            all.packed = packed(&here)?;
        }
        if all.packed.is_some() {
            all.unpack = Some(if has_image { UNPACK_IN_IMAGE } else { UNPACK });
        } else {
            all.unpack = (can_unpack && has_image).then_some(UNPACK_FETCHED);
            let content = archived(&here)?.named(all.unpack.map_or(ARCHIVE, |_| FETCHED));
            all.uris.push(content.uri());
            all.upload = Some(content);
        }
        Ok(all)
    }

    /// Returns a command that unpacks the local files first.
    pub(crate) fn unpacked_by(&self, command: Command) -> Command {
        match (command, self.unpack) {
            (Command::Shell(line), Some(unpack)) => Command::Shell(format!("{unpack}\n{line}")),
            (Command::Argv(words), Some(unpack)) => {
                let script = format!("{unpack}; exec \"$@\"");
                let shell = ["sh".to_owned(), "-c".to_owned(), script, "sh".to_owned()];
                Command::Argv(shell.into_iter().chain(words).collect())
            }
            (command, _) => command,
        }
    }

    /// Like [`unpacked_by`](JobFiles::unpacked_by), but a program with arguments becomes a single line, so that ids
    /// with the arguments of a command stay short.
    ///
    /// # Errors
    /// Fails if an argument contains a NUL byte.
    pub(crate) fn unpacked_in_line(&self, command: Command) -> Result<Command> {
        match (command, self.unpack) {
            (Command::Argv(words), Some(unpack)) => {
                let program = shlex::try_join(words.iter().map(String::as_str));
                let program = program.context("the command contains a NUL byte")?;
                Ok(Command::Shell(format!("{unpack}{EXECUTE}{program}")))
            }
            (command, _) => Ok(self.unpacked_by(command)),
        }
    }

    /// Returns whether [`unpacked_by`](JobFiles::unpacked_by) changes commands.
    pub(crate) fn changes_command(&self) -> bool {
        self.unpack.is_some()
    }

    /// Returns the variable with the packed files.
    pub(crate) fn variable(&self) -> Option<(String, String)> {
        let packed = self.packed.clone()?;
        Some((VARIABLE.to_owned(), packed))
    }
}

/// Returns a command as the user typed it, without the part that unpacks files.
pub(crate) fn typed(command: &str) -> &str {
    let mut all = [UNPACK, UNPACK_IN_IMAGE, UNPACK_FETCHED].into_iter();
    let unpack = all.find(|it| command.contains(it)).unwrap_or(UNPACK);
    let line = command.strip_prefix(unpack);
    let line = line.map(|line| line.strip_prefix(EXECUTE).unwrap_or(line.trim_start()));
    let words = || {
        let script = command.strip_prefix("sh -c ")?.strip_prefix(unpack)?;
        script.strip_prefix("; exec \"$@\" sh ")
    };
    line.or_else(words).unwrap_or(command)
}

/// Returns whether a file is packed. A relative path that does not exist here may be below --frameworks-home on the
/// agents.
fn travels(file: &str) -> bool {
    is_relative(file) && Path::new(file).exists()
}

fn is_relative(file: &str) -> bool {
    !file.contains("://") && Path::new(file).is_relative()
}

fn name_in_task(file: &str) -> Result<PathBuf> {
    let name = name_of(Path::new(file));
    if name != Path::new(".") {
        return Ok(name);
    }
    let failed = || format!("could not read {file}");
    let whole = Path::new(file).canonicalize().with_context(failed)?;
    Ok(whole.file_name().with_context(failed)?.into())
}

/// Returns the files as the value of [`VARIABLE`]. `None`: they are too large.
fn packed(files: &[&String]) -> Result<Option<String>> {
    // Packing ends as soon as the buffer is full.
    let mut buffer = Cursor::new(vec![0; PACKED_MAX / 4 * 3].into_boxed_slice());
    match write_archive(files, &mut buffer, Compression::best()) {
        Ok(()) => {
            let length = buffer.position() as usize;
            Ok(Some(STANDARD.encode(&buffer.get_ref()[..length])))
        }
        Err(_) if buffer.position() as usize == buffer.get_ref().len() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the files as an archive to upload.
fn archived(files: &[&String]) -> Result<Content> {
    let failed = || {
        let directory = std::env::temp_dir();
        let directory = directory.display();
        format!("could not pack the files in {directory} (TMPDIR selects another directory)")
    };
    let file = tempfile::NamedTempFile::new().with_context(failed)?;
    match write_archive(files, BufWriter::new(file.as_file()), Compression::fast()) {
        Err(error) if matches!(error.downcast_ref(), Some(PackError::Write(_))) => {
            return Err(error.context(failed()));
        }
        written => written?,
    }
    // The content keeps the file open after it is deleted.
    Content::of_file(file.path()).with_context(failed)
}

fn write_archive(files: &[&String], to: impl Write, level: Compression) -> Result<()> {
    let mut archive = Packer::new(GzEncoder::new(to, level));
    for file in files {
        archive.add(Path::new(file), &name_in_task(file)?)?;
    }
    if let Some(missing) = archive.missing.first() {
        bail!("{missing}");
    }
    // The notes are printed for the archive that is used only.
    let mut notes = Packer::new(io::sink());
    notes.skipped = std::mem::take(&mut archive.skipped);
    notes.leading_out = std::mem::take(&mut archive.leading_out);
    let finished = archive.finish()?.finish().and_then(|mut to| to.flush());
    finished.map_err(PackError::Write)?;
    copying::explain(&notes);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command as Process;

    use super::*;

    #[test]
    fn packed_files_are_unpacked_before_the_command_starts() {
        let there = tempfile::tempdir().unwrap();
        let named = ["src/main.rs".to_owned(), "/etc/hosts".to_owned(), "http://a/b".to_owned()];
        let cat = || Command::Argv(vec!["cat".to_owned(), "main.rs".to_owned()]);
        let files = JobFiles::pack(&named, &cat(), false).unwrap();
        assert_eq!(files.uris, named[1..]);
        let line = Command::Shell("cat main.rs; echo \"$TEPUI_FILES\"".to_owned());
        for command in [
            files.unpacked_by(line),
            files.unpacked_by(cat()),
            files.unpacked_in_line(cat()).unwrap(),
        ] {
            let words = match command {
                Command::Shell(line) => vec!["sh".to_owned(), "-c".to_owned(), line],
                command => command.words().to_vec(),
            };
            let mut run = Process::new(&words[0]);
            let run = run.args(&words[1..]).envs(files.variable()).current_dir(&there);
            let printed = String::from_utf8(run.output().unwrap().stdout).unwrap();
            assert_eq!(printed.trim_end(), include_str!("main.rs").trim_end());
        }
    }

    #[test]
    fn links_are_packed_as_links_unless_they_are_named() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = |name: &str| here.path().join(name).display().to_string();
        std::fs::create_dir(path("data")).unwrap();
        std::fs::write(path("data/2026.csv"), "1").unwrap();
        std::os::unix::fs::symlink("2026.csv", path("data/latest.csv")).unwrap();
        let text = packed(&[&path("data"), &path("data/latest.csv")]).unwrap();
        let run = Process::new("sh")
            .args(["-c", UNPACK])
            .env(VARIABLE, text.unwrap())
            .current_dir(&there)
            .status();
        assert!(run.unwrap().success());
        let is_link = |name: &str| there.path().join(name).is_symlink();
        assert!(is_link("data/latest.csv") && !is_link("latest.csv"));
        for name in ["data/latest.csv", "latest.csv"] {
            assert_eq!(std::fs::read(there.path().join(name)).unwrap(), b"1");
        }
    }

    #[test]
    fn commands_are_shown_as_typed() {
        let files = JobFiles { unpack: Some(UNPACK), ..JobFiles::default() };
        let line = |command: Command| command.line();
        let pipe = files.unpacked_by(Command::Shell("cat a | wc".to_owned()));
        assert_eq!(typed(&line(pipe)), "cat a | wc");
        let words = |words: &[&str]| Command::Argv(words.iter().map(ToString::to_string).collect());
        assert_eq!(typed(&line(files.unpacked_by(words(&["cat", "a"])))), "cat a");
        assert_eq!(typed("sh -c true"), "sh -c true");
        let grep = files.unpacked_in_line(words(&["grep", "a b", "$X"])).unwrap();
        assert_eq!(typed(&line(grep)), "grep 'a b' '$X'");
    }

    #[test]
    fn large_files_and_those_for_an_image_become_an_upload() {
        let (line, image) = (Command::Shell("ls".to_owned()), Command::Image(Vec::new()));
        for (file, command, is_upload) in [
            ("src/main.rs", &line, false),
            ("src/main.rs", &image, true),
            ("src/commands/services", &image, true),
            ("src/commands", &line, true),
            ("no/such", &image, false),
        ] {
            let files = JobFiles::pack(&[file.to_owned()], command, *command == image).unwrap();
            let uri = files.upload.as_ref().map(Content::uri);
            assert_eq!(uri.is_some(), is_upload, "{file}");
            if is_upload {
                assert_eq!(files.uris, Vec::from_iter(uri));
                assert_eq!(files.variable(), None);
                assert_eq!(files.unpacked_by(command.clone()), *command);
            }
        }
    }

    #[test]
    fn missing_files_are_left_to_agents() {
        let there = vec!["no/such".to_owned()];
        let files = JobFiles::pack(&there, &Command::Shell("ls".to_owned()), false);
        assert_eq!(files.unwrap().uris, there);
    }

    #[test]
    fn large_files_in_an_image_are_unpacked_in_its_working_directory() {
        let (sandbox, work) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (large, line) = ("src/commands".to_owned(), "ls commands/mod.rs");
        let command = Command::Shell(line.to_owned());
        let files = JobFiles::pack(std::slice::from_ref(&large), &command, true).unwrap();
        assert!(files.uris[0].ends_with("/tepui-files"), "{:?}", files.uris);
        let fetched = std::fs::File::create(sandbox.path().join(FETCHED)).unwrap();
        write_archive(&[&large], fetched, Compression::none()).unwrap();
        let script = files.unpacked_by(command).line();
        assert_eq!(typed(&script), line);
        let run = Process::new("sh")
            .args(["-c", &script])
            .env("MESOS_SANDBOX", sandbox.path())
            .current_dir(&work)
            .output();
        assert_eq!(run.unwrap().stdout, b"commands/mod.rs\n");
        assert_eq!(sandbox.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn only_commands_in_an_image_fall_back_to_the_sandbox() {
        let released =
            "printf %s \"$TEPUI_FILES\" | base64 -d | tar -xz && unset TEPUI_FILES || exit 125\nls";
        let line = |has_image| {
            let command = Command::Shell("ls".to_owned());
            let files = JobFiles::pack(&["src/main.rs".to_owned()], &command, has_image);
            files.unwrap().unpacked_by(command).line()
        };
        assert_eq!(line(false), released);
        assert!(line(true).contains("$MESOS_SANDBOX"));
        assert_eq!([typed(released), typed(&line(true))], ["ls", "ls"]);
    }
}
