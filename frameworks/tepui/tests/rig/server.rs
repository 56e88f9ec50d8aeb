//! An HTTP server with fixed pages, which stands in for a registry or a login provider.

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// Content type and body of each page, by path.
pub(crate) type Pages = HashMap<String, (&'static str, Vec<u8>)>;

/// Serves pages until the test program ends. Each answer begins after `delay`.
pub(crate) fn serve(listener: TcpListener, pages: Pages, delay: Duration) {
    let pages = Arc::new(pages);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let pages = pages.clone();
            thread::spawn(move || answer(&stream, &pages, delay));
        }
    });
}

fn answer(mut stream: &TcpStream, pages: &Pages, delay: Duration) -> std::io::Result<()> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let mut words = head.first().map_or("", String::as_str).split(' ');
    let (method, path) = (words.next(), words.next().unwrap_or_default());
    let (status, kind, body) = match pages.get(path) {
        Some((kind, body)) => ("200 OK", *kind, &body[..]),
        None => ("404 Not Found", "text/plain", &[][..]),
    };
    thread::sleep(delay);
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    )?;
    match method {
        Some("HEAD") => Ok(()),
        _ => stream.write_all(body),
    }
}
