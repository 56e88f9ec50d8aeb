//! Options of `hadoop jar …streaming….jar`.

use std::path::Path;

use anyhow::{Context as _, bail};

use crate::files::Conf;

/// The help of `hadoop jar`.
pub(crate) const HELP: &str = "\
Generic options:
  -D NAME=VALUE             set a property, for example mapreduce.job.reduces=4
  -conf FILE                read properties from an XML file
  -fs URI                   file system for paths without a scheme
  -files FILE[#NAME],...    copy files to the working directory of programs
  -archives FILE[#NAME],... unpack archives there: .zip, .jar, .tar, .tar.gz, .tgz
Job options:
  -input PATH               input file, directory or pattern; can be repeated
  -output PATH              output directory; must not exist yet
  -mapper COMMAND           program that reads lines, and writes keys and values
  -combiner COMMAND         program that reduces the output of each map
  -reducer COMMAND|NONE     program that reads keys and values, sorted by key
  -numReduceTasks COUNT     number of reduces; 0: the output of maps is the result
  -partitioner CLASS        HashPartitioner or KeyFieldBasedPartitioner
  -inputformat CLASS        TextInputFormat, KeyValueTextInputFormat or NLineInputFormat
  -outputformat CLASS       TextOutputFormat
  -file FILE                same as -files for one local file
  -cmdenv NAME=VALUE        set an environment variable for the programs
  -lazyOutput               do not create empty output files
  -mapdebug, -reducedebug, -inputreader, -io, -libjars and -background are not supported";

/// Options of Hadoop that are not supported, with the reason.
const REFUSED: [(&str, &str); 10] = [
    ("-libjars", "Java classes are not supported"),
    ("-jt", "set the address of the master in TEPUI_MASTER"),
    ("-io", "programs read and write lines; typed bytes and raw bytes are not supported"),
    ("-inputreader", "programs read their input as lines"),
    ("-mapdebug", "the standard error of failed tasks is always logged"),
    ("-reducedebug", "the standard error of failed tasks is always logged"),
    ("-background", "the job ends with this command; run it in the background with `&`"),
    ("-additionalconfspec", "use -conf"),
    ("-cacheFile", "use -files"),
    ("-cacheArchive", "use -archives"),
];

/// A file to copy to each task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shipped {
    pub(crate) path: String,
    /// File name in the working directory of programs.
    pub(crate) name: String,
    pub(crate) is_archive: bool,
}

/// The options of a job, not yet validated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) conf: Conf,
    pub(crate) shipped: Vec<Shipped>,
    pub(crate) inputs: Vec<String>,
    pub(crate) output: Option<String>,
    pub(crate) mapper: Option<String>,
    pub(crate) combiner: Option<String>,
    pub(crate) reducer: Option<String>,
    pub(crate) partitioner: Option<String>,
    pub(crate) input_format: Option<String>,
    pub(crate) output_format: Option<String>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) is_lazy: bool,
}

impl Options {
    /// Parses the arguments after the jar. Settings in them override `conf`.
    ///
    /// # Errors
    /// Fails if an option is unknown or not supported.
    pub(crate) fn parse(words: &[String], conf: Conf) -> anyhow::Result<Options> {
        let mut options = Options { conf, ..Options::default() };
        let mut words = words.iter().map(String::as_str);
        while let Some(word) = words.next() {
            // Hadoop also accepts two dashes.
            let option =
                word.strip_prefix('-').filter(|rest| rest.starts_with('-')).unwrap_or(word);
            match option {
                "-verbose" | "-debug" => continue,
                "-lazyOutput" => {
                    options.is_lazy = true;
                    continue;
                }
                _ => {}
            }
            if let Some((_, why)) = REFUSED.iter().find(|(refused, _)| *refused == option) {
                bail!("{option} is not supported: {why}");
            }
            if let Some(setting) = option.strip_prefix("-D").filter(|setting| !setting.is_empty()) {
                options.set(setting)?;
                continue;
            }
            let mut value = || words.next().with_context(|| format!("{option} needs a value"));
            let text = |value: &str| Some(value.to_owned());
            match option {
                "-D" | "-jobconf" => options.set(value()?)?,
                "-conf" => options.conf.read_xml(Path::new(value()?))?,
                "-fs" => options.conf.set("fs.defaultFS", value()?),
                "-files" => options.ship(value()?, false)?,
                "-archives" => options.ship(value()?, true)?,
                "-file" => options.ship(value()?, false)?,
                "-input" => options.inputs.extend(paths(value()?)),
                "-output" => options.output = text(value()?),
                "-mapper" => options.mapper = text(value()?),
                "-combiner" => options.combiner = text(value()?),
                "-reducer" | "-reduce" => options.reducer = text(value()?),
                "-numReduceTasks" | "-numReduces" => {
                    options.conf.set("mapreduce.job.reduces", value()?)
                }
                "-partitioner" => options.partitioner = text(value()?),
                "-inputformat" => options.input_format = text(value()?),
                "-outputformat" => options.output_format = text(value()?),
                "-cmdenv" => {
                    let said = value()?;
                    let pair = said.split_once('=');
                    let (name, value) =
                        pair.with_context(|| format!("-cmdenv {said}: expected NAME=VALUE"))?;
                    options.environment.push((name.to_owned(), value.to_owned()));
                }
                other => bail!("unknown option {other}:\n{HELP}"),
            }
        }
        Ok(options)
    }

    fn set(&mut self, setting: &str) -> anyhow::Result<()> {
        let pair = setting.split_once('=');
        let (name, value) = pair.with_context(|| format!("-D {setting}: expected NAME=VALUE"))?;
        self.conf.set(current(name.trim()), value);
        Ok(())
    }

    fn ship(&mut self, list: &str, is_archive: bool) -> anyhow::Result<()> {
        for said in list.split(',').filter(|said| !said.is_empty()) {
            let (path, name) = match said.rsplit_once('#') {
                Some((path, name)) => (path, name),
                None => (said, said.trim_end_matches('/').rsplit('/').next().unwrap_or_default()),
            };
            if name.is_empty() || name.contains('/') || name == ".." || name == "." {
                bail!("`{said}` has no valid file name: add one with `#NAME`");
            }
            let (path, name) = (path.to_owned(), name.to_owned());
            self.shipped.push(Shipped { path, name, is_archive });
        }
        Ok(())
    }
}

/// Splits a list at commas, except for commas within braces.
fn paths(list: &str) -> impl Iterator<Item = String> {
    let mut depth = 0_i32;
    let parts = list.split(move |c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth <= 0
    });
    parts.map(str::to_owned)
}

/// Setting names of Hadoop 1 and their current names. Only settings that matter here, or that
/// programs often read.
pub(crate) const FORMER: [(&str, &str); 22] = [
    ("mapred.reduce.tasks", "mapreduce.job.reduces"),
    ("mapred.map.tasks", "mapreduce.job.maps"),
    ("mapred.job.name", "mapreduce.job.name"),
    ("mapred.job.id", "mapreduce.job.id"),
    ("mapred.tip.id", "mapreduce.task.id"),
    ("mapred.task.id", "mapreduce.task.attempt.id"),
    ("mapred.task.is.map", "mapreduce.task.ismap"),
    ("mapred.task.partition", "mapreduce.task.partition"),
    ("mapred.work.output.dir", "mapreduce.task.output.dir"),
    ("mapred.output.dir", "mapreduce.output.fileoutputformat.outputdir"),
    ("mapred.input.dir", "mapreduce.input.fileinputformat.inputdir"),
    ("map.input.file", "mapreduce.map.input.file"),
    ("map.input.start", "mapreduce.map.input.start"),
    ("map.input.length", "mapreduce.map.input.length"),
    ("mapred.map.max.attempts", "mapreduce.map.maxattempts"),
    ("mapred.reduce.max.attempts", "mapreduce.reduce.maxattempts"),
    ("mapred.min.split.size", "mapreduce.input.fileinputformat.split.minsize"),
    ("mapred.output.compress", "mapreduce.output.fileoutputformat.compress"),
    ("mapred.output.compression.codec", "mapreduce.output.fileoutputformat.compress.codec"),
    ("mapred.text.key.partitioner.options", "mapreduce.partition.keypartitioner.options"),
    ("mapred.text.key.comparator.options", "mapreduce.partition.keycomparator.options"),
    ("mapred.output.key.comparator.class", "mapreduce.job.output.key.comparator.class"),
];

/// Returns the current name of a setting.
fn current(name: &str) -> &str {
    let more = [
        ("map.output.key.field.separator", "mapreduce.map.output.key.field.separator"),
        ("mapred.line.input.format.linespermap", "mapreduce.input.lineinputformat.linespermap"),
        ("mapred.textoutputformat.separator", "mapreduce.output.textoutputformat.separator"),
        (
            "key.value.separator.in.input.line",
            "mapreduce.input.keyvaluelinerecordreader.key.value.separator",
        ),
        ("io.sort.mb", "mapreduce.task.io.sort.mb"),
        ("fs.default.name", "fs.defaultFS"),
    ];
    let found = FORMER.iter().chain(&more).find(|(former, _)| *former == name);
    found.map_or(name, |(_, current)| current)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &[&str]) -> anyhow::Result<Options> {
        let words: Vec<String> = line.iter().map(|word| (*word).to_owned()).collect();
        Options::parse(&words, Conf::default())
    }

    #[test]
    fn options_of_a_job_are_parsed() {
        let options = parse(&[
            "-D",
            "mapred.reduce.tasks=3",
            "-Dx=y=z",
            "-files",
            "hdfs:///a/b.py#c.py,d.txt",
            "-archives",
            "lib.zip",
            "-cmdenv",
            "A=b",
            "-input",
            "one",
            "--input",
            "two,th{r,R}ee",
            "-output",
            "out",
            "-mapper",
            "cat",
            "-reducer",
            "uniq -c",
        ])
        .unwrap();
        assert_eq!(options.conf.get("mapreduce.job.reduces"), Some("3"));
        assert_eq!(options.conf.get("x"), Some("y=z"));
        let names: Vec<_> = options.shipped.iter().map(|file| (&*file.path, &*file.name)).collect();
        assert_eq!(names, [("hdfs:///a/b.py", "c.py"), ("d.txt", "d.txt"), ("lib.zip", "lib.zip")]);
        assert!(options.shipped[2].is_archive);
        assert_eq!(options.inputs, ["one", "two", "th{r,R}ee"]);
        assert_eq!(options.reducer.as_deref(), Some("uniq -c"));
    }

    #[test]
    fn unsupported_options_are_rejected_with_the_reason() {
        let why = |line: &[&str]| parse(line).unwrap_err().to_string();
        assert_eq!(
            why(&["-libjars", "x.jar"]),
            "-libjars is not supported: Java classes are not supported"
        );
        assert!(why(&["-jobsize", "3"]).starts_with("unknown option -jobsize"));
        assert_eq!(why(&["-mapper"]), "-mapper needs a value");
        assert_eq!(why(&["-cmdenv", "A"]), "-cmdenv A: expected NAME=VALUE");
        assert!(why(&["-files", "a#b/c"]).contains("`a#b/c`"));
    }
}
