//! Runs the book's procedure for a leaked CA key against a cluster that an intruder has joined.

use std::fs;

use phalanx_test_support::{TestCa, isolated_command, read_between};

use super::page::MarkdownPage;
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, alive, all_but, run, wait_for_view,
};
use crate::tls::openssl_recipes::NodeCertFiles;

const HONEST: [usize; 2] = [0, 1];
const INTRUDER: usize = 2;
const NEWCOMER: usize = 3;

#[test]
fn guide_locks_out_leaked_root() {
    assert_guide_locks_out(&TestCa::new("leaked"), &TestCa::new("clean"), "");
}

/// The root stays in every chain file, so it keeps vouching for the removed CA.
#[test]
fn guide_locks_out_leaked_issuing_ca() {
    let root = TestCa::new("root");
    let [leaked, clean] = ["leaked", "clean"].map(|name| root.intermediate(name));
    assert_guide_locks_out(&leaked, &clean, &root.pem());
}

/// `root` is the PEM certificate above both CAs, if there is one.
fn assert_guide_locks_out(leaked: &TestCa, clean: &TestCa, root: &str) {
    let fixture = BrokerFixture::new(4);
    let write = |file: &str, text: &str| {
        let path = fixture.directory().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let issue = |directory: &str, id: usize, ca: &TestCa, trusted: &str| {
        let issued = ca.issue(&format!("node-{id}"));
        let chain = issued.chain + root + trusted;
        write(&format!("{directory}/node{id}.pem"), &chain);
        write(&format!("{directory}/node{id}.key"), &issued.key);
    };
    write("next/ca.pem", &(leaked.pem() + root));
    write("nodes/revoked.txt", "# none yet");
    for id in HONEST {
        issue("nodes", id, leaked, "");
        issue("reissued", id, clean, "");
    }
    issue("nodes", INTRUDER, leaked, "");
    let brokers = HONEST.map(|id| start(&fixture, id));
    let _intruder = start(&fixture, INTRUDER);
    wait_for_view(&brokers.each_ref(), &alive(0..=INTRUDER));

    follow_guide(&fixture);
    let expelled = all_but(HONEST, INTRUDER, "dead");
    wait_for_view(&brokers.each_ref(), &expelled);

    // The newcomer trusts the new CA, so any refusal has to come from the cluster.
    issue("nodes", NEWCOMER, leaked, &clean.pem());
    let mut newcomer = start(&fixture, NEWCOMER);
    assert_eq!(newcomer.wait().code(), Some(4));
    wait_for_view(&brokers.each_ref(), &expelled);
}

fn start(fixture: &BrokerFixture, id: usize) -> BrokerProcess {
    let security = BrokerSecurity::Tls(NodeCertFiles {
        chain: format!("nodes/node{id}.pem").into(),
        key: format!("nodes/node{id}.key").into(),
        trusted: None,
    });
    let mut variables = fixture.variables(id, &security, &HONEST);
    if HONEST.contains(&id) {
        let name = "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH";
        variables.push((name, "nodes/revoked.txt".to_owned()));
    }
    fixture.start_with_env(id, &variables)
}

/// Runs the guide's commands, apart from issuing the certificates and waiting for the members.
fn follow_guide(fixture: &BrokerFixture) {
    let file = "docs/howto/rotate-certificates.md";
    let page = MarkdownPage {
        file: file.to_owned(),
        text: read_between(file, "CA key has leaked\n", "\n## "),
    };
    let blocks = page.blocks();
    let [_issue, steps @ .., _wait] = &blocks[..] else {
        panic!("{file} should list several steps for a leaked CA key");
    };
    let steps: Vec<_> = steps.iter().map(|step| step.lines.join("\n")).collect();
    let script = format!(
        r#"phalanx() {{ "$0" "$@"; }}
        reload_all() {{ for url in {}; do phalanx certs reload --admin $url; done; }}
        {}"#,
        HONEST.map(|id| fixture.admin_url(id)).join(" "),
        steps.join("\n")
    );
    let mut shell = isolated_command("sh");
    shell.args(["-ec", &script, env!("CARGO_BIN_EXE_phalanx")]);
    let (code, _, errors) = run(shell.current_dir(fixture.directory()));
    assert_eq!(code, Some(0), "the commands should succeed: {errors}");
}
