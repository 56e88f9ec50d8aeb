//! Writes an output file of the job.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;

use super::{Attempt, TaskKind, upload};
use crate::codec::{Codec, Packer};
use crate::counters::OUTPUT;
use crate::records::KeyEnd;

/// Writes lines to a local file, which is uploaded when it is complete.
pub(super) struct Output<'a> {
    path: PathBuf,
    file: Packer<BufWriter<File>>,
    key: &'a KeyEnd,
    separator: &'a [u8],
    pub(super) lines: u64,
}

impl<'a> Output<'a> {
    pub(super) fn create(attempt: &'a Attempt, key: &'a KeyEnd) -> io::Result<Output<'a>> {
        let spec = &attempt.plan.spec;
        let path = attempt.work.join("output");
        let codec = if spec.is_output_packed { Codec::Gzip } else { Codec::Plain };
        let file = Packer::new(codec, BufWriter::new(File::create(&path)?));
        let separator = spec.output_separator.as_bytes();
        Ok(Output { path, file, key, separator, lines: 0 })
    }

    /// Writes a line. Without a value, the line ends with the separator, like in Hadoop's
    /// TextOutputFormat.
    pub(super) fn write(&mut self, line: &[u8]) -> io::Result<()> {
        let (key, value) = self.key.split(line);
        self.lines += 1;
        [key, self.separator, value, b"\n"].iter().try_for_each(|part| self.file.write_all(part))
    }

    /// Uploads the file to the output directory of the attempt.
    pub(super) fn finish(self, attempt: &Attempt) -> anyhow::Result<()> {
        self.file.finish()?;
        let spec = &attempt.plan.spec;
        if self.lines == 0 && spec.is_lazy {
            return Ok(());
        }
        let (TaskKind::Map { number, .. } | TaskKind::Reduce { number, .. }) =
            &attempt.assignment.work;
        let bytes = upload(&self.path, &attempt.output().child(&spec.part(*number)))?;
        attempt.reporter.count(OUTPUT, "Bytes Written", bytes);
        Ok(())
    }
}
