//! Removes secrets from texts before they enter a support bundle.
//!
//! Settings are removed unless they are known to be harmless. In all other texts, the secrets of
//! this machine are searched for by their value.

use std::borrow::Cow;
use std::fs;
use std::path::Path;

use libproc::security::Keys;
use serde_json::Value as Json;
use small_code::SortIndirect;
use text_file::settings::Setting;

use crate::setting_names::Names;

/// Replaces a secret.
pub(super) const REMOVED: &str = "(removed)";
/// Settings whose values may contain secrets, unless they are paths.
const PRIVATE: [&str; 6] = ["CREDENTIAL", "DOCKER_CONFIG", "ENVIRONMENT", "KEY", "SECRET", "TOKEN"];
/// Minimum length of a secret to search for. Shorter ones would match ordinary words.
const SECRET_MIN: usize = 8;
/// Maximum size of a file with secrets, in bytes.
const FILE_MAX: u64 = 1 << 20;
/// Log levels whose messages may contain whole requests, with the environment of tasks.
const DETAILED: [&str; 2] = ["DEBUG", "TRACE"];
/// All other log levels.
const USUAL: [&str; 3] = ["ERROR", "WARN", "INFO"];

/// The secrets of this machine.
#[derive(Debug, Default)]
pub(super) struct Redactor {
    secrets: Vec<String>,
}

impl Redactor {
    /// Reads the secrets in a file: a shared secret with its HTTP token, a private key, or the
    /// credentials of HTTP clients. Files that cannot be read contribute nothing.
    pub(super) fn learn(&mut self, path: &Path) {
        let size = fs::metadata(path).map_or(0, |file| file.len());
        let Some(text) = (size <= FILE_MAX).then(|| fs::read_to_string(path).ok()).flatten() else {
            return;
        };
        if let Ok(keys) = Keys::from_files(&[path]) {
            self.secrets.push(keys.http_token());
        }
        match serde_json::from_str::<Json>(&text) {
            Ok(Json::Object(json)) => self.learn_json(&Json::Object(json)),
            Ok(_) | Err(_) => {
                let lines = text.lines().filter(|line| !line.starts_with("-----"));
                // Credentials may be a line with a name and a secret.
                let words = lines.flat_map(str::split_whitespace);
                self.secrets.extend(words.map(str::to_owned));
            }
        }
        self.secrets.retain(|secret| secret.len() >= SECRET_MIN);
        self.secrets.sort_indirect_by_key(|secret| std::cmp::Reverse(secret.len()));
        self.secrets.dedup();
    }

    /// Reads the files that a private setting names.
    pub(super) fn learn_setting(&mut self, name: &str, value: &str) {
        if is_private(name) {
            let paths = value.split(',').map(|path| path.trim_start_matches("file://"));
            for path in paths.filter(|path| path.starts_with('/')) {
                self.learn(Path::new(path));
            }
        }
    }

    fn learn_json(&mut self, json: &Json) {
        match json {
            Json::Object(fields) => {
                for (name, value) in fields {
                    match value.as_str() {
                        Some(text) if is_private(name) => self.secrets.push(text.to_owned()),
                        _ => self.learn_json(value),
                    }
                }
            }
            Json::Array(items) => items.iter().for_each(|item| self.learn_json(item)),
            _ => {}
        }
    }

    /// Removes known secrets, passwords and parameters in URLs, and HTTP tokens.
    pub(super) fn text(&self, text: &str) -> String {
        let mut text = Cow::Borrowed(text);
        for secret in &self.secrets {
            if text.contains(secret.as_str()) {
                text = Cow::Owned(text.replace(secret.as_str(), REMOVED));
            }
        }
        let lines = text.split_inclusive('\n').map(without_credentials);
        lines.collect()
    }

    /// Removes secrets from the end of a log, and messages that may contain the environment of
    /// tasks.
    pub(super) fn log(&self, text: &str) -> String {
        let mut kept = String::new();
        let mut keep = true;
        for line in text.split_inclusive('\n') {
            // Lines without a level continue the message before them.
            keep = level_is_usual(line).unwrap_or(keep);
            if keep {
                kept.push_str(line);
            }
        }
        self.text(&kept)
    }

    /// Returns the lines of a settings file, with values that are known to be harmless.
    pub(super) fn settings(&self, settings: &[Setting], names: &Names) -> String {
        let line = |setting: &Setting| {
            let Setting { name, value, line } = setting;
            let is_path = value.starts_with('/') || value.starts_with("file://");
            let is_known = names.has(name) && (is_path || !is_private(name));
            let value = if is_known { value.as_str() } else { REMOVED };
            format!("{line}: {name}={value}\n")
        };
        self.text(&settings.iter().map(line).collect::<String>())
    }
}

/// Returns whether the value of a setting or field with this name may be secret.
fn is_private(name: &str) -> bool {
    let name = name.to_uppercase();
    PRIVATE.iter().any(|word| name.contains(word)) || name.contains("PASSWORD")
}

/// Returns whether a line of a log has a level below debug. `None`: it has no level.
fn level_is_usual(line: &str) -> Option<bool> {
    let start: String = line.chars().take(200).collect();
    let has = |level: &&str| {
        start.contains(&format!(" {level} ")) || start.contains(&format!("\"level\":\"{level}\""))
    };
    if start.contains(" systemd[") {
        return Some(true); // the journal also has what systemd reports about the unit
    }
    let detailed = DETAILED.iter().any(has);
    (detailed || USUAL.iter().any(has)).then_some(!detailed)
}

/// Removes the parts of a line that carry credentials: `user:password@` and parameters in URLs, and
/// the values of `Authorization` headers.
pub(crate) fn without_credentials(line: &str) -> String {
    let mut rest = line;
    let mut kept = String::new();
    while let Some(at) = rest.find("://") {
        let (before, url) = rest.split_at(at + 3);
        kept.push_str(before);
        let is_end = |c: char| c.is_whitespace() || "\"'`<>".contains(c);
        let (url, behind) = url.split_at(url.find(is_end).unwrap_or(url.len()));
        let host = url.split(['/', '?']).next().unwrap_or_default();
        let url = match host.rsplit_once('@') {
            Some((user, _)) => {
                kept.push_str(REMOVED);
                &url[user.len()..]
            }
            None => url,
        };
        match url.split_once('?') {
            Some((path, _)) => kept.extend([path, "?", REMOVED]),
            None => kept.push_str(url),
        }
        rest = behind;
    }
    kept.push_str(rest);
    for scheme in ["Bearer ", "Basic "] {
        if let Some((before, behind)) = kept.split_once(scheme) {
            let token = behind.find(|c: char| c.is_whitespace() || c == '"');
            let behind = &behind[token.unwrap_or(behind.len())..];
            kept = [before, scheme, REMOVED, behind].concat();
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn secrets_are_removed_by_value() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        let secret = "0123456789abcdef0123456789abcdef";
        let mut redactor = Redactor::default();
        redactor.learn(&write("key", &format!("{secret}\n")));
        redactor.learn(&write("pem", "-----BEGIN KEY-----\nMIIBsecretpart\n-----END KEY-----\n"));
        let json = r#"{"credentials": [{"principal": "alice-cooper", "secret": "wonderland"}]}"#;
        redactor.learn(&write("json", json));
        let token = Keys::from_bytes(&[secret]).unwrap().http_token();
        let text = format!("a {secret} b {token} c MIIBsecretpart d wonderland e alice-cooper");
        let is = "a (removed) b (removed) c (removed) d (removed) e alice-cooper";
        assert_eq!(redactor.text(&text), is);
    }

    #[test]
    fn credentials_in_urls_and_headers_are_removed() {
        let redactor = Redactor::default();
        for (text, is) in [
            ("at zk://u:pw@h:1/x, y", "at zk://(removed)@h:1/x, y"),
            ("\"http://h/f?sig=abc\" and", "\"http://h/f?(removed)\" and"),
            ("http://h/a@b http://h2", "http://h/a@b http://h2"),
            ("authorization: Bearer abc.def\n", "authorization: Bearer (removed)\n"),
        ] {
            assert_eq!(redactor.text(text), is);
        }
    }

    #[test]
    fn settings_show_harmless_values_only() {
        let text = "MESOS_IP=10.0.0.1\nTEPUI_SECRET_FILE=/etc/key\nMESOS_DOCKER_CONFIG={\"auths\":1}\n\
                    MESOS_EXECUTOR_ENVIRONMENT_VARIABLES={\"A\":\"b\"}\nAWS_REGION=eu\n";
        let content = text_file::settings::parse(text);
        let shown = Redactor::default().settings(&content.settings, &Names::new(&Cli::command()));
        let is = "1: MESOS_IP=10.0.0.1\n2: TEPUI_SECRET_FILE=/etc/key\n\
                  3: MESOS_DOCKER_CONFIG=(removed)\n\
                  4: MESOS_EXECUTOR_ENVIRONMENT_VARIABLES=(removed)\n5: AWS_REGION=(removed)\n";
        assert_eq!(shown, is);
    }

    #[test]
    fn detailed_log_messages_are_left_out() {
        let log = "T  INFO a: b\nT DEBUG a: env={A=1}\n  A=2\nT  WARN a: c\n  more\n\
                   {\"level\":\"TRACE\",\"message\":\"A=3\"}\n{\"level\":\"INFO\"}\n";
        let kept = Redactor::default().log(log);
        assert_eq!(kept, "T  INFO a: b\nT  WARN a: c\n  more\n{\"level\":\"INFO\"}\n");
    }
}
