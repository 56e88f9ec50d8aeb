//! Finds the files of a project, its name and its variables, and selects its services.

mod consistency;
mod environment;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use small_code::SortedSet;

use super::interpolation::substitute;
use super::loading::{Context, Files, Loader, Variables, read_text};
use super::values::{Fields, flag, texts};
use super::yaml;
use crate::app::Flaw;

/// Names of files, in the order in which they are searched for.
const NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// Names of files that are merged into the one above.
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// What the user has said about a project. Paths can be relative to `here`.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// Files, the later ones over the earlier ones. If empty, the usual ones are searched for in `here` and above.
    pub files: Vec<PathBuf>,
    /// Directory where relative paths start. `None`: that of the first file.
    pub directory: Option<PathBuf>,
    /// Files with variables, the later ones over the earlier ones. If empty: those of `COMPOSE_ENV_FILES`, or `.env`.
    pub env_files: Vec<PathBuf>,
    /// Name of the project.
    pub name: Option<String>,
    /// Active profiles.
    pub profiles: Vec<String>,
    /// Environment variables.
    pub variables: Variables,
    /// Working directory.
    pub here: PathBuf,
}

/// A project with all of its files merged.
#[derive(Debug, Clone, Default)]
pub struct Project {
    /// Name, which is also that of its group.
    pub name: String,
    /// Directory of the project.
    pub directory: PathBuf,
    /// Everything that the files contain, in long forms, without `include` and `extends`.
    pub content: Fields,
    /// Variables for services that only name them.
    pub(super) variables: Variables,
    pub(super) warnings: Vec<Flaw>,
    /// All services of the files, also those that are not selected. What a service needs to know about the others is
    /// derived from these, so that its definition does not depend on the selection.
    pub(super) all: Fields,
    pub(super) profiles: Vec<String>,
}

impl Project {
    /// Loads a project.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn load(request: &Request, files: &dyn Files) -> Result<Project, Flaw> {
        let mut loader = Loader::new(files);
        let mut variables = request.variables.clone();
        let here = |path: &PathBuf| request.here.join(path);
        let named: Vec<PathBuf> = request.files.iter().map(here).collect();
        let directory = request.directory.as_ref().map(here);
        let first = directory.clone().or_else(|| parent(named.first()?));
        let first = first.unwrap_or_else(|| request.here.clone());
        let env_files = env_files(request)?;
        let failed = |error| Flaw::new("/", error);
        let added = loader.add_variables(env_files.as_deref().unwrap_or_default(), &mut variables);
        added.map_err(failed)?;
        let mut add_usual = |directory: &Path, variables: &mut Variables| {
            let usual = loader.usual_env_file(directory).filter(|_| env_files.is_none());
            loader.add_variables(usual.as_slice(), variables).map_err(failed)
        };
        add_usual(&first, &mut variables)?;
        let paths = match named.is_empty() {
            true => find(request, files, &variables)?,
            false => named,
        };
        let directory = directory.or_else(|| parent(paths.first()?));
        let directory = directory.unwrap_or_else(|| first.clone());
        if directory != first {
            add_usual(&directory, &mut variables)?;
        }
        let name = name(request, files, &paths, &directory, &variables)?;
        variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
        let context = Context { directory: directory.clone(), variables };
        let mut content = loader.load(&paths, &context)?;
        let services = content.get_mut("services").and_then(Value::as_object_mut);
        let services = services.into_iter().flat_map(Fields::values_mut);
        services.filter_map(Value::as_object_mut).for_each(add_linked);
        let unset = loader.unset.iter();
        let unset = unset.map(|name| {
            Flaw::new("/", format!("the variable {name} is not set, and counts as empty"))
        });
        let profiles = match request.profiles.is_empty() {
            false => request.profiles.clone(),
            true => {
                let profiles = context.variables.get("COMPOSE_PROFILES");
                let profiles = profiles.into_iter().flat_map(|names| names.split(','));
                profiles.map(|name| name.trim().to_owned()).collect()
            }
        };
        let all = content.get("services").and_then(Value::as_object);
        let all = all.cloned().unwrap_or_default();
        Ok(Project {
            name,
            directory,
            all,
            content,
            warnings: unset.chain(loader.warnings).collect(),
            variables: context.variables,
            profiles,
        })
    }

    /// Returns a project without files, for commands that only need its name.
    ///
    /// # Errors
    /// Fails if the name is invalid.
    pub fn named(name: &str, variables: Variables) -> Result<Project, Flaw> {
        Ok(Project { name: checked(name)?, variables, ..Project::default() })
    }

    /// Returns the directory in which earlier releases have stored volumes of several services. `None`: the user has no
    /// home directory.
    pub fn volumes_directory(&self) -> Option<PathBuf> {
        Some(volumes_root(&self.variables)?.join(&self.name))
    }

    /// Returns whether a service has no profiles, or one that the user has activated.
    pub(super) fn is_active(&self, service: &Value) -> bool {
        let own = texts(&service["profiles"], "").unwrap_or_default();
        let mut active = self.profiles.iter();
        own.is_empty() || active.any(|it| it == "*" || own.contains(it))
    }

    /// Returns the warnings from reading the files. A conversion repeats them.
    pub fn warnings(&self) -> &[Flaw] {
        &self.warnings
    }

    /// Returns the services with their fields.
    pub fn services(&self) -> impl Iterator<Item = (&String, &Value)> {
        let services = self.content.get("services").and_then(Value::as_object);
        services.into_iter().flatten()
    }

    /// Removes services whose profiles are not active. If `chosen` names services, only these and those that they
    /// depend on are left, and their profiles are active. `alone`: keeps only the chosen services.
    ///
    /// # Errors
    /// Fails if the file is empty, if a service does not exist, or if it depends on itself or on one that does not
    /// exist or is not active.
    pub fn select(&mut self, chosen: &[String], alone: bool) -> Result<(), Flaw> {
        if self.content.is_empty() {
            return Err(Flaw::new(
                "/",
                "the Compose file is empty: expected `services:` with their names",
            ));
        }
        let all: Fields = self.services().map(|(name, it)| (name.clone(), it.clone())).collect();
        let profiles_of = |service: &Value| {
            let profiles = service.get("profiles").unwrap_or(&Value::Null);
            texts(profiles, "").unwrap_or_default()
        };
        let mut active = self.profiles.iter().cloned().collect::<SortedSet<_>>();
        for name in chosen {
            let missing = || {
                let names: Vec<&str> = all.keys().map(String::as_str).collect();
                Flaw::new(
                    "/services",
                    format!("there is no service {name}, only {}", names.join(", ")),
                )
            };
            active.extend(profiles_of(all.get(name).ok_or_else(missing)?));
        }
        let is_active = |service: &Value| {
            let profiles = profiles_of(service);
            profiles.is_empty()
                || active.contains("*")
                || profiles.iter().any(|profile| active.contains(profile))
        };
        let mut open: Vec<String> = match chosen.is_empty() {
            true => {
                all.iter().filter(|(_, it)| is_active(it)).map(|(name, _)| name.clone()).collect()
            }
            false => chosen.to_vec(),
        };
        let mut selected = Fields::new();
        while let Some(name) = open.pop() {
            if selected.contains_key(&name) {
                continue;
            }
            let mut service = all[&name].clone();
            let needs = service.get_mut("depends_on").and_then(Value::as_object_mut);
            let mut optional = Vec::new();
            for (need, how) in needs.iter().flat_map(|needs| needs.iter()) {
                let is_required = how.get("required") != Some(&Value::Bool(false));
                let problem = match all.get(need) {
                    None => format!("there is no service {need}"),
                    Some(_) if alone && is_required => continue,
                    Some(other) if !is_active(other) => format!(
                        "{need} has other profiles: add --profile={}",
                        profiles_of(other).join(" --profile=")
                    ),
                    Some(_) => {
                        open.extend((!alone).then(|| need.clone()));
                        continue;
                    }
                };
                if is_required {
                    return Err(Flaw::new(format!("/services/{name}/depends_on"), problem));
                }
                optional.push(need.clone());
            }
            if let Some(needs) = needs {
                needs.retain(|need, _| !optional.contains(need));
            }
            self.warnings.extend(consistency::without_effect(&name, &service));
            selected.insert(name, service);
        }
        consistency::check_order(&selected)?;
        self.content.insert("services".to_owned(), selected.into());
        Ok(())
    }
}

/// Returns the directory that contains the [`Project::volumes_directory`] of each project. `None`: the user has no home
/// directory.
pub fn volumes_root(variables: &Variables) -> Option<PathBuf> {
    let variable = |name: &str| variables.get(name).filter(|path| path.starts_with('/'));
    let data = variable("XDG_DATA_HOME").map(PathBuf::from);
    let data = data.or_else(|| Some(Path::new(variable("HOME")?).join(".local/share")));
    Some(data?.join("tepui/compose"))
}

/// Adds the services that a service links to those that it depends on, as Docker Compose does.
fn add_linked(service: &mut Fields) {
    let links = texts(service.get("links").unwrap_or(&Value::Null), "").unwrap_or_default();
    if links.is_empty() {
        return;
    }
    let needs = service.entry("depends_on").or_insert(Value::Null);
    if needs.is_null() {
        *needs = json!({});
    }
    for link in links {
        let name = link.split_once(':').map_or(link.as_str(), |(name, _)| name);
        if let Some(needs) = needs.as_object_mut() {
            let usual = || json!({"condition": "service_started", "required": true});
            needs.entry(name).or_insert_with(usual);
        }
    }
}

fn parent(path: &Path) -> Option<PathBuf> {
    path.parent().map(Path::to_owned)
}

/// Returns the files with variables that the user has chosen. `None`: `.env` is read, if it exists.
fn env_files(request: &Request) -> Result<Option<Vec<PathBuf>>, Flaw> {
    let variable = |name: &str| request.variables.get(name).map_or("", String::as_str);
    let mut paths = request.env_files.clone();
    if paths.is_empty() {
        let named = variable("COMPOSE_ENV_FILES").split(',');
        paths.extend(named.filter(|path| !path.is_empty()).map(PathBuf::from));
    }
    let name = "COMPOSE_DISABLE_ENV_FILE";
    let is_disabled = flag(&variable(name).into(), "/");
    let is_disabled =
        is_disabled.map_err(|flaw| Flaw::new("/", format!("{name}: {}", flaw.error)))?;
    let is_chosen = is_disabled || !paths.is_empty();
    Ok(is_chosen.then(|| paths.iter().map(|path| request.here.join(path)).collect()))
}

/// Returns the files that a variable names, or the usual ones in the working directory or the next one above with a
/// file.
fn find(request: &Request, files: &dyn Files, variables: &Variables) -> Result<Vec<PathBuf>, Flaw> {
    if let Some(paths) = variables.get("COMPOSE_FILE").filter(|paths| !paths.is_empty()) {
        let separator = variables.get("COMPOSE_PATH_SEPARATOR");
        let separator = separator.map_or(":", String::as_str);
        let paths = paths.split(separator);
        return Ok(paths.map(|path| request.here.join(path)).collect());
    }
    let start = request.directory.as_ref().map(|path| request.here.join(path));
    let start = start.unwrap_or_else(|| request.here.clone());
    for directory in start.ancestors() {
        let first = |names: &[&str]| {
            let mut paths = names.iter().map(|name| directory.join(name));
            paths.find(|path| files.read(path).is_ok())
        };
        if let Some(path) = first(&NAMES) {
            return Ok([Some(path), first(&OVERRIDES)].into_iter().flatten().collect());
        }
    }
    let error =
        format!("there is no compose.yaml in {} or above: name the file with -f", start.display());
    Err(Flaw::new("/", error))
}

/// Returns the name of a project: that of the user, of its files, or of its directory.
fn name(
    request: &Request,
    files: &dyn Files,
    paths: &[PathBuf],
    directory: &Path,
    variables: &Variables,
) -> Result<String, Flaw> {
    let said = request.name.clone();
    let said = said.or_else(|| variables.get("COMPOSE_PROJECT_NAME").cloned());
    if let Some(name) = said.filter(|name| !name.is_empty()) {
        return checked(&name);
    }
    let mut found = None;
    for path in paths {
        // Errors are reported when the file is loaded.
        let text = read_text(files, path).unwrap_or_default();
        let documents = yaml::parse(&text).unwrap_or_default();
        let mut names = documents
            .iter()
            .filter_map(|it| it.value.get("name")?.as_str())
            .filter(|name| !name.is_empty());
        found = names.next_back().map(str::to_owned).or(found);
    }
    let known = |name: &str| variables.get(name).cloned();
    let found = found.map(|name| substitute(&name, &known, &mut BTreeSet::new()));
    let found = found.transpose().map_err(|error| Flaw::new("/name", error))?;
    let last = directory.file_name().unwrap_or_default().to_string_lossy();
    let name = normalized(found.as_deref().unwrap_or(&last));
    match name.is_empty() {
        true => Err(Flaw::new("/name", "the project has no name: add -p NAME")),
        false => Ok(name),
    }
}

/// Returns the name of a project if it is valid. An empty name is not: its group and directory would contain those of
/// all projects.
fn checked(name: &str) -> Result<String, Flaw> {
    if name.is_empty() || normalized(name) != name {
        let text = "is not the name of a project: use lowercase letters, digits, - and _";
        return Err(Flaw::new("/name", format!("{name:?} {text}")));
    }
    Ok(name.to_owned())
}

/// Returns a name as Docker Compose shortens it.
fn normalized(name: &str) -> String {
    let is_plain =
        |c: &char| c.is_ascii_lowercase() || c.is_ascii_digit() || ['-', '_'].contains(c);
    let name: String = name.to_lowercase().chars().filter(is_plain).collect();
    name.trim_start_matches(['-', '_']).to_owned()
}
