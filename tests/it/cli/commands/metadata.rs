//! Tests setting and reading metadata with `phalanx metadata`.

use std::io::Write;
use std::process::Stdio;

use serde_json::Value;

use crate::cli::fixture::{BrokerFixture, TIMEOUT, phalanx, request_with};
use crate::support::wait_until;

#[test]
fn metadata_set_by_cli_reaches_other_members() {
    let fixture = BrokerFixture::new(2);
    let brokers = fixture.start_cluster(&fixture.certificates());
    let (code, out, err) = fixture.run_admin(0, &["metadata", "set", "zone/a b", "Zürich"]);
    assert_eq!(code, Some(0), "{err}");
    assert!(out.contains("zone/a b  Zürich"), "{out}");
    // The headers end early here, so the CRLF that `request_with` appends becomes part of the
    // value.
    let body = "Content-Length: 4\r\n\r\n\u{1}\u{2}";
    let (head, _) = request_with(fixture.admin_port(0), "PUT", "/metadata/blob", body).unwrap();
    assert!(head.starts_with("HTTP/1.0 200"), "{head}");
    let own = wait_until("the metadata reaches broker 1", TIMEOUT, || {
        let all = brokers[1].get("/metadata")?;
        let one = all
            .as_array()
            .unwrap()
            .iter()
            .find(|one| one["member"] == "0")
            .cloned()
            .unwrap_or_default();
        match one["version"].as_u64() {
            Some(2) => Ok(one),
            _ => Err(all.to_string()),
        }
    });
    assert_eq!(own["values"]["zone/a b"], "Zürich");
    assert_eq!(own["binary"]["blob"], "AQINCg==");

    let (_, out, _) = fixture.run_admin(0, &["metadata"]);
    assert!(
        out.contains("AQINCg== (Base64)") && out.contains("1       -"),
        "{out}"
    );
    let (_, out, _) = fixture.run_admin(0, &["metadata", "--of", "1", "--format", "json"]);
    let shown: Vec<Value> = serde_json::from_str(&out).unwrap();
    assert_eq!((shown.len(), &shown[0]["version"]), (1, &0.into()));
    let (code, out, _) = fixture.run_admin(0, &["metadata", "remove", "zone/a b"]);
    assert!(code == Some(0) && !out.contains("Zürich"), "{out}");
    for len in [129, 30_000] {
        let (code, _, err) = fixture.run_admin(0, &["metadata", "set", &"k".repeat(len), "x"]);
        assert_eq!(code, Some(1));
        assert!(err.contains(&format!("1 to 128 bytes, got {len}")), "{err}");
    }

    // Options can come before the subcommand, and the value can be piped in.
    let admin = format!("127.0.0.1:{}", fixture.admin_port(0));
    for (len, exit, words) in [(3, 0, "AP8A (Base64)"), (65_537, 1, "at most 65536 bytes")] {
        let mut command = phalanx(&[]);
        command.args(["metadata", "--admin", &admin, "set", "blob", "-"]);
        let streams = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = streams.stderr(Stdio::piped()).spawn().unwrap();
        let value: Vec<u8> = [0, 255].into_iter().cycle().take(len).collect();
        child.stdin.take().unwrap().write_all(&value).unwrap();
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(exit), "{text}");
        assert!(text.contains(words), "expected {words:?} in: {text}");
    }
    let (code, _, err) = fixture.run_admin(0, &["metadata", "remove", "zoen"]);
    assert!(
        code == Some(1) && err.contains("is not set on this node"),
        "{err}"
    );
    let (code, _, err) = fixture.run_admin(0, &["metadata", "--of", "1", "set", "zone", "x"]);
    assert!(
        code == Some(2) && err.contains("only its own metadata"),
        "{err}"
    );
}
