//! Finds the file system of a path.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::hadoop_conf::{HDFS, USER};
use super::local::Local;
use super::webhdfs::WebHdfs;
use super::{Conf, FileError, FileSystem, Location, Uri};

/// Default port of the web interface of a name node, which serves WebHDFS.
const NAME_NODE_PORT: u16 = 9870;

/// File systems, opened on first use.
pub(crate) struct Sites {
    conf: Conf,
    /// Opened file systems.
    open: RefCell<BTreeMap<Site, Arc<dyn FileSystem>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Site {
    /// A local directory and everything below it.
    Directory(String),
    /// Name nodes of an HDFS, as `host:port`.
    Hdfs(Vec<String>),
}

impl Sites {
    pub(crate) fn new(conf: Conf) -> Sites {
        Sites { conf, open: RefCell::default() }
    }

    /// Returns the path on its file system.
    ///
    /// # Errors
    /// Fails if the settings do not name the file system.
    pub(crate) fn locate(&self, path: &str) -> Result<Location, FileError> {
        let uri: Uri = path.parse().unwrap_or_else(|never| match never {});
        self.find(uri)
    }

    fn find(&self, uri: Uri) -> Result<Location, FileError> {
        let site = site(&self.conf, &uri)?;
        let user = self.conf.get(USER).unwrap_or("nobody");
        let base = match (&site, uri.path.starts_with('/')) {
            (_, true) => String::new(),
            (Site::Directory(_), false) => std::env::current_dir()?.display().to_string(),
            (Site::Hdfs(_), false) => format!("/user/{user}"),
        };
        let mut open = self.open.borrow_mut();
        let system = open.entry(site).or_insert_with_key(|site| match site {
            Site::Directory(root) => Arc::new(Local { root: root.into() }),
            Site::Hdfs(nodes) => Arc::new(WebHdfs::new(nodes.clone(), user.to_owned())),
        });
        Ok(Location { uri, system: system.clone(), base })
    }

    /// Returns the path in a form that is valid on all machines: absolute and with a scheme.
    pub(crate) fn qualified(&self, path: &str) -> Result<Location, FileError> {
        let location = self.locate(path)?;
        if location.uri.scheme.is_some() {
            return Ok(location);
        }
        let site = site(&self.conf, &location.uri)?;
        let scheme = match site {
            Site::Directory(_) => "file",
            Site::Hdfs(_) => "hdfs",
        };
        let absolute = location.path();
        let uri = location.uri.with_path(&absolute);
        Ok(location.at(Uri { scheme: Some(scheme.to_owned()), ..uri }))
    }
}

fn site(conf: &Conf, uri: &Uri) -> Result<Site, FileError> {
    let default = conf.get("fs.defaultFS").or(conf.get("fs.default.name"));
    let default =
        default.filter(|default| default.starts_with("hdfs:") || default.starts_with("webhdfs:"));
    let local = || Site::Directory("/".to_owned());
    match (uri.scheme.as_deref(), uri.authority.as_str()) {
        (None, _) => match default {
            Some(default) => hdfs(conf, default),
            None => Ok(local()),
        },
        (Some("file"), _) => Ok(local()),
        (Some("hdfs" | "webhdfs"), "") => match (conf.get(HDFS), default) {
            (Some(said), _) => hdfs(conf, said),
            (None, Some(default)) => hdfs(conf, default),
            (None, None) => Err(FileError::Refused(format!(
                "{uri} has no host: set TEPUI_HDFS to the `webhdfs://HOST:PORT` of a name node, or to a \
                 directory that all agents share, which then replaces HDFS"
            ))),
        },
        (Some(scheme @ ("hdfs" | "webhdfs")), authority) => {
            hdfs(conf, &format!("{scheme}://{authority}"))
        }
        (Some(scheme), _) => Err(FileError::Refused(format!(
            "`{scheme}://` is not supported: use `file://`, `hdfs://` or `webhdfs://`"
        ))),
    }
}

/// Returns the name nodes in a setting, or the local directory that replaces HDFS.
fn hdfs(conf: &Conf, said: &str) -> Result<Site, FileError> {
    let uri: Uri = said.parse().unwrap_or_else(|never| match never {});
    let port = |host: &str, port: u16| match host.rsplit_once(':') {
        Some((host, _)) => format!("{host}:{port}"),
        None => format!("{host}:{port}"),
    };
    let authority = uri.authority.as_str();
    Ok(match uri.scheme.as_deref() {
        None | Some("file") if uri.path.starts_with('/') => Site::Directory(uri.path),
        Some("http" | "webhdfs") if authority.contains(':') => {
            Site::Hdfs(vec![authority.to_owned()])
        }
        Some("http" | "webhdfs" | "hdfs") if !authority.is_empty() => {
            let nodes = conf.get(&format!("dfs.ha.namenodes.{authority}"));
            let address = |key: &str| conf.get(key).map(str::to_owned);
            let several = nodes.into_iter().flat_map(|nodes| nodes.split(','));
            let several = several.filter_map(|node| {
                address(&format!("dfs.namenode.http-address.{authority}.{}", node.trim()))
            });
            let mut nodes: Vec<String> = several.collect();
            if nodes.is_empty() {
                let own =
                    address("dfs.namenode.http-address").filter(|own| !own.starts_with("0.0.0.0"));
                nodes.push(own.unwrap_or_else(|| port(authority, NAME_NODE_PORT)));
            }
            Site::Hdfs(nodes)
        }
        _ => {
            return Err(FileError::Refused(format!(
                "`{said}` is not the address of an HDFS: use `webhdfs://HOST:PORT`, or the path of a directory"
            )));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(settings: &[(&str, &str)], path: &str) -> Result<Site, String> {
        let mut conf = Conf::default();
        settings.iter().for_each(|(name, value)| conf.set(name, value));
        let uri = path.parse().unwrap_or_else(|never| match never {});
        site(&conf, &uri).map_err(|error| error.to_string())
    }

    fn hdfs_at(nodes: &[&str]) -> Result<Site, String> {
        Ok(Site::Hdfs(nodes.iter().map(|node| (*node).to_owned()).collect()))
    }

    #[test]
    fn plain_paths_are_local_unless_the_default_is_an_hdfs() {
        let local = Ok(Site::Directory("/".to_owned()));
        assert_eq!(found(&[], "x"), local);
        assert_eq!(found(&[("fs.defaultFS", "file:///")], "/x"), local);
        let settings = [("fs.defaultFS", "hdfs://node:9000")];
        assert_eq!(found(&settings, "/x"), hdfs_at(&["node:9870"]));
        assert_eq!(found(&settings, "file:///x"), local);
    }

    #[test]
    fn hdfs_paths_without_a_host_use_the_setting() {
        let why = found(&[], "hdfs:///x").unwrap_err();
        assert!(why.contains("set TEPUI_HDFS"), "{why}");
        let directory = Ok(Site::Directory("/srv/shared".to_owned()));
        assert_eq!(found(&[(HDFS, "/srv/shared")], "hdfs:///x"), directory);
        assert_eq!(found(&[(HDFS, "webhdfs://n:50070")], "hdfs:///x"), hdfs_at(&["n:50070"]));
        assert!(found(&[(HDFS, "shared")], "hdfs:///x").unwrap_err().contains("`shared`"));
    }

    #[test]
    fn name_nodes_are_read_from_settings() {
        let settings = [
            ("dfs.ha.namenodes.ns", "a,b"),
            ("dfs.namenode.http-address.ns.a", "one:9870"),
            ("dfs.namenode.http-address.ns.b", "two:9870"),
        ];
        assert_eq!(found(&settings, "hdfs://ns/x"), hdfs_at(&["one:9870", "two:9870"]));
        let settings = [("dfs.namenode.http-address", "node:50070")];
        assert_eq!(found(&settings, "hdfs://node:9000/x"), hdfs_at(&["node:50070"]));
        assert!(found(&[], "s3://bucket/x").unwrap_err().contains("`s3://`"));
    }
}
