//! The options of a task that hosts and launchers of 0.1.7 would ignore.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use small_code::SortedSet;

use super::Task;

/// Maximum number of the ports of a task, and of its kept files. Bounds the size of its replies.
const ITEMS_MAX: usize = 100;
/// Maximum number of the copies in a gang, and of their ports together. Bounds the size of a status.
const COPIES_MAX: u64 = 4096;

/// The options of a [`Task`] that need a store of level 4. The methods of `Task` set and describe them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the method that sets each field describes it")]
pub struct Options {
    pub ports: u32,
    pub port_names: Vec<String>,
    pub published: Vec<u16>,
    pub port_maps: Vec<String>,
    pub network: Option<String>,
    pub volumes: Vec<(String, String)>,
    pub mounts: Vec<(String, String)>,
    pub container: Vec<(String, String)>,
    pub force_pull: bool,
    pub pull_secret: Option<String>,
    pub stop_timeout: Option<Duration>,
    pub retry_wait: Option<Duration>,
    pub urgent: bool,
    pub preemptible: bool,
    pub numa: bool,
    pub nodes: Option<u32>,
    pub per_node: Option<u32>,
    pub ranks: Option<u32>,
    pub chdir: Option<String>,
    pub health: Option<Health>,
    pub health_grace: Option<Duration>,
    pub kept: Vec<String>,
}

/// The health check of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Health {
    /// A GET request for this path on `PORT0`.
    Http(String),
    /// A connection to `PORT0`.
    Tcp,
    /// A line for `sh -c`.
    Command(String),
}

impl Task {
    /// Requests free ports. The command finds them in `PORT0`, `PORT1` and so on.
    pub fn ports(mut self, count: u32) -> Task {
        self.options.ports = count;
        self
    }

    /// Requests a free port for each name. The port `peer` is also in `PORT_PEER`.
    pub fn port_names(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Task {
        self.options.port_names = names.into_iter().map(Into::into).collect();
        self
    }

    /// Publishes a port of the cluster, which leads to `PORT0`. A second call publishes `PORT1`, and so on. The
    /// program's ready tasks with the same published port share its connections.
    pub fn publish(mut self, port: u16) -> Task {
        self.options.published.push(port);
        self
    }

    /// Maps a port of the machine to one of the container, as `docker run --publish` does: `8080:80`.
    pub fn map_port(mut self, ports: impl Into<String>) -> Task {
        self.options.port_maps.push(ports.into());
        self
    }

    /// Joins the container to `bridge`, or to a CNI network of the agents.
    pub fn network(mut self, name: impl Into<String>) -> Task {
        self.options.network = Some(name.into());
        self
    }

    /// Mounts a named volume of the program's role, and creates it if it is missing. Later tasks with this volume run
    /// on its machine. A relative path is in the task's directory. Append `:ro` to it to forbid writes.
    pub fn volume(mut self, name: impl Into<String>, path: impl Into<String>) -> Task {
        self.options.volumes.push((name.into(), path.into()));
        self
    }

    /// Mounts a file or directory of the machine in the container. Append `:ro` to `path` to forbid writes.
    pub fn mount(mut self, source: impl Into<String>, path: impl Into<String>) -> Task {
        self.options.mounts.push((source.into(), path.into()));
        self
    }

    /// Sets an option of `docker run`, such as `shm-size` to `1g`.
    pub fn container_option(mut self, name: impl Into<String>, value: impl Into<String>) -> Task {
        self.options.container.push((name.into(), value.into()));
        self
    }

    /// Downloads the image even if the machine has it.
    pub fn force_pull(mut self) -> Task {
        self.options.force_pull = true;
        self
    }

    /// Downloads the image with the credentials in a secret with which the program is deployed.
    pub fn pull_secret(mut self, name: impl Into<String>) -> Task {
        self.options.pull_secret = Some(name.into());
        self
    }

    /// Sets the time between SIGTERM and SIGKILL.
    pub fn stop_timeout(mut self, timeout: Duration) -> Task {
        self.options.stop_timeout = Some(timeout);
        self
    }

    /// Sets the pause before the first retry (default: 1 s). It doubles with each retry.
    pub fn retry_wait(mut self, pause: Duration) -> Task {
        self.options.retry_wait = Some(pause);
        self
    }

    /// Starts it before other tasks of the role, and stops preemptible tasks if there is no room.
    pub fn urgent(mut self) -> Task {
        self.options.urgent = true;
        self
    }

    /// Lets it use idle resources that are guaranteed to other roles. Its attempt is killed when they need them.
    pub fn preemptible(mut self) -> Task {
        self.options.preemptible = true;
        self
    }

    /// Takes all its CPUs from one NUMA node.
    pub fn numa(mut self) -> Task {
        self.options.numa = true;
        self
    }

    /// Makes it a *gang*: the command starts on this number of machines together. Each copy gets the resources of the
    /// task, its index in `TEPUI_JOB_INDEX`, and all hostnames in `TEPUI_JOB_HOSTS`. One failure ends all copies.
    pub fn nodes(mut self, count: u32) -> Task {
        self.options.nodes = Some(count);
        self
    }

    /// Sets the number of copies on each machine of a gang (default: 1).
    pub fn per_node(mut self, count: u32) -> Task {
        self.options.per_node = Some(count);
        self
    }

    /// Runs the command as an MPI program with this number of ranks, like `tepui jobs submit --ranks`. Needs
    /// [`nodes`](Task::nodes).
    pub fn ranks(mut self, count: u32) -> Task {
        self.options.ranks = Some(count);
        self
    }

    /// Starts the command in this absolute directory, instead of the task's own. A task with
    /// [`file`](Task::file) or [`keep`](Task::keep) is then invalid.
    pub fn chdir(mut self, path: impl Into<String>) -> Task {
        self.options.chdir = Some(path.into());
        self
    }

    /// Checks its health with a GET request for this path on `PORT0`. Three failures in a row fail the attempt.
    pub fn health_http(mut self, path: impl Into<String>) -> Task {
        self.options.health = Some(Health::Http(path.into()));
        self
    }

    /// Like [`health_http`](Task::health_http), but only connects to `PORT0`.
    pub fn health_tcp(mut self) -> Task {
        self.options.health = Some(Health::Tcp);
        self
    }

    /// Like [`health_http`](Task::health_http), but runs a line with `sh -c` beside the task. Its output is discarded.
    pub fn health_command(mut self, line: impl Into<String>) -> Task {
        self.options.health = Some(Health::Command(line.into()));
        self
    }

    /// Sets the time in which an attempt must pass its first health check (default: five minutes).
    pub fn health_grace(mut self, time: Duration) -> Task {
        self.options.health_grace = Some(time);
        self
    }

    /// Stores a file of the task's directory when the command has ended. [`Exit::files`](super::Exit::files) has its
    /// address. The task fails if the file is missing.
    pub fn keep(mut self, path: impl Into<String>) -> Task {
        self.options.kept.push(path.into());
        self
    }
}

/// Returns true for a valid name of a volume or a port.
fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it))
}

/// Returns true if a path names an entry below the directory of the task.
fn is_inside(path: &str) -> bool {
    let path = path.strip_prefix("./").unwrap_or(path);
    path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

fn are_distinct<T: Ord>(items: impl ExactSizeIterator<Item = T>) -> bool {
    items.len() == SortedSet::from_iter(items).len()
}

impl Options {
    /// The default of [`Task::health_grace`].
    #[doc(hidden)]
    pub const HEALTH_GRACE: Duration = Duration::from_secs(300);

    /// Returns true if no option is set.
    pub fn is_empty(&self) -> bool {
        *self == Options::default()
    }

    /// Returns the number of free ports that the task gets, including those that are named, published or checked.
    pub fn port_count(&self) -> u32 {
        let is_checked = matches!(self.health, Some(Health::Http(_) | Health::Tcp));
        let listed = self.port_names.len().max(self.published.len());
        self.ports.max(listed as u32).max(is_checked.into())
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        let lists = [&self.port_names, &self.port_maps, &self.kept].into_iter().flatten();
        let pairs = [&self.volumes, &self.mounts, &self.container].into_iter().flatten();
        let single = [&self.network, &self.pull_secret, &self.chdir].into_iter().flatten();
        let check = match &self.health {
            Some(Health::Http(text) | Health::Command(text)) => Some(text),
            Some(Health::Tcp) | None => None,
        };
        lists.chain(pairs.flat_map(|(name, value)| [name, value])).chain(single).chain(check)
    }

    /// Describes the options that decide where a task fits. Empty without options, so that such tasks share their class
    /// with those that 0.1.7 has stored.
    pub(super) fn needs(&self) -> String {
        if self.is_empty() {
            return String::new();
        }
        let ports = (self.port_count(), &self.port_maps, &self.network);
        let gang = (self.nodes, self.per_node, self.ranks);
        format!("{:?}", (ports, gang, &self.volumes, self.urgent, self.preemptible, self.numa))
    }

    /// Returns the conditions for valid options, each with the error if it is false.
    pub(super) fn rules(&self, has_image: bool) -> impl Iterator<Item = (bool, &'static str)> {
        let needs_image =
            !(self.port_maps.is_empty() && self.mounts.is_empty() && self.container.is_empty())
                || self.network.is_some()
                || self.pull_secret.is_some()
                || self.force_pull;
        let is_mount_point = |path: &str| {
            let path = path.trim_end_matches(":ro").trim_end_matches('/');
            is_inside(path.strip_prefix('/').filter(|_| has_image).unwrap_or(path))
        };
        // An agent unmounts the volumes before the kept files are read.
        let is_in_volume = |file: &String| {
            let file = Path::new(file.trim_start_matches("./"));
            let mut paths = self.volumes.iter().map(|(_, path)| path.trim_end_matches(":ro"));
            paths.any(|path| file.starts_with(path.trim_start_matches("./")))
        };
        let copies = u64::from(self.nodes.unwrap_or(1)) * u64::from(self.per_node.unwrap_or(1));
        let times = [self.stop_timeout, self.retry_wait, self.health_grace];
        [
            (self.port_count() as usize <= ITEMS_MAX, "a task can have at most 100 ports"),
            (
                self.port_names.iter().all(|it| is_name(it)) && are_distinct(self.port_names.iter()),
                "the name of a port is repeated or invalid: use letters, digits, `_`, `.` and `-`",
            ),
            (
                !self.published.contains(&0) && are_distinct(self.published.iter()),
                "a published port is 0 or repeated",
            ),
            (
                self.volumes.iter().all(|(name, _)| is_name(name)),
                "the name of a volume is invalid: begin with a letter or digit, and use only those, `_`, `.` and `-`",
            ),
            (
                self.volumes.iter().all(|(_, path)| is_mount_point(path)),
                "the path of a volume is invalid: use a relative one without `..`, or an absolute one with an image",
            ),
            (
                are_distinct(self.volumes.iter().map(|(_, path)| path)),
                "two volumes have the same path",
            ),
            (
                has_image || !needs_image,
                "`map_port`, `network`, `mount`, `container_option`, `force_pull` and `pull_secret` need an image",
            ),
            (!(self.urgent && self.preemptible), "a task cannot be both urgent and preemptible"),
            (copies > 0 && self.ranks != Some(0), "`nodes`, `per_node` and `ranks` must be at least 1"),
            (
                copies.saturating_mul(self.port_count().max(1).into()) <= COPIES_MAX,
                "a gang can have at most 4,096 copies, and 4,096 ports in total",
            ),
            (self.per_node.is_none() || self.nodes.is_some(), "`per_node` needs `nodes`"),
            (
                self.ranks.is_none_or(|ranks| {
                    self.nodes.is_some_and(|nodes| nodes <= ranks)
                        && (self.per_node.is_none() || u64::from(ranks) <= copies)
                }),
                "`ranks` needs `nodes`, with at least one rank and at most `per_node` ranks on each",
            ),
            (
                self.ranks.is_none() || self.port_count() == 0 && self.port_maps.is_empty(),
                "the ranks of a machine would share their ports: remove the ports, or `ranks`",
            ),
            (
                self.ranks.is_none() || self.stop_timeout.is_none(),
                "MPICH ends all ranks as soon as one machine stops: remove `stop_timeout`",
            ),
            (
                self.published.is_empty() || self.network.is_none(),
                "a published port cannot reach a task in another network: remove `network`, or use `map_port`",
            ),
            (
                self.mounts.iter().all(|(source, _)| source.starts_with('/')),
                "`mount` needs an absolute path of the machine: for a named volume, use `volume`",
            ),
            (
                self.volumes.is_empty() || self.nodes.unwrap_or(1) == 1,
                "a volume is on one machine, so a gang on several cannot mount it",
            ),
            (self.chdir.iter().all(|it| it.starts_with('/')), "`chdir` needs an absolute path"),
            (
                match &self.health {
                    Some(Health::Http(path)) => path.starts_with('/') && path.chars().all(|it| it.is_ascii_graphic()),
                    Some(Health::Command(line)) => !line.trim().is_empty(),
                    Some(Health::Tcp) | None => true,
                },
                "the health check is invalid: it needs a command, or the path of a URL such as `/health`",
            ),
            (self.health_grace.is_none() || self.health.is_some(), "`health_grace` needs a health check"),
            (
                times.iter().flatten().all(|time| time.as_secs() <= 86_400),
                "`stop_timeout`, `retry_wait` and `health_grace` can be at most a day",
            ),
            (self.kept.len() <= ITEMS_MAX, "a task can keep at most 100 files: keep an archive"),
            (
                self.kept.iter().all(|path| is_inside(path)),
                "the path of a kept file is invalid: name one file, relative to the task's directory and without `..`",
            ),
            (
                !self.kept.iter().any(is_in_volume),
                "a kept file is in a volume: let the command copy it to the task's directory",
            ),
        ]
        .into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task() -> Task {
        Task::shell("true")
    }

    #[test]
    fn invalid_options_are_rejected_with_their_reason() {
        let valid =
            task().publish(80).volume("b-1", "data/:ro").keep("./data2/a.png").health_http("/");
        assert_eq!((valid.mistake(), valid.options.port_count()), (None, 1));
        assert_eq!(task().image("a").volume("b", "/data").force_pull().mistake(), None);
        let [one, other] = [1, 2].map(|it| crate::methods::tasks::files::address(&[it; 32], "f"));
        assert_eq!(task().file(&one).file(&one).file_as(&other, "g").mistake(), None);
        assert_eq!(task().file("/a/f.tar").file("/b/f.tar").mistake(), None);
        assert_eq!(task().file(&one).volume("f", "f2/f").mistake(), None);
        for (task, reason) in [
            (task().file(&one).file(&other), "same name"),
            (task().file("/a/f").file(&one), "same name"),
            (task().file_as(&one, "stderr"), "name of an input"),
            (task().file_as(&one, "../f"), "name of an input"),
            (task().file_as("/a/f", "g"), "address"),
            (task().file(&one).volume("a", "./f:ro"), "begins with the name"),
            (task().file("/a/f").volume("a", "f/sub"), "begins with the name"),
            (task().keep("./stdout"), "redirect"),
            (task().chdir("/a").file(&one), "remove `chdir`"),
            (task().ports(u32::MAX), "100 ports"),
            (task().port_names(["a", "a"]), "name of a port"),
            (task().publish(0), "published port"),
            (task().volume("../a", "data"), "name of a volume"),
            (task().volume("a", "/data"), "path of a volume"),
            (task().volume("a", "..:ro"), "path of a volume"),
            (task().volume("a", "data").volume("b", "data"), "same path"),
            (task().volume("a", "data").nodes(2), "one machine"),
            (task().mount("/a", "/b"), "need an image"),
            (task().urgent().preemptible(), "both"),
            (task().nodes(0), "at least 1"),
            (task().nodes(u32::MAX).per_node(u32::MAX).ports(9), "4,096"),
            (task().per_node(2), "needs `nodes`"),
            (task().chdir("a"), "absolute"),
            (task().health_http("/a b"), "health check is invalid"),
            (task().health_grace(Duration::ZERO), "needs a health check"),
            (task().stop_timeout(Duration::MAX), "a day"),
            (task().keep("/a"), "kept file"),
            (task().keep("a/../../b"), "kept file"),
            (task().volume("a", "./data/:ro").keep("data/a"), "in a volume"),
            (task().image("a").mount("a", "/b"), "use `volume`"),
            (task().keep("a\0"), "NUL"),
            (task().health_command("x".repeat(70_000)), "64 KiB"),
        ] {
            assert!(task.mistake().is_some_and(|it| it.contains(reason)), "{reason}");
        }
    }

    #[test]
    fn tasks_with_different_volumes_wait_in_different_classes() {
        let class = |volume, file| task().volume(volume, "data").keep(file).place_in_queue();
        assert_ne!(class("a", "x"), class("b", "x"));
        assert_eq!(class("a", "x"), class("a", "y"));
    }
}
