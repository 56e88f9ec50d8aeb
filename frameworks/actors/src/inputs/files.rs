//! Lists, checks and packs the files of a run.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use sdk::uploads::{Content, MAX_UPLOAD_BYTES};
use small_code::SortedSet;
use tar::{Builder, Header, HeaderMode};

use super::PREFIX;
use crate::error::{Error, Result};

/// Size of a header in an archive, in bytes. Content is padded to a multiple of it.
const BLOCK: u64 = 512;

/// A named file, or a named directory with its content. Symbolic links count as their targets.
pub(super) struct Tree {
    /// The directory to which the paths are relative.
    base: PathBuf,
    /// The named path. Empty for `base` itself.
    root: PathBuf,
    /// Sorted, with each directory before its content.
    entries: Vec<PathBuf>,
    /// Approximate size of the archive, in bytes.
    size: u64,
}

fn refusal(path: &Path, why: impl Display) -> Error {
    Error::new(format!("cannot use `{}` for `Program::file`: {why}", path.display()))
}

/// Returns the trees of paths that are relative to `base`. No file is in two of them.
pub(super) fn list(base: &Path, paths: &[PathBuf]) -> Result<Vec<Tree>> {
    let roots: BTreeSet<PathBuf> = paths.iter().map(|it| normalize(it)).collect::<Result<_>>()?;
    let mut trees = Vec::new();
    for root in &roots {
        let mut tree =
            Tree { base: base.to_owned(), root: root.clone(), entries: Vec::new(), size: 0 };
        tree.add(root)?;
        if !root.ancestors().skip(1).any(|parent| roots.contains(parent)) {
            trees.push(tree);
        }
    }
    Ok(trees)
}

fn normalize(path: &Path) -> Result<PathBuf> {
    let parts = path.components().filter(|part| *part != Component::CurDir);
    if path.as_os_str().is_empty() || parts.clone().any(|it| !matches!(it, Component::Normal(_))) {
        let why = "it is not a relative path without `..`: name a symbolic link in the working directory instead";
        return Err(refusal(path, why));
    }
    Ok(parts.collect())
}

impl Tree {
    fn add(&mut self, path: &Path) -> Result {
        let first = path.iter().next().unwrap_or_default().to_string_lossy();
        if [sdk::STDOUT, sdk::STDERR].contains(&&*first) || first.starts_with(PREFIX) {
            return Err(refusal(path, format!("hosts have their own `{first}`: rename it")));
        }
        let (source, failed) = (self.base.join(path), |error: io::Error| refusal(path, error));
        let metadata = fs::metadata(&source).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                refusal(path, "it does not exist: start the program in the directory that has it")
            }
            _ => failed(error),
        })?;
        self.entries.extend((!first.is_empty()).then(|| path.to_owned()));
        self.size += BLOCK;
        if metadata.is_dir() {
            let names = fs::read_dir(&source).map_err(failed)?.map(|it| Ok(it?.file_name()));
            let names: SortedSet<_> = names.collect::<io::Result<_>>().map_err(failed)?;
            return names.iter().try_for_each(|name| self.add(&path.join(name)));
        }
        if !metadata.is_file() {
            return Err(refusal(path, "it is neither a file nor a directory: move it elsewhere"));
        }
        File::open(&source).map_err(failed)?;
        self.size += metadata.len().next_multiple_of(BLOCK);
        if self.size > MAX_UPLOAD_BYTES {
            let limit = MAX_UPLOAD_BYTES >> 30;
            let why =
                format!("it exceeds {limit} GB: name smaller parts, or let actors download it");
            return Err(refusal(self.name(), why));
        }
        Ok(())
    }

    fn name(&self) -> &Path {
        if self.root.as_os_str().is_empty() { Path::new(".") } else { &self.root }
    }

    pub(super) fn first_components(&self) -> impl Iterator<Item = PathBuf> {
        self.entries.iter().filter_map(|path| path.iter().next()).map(PathBuf::from)
    }

    /// Returns the archive, which is kept in a temporary file.
    pub(super) fn pack(&self) -> Result<Content> {
        let packed = tempfile::NamedTempFile::new().and_then(|file| {
            self.write(BufWriter::new(file.as_file()))?;
            Content::of_file(file.path())
        });
        let failed = |error| refusal(self.name(), format!("packing it in TMPDIR failed: {error}"));
        Ok(packed.map_err(failed)?.named(&self.name().to_string_lossy()))
    }

    /// Writes an archive without times and owners, so that equal files have equal digests.
    pub(super) fn write(&self, output: impl Write) -> io::Result<()> {
        let mut archive = Builder::new(output);
        for path in &self.entries {
            let (file, mut header) = (File::open(self.base.join(path))?, Header::new_gnu());
            let metadata = file.metadata()?;
            header.set_metadata_in_mode(&metadata, HeaderMode::Deterministic);
            header.set_mode(metadata.permissions().mode() & 0o755 | 0o600);
            let mut content = file.take(header.size()?);
            archive.append_data(&mut header, path, &mut content)?;
            if content.limit() > 0 {
                return Err(io::Error::other(format!("{} has changed: try again", path.display())));
            }
        }
        archive.into_inner()?.flush()
    }
}
