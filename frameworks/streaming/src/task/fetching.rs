//! Fetches map output for a reduce, from agents or from the shared file system.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use ureq::Agent;

use super::{Attempt, Lost};
use crate::counters::FRAMEWORK;
use crate::files::Location;
use crate::http;

/// Maximum number of simultaneous downloads.
const AT_ONCE: usize = 5;
/// Maximum attempts for each file, and the pause between two.
const ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_secs(1);
/// Timeout for connections to agents, and for their responses.
const CONNECT: Duration = Duration::from_secs(5);
const ANSWER: Duration = Duration::from_secs(60);

/// Location of the output of a map.
enum Source {
    Agent(String),
    Shared(Location),
}

/// Fetches the part of a reduce from the output of all maps. Returns the files in the order of the
/// maps.
///
/// # Errors
/// Returns [`Lost`] if the output of a map cannot be fetched.
pub(super) fn fetch_all(
    attempt: &Attempt,
    reduce: u32,
    maps: &[String],
) -> anyhow::Result<Vec<PathBuf>> {
    let directory = attempt.directory("fetched")?;
    let source = |output: &String| match output.starts_with("http://") {
        true => Ok(Source::Agent(format!("{output}/{reduce}"))),
        false => attempt.sites.locate(&format!("{output}/{reduce}")).map(Source::Shared),
    };
    let sources = maps.iter().map(source).collect::<Result<Vec<Source>, _>>()?;
    let files: Vec<PathBuf> =
        (0..sources.len()).map(|map| directory.join(map.to_string())).collect();
    let client = http::settings(CONNECT, ANSWER).build().new_agent();
    let reporter = &attempt.reporter;
    let (next, failed) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..AT_ONCE.min(sources.len()) {
            scope.spawn(|| {
                loop {
                    let map = next.fetch_add(1, Ordering::Relaxed);
                    let Some(source) = sources.get(map) else {
                        return;
                    };
                    match fetch(&client, source, &files[map]) {
                        Ok(bytes) => reporter.count(FRAMEWORK, "Reduce shuffle bytes", bytes),
                        Err(error) => failed.lock().expect("no thread panics").push((map, error)),
                    }
                }
            });
        }
    });
    let mut failed = failed.into_inner().expect("no thread panics");
    failed.sort_by_key(|(map, _)| *map);
    let Some((last, why)) = failed.last() else {
        return Ok(files);
    };
    let (from, why) = (maps[*last].clone(), why.to_string());
    let maps = failed.iter().map(|(map, _)| *map as u32).collect();
    Err(Lost { maps, from, why }.into())
}

fn fetch(client: &Agent, source: &Source, into: &Path) -> io::Result<u64> {
    let once = || {
        let mut from: Box<dyn Read> = match source {
            Source::Agent(url) => {
                let answer = client.get(url).call().map_err(io::Error::other)?;
                Box::new(answer.into_body().into_reader())
            }
            Source::Shared(location) => location.read(0).map_err(io::Error::other)?,
        };
        io::copy(&mut from, &mut File::create(into)?)
    };
    let mut fetched = once();
    for _ in 1..ATTEMPTS {
        if fetched.is_ok() {
            break;
        }
        thread::sleep(PAUSE);
        fetched = once();
    }
    fetched
}
