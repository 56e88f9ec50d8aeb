//! The validated specification of a job, as its tasks read it.

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};

use super::options::{Options, Shipped};
use crate::codec::Codec;
use crate::files::Conf;
use crate::records::{KeyEnd, KeyParts, Order, Partitioner};

/// Maximum number of reduces. Each map writes one file for each reduce.
const REDUCES_MAX: u32 = 10_000;
/// Setting with the separator between key and value in input files.
const KEY_SEPARATOR: &str = "mapreduce.input.keyvaluelinerecordreader.key.value.separator";
/// Default memory for sorting, in MiB.
const SORT_MIB: usize = 100;

/// The specification of a job: the part that tasks need.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Spec {
    pub(crate) mapper: String,
    pub(crate) combiner: Option<String>,
    /// `None`: the output of the maps is the output of the job.
    pub(crate) reducer: Option<String>,
    /// Number of reduces. 0 without a reducer.
    pub(crate) reduces: u32,
    pub(crate) input: InputFormat,
    #[serde(default)]
    pub(crate) map_input: MapInput,
    pub(crate) partitioner: Partitioner,
    pub(crate) order: Order,
    /// Where the key ends in the output of maps.
    pub(crate) map_output: KeyEnd,
    /// Where the key ends in the output of reduces.
    pub(crate) reduce_output: KeyEnd,
    /// Separator between key and value in the input of reducers.
    pub(crate) reduce_input_separator: String,
    /// Separator between key and value in the output of the job.
    pub(crate) output_separator: String,
    pub(crate) is_output_packed: bool,
    pub(crate) is_lazy: bool,
    /// True if an exit code other than 0 makes the task fail.
    pub(crate) must_succeed: bool,
    pub(crate) sort_bytes: usize,
    /// Prefix of lines on the standard error of a program that are counters or its status.
    #[serde(default = "reporter_prefix")]
    pub(crate) reporter_prefix: String,
    /// Maximum length of the value of a setting in the environment, in characters.
    #[serde(default)]
    pub(crate) environment_max: Option<usize>,
    pub(crate) environment: Vec<(String, String)>,
    /// The settings of the job, by name.
    pub(crate) settings: Vec<(String, String)>,
}

/// Input format: defines the key of a line and where files are split.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum InputFormat {
    /// The key is the offset of the line in its file.
    Text,
    /// The line consists of a key and a value.
    KeyValue,
    /// The key is the offset of the line in its file. Each map gets this number of lines.
    Lines(u64),
}

/// The part of each line that mappers read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MapInput {
    /// False if mappers read only the value.
    pub(crate) has_key: bool,
    /// Separator between key and value in the input of mappers.
    pub(crate) separator: String,
    /// Where the key ends in a line of an input file.
    pub(crate) key: KeyEnd,
}

impl Default for MapInput {
    fn default() -> MapInput {
        MapInput {
            has_key: false,
            separator: "\t".to_owned(),
            key: KeyEnd { separator: "\t".to_owned(), fields: 1 },
        }
    }
}

fn reporter_prefix() -> String {
    "reporter:".to_owned()
}

impl Spec {
    /// Validates the options of a job.
    ///
    /// # Errors
    /// Fails if an option is missing, invalid or not supported.
    pub(crate) fn new(options: &Options) -> anyhow::Result<Spec> {
        let conf = &options.conf;
        let mapper = options
            .mapper
            .as_deref()
            .context("-mapper is missing: set the program that reads the input")?;
        // Hadoop's default reducer writes its input unchanged.
        let reducer = options.reducer.as_deref().unwrap_or("cat");
        let reducer = Some(reducer).filter(|reducer| *reducer != "NONE");
        for (option, command) in [
            ("-mapper", Some(mapper)),
            ("-combiner", options.combiner.as_deref()),
            ("-reducer", reducer),
        ] {
            command.map_or(Ok(()), |command| check_command(option, command))?;
        }
        let reduces = number(conf, "mapreduce.job.reduces", 1_u32)?;
        let reduces = reducer.map_or(0, |_| reduces);
        if reduces > REDUCES_MAX {
            bail!("{reduces} reduces are too many: the maximum is {REDUCES_MAX}");
        }
        let key = |prefix: &str| -> anyhow::Result<KeyEnd> {
            let separator = text(conf, &format!("stream.{prefix}.output.field.separator"), "\t");
            let fields = number(conf, &format!("stream.num.{prefix}.output.key.fields"), 1)?;
            Ok(KeyEnd { separator, fields })
        };
        let input = input_format(options)?;
        let first = |separator: String| {
            let first = separator.chars().next(); // Hadoop uses only the first character
            first.map_or_else(|| "\t".to_owned(), String::from)
        };
        let map_input = MapInput {
            has_key: !flag(conf, "stream.map.input.ignoreKey", input == InputFormat::Text),
            separator: text(conf, "stream.map.input.field.separator", "\t"),
            key: KeyEnd { separator: first(text(conf, KEY_SEPARATOR, "\t")), fields: 1 },
        };
        let environment_max = number(conf, "stream.jobconf.truncate.limit", -1_i64)?;
        let settings = conf.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Spec {
            mapper: mapper.to_owned(),
            combiner: options.combiner.clone().filter(|_| reduces > 0),
            reducer: reducer.filter(|_| reduces > 0).map(str::to_owned),
            reduces,
            input,
            map_input,
            partitioner: partitioner(options)?,
            order: order(conf)?,
            map_output: key("map")?,
            reduce_output: key("reduce")?,
            reduce_input_separator: text(conf, "stream.reduce.input.field.separator", "\t"),
            output_separator: text(conf, "mapreduce.output.textoutputformat.separator", "\t"),
            is_output_packed: output_codec(options)? == Codec::Gzip,
            is_lazy: options.is_lazy,
            must_succeed: flag(conf, "stream.non.zero.exit.is.failure", true),
            sort_bytes: number(conf, "mapreduce.task.io.sort.mb", SORT_MIB)?.clamp(1, 1 << 20)
                << 20,
            reporter_prefix: conf
                .get("stream.stderr.reporter.prefix")
                .map_or_else(reporter_prefix, str::to_owned),
            environment_max: usize::try_from(environment_max).ok(),
            environment: options.environment.clone(),
            settings: settings.collect(),
        })
    }

    /// Returns the name of the output file of a task.
    pub(crate) fn part(&self, number: u32) -> String {
        format!("part-{number:05}{}", if self.is_output_packed { ".gz" } else { "" })
    }
}

/// A file to fetch for each task, with a URI that is valid on all machines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shipment {
    pub(crate) uri: String,
    pub(crate) name: String,
    pub(crate) is_archive: bool,
}

impl Shipment {
    pub(crate) fn new(file: &Shipped, uri: String) -> Shipment {
        Shipment { uri, name: file.name.clone(), is_archive: file.is_archive }
    }
}

/// Parses a numeric setting.
pub(crate) fn number<T: std::str::FromStr>(conf: &Conf, name: &str, usual: T) -> anyhow::Result<T> {
    match conf.get(name) {
        None => Ok(usual),
        Some(value) => {
            let number = value.trim().parse().ok();
            number.with_context(|| format!("{name}={value} is not a valid number"))
        }
    }
}

fn flag(conf: &Conf, name: &str, usual: bool) -> bool {
    conf.get(name).map_or(usual, |value| value.trim().eq_ignore_ascii_case("true"))
}

/// Returns a text setting. `\\t` means a tab, because it is hard to type in a shell. Can be empty.
fn text(conf: &Conf, name: &str, usual: &str) -> String {
    let said = conf.iter().find(|(said, _)| *said == name);
    said.map_or(usual, |(_, value)| value).replace("\\t", "\t")
}

/// Rejects Java classes, which Hadoop accepts in place of programs.
fn check_command(option: &str, command: &str) -> anyhow::Result<()> {
    let is_class = command.starts_with("org.apache.hadoop.") || command == "aggregate";
    match is_class {
        true => bail!(
            "{option} {command} is a Java class, which is not supported: use a program. `cat` replaces \
             IdentityMapper and IdentityReducer"
        ),
        false => Ok(()),
    }
}

/// Returns the name of a class without its package.
fn class(name: &str) -> &str {
    name.rsplit(['.', '$']).next().unwrap_or(name)
}

fn input_format(options: &Options) -> anyhow::Result<InputFormat> {
    let Some(said) = options.input_format.as_deref() else {
        return Ok(InputFormat::Text);
    };
    Ok(match class(said) {
        "TextInputFormat" => InputFormat::Text,
        "KeyValueTextInputFormat" => InputFormat::KeyValue,
        "NLineInputFormat" => {
            let lines = number(&options.conf, "mapreduce.input.lineinputformat.linespermap", 1)?;
            InputFormat::Lines(std::cmp::max(lines, 1))
        }
        _ => bail!(
            "-inputformat {said} is not supported: use TextInputFormat, KeyValueTextInputFormat or \
             NLineInputFormat"
        ),
    })
}

fn output_codec(options: &Options) -> anyhow::Result<Codec> {
    if let Some(said) =
        options.output_format.as_deref().filter(|said| class(said) != "TextOutputFormat")
    {
        bail!("-outputformat {said} is not supported: use TextOutputFormat");
    }
    if !flag(&options.conf, "mapreduce.output.fileoutputformat.compress", false) {
        return Ok(Codec::Plain);
    }
    let name = "mapreduce.output.fileoutputformat.compress.codec";
    match options.conf.get(name) {
        None => Ok(Codec::Gzip),
        Some(said) if class(said) == "GzipCodec" => Ok(Codec::Gzip),
        Some(said) => bail!("{name}={said} is not supported: use GzipCodec"),
    }
}

fn partitioner(options: &Options) -> anyhow::Result<Partitioner> {
    let conf = &options.conf;
    let Some(said) = options.partitioner.as_deref() else {
        return Ok(Partitioner::Hash);
    };
    match class(said) {
        "HashPartitioner" => Ok(Partitioner::Hash),
        "KeyFieldBasedPartitioner" => {
            let fields =
                conf.get("num.key.fields.for.partition").map(|fields| format!("-k1,{fields}"));
            let said = conf.get("mapreduce.partition.keypartitioner.options").map(str::to_owned);
            let Some(said) = said.or(fields) else {
                return Ok(Partitioner::Hash);
            };
            let parts = KeyParts::parse(&said, &key_separator(conf)).map_err(anyhow::Error::msg)?;
            Ok(Partitioner::Parts(parts))
        }
        _ => bail!(
            "-partitioner {said} is not supported: use HashPartitioner or KeyFieldBasedPartitioner"
        ),
    }
}

fn order(conf: &Conf) -> anyhow::Result<Order> {
    let name = "mapreduce.job.output.key.comparator.class";
    match conf.get(name) {
        None => Ok(Order::Bytes),
        Some(said) if class(said) == "KeyFieldBasedComparator" => {
            let said = conf.get("mapreduce.partition.keycomparator.options").unwrap_or_default();
            let parts = KeyParts::parse(said, &key_separator(conf)).map_err(anyhow::Error::msg)?;
            Ok(Order::Parts(parts))
        }
        Some(said) => bail!("{name}={said} is not supported: use KeyFieldBasedComparator"),
    }
}

fn key_separator(conf: &Conf) -> String {
    text(conf, "mapreduce.map.output.key.field.separator", "\t")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(line: &str) -> anyhow::Result<Spec> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Spec::new(&Options::parse(&words, Conf::default())?)
    }

    #[test]
    fn jobs_without_reduces_have_no_reducer() {
        assert_eq!(spec("-mapper cat -reducer uniq").unwrap().reduces, 1);
        for line in ["-mapper cat -reducer NONE", "-mapper cat -numReduceTasks 0 -reducer uniq"] {
            let spec = spec(line).unwrap();
            assert_eq!((spec.reduces, spec.reducer), (0, None), "{line}");
        }
        assert!(spec("-D mapred.reduce.tasks=0 -mapper cat").is_ok());
        assert_eq!(spec("-mapper cat").unwrap().reducer.as_deref(), Some("cat"));
        assert!(spec("-reducer cat").unwrap_err().to_string().starts_with("-mapper is missing"));
    }

    #[test]
    fn key_fields_define_partitions_and_order() {
        let spec = spec(
            "-mapper cat -reducer cat -D stream.num.map.output.key.fields=2 \
             -D mapreduce.partition.keypartitioner.options=-k1,1 \
             -D mapred.output.key.comparator.class=org.apache.hadoop.mapred.lib.KeyFieldBasedComparator \
             -D mapred.text.key.comparator.options=-k2nr \
             -partitioner org.apache.hadoop.mapred.lib.KeyFieldBasedPartitioner"
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
                .as_str(),
        )
        .unwrap();
        assert_eq!(spec.map_output.fields, 2);
        assert_eq!(
            spec.partitioner.partition(b"a\t1", 99),
            spec.partitioner.partition(b"a\t2", 99)
        );
        assert!(spec.order.compare(b"a\t2", b"a\t10").is_gt());
    }

    #[test]
    fn format_and_settings_decide_whether_mappers_read_keys() {
        let has_key = |line: &str| spec(&format!("-mapper cat {line}")).unwrap().map_input.has_key;
        assert!(!has_key("-inputformat TextInputFormat"));
        assert!(has_key("-inputformat NLineInputFormat"));
        assert!(!has_key("-inputformat NLineInputFormat -D stream.map.input.ignoreKey=true"));
        assert!(has_key("-D stream.map.input.ignoreKey=false"));
    }

    #[test]
    fn java_classes_are_rejected_with_alternatives() {
        let why =
            |line: &str| spec(&format!("{line} -mapper cat -reducer cat")).unwrap_err().to_string();
        assert!(
            why("-inputformat my.Own").contains("my.Own is not supported: use TextInputFormat")
        );
        assert!(why("-partitioner Total").contains("HashPartitioner"));
        assert!(why("-D mapreduce.job.reduces=many").contains("many is not a valid number"));
        let why = spec("-mapper org.apache.hadoop.mapred.lib.IdentityMapper").unwrap_err();
        assert!(why.to_string().contains("`cat` replaces"));
    }
}
