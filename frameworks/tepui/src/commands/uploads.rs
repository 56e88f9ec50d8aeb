//! `tepui uploads`: files that the masters store for tasks.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::uploads::format_size;
use deploy::uploading::{explained, send};
use libproc::env::unix_ms;
use sdk::uploads::{Content, UploadInfo, UploadList, UploadSummary, Uploads};
use serde_json::json;
use small_code::SortIndirect;
use types::Role;

use crate::client::{Client, MasterFlag};
use crate::rights::{self, ClientRights};
use crate::{flags, format, output, table};

/// Maximum time for which a request that only reads or removes is repeated.
const PATIENCE: Duration = Duration::from_secs(10);
/// Number of digits of a digest in tables.
const DIGITS: usize = 12;

/// Lists, adds and removes uploads: files that the masters store for tasks.
///
/// `tepui actors deploy`, programs with actors, and --file send uploads by themselves. An upload is for tasks of its
/// role, and of the roles below it. It is kept while a task or a scheduler needs it. Others are removed after a week,
/// or after an hour if room is needed.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "\
Examples:
  tepui uploads                               # sizes, copies, and who needs them
  tepui uploads add model.bin --role=shop     # prints cluster://DIGEST/model.bin, for `fetch` of apps and jobs
  tepui uploads remove 3f2a9c1b7d04
")]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<What>,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Changes of uploads.
#[derive(Debug, clap::Subcommand)]
enum What {
    /// Store files on the masters, and print the URIs with which tasks fetch them
    Add {
        /// Files to store
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Role of the tasks that may use them [default: the one role that your grants allow, or *]
        #[arg(long, env = rights::ROLE, value_parser = flags::value::<Role>)]
        role: Option<Role>,
        #[command(flatten)]
        master: MasterFlag,
    },
    /// Remove uploads that no task and no scheduler needs
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// Digests of the uploads, or their first digits, or their URIs
        #[arg(required = true, value_name = "DIGEST")]
        digests: Vec<String>,
        /// Role of the uploads, if several roles have them
        #[arg(long, env = rights::ROLE, value_parser = flags::value::<Role>)]
        role: Option<Role>,
        #[command(flatten)]
        master: MasterFlag,
    },
}

/// Lists or changes uploads.
///
/// # Errors
/// Fails if the master does not answer or refuses, or a file cannot be read.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        match &args.what {
            None => list(args).await,
            Some(What::Add { files, role, master }) => {
                add(files, role.as_ref(), master, args.json).await
            }
            Some(What::Remove { digests, role, master }) => {
                remove(digests, role.as_ref(), master, args.json).await
            }
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Connects to the master. Explains at once if it does not answer or refuses the credentials.
async fn connect(master: &MasterFlag) -> Result<(Uploads, ClientRights)> {
    let client = Client::new(master).await?;
    let rights = ClientRights::of(&client).await?;
    Ok((Uploads::new(&client.sdk()), rights))
}

async fn list(args: &Args) -> Result<()> {
    let (uploads, _) = connect(&args.master).await?;
    let list = uploads.within(PATIENCE).list().await?;
    if args.json {
        output::json(&list.uploads.iter().map(as_json).collect::<Vec<_>>())?;
    } else {
        output::line(&listed(&list, unix_ms()))?;
    }
    for problem in &list.problems {
        output::note(&format!("tepui: {problem}"));
    }
    Ok(())
}

fn as_json(summary: &UploadSummary) -> serde_json::Value {
    let upload = &summary.upload;
    json!({
        "digest": upload.digest,
        "uri": upload.digest.uri(&upload.name),
        "name": upload.name,
        "role": upload.role,
        "size": upload.size,
        "copies": summary.copies,
        "by": summary.by,
        "used_ms": summary.used_ms,
        "needed_by": summary.needed_by,
    })
}

fn listed(list: &UploadList, now_ms: u64) -> String {
    let mut table = table::new(&["UPLOAD", "NAME", "ROLE", "SIZE", "COPIES", "USED", "NEEDED BY"]);
    let mut all: Vec<&UploadSummary> = list.uploads.iter().collect();
    all.sort_indirect_by_key(|summary| std::cmp::Reverse(summary.used_ms));
    for summary in &all {
        let upload = &summary.upload;
        table.add_row(vec![
            format!("{:.DIGITS$}", upload.digest),
            upload.name.clone(),
            upload.role.to_string(),
            format_size(upload.size),
            format!("{} of {}", summary.copies, list.masters),
            format::ago(now_ms, summary.used_ms),
            if summary.needed_by.is_empty() {
                format::NOTHING.to_owned()
            } else {
                summary.needed_by.join(", ")
            },
        ]);
    }
    let used = format_size(all.iter().map(|summary| summary.upload.size).sum());
    let room = format_size(list.room);
    format!("{}\n{used} of {room} used", table::text(&table))
}

async fn add(
    files: &[PathBuf],
    role: Option<&Role>,
    master: &MasterFlag,
    json: bool,
) -> Result<()> {
    let read = |file: &PathBuf| {
        Content::of_file(file).with_context(|| format!("could not read {}", file.display()))
    };
    let contents = files.iter().map(read).collect::<Result<Vec<_>>>()?;
    let (uploads, rights) = connect(master).await?;
    let role = rights.role(role)?;
    for content in &contents {
        send(&uploads, &role, content).await.map_err(explained)?;
    }
    let uris: Vec<String> = contents.iter().map(Content::uri).collect();
    if json { output::json(&uris) } else { output::line(&uris.join("\n")) }
}

async fn remove(
    digests: &[String],
    role: Option<&Role>,
    master: &MasterFlag,
    json: bool,
) -> Result<()> {
    let uploads = connect(master).await?.0.within(PATIENCE);
    let list = uploads.list().await?;
    let mut chosen: Vec<&UploadInfo> = Vec::new();
    for digest in digests {
        let upload = find(&list, digest, role)?;
        if !chosen.contains(&upload) {
            chosen.push(upload);
        }
    }
    for upload in &chosen {
        let shown = format!("{:.DIGITS$}", upload.digest);
        let removed = uploads.remove(&upload.role, upload.digest).await;
        removed.with_context(|| format!("could not remove {shown}"))?;
        if !json {
            output::line(&format!("{shown} is removed"))?;
        }
    }
    if json {
        output::json(&chosen.iter().map(|it| it.digest).collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Returns the upload that a user means by a URI, or by the first digits of a digest.
fn find<'a>(list: &'a UploadList, text: &str, role: Option<&Role>) -> Result<&'a UploadInfo> {
    let digest = types::UploadDigest::in_uri(text);
    let digits = digest.map_or_else(|| text.to_owned(), String::from);
    let all = list.uploads.iter().map(|summary| &summary.upload);
    let found = all.filter(|upload| {
        !digits.is_empty()
            && upload.digest.to_string().starts_with(&digits)
            && role.is_none_or(|role| upload.role == *role)
    });
    match found.collect::<Vec<_>>()[..] {
        [upload] => Ok(upload),
        [] => {
            let of = role.map(|role| format!(" of the role {role}"));
            let of = of.unwrap_or_default();
            bail!("no upload{of} has the digest {text:?}: `tepui uploads` lists them")
        }
        [first, .., last] if first.digest == last.digest => {
            bail!("several roles have the upload {text}: choose one with --role")
        }
        _ => bail!("several uploads begin with {text}: give more digits"),
    }
}

#[cfg(test)]
mod tests {
    use types::UploadDigest;

    use super::*;

    #[test]
    fn upload_is_found_only_if_it_is_unambiguous() {
        let mut list = UploadList::default();
        for (byte, role) in [(0xa1, "ads"), (0xa1, "shop"), (0xa2, "shop")] {
            let (role, digest) = (role.parse().unwrap(), UploadDigest::new([byte; 32]));
            let upload = UploadInfo::new(role, digest, 1, "file".to_owned());
            list.uploads.push(UploadSummary::new(upload, String::new(), 0));
        }
        let error = |text| find(&list, text, None).unwrap_err().to_string();
        assert!(error("a").ends_with("give more digits"));
        assert!(error("a1").ends_with("choose one with --role"));
        assert!(error("").starts_with("no upload") && error("b").starts_with("no upload"));
        let ads = "ads".parse().unwrap();
        assert_eq!(find(&list, "a", Some(&ads)).unwrap().role, ads);
        let uri = UploadDigest::new([0xa2; 32]).uri("other");
        assert_eq!(*find(&list, &uri, None).unwrap(), list.uploads[2].upload);
    }
}
