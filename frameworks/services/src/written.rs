//! Finds the volumes of an app that have data, and the kind of user who has written them. Pure.

use api::claims::NamedVolume;
use small_code::{SortIndirect as _, SortedMap};
use types::VolumeWriter;

use crate::app::App;
use crate::project::{PROJECT, SERVICE};

/// The named volumes with data that the tasks of a role can mount, by their names.
#[derive(Debug, Clone, Default)]
pub struct Written(SortedMap<String, NamedVolume>);

impl Written {
    /// Selects the volumes with data. Of several with one name, that of the nearest role counts.
    pub fn new<'a>(volumes: impl IntoIterator<Item = &'a NamedVolume>) -> Written {
        let mut volumes = Vec::from_iter(volumes);
        volumes.sort_indirect_by_key(|it| it.role.as_str().len());
        let mut nearest =
            volumes.into_iter().map(|it| (it.name(), it)).collect::<SortedMap<_, _>>();
        nearest.retain(|_, it| it.has_data());
        Written(
            nearest
                .into_iter()
                .map(|(name, it)| (name.to_owned(), it.clone()))
                .collect::<SortedMap<_, _>>(),
        )
    }

    /// Returns the volume with a name.
    pub fn get(&self, name: &str) -> Option<&NamedVolume> {
        self.0.get(name)
    }

    /// Returns the volumes that the definition of an app mounts.
    pub fn mounted_by<'a>(&'a self, app: &App) -> impl Iterator<Item = &'a NamedVolume> {
        let slots = |is_own: bool| 1..=if is_own { app.instances.max(1) } else { 1 };
        let names = app.externals().flat_map(move |(_, volume)| {
            slots(volume.is_per_instance()).map(|slot| volume.name_for(slot))
        });
        names.filter_map(|name| self.0.get(&name))
    }

    /// Returns the volumes of the first instance of a Compose service. Its definition lacks those of its image until
    /// that is known.
    pub fn of_first_instance<'a>(&'a self, app: &App) -> Vec<&'a NamedVolume> {
        let Some((project, service)) = app.labels.get(PROJECT).zip(app.labels.get(SERVICE)) else {
            return Vec::new();
        };
        let start = format!("{project}_{service}.1_");
        let own = self.0.range(start.clone()..).take_while(|(name, _)| name.starts_with(&start));
        own.map(|(_, it)| it).filter(|it| !it.label.is_abandoned).collect()
    }
}

impl App {
    /// Describes the app for the labels of its volumes. `None`: it has no image.
    pub(crate) fn as_writer(&self) -> Option<VolumeWriter> {
        let mut writer = VolumeWriter::default();
        (writer.app, writer.image) = (self.id.to_string(), self.plain_image()?);
        writer.as_submitter = self.writes_as_submitter();
        Some(writer)
    }

    /// Returns the writer of a volume whose image has the same name as that of the app.
    pub fn writer_with_image<'a>(&self, volume: &'a NamedVolume) -> Option<&'a VolumeWriter> {
        let image = self.plain_image()?;
        volume.label.writers.iter().find(|it| it.image == image)
    }

    /// Returns whether the files that the app finds in a volume were written as the user of a task, and not as that of
    /// an image. `None`: unknown.
    pub fn finds_files_of_submitter(&self, volume: &NamedVolume) -> Option<bool> {
        let writers = &volume.label.writers;
        let own = writers.iter().find(|it| it.app == self.id.as_str());
        match own.or_else(|| self.writer_with_image(volume)) {
            Some(writer) => Some(writer.as_submitter),
            None => writers.iter().map(|it| it.as_submitter).max(),
        }
    }
}
