//! `tepui snapshot save`: saves a snapshot.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, bail};
use api::master::FrameworkState;
use api::uploads::UploadInfo;
use archives::{Access, OutputFile, Shown};
use libproc::env::unix_ms;
use master::snapshot_file::{self, Received, frameworks_with_state, needed_uploads};
use serde_json::json;
use state::{Entry, Snapshot, SnapshotInfo};
use types::FrameworkId;

use super::content::Content;
use super::inspect::as_json;
use super::place::{PlaceFlags, open_state, registry_of};
use super::uploads::{self, Origin};
use super::work_dir::WorkDir;
use crate::client::Client;
use crate::output::{self, Existing};

/// Saves a snapshot of the cluster, also while it runs.
///
/// Contains what the masters store, as of one moment, with the uploads that schedulers need. The file is readable by
/// its owner only, because definitions of apps and jobs can contain secrets. An existing file is replaced.
///
/// With an access token, which needs only "view" in all roles, the master encrypts the snapshot under its key for
/// secrets. `inspect` and `restore` then need --secrets-key-file.
///
/// Schedulers that store their state in files of their own are not included: they are listed, and can be
/// saved with --state on their machine, while they are stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui snapshot save backup.tepui
  tepui snapshot save - | ssh backup 'cat > cluster.tepui'
  tepui snapshot save --token-file=backup.token backup.tepui            # encrypted
  tepui snapshot save --work-dir=/var/lib/tepui/master backup.tepui     # of a stopped master
  tepui snapshot save --state=/var/lib/tepui/services/state apps.tepui  # of a stopped scheduler
")]
pub(super) struct Args {
    /// File to write, or - for standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print JSON, as `inspect` does. With an access token: only the time and the size
    #[arg(long)]
    json: bool,
    /// Leave out the content of uploads. Apps and jobs that need them then only start in a cluster that has them
    #[arg(long)]
    no_uploads: bool,
    #[command(flatten)]
    place: PlaceFlags,
}

/// Saves the snapshot.
///
/// # Errors
/// Fails if the state cannot be read, or the file cannot be written.
pub(super) fn run(args: &Args) -> Result<ExitCode> {
    super::super::alone(async {
        let place = &args.place;
        let (snapshot, missing, origin) = match (&place.work_dir, &place.state) {
            (Some(directory), _) => {
                let entries = WorkDir::new(directory).entries().await?;
                let source = format!("stopped master in {}", directory.display());
                let origin = Some(Origin::WorkDir(directory));
                (snapshot(entries, source, String::new()), Vec::new(), origin)
            }
            (None, Some(state)) => {
                let (opened, node) = open_state(state, &place.master).await?;
                let read = opened.entries_at_once().await;
                let entries = read.with_context(|| format!("could not read {state}"))?;
                node.shutdown().await;
                let source = format!("scheduler with its state in {state}");
                (snapshot(entries, source, String::new()), Vec::new(), None)
            }
            (None, None) if place.master.token.file().is_some() => return encrypted(args).await,
            (None, None) => of_cluster(args).await?,
        };
        if snapshot.entries.is_empty() {
            bail!("nothing is stored in this place: {}", snapshot.info.source);
        }
        let (file, origin) = (&args.file, origin.filter(|_| !args.no_uploads));
        let needed = match origin {
            Some(_) => needed_uploads(&snapshot.entries)?,
            None => Vec::new(),
        };
        let (printed, lost) = match origin.filter(|_| !needed.is_empty()) {
            Some(origin) => write_with_uploads(file, &snapshot, &needed, &origin).await?,
            None => {
                let encoded = snapshot.encode();
                let printed = output::file(file, Access::Private, Existing::Replaced, &encoded)?;
                (printed, Vec::new())
            }
        };
        let content =
            Content { uploads: needed.len() - lost.len(), ..Content::of(&snapshot.entries) };
        match args.json {
            _ if printed => output::note(&format!("tepui: saved {}", content.text())),
            true => output::json(&as_json(&snapshot.info, &content))?,
            false => output::line(&format!("saved {} to {}", content.text(), Shown(file)))?,
        }
        report_gaps(&missing, &lost)
    })
}

/// Names the schedulers that a saved snapshot does not include. Fails if it lacks uploads.
fn report_gaps(missing: &[String], lost: &[String]) -> Result<ExitCode> {
    for name in missing {
        output::note(&format!(
            "tepui: not included: {name}, which does not store its state with the masters. Stop it, and \
                 save its state on its machine with --state"
        ));
    }
    if !lost.is_empty() {
        bail!("the snapshot is saved, but without {}", lost.join("; and without "));
    }
    Ok(ExitCode::SUCCESS)
}

/// Saves the encrypted snapshot that the master sends to a client with an access token.
async fn encrypted(args: &Args) -> Result<ExitCode> {
    let (client, path) = (Client::new(&args.place.master).await?, &args.file);
    let failed = |error: std::io::Error| output::not_written(path, &error);
    let mut to = OutputFile::create(path, Access::Private).map_err(failed)?;
    let query = if args.no_uploads { "/snapshot?uploads=false" } else { "/snapshot" };
    let download = client.download(query).await;
    let mut download = download.context("could not get an encrypted snapshot")?;
    let (mut received, mut bytes) = (Received::default(), 0);
    while let Some(piece) = download.piece().await? {
        // A text, so that a closed pipe is not taken for a success.
        let written = to.write_all(&piece);
        written.map_err(|error| anyhow!("could not write {}: {error}", Shown(path)))?;
        received.push(&piece);
        bytes += piece.len();
    }
    let description = received.finish().context(
        "the master did not send the whole snapshot: see its log, and try again, or add --no-uploads",
    )?;
    let printed = to.is_stdout();
    to.finish().map_err(failed)?;
    let saved = format!("saved an encrypted snapshot of {bytes} bytes");
    match args.json {
        _ if printed => output::note(&format!("tepui: {saved}")),
        true => output::json(
            &json!({"encrypted": true, "taken_ms": description.taken_ms, "bytes": bytes}),
        )?,
        false => output::line(&format!("{saved} to {}", Shown(path)))?,
    }
    report_gaps(&not_included(&client, &description.with_state).await?, &description.lost)
}

/// Writes a snapshot with uploads. Returns whether the file is standard output, and the uploads that are not available.
async fn write_with_uploads(
    path: &Path,
    snapshot: &Snapshot,
    needed: &[UploadInfo],
    origin: &Origin<'_>,
) -> Result<(bool, Vec<String>)> {
    let failed = |error: std::io::Error| output::not_written(path, &error);
    let mut to = OutputFile::create(path, Access::Private).map_err(failed)?;
    snapshot_file::write_start(&mut to, snapshot).map_err(failed)?;
    let mut lost = Vec::new();
    for upload in needed {
        let saved = uploads::save(upload, origin, &mut to).await;
        // A text, so that a closed pipe is not taken for a success.
        let name = &upload.name;
        let saved =
            saved.map_err(|error| anyhow!("could not save the upload {name}: {error:#}"))?;
        lost.extend(saved.err().map(|why| format!("the upload {name}: {why}")));
    }
    let printed = to.is_stdout();
    snapshot_file::write_end(&mut to).map_err(failed)?;
    to.finish().map_err(failed)?;
    Ok((printed, lost))
}

fn snapshot(entries: Vec<Entry>, source: String, cluster: String) -> Snapshot {
    Snapshot {
        info: SnapshotInfo {
            taken_ms: unix_ms(),
            cluster,
            source,
            program: api::VERSION.to_owned(),
        },
        entries,
    }
}

/// Returns a snapshot of the running cluster, the schedulers that it does not include, and where its uploads are.
async fn of_cluster(args: &Args) -> Result<(Snapshot, Vec<String>, Option<Origin<'static>>)> {
    let client = Client::new(&args.place.master).await?;
    let address = client.leader();
    let registry = registry_of(&client);
    let fetched = state::remote::fetch_snapshot(&client.node, &registry, |_, _| ());
    let fetched = fetched.await;
    if fetched.is_err() {
        client.ask(api::master::GetMaster {}).await?; // explains a master that is missing or slow
    }
    let (entries, cluster) = fetched.map_err(|error| {
        anyhow!(error).context(format!(
            "could not read the registry of the master at {address}: a master without --work-dir does not store it"
        ))
    })?;
    let included = frameworks_with_state(&entries);
    let missing = not_included(&client, &included).await?;
    let source = format!("master {address}");
    let origin = Some(Origin::Cluster(client));
    Ok((snapshot(entries, source, cluster), missing, origin))
}

/// Returns the running schedulers other than the `included` ones.
async fn not_included(client: &Client, included: &[FrameworkId]) -> Result<Vec<String>> {
    let frameworks = client.frameworks().await?;
    let others = frameworks.iter().filter_map(|framework| {
        let server = framework.info.labels.get(sdk::server::LABEL)?;
        let is_missing = framework.state == FrameworkState::Active
            && !included.contains(framework.info.id.as_ref()?);
        let place = framework.pid.as_ref()?.upid().address();
        is_missing.then(|| format!("{server} at {place}"))
    });
    Ok(others.collect())
}
