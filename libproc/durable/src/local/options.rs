//! The command line of a program that runs without a cluster. It has few options, and clap would delay each first build.

use std::ffi::OsString;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;

/// Environment variable with the token that clients must send.
pub(super) const TOKEN_VARIABLE: &str = "TEPUI_TOKEN";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) action: Action,
    pub(super) listen: SocketAddr,
    pub(super) store: Place,
    /// True if the program starts without checking the stored entities.
    pub(super) force: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Serve,
    Help,
    Check(PathBuf),
    /// Lists the work that has failed or is late. `None`: it is left as it is.
    Waiting(Option<Decision>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Retry,
    Drop,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Place {
    File(PathBuf),
    Memory,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::File(path) => path.display().fmt(f),
            Place::Memory => f.write_str("memory"),
        }
    }
}

pub(super) fn help(name: &str) -> String {
    format!(
        "\
Runs {name} on this machine. `tepui actors deploy` runs the same executable on a cluster.

Options:
  --listen=HOST:PORT  Address of the HTTP port (default: 127.0.0.1:8000). Other addresses than loopback need {TOKEN_VARIABLE}
  --store=URL         Where the data is kept: file:PATH or memory: (default: file:./{name}.data)
  --force             Start without checking that this version can read the stored data
  --check=BACKUP      Only check that this version can read a file of `tepui actors backup`
  --waiting           Only list the stored posts and steps that have failed or are late
  --retry, --drop     Only list them, and have the next start repeat or discard them

Environment:
  {TOKEN_VARIABLE}         Token that clients must send as `Authorization: Bearer TOKEN`, except to the program's own routes
  RUST_LOG            Levels of the log, such as info,{name}=debug
"
    )
}

impl Options {
    /// Returns the options, or the reason why they are invalid.
    pub(super) fn parse(
        name: &str,
        arguments: impl Iterator<Item = OsString>,
        has_token: bool,
    ) -> Result<Options, String> {
        let mut options = Options {
            action: Action::Serve,
            listen: (Ipv4Addr::LOCALHOST, 8000).into(),
            store: Place::File(format!("./{name}.data").into()),
            force: false,
        };
        let text =
            |it: OsString| it.into_string().map_err(|it| format!("{it:?} is not valid UTF-8"));
        let mut arguments = arguments.map(text);
        while let Some(argument) = arguments.next().transpose()? {
            let (option, mut given) = match argument.split_once('=') {
                Some((option, value)) => (option, Some(value.to_owned())),
                None => (argument.as_str(), None),
            };
            let mut value = || {
                let value = given.take().map(Ok).or_else(|| arguments.next());
                value.unwrap_or_else(|| Err(format!("{option} needs a value: see --help")))
            };
            match option {
                "--listen" => options.listen = address(&value()?)?,
                "--store" => options.store = place(&value()?)?,
                "--check" => options.choose(Action::Check(value()?.into()))?,
                "--force" => options.force = true,
                "--waiting" => options.choose(Action::Waiting(None))?,
                "--retry" => options.choose(Action::Waiting(Some(Decision::Retry)))?,
                "--drop" => options.choose(Action::Waiting(Some(Decision::Drop)))?,
                "--help" | "-h" => return Ok(Options { action: Action::Help, ..options }),
                _ => return Err(format!("unknown argument {argument:?}: see --help")),
            }
            if given.is_some() {
                return Err(format!("{option} takes no value: see --help"));
            }
        }
        if !has_token && !options.listen.ip().is_loopback() {
            return Err(format!(
                "anyone who can reach {} could call all entities: set {TOKEN_VARIABLE} to a long random text, which clients must send",
                options.listen
            ));
        }
        Ok(options)
    }

    fn choose(&mut self, action: Action) -> Result<(), String> {
        match (&self.action, &action) {
            (Action::Serve, _) | (Action::Waiting(None), Action::Waiting(_)) => {
                self.action = action
            }
            (Action::Waiting(_), Action::Waiting(None)) => {}
            _ => return Err("use only one of --check, --retry and --drop".to_owned()),
        }
        Ok(())
    }
}

fn address(text: &str) -> Result<SocketAddr, String> {
    let all = text.to_socket_addrs().ok();
    let first = all.and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
    first.ok_or_else(|| {
        format!("invalid --listen={text}: expected an address such as 127.0.0.1:8000")
    })
}

fn place(url: &str) -> Result<Place, String> {
    match url.split_once(':') {
        Some(("memory", "")) => Ok(Place::Memory),
        Some(("file", path)) if !path.is_empty() => {
            Ok(Place::File(path.strip_prefix("//").unwrap_or(path).into()))
        }
        _ => Err(format!("invalid --store={url}: expected file:PATH or memory:")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str, has_token: bool) -> Result<Options, String> {
        Options::parse("bank", line.split_whitespace().map(OsString::from), has_token)
    }

    #[test]
    fn values_follow_an_equals_sign_or_a_space() {
        let options = parse("--listen 0.0.0.0:80 --store=file:///data/a=b --force", true).unwrap();
        let expected = Options {
            action: Action::Serve,
            listen: ([0, 0, 0, 0], 80).into(),
            store: Place::File("/data/a=b".into()),
            force: true,
        };
        assert_eq!(options, expected);
        assert_eq!(parse("", false).unwrap().store.to_string(), "./bank.data");
        let retry = Action::Waiting(Some(Decision::Retry));
        assert_eq!(parse("--retry --waiting", false).unwrap().action, retry);
    }

    #[test]
    fn invalid_options_are_refused_with_the_reason() {
        for (line, part) in [
            ("--listen=0.0.0.0:80", "set TEPUI_TOKEN"),
            ("--listen=8000", "such as 127.0.0.1:8000"),
            ("--listen", "needs a value"),
            ("--store=bank.data", "expected file:PATH"),
            ("--force=no", "takes no value"),
            ("--port=80", "unknown argument"),
            ("--retry --drop", "only one"),
        ] {
            let error = parse(line, false).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
