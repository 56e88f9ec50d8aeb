//! The file with which a machine joins a cluster.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use election::{HostPort, Masters};
use local::new_key;
use serde::{Deserialize, Serialize};

/// File with the secret of the cluster.
pub(super) const CLUSTER_KEY: &str = "/etc/tepui/cluster.key";
/// File of masters with the keys for the secrets of tasks.
pub(super) const SECRETS_KEY: &str = "/etc/tepui/secrets.key";
/// Version of the format.
const FORMAT: u32 = 1;
/// Maximum size of the file in bytes.
const BYTES_MAX: u64 = 64 << 10;

/// Content of the file. Not `Debug`, because it has keys.
#[derive(Serialize, Deserialize)]
pub(super) struct Join {
    format: u32,
    /// Masters, separated by commas.
    pub(super) masters: String,
    /// Content of [`CLUSTER_KEY`].
    pub(super) cluster_key: String,
    /// Content of [`SECRETS_KEY`].
    pub(super) secrets_key: String,
}

impl Join {
    /// Returns the file for a cluster with the keys of this machine, or new ones.
    pub(super) fn create(masters: &str) -> Result<Join> {
        let key =
            |path| Ok::<_, anyhow::Error>(read_key(path)?.unwrap_or_else(|| new_key() + "\n"));
        let names: Vec<String> = hosts(masters)?.into_iter().map(|it| it.host).collect();
        let (cluster_key, secrets_key) = (key(CLUSTER_KEY)?, key(SECRETS_KEY)?);
        Ok(Join { format: FORMAT, masters: names.join(","), cluster_key, secrets_key })
    }

    /// Reads a file, or standard input for `-`.
    pub(super) fn read(path: &Path) -> Result<Join> {
        Join::parse(&match path == Path::new("-") {
            true => text_file::read_from(io::stdin(), BYTES_MAX)?,
            false => text_file::read(path, BYTES_MAX)?,
        })
    }

    fn parse(text: &str) -> Result<Join> {
        // The errors of the parser can quote keys.
        let invalid = || {
            anyhow!("expected the file that `tepui setup --masters=…` prints on one of the masters")
        };
        let value: serde_json::Value = serde_json::from_str(text).map_err(|_| invalid())?;
        if value["format"].as_u64().is_some_and(|format| format > FORMAT.into()) {
            bail!("the file is of a later release: upgrade this machine");
        }
        let join: Join = serde_json::from_value(value).map_err(|_| invalid())?;
        let is_whole =
            [&join.cluster_key, &join.secrets_key].iter().all(|it| !it.trim().is_empty());
        let is_plain = !join.masters.contains(char::is_whitespace);
        (is_whole && is_plain).then_some(join).ok_or_else(invalid)
    }

    pub(super) fn hosts(&self) -> Result<Vec<HostPort>> {
        hosts(&self.masters)
    }
}

/// Parses a list of masters.
fn hosts(text: &str) -> Result<Vec<HostPort>> {
    let hosts = match text.parse::<Masters>().context("--masters")? {
        Masters::One(host) => vec![host],
        Masters::List(hosts) => hosts,
        Masters::ZooKeeper(_) => {
            bail!("--masters: expected the names of machines, such as n1,n2,n3")
        }
    };
    let (count, port) = (hosts.len(), api::MASTER_PORT);
    ensure!(
        count % 2 == 1,
        "--masters: {count} masters survive no more failures than {}: name one, three or five",
        count - 1
    );
    ensure!(
        hosts.iter().all(|it| it.port == port),
        "--masters: leave out the ports, which are {port}. For others, write the settings by hand"
    );
    Ok(hosts)
}

/// Returns the content of a key file. `None`: it does not exist.
pub(super) fn read_key(path: &str) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).with_context(|| format!("could not read {path}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_lists_and_files_are_explained_without_keys() {
        assert_eq!(hosts("n1, n2:5050,n3").unwrap().len(), 3);
        for (list, why) in
            [("a,b", "three"), ("a,b,a", "three"), ("a:1", "ports"), ("zk://a:1/b", "names")]
        {
            assert!(hosts(list).unwrap_err().to_string().contains(why), "{list}");
        }
        let file =
            r#"{"format": 1, "masters": "n1", "cluster_key": "private", "secrets_key": "b"}"#;
        assert_eq!(Join::parse(file).unwrap().cluster_key, "private");
        let error = |text: &str| Join::parse(text).map(drop).unwrap_err().to_string();
        for damaged in ["", "\"private\"", &file[..60], &file.replace("\"b\"", "\"\"")] {
            assert!(error(damaged).starts_with("expected the file"), "{damaged}");
        }
        assert!(error(r#"{"format": 2}"#).contains("later release"));
    }
}
