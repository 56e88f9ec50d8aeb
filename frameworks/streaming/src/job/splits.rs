//! Splits the input into one part for each map.

use std::io::{BufRead as _, BufReader};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};

use super::options::Options;
use super::spec::{InputFormat, number};
use crate::codec::Codec;
use crate::files::{Location, Sites, Status, expand};

/// The last split may exceed the split size by this factor, in tenths. The value is Hadoop's.
const SLOP_TENTHS: u64 = 11;
/// Maximum number of maps. The scheduler keeps all of them in memory, and each reduce fetches from
/// each map.
const MAPS_MAX: usize = 100_000;

/// A byte range of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Split {
    pub(crate) file: String,
    pub(crate) start: u64,
    pub(crate) length: u64,
}

/// Finds the input files. Skips files in directories whose names begin with `_` or `.`.
///
/// # Errors
/// Fails if an input does not exist.
pub(super) fn find(options: &Options, sites: &Sites) -> anyhow::Result<Vec<(Location, Status)>> {
    if options.inputs.is_empty() {
        bail!("-input is missing: set the files to read");
    }
    let deep =
        options.conf.get("mapreduce.input.fileinputformat.input.dir.recursive") == Some("true");
    let mut files = Vec::new();
    for input in &options.inputs {
        let locations =
            expand(sites.qualified(input)?).with_context(|| format!("could not read {input}"))?;
        if locations.is_empty() {
            bail!("Input Pattern {input} matches 0 files");
        }
        for location in locations {
            let status =
                location.find().with_context(|| format!("could not read {}", location.uri))?;
            let status =
                status.with_context(|| format!("Input path does not exist: {}", location.uri))?;
            match status.is_directory {
                true => add_all(&location, deep, &mut files)?,
                false => files.push((location, status)),
            }
        }
    }
    Ok(files)
}

fn add_all(
    directory: &Location,
    deep: bool,
    files: &mut Vec<(Location, Status)>,
) -> anyhow::Result<()> {
    let list = directory.list().with_context(|| format!("could not read {}", directory.uri))?;
    for (location, status) in list {
        match (status.name.starts_with(['_', '.']), status.is_directory) {
            (true, _) => {}
            (false, false) => files.push((location, status)),
            (false, true) if deep => add_all(&location, deep, files)?,
            (false, true) => bail!(
                "Not a file: {}; -D mapreduce.input.fileinputformat.input.dir.recursive=true reads \
                 directories in directories",
                location.uri
            ),
        }
    }
    Ok(())
}

/// Splits files into parts of the block size, or of the size in the settings.
///
/// # Errors
/// Fails if the compression of a file is not supported, or if there would be too many splits.
pub(super) fn cut(
    options: &Options,
    format: InputFormat,
    files: &[(Location, Status)],
) -> anyhow::Result<Vec<Split>> {
    let conf = &options.conf;
    let total: u64 = files.iter().map(|(_, status)| status.length).sum();
    let goal = total / number(conf, "mapreduce.job.maps", 2_u64)?.max(1);
    let least: u64 = number(conf, "mapreduce.input.fileinputformat.split.minsize", 1)?;
    let most: u64 = number(conf, "mapreduce.input.fileinputformat.split.maxsize", u64::MAX)?;
    let mut splits = Vec::new();
    for (location, status) in files {
        let file = location.uri.to_string();
        let codec = Codec::of_name(&status.name).map_err(anyhow::Error::msg);
        let codec = codec.with_context(|| format!("could not read {file}"))?;
        let ranges = match (format, codec) {
            (InputFormat::Lines(count), Codec::Plain) => lines(location, count)?,
            (_, Codec::Plain) => {
                let size = goal.min(status.block_size.max(1)).min(most).max(least).max(1);
                ranges(status.length, size)
            }
            // Compressed files cannot be read from the middle.
            _ => vec![(0, status.length)],
        };
        splits.extend(ranges.into_iter().map(|(start, length)| {
            let file = file.clone();
            Split { file, start, length }
        }));
        if splits.len() > MAPS_MAX {
            bail!(
                "the input has more than {MAPS_MAX} parts: make them larger with \
                 -D mapreduce.input.fileinputformat.split.minsize=BYTES"
            );
        }
    }
    Ok(splits)
}

/// Returns offset and length of each split. An empty file has one.
fn ranges(length: u64, size: u64) -> Vec<(u64, u64)> {
    let (mut ranges, mut start) = (Vec::new(), 0);
    while (length - start) as u128 * 10 > u128::from(size) * u128::from(SLOP_TENTHS) {
        ranges.push((start, size));
        start += size;
    }
    if length > start || length == 0 {
        ranges.push((start, length - start));
    }
    ranges
}

/// Returns offset and length of each group of `count` lines in a file.
fn lines(file: &Location, count: u64) -> anyhow::Result<Vec<(u64, u64)>> {
    let mut reader = BufReader::with_capacity(1 << 18, file.read(0)?);
    let (mut ranges, mut start, mut at, mut waiting) = (Vec::new(), 0, 0, 0);
    loop {
        let length = reader.skip_until(b'\n')? as u64;
        at += length;
        waiting += u64::from(length > 0);
        if waiting == count || length == 0 && waiting > 0 {
            ranges.push((start, at - start));
            (start, waiting) = (at, 0);
        }
        if length == 0 {
            return Ok(ranges);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Conf;

    fn split(
        format: InputFormat,
        setting: &str,
        files: &[(&str, &str)],
    ) -> Vec<(String, u64, u64)> {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let root = directory.path().display().to_string();
        let words = ["-input", &root, "-D", setting].map(str::to_owned);
        let options = Options::parse(&words, Conf::default()).unwrap();
        let found = find(&options, &Sites::new(Conf::default())).unwrap();
        let splits = cut(&options, format, &found).unwrap();
        let name = |split: &Split| split.file.rsplit('/').next().unwrap().to_owned();
        splits.iter().map(|split| (name(split), split.start, split.length)).collect()
    }

    #[test]
    fn only_uncompressed_files_are_split() {
        let part = |name: &str, start, length| (name.to_owned(), start, length);
        let text = "x".repeat(100);
        let files = [("a", &*text), ("b.gz", &*text), ("_SUCCESS", ""), ("c", "")];
        let splits = split(InputFormat::Text, "mapreduce.job.maps=4", &files);
        let expected = [part("a", 0, 50), part("a", 50, 50), part("b.gz", 0, 100), part("c", 0, 0)];
        assert_eq!(splits, expected);
        assert_eq!(ranges(109, 100), [(0, 109)], "a small rest is not a split of its own");
        assert_eq!(ranges(111, 100), [(0, 100), (100, 11)]);
    }

    #[test]
    fn splits_can_have_a_number_of_lines() {
        let lines = |count| split(InputFormat::Lines(count), "x=y", &[("a", "1\n22\n333")]);
        let part = |start, length| ("a".to_owned(), start, length);
        assert_eq!(lines(1), [part(0, 2), part(2, 3), part(5, 3)]);
        assert_eq!(lines(2), [part(0, 5), part(5, 3)]);
    }

    #[test]
    fn missing_inputs_are_errors() {
        let sites = Sites::new(Conf::default());
        let why = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            let options = Options::parse(&words, Conf::default()).unwrap();
            find(&options, &sites).unwrap_err().to_string()
        };
        assert_eq!(why(&["-input", "/no/such"]), "Input path does not exist: file:///no/such");
        assert_eq!(why(&["-input", "/no/such*"]), "Input Pattern /no/such* matches 0 files");
        assert!(why(&[]).starts_with("-input is missing"));
    }
}
