//! A client of WebHDFS, the HTTP API of HDFS name nodes, data nodes and HttpFS.

use std::io::{self, Read};
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use ureq::http::{Response, StatusCode, header};
use ureq::{Agent, Body, SendBody};

use super::{FileError, FileSystem, Status};
use crate::http;

const PREFIX: &str = "/webhdfs/v1";
/// Timeout for connections.
const CONNECT: Duration = Duration::from_secs(10);
/// Timeout for a response. Removing a large directory takes long.
const ANSWER: Duration = Duration::from_secs(120);
/// Maximum size of a JSON response, in bytes. The list of a large directory can have hundreds of
/// megabytes.
const ANSWER_MAX: u64 = 1 << 30;
/// Maximum number of redirects: from a name node to a data node, and one of a proxy.
const REDIRECTIONS_MAX: u32 = 3;
/// Characters to escape in paths.
const PATH: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// An HDFS. With several name nodes, the active one is used.
pub(crate) struct WebHdfs {
    /// Addresses as `host:port`.
    name_nodes: Vec<String>,
    /// User name to send. Clusters without Kerberos trust it.
    user: String,
    client: Agent,
}

#[derive(Clone, Copy, PartialEq)]
enum Method {
    Get,
    Put,
    Delete,
}

impl WebHdfs {
    pub(crate) fn new(name_nodes: Vec<String>, user: String) -> WebHdfs {
        let config = http::settings(CONNECT, ANSWER)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .http_status_as_error(false);
        let client = Agent::new_with_config(config.build());
        WebHdfs { name_nodes, user, client }
    }

    /// Sends a request to the active name node.
    fn ask(
        &self,
        method: Method,
        path: &str,
        operation: &str,
    ) -> Result<Response<Body>, FileError> {
        let path = utf8_percent_encode(path, PATH);
        let user = utf8_percent_encode(&self.user, NON_ALPHANUMERIC);
        let mut last = None;
        for node in &self.name_nodes {
            let url = format!("http://{node}{PREFIX}{path}?op={operation}&user.name={user}");
            let failed = match self.send(method, &url) {
                Ok(answer) if answer.status().is_success() => return Ok(answer),
                Ok(answer) if answer.status().is_redirection() => return Ok(answer),
                Ok(answer) => match explain(answer) {
                    FileError::Refused(why) if why.contains("StandbyException") => {
                        FileError::Refused(format!("{node}: {why}"))
                    }
                    error => return Err(error),
                },
                Err(error) => FileError::Refused(format!(
                    "the name node at {node} does not respond ({error}): set the address of its web \
                     interface with `TEPUI_HDFS=webhdfs://HOST:PORT`"
                )),
            };
            last = Some(failed);
        }
        Err(last.unwrap_or_else(|| {
            FileError::Refused(
                "no name node is configured: set TEPUI_HDFS=webhdfs://HOST:PORT".to_owned(),
            )
        }))
    }

    fn send(&self, method: Method, url: &str) -> Result<Response<Body>, ureq::Error> {
        match method {
            Method::Get => self.client.get(url).call(),
            Method::Put => self.client.put(url).send_empty(),
            Method::Delete => self.client.delete(url).call(),
        }
    }

    /// Sends a request and parses its JSON response.
    fn tell<T: for<'a> Deserialize<'a>>(
        &self,
        method: Method,
        path: &str,
        operation: &str,
    ) -> Result<T, FileError> {
        let answer = self.ask(method, path, operation)?;
        let body = answer.into_body().into_with_config().limit(ANSWER_MAX);
        serde_json::from_reader(body.reader())
            .map_err(|error| FileError::Refused(format!("invalid response from WebHDFS: {error}")))
    }

    /// Sends a request whose response is a boolean.
    fn order(&self, method: Method, path: &str, operation: &str) -> Result<bool, FileError> {
        let answer: Value = self.tell(method, path, operation)?;
        Ok(answer["boolean"] == Value::Bool(true))
    }
}

impl FileSystem for WebHdfs {
    fn status(&self, path: &str) -> Result<Status, FileError> {
        let answer: StatusAnswer = self.tell(Method::Get, path, "GETFILESTATUS")?;
        let name = path.rsplit('/').next().unwrap_or_default();
        Ok(answer.status.named(name.to_owned()))
    }

    fn list(&self, path: &str) -> Result<Vec<Status>, FileError> {
        let answer: ListAnswer = self.tell(Method::Get, path, "LISTSTATUS")?;
        let list = answer.statuses.list.into_iter();
        let named = list.map(|status| {
            let name = status.path_suffix.clone();
            status.named(name)
        });
        let mut list: Vec<Status> = named.collect();
        if list.len() == 1 && list[0].name.is_empty() {
            return Err(FileError::NotDirectory); // the status of a file is a list with the file itself
        }
        list.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(list)
    }

    fn read(&self, path: &str, offset: u64) -> Result<Box<dyn Read + Send>, FileError> {
        let mut answer = self.ask(Method::Get, path, &format!("OPEN&offset={offset}"))?;
        for _ in 0..REDIRECTIONS_MAX {
            let Some(next) = location(&answer) else { break };
            answer = self.client.get(next).call().map_err(unreachable)?;
        }
        match answer.status() {
            StatusCode::OK | StatusCode::PARTIAL_CONTENT => {
                Ok(Box::new(answer.into_body().into_reader()))
            }
            _ => Err(explain(answer)),
        }
    }

    fn write(&self, path: &str, from: &mut dyn Read) -> Result<(), FileError> {
        let mut answer = self.ask(Method::Put, path, "CREATE&overwrite=true")?;
        let Some(node) = location(&answer) else {
            return Err(FileError::Refused(
                "the response of the name node has no address of a data node".to_owned(),
            ));
        };
        answer = self
            .client
            .put(node)
            .content_type("application/octet-stream")
            .send(SendBody::from_reader(from))
            .map_err(unreachable)?;
        match answer.status().is_success() {
            true => Ok(()),
            false => Err(explain(answer)),
        }
    }

    fn make_directory(&self, path: &str) -> Result<(), FileError> {
        match self.order(Method::Put, path, "MKDIRS")? {
            true => Ok(()),
            false => Err(FileError::NotDirectory),
        }
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), FileError> {
        let target = utf8_percent_encode(to, PATH);
        match self.order(Method::Put, from, &format!("RENAME&destination={target}"))? {
            true => Ok(()),
            // The response has no reason, so look for it.
            false => {
                self.status(from)?;
                match self.status(to) {
                    Ok(_) => Err(FileError::Exists),
                    Err(FileError::Missing) => Err(FileError::Missing),
                    Err(error) => Err(error),
                }
            }
        }
    }

    fn remove(&self, path: &str) -> Result<(), FileError> {
        match self.order(Method::Delete, path, "DELETE&recursive=true")? {
            true => Ok(()),
            false => Err(FileError::Missing),
        }
    }
}

fn location(answer: &Response<Body>) -> Option<String> {
    let location = answer.headers().get(header::LOCATION)?;
    answer.status().is_redirection().then_some(())?;
    location.to_str().ok().map(str::to_owned)
}

fn unreachable(error: ureq::Error) -> FileError {
    let why = format!(
        "a data node does not respond: {error}. Check that this machine can resolve and reach its hostname"
    );
    FileError::Io(io::Error::other(why))
}

/// Returns the error in a response.
fn explain(answer: Response<Body>) -> FileError {
    let status = answer.status();
    let body = answer.into_body().into_with_config().limit(1 << 20).read_to_string();
    let told: Option<RefusalAnswer> = body.ok().and_then(|text| serde_json::from_str(&text).ok());
    let Some(RefusalAnswer { refusal }) = told else {
        return match status {
            StatusCode::NOT_FOUND => FileError::Missing,
            status => FileError::Refused(format!("the server responded with status {status}")),
        };
    };
    match refusal.exception.as_str() {
        _ if refusal.message.starts_with("Path is not a file") => FileError::IsDirectory,
        "FileNotFoundException" => FileError::Missing,
        _ if refusal.message.contains("already exists as a directory") => FileError::IsDirectory,
        "FileAlreadyExistsException" => FileError::Exists,
        "ParentNotDirectoryException" => FileError::NotDirectory,
        "AccessControlException" => FileError::Denied,
        exception => {
            let line = refusal.message.lines().next().unwrap_or_default();
            FileError::Refused(format!("{exception}: {line}"))
        }
    }
}

#[derive(Deserialize)]
struct RefusalAnswer {
    #[serde(rename = "RemoteException")]
    refusal: Refusal,
}

#[derive(Deserialize)]
struct Refusal {
    exception: String,
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
struct StatusAnswer {
    #[serde(rename = "FileStatus")]
    status: FileStatus,
}

#[derive(Deserialize)]
struct ListAnswer {
    #[serde(rename = "FileStatuses")]
    statuses: FileStatuses,
}

#[derive(Deserialize)]
struct FileStatuses {
    #[serde(rename = "FileStatus")]
    list: Vec<FileStatus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileStatus {
    path_suffix: String,
    r#type: String,
    length: u64,
    modification_time: i64,
    owner: String,
    group: String,
    /// Octal digits.
    permission: String,
    #[serde(default)]
    replication: u32,
    #[serde(default)]
    block_size: u64,
}

impl FileStatus {
    fn named(self, name: String) -> Status {
        Status {
            name,
            is_directory: self.r#type == "DIRECTORY",
            length: self.length,
            modified_ms: self.modification_time,
            owner: self.owner,
            group: self.group,
            mode: u32::from_str_radix(&self.permission, 8).unwrap_or_default(),
            replication: self.replication,
            block_size: self.block_size,
        }
    }
}
