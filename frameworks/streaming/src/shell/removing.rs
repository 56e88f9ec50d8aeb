//! Commands that create and remove: `-mkdir`, `-touchz`, `-rm`.

use std::io::{self, Write};

use super::{At as _, Command, Done};
use crate::files::{FileError, expand};

impl Command<'_> {
    pub(super) fn make_directories(&self) -> Done<bool> {
        self.knows(&["p"])?;
        self.each(|location| {
            if !self.has("p") {
                if location.find().at(&location.uri)?.is_some() {
                    return Err(FileError::Exists).at(&location.uri);
                }
                let parent = location.at(location.uri.parent());
                parent.status().at(&location.uri)?;
            }
            location.make_directory().at(&location.uri)
        })
    }

    pub(super) fn touch(&self) -> Done<bool> {
        self.knows(&[])?;
        self.each(|location| match location.find().at(&location.uri)? {
            Some(status) if status.is_directory => Err(FileError::IsDirectory).at(&location.uri),
            Some(status) if status.length > 0 => {
                Err(FileError::Refused("Not a zero-length file".to_owned())).at(&location.uri)
            }
            Some(_) | None => location.write(io::empty()).at(&location.uri),
        })
    }

    pub(super) fn remove(&self, output: &mut dyn Write) -> Done<bool> {
        self.knows(&["f", "r", "R", "skipTrash", "safely"])?;
        self.needs(1)?;
        let (whole, forced) = (self.has("r") || self.has("R"), self.has("f"));
        if forced {
            // With `-f`, a pattern without a match is not an error.
            let mut paths = Vec::new();
            for path in &self.paths {
                if !expand(self.locate(path)?).at(path)?.is_empty() {
                    paths.push(*path);
                }
            }
            if paths.is_empty() {
                return Ok(true);
            }
        }
        self.each(|location| {
            let Some(status) = location.find().at(&location.uri)? else {
                return if forced { Ok(()) } else { Err(FileError::Missing).at(&location.uri) };
            };
            if status.is_directory && !whole {
                return Err(FileError::IsDirectory).at(&location.uri);
            }
            if location.uri.path == "/" {
                let why = "the root of a file system cannot be removed".to_owned();
                return Err(FileError::Refused(why)).at(&location.uri);
            }
            location.remove().at(&location.uri)?;
            Ok(writeln!(output, "Deleted {}", location.uri)?)
        })
    }
}
