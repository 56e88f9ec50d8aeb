//! `tepui snapshot restore`: restores a snapshot.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, bail};
use api::audit::{self, Action, Identity, Purpose, proof};
use libproc::env::unix_ms;
use master::snapshot_file::SavedUploads;
use master::{replaced_settings, with_ended_frameworks, with_history, with_revoked_tokens};
use sdk::KeptIn;
use state::Entry;

use super::content::{Content, counted, has_work, is_of_scheduler, superseded_frameworks};
use super::homes::keep_present;
use super::place::{PlaceFlags, open_state, registry_of};
use super::source::{KeyFlag, read};
use super::work_dir::WorkDir;
use super::{schedules, uploads};
use crate::client::Client;
use crate::{format, logging, output};

/// Name of the record with grants in a registry.
const ACCESS: &str = "access";

/// Restores a snapshot into the running cluster, the work directory of a stopped master, or the state of
/// a stopped scheduler.
///
/// Settings, such as grants, quotas and secrets, and apps and jobs that exist there are only replaced with --replace.
/// Without it, the command shows what would be replaced. Grants that were revoked since the snapshot return, but
/// revoked tokens stay invalid. Instances of services keep the persistent volumes that they use now.
///
/// In a running cluster with several masters, the leading master starts again with the restored
/// registry. Agents and their tasks continue. A single master must be stopped first.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui snapshot restore backup.tepui                                        # into a running cluster
  tepui snapshot restore backup.tepui --cron=disabled                        # into a copy, for tests
  tepui snapshot restore backup.tepui --work-dir=/var/lib/tepui/master       # of a stopped master
  tepui snapshot restore apps.tepui --state=/var/lib/tepui/services/state    # of a stopped scheduler
")]
pub(super) struct Args {
    /// Snapshot to restore
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Replace what exists there
    #[arg(long)]
    replace: bool,
    /// Whether the restored cron jobs run by their schedules. Disable them in a copy of a cluster [default: enabled. On
    /// a terminal, you are asked first]
    #[arg(long, value_name = "STATE")]
    cron: Option<CronJobs>,
    #[command(flatten)]
    key: KeyFlag,
    #[command(flatten)]
    place: PlaceFlags,
}

/// State of cron jobs after they have been restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum CronJobs {
    /// As in the snapshot
    Enabled,
    /// Disabled until `tepui cron enable`
    Disabled,
}

const REPEATS: &str = "warning: jobs and scheduled runs that had not ended when the snapshot was saved can run again, also if they \
    have ended or were killed since, and with --at-most-once. Jobs submitted since then are ended and forgotten: see `tepui jobs list`";

/// Restores the snapshot.
///
/// # Errors
/// Fails if the file is damaged, or the place has a state and --replace is missing.
pub(super) fn run(args: &Args) -> Result<ExitCode> {
    super::super::alone(async {
        let (snapshot, mut saved) = read(&args.file, &args.key)?;
        let content = Content { uploads: saved.digests().len(), ..Content::of(&snapshot.entries) };
        let of_scheduler = is_of_scheduler(&snapshot.entries);
        if of_scheduler != args.place.state.is_some() {
            match of_scheduler {
                true => bail!(
                    "{} contains the state of a scheduler: name its place with --state",
                    args.file.display()
                ),
                false => bail!(
                    "{} contains the state of a cluster, not that of a scheduler: leave out --state",
                    args.file.display()
                ),
            }
        }
        if args.place.work_dir.is_some() || of_scheduler {
            logging::open_audit_log()?; // otherwise the master records it
        }
        let taken = format::ago(unix_ms(), snapshot.info.taken_ms);
        let entries = match args.cron {
            Some(CronJobs::Disabled) => schedules::disable(snapshot.entries).await?,
            Some(CronJobs::Enabled) | None => snapshot.entries,
        };
        let advice = match (&args.place.work_dir, &args.place.state) {
            (Some(directory), _) => into_work_dir(args, directory, entries, &mut saved).await?,
            (None, Some(state)) => into_state(args, state, entries).await?,
            (None, None) => into_cluster(args, entries, &mut saved).await?,
        };
        output::line(&format!("restored {}, saved {taken}", content.text()))?;
        output::line(&advice)?;
        if content.schedulers.values().any(|it| it.jobs + it.cron_jobs > 0) {
            output::note(REPEATS);
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Refuses to replace settings without --replace, and asks before cron jobs are restored that would run.
fn check(args: &Args, place: &str, present: &[Entry], restored: &[Entry]) -> Result<()> {
    let mut replaced = Vec::new();
    if !is_of_scheduler(present) {
        replaced.extend(replaced_settings(present, restored).into_iter().map(str::to_owned));
    }
    if has_work(present) {
        let schedulers = Content::of(present).schedulers;
        replaced.push(Content { schedulers, ..Content::default() }.text());
    }
    if !replaced.is_empty() && !args.replace {
        bail!(
            "{place} already has {}: save it with `tepui snapshot save` if you may need it, and replace it with \
             --replace, which undoes changes since the snapshot",
            replaced.join(", ")
        );
    }
    let jobs = schedules::enabled(restored);
    if jobs == 0 || args.cron.is_some() {
        return Ok(());
    }
    let jobs = counted(jobs, "cron job", "cron jobs");
    let question = format!(
        "This starts the schedules of {jobs}. For a copy of a cluster, stop here and add --cron=disabled."
    );
    if !output::confirm(&question)? {
        bail!("nothing was restored: add --cron=disabled or --cron=enabled");
    }
    Ok(())
}

/// Returns the registry to store, which is the restored one with what has to remain of the present one, and notes for
/// the user.
async fn merged(
    present: &[Entry],
    restored: &[Entry],
    restoration: audit::Entry,
) -> Result<(Vec<Entry>, String)> {
    let (mut entries, mut notes) = keep_present(present, restored).await?;
    // A scheduler that found its own lease would continue with the state from before the restore.
    entries.retain(|entry| !election::is_lease(entry));
    let superseded = superseded_frameworks(present, restored);
    let entries = with_ended_frameworks(present, entries, &superseded, unix_ms()).await?;
    let entries = with_revoked_tokens(present, entries).await?;
    if present.iter().any(|entry| entry.name == ACCESS) {
        notes += "Grants are as in the snapshot, also those that were revoked since: check `tepui admin access list`.\n";
    }
    Ok((with_history(present, entries, restoration).await?, notes))
}

async fn into_cluster(
    args: &Args,
    entries: Vec<Entry>,
    saved: &mut SavedUploads,
) -> Result<String> {
    args.place.master.token.check_absent("tepui snapshot restore")?;
    let client = Client::new(&args.place.master).await?;
    let (node, registry) = (&client.node, registry_of(&client));
    let address = client.leader();
    let failed = |error: state::Error| {
        anyhow!(error).context(format!("could not restore into the cluster of master {address}"))
    };
    let fetched = state::remote::fetch_snapshot(node, &registry, |_, _| ()).await;
    let (mut present, _) = fetched.map_err(failed)?;
    check(args, "the cluster", &present, &entries)?;
    uploads::restore_into_cluster(saved, &entries, &client).await?;
    if !saved.digests().is_empty() {
        // Schedulers may have subscribed while the uploads were sent.
        let fetched = state::remote::fetch_snapshot(node, &registry, |_, _| ()).await;
        (present, _) = fetched.map_err(failed)?;
    }
    let (entries, notes) = merged(&present, &entries, restoration(args)).await?;
    let replaced = state::remote::replace_all(node, &registry, entries, |_| ());
    replaced.await.map_err(failed)?;
    Ok(notes
        + "The leading master starts again with it. Schedulers that store their state with the masters restart, too.")
}

async fn into_work_dir(
    args: &Args,
    path: &Path,
    entries: Vec<Entry>,
    saved: &mut SavedUploads,
) -> Result<String> {
    let directory = WorkDir::new(path);
    let shown = path.display().to_string();
    let present = directory.entries().await?;
    check(args, &shown, &present, &entries)?;
    let written = uploads::restore_into_work_dir(saved, path);
    written.with_context(|| format!("could not write the uploads into {shown}"))?;
    let restoration = restoration(args);
    audit::record(&restoration, Purpose::Change);
    let (entries, mut text) = merged(&present, &entries, restoration).await?;
    let moved = directory.restore(entries, unix_ms()).await?;
    for old in moved {
        text += &format!("The previous state is in {}.\n", old.display());
    }
    Ok(
        text + "Start this master now. If it is one of several, start the others with empty work directories."
    )
}

async fn into_state(args: &Args, place: &KeptIn, entries: Vec<Entry>) -> Result<String> {
    if let KeptIn::File(path) = place
        && let Some(directory) = path.parent().filter(|path| !path.as_os_str().is_empty())
    {
        let made = os::directories::create_private(directory);
        made.with_context(|| format!("could not make {}", directory.display()))?;
    }
    let (state, node) = open_state(place, &args.place.master).await?;
    let failed = || format!("could not restore into {place}");
    let present = state.entries_at_once().await.with_context(failed)?;
    check(args, &place.to_string(), &present, &entries)?;
    let (entries, notes) = keep_present(&present, &entries).await?;
    if sdk::is_used(&state).await.with_context(failed)? {
        sdk::clear_state(&state).await.with_context(failed)?;
    }
    sdk::fill_state(&state, entries).await.with_context(failed)?;
    audit::record(&restoration(args), Purpose::Change);
    node.shutdown().await;
    Ok(notes + "Start the scheduler now.")
}

/// Describes the restoration for the audit log.
fn restoration(args: &Args) -> audit::Entry {
    let file = args.file.file_name().unwrap_or(args.file.as_os_str());
    let action = Action::change("restore_snapshot", file.to_string_lossy());
    let by =
        Identity { name: sdk::submitter(), proof: proof::LOCAL_USER.into(), ..Identity::default() };
    audit::Entry::new(by, "tepui snapshot", action, Ok(()))
}
