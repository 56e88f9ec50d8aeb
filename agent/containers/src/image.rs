//! Images as containers use them: files and default settings.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};

/// An unpacked image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// Files of the image.
    pub root: Root,
    /// Environment variables. Those of the task and of the agent take precedence.
    pub environment: BTreeMap<String, String>,
    /// First words of the command line.
    pub entrypoint: Vec<String>,
    /// Arguments, unless the task has its own.
    pub command: Vec<String>,
    /// Working directory. `None`: the sandbox.
    pub directory: Option<PathBuf>,
    /// User as `user`, `uid`, `user:group` or `uid:gid`, looked up in the image's `/etc/passwd`.
    /// The user of a task takes precedence.
    pub user: Option<String>,
    /// Directories that the image expects for volumes. Created if missing, as the working directory is.
    #[serde(default)]
    pub volumes: Vec<PathBuf>,
    /// Number of the signal that asks its program to end. `None`: SIGTERM.
    #[serde(default)]
    pub stop_signal: Option<i32>,
    /// How the command of a task is combined with that of the image.
    #[serde(default)]
    pub rules: Rules,
}

/// How the command of a task is combined with that of an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rules {
    /// As Apache Mesos: the program of a task replaces the entrypoint.
    #[default]
    Mesos,
    /// As `docker run`: the command of a task follows the entrypoint.
    Docker,
}

/// The root file system of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// Root directory; with layers, the empty directory where they are mounted. Only the container
    /// sees that mount, and it ends with the container.
    pub directory: PathBuf,
    /// Layers to mount with overlayfs. `None`: the directory is complete.
    pub layers: Option<Layers>,
}

/// Directories for an overlayfs mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layers {
    /// Read-only layers, the topmost first.
    pub lower: Vec<PathBuf>,
    /// Directory for changes by the container.
    pub upper: PathBuf,
    /// Empty directory on the same file system, required by overlayfs.
    pub work: PathBuf,
}

impl Image {
    /// Returns the command line for a task, which is empty if neither the task nor the image names
    /// a program. A shell line of the task is run as it is. By the rules of Mesos, so is a program
    /// of the task; arguments without a program are passed to the entrypoint.
    pub fn argv(&self, shell: bool, value: &str, arguments: &[String]) -> Vec<String> {
        if shell && !value.is_empty() {
            return ["/bin/sh", "-c", value].map(str::to_owned).to_vec();
        }
        if self.rules == Rules::Docker {
            return self.docker_argv(value, arguments);
        }
        if !value.is_empty() {
            // The first argument is the name of the program.
            let rest = arguments.iter().skip(1).cloned();
            return std::iter::once(value.to_owned()).chain(rest).collect();
        }
        let own = match self.entrypoint.is_empty() {
            true => &self.command[..self.command.len().min(1)],
            false => &self.entrypoint[..],
        };
        let rest = match (arguments.is_empty(), self.entrypoint.is_empty()) {
            (false, _) => arguments,
            (true, true) => self.command.get(1..).unwrap_or_default(),
            (true, false) => &self.command[..],
        };
        own.iter().chain(rest).cloned().collect()
    }

    fn docker_argv(&self, value: &str, arguments: &[String]) -> Vec<String> {
        // Mesos repeats the program as the first argument: then these are all arguments.
        let twice = arguments.first().is_some_and(|first| first == value);
        let value = (!value.is_empty() && !twice).then(|| value.to_owned());
        let said: Vec<String> = value.into_iter().chain(arguments.to_vec()).collect();
        let rest = match said.is_empty() {
            true => &self.command,
            false => &said,
        };
        self.entrypoint.iter().chain(rest).cloned().collect()
    }

    /// Returns whether the command line depends on the image: the program of the image runs, perhaps with
    /// arguments of the task.
    pub fn applies_to(&self, shell: bool, value: &str) -> bool {
        value.is_empty() || !shell && self.rules == Rules::Docker
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_and_entrypoint_are_combined_as_in_mesos() {
        let words =
            |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_owned).collect() };
        // Entrypoint and command of the image; value and arguments of the task; expected command
        // line.
        for (entrypoint, cmd, value, arguments, expected) in [
            ("", "", "", "", ""),
            ("", "c d", "", "", "c d"),
            ("e f", "", "", "", "e f"),
            ("e f", "c d", "", "", "e f c d"),
            ("", "c d", "", "x y", "c x y"),
            ("e f", "c d", "", "x y", "e f x y"),
            ("e f", "c d", "v", "", "v"),
            ("e f", "c d", "v", "x y", "v y"),
        ] {
            let image =
                Image { entrypoint: words(entrypoint), command: words(cmd), ..Image::default() };
            let argv = image.argv(false, value, &words(arguments));
            assert_eq!(argv, words(expected));
            let line = image.argv(true, "a | b", &[]);
            assert_eq!(line, ["/bin/sh", "-c", "a | b"]);
        }
    }

    #[test]
    fn arguments_follow_the_entrypoint_like_docker() {
        let words = |text: &str| -> Vec<String> { text.split(' ').map(str::to_owned).collect() };
        let image = |entrypoint: &[&str]| Image {
            entrypoint: entrypoint.iter().map(|word| (*word).to_owned()).collect(),
            command: words("c d"),
            rules: Rules::Docker,
            ..Image::default()
        };
        let (with, without) = (image(&["e", "f"]), image(&[]));
        assert_eq!(with.argv(false, "", &words("x y")), words("e f x y"));
        assert_eq!(with.argv(false, "x", &words("y")), words("e f x y"));
        assert_eq!(with.argv(false, "x", &words("x y")), words("e f x y"));
        assert_eq!(with.argv(false, "", &[]), words("e f c d"));
        assert_eq!(with.argv(true, "", &[]), words("e f c d"));
        assert_eq!(without.argv(false, "", &words("x y")), words("x y"));
        assert_eq!(without.argv(false, "", &[]), words("c d"));
    }
}
