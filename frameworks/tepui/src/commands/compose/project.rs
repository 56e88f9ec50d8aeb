//! The project of a command: its files and its name.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use deploy::Disk;
use deploy::compose::directories_in;
use services::app::Flaws;
use services::compose::{Project, Request, volumes_root};
use services::path::PathId;
use small_code::Collect as _;

use crate::output;

/// Options that select a project.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct ProjectFlags {
    /// Compose file; - for standard input. Later ones are merged into earlier ones. Repeatable [default: $COMPOSE_FILE,
    /// or compose.yaml here or in a directory above]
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
        Ok(Project::load(&request, &Disk).map_err(|flaw| Flaws(vec![flaw]))?)
    }

    /// Loads the project with the named services, or all. Unless `alone`, also with those that they depend on.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid, or has no such service.
    pub(super) fn select(&self, services: &[String], alone: bool) -> Result<Project> {
        let mut project = self.load()?;
        project.select(services, alone).map_err(|flaw| Flaws(vec![flaw]))?;
        Ok(project)
    }

    /// Loads the project, or only takes its name, if that is given and there is no file.
    ///
    /// # Errors
    /// Fails if the file is missing or invalid, or the name is invalid.
    pub(super) fn load_or_name(&self) -> Result<Project> {
        match (self.load(), &self.project_name) {
            (Err(_), Some(name)) if self.files.is_empty() => {
                Ok(Project::named(name, variables()).map_err(|flaw| Flaws(vec![flaw]))?)
            }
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
fn variables() -> BTreeMap<String, String> {
    let variables = std::env::vars_os();
    variables
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect_map()
}

/// Names the projects with volumes on this machine that belong to no cluster, and so outlast `tepui up --fresh`.
pub(in crate::commands) fn note_kept_directories() {
    let projects = volumes_root(&variables()).into_iter().flat_map(|root| directories_in(&root));
    for path in projects.filter(|project| !directories_in(project).is_empty()) {
        output::note(&format!(
            "--fresh keeps the shared Compose volumes in {}: `tepui compose -p {} down -v --remove-orphans` deletes \
             them",
            path.display(),
            path.file_name().unwrap_or_default().display()
        ));
    }
}
