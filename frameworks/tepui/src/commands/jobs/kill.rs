//! `tepui jobs kill`.

use std::process::ExitCode;

use anyhow::{Result, anyhow, bail};
use jobs::ids::{JobId, Target};
use jobs::protocol::{Kill, KillRange, List, Show};
use jobs::queue::RANGE_MAX;
use jobs::spec::{Indices, Part};
use jobs::view::{PAGE_MAX, Phase, Query};

use super::client::{Client, JobsFlag};
use super::named::{NamedJob, for_each, try_each};
use crate::{commands, flags, output};

/// Cancels waiting jobs, and ends running ones.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Numbers or keys of jobs, or indices of arrays, such as 17_3, 17_5-7 or '17_[1,5-9:2]'
    #[arg(required_unless_present = "user", value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    named: Vec<NamedJob>,
    /// Kill all jobs of this user
    #[arg(long, conflicts_with = "named")]
    user: Option<String>,
    #[command(flatten)]
    jobs: JobsFlag,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        match &args.user {
            Some(user) => kill_jobs_of(&client, user).await?,
            None => try_each(&args.named, async |job| kill_named(&client, job).await).await?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

async fn kill(client: &Client, target: Target) -> Result<()> {
    match client.ask(Kill { target }).await? {
        0 => output::line(&format!("{target} has ended already")),
        1 => output::line(&format!("killing {target}")),
        runs => output::line(&format!("killing {runs} runs of {target}")),
    }
}

/// Kills the newest job first, so that waiting jobs do not start in the room of the killed ones.
async fn kill_jobs_of(client: &Client, user: &str) -> Result<()> {
    let mut query = Query {
        user: Some(user.to_owned()),
        states: vec![Phase::Queued, Phase::Starting, Phase::Started],
        limit: Some(PAGE_MAX),
        ..Query::default()
    };
    let mut open = Vec::new();
    loop {
        let page = client.ask(List { query: query.clone() }).await?;
        let whole = |job| NamedJob::Number(Target { job, index: None });
        open.extend(page.jobs.iter().map(|job| whole(job.id)));
        query.before = page.next;
        if page.next.is_none() {
            break;
        }
    }
    if open.is_empty() {
        return output::line(&format!("no job of the user {user} waits or runs"));
    }
    for_each(&open, client, async |target| kill(client, target).await).await
}

/// Kills a job, a run, or a range of runs. A key that looks like a range names its job.
async fn kill_named(client: &Client, named: &NamedJob) -> Result<()> {
    let unknown = match named.find(client).await {
        Ok(target) => return kill(client, target).await,
        Err(error) => error,
    };
    let is_transient = unknown.downcast_ref().is_some_and(client::Error::is_transient);
    let range = match named {
        NamedJob::Key(text) if !is_transient => split_range(text),
        NamedJob::Key(_) | NamedJob::Number(_) => None,
    };
    let Some((job, range)) = range else { return Err(unknown) };
    let parts = parse_range(range)?;
    let Target { job, index: None } = job.parse::<NamedJob>()?.find(client).await? else {
        return Err(unknown);
    };
    kill_range(client, job, range, &parts).await
}

/// Kills the runs of an array whose indices are in a range, the last one first.
async fn kill_range(client: &Client, job: JobId, range: &str, parts: &[Part]) -> Result<()> {
    let view = client.ask(Show { target: Target { job, index: None }, skip: u32::MAX }).await?;
    let Some(all) = view.spec.indices() else {
        bail!("job {job} is not an array: leave out the indices to kill it");
    };
    let indices = (0..view.runs).filter_map(|place| view.spec.index(place));
    let batches = batches(parts, indices);
    if batches.is_empty() {
        bail!("job {job} has no index in {range}: its indices are {all}");
    }
    let mut killed = 0;
    for (range, indices) in batches.into_iter().rev() {
        match client.ask(KillRange { job, range }).await {
            Err(error) if error.is_unsupported() => {
                for index in indices.into_iter().rev() {
                    killed +=
                        client.ask(Kill { target: Target { job, index: Some(index) } }).await?;
                }
            }
            answer => killed += answer?,
        }
    }
    output::line(&match killed {
        0 => format!("the runs {range} of {job} have ended already"),
        1 => format!("killing 1 run of {job}"),
        runs => format!("killing {runs} runs of {job}"),
    })
}

/// Splits `17_5-7` or `17_[5-7]` into the job and the range. `None`: the text does not end with a range.
fn split_range(text: &str) -> Option<(&str, &str)> {
    let (job, range) = text.rsplit_once('_')?;
    let is_plain = |c: char| c.is_ascii_digit() || "-,:%".contains(c);
    match range.strip_prefix('[') {
        Some(rest) => Some((job, rest.strip_suffix(']')?)),
        None => (range.contains(['-', ',']) && range.chars().all(is_plain)).then_some((job, range)),
    }
}

/// Parses indices in the syntax of `--array`.
fn parse_range(range: &str) -> Result<Vec<Part>> {
    let Indices { array, parts, .. } = range.parse().map_err(|_| {
        anyhow!("invalid indices {range:?}: expected ascending ranges that do not overlap, such as 5-7 or 1,5-9:2")
    })?;
    let whole = Part { first: array.first, last: array.last, step: 1 };
    Ok(if parts.is_empty() { vec![whole] } else { parts })
}

/// Selects the ascending `indices` that are in one of the parts. Returns them in batches, each with the range
/// for its request.
fn batches(parts: &[Part], indices: impl Iterator<Item = u32>) -> Vec<(Part, Vec<u32>)> {
    let mut batches: Vec<(Part, Vec<u32>)> = Vec::new();
    for index in indices {
        let part = parts.get(parts.partition_point(|part| part.last < index));
        let has_it = |it: &&Part| index >= it.first && (index - it.first).is_multiple_of(it.step);
        let Some(&Part { first, step, .. }) = part.filter(has_it) else { continue };
        match batches.last_mut() {
            Some((range, batch))
                if range.first >= first && (index - range.first) / step < RANGE_MAX =>
            {
                range.last = index;
                batch.push(index);
            }
            _ => batches.push((Part { first: index, last: index, step }, vec![index])),
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_ranges_are_divided() {
        let batches = batches(&parse_range("0,3-9000:2").unwrap(), 0..2_500);
        let ranges: Vec<_> = batches.iter().map(|(it, _)| (it.first, it.last, it.step)).collect();
        assert_eq!(ranges, [(0, 0, 1), (3, 2_001, 2), (2_003, 2_499, 2)]);
    }

    #[test]
    fn ranges_have_the_syntax_of_arrays() {
        for (text, name, expected) in [
            ("25_5-7", "25", &[5, 6, 7][..]),
            ("25_[5-7]", "25", &[5, 6, 7]),
            ("25_[5-7%2]", "25", &[5, 6, 7]),
            ("25_[3]", "25", &[3]),
            ("my_key_1,4-9:2", "my_key", &[1, 4, 6, 8]),
        ] {
            let (job, range) = split_range(text).unwrap();
            let parts = parse_range(range).unwrap();
            let indices: Vec<u32> =
                batches(&parts, 0..20).into_iter().flat_map(|it| it.1).collect();
            assert_eq!((job, &indices[..]), (name, expected), "{text}");
        }
        for text in ["25", "25_5", "build_x86-64", "25_[5-7", "5-7"] {
            assert_eq!(split_range(text), None, "{text}");
        }
        for range in ["7-5", "5-", "", "1-5,3", "1-9:0"] {
            assert!(parse_range(range).is_err(), "{range}");
        }
    }
}
