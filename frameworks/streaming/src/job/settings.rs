//! The settings `stream.*` of Hadoop Streaming: which are supported, and what happens to the others.

use anyhow::bail;

use crate::files::Conf;

/// Greatest distance at which a name counts as misspelt.
const TYPOS_MAX: usize = 3;

/// What becomes of a setting.
enum Support {
    Full,
    /// One of these values is supported. The reason says why others are not.
    Only(&'static [&'static str], &'static str),
    /// The results are the same without it, for this reason.
    NotNeeded(&'static str),
}

use Support::{Full, NotNeeded, Only};

const LINES: &str = "programs read and write lines, and there are no classes of Java";
const OPTIONS: &str = "it is set from the options of the command";

/// All settings that Hadoop Streaming reads.
const ALL: [(&str, Support); 29] = [
    ("stream.map.input.ignoreKey", Full),
    ("stream.map.input.field.separator", Full),
    ("stream.map.output.field.separator", Full),
    ("stream.num.map.output.key.fields", Full),
    ("stream.reduce.input.field.separator", Full),
    ("stream.reduce.output.field.separator", Full),
    ("stream.num.reduce.output.key.fields", Full),
    ("stream.non.zero.exit.is.failure", Full),
    ("stream.stderr.reporter.prefix", Full),
    ("stream.jobconf.truncate.limit", Full),
    ("stream.map.input", Only(&["text"], LINES)),
    ("stream.map.output", Only(&["text"], LINES)),
    ("stream.reduce.input", Only(&["text"], LINES)),
    ("stream.reduce.output", Only(&["text"], LINES)),
    ("stream.map.input.writer.class", Only(&["TextInputWriter"], LINES)),
    ("stream.map.output.reader.class", Only(&["TextOutputReader"], LINES)),
    ("stream.reduce.input.writer.class", Only(&["TextInputWriter"], LINES)),
    ("stream.reduce.output.reader.class", Only(&["TextOutputReader"], LINES)),
    ("stream.io.identifier.resolver.class", Only(&["IdentifierResolver"], LINES)),
    ("stream.recordreader.class", Only(&[], LINES)),
    ("stream.minRecWrittenToEnableSkip_", Only(&[], "a program that fails makes its task fail")),
    ("stream.addenvironment", NotNeeded("say -cmdenv NAME=VALUE")),
    ("stream.map.streamprocessor", NotNeeded(OPTIONS)),
    ("stream.combine.streamprocessor", NotNeeded(OPTIONS)),
    ("stream.reduce.streamprocessor", NotNeeded(OPTIONS)),
    ("stream.joindelay.milli", NotNeeded("tasks always wait for all output of their programs")),
    ("stream.shipped.hadoopstreaming", NotNeeded("no jar is sent to tasks")),
    ("stream.tmpdir", NotNeeded("no jar is packed")),
    ("stream.numinputspecs", NotNeeded(OPTIONS)),
];

/// Checks the settings `stream.*` of a job. Returns a warning for each that has no effect.
///
/// # Errors
/// Names the first setting that would change the results, and is not supported.
pub(super) fn check(conf: &Conf) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for (name, value) in conf.iter().filter(|(name, _)| name.starts_with("stream.")) {
        match ALL.iter().find(|(known, _)| *known == name) {
            Some((_, Full)) => {}
            Some((_, Only(values, why))) => {
                let value = value.trim().rsplit(['.', '$']).next().unwrap_or_default();
                if !value.is_empty() && !values.contains(&value) {
                    bail!("{name}={value} is not supported: {why}");
                }
            }
            Some((_, NotNeeded(why))) => warnings.push(format!("{name} has no effect: {why}")),
            None if name.starts_with("stream.recordreader.") => {
                bail!("{name} is not supported: {LINES}");
            }
            None => warnings.push(unknown(name)),
        }
    }
    Ok(warnings)
}

fn unknown(name: &str) -> String {
    let distance = |known: &str| strsim::osa_distance(known, name);
    let nearest = ALL.iter().map(|(known, _)| (distance(known), *known)).min();
    match nearest.filter(|(distance, _)| *distance <= TYPOS_MAX) {
        Some((_, known)) => {
            format!(
                "{name} has no effect: Hadoop Streaming has no such setting. Did you mean {known}?"
            )
        }
        None => format!("{name} has no effect: Hadoop Streaming has no such setting"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(name: &str, value: &str) -> anyhow::Result<Vec<String>> {
        let mut conf = Conf::default();
        conf.set(name, value);
        check(&conf)
    }

    #[test]
    fn settings_are_supported_rejected_or_named_in_a_warning() {
        assert!(checked("stream.map.input.ignoreKey", "true").unwrap().is_empty());
        assert!(checked("mapreduce.job.maps", "3").unwrap().is_empty());
        let class = "org.apache.hadoop.streaming.io.TextInputWriter";
        assert!(checked("stream.map.input.writer.class", class).unwrap().is_empty());
        for (name, value) in [
            ("stream.map.output", "typedbytes"),
            ("stream.reduce.input.writer.class", "my.Writer"),
            ("stream.recordreader.begin", "<page>"),
            ("stream.minRecWrittenToEnableSkip_", "5"),
        ] {
            let error = checked(name, value).unwrap_err().to_string();
            assert!(error.starts_with(name), "{error}");
        }
        let warning = checked("stream.tmpdir", "/tmp").unwrap().remove(0);
        assert_eq!(warning, "stream.tmpdir has no effect: no jar is packed");
        let typo = checked("stream.map.ouput.field.separator", ",").unwrap().remove(0);
        assert!(typo.ends_with("Did you mean stream.map.output.field.separator?"), "{typo}");
    }
}
