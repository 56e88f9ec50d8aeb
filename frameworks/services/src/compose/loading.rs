//! Loads the files of a project: variables, `extends`, `include`, and the order in which files are merged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use serde_json::Value;

use super::budget::Budget;
use super::canonical::Base;
use super::findings::ignored;
use super::interpolation::interpolate;
use super::merging::{merge, remove};
use super::values::{Fields, texts};
use super::{env_files, yaml};
use crate::app::Flaw;

/// Maximum depth of included files, and of services that extend others.
const DEPTH_MAX: usize = 32;
/// Bytes for which each reading of a file counts, besides its text.
const READING_BYTES: usize = 4 << 10;
/// Sections that an included project shares with ours.
const SECTIONS: [&str; 6] = ["services", "volumes", "networks", "secrets", "configs", "models"];

/// Key of a secret or config from an included project: the value that its `environment` has in that project.
pub(super) const VALUE: &str = "x-value";

/// Access to the files that a project refers to.
pub trait Files {
    /// Returns the content of a file.
    ///
    /// # Errors
    /// Fails if the file does not exist, is a directory, or cannot be read.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Returns whether there is a file, directory or anything else at a path.
    fn exists(&self, path: &Path) -> bool;

    /// Returns whether a path leads to a directory.
    fn is_directory(&self, path: &Path) -> bool;

    /// Returns whether a path leads to a directory without entries.
    fn is_empty_directory(&self, _path: &Path) -> bool {
        false
    }

    /// Returns a path without symbolic links, or the path itself if it leads nowhere.
    fn resolved(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    /// Returns the permissions of a file. `None`: they are unknown.
    fn mode(&self, _path: &Path) -> Option<u32> {
        None
    }

    /// Returns the paths of all files in a directory and below it. `None`: it is not a directory.
    #[deprecated(note = "never called: directories are copied as archives")]
    fn list(&self, _path: &Path) -> Option<Vec<PathBuf>> {
        None
    }
}

/// Environment variables.
pub(super) type Variables = BTreeMap<String, String>;

/// Returns the text of a file.
///
/// # Errors
/// Fails if the file cannot be read, or is not text. The error names the file.
pub(super) fn read_text(files: &dyn Files, path: &Path) -> Result<String, String> {
    let named =
        |error: &dyn std::fmt::Display| format!("could not read {}: {error}", path.display());
    let bytes = files.read(path).map_err(|error| named(&error))?;
    libproc::text::decode(&bytes).map_err(|error| named(&error))
}

/// Loads and merges files.
pub(super) struct Loader<'a> {
    pub(super) files: &'a dyn Files,
    /// Variables that were used, but are not set.
    pub(super) unset: BTreeSet<String>,
    /// Keys without effect that are not part of the loaded content.
    pub(super) warnings: Vec<Flaw>,
    budget: Budget,
    /// The files that the services of the present document extend.
    bases: BTreeMap<PathBuf, Rc<[Part]>>,
}

/// Where the paths and variables of files come from.
#[derive(Debug, Clone)]
pub(super) struct Context {
    pub(super) directory: PathBuf,
    pub(super) variables: Variables,
}

/// A document, in which services still extend others.
struct Part {
    path: PathBuf,
    context: Context,
    fields: Fields,
    replaced: Vec<Vec<String>>,
}

impl Part {
    /// Merges the content of this document into earlier content, from which its tags remove values first. Only tags at
    /// a depth of at least `depth_min` count: 1 is that of sections, such as `services`.
    fn over(&self, mut earlier: Fields, own: Fields, depth_min: usize) -> Result<Fields, Flaw> {
        for place in self.replaced.iter().filter(|place| place.len() >= depth_min) {
            remove(&mut earlier, place);
        }
        let merged = merge(earlier.into(), own.into(), &mut Vec::new());
        merged.map(fields_of).map_err(|flaw| in_file(&self.path, flaw))
    }
}

impl<'a> Loader<'a> {
    pub(super) fn new(files: &'a dyn Files) -> Loader<'a> {
        Loader {
            files,
            unset: BTreeSet::new(),
            warnings: Vec::new(),
            budget: Budget::default(),
            bases: BTreeMap::new(),
        }
    }

    /// Loads files, the later ones over the earlier ones, with everything that they include.
    ///
    /// # Errors
    /// Returns the first error, with the name of its file.
    pub(super) fn load(&mut self, paths: &[PathBuf], context: &Context) -> Result<Fields, Flaw> {
        self.load_inner(paths, context, &mut Vec::new())
    }

    fn load_inner(
        &mut self,
        paths: &[PathBuf],
        context: &Context,
        including: &mut Vec<PathBuf>,
    ) -> Result<Fields, Flaw> {
        let mut all = Fields::new();
        for path in paths {
            if including.len() > DEPTH_MAX {
                let error = format!("files include each other more than {DEPTH_MAX} levels deep");
                return Err(in_file(path, Flaw::new("/include", error)));
            }
            if including.contains(path) {
                return Err(in_file(path, Flaw::new("/include", "the file includes itself")));
            }
            for mut part in self.parts(path, context)? {
                including.push(path.clone());
                self.include_all(&mut part, including)?;
                including.pop();
                let extended = self.extend_all(&part);
                let fields = extended.map_err(|flaw| in_file(path, flaw))?;
                all = part.over(all, fields, 1)?;
            }
        }
        Ok(all)
    }

    /// Replaces `include` in a document by the content of the included projects. The document overrides them, and
    /// earlier projects override later ones.
    fn include_all(&mut self, part: &mut Part, including: &mut Vec<PathBuf>) -> Result<(), Flaw> {
        if part.replaced.iter().any(|place| place == &["include"]) {
            let text = "each file includes its own projects: put the tag on their services";
            self.warnings.push(ignored("/include", text));
        }
        let Some(Value::Array(includes)) = part.fields.remove("include") else {
            return Ok(());
        };
        for (place, include) in includes.iter().enumerate() {
            let keys = ["path", "env_file", "project_directory"];
            self.check_keys(include, &keys, &format!("/include({place})"));
            let context = self.context_of(include, &part.context)?;
            let mut other = self.load_inner(&paths_of(include, "path"), &context, including)?;
            other.retain(|section, _| SECTIONS.contains(&section.as_str()));
            resolve_named_variables(&mut other, &context.variables);
            resolve_builds(&mut other, &context);
            let ours = std::mem::take(&mut part.fields);
            // A tag on a whole section replaces that of earlier files, not what this file includes.
            part.fields = part.over(other, ours, 2)?;
        }
        Ok(())
    }

    /// Warns about unknown keys of `include` or `extends`, which the check of the loaded content does not see.
    fn check_keys(&mut self, value: &Value, known: &[&str], at: &str) {
        let keys = value.as_object().into_iter().flat_map(Fields::keys);
        for key in keys.filter(|key| !known.contains(&key.as_str()) && !key.starts_with("x-")) {
            let text = format!("unknown key: expected one of {}", known.join(", "));
            self.warnings.push(ignored(&format!("{at}/{key}"), &text));
        }
    }

    /// Returns the directory and the variables of an included project. Our variables take precedence.
    fn context_of(&mut self, include: &Value, ours: &Context) -> Result<Context, Flaw> {
        let paths = paths_of(include, "path");
        let directory = include["project_directory"].as_str().map(PathBuf::from);
        let parent = || paths.first()?.parent().map(Path::to_owned);
        let directory = directory.or_else(parent);
        let missing = || Flaw::new("/include", "expected the path of a file");
        let directory = directory.ok_or_else(missing)?;
        let mut env_files = paths_of(include, "env_file");
        if env_files.is_empty() {
            env_files.extend(self.usual_env_file(&directory));
        }
        env_files.retain(|path| path != Path::new("/dev/null"));
        let mut variables = ours.variables.clone();
        let added = self.add_variables(&env_files, &mut variables);
        added.map_err(|error| Flaw::new("/include", error))?;
        Ok(Context { directory, variables })
    }

    /// Returns the path of the file `.env` in a directory. `None`: there is no such file.
    pub(super) fn usual_env_file(&self, directory: &Path) -> Option<PathBuf> {
        let path = directory.join(".env");
        (self.files.exists(&path) && !self.files.is_directory(&path)).then_some(path)
    }

    /// Adds the variables of files, unless they are set already. Among the files, the last one wins.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or is invalid. The error names the file.
    pub(super) fn add_variables(
        &mut self,
        paths: &[PathBuf],
        variables: &mut Variables,
    ) -> Result<(), String> {
        let mut found = Variables::new();
        for path in paths {
            let text = read_text(self.files, path)?;
            let parsed =
                env_files::parse_into(&text, &|name| variables.get(name).cloned(), &mut found);
            let unset = parsed.map_err(|error| format!("{}: {error}", path.display()))?;
            self.warnings
                .extend(unset.iter().map(|name| env_files::unset_warning("/", path, name)));
        }
        found.append(variables);
        *variables = found;
        Ok(())
    }

    /// Reads the documents of a file, and replaces variables and short forms.
    fn parts(&mut self, path: &Path, context: &Context) -> Result<Vec<Part>, Flaw> {
        let text = read_text(self.files, path).map_err(|error| Flaw::new("/", error))?;
        let spent = self.budget.spend(READING_BYTES + text.len());
        let documents = spent.and_then(|()| yaml::parse(&text));
        let documents = documents.map_err(|error| in_file(path, Flaw::new("/", error)))?;
        let part = |document: yaml::Document| {
            let mut value = document.value;
            let known = |name: &str| self.budget.value(|| context.variables.get(name).cloned());
            let replaced = interpolate(&mut value, "", &known, &mut self.unset);
            self.budget.spend(0).map_err(|error| Flaw::new("/", error))?;
            replaced.map_err(|(at, error)| Flaw::new(at, error))?;
            let Value::Object(mut fields) = value else {
                return Err(Flaw::new("/", "expected `services:` with their names"));
            };
            let base = Base {
                directory: &context.directory,
                home: context.variables.get("HOME").map(String::as_str),
                budget: &self.budget,
            };
            base.convert(&mut fields)?;
            Ok(Part {
                path: path.to_owned(),
                context: context.clone(),
                fields,
                replaced: document.replaced,
            })
        };
        let parts: Result<Vec<Part>, Flaw> = documents.into_iter().map(part).collect();
        parts.map_err(|flaw| in_file(path, flaw))
    }

    /// Returns a document in which all services contain what they extend.
    fn extend_all(&mut self, part: &Part) -> Result<Fields, Flaw> {
        self.bases.clear(); // they depend on the variables of the document
        let mut fields = part.fields.clone();
        if let Some(Value::Object(services)) = fields.get_mut("services") {
            for (name, service) in services {
                *service = self.extended(part, name, &mut Vec::new())?;
            }
        }
        Ok(fields)
    }

    /// Returns the documents of a file that a service extends.
    fn base_file(&mut self, path: &Path, variables: &Variables) -> Result<Rc<[Part]>, Flaw> {
        if let Some(parts) = self.bases.get(path) {
            return Ok(parts.clone());
        }
        let directory = path.parent().map(Path::to_owned).unwrap_or_default();
        let context = Context { directory, variables: variables.clone() };
        let parts: Rc<[Part]> = self.parts(path, &context)?.into();
        self.bases.insert(path.to_owned(), parts.clone());
        Ok(parts)
    }

    /// Returns a service with everything that it extends. `chain`: services that extend it.
    fn extended(
        &mut self,
        part: &Part,
        name: &str,
        chain: &mut Vec<(PathBuf, String)>,
    ) -> Result<Value, Flaw> {
        let at = chain.first().map_or(name, |(_, first)| first);
        let at = format!("/services/{at}/extends");
        let service = part.fields.get("services").and_then(|it| it.get(name));
        let Some(mut service) = service.cloned() else {
            let error = format!("{} has no service {name}", part.path.display());
            return Err(Flaw::new(at, error));
        };
        let extends = service.as_object_mut().and_then(|it| it.remove("extends"));
        let Some(extends) = extends else {
            return Ok(service);
        };
        let id = (part.path.clone(), name.to_owned());
        if chain.len() > DEPTH_MAX {
            return Err(Flaw::new(
                at,
                format!("services extend each other more than {DEPTH_MAX} levels deep"),
            ));
        }
        if chain.contains(&id) {
            return Err(Flaw::new(at, "the service extends itself"));
        }
        if chain.is_empty() {
            self.check_keys(&extends, &["service", "file"], &at);
        }
        chain.push(id);
        let Some(base) = extends["service"].as_str() else {
            return Err(Flaw::new(at, "expected the name of a service"));
        };
        let earlier = match extends["file"].as_str() {
            None => self.extended(part, base, chain)?,
            Some(file) => {
                let path = part.context.directory.join(file);
                let parts = self.base_file(&path, &part.context.variables)?;
                let has = |part: &&Part| {
                    let services = part.fields.get("services");
                    services.is_some_and(|services| services.get(base).is_some())
                };
                let missing =
                    || Flaw::new(&at, format!("{} has no service {base}", path.display()));
                let other = parts.iter().rfind(has).ok_or_else(missing)?;
                self.extended(other, base, chain)?
            }
        };
        let mut earlier = fields_of(earlier);
        let own =
            |place: &&Vec<String>| place.starts_with(&["services".to_owned(), name.to_owned()]);
        for place in part.replaced.iter().filter(own) {
            remove(&mut earlier, &place[2..]);
        }
        let mut place = vec!["services".to_owned(), name.to_owned()];
        merge(earlier.into(), service, &mut place)
    }
}

/// Gives values to the variables that an included project only names, since the including one does not read its `.env`.
fn resolve_named_variables(project: &mut Fields, variables: &Variables) {
    for (section, items) in project {
        for item in items.as_object_mut().into_iter().flat_map(Fields::values_mut) {
            match item.get_mut("environment") {
                Some(Value::Object(pairs)) => {
                    for (name, value) in pairs.iter_mut().filter(|(_, value)| value.is_null()) {
                        *value = variables.get(name).cloned().into();
                    }
                }
                Some(Value::String(name)) if section != "services" => {
                    if let Some(value) = variables.get(name.as_str()) {
                        item[VALUE] = value.as_str().into();
                    }
                }
                Some(_) | None => {}
            }
        }
    }
}

/// Gives the builds of an included project its directory as their default context, and its variables as their
/// arguments.
fn resolve_builds(project: &mut Fields, context: &Context) {
    let services = project.get_mut("services").and_then(Value::as_object_mut);
    let services = services.into_iter().flat_map(Fields::values_mut);
    for build in services.filter_map(|it| it.get_mut("build")?.as_object_mut()) {
        build.entry("context").or_insert_with(|| context.directory.display().to_string().into());
        let arguments = build.get_mut("args").and_then(Value::as_object_mut);
        for (name, value) in arguments.into_iter().flatten().filter(|(_, it)| it.is_null()) {
            *value = context.variables.get(name).cloned().into();
        }
    }
}

fn paths_of(include: &Value, name: &str) -> Vec<PathBuf> {
    let paths = include.get(name).map(|paths| texts(paths, ""));
    let paths = paths.and_then(Result::ok).unwrap_or_default();
    paths.into_iter().map(PathBuf::from).collect()
}

fn fields_of(value: Value) -> Fields {
    match value {
        Value::Object(fields) => fields,
        _ => Fields::new(),
    }
}

/// Adds the name of the file to an error.
fn in_file(path: &Path, flaw: Flaw) -> Flaw {
    let file = path.file_name().unwrap_or(path.as_os_str());
    let file = file.to_string_lossy();
    match flaw.path.as_str() {
        "/" => Flaw::new("/", format!("{file}: {}", flaw.error)),
        path => Flaw::new(path, format!("{} ({file})", flaw.error)),
    }
}
