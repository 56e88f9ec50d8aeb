//! Variables and labels of a service, with those of its `env_file` and `label_file`.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::super::env_files;
use super::super::loading::{Files, VALUE, Variables, read_text};
use super::super::values::{Fields, flag, text_of};
use super::Project;
use crate::app::Flaw;

impl Project {
    /// Returns the variables of a service: `environment` over the files of `env_file`, of which the last one wins. A
    /// file can refer to the variables of the project, of `environment` and of earlier lines and files, in this order.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub(in super::super) fn environment(
        &self,
        name: &str,
        service: &Fields,
        files: &dyn Files,
        warnings: &mut Vec<Flaw>,
    ) -> Result<Variables, Flaw> {
        let of_project = |name: &str| self.variables.get(name).cloned();
        let own = service.get("environment").and_then(Value::as_object);
        let known = |name: &str| of_project(name).or_else(|| text_of(own?.get(name)?));
        let mut all = Variables::new();
        each_file(name, service, "env_file", files, warnings, &mut |file, text| match file
            .get("format")
            .and_then(Value::as_str)
        {
            None | Some("" | "dotenv") => env_files::parse_into(text, &known, &mut all),
            Some("raw") => env_files::parse_raw(text, &known).map(|found| {
                all.extend(found);
                BTreeSet::new()
            }),
            Some(other) => Err(format!("unknown format {other}: expected raw, or none")),
        })?;
        for (name, value) in own.into_iter().flatten() {
            match text_of(value).or_else(|| of_project(name)) {
                Some(value) => drop(all.insert(name.clone(), value)),
                None => drop(all.remove(name)), // not set here, so not in the container
            }
        }
        Ok(all)
    }

    /// Returns the labels in the `label_file` of a service. A file can refer to the labels of earlier files, and to the
    /// variables of the project.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub(in super::super) fn labels_of_files(
        &self,
        name: &str,
        service: &Fields,
        files: &dyn Files,
        warnings: &mut Vec<Flaw>,
    ) -> Result<Variables, Flaw> {
        let mut all = Variables::new();
        each_file(name, service, "label_file", files, warnings, &mut |_, text| {
            let known = |name: &str| all.get(name).or(self.variables.get(name)).cloned();
            let mut found = Variables::new();
            let unset = env_files::parse_into(text, &known, &mut found)?;
            all.extend(found);
            Ok(unset)
        })?;
        Ok(all)
    }

    /// Returns the project as `config` prints it: with its name, and with the content of `env_file` and `label_file` in
    /// `environment` and `labels`. Adds the warnings about these files to `warnings`.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn resolved(&self, files: &dyn Files, warnings: &mut Vec<Flaw>) -> Result<Value, Flaw> {
        let mut content = Value::Object(self.content.clone());
        content["name"] = self.name.as_str().into();
        for (name, service) in self.services() {
            let Some(mut service) = service.as_object().cloned() else {
                continue;
            };
            let environment = self.environment(name, &service, files, warnings)?;
            let mut labels = self.labels_of_files(name, &service, files, warnings)?;
            labels.retain(|label, _| service.get("labels").and_then(|it| it.get(label)).is_none());
            for (key, pairs) in [("environment", environment), ("labels", labels)] {
                for (name, value) in pairs {
                    service.entry(key).or_insert(Value::Null)[name] = value.into();
                }
            }
            service.remove("env_file");
            service.remove("label_file");
            content["services"][name] = service.into();
        }
        for section in ["secrets", "configs"] {
            let items = content.get_mut(section).and_then(Value::as_object_mut);
            let items = items.into_iter().flat_map(Fields::values_mut);
            for item in items.filter_map(Value::as_object_mut) {
                item.remove(VALUE);
            }
        }
        Ok(content)
    }
}

/// Parser of a file. It takes the file's entry in the list, and its text. It returns the variables that are used but
/// not set.
type Parse<'a> = &'a mut dyn FnMut(&Value, &str) -> Result<BTreeSet<String>, String>;

/// Calls `parse` for each file that a service lists under `key`, except for optional files that do not exist.
fn each_file(
    name: &str,
    service: &Fields,
    key: &str,
    files: &dyn Files,
    warnings: &mut Vec<Flaw>,
    parse: Parse<'_>,
) -> Result<(), Flaw> {
    let at = format!("/services/{name}/{key}");
    let listed = service.get(key).and_then(Value::as_array);
    for file in listed.into_iter().flatten() {
        let path = Path::new(file["path"].as_str().unwrap_or_default());
        let is_required = file.get("required").map_or(Ok(true), |it| flag(it, &at))?;
        if !is_required && !files.exists(path) {
            continue;
        }
        let text = read_text(files, path).map_err(|error| Flaw::new(&at, error))?;
        let named = |error| Flaw::new(&at, format!("{}: {error}", path.display()));
        let unset = parse(file, &text).map_err(named)?;
        warnings.extend(unset.iter().map(|name| env_files::unset_warning(&at, path, name)));
    }
    Ok(())
}
