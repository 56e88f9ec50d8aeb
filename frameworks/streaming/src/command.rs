//! The subcommands of `hadoop`.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use crate::files::{Conf, Sites};
use crate::{job, log, print, shell, task};

/// The Hadoop version whose command line is implemented. Programs read it to choose their options.
const HADOOP: &str = "3.3.6";

/// Runs `hadoop` with these arguments. `program` is the command line that starts this program on
/// agents; if it is empty, the path of the running program is used.
pub fn main(arguments: impl IntoIterator<Item = OsString>, program: &[String]) -> ExitCode {
    let arguments = arguments.into_iter().map(OsString::into_string);
    match arguments.collect::<Result<Vec<String>, OsString>>() {
        Ok(arguments) => run(&arguments, program),
        Err(word) => complain(&format!("{} is not UTF-8", word.display()), ""),
    }
}

fn run(arguments: &[String], program: &[String]) -> ExitCode {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words[..] {
        ["version" | "-version" | "--version"] => {
            print::line(version());
            ExitCode::SUCCESS
        }
        ["fs" | "dfs", ..] => files(&arguments[1..]),
        ["jar", jar, ..] if is_streaming(jar) => job::run(&arguments[2..], program.to_vec()),
        ["jar", jar, ..] => {
            log::error(format_args!(
                "{jar} holds classes of Java, and this is not Hadoop: it runs jobs of Hadoop Streaming on \
                 tepui, without a JVM. Say `hadoop jar hadoop-streaming.jar` with -mapper and -reducer"
            ));
            ExitCode::FAILURE
        }
        ["jar"] => complain("jar needs hadoop-streaming.jar and the options of a job", job::HELP),
        // Used by the tasks of a job.
        ["task", assignment] => task::main(assignment),
        [] | ["help" | "-h" | "-help" | "--help", ..] => {
            print::line(help());
            ExitCode::SUCCESS
        }
        [word, ..] => complain(&format!("unknown command `{word}`"), &help()),
    }
}

fn complain(why: &str, help: &str) -> ExitCode {
    print::error_line(format_args!("hadoop: {why}\n\n{help}"));
    ExitCode::FAILURE
}

fn version() -> String {
    format!(
        "Hadoop {HADOOP} is the version whose command line is supported\n\
         This is tepui {}, not Hadoop: it runs Hadoop Streaming jobs as tasks of a tepui cluster",
        env!("CARGO_PKG_VERSION")
    )
}

fn help() -> String {
    format!(
        "Runs Hadoop Streaming jobs as tasks of a tepui cluster, and manages files in HDFS. The command line \
         is that of Hadoop. Java classes are not supported.\n\n\
         Usage:\n  \
         hadoop jar hadoop-streaming.jar OPTIONS   run a job\n  \
         hadoop fs COMMAND                         manage files; the same as `hdfs dfs`\n  \
         hadoop version\n\n\
         {}\n\nFile commands:\n{}\n\n\
         Environment:\n  \
         TEPUI_MASTER      address of the master (default: 127.0.0.1:5050)\n  \
         TEPUI_HDFS        the HDFS of hdfs:/// paths: webhdfs://HOST:PORT of a name node, or a directory that \
         all agents share\n  \
         HADOOP_CONF_DIR   directory with core-site.xml and hdfs-site.xml\n  \
         HADOOP_USER_NAME  user name for HDFS",
        job::HELP,
        shell::HELP
    )
}

/// True if the name of a jar is that of Hadoop Streaming. The file is not opened, and need not
/// exist.
fn is_streaming(jar: &str) -> bool {
    let name = jar.rsplit('/').next().unwrap_or(jar);
    name.contains("streaming") && name.ends_with(".jar") && !name.ends_with("-sources.jar")
}

fn files(arguments: &[String]) -> ExitCode {
    let run = || {
        let mut conf = Conf::of_machine()?;
        let mut words = arguments;
        // Settings precede the command.
        while let [option, value, rest @ ..] = words {
            match (option.as_str(), value.split_once('=')) {
                ("-D", Some((name, value))) => conf.set(name, value),
                ("-fs", _) => conf.set("fs.defaultFS", value),
                ("-conf", _) => conf.read_xml(Path::new(value))?,
                _ => break,
            }
            words = rest;
        }
        Ok::<_, anyhow::Error>(shell::run(words, &Sites::new(conf)))
    };
    run().unwrap_or_else(|error| {
        print::error_line(format_args!("hadoop: {error:#}"));
        ExitCode::FAILURE
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_number_in_the_version_is_that_of_hadoop() {
        let version = version();
        let number =
            version.split_whitespace().find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
        assert_eq!(number, Some(HADOOP));
        assert!(version.contains("not Hadoop"));
    }

    #[test]
    fn streaming_jar_is_recognized_by_its_name() {
        assert!(is_streaming("/usr/lib/hadoop-mapreduce/hadoop-streaming-3.3.6.jar"));
        assert!(!is_streaming("hadoop-mapreduce-examples.jar"));
        assert!(!is_streaming("hadoop-streaming-3.3.6-sources.jar"));
    }
}
