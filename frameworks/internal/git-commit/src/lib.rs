//! A macro for the commit that a program is built from.
//!
//! A build script would make cargo compile its whole package again after each commit, with all tests. A macro only
//! affects the crate that uses it.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to the first eight digits of the commit that is checked out, as an `Option<&str>`. `None`: git is not
/// installed, or the workspace is not a repository.
#[proc_macro]
pub fn id(_: TokenStream) -> TokenStream {
    let code = expression().unwrap_or_else(|| "None".to_owned());
    code.parse().expect("the expression is valid")
}

fn expression() -> Option<String> {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR")?);
    let mut folders = package.ancestors();
    let workspace = folders.find(|folder| folder.join("Cargo.lock").exists())?;
    let commit = rev_parse(workspace, &["--verify", "HEAD"])?;
    let branch = rev_parse(workspace, &["--symbolic-full-name", "HEAD"])?;
    // Cargo compiles a crate again when an included file changes. A branch has no file after `git gc`, but the log has.
    let includes = ["HEAD", "logs/HEAD", &branch].map(|name| {
        let file = workspace.join(rev_parse(workspace, &["--git-path", name])?);
        let path = file.to_str().filter(|_| file.is_file())?;
        Some(format!("const _: &[u8] = include_bytes!({path:?});"))
    });
    let includes: String = includes.into_iter().flatten().collect();
    Some(format!("{{ {includes} Some({:?}) }}", commit.get(..8)?))
}

/// Returns the output of `git rev-parse`. `None`: it has failed.
fn rev_parse(workspace: &Path, arguments: &[&str]) -> Option<String> {
    // Without `--git-dir`, sources that were unpacked inside another repository would get its commit.
    let mut git = Command::new("git");
    git.args(["--git-dir=.git", "rev-parse"]).args(arguments);
    let output = git.current_dir(workspace).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
