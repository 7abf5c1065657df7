//! A minimal HTTP client for the management port, and a server that can stand in for that port.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;

use super::TIMEOUT;

/// Sends a request to a management port and returns the response's head and body.
pub(crate) fn request(port: u16, method: &str, path: &str) -> Result<(String, String), String> {
    request_with(port, method, path, "")
}

/// Like `request`, but with extra headers, each terminated by CRLF.
pub(crate) fn request_with(
    port: u16,
    method: &str,
    path: &str,
    headers: &str,
) -> Result<(String, String), String> {
    let text = |error: io::Error| error.to_string();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(text)?;
    stream.set_read_timeout(Some(TIMEOUT)).map_err(text)?;
    write!(stream, "{method} {path} HTTP/1.0\r\n{headers}\r\n").map_err(text)?;
    let mut response = String::new();
    stream.read_to_string(&mut response).map_err(text)?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .ok_or("malformed HTTP response")?;
    Ok((head.to_owned(), body.to_owned()))
}

/// The headers that a node adds to its responses.
pub(crate) const NODE_HEADERS: &str =
    "cache-control: no-store\r\nx-content-type-options: nosniff\r\n";

/// Starts a stand-in for a node that uses `handler` to map each path to a status and body, and
/// returns its address.
pub(crate) fn serve(handler: impl Fn(&str) -> (u16, String) + Send + 'static) -> String {
    serve_with_headers(move |head| {
        let path = head.split(' ').nth(1).unwrap_or_default();
        let headers = if path.starts_with("/events?") {
            "content-type: text/event-stream\r\n"
        } else {
            NODE_HEADERS
        };
        let (status, body) = handler(path);
        (status, headers, body)
    })
}

/// Like `serve`, but `handler` gets the whole request head and also chooses the headers.
pub(crate) fn serve_with_headers(
    handler: impl Fn(&str) -> (u16, &'static str, String) + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let respond = move |mut stream: TcpStream| -> io::Result<()> {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let (status, headers, body) = handler(&head.join("\n"));
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 {status} X\r\n{headers}content-length: {length}\r\n\r\n{body}"
        )
    };
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The command may exit without reading the response.
            let _ = respond(stream);
        }
    });
    address
}
