//! Packs the files and directories of a project that services cannot mount from this machine.
//!
//! A writable directory becomes a volume, which is filled once, and never merged with later files. If it had files and
//! these are edited, it is source code: services then get the new files read-only, and the volume keeps its data.
//! Directories inside it that have their own volumes are judged separately.

use std::fs;
use std::io::{self, BufWriter};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use api::claims::NamedVolume;
use api::uploads::format_size;
use archives::Packer;
use sdk::uploads::{Content, MAX_UPLOAD_BYTES};
use services::app::{App, Flaw, Flaws, Volume};
use services::compose::{Converted, Copied, Project, WrittenDirectory, filling_of};
use services::view::AppView;
use types::UploadDigest;

use super::facts::{Facts, Site};
use super::mount_points::{self, MountPoints};
use super::state::name_of;
use super::uploads::temporary_failed;
use crate::uploading::{exceeds_upload, remarks};
use crate::{Code, Scheduler, Workstation};

/// Files that only keep an empty directory in a repository.
const PLACEHOLDERS: [&str; 3] = [".gitkeep", ".keep", ".gitignore"];

/// What becomes of a writable directory.
enum Fate {
    /// Its volume is or was filled with this archive.
    Filling(Content),
    /// Its volume keeps its data, whatever this machine has.
    Kept,
    /// Services get its new files, and cannot write to it.
    Edited,
}

/// Converts the project of the facts, and adds the copies of its files to its apps.
pub(super) fn convert(
    facts: &mut Facts,
    convert: impl Fn(&Project) -> Result<Converted>,
) -> Result<()> {
    let Facts { project, converted, state, uploads, notes, ignores_edits, .. } = facts;
    *converted = convert(project)?;
    let (mut fillings, mut warnings) = (Vec::new(), Vec::new());
    for (name, directory) in &converted.written {
        let volume = state.named.iter().find(|volume| volume.name() == name);
        let origin = volume.and_then(|volume| volume.label.origin.as_ref());
        // An app that has named an upload continues to do so, since a change would restart it.
        let mut mounts = state.views.iter().flat_map(|view| view.app.externals());
        let is_named =
            mounts.any(|(_, mount)| mount.name == *name && mount.upload.as_ref() == origin);
        let mut digest = origin.filter(|_| is_named).and_then(|origin| origin.parse().ok());
        match fate(name, directory, volume, notes)? {
            Fate::Filling(content) => digest = Some(uploads.add(content)),
            Fate::Kept => {}
            Fate::Edited if *ignores_edits => {}
            Fate::Edited => {
                let is_edited = |path: &Path| {
                    let is_root =
                        |it: &&Path| converted.written.values().any(|root| root.path == *it);
                    match path.ancestors().find(is_root) {
                        Some(root) => root == directory.path && has_files(path),
                        None => directory.path.starts_with(path), // mounted by a service that is not selected
                    }
                };
                project.mount_read_only(Path::new("/"), &is_edited);
                let text = format!(
                    "{} has changed, so it is mounted read-only. To write there, use the long form \
                     {{type: bind, source: ./PATH, target: /PATH, x-tepui: keep}}, which ignores your edits. With \
                     `copy` in place of `keep`, services get your edits, but lose what they write when they restart",
                    directory.path.display()
                );
                warnings.push(Flaw { path: "/".to_owned(), error: text });
            }
        }
        fillings.extend(digest.map(|digest| (name.clone(), digest)));
    }
    if !warnings.is_empty() {
        *converted = convert(project)?;
        converted.warnings.extend(warnings);
    }
    for (name, copied) in &converted.copies {
        let points = mount_points::missing(name, converted);
        let digest = uploads.add(packed(name, copied, &points, notes)?);
        for app in &mut converted.apps {
            let mut mounts = app.container.iter().flat_map(|container| &container.volumes);
            if mounts.any(|mount| mount.host_path.as_ref() == Some(name)) {
                app.fetch_copy(name, digest);
            }
        }
    }
    for (name, digest) in fillings {
        converted.apps.iter_mut().for_each(|app| fill(app, &name, digest));
    }
    Ok(())
}

/// Makes an app fill a volume with an upload, if it mounts that volume.
fn fill(app: &mut App, name: &str, digest: UploadDigest) {
    let mounts = app.container.iter_mut().flat_map(|container| &mut container.volumes);
    let mounts = mounts.filter_map(|mount| mount.external.as_mut());
    let mounts = Vec::from_iter(mounts.filter(|mount| mount.name == name));
    if !mounts.is_empty() {
        mounts.into_iter().for_each(|mount| mount.upload = Some(digest.to_string()));
        app.fetch_copy(&filling_of(name), digest);
    }
}

/// Compares a directory with the archive that has filled its volume. `volume`: `None` if it does not exist yet.
fn fate(
    name: &str,
    directory: &WrittenDirectory,
    volume: Option<&NamedVolume>,
    notes: &mut Vec<String>,
) -> Result<Fate> {
    let WrittenDirectory { path, keeps, .. } = directory;
    let (shown, top) = (path.display(), filling_of(name));
    let has_data = volume.is_some_and(NamedVolume::has_data);
    if directory.is_mounted && has_data {
        bail!(Code::DataElsewhere.refusal(format!(
            "all agents run on this machine now, so services would mount {shown}, but their data is in the volume \
             {name}. Start the other agents, or keep the volume: mount it by its name with `external: true`"
        )));
    }
    let is_empty = !has_entry(path, &[]);
    if directory.is_mounted || *keeps && has_data && !is_empty {
        return Ok(Fate::Kept);
    }
    let origin = volume.and_then(|volume| volume.label.origin.as_ref()?.parse().ok());
    let is_origin = |content: &Content| Some(content.digest()) == origin;
    if volume.is_some() && !keeps && has_files(path) {
        let began_empty =
            is_origin(&packed_empty(&top, None)?) || is_origin(&packed_empty(&top, Some(path))?);
        if began_empty || origin.is_none() {
            notes.push(format!(
                "warning: the files in {shown} are not sent, because services keep those of its volume {name}: send \
                 them with `:ro`, or confirm this with `x-tepui: keep`"
            ));
            return Ok(Fate::Kept);
        }
    }
    let content = match is_empty {
        true => packed_empty(&top, None)?,
        false => packed(&top, &Copied::Path(path.clone()), &MountPoints::new(), notes)?,
    };
    if volume.is_none() {
        let how = if is_empty { "empty at first" } else { "filled once with its files" };
        notes.push(format!(
            "{shown} becomes the volume {name}, {how}. Services do not write to this machine"
        ));
    }
    if volume.is_none() || is_origin(&content) || *keeps && !is_empty {
        return Ok(Fate::Filling(content));
    }
    if has_files(path) {
        return Ok(Fate::Edited);
    }
    // A new checkout lacks the data, too.
    notes.extend((!keeps).then(|| {
        format!(
            "warning: {shown} has no files on this machine, but services keep those of its volume {name}: delete them \
             in a container, or confirm this with `x-tepui: keep`"
        )
    }));
    Ok(Fate::Kept)
}

/// Returns whether a directory has an entry that is not `ignored`, or cannot be read.
fn has_entry(path: &Path, ignored: &[&str]) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => {
            entries.flatten().any(|entry| ignored.iter().all(|name| entry.file_name() != *name))
        }
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

fn has_files(path: &Path) -> bool {
    has_entry(path, &PLACEHOLDERS)
}

/// Returns the archive of a copy, with `name` as its top entry. It is not compressed, so that its digest does not
/// depend on the version of a compressor.
fn packed(
    name: &str,
    copied: &Copied,
    points: &MountPoints,
    notes: &mut Vec<String>,
) -> Result<Content> {
    let file = tempfile::NamedTempFile::new().with_context(temporary_failed)?;
    let mut packer = Packer::new(BufWriter::new(file.as_file())).content_only();
    let mut shown = name.to_owned();
    if let Copied::Path(path) = copied {
        shown = path.display().to_string();
        if exceeds_upload([path.as_path()]) {
            bail!(
                "{shown} has more than {}, which cannot be copied to the cluster: put it on the machines, and mount \
                 that path, or use a named volume",
                format_size(MAX_UPLOAD_BYTES)
            );
        }
        packer.add(path, name.as_ref()).with_context(|| format!("could not pack {shown}"))?;
        mount_points::pack(points, name, &mut packer).with_context(temporary_failed)?;
    } else if let Copied::Bytes(content, mode) = copied {
        packer.add_bytes(content, *mode, name.as_ref()).with_context(temporary_failed)?;
    }
    if let Some(missing) = packer.missing.first() {
        bail!(
            "{missing}. Services on other machines need a copy of {shown}: make it readable, or use a named volume"
        );
    }
    notes.extend(remarks(&packer));
    packer.finish().with_context(temporary_failed)?;
    // The content keeps the file open after it is deleted.
    let content =
        Content::of_file(file.path()).with_context(|| format!("could not pack {shown}"))?;
    Ok(content.named(&shown))
}

/// Returns the archive of a directory `like` this one, with only its placeholders. `None`: of an empty one to which all
/// users of containers can write, since its owner cannot be prepared on the machine of the volume.
fn packed_empty(name: &str, like: Option<&Path>) -> Result<Content> {
    let empty = tempfile::tempdir().with_context(temporary_failed)?;
    let mut permissions = fs::Permissions::from_mode(0o777);
    if let Some(like) = like {
        PLACEHOLDERS.iter().for_each(|file| _ = fs::copy(like.join(file), empty.path().join(file)));
        permissions = fs::metadata(like).map_or(permissions, |about| about.permissions());
    }
    fs::set_permissions(&empty, permissions).with_context(temporary_failed)?;
    Ok(packed(name, &Copied::Path(empty.path().to_owned()), &MountPoints::new(), &mut Vec::new())?
        .named("empty directory"))
}

/// Warns about files that have changed on this machine since services got them. Without an answer of the master, or
/// with an invalid file, they cannot be compared.
pub(super) async fn warn_about_old_files(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    views: &[AppView],
) {
    let has_copies = |view: &&AppView| !view.app.secrets.is_empty() || !view.app.fetch.is_empty();
    let views =
        views.iter().filter(has_copies).filter(|view| project.has_app(view.app.id.as_str()));
    let names = Vec::from_iter(views.map(|view| name_of(view).to_owned()));
    if names.is_empty() {
        return;
    }
    let read = async {
        let mut selected = project.clone();
        selected.select(&names, true).map_err(|flaw| Flaws(vec![flaw]))?;
        Facts::read(
            Site { cluster: &scheduler.cluster().await?, scheduler: Some(scheduler), here },
            selected,
        )
        .await
    };
    let facts = match Box::pin(read).await {
        Ok(facts) => facts,
        Err(error) => {
            return here.note(&format!("warning: could not check for changed files: {error:#}"));
        }
    };
    for app in &facts.converted.apps {
        let Some(view) = facts.state.view(app.id.as_str()) else { continue };
        let (name, paths) = (name_of(view), changed_files(&view.app, app).join(", "));
        if !paths.is_empty() {
            here.note(&format!(
                "warning: {name} keeps the old content of {paths}: `tepui compose up {name}` sends the new one"
            ));
        }
    }
}

/// Returns the paths in the container at which two definitions have different copies.
fn changed_files<'a>(old: &'a App, new: &'a App) -> Vec<&'a str> {
    let content = |app: &'a App, mount: &'a Volume| {
        let archive = mount.host_path.as_ref().map(|path| format!("{path}.tar"));
        let upload =
            app.fetch.iter().find(|it| archive.as_ref().is_some_and(|name| it.uri.ends_with(name)));
        mount.secret.as_ref().or(upload.map(|fetch| &fetch.uri))
    };
    let mounts = |app: &'a App| app.container.iter().flat_map(|container| &container.volumes);
    let is_changed = |mount: &&'a Volume| {
        let before = mounts(old).find(|before| before.container_path == mount.container_path);
        content(new, mount)
            .is_some_and(|now| before.is_some_and(|before| content(old, before) != Some(now)))
    };
    mounts(new).filter(is_changed).map(|mount| mount.container_path.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use serde_json::{Value, json};
    use services::compose::Target;

    use super::super::fixtures::{project_in, views, volume};
    use super::*;
    use crate::{Disk, Refusal};

    /// A project with the service `web`, and the state that its last `up` has left.
    struct Shop {
        directory: tempfile::TempDir,
        facts: Facts,
    }

    impl Shop {
        fn new(files: &[&str]) -> Shop {
            let shop = Shop { directory: tempfile::tempdir().unwrap(), facts: Facts::default() };
            files.iter().for_each(|path| shop.write(path, "first"));
            shop
        }

        fn write(&self, path: &str, content: &str) {
            let path = self.directory.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }

        fn up_on(&mut self, mounts: &Value, target: Target) -> Result<App> {
            let project = project_in(self.directory.path(), json!({"web": {"volumes": mounts}}));
            self.facts =
                Facts { project, state: std::mem::take(&mut self.facts.state), ..Facts::default() };
            let names = self.facts.volume_names();
            convert(&mut self.facts, |project| {
                Ok(project.convert_for_volumes(target, &Disk, &names)?)
            })?;
            let (app, state) = (self.facts.converted.apps[0].clone(), &mut self.facts.state);
            for (_, mount) in app.externals().filter(|(_, mount)| !names.contains(&mount.name)) {
                let mut new = volume(&mount.name);
                new.label.origin.clone_from(&mount.upload);
                state.named.push(new);
            }
            state.views = views(json!({"web": {}}));
            state.views[0].app = app.clone();
            Ok(app)
        }

        fn up(&mut self, mounts: &Value) -> App {
            self.up_on(mounts, Target::default()).unwrap()
        }
    }

    /// Returns for each mount whether it is a volume, and its mode.
    fn kinds(app: &App) -> Vec<(bool, &str)> {
        let mounts = &app.container.as_ref().unwrap().volumes;
        mounts.iter().map(|mount| (mount.external.is_some(), mount.mode.as_str())).collect()
    }

    #[test]
    fn edited_directory_is_sent_read_only_and_its_volume_can_be_mounted_again() {
        let (mut shop, mounts) = (Shop::new(&["src/app"]), json!(["./src:/src"]));
        let first = shop.up(&mounts);
        assert_eq!(kinds(&first), [(true, "RW")]);
        assert_eq!(shop.up(&mounts), first);
        shop.write("src/app", "second");
        let second = shop.up(&mounts);
        assert_eq!(kinds(&second), [(false, "RO")]);
        assert!(shop.facts.converted.warnings.iter().any(|flaw| flaw.error.contains("shop_.src")));
        assert_eq!(shop.up(&mounts), second);
        shop.write("src/app", "third");
        assert_eq!(changed_files(&second, &shop.up(&mounts)), ["/src"]);
        let kept =
            json!([{"type": "bind", "source": "./src", "target": "/src", "x-tepui": "keep"}]);
        assert_eq!(shop.up(&kept).externals().next().unwrap().1.name, "shop_.src");
    }

    #[test]
    fn directory_that_began_without_files_or_has_lost_them_keeps_its_volume() {
        for files in [&[][..], &["data/.gitkeep"], &["data/.gitignore", "data/.keep"]] {
            let (mut shop, mounts) = (Shop::new(files), json!(["./data:/data"]));
            let first = shop.up(&mounts);
            shop.write("data/photo", "local");
            assert_eq!(shop.up(&mounts), first, "{files:?}");
            assert!(shop.facts.notes[0].contains("are not sent"), "{files:?}");
        }
        let (mut shop, mounts) = (Shop::new(&["data/seed"]), json!(["./data:/data"]));
        let first = shop.up(&mounts);
        fs::remove_dir_all(shop.directory.path().join("data")).unwrap();
        assert_eq!(shop.up(&mounts), first);
        assert!(shop.facts.notes[0].contains("has no files"));
    }

    #[test]
    fn inner_directories_keep_their_volumes_until_they_are_edited_themselves() {
        let mut shop = Shop::new(&["app/main", "app/seeded/db"]);
        let mounts = json!(["./app:/app", "./app/seeded:/app/seeded", "./app/new:/app/new"]);
        let first = shop.up(&mounts);
        let names = first.externals().map(|(_, volume)| &volume.name);
        assert_eq!(Vec::from_iter(names), ["shop_.app", "shop_.app_seeded", "shop_.app_new"]);
        assert_eq!(shop.up(&mounts), first);
        shop.write("app/main", "second");
        shop.write("app/new/photo", "fetched");
        let second = shop.up(&mounts);
        assert_eq!(kinds(&second), [(false, "RO"), (true, "RW"), (true, "RW")]);
        assert!(second.externals().eq(first.externals().skip(1)));
        shop.write("app/seeded/db", "second");
        assert_eq!(kinds(&shop.up(&mounts)), [(false, "RO"), (false, "RO"), (true, "RW")]);
    }

    #[test]
    fn keep_covers_inner_directories() {
        let mut shop = Shop::new(&["app/seeded/db"]);
        let kept = json!({"type": "bind", "source": "./app", "target": "/app", "x-tepui": "keep"});
        let mounts = json!([kept, "./app/seeded:/seeded"]);
        let first = shop.up(&mounts);
        shop.write("app/seeded/db", "second");
        assert_eq!(shop.up(&mounts), first);
    }

    #[test]
    fn data_inside_an_edited_directory_remains_in_the_volume() {
        let mut shop = Shop::new(&["app/main", "app/seeded/db"]);
        shop.up(&json!(["./app:/app"])); // one volume for all, as 0.1.6 has stored it
        let kept = json!({"type": "bind", "source": "./app/seeded", "target": "/seeded", "x-tepui": "keep"});
        let mounts = json!(["./app:/app", "./app/db:/db", kept]);
        let first = shop.up(&mounts);
        shop.write("app/main", "second");
        let second = shop.up(&mounts);
        assert_eq!(kinds(&second), [(false, "RO"), (true, "RW"), (true, "RW")]);
        assert!(second.externals().eq(first.externals().skip(1)));
    }

    #[test]
    fn edited_directory_gets_the_missing_targets_of_mounts_inside_it() {
        let mut shop = Shop::new(&["src/main", "src/present/file", "site.conf"]);
        let mounts = json!([
            "./src:/app", "./uploads:/app/var/uploads", "./deep:/app/var/uploads/deep", "/app/node_modules",
            "./site.conf:/app/site.conf:ro", "./other:/app/present", "./beside:/application",
            {"type": "tmpfs", "target": "/app/tmp"},
        ]);
        shop.up(&mounts);
        shop.write("src/main", "second");
        shop.up(&mounts);
        let converted = &shop.facts.converted;
        let points =
            converted.copies.keys().flat_map(|name| mount_points::missing(name, converted));
        let points = points.map(|(path, kind)| format!("{} {kind:?}", path.display()));
        let expected = "node_modules Directory, site.conf File, tmp Directory, var Directory, var/uploads Directory";
        assert_eq!(Vec::from_iter(points).join(", "), expected);
    }

    #[test]
    fn local_directory_does_not_replace_its_volume() {
        let (mut shop, mounts) = (Shop::new(&[]), json!(["./data:/data"]));
        shop.up(&mounts);
        let refused = shop.up_on(&mounts, Target { is_local: true }).unwrap_err();
        assert_eq!(refused.downcast_ref::<Refusal>().unwrap().code, Code::DataElsewhere);
    }

    #[test]
    fn only_edited_files_are_named() {
        let (mut shop, mounts) =
            (Shop::new(&["a", "b", "c/d"]), json!(["./a:/a:ro", "./b:/b:ro", "./c:/c:ro"]));
        let first = shop.up(&mounts);
        shop.write("b", "second");
        assert_eq!(changed_files(&first, &shop.up(&mounts)), ["/b"]);
    }

    #[test]
    fn digest_follows_content_and_modes_but_not_times() {
        let top = tempfile::tempdir().unwrap();
        let file = top.path().join("run.sh");
        let pack = || {
            packed("a", &Copied::Path(top.path().to_owned()), &MountPoints::new(), &mut Vec::new())
        };
        fs::write(&file, "").unwrap();
        let first = pack().unwrap().digest();
        fs::File::open(&file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(pack().unwrap().digest(), first);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o751)).unwrap();
        assert_ne!(pack().unwrap().digest(), first);
        fs::File::create(&file).unwrap().set_len(MAX_UPLOAD_BYTES + 1).unwrap();
        let refused = pack().unwrap_err().to_string();
        assert!(refused.contains("more than 4GB"), "{refused}");
    }
}
