//! Passes variables to a host in a shell script, which deletes itself. So code before `run` has them too.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt as _;

use sdk::programs::KEY_VARIABLE;
use tar::{Builder, Header};

use super::PREFIX;
use crate::error::{Error, Result};
use crate::launcher::VARIABLE;

fn script_name() -> String {
    format!("{PREFIX}variables")
}

pub(super) fn check(names: &BTreeSet<String>) -> Result {
    for name in names {
        let is_valid = name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let why = match is_valid {
            false => {
                "pass only the name of a variable, with letters, digits and `_`, and no leading digit"
            }
            true if [VARIABLE, KEY_VARIABLE].contains(&name.as_str()) => {
                "hosts need their own value: leave it out"
            }
            true => continue,
        };
        return Err(Error::new(format!("cannot use `{name}` for `Program::env`: {why}")));
    }
    Ok(())
}

/// Returns an archive with the script, which only its owner can read. The names have passed [`check`].
pub(super) fn pack<'a>(
    variables: impl Iterator<Item = (&'a str, Option<OsString>)>,
) -> io::Result<Vec<u8>> {
    // Other teams can see the digest. Without the salt, they could test guesses of a value with it.
    let (salt, path) = (rand::random::<u128>(), script_name());
    let mut script = format!("# {salt:x}\nrm -f {path}\n").into_bytes();
    for (name, value) in variables {
        script.extend(match value {
            Some(value) => {
                let parts: Vec<_> = value.as_bytes().split(|byte| *byte == b'\'').collect();
                [format!("export {name}='").as_bytes(), &parts.join(&br"'\''"[..]), b"'\n"].concat()
            }
            None => format!("unset {name}\n").into_bytes(),
        });
    }
    let (mut archive, mut header) = (Builder::new(Vec::new()), Header::new_gnu());
    header.set_size(script.len() as u64);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    archive.append_data(&mut header, path, &script[..])?;
    archive.into_inner()
}

/// Returns a command that reads the script, and then replaces itself with `command`.
pub(super) fn wrap(command: Vec<String>) -> Vec<String> {
    let line = format!(r#". ./{} && exec "$@""#, script_name());
    ["/bin/sh", "-c", &line, "sh"].map(str::to_owned).into_iter().chain(command).collect()
}
