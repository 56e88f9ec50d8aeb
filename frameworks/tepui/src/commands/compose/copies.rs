//! Packs the files and directories of a project that services cannot mount from this machine.

use std::fs;
use std::io::{self, BufWriter};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use api::claims::NamedVolume;
use api::uploads::format_size;
use archives::Packer;
use sdk::uploads::{Content, MAX_UPLOAD_BYTES};
use services::app::App;
use services::compose::{Converted, Copied, WrittenDirectory, filling_of};
use types::UploadDigest;
use types::small_code::SortIndirect;

use super::uploads::{Outgoing, temporary_failed};
use crate::uploading::exceeds_upload;
use crate::{copying, output};

/// Maximum number of other projects' volumes that are named for a new one. Many projects have a `./data`.
const LEFT_BEHIND_MAX: usize = 3;

/// Record of the files with which a volume was filled.
#[derive(Debug, Clone, Copy)]
struct Filled {
    /// `None`: it was created in another way.
    from: Option<UploadDigest>,
    /// True if an app of the project names that upload, so that the masters still have it.
    is_named: bool,
}

/// Error: the directory differs from what its volume was filled with.
#[derive(Debug, PartialEq, Eq)]
struct Changed;

/// Returns the upload that apps name for a volume. `here`: the directory, unless it is empty or irrelevant. `volume`: `None` if
/// it does not exist yet. An app that has named an upload continues to do so, since a change would restart it.
fn filling(
    here: Option<UploadDigest>,
    volume: Option<Filled>,
    keeps: bool,
) -> Result<Option<UploadDigest>, Changed> {
    match (here, volume) {
        (_, None) => Ok(here),
        (None, Some(volume)) => Ok(volume.from.filter(|_| volume.is_named)),
        (Some(_), Some(volume)) if here == volume.from || keeps => Ok(here),
        (Some(_), Some(_)) => Err(Changed),
    }
}

/// Returns whether a volume exists, and did not start as the archive `empty`. An empty directory is no reason to refuse it: a new
/// checkout lacks the data, too.
fn had_files(volume: Option<Filled>, empty: UploadDigest) -> bool {
    volume.is_some_and(|it| it.from != Some(empty))
}

/// Returns a warning that the new volume `name` does not get the data of the volume `other`. Returns `None` unless both
/// volumes stand for the same directory in their projects.
fn left_behind(name: &str, other: &str) -> Option<String> {
    let ((_, directory), (project, same)) = (name.split_once("_.")?, other.split_once("_.")?);
    (directory == same).then(|| {
        format!(
            "warning: the new volume {name} does not get the data of {other}. If this project was named {project}, run `tepui \
             compose down`, and continue with `tepui compose -p {project} up`. Or move the data after `down`: `tepui volumes \
             {name} --destroy`, `tepui volumes {other} --rename={name}`, and `x-tepui: keep` for the mount"
        )
    })
}

/// Adds the copies of a project to its apps. `deployed`: its apps in the cluster.
///
/// # Errors
/// Fails if a file cannot be read, or a directory and its volume would be confused.
pub(super) async fn complete(
    converted: &mut Converted,
    deployed: &[&App],
    outgoing: &mut Outgoing<'_>,
) -> Result<()> {
    for (name, copied) in &converted.copies {
        let digest = outgoing.add(packed(name, copied)?);
        let mounts = |app: &&mut App| {
            let mut all = app.container.iter().flat_map(|it| &it.volumes);
            all.any(|it| it.host_path.as_ref() == Some(name))
        };
        converted.apps.iter_mut().filter(mounts).for_each(|app| app.fetch_copy(name, digest));
    }
    if converted.written.is_empty() {
        return Ok(());
    }
    let volumes = super::volumes::named(outgoing.master, &outgoing.role).await?;
    for (name, directory) in &converted.written {
        let volume = volumes.iter().find(|it| it.name() == name);
        if volume.is_none() && !directory.is_mounted {
            let mut others: Vec<_> = volumes.iter().filter(|it| it.has_data()).collect();
            others.sort_indirect_by_key(|it| !it.tasks.is_empty());
            let warnings = others.iter().filter_map(|it| left_behind(name, it.name()));
            warnings.take(LEFT_BEHIND_MAX).for_each(|it| output::note(&it));
        }
        let Some(digest) = filling_for((name, directory), volume, deployed, outgoing)? else {
            continue;
        };
        for app in &mut converted.apps {
            let mounts = app.container.iter_mut().flat_map(|it| &mut it.volumes);
            let mounts = mounts.filter_map(|it| it.external.as_mut());
            let mounts: Vec<_> = mounts.filter(|it| it.name == *name).collect();
            if !mounts.is_empty() {
                mounts.into_iter().for_each(|it| it.upload = Some(digest.to_string()));
                app.fetch_copy(&filling_of(name), digest);
            }
        }
    }
    Ok(())
}

/// Returns the upload that fills the volume of a directory. `None`: apps need none.
fn filling_for(
    (name, directory): (&str, &WrittenDirectory),
    volume: Option<&NamedVolume>,
    deployed: &[&App],
    outgoing: &mut Outgoing<'_>,
) -> Result<Option<UploadDigest>> {
    let (path, has_data) = (&directory.path, volume.is_some_and(NamedVolume::has_data));
    let shown = path.display();
    if directory.is_mounted {
        if has_data {
            bail!(
                "all agents run on this machine now, so services would mount {shown}, but their data is in the volume {name}. \
                 Start the other agents, or keep the volume: mount it by its name with `external: true`"
            );
        }
        return Ok(None);
    }
    let is_empty = match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    let filled = volume.map(|volume| {
        let from = volume.label.origin.as_ref();
        let mut mounts = deployed.iter().flat_map(|app| app.externals());
        let is_named = mounts.any(|(_, it)| it.name == name && it.upload.as_ref() == from);
        Filled { from: from.and_then(|it| it.parse().ok()), is_named }
    });
    let content = match is_empty {
        true => Some(packed_empty(&filling_of(name))?).filter(|it| !had_files(filled, it.digest())),
        false if directory.keeps && has_data => None,
        false => Some(packed(&filling_of(name), &Copied::Path(path.clone()))?),
    };
    if is_empty && content.is_none() && !directory.keeps {
        output::note(&format!(
            "warning: {shown} has no files on this machine, but services keep those of its volume {name}: delete them in a \
             container, or confirm this with `x-tepui: keep`"
        ));
    }
    let Ok(digest) = filling(content.as_ref().map(Content::digest), filled, directory.keeps) else {
        bail!(
            "{shown} has changed since it became the volume {name}, to which services can write. The two are never merged. \
             Choose for each mount of it, or of a directory in it:\n  \
             :ro            services only read it, and each `up` sends the new files\n  \
             x-tepui: copy  the same, but each container can change its own copy\n  \
             x-tepui: keep  the volume keeps its data, and changes on this machine have no effect\n\
             `x-tepui` needs the long form: {{type: bind, source: ./PATH, target: /PATH, x-tepui: keep}}"
        );
    };
    if volume.is_none() {
        let how = if is_empty { "empty at first" } else { "filled once with its files" };
        output::note(&format!(
            "{shown} becomes the volume {name}, {how}. Services do not write to this machine"
        ));
    }
    if let Some(content) = content {
        outgoing.add(content);
    }
    Ok(digest)
}

/// Returns the archive of a copy, with `name` as its top entry. It is not compressed, so that its digest does not depend on the
/// version of a compressor.
fn packed(name: &str, copied: &Copied) -> Result<Content> {
    let file = tempfile::NamedTempFile::new().with_context(temporary_failed)?;
    let mut packer = Packer::new(BufWriter::new(file.as_file())).content_only();
    let mut shown = name.to_owned();
    if let Copied::Path(path) = copied {
        shown = path.display().to_string();
        check_size(path)?;
        packer.add(path, name.as_ref()).with_context(|| format!("could not pack {shown}"))?;
    } else if let Copied::Bytes(content, mode) = copied {
        packer.add_bytes(content, *mode, name.as_ref()).with_context(temporary_failed)?;
    }
    if let Some(missing) = packer.missing.first() {
        bail!(
            "{missing}. Services on other machines need a copy of {shown}: make it readable, or use a named volume"
        );
    }
    copying::explain(&packer);
    packer.finish().with_context(temporary_failed)?;
    // The content keeps the file open after it is deleted.
    let content =
        Content::of_file(file.path()).with_context(|| format!("could not pack {shown}"))?;
    Ok(content.named(&shown))
}

/// Returns the archive of an empty directory to which all users of containers can write: nobody can prepare its owner on the
/// machine of the volume, as they would for Docker.
fn packed_empty(name: &str) -> Result<Content> {
    let empty = tempfile::tempdir().with_context(temporary_failed)?;
    let opened = fs::set_permissions(empty.path(), fs::Permissions::from_mode(0o777));
    opened.with_context(temporary_failed)?;
    Ok(packed(name, &Copied::Path(empty.path().to_owned()))?.named("empty directory"))
}

/// Refuses files that cannot fit into an upload, before they are read.
fn check_size(top: &Path) -> Result<()> {
    if exceeds_upload([top]) {
        bail!(
            "{} has more than {}, which cannot be copied to the cluster: put it on the machines, and mount that path, or use \
             a named volume",
            top.display(),
            format_size(MAX_UPLOAD_BYTES)
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn volume_is_filled_once_and_never_merged() {
        let [old, new] = [1, 2].map(|byte| Some(UploadDigest::new([byte; 32])));
        let volume = |from, is_named| Some(Filled { from, is_named });
        for (here, volume, keeps, expected) in [
            (new, None, false, Ok(new)),
            (None, None, false, Ok(None)),
            (old, volume(old, false), false, Ok(old)),
            (new, volume(old, true), false, Err(Changed)),
            (new, volume(None, true), false, Err(Changed)),
            (None, volume(old, true), true, Ok(old)),
            (None, volume(old, false), false, Ok(None)),
        ] {
            assert_eq!(filling(here, volume, keeps), expected, "{here:?} {volume:?}");
        }
    }

    #[test]
    fn volume_of_the_same_directory_in_another_project_is_named() {
        let warning = left_behind("new_.a", "my_old_.a").unwrap();
        assert!(warning.contains("`tepui volumes my_old_.a --rename=new_.a`"), "{warning}");
        assert!(warning.contains("-p my_old up"), "{warning}");
        for other in ["old_.b_a", "old_a", "new_.b"] {
            assert_eq!(left_behind("new_.a", other), None, "{other}");
        }
    }

    #[test]
    fn emptied_directory_differs_from_one_that_was_always_empty() {
        let [empty, files] = [1, 2].map(|byte| UploadDigest::new([byte; 32]));
        let volume = |from| Some(Filled { from: Some(from), is_named: true });
        assert!(had_files(volume(files), empty));
        assert!(!had_files(volume(empty), empty) && !had_files(None, empty));
    }

    #[test]
    fn digest_follows_content_and_modes_but_not_times() {
        let top = tempfile::tempdir().unwrap();
        let file = top.path().join("run.sh");
        let digest = || packed("a", &Copied::Path(top.path().to_owned())).unwrap().digest();
        fs::write(&file, "").unwrap();
        let first = digest();
        fs::File::open(&file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(digest(), first);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o751)).unwrap();
        assert_ne!(digest(), first);
        fs::File::create(&file).unwrap().set_len(MAX_UPLOAD_BYTES + 1).unwrap();
        let refused = check_size(top.path()).unwrap_err().to_string();
        assert!(refused.contains("more than 4GB"), "{refused}");
    }
}
