//! Tests commands against more metadata than fits in a single buffered response.

use serde_json::Value;

use crate::cli::fixture::{
    BrokerFixture, BrokerSecurity, alive, phalanx, request, run, wait_for_view,
};
use crate::support::http::serve;

#[test]
fn metadata_beyond_response_limit_is_listed() {
    let fixture = BrokerFixture::new(1);
    let broker = fixture.start_with(0, &BrokerSecurity::Plain, &[]);
    wait_for_view(&[&broker], &alive([0]));
    let port = fixture.admin_port(0);
    let value = "x".repeat(60_000);
    let entry = move |id| {
        let values = format!(r#"{{"a":"{id}","b":"{value}"}}"#);
        format!(r#"{{"member":"{id}","version":1,"values":{values},"binary":{{}}}}"#)
    };
    let admin = serve(move |path| match path {
        "/metadata" => {
            let entries: Vec<_> = (0..1_200).rev().map(&entry).collect();
            (200, format!("[{}]", entries.join(",")))
        }
        "/metadata?member=7" => (200, format!("[{}]", entry(7))),
        _ => (200, request(port, "GET", path).unwrap().1),
    });
    let stdout = |words: &str| {
        let (code, out, err) = run(phalanx(&[])
            .args(words.split(' '))
            .args(["--admin", &admin]));
        assert_eq!(code, Some(0), "{words}: {err}");
        out
    };
    let members = stdout("members --metadata a=0");
    assert!(members.contains("a=0,b=xxx"), "{members}");
    let one: Value = serde_json::from_str(&stdout("metadata --of 7 --format json")).unwrap();
    assert_eq!(one[0]["values"]["a"], "7");
}

#[test]
fn oversized_response_names_the_limit() {
    let admin = serve(|_| (200, " ".repeat(65 << 20)));
    let (code, _, err) = run(phalanx(&[]).args(["events", "--admin", &admin]));
    assert_eq!(code, Some(1));
    assert!(err.contains("limit of 64 MiB"), "{err}");
}
