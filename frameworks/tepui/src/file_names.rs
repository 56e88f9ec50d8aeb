//! Checks that each local file of `--file` reaches the task, and replaces nothing there.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use sdk::uploads::Content;

/// The party that puts the files into the sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// A process of the task, which writes into the volumes.
    Task,
    /// The agent, before volumes are mounted over the files.
    Agent,
}

/// Checks local files, each with its name in the task. The name `.` stands for the content of a directory. `mounts`:
/// paths of the volumes in the task.
///
/// # Errors
/// Fails if a file would replace another one or the output of the task, or collides with a volume.
pub(crate) fn check(files: &[(&Path, PathBuf)], mounts: &[&str], writer: Writer) -> Result<()> {
    let mut all: Vec<(PathBuf, PathBuf)> = Vec::new();
    for (path, name) in files {
        match name == Path::new(".") {
            true => all.extend(entries(path).map(|name| (path.join(&name), name))),
            false => all.push((path.to_path_buf(), name.clone())),
        }
    }
    for (index, (path, name)) in all.iter().enumerate() {
        let shown = path.display();
        if name == Path::new(sdk::STDOUT) || name == Path::new(sdk::STDERR) {
            bail!("--file: {shown} would replace the output of the task: rename it");
        }
        let mut namesakes = all[..index].iter().filter(|it| it.1 == *name);
        if let Some((first, second)) = namesakes.find_map(|it| collision(&it.0, path)) {
            bail!(
                "--file: {} would replace {}, because both get the same path in the task: rename one, or pass the \
                 directories above them",
                second.display(),
                first.display()
            );
        }
        for mount in mounts {
            let Ok(below) = Path::new(mount.trim_start_matches("./")).strip_prefix(name) else {
                continue;
            };
            let covered = path.join(below).components().collect::<PathBuf>();
            let is_harmless = match covered.is_dir() {
                true => writer == Writer::Task || entries(&covered).next().is_none(),
                false => path.is_dir() && !covered.exists(),
            };
            if !is_harmless {
                bail!(
                    "--file: {shown} collides with the volume at {mount}: rename it, or mount the volume at another path"
                );
            }
        }
    }
    Ok(())
}

/// Returns the names in a directory. Errors are reported when it is packed.
fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let all = std::fs::read_dir(directory).into_iter().flatten().flatten();
    all.map(|entry| entry.file_name().into())
}

/// Returns two different files that get the same path if `first` and `second` get the same name. Directories are
/// merged.
fn collision(first: &Path, second: &Path) -> Option<(PathBuf, PathBuf)> {
    let both = || (first.to_owned(), second.to_owned());
    if first.canonicalize().ok() == second.canonicalize().ok() {
        return None;
    }
    if first.is_dir() && second.is_dir() {
        return entries(first).find_map(|name| {
            let (first, second) = (first.join(&name), second.join(&name));
            second.symlink_metadata().ok()?;
            // Links in directories are copied as links.
            match (first.read_link().ok(), second.read_link().ok()) {
                (None, None) => collision(&first, &second),
                (one, other) => (one != other).then_some((first, second)),
            }
        });
    }
    let digest = |path: &Path| Content::of_file(path).ok().map(|it| it.digest());
    let is_copy = first.is_file() && second.is_file() && digest(first) == digest(second);
    (!is_copy).then(both)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks some of a fixed set of files. Returns the error, or an empty text.
    fn error(named: &[&str], mounts: &[&str], writer: Writer) -> String {
        let here = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("x/d/conf", "1"),
            ("y/d/conf", "2"),
            ("z/d/conf", "1"),
            ("z/d/other", "3"),
            ("z/stdout", ""),
        ] {
            let path = here.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let paths: Vec<PathBuf> = named.iter().map(|it| here.path().join(it)).collect();
        let files = paths.iter().map(|it| (it.as_path(), archives::name_of(it)));
        let checked = check(&files.collect::<Vec<_>>(), mounts, writer);
        checked.err().map(|it| it.to_string()).unwrap_or_default()
    }

    #[test]
    fn file_that_would_replace_another_is_refused() {
        let error = |named: &[&str]| error(named, &[], Writer::Task);
        for named in [["x/d/conf", "y/d/conf"], ["x/d", "y/d"], ["x/.", "y/d"]] {
            assert!(error(&named).contains("y/d/conf would replace"));
        }
        for named in ["z/stdout", "z/."] {
            assert!(error(&[named]).contains("the output of the task"));
        }
        for named in [["x/d", "z/d"], ["x/d", "x/./d"], ["x", "z"]] {
            assert_eq!(error(&named), "");
        }
    }

    #[test]
    fn file_that_a_volume_would_hide_is_refused() {
        for (named, mount, writer, is_refused) in [
            ("x/d/conf", "conf", Writer::Task, true),
            ("x/d/conf", "./conf/a", Writer::Task, true),
            ("x/d", "d", Writer::Agent, true),
            ("x", "x/d", Writer::Agent, true),
            ("x/d", "d", Writer::Task, false),
            ("x/d", "d/data", Writer::Agent, false),
            ("x/d", "/d", Writer::Agent, false),
        ] {
            let error = error(&[named], &[mount], writer);
            assert_eq!(error.contains("the volume"), is_refused, "{named} {mount}");
        }
    }
}
