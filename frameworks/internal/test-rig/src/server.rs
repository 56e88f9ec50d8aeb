//! HTTP servers that stand in for registries, login providers and collectors.

use std::collections::HashMap;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::http::{Connection, Headers, Message, encode, wait};

/// Content type and body of each page, by path.
pub type Pages = HashMap<String, (&'static str, Vec<u8>)>;

/// Opens a free port of this machine. Returns its address too.
pub fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Answers one request on each connection with the bytes from `answer`, until the test program ends.
pub fn serve(listener: TcpListener, answer: impl Fn(Message) -> Vec<u8> + Send + Sync + 'static) {
    let serve = Arc::new(move |stream: TcpStream| {
        let mut connection = Connection::from(stream);
        let head = wait(connection.try_head())?;
        if head.header("expect").is_some() {
            wait(connection.write(b"HTTP/1.1 100 Continue\r\n\r\n"))?;
        }
        let request = wait(connection.body(head))?;
        wait(connection.write(&answer(request)))
    });
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream));
        }
    });
}

/// Returns a response that ends its connection.
pub fn response(status: u16, headers: Headers<'_>, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 {status} Status\r\nConnection: close\r\n");
    encode(head, headers, body)
}

/// Serves fixed pages. Each answer begins after `delay`.
pub fn serve_pages(listener: TcpListener, pages: Pages, delay: Duration) {
    serve(listener, move |request| {
        thread::sleep(delay);
        let (method, path) = request.target();
        let Some((kind, body)) = pages.get(path) else {
            return response(404, &[("Content-Type", "text/plain")], b"");
        };
        let mut bytes = response(200, &[("Content-Type", kind)], body);
        if method == "HEAD" {
            bytes.truncate(bytes.len() - body.len());
        }
        bytes
    });
}
