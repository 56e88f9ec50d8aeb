//! `hadoop fs`: file commands whose output has Hadoop's format, because programs parse it.

mod copying;
mod listing;
mod removing;

use std::io::{self, Write};
use std::process::ExitCode;

pub(crate) use self::listing::time;
use crate::files::{FileError, Location, Sites, expand};
use crate::print;

/// Commands and their arguments.
pub(crate) const HELP: &str = "  -ls [-C] [-d] [-h] [-R] [-r] [-S] [-t] [PATH ...]
  -cat PATH ...                     print files
  -text PATH ...                    print files, decompress .gz and .bz2
  -du [-s] [-h] PATH ...
  -stat [FORMAT] PATH ...           %b %F %g %n %o %r %u %y %Y
  -test -d|-e|-f|-s|-z PATH
  -mkdir [-p] PATH ...
  -touchz PATH ...
  -put, -copyFromLocal [-f] LOCAL ... PATH      `-`: standard input
  -get, -copyToLocal [-f] PATH ... LOCAL
  -getmerge [-nl] PATH LOCAL
  -cp [-f] PATH ... PATH
  -mv PATH ... PATH
  -rm [-f] [-r|-R] [-skipTrash] PATH ...";

/// A command with its flags and paths.
struct Command<'a> {
    name: &'a str,
    /// Flags without the dash.
    flags: Vec<&'a str>,
    paths: Vec<&'a str>,
    sites: &'a Sites,
}

/// Error of a command.
enum Failure {
    /// The arguments are invalid.
    Usage(String),
    /// An operation on a path failed.
    Path(String, FileError),
    /// The output cannot be written, for example because its reader has exited.
    Output(io::Error),
}

type Done<T = ()> = Result<T, Failure>;

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Output(error)
    }
}

/// Adds the path to an error.
trait At<T> {
    fn at(self, path: &dyn std::fmt::Display) -> Done<T>;
}

impl<T> At<T> for Result<T, FileError> {
    fn at(self, path: &dyn std::fmt::Display) -> Done<T> {
        self.map_err(|error| Failure::Path(path.to_string(), error))
    }
}

/// Runs a command, for example `-ls /`.
pub(crate) fn run(arguments: &[String], sites: &Sites) -> ExitCode {
    let mut words = arguments.iter().map(String::as_str);
    let Some(name) = words.next().and_then(|word| word.strip_prefix('-')) else {
        print::error_line(format_args!("Usage: hadoop fs COMMAND, with one of\n{HELP}"));
        return ExitCode::from(255);
    };
    // Deprecated commands and their replacements.
    let (name, implied) = match name {
        "lsr" => ("ls", Some("R")),
        "rmr" => ("rm", Some("r")),
        name => (name, None),
    };
    let rest: Vec<&str> = words.collect();
    let is_flag = |word: &&&str| word.len() > 1 && word.starts_with('-');
    let count = rest.iter().take_while(is_flag).count();
    let flags = rest[..count].iter().map(|flag| flag.trim_start_matches('-'));
    let command = Command {
        name,
        flags: flags.chain(implied).collect(),
        paths: rest[count..].to_vec(),
        sites,
    };
    let mut output = io::BufWriter::new(io::stdout().lock());
    let ran = command.run(&mut output);
    let flushed = output.flush();
    match ran.and_then(|ok| flushed.map(|()| ok).map_err(Failure::from)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(failure) => command.complain(&failure),
    }
}

impl Command<'_> {
    /// Runs the command. Returns false if the exit code must report a failure.
    fn run(&self, output: &mut dyn Write) -> Done<bool> {
        let done = |()| true;
        match self.name {
            "ls" => self.list(output),
            "cat" | "text" => self.print(output),
            "du" => self.usage(output),
            "stat" => self.stat(output),
            "test" => self.test(),
            "mkdir" => self.make_directories(),
            "touchz" => self.touch(),
            "put" | "copyFromLocal" => self.put().map(done),
            "get" | "copyToLocal" => self.get().map(done),
            "getmerge" => self.merge().map(done),
            "cp" => self.copy().map(done),
            "mv" => self.rename().map(done),
            "rm" => self.remove(output),
            _ => Err(Failure::Usage(format!("Unknown command. Use one of\n{HELP}"))),
        }
    }

    /// Prints the error. Returns the exit code.
    fn complain(&self, failure: &Failure) -> ExitCode {
        let name = self.name;
        match failure {
            Failure::Usage(why) => {
                print::error_line(format_args!("-{name}: {why}"));
                return ExitCode::from(255);
            }
            Failure::Path(path, error) => {
                print::error_line(format_args!("{name}: `{path}': {error}"))
            }
            Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Failure::Output(error) => {
                print::error_line(format_args!("{name}: could not write the output: {error}"))
            }
        }
        ExitCode::FAILURE
    }

    /// Fails if the command has other flags than these.
    fn knows(&self, flags: &[&str]) -> Done {
        match self.flags.iter().find(|flag| !flags.contains(flag)) {
            None => Ok(()),
            Some(flag) => Err(Failure::Usage(format!(
                "unknown option -{flag}: {}",
                match flags {
                    [] => "this command has no options".to_owned(),
                    flags => format!("use -{}", flags.join(", -")),
                }
            ))),
        }
    }

    fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    fn needs(&self, least: usize) -> Done {
        match self.paths.len() < least {
            true => Err(Failure::Usage("Not enough arguments: paths are missing".to_owned())),
            false => Ok(()),
        }
    }

    fn locate(&self, path: &str) -> Done<Location> {
        self.sites.locate(path).at(&path)
    }

    /// Returns a local path, whatever the default file system is.
    fn local(&self, path: &str) -> Done<Location> {
        if path.contains("://") {
            return self.locate(path);
        }
        let absolute = std::path::absolute(path).map_err(FileError::from).at(&path)?;
        self.locate(&format!("file://{}", absolute.display()))
    }

    /// Runs `work` for each file that the paths match. Prints errors and continues.
    fn each(&self, mut work: impl FnMut(Location) -> Done) -> Done<bool> {
        self.needs(1)?;
        let mut all = true;
        for path in &self.paths {
            let locations = self.locate(path).and_then(|location| expand(location).at(path));
            let locations = locations.and_then(|locations| match locations.is_empty() {
                true => Err(Failure::Path((*path).to_owned(), FileError::Missing)),
                false => Ok(locations),
            });
            let results = match locations {
                Ok(locations) => locations.into_iter().map(&mut work).collect(),
                Err(failure) => vec![Err(failure)],
            };
            for result in results {
                match result {
                    Ok(()) => {}
                    Err(failure @ Failure::Path(..)) => {
                        let _ = self.complain(&failure); // the exit code follows from `all`
                        all = false;
                    }
                    Err(failure) => return Err(failure),
                }
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::files::Conf;

    /// Runs a command, with a directory in place of HDFS. Returns its output, and true if it
    /// succeeded.
    fn run(directory: &tempfile::TempDir, line: &str) -> (String, bool) {
        let mut conf = Conf::default();
        conf.set("tepui.hdfs", &directory.path().display().to_string());
        let sites = Sites::new(conf);
        let words: Vec<&str> = line.split(' ').collect();
        let count = words[1..].iter().take_while(|word| word.starts_with('-')).count();
        let command = Command {
            name: words[0],
            flags: words[1..=count].iter().map(|flag| &flag[1..]).collect(),
            paths: words[count + 1..].to_vec(),
            sites: &sites,
        };
        let mut output = Vec::new();
        let done = command.run(&mut output).unwrap_or_else(|failure| {
            let _ = command.complain(&failure);
            false
        });
        (String::from_utf8(output).unwrap(), done)
    }

    #[test]
    fn files_are_uploaded_listed_read_moved_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let local = directory.path().join("local");
        fs::write(&local, "text").unwrap();
        let run = |line: &str| run(&directory, line);
        assert_eq!(
            run("mkdir hdfs:///a/b"),
            (String::new(), false),
            "the parent directory is missing"
        );
        assert!(run("mkdir -p hdfs:///a/b").1);
        let put = format!("put {} hdfs:///a/b", local.display());
        assert!(run(&put).1);
        assert!(!run(&put).1, "the file exists");
        assert!(run(&put.replace("put ", "put -f ")).1);
        assert_eq!(run("cat hdfs:///a/b/local").0, "text");
        let (listed, _) = run("ls -R hdfs:///a");
        let lines: Vec<&str> = listed.lines().collect();
        assert!(lines[0].starts_with("drwx") && lines[0].ends_with(" hdfs:///a/b"), "{listed}");
        assert!(lines[1].ends_with(" hdfs:///a/b/local"), "{listed}");
        assert_eq!(lines[1].split_whitespace().count(), 8, "{listed}");
        assert!(run("ls hdfs:///a").0.starts_with("Found 1 items\n"));
        assert_eq!(run("du -s hdfs:///a").0, "4  4  hdfs:///a\n");
        assert!(run("mv hdfs:///a/b/local hdfs:///c").1);
        assert!(!run("test -e hdfs:///a/b/local").1);
        assert!(run("test -f hdfs:///c").1);
        assert!(!run("rm hdfs:///a").1, "it is a directory");
        assert_eq!(run("rm -r hdfs:///a").0, "Deleted hdfs:///a\n");
        assert!(!run("rm hdfs:///a").1);
        assert!(run("rm -f hdfs:///a").1);
    }
}
