//! Image names, as for `docker pull`: `[registry/]repository[:tag][@digest]`.

use std::fmt;
use std::str::FromStr;

use crate::{Digest, ImageError};

/// Names of Docker's own registry.
pub(crate) const DOCKER: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];
/// Maximum length in bytes. Registries allow 255 for the repository alone.
const NAME_BYTES_MAX: usize = 512;

/// Name of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// Registry as `host` or `host:port`. `None`: the default registry.
    pub registry: Option<String>,
    /// Repository.
    pub repository: String,
    /// Tag; `latest` by default.
    pub tag: String,
    /// Digest, which takes precedence over the tag.
    pub digest: Option<Digest>,
}

impl Reference {
    /// Returns whether the image is in Docker's own registry.
    pub(crate) fn is_of_docker(&self) -> bool {
        let registry = self.registry.as_deref();
        registry.is_some_and(|registry| DOCKER.contains(&registry))
    }

    /// Returns the name as Docker displays it, without Docker's own registry.
    pub(crate) fn familiar(&self) -> String {
        match self.is_of_docker() {
            true => {
                let registry = None;
                Reference { registry, ..self.clone() }.to_string()
            }
            false => self.to_string(),
        }
    }
}

impl FromStr for Reference {
    type Err = ImageError;

    fn from_str(text: &str) -> Result<Reference, ImageError> {
        let wrong = || ImageError::Name(text.chars().take(NAME_BYTES_MAX).collect());
        if text.len() > NAME_BYTES_MAX {
            return Err(wrong());
        }
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest.parse()?)),
            None => (text, None),
        };
        let (registry, rest) = match rest.split_once('/') {
            Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => {
                (Some(host), rest)
            }
            _ => (None, rest),
        };
        let (repository, tag) = rest.rsplit_once(':').unwrap_or((rest, "latest"));
        let plain = |part: &str, other: &str| {
            let taken = |byte: u8| byte.is_ascii_alphanumeric() || other.as_bytes().contains(&byte);
            !part.is_empty() && part.bytes().all(taken) && !part.starts_with(['.', '-'])
        };
        let lower = !repository.bytes().any(|byte| byte.is_ascii_uppercase());
        let good = lower && repository.split('/').all(|part| plain(part, "._-"));
        let host = |host: &str| match host.split_once(':') {
            Some((host, port)) => plain(host, ".-") && port.parse::<u16>().is_ok(),
            None => plain(host, ".-"),
        };
        if !good || !plain(tag, "._-") || !registry.is_none_or(host) {
            return Err(wrong());
        }
        Ok(Reference {
            registry: registry.map(str::to_owned),
            repository: repository.to_owned(),
            tag: tag.to_owned(),
            digest,
        })
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(registry) = &self.registry {
            write!(f, "{registry}/")?;
        }
        write!(f, "{}:{}", self.repository, self.tag)?;
        match &self.digest {
            Some(digest) => write!(f, "@{digest}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_names_are_parsed_like_docker() {
        for (text, registry, repository, tag) in [
            ("busybox", None, "busybox", "latest"),
            ("library/redis:7", None, "library/redis", "7"),
            ("docker.io/a/b", Some("docker.io"), "a/b", "latest"),
            ("localhost/a", Some("localhost"), "a", "latest"),
            ("10.0.0.1:5000/a/b:1.0", Some("10.0.0.1:5000"), "a/b", "1.0"),
        ] {
            let read: Reference = text.parse().unwrap();
            let found = (read.registry.as_deref(), &*read.repository, &*read.tag);
            assert_eq!(found, (registry, repository, tag), "{text}");
            assert_eq!(read.to_string().parse::<Reference>().unwrap(), read);
        }
        let familiar = |text: &str| text.parse::<Reference>().unwrap().familiar();
        assert_eq!(familiar("docker.io/a/b:1"), "a/b:1");
        assert_eq!(familiar("quay.io/a/b"), "quay.io/a/b:latest");
        let digest = format!("a@sha256:{}", "0".repeat(64));
        assert!(digest.parse::<Reference>().unwrap().digest.is_some());
    }

    #[test]
    fn names_outside_the_directory_are_rejected() {
        for text in
            ["", "../a", "a/../b", "A", "a b", "a:", "a/", "/a", "a@sha256:1", "a?b", "a:../b"]
        {
            assert!(text.parse::<Reference>().is_err(), "{text}");
        }
    }
}
