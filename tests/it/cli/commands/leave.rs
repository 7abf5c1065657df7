//! Tests that `phalanx leave` only reports a stop that it has observed.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use crate::cli::fixture::{phalanx, run};
use crate::support::http::NODE_HEADERS;

/// The port names no member, accepts the request, reports that the node is unhealthy and then
/// stays open in silence.
#[test]
fn leave_fails_while_port_stays_open() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = listener.local_addr().unwrap().to_string();
    let server = listener.try_clone().unwrap();
    thread::spawn(move || {
        for status in ["404 Not Found", "202 Accepted", "503 Service Unavailable"] {
            let (mut stream, _) = server.accept().unwrap();
            let mut head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.find(String::is_empty);
            write!(
                stream,
                "HTTP/1.1 {status}\r\n{NODE_HEADERS}content-length: 0\r\n\r\n"
            )
            .unwrap();
        }
    });
    let (code, text, errors) = run(phalanx(&[]).args(["leave", "--admin", &admin]));
    assert_eq!(code, Some(1), "{text}{errors}");
    assert!(errors.contains("a supervisor may have"), "{errors}");
}
