//! The project of a command: its files, its name, and whether the cluster sees the files of this machine.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::net::UdpSocket;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use services::compose::{Converted, Files, Project, Request, Target};
use services::path::PathId;
use tokio::net::TcpStream;
use types::small_code::Collect;

use crate::client::Client;
use crate::output;

/// Path that stands for standard input.
const STDIN: &str = "-";
/// Maximum size of a file, in bytes.
const FILE_MAX: u64 = 12 << 20;
/// Maximum time for an agent on this machine to accept a connection.
const CONNECT: Duration = Duration::from_secs(1);

/// Options that select a project.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct ProjectFlags {
    /// Compose file; - for standard input. Later ones are merged into earlier ones. Repeatable [default: $COMPOSE_FILE, or
    /// compose.yaml here or in a directory above]
    #[arg(long = "file", short, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the project [default: $COMPOSE_PROJECT_NAME, `name` in the file, or the name of the directory]
    #[arg(long, short, value_name = "NAME")]
    project_name: Option<String>,
    /// Profile to activate, or * for all. Repeatable [default: $COMPOSE_PROFILES]
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// File with variables for the Compose file. Later ones override earlier ones. Repeatable [default:
    /// $COMPOSE_ENV_FILES, or .env beside it]
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Directory where relative paths start [default: that of the first file]
    #[arg(long, value_name = "DIRECTORY")]
    project_directory: Option<PathBuf>,
}

/// The files of this machine.
pub(super) struct Disk;

/// Content of standard input, which can be read only once.
static READ: OnceLock<Vec<u8>> = OnceLock::new();

impl Files for Disk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let from = |source: &mut dyn io::Read| {
            let mut bytes = Vec::new();
            source.take(FILE_MAX + 1).read_to_end(&mut bytes)?;
            match bytes.len() as u64 > FILE_MAX {
                true => Err(io::Error::other("the file is too large")),
                false => Ok(bytes),
            }
        };
        if path.file_name().is_some_and(|name| name == STDIN) {
            if let Some(read) = READ.get() {
                return Ok(read.clone());
            }
            let read = from(&mut io::stdin())?;
            return Ok(READ.get_or_init(|| read).clone());
        }
        from(&mut std::fs::File::open(path)?)
    }

    fn resolved(&self, path: &Path) -> PathBuf {
        path.canonicalize().unwrap_or_else(|_| path.to_owned())
    }

    fn is_empty_directory(&self, path: &Path) -> bool {
        std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
    }

    fn exists(&self, path: &Path) -> bool {
        path.try_exists().unwrap_or(true) // the agents may see more than this user
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn mode(&self, path: &Path) -> Option<u32> {
        Some(path.metadata().ok()?.mode())
    }
}

impl ProjectFlags {
    /// Returns the options for a single file.
    pub(super) fn of_files(files: &[PathBuf]) -> ProjectFlags {
        ProjectFlags { files: files.to_vec(), ..ProjectFlags::default() }
    }

    /// Loads the project.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub(super) fn load(&self) -> Result<Project> {
        let request = Request {
            files: self.files.clone(),
            directory: self.project_directory.clone(),
            env_files: self.env_file.clone(),
            name: self.project_name.clone(),
            profiles: self.profile.clone(),
            variables: variables(),
            here: std::env::current_dir().context("the working directory does not exist")?,
        };
        Project::load(&request, &Disk).map_err(|flaw| anyhow!(services::app::Flaws(vec![flaw])))
    }

    /// Loads the project and converts its services, or only the named ones with those that they depend on.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid, or has keys that are not supported.
    pub(super) fn convert(
        &self,
        services: &[String],
        alone: bool,
        target: Target,
    ) -> Result<(Project, Converted)> {
        let mut project = self.load()?;
        let flaws = |flaw| anyhow!(services::app::Flaws(vec![flaw]));
        project.select(services, alone).map_err(flaws)?;
        let converted = project.convert(target, &Disk).map_err(|flaws| {
            let lines = flaws
                .0
                .iter()
                .map(|flaw| format!("\n  {}: {}", flaw.path.trim_start_matches('/'), flaw.error));
            anyhow!("the project cannot run on the cluster:{}", lines.collect::<String>())
        })?;
        Ok((project, converted))
    }

    /// Loads the project, or only takes its name, if that is given and there is no file.
    ///
    /// # Errors
    /// Fails if the file is missing or invalid, or the name is invalid.
    pub(super) fn load_or_name(&self) -> Result<Project> {
        match (self.load(), &self.project_name) {
            (Err(_), Some(name)) if self.files.is_empty() => Project::named(name, variables())
                .map_err(|flaw| anyhow!(services::app::Flaws(vec![flaw]))),
            (project, _) => project,
        }
    }

    /// Returns the project, and the ids of some of its services. The file is not needed if the project is
    /// named.
    ///
    /// # Errors
    /// Fails if the file is missing or invalid, or has no such service.
    pub(super) fn paths(&self, services: &[String]) -> Result<(Project, Vec<PathId>)> {
        let project = self.load_or_name()?;
        let known: Vec<&String> = project.services().map(|(name, _)| name).collect();
        let unknown = services.iter().find(|name| !known.is_empty() && !known.contains(name));
        if let Some(name) = unknown {
            let names: Vec<&str> = known.iter().map(|name| name.as_str()).collect();
            bail!("there is no service {name}, only {}", names.join(", "));
        }
        let apps = services.iter().map(|name| project.app_of(name).parse::<PathId>());
        let apps = apps.collect::<Result<_, _>>()?;
        Ok((project, apps))
    }
}

/// Returns the environment variables of this process that are valid text.
pub(super) fn variables() -> BTreeMap<String, String> {
    let variables = std::env::vars_os();
    variables
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect_map()
}

/// Returns whether all agents run on this machine, so that containers can use its files.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn target(client: &Client) -> Result<Target> {
    let agents = client.agents().await?;
    let mut is_local = !agents.is_empty();
    for agent in &agents {
        let address = agent.pid.upid().address();
        let is_ours = || UdpSocket::bind((address.ip(), 0)).is_ok();
        // With a tunnel to the master, agents seem to be here, but do not listen.
        is_local = is_local && is_ours() && {
            let connected = tokio::time::timeout(CONNECT, TcpStream::connect(address)).await;
            connected.is_ok_and(|connected| connected.is_ok())
        };
    }
    Ok(Target { is_local })
}

/// Prints the warnings of a conversion.
///
/// # Errors
/// Fails if there are any, and `is_strict` does not allow them.
pub(super) fn warn(converted: &Converted, is_strict: bool) -> Result<()> {
    for warning in &converted.warnings {
        let text = match warning.path.trim_start_matches('/') {
            "" => warning.error.clone(),
            path => format!("{path}: {}", warning.error),
        };
        output::note(&format!("warning: {text}"));
    }
    match is_strict && !converted.warnings.is_empty() {
        true => bail!("nothing was changed: --strict allows no warnings"),
        false => Ok(()),
    }
}
