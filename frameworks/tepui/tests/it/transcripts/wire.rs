//! A minimal HTTP client that sends recorded headers unchanged, and reads responses and streams of
//! records.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use serde_json::Value as Json;
use test_rig::http::{Connection, Message, wait};

/// Maximum time for a response, and for an event that a request depends on.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// Sends a request. `Host` and `Content-Length` are recomputed.
fn send(address: &str, head: &[String], body: &[u8]) -> Connection {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut text = String::new();
    for line in head {
        let name = line.split(':').next().unwrap_or_default().to_lowercase();
        let line = match name.as_str() {
            "host" => format!("Host: {address}"),
            "content-length" => format!("Content-Length: {}", body.len()),
            _ => line.clone(),
        };
        text.push_str(&line);
        text.push_str("\r\n");
    }
    text.push_str("\r\n");
    stream.write_all(&[text.as_bytes(), body].concat()).unwrap();
    stream.into()
}

/// Sends a request and reads the whole response.
pub(super) fn ask(address: &str, head: &[String], body: &[u8]) -> Message {
    let mut stream = send(address, head, body);
    match head[0].starts_with("HEAD") {
        true => wait(stream.head()),
        false => wait(stream.answer()),
    }
}

/// Sends a request whose response is a stream. Returns its head, and the records as they arrive.
/// The stream is closed at the first record after the receiver has been dropped.
pub(super) fn open(address: &str, head: &[String], body: &[u8]) -> (Message, Receiver<Json>) {
    let mut stream = send(address, head, body);
    let answer = wait(stream.head());
    let (sender, records) = mpsc::channel();
    thread::spawn(move || {
        while let Ok(Some(chunk)) = wait(stream.try_chunk()) {
            let text = String::from_utf8_lossy(&chunk).into_owned();
            // Each record is one chunk.
            let (_, record) = text.split_once('\n').expect("a length");
            if sender.send(serde_json::from_str(record).expect("JSON")).is_err() {
                return;
            }
        }
    });
    (answer, records)
}
