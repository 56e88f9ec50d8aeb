//! Options of tasks: the same for every command that starts tasks.

use std::num::NonZero;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::secrets::SecretName;
use clap::builder::NonEmptyStringValueParser;
use sdk::placement::Constraint;
use sdk::{EveryOption, PublishedPort, TaskOptions, TaskSpec, Volume};
use services::app::{DataVolume, DiskChoice};
use small_code::Collect as _;
use types::{Priority, Resource, ResourceName, Resources, Scalar, VolumeMount};

use crate::published::Published;
use crate::variables::EnvFlags;
use crate::{exit, flags};

/// Maximum number of ports that `--ports` counts. A larger number, such as 8080, is the name of a port.
const COUNT_MAX: u32 = 79;

/// Heading of the options of containers in the help.
const CONTAINER: &str = "Container, as for `docker run`";

/// Value of `--volume`.
#[derive(Debug, Clone)]
pub(crate) enum VolumeFlag {
    /// A file or directory of the agents.
    Directory(Volume),
    /// A persistent volume.
    Data(DataVolume),
    /// A named volume of the role.
    Named(VolumeMount),
}

/// Parses a volume. Suggests `--file` for a path of this machine.
fn volume(value: &str) -> Result<VolumeFlag, String> {
    let is_name = |text: &str| {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        !text.is_empty() && text.chars().all(plain)
    };
    if let [name, path, size] = value.split(':').collect::<Vec<_>>()[..]
        && is_name(name)
        && let Ok(size) = flags::megabytes(size)
    {
        return Ok(VolumeFlag::Data(DataVolume {
            name: name.to_owned(),
            path: path.to_owned(),
            size_mib: size.units(),
            disk: DiskChoice::default(),
        }));
    }
    if value.split_once(':').is_some_and(|(name, _)| types::check_volume_name(name).is_ok()) {
        return flags::value(value).map(VolumeFlag::Named);
    }
    let volume = flags::value::<Volume>(value);
    volume.map(VolumeFlag::Directory).map_err(|error| match value.starts_with('/') {
        true => error,
        false => format!("{error}. --file copies files from this machine"),
    })
}

/// Parses a number of GPUs. Explains why other values of `docker run` cannot be used.
fn gpus(value: &str) -> Result<Scalar, String> {
    let text = flags::text(value)?;
    if text == "all" || text.contains("device=") || text.contains("capabilities=") {
        let reason = "the cluster chooses the machine and its GPUs: say how many the task needs. `tepui agents --gpus` \
                      lists those of each machine";
        return Err(reason.to_owned());
    }
    // The number may have the form count=2.
    flags::value(text.strip_prefix("count=").unwrap_or(&text))
}

/// Needs, files and placement of tasks. A command with other defaults sets them by `mut_arg`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct TaskFlags {
    /// CPUs for each task
    #[arg(long, alias = "cpu", default_value = "0.1", value_parser = flags::cpus)]
    pub(crate) cpus: Scalar,
    /// Memory for each task, in MB or with a unit, such as 2GB
    #[arg(long, alias = "memory", default_value = "128", value_parser = flags::megabytes)]
    pub(crate) mem: Scalar,
    /// Disk space for each task, in MB or with a unit, such as 2GB
    #[arg(long, default_value = "0", value_parser = flags::megabytes)]
    pub(crate) disk: Scalar,
    /// GPUs for each task
    #[arg(long, default_value = "0", value_parser = gpus)]
    pub(crate) gpus: Scalar,
    /// Ports for each task: their number, or their names, separated by commas. The agent chooses free ones and
    /// sets PORT0, PORT1 and so on, and PORT_NAME
    #[arg(long, value_name = "COUNT|NAMES", value_delimiter = ',')]
    pub(crate) ports: Vec<String>,
    #[command(flatten)]
    pub(crate) published: Published,
    #[command(flatten)]
    pub(crate) env: EnvFlags,
    /// Secret for the command, made by `tepui secrets set`: VARIABLE=NAME, or PATH=NAME for a file that only the
    /// command can read. Repeatable
    #[arg(long = "secret", value_name = "VARIABLE|PATH=NAME", value_parser = flags::secret)]
    pub(crate) secrets: Vec<(String, SecretName)>,
    /// File or directory to copy to where the command runs, or a URL to fetch there. Repeatable
    #[arg(long = "file", value_name = "PATH|URL")]
    pub(crate) files: Vec<String>,
    /// Container image to run in, named as for `docker pull` [default: none, the files of the agent]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) image: Option<String>,
    /// Directory or file of the agent to mount in the container, as for `docker run`: /srv/data:/data, or
    /// /srv/data:/data:ro without write access. Or a volume of `tepui volumes`, on whose machine the tasks then run:
    /// data:/data. Repeatable
    #[arg(long = "volume", short = 'v', value_name = "PATH|NAME:PATH[:ro]", value_parser = volume)]
    pub(crate) volumes: Vec<VolumeFlag>,
    /// Rule for the agents of tasks: hostname:LIKE:db.*, rack:IS:r1, zone:GROUP_BY:3. Repeatable
    #[arg(long = "constraint", value_name = "FIELD:OPERATOR[:VALUE]",
          value_parser = flags::value::<Constraint>)]
    constraints: Vec<Constraint>,
    /// Maximum number of these tasks on one agent; 1 spreads them over the machines [default: no limit]
    #[arg(long, value_name = "COUNT")]
    per_agent: Option<NonZero<u32>>,
    /// Start before other tasks of the role. If there is no room, stop preemptible ones
    #[arg(long, conflicts_with = "preemptible")]
    urgent: bool,
    /// Use resources that are guaranteed to others while they are free. The tasks are stopped when their room is
    /// needed
    #[arg(long)]
    preemptible: bool,
    /// Operating system user to run as [default: you, or with an access token the user of your grant]
    #[arg(long, value_name = "USER")]
    pub(crate) run_as: Option<String>,
    /// Time for a task to end before it is killed, such as 1m for a database [default: 10s with an image or a
    /// persistent or named volume, else 3s]
    #[arg(long, value_name = "TIME", value_parser = flags::duration)]
    stop_timeout: Option<Duration>,
    /// Run as the user of the image. The root of the container is the user of the task, and has no more rights on the
    /// machine
    #[arg(long, requires = "image", help_heading = CONTAINER)]
    pub(crate) image_user: bool,
    /// User of the image that runs the command, as a name or UID[:GID]. Implies --image-user
    #[arg(long, value_name = "USER[:GROUP]", requires = "image", help_heading = CONTAINER)]
    pub(crate) container_user: Option<String>,
    /// When to pull the image: always, or only if it is missing on the agent
    #[arg(long, value_name = "always|missing", requires = "image", help_heading = CONTAINER, value_parser = ["always", "missing"])]
    pub(crate) pull: Option<String>,
    /// Secret with the credentials for the registry, in the format of Docker's config.json [default: those of the
    /// agent]
    #[arg(long, value_name = "NAME", requires = "image", help_heading = CONTAINER)]
    pull_secret: Option<String>,
    /// Directory in which the command starts [default: that of the image]
    #[arg(long, short, value_name = "PATH", requires = "image", help_heading = CONTAINER)]
    workdir: Option<String>,
    /// Make the files of the image read-only, but not volumes and the sandbox
    #[arg(long, requires = "image", help_heading = CONTAINER)]
    read_only: bool,
    /// Mount a directory in memory: /run, or /run:size=64m,mode=755,exec. Repeatable
    #[arg(long, value_name = "PATH[:OPTIONS]", requires = "image", help_heading = CONTAINER)]
    tmpfs: Vec<String>,
    /// Size of /dev/shm, such as 1g [default: half of the machine's memory]
    #[arg(long, value_name = "SIZE", requires = "image", help_heading = CONTAINER)]
    shm_size: Option<String>,
    /// Limit of each process, such as nofile=65536 or core=0:-1. Repeatable
    #[arg(long = "ulimit", value_name = "NAME=SOFT[:HARD]", requires = "image", help_heading = CONTAINER)]
    ulimits: Vec<String>,
    /// Add a line to /etc/hosts. The IP host-gateway is that of the machine. Repeatable
    #[arg(long = "add-host", value_name = "NAME:IP", requires = "image", help_heading = CONTAINER)]
    hosts: Vec<String>,
    /// Host name in the container
    #[arg(long, value_name = "NAME", requires = "image", help_heading = CONTAINER)]
    hostname: Option<String>,
    /// Add a capability of root, such as NET_ADMIN, if the agents allow it. Repeatable
    #[arg(long, value_name = "NAME", requires = "image", help_heading = CONTAINER)]
    cap_add: Vec<String>,
    /// Remove a capability of root, or ALL. Repeatable
    #[arg(long, value_name = "NAME", requires = "image", help_heading = CONTAINER)]
    cap_drop: Vec<String>,
    /// Start the program of the image by an init process, which reaps orphans
    #[arg(long, requires = "image", help_heading = CONTAINER)]
    init: bool,
    #[arg(long, hide = true)]
    privileged: bool,
}

impl TaskFlags {
    /// Describes the task. The caller adds its time limit.
    ///
    /// # Errors
    /// Fails if a file with variables cannot be read, the name of a port is invalid, or a volume is persistent.
    pub(crate) fn spec(&self) -> Result<TaskSpec> {
        if let Some(DataVolume { name, .. }) = self.data_volumes().next() {
            bail!(
                "--volume={name}:… has a size, which only `tepui services run` supports: create the volume with `tepui \
                 volumes {name} --create`, and leave the size out"
            );
        }
        self.spec_without_data()
    }

    /// Returns the paths of all volumes in the task.
    pub(crate) fn mounts(&self) -> Vec<&str> {
        let paths = self.volumes.iter().map(|volume| match volume {
            VolumeFlag::Directory(volume) => volume.container_path.as_str(),
            VolumeFlag::Data(volume) => volume.path.as_str(),
            VolumeFlag::Named(mount) => mount.path.as_str(),
        });
        paths.collect()
    }

    /// Returns the persistent volumes.
    pub(crate) fn data_volumes(&self) -> impl Iterator<Item = &DataVolume> {
        self.volumes.iter().filter_map(|volume| match volume {
            VolumeFlag::Data(volume) => Some(volume),
            VolumeFlag::Directory(_) | VolumeFlag::Named(_) => None,
        })
    }

    /// Like [`spec`](TaskFlags::spec), but leaves persistent volumes to the caller.
    ///
    /// # Errors
    /// Fails if a file with variables cannot be read, or the name of a port is invalid.
    pub(crate) fn spec_without_data(&self) -> Result<TaskSpec> {
        self.check()?;
        let need = self.need()?;
        let secrets = self.secrets.iter();
        let secrets = secrets.map(|(place, name)| (place.clone(), name.to_string()));
        let published = (0..PublishedPort::count_offered(&self.published)).map(|_| None);
        let ports: Vec<_> = self.listed_ports()?.into_iter().chain(published).collect();
        let directories = self.volumes.iter().filter_map(|volume| match volume {
            VolumeFlag::Directory(volume) => Some(volume.clone()),
            VolumeFlag::Data(_) | VolumeFlag::Named(_) => None,
        });
        let mut spec = TaskSpec {
            need,
            ports: ports.len() as u32,
            port_names: ports,
            publish: self.published.to_vec(),
            image: self.image.clone(),
            volumes: directories.collect(),
            env: self.env.all()?,
            secrets: secrets.collect_map(),
            constraints: self.rules(),
            run_as: self.run_as.clone(),
            urgency: self.urgency(),
            options: self.options(),
            ..TaskSpec::default()
        };
        // Schedulers of earlier releases do not add those that follow from other fields.
        spec.constraints = spec.constraints().cloned().collect();
        Ok(spec)
    }

    /// Returns the resources of each task, without its ports.
    ///
    /// # Errors
    /// Fails if an amount is invalid.
    pub(crate) fn need(&self) -> Result<Resources> {
        let mut need = Resources::new();
        for (name, amount) in [
            (ResourceName::CPUS, self.cpus),
            (ResourceName::MEM, self.mem),
            (ResourceName::DISK, self.disk),
            (ResourceName::GPUS, self.gpus),
        ] {
            need.insert(Resource::scalar(name, amount))?;
        }
        Ok(need)
    }

    /// Refuses options of `docker run` that are not supported.
    ///
    /// # Errors
    /// Fails if such an option is set, and names the alternative.
    pub(crate) fn check(&self) -> Result<()> {
        let why = "--privileged: containers cannot have all rights. Add those that the program needs with --cap-add";
        match self.privileged {
            true => Err(exit::error(exit::USAGE, why)),
            false => Ok(()),
        }
    }

    fn options(&self) -> TaskOptions {
        let yes = ["true".to_owned()];
        let switch = |is_set: bool| &yes[..usize::from(is_set)];
        let mut container = Vec::new();
        for (name, values) in [
            ("user", self.container_user.as_slice()),
            ("image-user", switch(self.image_user)),
            ("pull", self.pull.as_slice()),
            ("workdir", self.workdir.as_slice()),
            ("read-only", switch(self.read_only)),
            ("tmpfs", &self.tmpfs),
            ("shm-size", self.shm_size.as_slice()),
            ("ulimit", &self.ulimits),
            ("add-host", &self.hosts),
            ("hostname", self.hostname.as_slice()),
            ("cap-add", &self.cap_add),
            ("cap-drop", &self.cap_drop),
            ("init", switch(self.init)),
        ] {
            let named = values.iter().map(|it| (name.to_owned(), it.clone()));
            container.extend(named);
        }
        let volumes = self.volumes.iter().filter_map(|volume| match volume {
            VolumeFlag::Named(mount) => Some(mount.clone()),
            VolumeFlag::Directory(_) | VolumeFlag::Data(_) => None,
        });
        let options = EveryOption {
            container,
            stop_timeout: self.stop_timeout,
            pull_secret: self.pull_secret.clone(),
            volumes: volumes.collect(),
        };
        options.into()
    }

    /// Returns whether the options say as whom the program of an image runs.
    pub(crate) fn chooses_user(&self) -> bool {
        self.run_as.is_some() || self.image_user || self.container_user.is_some()
    }

    /// Returns the maximum number of tasks on one agent. `None`: no limit.
    pub(crate) fn per_agent(&self) -> Option<NonZero<u32>> {
        self.per_agent
    }

    /// Returns the priority of the tasks.
    fn urgency(&self) -> Priority {
        match (self.urgent, self.preemptible) {
            (true, _) => Priority::High,
            (false, true) => Priority::Low,
            (false, false) => Priority::Normal,
        }
    }

    /// Returns the rules for agents that the user has set, and that tasks with the same port run on different ones.
    pub(crate) fn rules(&self) -> Vec<Constraint> {
        self.rules_with(self.published.iter().any(|port| port.host_port.is_some()))
    }

    /// Returns the rules for agents that the user has set. `has_fixed_port`: two tasks cannot run on the same agent.
    pub(crate) fn rules_with(&self, has_fixed_port: bool) -> Vec<Constraint> {
        let one = has_fixed_port.then_some(NonZero::<u32>::MIN);
        let per_agent = one.or(self.per_agent).map(Constraint::per_agent);
        self.constraints.iter().cloned().chain(per_agent).collect()
    }

    /// Returns the ports of `--ports`: the name of each, if it has one.
    ///
    /// # Errors
    /// Fails if a name is empty or has other characters than letters, digits, `_` and `-`.
    pub(crate) fn listed_ports(&self) -> Result<Vec<Option<String>>> {
        let mut ports = Vec::new();
        if self.ports == [""] {
            return Ok(ports); // `--ports=` means no ports
        }
        for text in &self.ports {
            let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
            match text.parse::<u32>() {
                Ok(count @ ..=COUNT_MAX) => ports.extend((0..count).map(|_| None)),
                _ if text.parse::<u128>().is_ok_and(|number| number > u16::MAX.into()) => {
                    bail!(
                        "--ports={text}: expected a number of ports up to {COUNT_MAX}, or names such as http,admin"
                    )
                }
                _ if text.is_empty() || !text.chars().all(plain) => {
                    bail!("--ports={text}: expected a number of ports, or names such as http,admin")
                }
                _ => ports.push(Some(text.clone())),
            }
        }
        Ok(ports)
    }
}

/// Checks that a scheduler supports a task of this [format](TaskSpec::format): an earlier one would ignore its options.
/// `ask` asks the scheduler for its latest format.
///
/// # Errors
/// Fails if the scheduler does not answer, or has an earlier version.
pub(crate) async fn check_format(
    format: u32,
    ask: impl Future<Output = Result<u32, client::Error>>,
) -> Result<()> {
    let why = "could not use the options for the container, for stopping, or --chdir, --output and --hold";
    if format > 1 && ask.await.context(why)? < format {
        bail!("{why}: the scheduler has an earlier version. Upgrade it");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Wrapped {
        #[command(flatten)]
        task: TaskFlags,
    }

    fn flags(words: &[&str]) -> TaskFlags {
        Wrapped::parse_from([&["x"], words].concat()).task
    }

    fn spec(words: &[&str]) -> TaskSpec {
        flags(words).spec().unwrap()
    }

    #[test]
    fn ports_are_counted_or_named() {
        let ports = |words: &[&str]| flags(words).listed_ports();
        let named = |name: &str| Some(name.to_owned());
        assert_eq!(ports(&[]).unwrap(), []);
        assert_eq!(ports(&["--ports=0"]).unwrap(), []);
        assert_eq!(ports(&["--ports=2"]).unwrap(), [None, None]);
        let both = ports(&["--ports=http,1", "--ports=admin"]).unwrap();
        assert_eq!(both, [named("http"), None, named("admin")]);
        assert_eq!(ports(&["--ports=8080"]).unwrap(), [named("8080")]);
        assert_eq!(ports(&["--ports="]).unwrap(), []);
        assert!(ports(&["--ports=80:8080"]).is_err() && ports(&["--ports=,"]).is_err());
    }

    #[test]
    fn published_ports_need_an_agent_for_each_task() {
        let any = spec(&["--ports=1", "-p", "80"]);
        assert_eq!((any.ports, any.constraints.len()), (2, 2));
        let fixed = spec(&["-p8080:80", "--per-agent=3"]);
        assert_eq!(fixed.ports, 0);
        assert_eq!(fixed.constraints[0].to_string(), "@agent:MAX_PER:1");
        assert_eq!(flags(&["-p=80-82", "-p", "8000-8001:90-91"]).published.len(), 5);
    }

    #[test]
    fn images_and_limits_per_agent_are_constraints() {
        let constraints = |words: &[&str]| spec(words).constraints.len();
        assert_eq!(constraints(&["--constraint=rack:IS:1"]), 1);
        assert_eq!(constraints(&["--image=busybox", "--constraint=rack:IS:1"]), 2);
        let one_each = spec(&["--per-agent=1"]).constraints;
        assert_eq!(one_each[0].to_string(), "@agent:MAX_PER:1");
    }

    #[test]
    fn secrets_have_a_place_and_a_name() {
        let spec = spec(&["--secret=PASSWORD=db", "--secret=/run/secrets/a=b=shop/key"]);
        let secrets: Vec<_> = spec.secrets.into_iter().collect();
        let pair = |place: &str, name: &str| (place.to_owned(), name.to_owned());
        let expected = [pair("/run/secrets/a=b", "shop/key"), pair("PASSWORD", "db")];
        assert_eq!(secrets, expected);
        assert_eq!(spec.constraints.len(), 2);
        for wrong in ["db", "=db", "A=", "A=not a name", "/=db"] {
            let flag = format!("--secret={wrong}");
            assert!(Wrapped::try_parse_from(["x", &flag]).is_err(), "{wrong}");
        }
    }

    #[test]
    fn gpus_are_counted() {
        let need = |words: &[&str]| flags(words).spec().map(|spec| spec.need.to_string());
        let gpu = need(&["--cpus=0", "--disk=5", "--gpus=1"]).unwrap();
        assert_eq!(gpu, "mem:128; disk:5; gpus:1");
        assert!(need(&["--gpus=0.5"]).is_err());
        assert_eq!(flags(&["--gpus=count=2"]).gpus.to_string(), "2");
        for gpus in ["all", "device=0", "\"device=0,2\"", "all,capabilities=utility"] {
            let parsed = Wrapped::try_parse_from(["x", "--gpus", gpus]);
            let error = parsed.map(|_| ()).unwrap_err().to_string();
            assert!(error.contains("tepui agents --gpus"), "{error}");
        }
    }
}
