//! Parses the URI of a file: its source, its name in the sandbox, and its digest.

use std::path::{Component, Path, PathBuf};

use images::Digest;
use types::{UploadDigest, Uri};

use super::FetchError;

/// Source of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    Http(String),
    File(PathBuf),
    /// An upload with this name. The agent downloads it.
    Upload(String),
}

/// A parsed URI.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) source: Source,
    /// Path in the sandbox.
    pub(super) target: PathBuf,
    /// Expected digest. `None`: anything is accepted.
    pub(super) digest: Option<Digest>,
}

impl Item {
    /// Parses a URI. Relative paths start at `home`.
    pub(super) fn of(uri: &Uri, home: Option<&Path>) -> Result<Item, FetchError> {
        let (source, digest) = match UploadDigest::split(&uri.value) {
            Some((_, name)) => (Source::Upload(name.to_owned()), None),
            None => {
                let (value, digest) = split(&uri.value)?;
                (source(value, home)?, digest)
            }
        };
        let target = target(uri, &source)?;
        Ok(Item { source, target, digest })
    }
}

/// Splits the digest from a URI that ends with `#sha256=` and digits, as in Python package indexes.
/// Fragments are never sent to a server, so this works with any URL.
fn split(value: &str) -> Result<(&str, Option<Digest>), FetchError> {
    let parts = value.rsplit_once('#');
    let digest = parts.and_then(|(rest, fragment)| {
        let (algorithm, digits) = fragment.split_once('=')?;
        Some((rest, fragment, Digest::from_parts(algorithm, digits)?))
    });
    match digest {
        Some((rest, _, Ok(digest))) => Ok((rest, Some(digest))),
        Some((_, fragment, Err(_))) => Err(FetchError::Digest(fragment.to_owned())),
        None => Ok((value, None)),
    }
}

fn source(value: &str, home: Option<&Path>) -> Result<Source, FetchError> {
    let scheme = value.split_once("://").map(|(scheme, _)| scheme);
    let path = match scheme.map(str::to_ascii_lowercase).as_deref() {
        Some("http" | "https") => return Ok(Source::Http(value.to_owned())),
        Some("file") => {
            let path = &value["file://".len()..];
            let path = path.strip_prefix("localhost").unwrap_or(path);
            match path.starts_with('/') {
                true => path,
                false => return Err(FetchError::Host(value.to_owned())),
            }
        }
        Some(_) => return Err(FetchError::Scheme(value.to_owned())),
        None => value,
    };
    match (path.starts_with('/'), home) {
        (true, _) => Ok(Source::File(PathBuf::from(path))),
        (false, Some(home)) => Ok(Source::File(home.join(path))),
        (false, None) => Err(FetchError::Homeless(value.to_owned())),
    }
}

fn target(uri: &Uri, source: &Source) -> Result<PathBuf, FetchError> {
    if let Some(output) = uri.output_file.as_deref().filter(|name| !name.is_empty()) {
        let path = Path::new(output);
        let plain = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
        return match path.components().all(plain) && path.file_name().is_some() {
            true => Ok(path.to_owned()),
            false => Err(FetchError::Outside(output.to_owned())),
        };
    }
    let path = match source {
        Source::Http(url) => {
            let end = url.find(['?', '#']).unwrap_or(url.len());
            let path = url[..end].split_once("://").map_or("", |(_, rest)| rest);
            path.split_once('/').map_or("", |(_, path)| path)
        }
        Source::File(path) => path.to_str().unwrap_or_default(),
        Source::Upload(name) => name,
    };
    let name = path.trim_end_matches('/').rsplit('/').next();
    match name.filter(|name| !matches!(*name, "" | "." | "..")) {
        Some(name) => Ok(PathBuf::from(name)),
        None => Err(FetchError::Nameless(uri.value.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(uri: &Uri) -> Result<Item, FetchError> {
        Item::of(uri, None)
    }

    fn uri(value: &str) -> Uri {
        Uri { value: value.to_owned(), ..Uri::default() }
    }

    #[test]
    fn fetched_file_is_named_after_uri_or_output_file() {
        for (value, name) in [
            ("http://a.example/b/c.tgz?x=/d#e", "c.tgz"),
            ("HTTPS://a.example/b/", "b"),
            ("file:///b/c", "c"),
            ("/b/c", "c"),
        ] {
            assert_eq!(item(&uri(value)).unwrap().target, Path::new(name), "{value}");
        }
        for value in [
            "http://a.example",
            "http://a.example/?x",
            "ftp://a/b",
            "hdfs://a/b",
            "b/c",
            "file://b",
        ] {
            assert!(item(&uri(value)).is_err(), "{value}");
        }
        let named = |output: &str| Uri { output_file: Some(output.to_owned()), ..uri("/b/c") };
        assert_eq!(item(&named("d/e")).unwrap().target, Path::new("d/e"));
        for wrong in ["/d", "../d", "d/../../e", ".."] {
            assert!(item(&named(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_digest_is_cut_from_the_end_of_a_uri() {
        let digits = "0f".repeat(32);
        let value = format!("http://a/b#sha256={digits}");
        let (rest, digest) = split(&value).unwrap();
        assert_eq!(rest, "http://a/b");
        assert_eq!(digest.unwrap().digits(), digits);
        for other in ["/a#b", "/a#b=c", "http://a/b"] {
            assert_eq!(split(other).unwrap(), (other, None));
        }
        assert!(split("/a#sha256=12").is_err());
    }

    #[test]
    fn relative_uri_is_resolved_in_frameworks_home() {
        let found = Item::of(&uri("b/c.tgz"), Some(Path::new("/home"))).unwrap();
        assert_eq!(found.source, Source::File(PathBuf::from("/home/b/c.tgz")));
        assert_eq!(found.target, Path::new("c.tgz"));
    }
}
