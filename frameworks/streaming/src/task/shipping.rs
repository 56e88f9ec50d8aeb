//! Fetches the files of the job to the working directory of its programs, and unpacks archives.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use anyhow::{Context as _, bail};
use archives::{Settings, Tree};

use super::Attempt;
use crate::codec::Codec;

/// Fetches all files of the job to the working directory.
pub(super) fn unpack_all(attempt: &Attempt) -> anyhow::Result<()> {
    for file in &attempt.plan.shipments {
        let location = attempt.sites.locate(&file.uri)?;
        let into = Path::new(&file.name);
        let fetched = match file.is_archive {
            true => {
                let packed = attempt.work.join("archive");
                copy(location.read(0)?, &packed)
                    .map_err(anyhow::Error::from)
                    .and_then(|()| unpack(&packed, location.uri.name(), into))
                    .and_then(|()| Ok(fs::remove_file(&packed)?))
            }
            false => {
                location.read(0).map_err(anyhow::Error::from).and_then(|from| Ok(copy(from, into)?))
            }
        };
        fetched.with_context(|| format!("could not ship {} as {}", file.uri, file.name))?;
    }
    Ok(())
}

fn copy(mut from: impl io::Read, into: &Path) -> io::Result<()> {
    io::copy(&mut from, &mut File::create(into)?).map(drop)
}

/// Unpacks an archive into a directory.
fn unpack(packed: &Path, name: &str, into: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(into)?;
    let file = File::open(packed)?;
    let mut tree = Tree::new(into, Settings::default())?;
    if name.ends_with(".zip") || name.ends_with(".jar") {
        archives::unzip(file, &mut tree)?;
        return Ok(tree.finish()?);
    }
    let codec = match name {
        name if name.ends_with(".tgz") => Codec::Gzip,
        name if name.ends_with(".tar") || name.contains(".tar.") => {
            Codec::of_name(name).map_err(anyhow::Error::msg)?
        }
        _ => bail!("unknown archive format: expected .zip, .jar, .tar, .tar.gz, .tar.bz2 or .tgz"),
    };
    archives::untar(codec.reader(file), &mut tree)?;
    Ok(tree.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_selects_the_archive_format() {
        let directory = tempfile::tempdir().unwrap();
        let packed = directory.path().join("packed");
        let encoder = flate2::write::GzEncoder::new(
            File::create(&packed).unwrap(),
            flate2::Compression::fast(),
        );
        let mut archive = tar::Builder::new(encoder);
        let mut header = tar::Header::new_gnu();
        header.set_size(4);
        header.set_mode(0o644);
        archive.append_data(&mut header, "a/b", &b"text"[..]).unwrap();
        archive.into_inner().unwrap().finish().unwrap();
        let into = directory.path().join("into");
        unpack(&packed, "x.tar.gz", &into).unwrap();
        assert_eq!(fs::read_to_string(into.join("a/b")).unwrap(), "text");
        let why = unpack(&packed, "x.rar", &into).unwrap_err().to_string();
        assert!(why.contains(".zip"), "{why}");
    }
}
