//! `tepui keygen`: creates the shared secret of a cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use archives::{Access, Shown};
use libproc::security::Keys;
use local::new_key;

use crate::output::{self, Existing};

/// Creates the shared secret of a cluster, for --secret-file of masters, agents and commands.
///
/// Anyone who has the secret can use the cluster. Connections are authenticated, not encrypted: use
/// `tepui certs` in networks that others can listen to.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui keygen cluster.key
  tepui up --secret-file=cluster.key
  tepui ps --secret-file=cluster.key
  tepui keygen --http-token cluster.key    # what HTTP clients show, as Authorization: Bearer TOKEN
")]
pub(crate) struct Args {
    /// File to create, or - for standard output. Only you can read it
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print the token that HTTP clients send for an existing secret
    #[arg(long)]
    http_token: bool,
}

/// Creates the secret.
///
/// # Errors
/// Fails if the file exists, or cannot be written.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    if args.http_token {
        let keys = Keys::from_files(std::slice::from_ref(&args.file))?;
        output::line(&keys.http_token())?;
        return Ok(ExitCode::SUCCESS);
    }
    let text = format!("{}\n", new_key());
    let file = &args.file;
    let printed = output::file(file, Access::Private, Existing::Kept, text.as_bytes())?;
    if !printed {
        let file = Shown(file);
        output::note(&format!(
            "{file} contains the secret: copy it to every machine, and pass it with \
             --secret-file"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn secret_is_written_where_a_link_leads_but_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let (link, file) = (directory.path().join("link"), directory.path().join("key"));
        symlink("key", &link).unwrap();
        let args = |file: &PathBuf| Args { file: file.clone(), http_token: false };
        assert_eq!(run(&args(&link)).unwrap(), ExitCode::SUCCESS);
        let secret = std::fs::read(&file).unwrap();
        assert!(link.is_symlink() && secret.len() == 65);
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        for file in [&link, &file] {
            let error = run(&args(file)).unwrap_err().to_string();
            assert!(error.contains("exists"), "{error}");
        }
        assert_eq!(std::fs::read(&file).unwrap(), secret);
    }
}
