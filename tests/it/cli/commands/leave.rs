//! Tests that `phalanx leave` only reports a stop that it has observed.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use crate::cli::fixture::{phalanx, run};
use crate::support::http::NODE_HEADERS;

/// What remains of a stand-in for a node after it has accepted the request.
#[derive(Clone, Copy, Debug)]
enum Remains {
    /// The port refuses connections, as it does behind a firewall that rejects them.
    Connection,
    /// The port accepts connections, as a proxy's does whether or not it can reach the node.
    Listener,
    Nothing,
}

/// Runs the command against a port whose only response is to `/leave`.
fn leave(remains: Remains, headers: &'static str) -> (Option<i32>, String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = listener.local_addr().unwrap().to_string();
    // Whatever the thread returns stays open until it is joined.
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut head = BufReader::new(&stream).lines().map_while(Result::ok);
        assert_eq!(head.next().unwrap(), "POST /leave HTTP/1.1");
        head.find(String::is_empty);
        let headers = format!("{NODE_HEADERS}{headers}content-length: 0\r\n");
        write!(stream, "HTTP/1.1 202 Accepted\r\n{headers}\r\n").unwrap();
        match remains {
            Remains::Connection => (Some(stream), None),
            Remains::Listener => (None, Some(listener)),
            Remains::Nothing => (None, None),
        }
    });
    let outcome = run(phalanx(&[]).args(["leave", "--admin", &admin]));
    server.join().unwrap();
    outcome
}

#[test]
fn leave_names_the_member_that_responded() {
    for (headers, name) in [("phalanx-member: 7\r\n", "member 7"), ("", "the node")] {
        let (code, text, errors) = leave(Remains::Nothing, headers);
        assert_eq!(code, Some(0), "{errors}");
        assert!(text.starts_with(&format!("{name} at ")), "{text}");
    }
}

#[test]
fn leave_fails_without_both_signs_of_an_exit() {
    // Each run waits for the whole timeout.
    thread::scope(|scope| {
        for remains in [Remains::Connection, Remains::Listener] {
            scope.spawn(move || {
                let (code, text, errors) = leave(remains, "");
                assert_eq!((code, &*text), (Some(1), ""), "{remains:?}: {errors}");
                assert!(errors.contains("could not confirm"), "{errors}");
            });
        }
    });
}
