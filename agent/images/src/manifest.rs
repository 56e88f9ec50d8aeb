//! Manifests and configs of images. The formats of OCI and Docker differ in little but the names of
//! types.

use std::collections::BTreeMap;

use containers::ImageHealthCheck;
use serde::{Deserialize, Serialize};

use crate::{Digest, ImageError};

/// Maximum number of layers. Overlayfs supports 500, and Docker creates at most 127.
pub const LAYERS_MAX: usize = 256;
/// Version of the first manifest format of Docker, which is not supported.
const SCHEMA_1: u32 = 1;

/// Refers to a blob by its digest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// Media type. Missing in archives of `docker save`.
    #[serde(default)]
    pub media_type: String,
    /// Digest of the blob.
    pub digest: Digest,
    /// Size in bytes.
    pub size: u64,
    /// Platform of the image. `None`: unknown.
    #[serde(default)]
    pub platform: Option<Platform>,
    /// Annotations. Archives store the names of images there.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

/// Platform of an image.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Platform {
    /// Architecture, as Go calls it: `amd64`.
    #[serde(default)]
    pub architecture: String,
    /// Operating system, as Go calls it: `linux`.
    #[serde(default)]
    pub os: String,
    /// Version of the architecture, as `v7`.
    #[serde(default)]
    pub variant: Option<String>,
}

/// A manifest: either of one image, or a list of images for several platforms.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// 2, except for images from before 2016.
    #[serde(default)]
    schema_version: u32,
    config: Option<Descriptor>,
    #[serde(default)]
    layers: Vec<Descriptor>,
    #[serde(default)]
    manifests: Vec<Descriptor>,
}

/// Content of a manifest.
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// An image: its config, and its layers from the lowest up.
    Image(Descriptor, Vec<Descriptor>),
    /// Images to choose from.
    List(Vec<Descriptor>),
}

/// Config of an image.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct Config {
    /// Default settings for containers.
    #[serde(default, deserialize_with = "null")]
    pub config: Run,
    /// Layers.
    pub rootfs: RootFs,
    /// Architecture, as Go calls it.
    #[serde(default)]
    pub architecture: String,
}

/// Default settings for containers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Run {
    /// Environment variables, as `NAME=value`.
    #[serde(default, deserialize_with = "null")]
    pub env: Vec<String>,
    /// First words of the command line.
    #[serde(default, deserialize_with = "null")]
    pub entrypoint: Vec<String>,
    /// Default arguments.
    #[serde(default, deserialize_with = "null")]
    pub cmd: Vec<String>,
    /// User; root if empty.
    #[serde(default, deserialize_with = "null")]
    pub user: String,
    /// Working directory; `/` if empty.
    #[serde(default, deserialize_with = "null")]
    pub working_dir: String,
    /// Stop signal, as `SIGINT` or a number; SIGTERM if empty.
    #[serde(default, deserialize_with = "null")]
    pub stop_signal: String,
    /// Directories for volumes, as keys.
    #[serde(default, deserialize_with = "null")]
    pub volumes: BTreeMap<String, serde_json::Value>,
    /// Exposed ports such as `80/tcp`, as keys.
    #[serde(default, deserialize_with = "null")]
    pub exposed_ports: BTreeMap<String, serde_json::Value>,
    /// Health check.
    #[serde(default, deserialize_with = "null")]
    pub healthcheck: ImageHealthCheck,
    /// Shell of the health check, if it is a line. Empty: `/bin/sh -c`.
    #[serde(default, deserialize_with = "null")]
    pub shell: Vec<String>,
}

impl Run {
    /// Returns the health check as a shell line. `None`: there is no check, or it contains a NUL character.
    pub fn health_line(&self) -> Option<String> {
        match self.healthcheck.test.as_slice() {
            [kind, line] if kind == "CMD-SHELL" && self.shell.is_empty() => Some(line.clone()),
            _ => {
                let words = self.healthcheck.words(&self.shell)?;
                shlex::try_join(words.iter().map(String::as_str)).ok()
            }
        }
    }
}

/// Layers of an image.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct RootFs {
    /// Digests of the uncompressed layers, from the lowest up.
    #[serde(default, deserialize_with = "null")]
    pub diff_ids: Vec<Digest>,
}

/// Reads `null` as empty, since programs in Go write it so.
fn null<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

impl Manifest {
    /// Parses a manifest.
    ///
    /// # Errors
    /// The manifest is invalid, or has too many layers.
    pub fn read(bytes: &[u8]) -> Result<Kind, ImageError> {
        let read: Manifest = serde_json::from_slice(bytes).map_err(ImageError::Manifest)?;
        let Manifest { schema_version, config, layers, manifests } = read;
        if schema_version == SCHEMA_1 {
            return Err(ImageError::Schema1);
        }
        match config {
            Some(config) if layers.len() <= LAYERS_MAX => Ok(Kind::Image(config, layers)),
            Some(_) => Err(ImageError::Layers(layers.len())),
            None if manifests.is_empty() => Err(ImageError::Empty),
            None => Ok(Kind::List(manifests)),
        }
    }
}

/// Chooses the image for an architecture from a list. Of several amd64 variants, this is the
/// oldest, as in Docker; for other architectures, it is the newest that this processor supports.
///
/// # Errors
/// No image supports this machine.
pub fn choose<'a>(
    list: &'a [Descriptor],
    architecture: &str,
) -> Result<&'a Descriptor, ImageError> {
    let ranked = list.iter().filter_map(|found| {
        let rank = match &found.platform {
            Some(platform) if !platform.os.is_empty() => platform.rank(architecture)?,
            Some(_) | None => 0,
        };
        Some((rank, found))
    });
    // The first of equals wins.
    let best = ranked.reduce(|best, next| if next.0 > best.0 { next } else { best });
    best.map(|(_, found)| found).ok_or_else(|| {
        let there = list.iter().filter_map(|found| found.platform.as_ref());
        let there = there.map(|platform| {
            let Platform { os, architecture, .. } = platform;
            let variant = platform.variant.iter().map(|variant| format!("/{variant}"));
            format!("{os}/{architecture}{}", variant.collect::<String>())
        });
        let there = there.take(LAYERS_MAX).collect::<Vec<_>>().join(", ");
        ImageError::Platform { wanted: format!("linux/{architecture}"), there }
    })
}

impl Platform {
    /// Returns how well an image fits the machine; higher is better. `None`: it does not run there.
    fn rank(&self, architecture: &str) -> Option<u32> {
        if self.os != "linux" || self.architecture != architecture {
            return None;
        }
        let named = self.variant.as_deref().filter(|text| !text.is_empty());
        let variant = match named {
            Some(text) => text.trim_start_matches('v').parse::<u32>().ok()?,
            None => match architecture {
                "arm" => 7,
                "arm64" => 8,
                _ => 1,
            },
        };
        let runs = variant <= variant_max(architecture);
        runs.then_some(match architecture {
            "amd64" => 100 - variant.min(99),
            _ => variant + 1,
        })
    }
}

/// Returns the newest variant of an architecture that this processor supports.
fn variant_max(architecture: &str) -> u32 {
    match architecture {
        "amd64" => amd64_level(),
        "arm" => 7,
        "arm64" => 8,
        _ => 1,
    }
}

/// Returns the x86-64 level of this processor, as defined by the psABI.
#[cfg(target_arch = "x86_64")]
fn amd64_level() -> u32 {
    macro_rules! all {
        ($($feature:tt)*) => { $(std::arch::is_x86_feature_detected!($feature))&&* };
    }
    let two = all!("cmpxchg16b" "popcnt" "sse3" "sse4.1" "sse4.2" "ssse3");
    let three = all!("avx" "avx2" "bmi1" "bmi2" "f16c" "fma" "lzcnt" "movbe" "xsave");
    let four = all!("avx512f" "avx512bw" "avx512cd" "avx512dq" "avx512vl");
    match (two, three, four) {
        (true, true, true) => 4,
        (true, true, false) => 3,
        (true, false, _) => 2,
        (false, ..) => 1,
    }
}

#[cfg(not(target_arch = "x86_64"))]
fn amd64_level() -> u32 {
    1
}

/// Returns the architecture of this machine, as Go calls it.
pub fn architecture() -> &'static str {
    architecture_of(std::env::consts::ARCH)
}

/// Converts the name of a processor from that of Rust to that of Go.
pub fn architecture_of(processor: &str) -> &str {
    match processor {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn descriptor(architecture: &str) -> String {
        let digest = Digest::of(architecture.as_bytes());
        format!(
            r#"{{"digest": "{digest}", "size": 1,
                "platform": {{"os": "linux", "architecture": "{architecture}"}}}}"#
        )
    }

    #[test]
    fn image_index_selects_this_platform() {
        let list = [descriptor("arm64"), descriptor("amd64")].join(",");
        let list = format!(r#"{{"schemaVersion": 2, "manifests": [{list}]}}"#);
        let Kind::List(list) = Manifest::read(list.as_bytes()).unwrap() else {
            panic!("it is a list");
        };
        assert_eq!(choose(&list, "amd64").unwrap().digest, Digest::of(b"amd64"));
        let missing = choose(&list, "riscv64").unwrap_err().to_string();
        assert!(missing.contains("linux/arm64, linux/amd64"), "{missing}");
    }

    #[test]
    fn image_variant_must_run_on_this_cpu() {
        let chosen = |platforms: &[&str]| {
            let descriptors = platforms.iter().enumerate().map(|(size, text)| {
                let parts: Vec<&str> = text.split('/').collect();
                let platform = (!text.is_empty()).then(|| Platform {
                    os: "linux".to_owned(),
                    architecture: parts[0].to_owned(),
                    variant: parts.get(1).map(|variant| (*variant).to_owned()),
                });
                Descriptor {
                    media_type: String::new(),
                    digest: Digest::of(text.as_bytes()),
                    size: size as u64,
                    platform,
                    annotations: BTreeMap::new(),
                }
            });
            let list: Vec<Descriptor> = descriptors.collect();
            let architecture = platforms[0].split('/').next().unwrap();
            let architecture = if architecture.is_empty() { "amd64" } else { architecture };
            choose(&list, architecture).map(|found| found.size).ok()
        };
        assert_eq!(chosen(&["amd64/v4", "amd64"]), Some(1));
        assert_eq!(chosen(&["amd64/v99"]), None);
        assert_eq!(chosen(&["arm/v5", "arm/v7", "arm/v6"]), Some(1));
        assert_eq!(chosen(&["arm64/v9", "arm64/v8"]), Some(1));
        assert_eq!(chosen(&[""]), Some(0));
        assert_eq!(chosen(&["", "unknown", "amd64"]), Some(2));
    }

    #[test]
    fn image_config_fields_may_be_null_or_missing() {
        let text = r#"{"config": {"Env": null, "Cmd": ["sh"]}, "rootfs": {"diff_ids": null}}"#;
        let config: Config = serde_json::from_str(text).unwrap();
        assert_eq!((config.config.cmd, config.config.env), (vec!["sh".to_owned()], vec![]));
    }

    #[test]
    fn health_check_is_shown_as_a_line() {
        let line = |test: &str| {
            let text = format!(r#"{{"Healthcheck": {test}}}"#);
            serde_json::from_str::<Run>(&text).unwrap().health_line()
        };
        let curl = Some("curl -f localhost".to_owned());
        assert_eq!(line(r#"{"Test": ["CMD", "curl", "-f", "localhost"]}"#), curl);
        assert_eq!(line(r#"{"Test": ["CMD-SHELL", "curl -f localhost"]}"#), curl);
        let quoted = line(r#"{"Test": ["CMD", "echo", "it's a b", "c"]}"#);
        assert_eq!(quoted.as_deref(), Some(r#"echo "it's a b" c"#));
        // Not an assignment, but the name of a program.
        let program = line(r#"{"Test": ["CMD", "a=b", "c"]}"#);
        assert_eq!(program.as_deref(), Some("'a=b' c"));
        assert_eq!(line(r#"{"Test": ["CMD", "\u0000"]}"#), None);
        assert_eq!(line(r#"{"Test": ["NONE"]}"#), None);
        assert_eq!((line("null"), line("{}")), (None, None));
    }

    #[test]
    fn unsupported_manifests_are_rejected_with_a_reason() {
        for text in ["", "[]", "{}", r#"{"schemaVersion": 1}"#, r#"{"manifests": [{}]}"#] {
            assert!(Manifest::read(text.as_bytes()).is_err(), "{text}");
        }
        let layers = vec![descriptor("a"); LAYERS_MAX + 1].join(",");
        let text = format!(r#"{{"config": {}, "layers": [{layers}]}}"#, descriptor("a"));
        assert!(matches!(Manifest::read(text.as_bytes()), Err(ImageError::Layers(_))));
    }
}
