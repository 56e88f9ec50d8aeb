//! The digest of an app's image, with which all instances of a version run the same bytes.

use super::App;

/// Label with the image and its digest, `NAME:TAG@DIGEST`. It has no effect once the app has an image of another name.
pub const PINNED: &str = "tepui.image";

/// Returns the registry with the repository, the tag and the digest of an image, in the same form for all its
/// spellings.
fn parts(image: &str) -> (&str, &str, Option<&str>) {
    let (name, digest) = image.split_once('@').map_or((image, None), |it| (it.0, Some(it.1)));
    let docker = ["docker.io/", "index.docker.io/", "registry-1.docker.io/"];
    let name = docker.iter().find_map(|it| name.strip_prefix(it)).unwrap_or(name);
    let name = name.strip_prefix("library/").filter(|it| !it.contains('/')).unwrap_or(name);
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (repository, tag) = tagged.unwrap_or((name, "latest"));
    (repository, tag, digest)
}

impl App {
    /// Returns the digest that instances run. `None`: the name of the image alone decides.
    pub fn pinned_digest(&self) -> Option<&str> {
        let (name, digest) = self.labels.get(PINNED)?.split_once('@')?;
        (name == self.docker()?.image).then_some(digest)
    }

    /// Sets the digest of the image. No effect if it is empty, or if the name of the image has one.
    pub fn pin(&mut self, digest: &str) {
        let docker = self.docker().filter(|it| !it.image.contains('@') && !digest.is_empty());
        if let Some(pinned) = docker.map(|it| format!("{}@{digest}", it.image)) {
            self.labels.insert(PINNED.to_owned(), pinned);
        }
    }

    /// Copies the digest of another app, if that has an image of the same name.
    pub fn pin_like(&mut self, other: &App) {
        if let Some(digest) = other.pinned_digest().filter(|_| self.has_image_of(other)) {
            self.pin(digest);
        }
    }

    pub(crate) fn has_image_of(&self, other: &App) -> bool {
        self.docker().map(|it| parts(&it.image)) == other.docker().map(|it| parts(&it.image))
    }

    /// Returns whether the image of the app has this name, in any spelling.
    pub(crate) fn has_image(&self, name: &str) -> bool {
        self.docker().is_some_and(|it| parts(&it.image) == parts(name))
    }

    /// Returns the name of the image, in the same form for all its spellings.
    pub(crate) fn plain_image(&self) -> Option<String> {
        Some(match parts(&self.docker()?.image) {
            (repository, tag, None) => format!("{repository}:{tag}"),
            (repository, tag, Some(digest)) => format!("{repository}:{tag}@{digest}"),
        })
    }

    /// Returns the image for agents, and whether they ask the registry although they have it.
    pub(crate) fn task_image(&self) -> Option<(String, bool)> {
        let docker = self.docker()?;
        Some(match self.pinned_digest() {
            Some(digest) => (format!("{}@{digest}", docker.image), false),
            None => (docker.image.clone(), docker.force_pull_image),
        })
    }

    /// Returns whether the app can write to a volume or a directory that outlives its instances.
    pub fn has_data(&self) -> bool {
        let mut writable = self.volumes().iter().filter(|it| it.mode != "RO");
        self.keeps_data()
            || writable.any(|it| it.host_path.as_ref().is_some_and(|path| path.starts_with('/')))
    }

    /// Returns the earliest format of the scheduler's state that can hold this definition.
    pub(crate) fn format(&self) -> u32 {
        match self.pinned_digest().is_some() || self.has_named_volumes() {
            true => 2,
            false => 1,
        }
    }
}
