//! Brings the files and variables that a run names to its hosts.
//!
//! Each named path is an upload of its own, so that an unchanged one is not sent again. Agents unpack them before the
//! host starts. Variables are an upload too, because clients of other teams may read the definitions of tasks.

mod files;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::BTreeSet;
use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sdk::uploads::{Content, Uploads};
use sdk::{MasterClient, Task};
use tokio::time::timeout;
use types::{Role, UploadDigest, Uri};

use crate::error::{Error, Result};
use crate::overseer::tell;

/// Time after which the user is told that an upload is in progress.
const SLOW: Duration = Duration::from_secs(2);
/// Prefix of the names of the uploads in a sandbox.
const PREFIX: &str = ".tepui-run-";

/// The files and variables that a program has named.
#[derive(Debug, Clone, Default)]
pub(crate) struct Inputs {
    pub(crate) paths: Vec<PathBuf>,
    pub(crate) variables: BTreeSet<String>,
}

/// The inputs of a run, as uploads.
#[derive(Debug, Clone, Default)]
pub(crate) struct SentInputs {
    archives: Vec<UploadDigest>,
    /// The first components of the paths in the archives.
    names: BTreeSet<PathBuf>,
    has_variables: bool,
}

impl Inputs {
    /// Fails if the inputs could not be sent to a cluster. Blocks while it lists directories.
    pub(crate) fn check(&self) -> Result {
        variables::check(&self.variables)?;
        files::list(Path::new("."), &self.paths).map(drop)
    }

    /// Uploads the inputs for the tasks of a role.
    pub(crate) async fn send(&self, master: &MasterClient, role: &Role) -> Result<SentInputs> {
        let mut sent = SentInputs::default();
        variables::check(&self.variables)?;
        let paths = self.paths.clone();
        for tree in libproc::blocking(move || files::list(Path::new("."), &paths)).await? {
            sent.names.extend(tree.first_components());
            let archive = libproc::blocking(move || tree.pack()).await?;
            sent.archives.push(upload(master, role, &archive).await?);
        }
        if !self.variables.is_empty() {
            let values = self.variables.iter().map(|name| (name.as_str(), env::var_os(name)));
            let archive = Content::of_bytes("variables", variables::pack(values)?);
            sent.archives.push(upload(master, role, &archive).await?);
            sent.has_variables = true;
        }
        Ok(sent)
    }
}

async fn upload(master: &MasterClient, role: &Role, content: &Content) -> Result<UploadDigest> {
    let (uploads, name) = (Uploads::new(master), content.name());
    let mut sending = uploads.send(role, content);
    let sent = match timeout(SLOW, &mut sending).await {
        Ok(sent) => sent,
        Err(_) => {
            tell(&format!("sending {name} ({} MB) to the cluster", content.size() >> 20));
            sending.await
        }
    };
    sent.map_err(|error| Error::new(format!("cannot send {name} to the hosts: {error}")))?;
    Ok(content.digest())
}

impl SentInputs {
    pub(crate) fn uploads(&self) -> &[UploadDigest] {
        &self.archives
    }

    /// Returns a name for the executable that no input has.
    pub(crate) fn unused_name(&self, wanted: &str) -> String {
        let mut name = wanted.to_owned();
        while self.names.contains(Path::new(&name)) {
            name.push('_');
        }
        name
    }

    /// Lets a task run `command` with the inputs.
    pub(crate) fn apply(&self, task: Task, command: Vec<String>) -> Task {
        let task = task.argv(if self.has_variables { variables::wrap(command) } else { command });
        self.archives.iter().enumerate().fold(task, |task, (index, digest)| {
            let value = digest.uri(&format!("{PREFIX}{index}.tar"));
            task.uri(Uri {
                value,
                executable: false,
                extract: true,
                cache: true,
                output_file: None,
            })
        })
    }
}
