//! The description of a task.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use small_code::SortedMap;

use super::Options;
use super::files::{SCHEME, digest};

/// Maximum size of the texts of a task, in bytes.
const BYTES_MAX: usize = 64 << 10;
/// Size of a task without its texts, and of each text without its content, in bytes.
const FIXED_BYTES: usize = 300;
const ITEM_BYTES: usize = 32;
const PRIORITIES: RangeInclusive<i8> = -20..=19;
/// Maximum of each resource, so that sums cannot overflow.
const AMOUNT_MAX: u64 = 1 << 30;

/// A command with its needs, for [`Cx::run`](crate::Cx::run).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use = "a task only runs if you pass it to `cx.run`"]
#[allow(missing_docs, reason = "the method with the name of each field describes it")]
pub struct Task {
    /// The program and its arguments. For [`shell`](Task::shell), they begin with `sh` and `-c`.
    pub argv: Vec<String>,
    pub image: Option<String>,
    pub cpus: f64,
    pub mem_mib: u64,
    pub disk_mib: u64,
    pub gpus: u32,
    pub env: BTreeMap<String, String>,
    pub secrets: BTreeMap<String, String>,
    pub files: Vec<String>,
    pub constraints: Vec<String>,
    pub priority: i8,
    pub timeout: Option<Duration>,
    pub retries: u32,
    pub at_most_once: bool,
    /// Ports, volumes and the other options that need a store of level 4.
    #[serde(default, skip_serializing_if = "Options::is_empty")]
    pub options: Box<Options>,
    /// For a worker, the version of the hosts whose executable it runs. `argv` is then its step and its number.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
}

impl Task {
    /// Runs a line with `sh -c`. Pass values from users with [`argv`](Task::argv) or [`env`](Task::env) instead.
    pub fn shell(line: impl Into<String>) -> Task {
        Task::argv(["sh", "-c", &line.into()])
    }

    /// Runs a program with arguments, without a shell.
    pub fn argv(words: impl IntoIterator<Item = impl AsRef<str>>) -> Task {
        let (image, env, secrets, files, constraints, timeout) = Default::default();
        Task {
            argv: words.into_iter().map(|word| word.as_ref().to_owned()).collect(),
            cpus: 1.0,
            mem_mib: 256,
            disk_mib: 0,
            gpus: 0,
            priority: 0,
            retries: 0,
            at_most_once: false,
            options: Box::default(),
            worker: None,
            image,
            env,
            secrets,
            files,
            constraints,
            timeout,
        }
    }

    /// Runs it in a container image, named as for `docker pull`.
    pub fn image(self, image: impl Into<String>) -> Task {
        Task { image: Some(image.into()), ..self }
    }

    /// Sets its CPUs (default: 1).
    pub fn cpus(self, cpus: f64) -> Task {
        Task { cpus, ..self }
    }

    /// Sets its memory in MiB (default: 256).
    pub fn mem_mib(self, mem_mib: u64) -> Task {
        Task { mem_mib, ..self }
    }

    /// Sets its disk space in MiB.
    pub fn disk_mib(self, disk_mib: u64) -> Task {
        Task { disk_mib, ..self }
    }

    /// Sets its GPUs.
    pub fn gpus(self, gpus: u32) -> Task {
        Task { gpus, ..self }
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Task {
        self.env.insert(name.into(), value.into());
        self
    }

    /// Passes a secret with which the program is deployed, in a variable, or in a file if `place` has a `/`.
    pub fn secret(mut self, place: impl Into<String>, name: impl Into<String>) -> Task {
        self.secrets.insert(place.into(), name.into());
        self
    }

    /// Downloads a URL or a [kept file](Task::keep) into its directory first. An archive from a URL is extracted.
    pub fn file(mut self, url: impl Into<String>) -> Task {
        self.files.push(url.into());
        self
    }

    /// Like [`file`](Task::file), but gives a kept file another name.
    pub fn file_as(self, address: impl AsRef<str>, name: impl AsRef<str>) -> Task {
        let digest = digest(address.as_ref()).unwrap_or_default();
        self.file(format!("{SCHEME}{digest}/{}", name.as_ref()))
    }

    /// Adds a rule for its agent, such as `rack:IS:a`. Rules that compare several tasks, such as
    /// `hostname:UNIQUE`, count the tasks of the same entity.
    pub fn constraint(mut self, constraint: impl Into<String>) -> Task {
        self.constraints.push(constraint.into());
        self
    }

    /// Sets its priority among the tasks of the program, from -20, which runs first, to 19.
    pub fn priority(self, priority: i8) -> Task {
        Task { priority, ..self }
    }

    /// Sets the time limit of each attempt. One above ten years means no limit.
    pub fn timeout(self, timeout: Duration) -> Task {
        Task { timeout: Some(timeout), ..self }
    }

    /// Repeats a failed attempt up to this many times. The pause begins at one second, and doubles up to five minutes.
    ///
    /// Pass `u32::MAX` for a server. Its lost attempts are then also repeated without limit, and an attempt that lasts
    /// a minute resets the pause.
    pub fn retries(self, retries: u32) -> Task {
        Task { retries, ..self }
    }

    /// Returns the age at which an attempt resets the pause between retries. `None`: failures and losses are limited.
    #[doc(hidden)]
    pub fn stable_after(&self) -> Option<Duration> {
        (self.retries == u32::MAX).then_some(Duration::from_secs(60))
    }

    /// Ends with [`Verdict::Lost`] instead of repeating an attempt whose end is unknown.
    pub fn at_most_once(self) -> Task {
        Task { at_most_once: true, ..self }
    }

    /// Returns its approximate size in memory, in bytes.
    #[doc(hidden)]
    pub fn bytes(&self) -> usize {
        FIXED_BYTES + self.texts().map(|text| ITEM_BYTES + text.len()).sum::<usize>()
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        let pairs = self.env.iter().chain(&self.secrets).flat_map(|(name, value)| [name, value]);
        self.argv
            .iter()
            .chain(&self.image)
            .chain(&self.files)
            .chain(&self.constraints)
            .chain(&self.worker)
            .chain(pairs)
            .chain(self.options.texts())
    }

    /// Returns why it cannot run anywhere. `None`: it is valid.
    #[doc(hidden)]
    pub fn mistake(&self) -> Option<&'static str> {
        let is_name = |name: &String| !name.is_empty() && !name.contains('=');
        let amounts = [self.mem_mib, self.disk_mib, self.gpus.into()];
        let rules = [
            (self.argv.first().is_some_and(|it| !it.is_empty()), "the command is empty"),
            (
                (0.001..=AMOUNT_MAX as f64).contains(&self.cpus),
                "the CPUs must be a number from 0.001",
            ),
            (self.mem_mib > 0, "the memory must be at least 1 MiB"),
            (
                amounts.iter().all(|it| *it <= AMOUNT_MAX),
                "a resource is too large: memory and disk are in MiB",
            ),
            (PRIORITIES.contains(&self.priority), "the priority must be from -20 to 19"),
            (self.timeout != Some(Duration::ZERO), "the time limit is zero"),
            (self.env.keys().all(is_name), "the name of a variable is empty, or has a `=`"),
            (self.texts().all(|text| !text.contains('\0')), "a text has the character NUL"),
            (
                self.bytes() <= BYTES_MAX + FIXED_BYTES,
                "the command and its variables exceed 64 KiB: pass a file",
            ),
        ];
        let rules = rules.into_iter().chain(self.options.rules(self.image.is_some()));
        rules.chain(self.file_rules()).find(|(holds, _)| !holds).map(|(_, text)| text)
    }

    /// Returns whether each rule for the files in its directory holds, with the error message.
    fn file_rules(&self) -> [(bool, &'static str); 6] {
        let inputs = || self.files.iter().filter(|it| it.starts_with(SCHEME));
        let names = || inputs().filter_map(|it| Some(it[SCHEME.len()..].split_once('/')?.1));
        let is_output = |name: &str| matches!(name, "stdout" | "stderr");
        let mut sources = SortedMap::new();
        let is_overwritten = self.files.iter().any(|url| {
            let earlier = sources.insert(url.rsplit('/').next(), digest(url));
            earlier.is_some_and(|earlier| earlier != digest(url))
        });
        let Options { kept, chdir, volumes, .. } = &*self.options;
        let is_mounted_over = volumes.iter().any(|(_, path)| {
            let top = path.trim_start_matches("./").trim_end_matches(":ro").split('/').next();
            top != Some("") && sources.contains_key(&top)
        });
        [
            (
                inputs().all(|it| digest(it).is_some()),
                "the address of a kept file is invalid: pass a value of `exit.files`",
            ),
            (
                !names()
                    .any(|it| is_output(it) || matches!(it, "" | "." | "..") || it.contains('/')),
                "the name of an input is empty, a path, `stdout` or `stderr`: choose another with `file_as`",
            ),
            (
                !is_overwritten,
                "two different input files have the same name: rename one with `file_as`",
            ),
            (
                !is_mounted_over,
                "the path of a volume begins with the name of an input file: change the path, or use `file_as`",
            ),
            (
                !kept.iter().any(|it| is_output(it.trim_start_matches("./"))),
                "`stdout` and `stderr` cannot be kept: redirect the output to a file with another name",
            ),
            (
                chdir.is_none() || kept.is_empty() && self.files.is_empty(),
                "`file` and `keep` use the task's own directory: remove `chdir`, and use `cd` in the command",
            ),
        ]
    }

    /// Returns a hash of everything that decides where it fits, and its rank among equal tasks.
    pub(crate) fn place_in_queue(&self) -> (u32, u8) {
        let amounts = (self.cpus, self.mem_mib, self.disk_mib, self.gpus);
        let step = self.worker.as_ref().and(self.argv.first());
        let needs =
            (amounts, &self.constraints, self.image.is_some(), self.secrets.is_empty(), step);
        let needs = format!("{needs:?}{}", self.options.needs());
        (libproc::__private::fnv1a(&needs) as u32, self.priority.abs_diff(i8::MIN))
    }
}
