//! Commands that copy data: `-cat`, `-put`, `-get`, `-cp`, `-mv`, `-getmerge`.

use std::io::{self, Read, Write};

use super::{At as _, Command, Done, Failure};
use crate::codec::Codec;
use crate::files::{FileError, Location, expand};

impl Command<'_> {
    pub(super) fn print(&self, output: &mut dyn Write) -> Done<bool> {
        self.knows(&["ignoreCrc"])?;
        self.each(|location| {
            let file = location.read(0).at(&location.uri)?;
            let codec = match self.name {
                "text" => Codec::of_name(location.uri.name())
                    .map_err(FileError::Refused)
                    .at(&location.uri)?,
                _ => Codec::Plain,
            };
            copy_to(codec.reader(file), output, &location)
        })
    }

    pub(super) fn put(&self) -> Done {
        self.knows(&["d", "f", "p"])?;
        self.needs(2)?;
        let (to, from) = self.paths.split_last().expect("there are two at least");
        let to = self.locate(to)?;
        if from == ["-"] {
            self.check_free(&to)?;
            return to.write(io::stdin().lock()).at(&to.uri);
        }
        let from: Done<Vec<Location>> = from.iter().map(|path| self.local(path)).collect();
        self.copy_all(&from?, &to)
    }

    pub(super) fn get(&self) -> Done {
        self.knows(&["crc", "f", "ignoreCrc", "p"])?;
        self.needs(1)?;
        let (to, from) = match &self.paths[..] {
            [from] => (".", vec![*from]),
            [from @ .., to] => (*to, from.to_vec()),
            [] => return Ok(()),
        };
        if to == "-" {
            let command = Command { name: "cat", flags: vec![], paths: from, sites: self.sites };
            return command.print(&mut io::stdout().lock()).map(drop);
        }
        let to = self.local(to)?;
        self.copy_all(&self.found(&from)?, &to)
    }

    pub(super) fn copy(&self) -> Done {
        self.knows(&["d", "f", "p"])?;
        self.needs(2)?;
        let (to, from) = self.paths.split_last().expect("there are two at least");
        self.copy_all(&self.found(from)?, &self.locate(to)?)
    }

    pub(super) fn rename(&self) -> Done {
        self.knows(&[])?;
        self.needs(2)?;
        let (to, from) = self.paths.split_last().expect("there are two at least");
        let to = self.locate(to)?;
        let from = self.found(from)?;
        for (from, to) in self.targets(&from, &to)? {
            if !from.shares_system(&to) {
                let why =
                    FileError::Refused(format!("Does not match target filesystem of {}", to.uri));
                return Err(why).at(&from.uri);
            }
            from.status().at(&from.uri)?;
            from.rename(&to).at(&to.uri)?;
        }
        Ok(())
    }

    pub(super) fn merge(&self) -> Done {
        self.knows(&["nl", "skip-empty-file"])?;
        self.needs(2)?;
        let (to, from) = self.paths.split_last().expect("there are two at least");
        let mut files = Vec::new();
        for location in self.found(from)? {
            match location.status().at(&location.uri)?.is_directory {
                true => files.extend(location.list().at(&location.uri)?),
                false => files.push((location.clone(), location.status().at(&location.uri)?)),
            }
        }
        files.retain(|(_, status)| !status.is_directory);
        let mut all: Box<dyn Read> = Box::new(io::empty());
        for (location, _) in files {
            let newline: &[u8] = if self.has("nl") { b"\n" } else { b"" };
            let file = Later { location, open: None };
            all = Box::new(all.chain(file).chain(newline));
        }
        let to = self.local(to)?;
        to.write(all).at(&to.uri)
    }

    /// Returns the files that match the patterns. Fails if a pattern has no match.
    fn found(&self, paths: &[&str]) -> Done<Vec<Location>> {
        let mut all = Vec::new();
        for path in paths {
            let found = expand(self.locate(path)?).at(path)?;
            if found.is_empty() {
                return Err(FileError::Missing).at(path);
            }
            all.extend(found);
        }
        Ok(all)
    }

    fn copy_all(&self, from: &[Location], to: &Location) -> Done {
        for (from, to) in self.targets(from, to)? {
            self.copy_one(from, &to)?;
        }
        Ok(())
    }

    /// Returns the target of each file: within an existing directory, or the given name.
    fn targets<'a>(
        &self,
        from: &'a [Location],
        to: &Location,
    ) -> Done<Vec<(&'a Location, Location)>> {
        let into = match to.find().at(&to.uri)? {
            Some(status) => status.is_directory,
            None => {
                let parent = to.at(to.uri.parent());
                parent.status().at(&parent.uri)?;
                false
            }
        };
        if from.len() > 1 && !into {
            return Err(FileError::NotDirectory).at(&to.uri);
        }
        let target = |from: &'a Location| match into {
            true => (from, to.child(from.uri.name())),
            false => (from, to.clone()),
        };
        Ok(from.iter().map(target).collect())
    }

    fn copy_one(&self, from: &Location, to: &Location) -> Done {
        if !from.status().at(&from.uri)?.is_directory {
            self.check_free(to)?;
            let file = from.read(0).at(&from.uri)?;
            return to.write(file).at(&to.uri);
        }
        to.make_directory().at(&to.uri)?;
        for (from, _) in from.list().at(&from.uri)? {
            self.copy_one(&from, &to.child(from.uri.name()))?;
        }
        Ok(())
    }

    fn check_free(&self, to: &Location) -> Done {
        match to.find().at(&to.uri)? {
            Some(_) if !self.has("f") => Err(FileError::Exists).at(&to.uri),
            Some(_) | None => Ok(()),
        }
    }
}

/// A file that is opened on the first read.
struct Later {
    location: Location,
    open: Option<Box<dyn Read + Send>>,
}

impl Read for Later {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let file = match &mut self.open {
            Some(file) => file,
            closed => closed.insert(self.location.read(0).map_err(io::Error::other)?),
        };
        file.read(buffer)
    }
}

/// Copies a file to the output. The error says which of the two failed.
fn copy_to(mut file: impl Read, output: &mut dyn Write, location: &Location) -> Done {
    let mut buffer = vec![0; 1 << 16];
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => output.write_all(&buffer[..count]).map_err(Failure::Output)?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(FileError::Io(error)).at(&location.uri),
        }
    }
}
