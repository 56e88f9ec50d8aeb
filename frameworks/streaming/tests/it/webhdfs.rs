//! A mock HDFS: a directory behind the documented WebHDFS API. One port serves as the name node
//! and, after a redirect, as the data node.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};
use test_rig::http::Message;
use test_rig::server;

/// Characters of a path to escape in a URL.
const PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// Serves a directory until the tests end. Returns the address.
pub(crate) fn serve(root: &Path) -> String {
    let (listener, address) = server::listen();
    let (root, own) = (root.to_owned(), address.clone());
    server::serve(listener, move |request| answer(&decode(request), &root, &own));
    address
}

struct Request {
    method: String,
    path: String,
    query: BTreeMap<String, String>,
    body: Vec<u8>,
}

type Answer = (u16, Option<String>, Vec<u8>);

fn answer(request: &Request, root: &Path, own: &str) -> Vec<u8> {
    let (status, location, body) = act(request, root, own).unwrap_or_else(|error| {
        let (status, exception) = match error.kind() {
            io::ErrorKind::NotFound => (404, "FileNotFoundException"),
            _ => (403, "IOException"),
        };
        let told =
            json!({"RemoteException": {"exception": exception, "message": error.to_string()}});
        (status, None, told.to_string().into_bytes())
    });
    let location = location.as_deref().map(|to| ("Location", to));
    server::response(status, location.as_slice(), &body)
}

fn decode(request: Message) -> Request {
    let decode = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
    let (method, target) = request.target();
    let (path, query) = target.split_once('?').unwrap();
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let query = pairs.map(|(name, value)| (name.to_owned(), decode(value))).collect();
    Request { method: method.to_owned(), path: decode(path), query, body: request.body }
}

fn act(request: &Request, root: &Path, own: &str) -> io::Result<Answer> {
    let path = request.path.strip_prefix("/webhdfs/v1").unwrap();
    let at = |path: &str| root.join(path.trim_start_matches('/'));
    let (file, data) = (at(path), request.query.contains_key("data"));
    let ok = |value: Value| Ok((200, None, value.to_string().into_bytes()));
    let operation = request.query["op"].as_str();
    match (request.method.as_str(), operation) {
        ("GET", "OPEN") | ("PUT", "CREATE") if !data => {
            fs::metadata(&file)
                .map(drop)
                .or_else(|e| if operation == "CREATE" { Ok(()) } else { Err(e) })?;
            let offset = request.query.get("offset").map_or("0", String::as_str);
            let to = format!(
                "http://{own}{}?op={operation}&offset={offset}&data=x",
                utf8_percent_encode(&request.path, PATH)
            );
            Ok((307, Some(to), vec![]))
        }
        ("GET", "OPEN") => {
            let offset: usize = request.query["offset"].parse().unwrap();
            Ok((200, None, fs::read(file)?.split_off(offset)))
        }
        ("PUT", "CREATE") => {
            fs::create_dir_all(file.parent().unwrap())?;
            fs::write(file, &request.body)?;
            Ok((201, None, vec![]))
        }
        ("GET", "GETFILESTATUS") => ok(json!({"FileStatus": status(&file, "")?})),
        ("GET", "LISTSTATUS") => {
            let mut list = Vec::new();
            for entry in fs::read_dir(&file)? {
                let entry = entry?;
                list.push(status(&entry.path(), entry.file_name().to_str().unwrap())?);
            }
            ok(json!({"FileStatuses": {"FileStatus": list}}))
        }
        ("PUT", "MKDIRS") => ok(json!({"boolean": fs::create_dir_all(file).is_ok()})),
        ("PUT", "RENAME") => {
            let to: PathBuf = at(&request.query["destination"]);
            ok(json!({"boolean": !to.exists() && fs::rename(file, to).is_ok()}))
        }
        ("DELETE", "DELETE") => {
            let removed =
                if file.is_dir() { fs::remove_dir_all(file) } else { fs::remove_file(file) };
            ok(json!({"boolean": removed.is_ok()}))
        }
        other => panic!("{other:?} is not asked for"),
    }
}

fn status(path: &Path, name: &str) -> io::Result<Value> {
    let metadata = fs::metadata(path)?;
    let (kind, length) = match metadata.is_dir() {
        true => ("DIRECTORY", 0),
        false => ("FILE", metadata.len()),
    };
    Ok(json!({
        "pathSuffix": name, "type": kind, "length": length, "modificationTime": 1_320_171_722_771_i64,
        "owner": "someone", "group": "supergroup", "permission": "644", "replication": 1,
        "blockSize": 33_554_432, "accessTime": 0,
    }))
}
