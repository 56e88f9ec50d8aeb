//! The programs that build images on this machine: docker, podman and buildah.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use images::manifest::architecture_of;
use services::compose::{Build, BuildSecret, Dockerfile, Project};

use crate::Workstation;

/// Variable with the name or path of the builder.
const VARIABLE: &str = "TEPUI_BUILDER";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Docker,
    Podman,
    Buildah,
}

/// Programs in the order in which they are tried.
const KINDS: [(&str, Kind); 3] =
    [("docker", Kind::Docker), ("podman", Kind::Podman), ("buildah", Kind::Buildah)];

/// A program that builds images.
#[derive(Debug)]
pub struct Builder {
    program: PathBuf,
    kind: Kind,
}

impl Builder {
    /// Returns the builder that `TEPUI_BUILDER` names, or the first one that works.
    pub fn find() -> Result<Builder> {
        if let Some(program) = std::env::var_os(VARIABLE).filter(|it| !it.is_empty()) {
            let program = PathBuf::from(program);
            let shown = program.display().to_string();
            let Some((_, kind)) = KINDS.into_iter().find(|(name, _)| program.ends_with(name))
            else {
                bail!("{VARIABLE}={shown}: expected docker, podman or buildah, or the path of one");
            };
            let builder = Builder { program, kind };
            return match builder.ask(&["info"]) {
                Ok(_) => Ok(builder),
                Err(why) => bail!("{VARIABLE}={shown} does not work: {why}"),
            };
        }
        let mut reasons = String::new();
        for (name, kind) in KINDS {
            let builder = Builder { program: name.into(), kind };
            match builder.ask(&["info"]) {
                Ok(_) => return Ok(builder),
                Err(why) => reasons += &format!("\n  {name}: {why}"),
            }
        }
        bail!(
            "`build` needs docker, podman or buildah on this machine: install one of the packages docker.io, podman \
             and buildah{reasons}"
        )
    }

    /// Returns the name of the program.
    pub(super) fn name(&self) -> std::path::Display<'_> {
        self.program.display()
    }

    /// Runs the program. Returns its output, or the last line of its errors.
    fn ask(&self, words: &[&str]) -> Result<String, String> {
        let output = Command::new(&self.program).args(words).stdin(Stdio::null()).output();
        let output = output.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => "not installed".to_owned(),
            _ => error.to_string(),
        })?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let last = errors.lines().rfind(|line| !line.trim().is_empty());
        Err(last.map_or_else(|| output.status.to_string(), str::to_owned))
    }

    /// Returns the name under which this builder stores an image that it has built.
    fn stored_name(&self, tag: &str) -> String {
        let has_registry = tag.parse::<images::Reference>().is_ok_and(|it| it.registry.is_some());
        match self.kind == Kind::Docker || has_registry {
            true => tag.to_owned(),
            false => format!("localhost/{tag}"),
        }
    }

    /// Returns the digits of the id of an image. `None`: the builder does not have it.
    pub(super) fn id_of(&self, tag: &str) -> Option<String> {
        let name = self.stored_name(tag);
        let id = match self.kind {
            Kind::Docker | Kind::Podman => {
                self.ask(&["image", "inspect", "--format={{.Id}}", &name])
            }
            Kind::Buildah => {
                self.ask(&["inspect", "--type=image", "--format={{.FromImageID}}", &name])
            }
        };
        Some(id.ok()?.trim().trim_start_matches("sha256:").to_owned())
    }

    /// Builds images for one of these processors: that of this machine if possible, since others need an emulator.
    pub fn build_all(
        &self,
        here: &dyn Workstation,
        project: &Project,
        builds: &[Build],
        processors: &BTreeSet<String>,
    ) -> Result<()> {
        let own = std::env::consts::ARCH;
        let other = processors.first().filter(|_| !processors.contains(own));
        let architecture = architecture_of(other.map_or(own, String::as_str));
        builds
            .iter()
            .try_for_each(|build| self.build(here, build, architecture, &project.directory))
    }

    fn build(
        &self,
        here: &dyn Workstation,
        build: &Build,
        architecture: &str,
        project: &Path,
    ) -> Result<()> {
        let Build { service, context, .. } = build;
        here.note(&format!("building {service} with {}", self.name()));
        if Path::new(context).is_absolute() && !Path::new(context).is_dir() {
            bail!("services/{service}/build/context: {context} is not a directory");
        }
        let mut inline = tempfile::NamedTempFile::new().context("could not create a file")?;
        if let Some(Dockerfile::Inline(text)) = &build.dockerfile {
            inline.write_all(text.as_bytes()).context("could not write the Dockerfile")?;
        }
        let mut command = self.command(build, architecture, inline.path());
        command
            .current_dir(project)
            .stdin(Stdio::null())
            .stdout(here.build_output())
            .stderr(here.build_output());
        let status =
            command.status().with_context(|| format!("could not start {}", self.name()))?;
        if !status.success() {
            bail!("could not build {service}: {} has failed ({status})", self.name());
        }
        Ok(())
    }

    /// Returns the command of a build. `inline`: the file with its inline Dockerfile.
    fn command(&self, build: &Build, architecture: &str, inline: &Path) -> Command {
        let is_docker = self.kind == Kind::Docker;
        let mut command = Command::new(&self.program);
        command.arg("build").arg(format!("--tag={}", build.tag));
        if !is_docker {
            // Without the cache each build is a new version. The format of OCI has no HEALTHCHECK.
            command.args(["--layers", "--format=docker"]);
        }
        // The engine of Docker can run on another machine.
        if is_docker || architecture != images::manifest::architecture() {
            command.arg(format!("--platform=linux/{architecture}"));
        }
        let usual = Path::new(&build.context).join("Dockerfile");
        match &build.dockerfile {
            Some(Dockerfile::Path(path)) if Path::new(&build.context).is_absolute() => {
                command.arg("--file").arg(Path::new(&build.context).join(path))
            }
            Some(Dockerfile::Path(path)) => command.arg("--file").arg(path),
            Some(_) => command.arg("--file").arg(inline),
            // Podman and Buildah would prefer a Containerfile.
            None if usual.is_absolute() && usual.exists() => command.arg("--file").arg(usual),
            None => &mut command,
        };
        command.args(build.options.iter().map(|(name, value)| format!("--{name}={value}")));
        let image = |tag: &String| format!("docker-image://{}", self.stored_name(tag));
        let bases = build.bases.iter().map(|(name, tag)| (name.clone(), image(tag)));
        let contexts = build.contexts.clone().into_iter().chain(bases);
        command.args(contexts.map(|(name, it)| format!("--build-context={name}={it}")));
        for (number, (id, secret)) in build.secrets.iter().enumerate() {
            if let BuildSecret::File(path) = secret {
                command.arg(format!("--secret=id={id},src={}", path.display()));
            } else if let BuildSecret::Value(value) = secret {
                // Other users can read arguments, but not variables.
                let variable = format!("TEPUI_BUILD_SECRET_{number}");
                command.arg(format!("--secret=id={id},env={variable}")).env(variable, value);
            }
        }
        command.args(build.no_cache.then_some("--no-cache"));
        command.args(build.pulls.then_some(if is_docker { "--pull" } else { "--pull=always" }));
        command.arg(&build.context);
        command
    }

    /// Writes an image to a new file, in the format of `docker save`.
    pub(super) fn save(&self, tag: &str, to: &Path) -> Result<()> {
        let (name, to) = (self.stored_name(tag), to.display().to_string());
        let saved = match self.kind {
            Kind::Docker | Kind::Podman => self.ask(&["save", "--output", &to, &name]),
            Kind::Buildah => self.ask(&["push", "--quiet", &name, &format!("docker-archive:{to}")]),
        };
        match saved {
            Ok(_) => Ok(()),
            Err(why) => bail!("{} could not save {tag} in {to}: {why}", self.name()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_builder_gets_its_own_spelling_and_no_secret_as_an_argument() {
        let mut build = Build::default();
        (build.tag, build.context) = ("shop-web".to_owned(), "/shop/web".to_owned());
        build.dockerfile = Some(Dockerfile::Path("ci/Dockerfile".into()));
        build.options = vec![("build-arg", "A=b c".to_owned())];
        build.bases.insert("base".to_owned(), "shop-base".to_owned());
        build.secrets.insert("token".to_owned(), BuildSecret::Value("hunter2".to_owned()));
        build.pulls = true;
        let line = |kind| {
            let builder = Builder { program: "builder".into(), kind };
            let command = builder.command(&build, "s390x", Path::new(""));
            assert!(command.get_envs().any(|(_, value)| value == Some("hunter2".as_ref())));
            let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
            words.join(" ")
        };
        let common = "--platform=linux/s390x --file /shop/web/ci/Dockerfile --build-arg=A=b c \
            --build-context=base=docker-image://";
        let secret = "--secret=id=token,env=TEPUI_BUILD_SECRET_0";
        assert_eq!(
            line(Kind::Docker),
            format!("build --tag=shop-web {common}shop-base {secret} --pull /shop/web")
        );
        assert_eq!(
            line(Kind::Buildah),
            format!(
                "build --tag=shop-web --layers --format=docker {common}localhost/shop-base {secret} --pull=always \
                 /shop/web"
            )
        );
    }

    #[test]
    fn dockerfile_precedes_a_containerfile() {
        let context = tempfile::tempdir().unwrap();
        let mut build = Build::default();
        build.context = context.path().display().to_string();
        let builder = Builder { program: "buildah".into(), kind: Kind::Buildah };
        for (file, is_named) in [("Containerfile", false), ("Dockerfile", true)] {
            std::fs::write(context.path().join(file), "").unwrap();
            let command = builder.command(&build, "s390x", Path::new(""));
            assert_eq!(
                command.get_args().any(|word| word == context.path().join("Dockerfile")),
                is_named
            );
        }
    }
}
