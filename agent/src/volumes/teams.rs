//! Keeps the volumes of teams apart, and records for which team's id each one was created.
//!
//! The owner of a directory cannot replace that record, because an image can give an empty volume any owner.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use containers::TeamId;
use small_code::SortedSet;
use types::{Holding, Resource};

use super::Volumes;
use crate::team_ids::Data;

/// Returns the file with the team's id for the volume with this label.
pub(super) fn record_beside(label: &Path) -> PathBuf {
    label.with_extension("team")
}

fn recorded(label: &Path) -> Option<TeamId> {
    TeamId::new(fs::read_to_string(record_beside(label)).ok()?.trim().parse().ok()?)
}

impl Volumes {
    /// Records the id of `user` for a volume, if that is the account of a team and owns the directory.
    pub(super) fn record_team(
        &self,
        volume: &Resource,
        directory: &Path,
        user: Option<&str>,
    ) -> io::Result<()> {
        let Some((label, id)) = self.label(volume).zip(user.and_then(TeamId::of_account)) else {
            return Ok(());
        };
        if fs::metadata(directory)?.uid() != id.get() || recorded(&label) == Some(id) {
            return Ok(());
        }
        label.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut file = File::create(record_beside(&label))?;
        writeln!(file, "{}", id.get())?;
        file.sync_all()
    }

    /// Returns the files of a volume, for a task of `nobody` whose team has the id `own`. `None`: it has none yet.
    pub(crate) fn data(&self, holding: &Holding, own: Option<TeamId>) -> Option<Data> {
        let volume = holding.volume()?;
        let path = self.directory(volume)?;
        let owner = fs::metadata(&path).ok()?.uid();
        // An operator gives a volume to a team with `chown`.
        Some(Data {
            id: own.filter(|own| own.get() == owner).or_else(|| recorded(&self.label(volume)?)),
            path,
        })
    }

    /// Sets whether other users can reach volumes by their paths on the machine. Images make volumes readable for all.
    pub(crate) fn guard(&self, holdings: &[Holding], is_closed: bool) {
        let disks = holdings.iter().filter_map(|it| Some(self.on_disk(it.volume()?)));
        for disk in disks.collect::<SortedSet<_>>() {
            let mode = Permissions::from_mode(if is_closed { 0o700 } else { 0o755 });
            if let Err(error) = fs::set_permissions(disk.join("roles"), mode)
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(?disk, %error, "could not set the permissions for volumes");
            }
        }
    }
}
