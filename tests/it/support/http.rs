//! A minimal HTTP client for the management port.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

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
    let text = |error: std::io::Error| error.to_string();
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
