//! Converts the short forms of a Compose file to the long ones, and relative paths to absolute ones, so that files can
//! be merged.

mod words;

use std::path::{Component, Path, PathBuf};

use serde_json::{Value, json};

use super::budget::Budget;
use super::builds::is_remote;
use super::merging::unique;
use super::ports;
use super::values::{Fields, flag, named, object, pairs, text, texts};
use crate::app::Flaw;

/// Lists of a service in which a later item replaces an earlier one, also within one file.
const UNIQUE: [&str; 14] = [
    "cap_add",
    "cap_drop",
    "configs",
    "dns",
    "dns_opt",
    "dns_search",
    "env_file",
    "expose",
    "links",
    "ports",
    "profiles",
    "secrets",
    "tmpfs",
    "volumes",
];

/// Where relative paths start.
#[derive(Debug, Clone, Copy)]
pub(super) struct Base<'a> {
    pub(super) directory: &'a Path,
    /// Directory that `~` stands for.
    pub(super) home: Option<&'a str>,
    pub(super) budget: &'a Budget,
}

impl Base<'_> {
    /// Returns the absolute path for a text.
    pub(super) fn path(&self, text: &str) -> PathBuf {
        let path = match (self.home, text.strip_prefix('~')) {
            (Some(home), Some(rest)) if rest.is_empty() || rest.starts_with('/') => {
                Path::new(home).join(rest.trim_start_matches('/'))
            }
            _ => self.directory.join(text),
        };
        let mut plain = PathBuf::new();
        for part in path.components() {
            match part {
                Component::CurDir => {}
                Component::ParentDir => drop(plain.pop()),
                part => plain.push(part),
            }
        }
        plain
    }

    fn path_value(&self, value: &Value, at: &str) -> Result<Value, Flaw> {
        let text = text(value, at)?;
        if self.home.is_none() && (text == "~" || text.starts_with("~/")) {
            let error = "~ is your home directory, which is unknown: set HOME, or use another path";
            return Err(Flaw::new(at, error));
        }
        Ok(json!(self.path(&text)))
    }

    /// Converts a whole file.
    ///
    /// # Errors
    /// Returns the first value with an invalid form.
    pub(super) fn convert(&self, file: &mut Fields) -> Result<(), Flaw> {
        for (section, value) in file.iter_mut() {
            let at = format!("/{section}");
            let items = match section.as_str() {
                "include" => {
                    *value = self.includes(value, &at)?;
                    continue;
                }
                "services" | "volumes" | "networks" | "secrets" | "configs" => {
                    let items = object(value.take(), &at)?;
                    *value = Value::Object(items);
                    value.as_object_mut()
                }
                _ => continue,
            };
            for (name, item) in items.into_iter().flatten() {
                let at = format!("{at}/{name}");
                let mut fields = object(item.take(), &at)?;
                for (key, value) in &mut fields {
                    let at = format!("{at}/{key}");
                    let old = value.take();
                    *value = match section.as_str() {
                        _ if old.is_null() => old,
                        "services" => self.of_service(key, old, &at)?,
                        "secrets" | "configs" if key == "file" => self.path_value(&old, &at)?,
                        _ if key == "labels" => pairs(old, &json!(""), &at)?,
                        _ => old,
                    };
                }
                *item = Value::Object(fields);
            }
        }
        Ok(())
    }

    /// Converts a field of a service.
    fn of_service(&self, key: &str, value: Value, at: &str) -> Result<Value, Flaw> {
        let long = match key {
            "command" | "entrypoint" => json!(words(&value, at)?),
            "environment" => pairs(value, &Value::Null, at)?,
            "labels" | "annotations" | "sysctls" => pairs(value, &json!(""), at)?,
            "dns" | "dns_search" | "dns_opt" | "tmpfs" | "expose" | "links" | "profiles" => {
                json!(texts(&value, at)?)
            }
            "extra_hosts" => hosts(value, at)?,
            "env_file" | "label_file" => self.files(&value, at)?,
            "depends_on" => {
                let usual = json!({"condition": "service_started", "required": true});
                let mut needs = named(value, &usual, at)?;
                for (name, need) in needs.as_object_mut().into_iter().flatten() {
                    if let Some(required) = need.get_mut("required").filter(|it| !it.is_null()) {
                        *required = json!(flag(required, &format!("{at}/{name}/required"))?);
                    }
                }
                needs
            }
            "networks" | "models" => named(value, &Value::Null, at)?,
            "configs" | "secrets" => sources(&value, at)?,
            "ports" => ports::long_forms(&value, at, self.budget)?,
            "volumes" => self.mounts(&value, at)?,
            "build" => self.build(value, at)?,
            "extends" if value.is_string() => json!({"service": value}),
            "gpus" if value == "all" => json!([{"count": "all"}]),
            "healthcheck" => {
                let mut check = object(value, at)?;
                if let Some(Value::String(line)) = check.get("test") {
                    let test = json!(["CMD-SHELL", line]);
                    check.insert("test".to_owned(), test);
                }
                check.into()
            }
            "deploy" => {
                let mut deploy = object(value, at)?;
                if let Some(labels) = deploy.get_mut("labels") {
                    *labels = pairs(labels.take(), &json!(""), &format!("{at}/labels"))?;
                }
                deploy.into()
            }
            _ => value,
        };
        Ok(match long {
            Value::Array(items) if UNIQUE.contains(&key) => unique(key, items.into_iter()),
            long => long,
        })
    }

    /// Converts a `build` to the long form. Its paths start at the file that has them.
    fn build(&self, value: Value, at: &str) -> Result<Value, Flaw> {
        let long = if value.is_string() { json!({"context": value}) } else { value };
        let mut build = object(long, at)?;
        let context = |value: &Value, at: &str| match value.as_str() {
            Some(text) if is_remote(text) => Ok(value.clone()),
            _ => self.path_value(value, at),
        };
        for (key, value) in build.iter_mut().filter(|(_, value)| !value.is_null()) {
            let at = format!("{at}/{key}");
            match key.as_str() {
                "context" => *value = context(value, &at)?,
                "args" | "labels" => *value = pairs(value.take(), &Value::Null, &at)?,
                "secrets" => *value = sources(value, &at)?,
                "extra_hosts" => *value = hosts(value.take(), &at)?,
                "additional_contexts" => {
                    *value = pairs(value.take(), &Value::Null, &at)?;
                    for other in value.as_object_mut().into_iter().flat_map(Fields::values_mut) {
                        *other = context(other, &at)?;
                    }
                }
                _ => {}
            }
        }
        Ok(build.into())
    }

    fn includes(&self, value: &Value, at: &str) -> Result<Value, Flaw> {
        let Value::Array(items) = value else {
            return Err(Flaw::new(at, "expected a list of files"));
        };
        let include = |(place, item): (usize, &Value)| {
            let at = format!("{at}({place})");
            let mut fields = match item {
                Value::Object(fields) => fields.clone(),
                path => object(json!({"path": text(path, &at)?}), &at)?,
            };
            for name in ["path", "env_file"] {
                if let Some(value) = fields.get_mut(name) {
                    let paths = texts(value, &format!("{at}/{name}"))?;
                    if let Some(remote) = paths.iter().find(|path| path.contains("://")) {
                        let error = format!("download {remote}, and name the local file");
                        return Err(Flaw::new(format!("{at}/{name}"), error));
                    }
                    let paths = paths.into_iter();
                    *value = paths.map(|path| json!(self.path(&path))).collect();
                }
            }
            if let Some(directory) = fields.get_mut("project_directory") {
                *directory = self.path_value(directory, &at)?;
            }
            Ok(Value::Object(fields))
        };
        items.iter().enumerate().map(include).collect()
    }

    /// Converts a file, a list of files, or a list of objects with a path.
    fn files(&self, value: &Value, at: &str) -> Result<Value, Flaw> {
        let items = match value {
            Value::Array(items) => items.as_slice(),
            value => std::slice::from_ref(value),
        };
        let file = |(place, item): (usize, &Value)| {
            let at = format!("{at}({place})");
            let mut fields = match item {
                Value::Object(fields) => fields.clone(),
                path => object(json!({"path": path}), &at)?,
            };
            let path = fields.get("path").unwrap_or(&Value::Null);
            let path = self.path_value(path, &at)?;
            fields.insert("path".to_owned(), path);
            Ok(Value::Object(fields))
        };
        items.iter().enumerate().map(file).collect()
    }

    /// Converts mounts to the long form.
    fn mounts(&self, value: &Value, at: &str) -> Result<Value, Flaw> {
        let Value::Array(items) = value else {
            return Err(Flaw::new(at, "expected a list of volumes"));
        };
        let mount = |(place, item): (usize, &Value)| {
            let at = format!("{at}({place})");
            let mut mount = match item {
                Value::Object(fields) => fields.clone(),
                item => {
                    let text = text(item, &at)?;
                    let wrong =
                        "expected NAME:/path, ./path:/path or /path:/path, and options such as :ro";
                    short_mount(&text).ok_or_else(|| Flaw::new(&at, wrong))?
                }
            };
            if mount.get("type").is_some_and(|kind| kind == "bind")
                && let Some(source) = mount.get_mut("source")
            {
                *source = self.path_value(source, &format!("{at}/source"))?;
            }
            if let Some(read_only) = mount.get_mut("read_only") {
                *read_only = json!(flag(read_only, &format!("{at}/read_only"))?);
            }
            let mode = mount.get_mut("tmpfs").and_then(|it| it.get_mut("mode"));
            if let Some(mode) = mode.filter(|mode| mode.is_string()) {
                *mode = json!(file_mode(mode, &format!("{at}/tmpfs/mode"))?);
            }
            let target = mount.get("target").and_then(Value::as_str);
            let Some(target) = target.filter(|path| path.starts_with('/')) else {
                let text = "expected an absolute path in the container";
                return Err(Flaw::new(format!("{at}/target"), text));
            };
            let target = json!(self.path(target));
            mount.insert("target".to_owned(), target);
            Ok(Value::Object(mount))
        };
        items.iter().enumerate().map(mount).collect()
    }
}

/// Parses permissions that are written as a text, as those from a variable are. A leading zero means octal, as in YAML.
pub(super) fn file_mode(value: &Value, at: &str) -> Result<u32, Flaw> {
    let text = text(value, at)?;
    let radix = if text.starts_with('0') { 8 } else { 10 };
    u32::from_str_radix(&text, radix)
        .map_err(|_| Flaw::new(at, "expected permissions such as 0755"))
}

/// Parses `[SOURCE:]TARGET[:OPTIONS]`. `None`: it has another form.
fn short_mount(text: &str) -> Option<Fields> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts[..] {
        [target] => (None, target, ""),
        [source, target] => (Some(source), target, ""),
        [source, target, options] => (Some(source), target, options),
        _ => return None,
    };
    if target.is_empty() || source.is_some_and(str::is_empty) {
        return None;
    }
    let is_path = source.is_some_and(|source| source.starts_with(['.', '/', '~']));
    let kind = if is_path { "bind" } else { "volume" };
    let mut mount = Fields::new();
    mount.insert("type".to_owned(), json!(kind));
    mount.insert("target".to_owned(), json!(target));
    mount.extend(source.map(|source| ("source".to_owned(), json!(source))));
    for option in options.split(',') {
        let mut set = |group: &str, key: &str, value: &str| {
            mount.entry(group).or_insert_with(|| json!({}))[key] = json!(value);
        };
        match option {
            "ro" => drop(mount.insert("read_only".to_owned(), json!(true))),
            "rw" => drop(mount.remove("read_only")),
            "nocopy" => drop(mount.insert("volume".to_owned(), json!({"nocopy": true}))),
            "z" | "Z" => set("bind", "selinux", option),
            "shared" | "slave" | "private" | "rshared" | "rslave" | "rprivate" => {
                set("bind", "propagation", option);
            }
            "cached" | "delegated" | "consistent" => {
                mount.insert("consistency".to_owned(), json!(option));
            }
            "" => {}
            // Docker accepts all words. The check of the keys reports this one.
            _ => drop(mount.insert("option".to_owned(), json!(option))),
        }
    }
    Some(mount)
}

/// Returns a command as words. A text is split, but not run by a shell.
fn words(value: &Value, at: &str) -> Result<Vec<String>, Flaw> {
    match value {
        Value::String(line) => {
            words::split(line).ok_or_else(|| Flaw::new(at, "a quote is not closed"))
        }
        value => texts(value, at),
    }
}

/// Returns hosts as a list of `NAME=ADDRESS`.
fn hosts(value: Value, at: &str) -> Result<Value, Flaw> {
    let Value::Object(hosts) = value else {
        let hosts = texts(&value, at)?.into_iter();
        return Ok(hosts.map(|host| json!(host)).collect());
    };
    let mut all = Vec::new();
    for (name, addresses) in hosts {
        let addresses = texts(&addresses, &format!("{at}/{name}"))?.into_iter();
        all.extend(addresses.map(|address| json!(format!("{name}={address}"))));
    }
    Ok(all.into())
}

/// Returns references to secrets or configs in the long form.
fn sources(value: &Value, at: &str) -> Result<Value, Flaw> {
    let Value::Array(items) = value else {
        return Err(Flaw::new(at, "expected a list of names"));
    };
    let source = |(place, item): (usize, &Value)| match item {
        Value::Object(_) => Ok(item.clone()),
        item => Ok(json!({"source": text(item, &format!("{at}({place})"))?})),
    };
    items.iter().enumerate().map(source).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(service: Value) -> Result<Value, String> {
        let base = Base {
            directory: Path::new("/project"),
            home: Some("/home/me"),
            budget: &Budget::default(),
        };
        let mut file = json!({"services": {"web": service}});
        let fields = file.as_object_mut().unwrap();
        base.convert(fields).map_err(|flaw| flaw.path)?;
        Ok(file["services"]["web"].take())
    }

    #[test]
    fn short_forms_become_long_ones() {
        let short = json!({
            "command": "serve --name 'a b'", "entrypoint": ["/run"], "build": ".", "extends": "base",
            "env_file": ".env", "depends_on": ["db"], "networks": ["front"], "secrets": ["key"],
            "extra_hosts": {"db": ["1.1.1.1", "::1"]}, "healthcheck": {"test": "true"}, "labels": ["a"],
        });
        let long = json!({
            "command": ["serve", "--name", "a b"], "entrypoint": ["/run"], "build": {"context": "/project"},
            "extends": {"service": "base"}, "env_file": [{"path": "/project/.env"}],
            "depends_on": {"db": {"condition": "service_started", "required": true}},
            "networks": {"front": null}, "secrets": [{"source": "key"}],
            "extra_hosts": ["db=1.1.1.1", "db=::1"], "healthcheck": {"test": ["CMD-SHELL", "true"]},
            "labels": {"a": ""},
        });
        assert_eq!(converted(short).unwrap(), long);
        assert_eq!(converted(long.clone()).unwrap(), long, "long forms stay");
    }

    #[test]
    fn mounts_have_absolute_paths() {
        let mount =
            |text: &str| converted(json!({"volumes": [text]})).map(|it| it["volumes"][0].clone());
        let bind = |source: &str| json!({"type": "bind", "source": source, "target": "/a"});
        assert_eq!(mount("./data:/a").unwrap(), bind("/project/data"));
        assert_eq!(mount("../data/./x:/a/").unwrap(), bind("/data/x"));
        assert_eq!(mount("~/data:/a:rw").unwrap(), bind("/home/me/data"));
        let options = json!({"selinux": "z", "propagation": "rshared"});
        assert_eq!(mount("/a:/a:z,rshared").unwrap()["bind"], options);
        let volume = json!({"type": "volume", "source": "data", "target": "/a", "read_only": true});
        assert_eq!(mount("data:/a:ro").unwrap(), volume);
        assert_eq!(mount("/a").unwrap(), json!({"type": "volume", "target": "/a"}));
        for wrong in ["", ":/a", "data:", "a:b:c:d", "data:a"] {
            assert!(mount(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn wrong_forms_are_named() {
        for (service, path) in [
            (json!({"environment": {"A": {}}}), "/services/web/environment/A"),
            (json!({"command": "it's"}), "/services/web/command"),
            (json!({"ports": ["80", "x"]}), "/services/web/ports(1)"),
            (json!([]), "/services/web"),
        ] {
            assert_eq!(converted(service).unwrap_err(), path);
        }
    }
}
