//! Pastes the book's procedure for revoking a certificate after node 1's host has been stolen.
//!
//! The thief runs a broker with the host's files, and listens on its management port.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use phalanx_test_support::require;

use super::commands::run_page_on;
use super::page::MarkdownPage;
use super::shell::PortMapping;

const PAGE: &str = "docs/howto/rotate-certificates.md";
const STOLEN_TOKEN: &str = "8d6bff1b2c0e4a7f93d1";

/// Replaces node 1 with the thief. The listener starts once `$SIGNALS/stolen` exists.
const THEFT: &str = r#"```sh
phalanx leave --admin :9610; wait $(cat node1.pid)
cp -R nodes stolen; cp token admin-token stolen
sed 's,/nodes/,/stolen/,' nodes/node1.yaml > stolen/node1.yaml
ZEEBE_BROKER_CLUSTER_TOKENFILE=stolen/token phalanx broker --config stolen/node1.yaml \
  --bind 127.0.0.1:26541 --management-port -1 2> thief.log &
on_honest() { phalanx "$@" --admin :9600 && phalanx "$@" --admin :9620; }
touch $SIGNALS/stolen
until [ -e $SIGNALS/listening ]; do sleep 0.1; done
phalanx members --admin :9610 || true
on_honest members --until 1=alive
```
"#;

/// Checks that the replacement holds the thief's id, and doesn't use the stolen host as a contact point.
const THIEF_IS_OUT: &str = "```sh
on_honest members --until 1=alive > members
grep -c 127.0.0.1:26532 members
grep initialContactPoints rekeyed/node1.yaml
```
```console
2
… [\"127.0.0.1:26502\",\"127.0.0.1:26522\"]
```
";

const STOLEN_TOKEN_IS_USELESS: &str = "```sh
PHALANX_ADMIN_TOKEN_FILE=stolen/admin-token phalanx members --admin :9600 2> refused || echo refused
cmp -s token stolen/token || echo changed
```
```console
refused
changed
```
";

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn unchanged_procedure_gives_thief_nothing() {
    for shell in ["bash", "zsh"] {
        paste(shell, |section| {
            section.to_owned() + STOLEN_TOKEN_IS_USELESS
        });
    }
}

/// The stolen host stays on the reader's list, so reloading it fails.
#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn skipping_first_block_still_expels_thief() {
    paste("bash", |section| {
        let (_, rest) = section.split_once("```\n").unwrap();
        let failing = "reload_all || echo failed\n```\n```console\n…\nfailed\n```";
        rest.replacen("reload_all\n```", failing, 1)
    });
}

/// Runs the page with the theft just before the procedure, which `edit` may change.
fn paste(shell: &'static str, edit: impl Fn(&str) -> String) {
    if !["openssl", shell].into_iter().all(require) {
        return;
    }
    let signals = tempfile::tempdir().unwrap();
    let page = MarkdownPage::open(PAGE);
    let (before, rest) = page.text.split_once("## Revoke a certificate").unwrap();
    let (section, end) = rest.split_once("### Undo").unwrap();
    let setup = format!(
        "```sh
SIGNALS={}
echo {STOLEN_TOKEN} > admin-token
```
",
        phalanx_common::shell_quote(signals.path())
    );
    // Node 1 has already exited, and the thief is killed along with the shell.
    let end = end.replace("kill $(cat node1.pid)\n", "");
    let page = MarkdownPage {
        file: format!("{PAGE} with a thief"),
        text: [&setup, before, THEFT, &edit(section), THIEF_IS_OUT, &end].concat(),
    };
    let ports = PortMapping::new();
    let address = ports.apply("127.0.0.1:9610");
    let is_done = AtomicBool::new(false);
    let tokens = thread::scope(|scope| {
        let listener = scope.spawn(|| collect_tokens(&address, signals.path(), &is_done));
        let pasted = scope.spawn(|| run_page_on(&page, shell, &ports)).join();
        is_done.store(true, Ordering::Relaxed);
        pasted.expect("the page's commands should succeed");
        listener.join().unwrap()
    });
    // `THEFT` sends the stolen token itself, which shows that the client falls for the listener.
    assert_eq!(tokens, BTreeSet::from([STOLEN_TOKEN.to_owned()]));
}

/// Takes over `address` after the theft, and returns every token that was sent there.
fn collect_tokens(address: &str, signals: &Path, is_done: &AtomicBool) -> BTreeSet<String> {
    let mut tokens = BTreeSet::new();
    let mut listener = None;
    while !is_done.load(Ordering::Relaxed) {
        match &listener {
            None if signals.join("stolen").exists() => {
                let bound = TcpListener::bind(address).unwrap();
                bound.set_nonblocking(true).unwrap();
                fs::write(signals.join("listening"), "").unwrap();
                listener = Some(bound);
            }
            None => {}
            Some(listener) => tokens.extend(listener.accept().ok().and_then(|it| respond(&it.0))),
        }
        thread::sleep(Duration::from_millis(10));
    }
    tokens
}

/// Answers like a node's port, so that a cautious client goes on to send its token.
fn respond(mut stream: &TcpStream) -> Option<String> {
    stream.set_nonblocking(false).unwrap();
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let is_probe = head.first()?.starts_with("GET /startup");
    let status = if is_probe {
        "200 OK"
    } else {
        "401 Unauthorized"
    };
    let _ = write!(
        stream,
        "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\
         cache-control: no-store\r\nx-content-type-options: nosniff\r\n\r\n"
    );
    let token = head.iter().find_map(|line| line.split_once("Bearer "));
    token.map(|(_, token)| token.to_owned())
}
