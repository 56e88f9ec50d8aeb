//! Paths with an optional scheme and host: `hdfs://host:port/x`, `file:///x`, `/x`, `x`.

use std::fmt;
use std::str::FromStr;

/// A path and its file system. Prints as the user wrote it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Uri {
    /// The scheme in lower case. `None` for a plain path.
    pub(crate) scheme: Option<String>,
    /// Host and port. Empty if there are none.
    pub(crate) authority: String,
    /// The path without `.`, `..` and double slashes. Relative only if the user gave a plain
    /// relative path.
    pub(crate) path: String,
}

impl FromStr for Uri {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Uri, Self::Err> {
        let scheme = text.split_once(':').filter(|(scheme, rest)| {
            let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
            scheme.starts_with(|c: char| c.is_ascii_alphabetic())
                && scheme.chars().all(plain)
                && rest.starts_with('/')
        });
        let Some((scheme, rest)) = scheme else {
            let (scheme, authority, path) = (None, String::new(), normalized(text));
            return Ok(Uri { scheme, authority, path });
        };
        let (authority, path) = match rest.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => ("", rest),
        };
        Ok(Uri {
            scheme: Some(scheme.to_ascii_lowercase()),
            authority: authority.to_owned(),
            path: normalized(&format!("/{path}")),
        })
    }
}

impl fmt::Display for Uri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scheme) = &self.scheme {
            write!(f, "{scheme}://{}", self.authority)?;
        }
        f.write_str(if self.path.is_empty() { "." } else { &self.path })
    }
}

impl Uri {
    /// Returns another path on the same file system.
    pub(crate) fn with_path(&self, path: &str) -> Uri {
        Uri { path: normalized(path), ..self.clone() }
    }

    /// Returns the path of an entry of this directory.
    pub(crate) fn child(&self, name: &str) -> Uri {
        match self.path.as_str() {
            "" => self.with_path(name),
            path => self.with_path(&format!("{path}/{name}")),
        }
    }

    /// Returns the parent directory.
    pub(crate) fn parent(&self) -> Uri {
        match self.path.rsplit_once('/') {
            Some(("", _)) => self.with_path("/"),
            Some((parent, _)) => self.with_path(parent),
            None => self.with_path(""),
        }
    }

    /// Returns the last component of the path. Empty for the root.
    pub(crate) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// Removes `.`, `..` and double slashes. `..` stops at the root.
fn normalized(path: &str) -> String {
    let rooted = path.starts_with('/');
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            ".." if rooted => {}
            part => parts.push(part),
        }
    }
    format!("{}{}", if rooted { "/" } else { "" }, parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(text: &str) -> Uri {
        text.parse().unwrap()
    }

    #[test]
    fn paths_print_normalized() {
        for (named, printed) in [
            ("hdfs:///user/x/", "hdfs:///user/x"),
            ("HDFS://node:9000//a/./b", "hdfs://node:9000/a/b"),
            ("hdfs://node", "hdfs://node/"),
            ("file:/a/../b", "file:///b"),
            ("a/b/", "a/b"),
            ("/../../x", "/x"),
            ("../x", "../x"),
            ("C:x", "C:x"),
            (".", "."),
        ] {
            assert_eq!(uri(named).to_string(), printed, "{named}");
        }
    }

    #[test]
    fn parents_and_children_are_on_the_same_file_system() {
        let base = uri("hdfs://node:9000/a");
        assert_eq!(base.child("b").to_string(), "hdfs://node:9000/a/b");
        assert_eq!(base.parent().to_string(), "hdfs://node:9000/");
        assert_eq!(uri("x").parent().child("y").to_string(), "y");
        assert_eq!(uri("/").child("y").to_string(), "/y");
    }
}
